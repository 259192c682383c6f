#include "node/sharding/router/router_export.h"

#include "node/commands/command.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/search/search_cursor.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_inner.h"
#include "node/transactions/validation/validated_search.h"
#include "storage/base/mem.h"

#define RETRY_DELAY_MS 20u

struct router_export {
    uint64_t shards, pending;            /* Of the current attempt. */
    uint64_t first_failure_ms, retry_ms; /* 0: no attempt has failed. */
    struct rpc rpcs[SHARDS_MAX];
    struct slice replies[SHARDS_MAX]; /* They borrow from the rpcs. Empty: the session has ended. */
};

static void end_attempt(struct router_export *export)
{
    ROUTER_EACH(shard, export->shards) rpc_close(&export->rpcs[shard]);
    export->shards = export->pending = 0;
}

static void end(struct session *session)
{
    struct head_restart *restart = session->head.task.restart;
    end_attempt(restart->export);
    mem_free(restart->export);
    restart->export = NULL;
    restart->end = NULL;
}

/* The map learns late of a cutover. */
static uint64_t possible_owners(const struct shard_map *map, uint8_t database, bool has_failed)
{
    uint64_t shards = 0;
    if (has_failed) return UINT64_MAX;
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++)
        shards |= ROUTER_BIT(map->owners[database][slot] % SHARDS_MAX);
    return shards;
}

static void put_request(struct eval *eval, uint64_t id, uint32_t shard_count, struct buf *out)
{
    struct buf plan = {0};
    routed_put_login_state(eval->session, &plan);
    routed_put_message(buf_slice(&plan), out);

    plan.size = 0;
    const struct search_cursor_command command = search_cursor_put_plan(eval, id, shard_count,
                                                                        &plan);
    resp_put_array(out, 4 + command.count);
    resp_put_text(out, VALIDATED_SEARCH_COMMAND);
    floor_put(&(struct floor){0}, out);
    resp_put_bulk(out, slice_of(&(uint8_t){VALIDATED_SEARCH_LOAD}, 1));
    resp_put_bulk(out, buf_slice(&plan));
    for (struct reader args = reader_of(command.args); args.at != args.end;)
        resp_put_bulk(out, reader_sized(&args));
    buf_close(&plan);
}

static void begin_attempt(struct eval *eval, uint64_t id, struct router_export *export)
{
    struct core *core = eval->core;
    const struct shard_map *map = core->sharding->map;
    struct buf request = {0};
    put_request(eval, id,
                (uint32_t)__builtin_popcountll(possible_owners(map, eval->selected, false)),
                &request);
    ROUTER_EACH(shard, possible_owners(map, eval->selected, export->retry_ms != 0)) {
        const struct bus_address to = shard_status_address(core, (uint32_t)shard);
        if (to.node == 0) continue;
        export->rpcs[shard] = (struct rpc){
            .channel = channel_open(core, to, eval->session), .to = to, .pending_count = 1};
        channel_write(export->rpcs[shard].channel, buf_slice(&request));
        export->shards |= ROUTER_BIT(shard);
    }
    export->pending = export->shards;
    buf_close(&request);
}

static void poll_shards(struct core *core, struct router_export *export)
{
    ROUTER_EACH(shard, export->pending) {
        /* The channel has its own timeout. */
        const enum rpc_result result = rpc_poll(core, &export->rpcs[shard], UINT64_MAX,
                                                &export->replies[shard]);
        if (result == RPC_WAITING) continue;
        if (result == RPC_FAILED) export->replies[shard] = slice_text("");
        export->pending &= ~ROUTER_BIT(shard);
    }
}

/* Replies with a batch if the shards have sent its first row, or else with one of their errors. False: neither. */
static bool reply(struct eval *eval, uint64_t id, const struct router_export *export)
{
    struct slice rows[SHARDS_MAX];
    struct slice error = {0};
    uint32_t count = 0;
    ROUTER_EACH(shard, export->shards) {
        const struct slice bytes = export->replies[shard];
        struct floor_reply decoded;
        uint64_t work_ns = 0;
        if (bytes.size > 0 && bytes.data[0] == RESP_ERROR) error = bytes;
        if (floor_decode_reply(bytes, &decoded) && decoded.verdict == FLOOR_UNCHANGED &&
            validated_search_decode(decoded.body, &work_ns, &rows[count]))
            count++;
        eval->session->work_ns += work_ns;
    }
    if (search_cursor_put_batch(eval, id, rows, count)) return true;
    buf_append(eval->out, error.data, error.size);
    return error.size > 0;
}

/* True once the command has its reply. */
static bool advance(struct eval *eval, uint64_t id, struct router_export *export)
{
    struct core *core = eval->core;
    if (export->shards == 0 && core->now_ms < export->retry_ms) return false;
    if (export->shards == 0) begin_attempt(eval, id, export);
    poll_shards(core, export);
    if (export->pending != 0) return false;
    if (reply(eval, id, export)) return true;

    end_attempt(export);
    if (export->retry_ms == 0) export->first_failure_ms = core->now_ms;
    export->retry_ms = core->now_ms + RETRY_DELAY_MS;
    if (core->now_ms - export->first_failure_ms <= core->config->park_ms) return false;
    eval_error(eval, ROUTER_DOWN_TEXT);
    return true;
}

void router_export_read(struct eval *eval, uint64_t id)
{
    struct head_restart *restart = distributed_restart_of(eval->session);
    struct sharding *sharding = eval->core->sharding;
    if (restart->export == NULL) restart->export = mem_zero(sizeof *restart->export);
    restart->end = end;

    const struct router_export *export = restart->export;
    if (!eval_defer_local(eval, !advance(eval, id, restart->export), WAIT_SHARD)) return;
    if (export->shards != 0) return; /* The channels wake the session. */
    sessions_mark_ready(eval->core, eval->session);
    if (export->retry_ms < sharding->deadline_ms) sharding->deadline_ms = export->retry_ms;
}

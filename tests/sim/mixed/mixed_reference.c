#include "tests/sim/mixed/mixed_reference.h"

#include "node/commands/command.h"
#include "node/engine/databases.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/server/core.h"
#include "node/transactions/eval_nested.h"
#include "storage/base/mem.h"
#include "tests/sim/sim_disk.h"

#define WALL_START_MS 1700000000000u
#define TURNS_MAX 10000u

struct mixed_reference {
    struct config config;
    struct sim_disk disk;
    struct net net;
    struct core *core;
    struct shard *shard;
    struct session *session;
    uint64_t now_ms, disk_time;
    struct eval whole; /* Commands run as its parts, so that they can be rolled back. */
    struct eval_mark mark;
    struct buf out;
    struct resp_reply reply;
};

static void ignore_log(void *context, const struct net_line *line)
{
    (void)context;
    (void)line;
}

static void turn(struct mixed_reference *reference)
{
    (void)sim_disk_turn(&reference->disk, reference->disk_time += 1000);
    core_turn(reference->core, reference->now_ms, WALL_START_MS + reference->now_ms);
}

static void begin(struct mixed_reference *reference)
{
    static const struct slice name = {(const uint8_t *)"eval", sizeof "eval" - 1};
    reference->whole = eval_begin(reference->shard, reference->session, command_find(name), &name,
                                  1);
    eval_mark(&reference->whole, &reference->mark);
}

struct mixed_reference *mixed_reference_create(void)
{
    char message[ERR_MESSAGE_SIZE] = "";
    int code = 0;
    struct mixed_reference *reference = mem_zero(sizeof *reference);
    sim_disk_init(&reference->disk, 1);
    config_defaults(&reference->config, "reference");
    reference->config.block_entry_count = 0;
    reference->config.string_chunk_size = 0;
    reference->config.segment_size = MIB;
    reference->config.prezero = false;
    CHECK(config_finish(&reference->config, message) == OK);
    reference->net.log = ignore_log;
    reference->now_ms = 1000;
    reference->core = core_create(&reference->config, &reference->disk.disk, &reference->net, 1);
    CHECK(core_start(reference->core, reference->now_ms, WALL_START_MS + reference->now_ms, message,
                     &code) == OK);
    reference->shard = reference->core->shard;
    /* The clock stops at a full second, so that replies in seconds identify timers too. */
    while (!shard_ready(reference->shard) || reference->shard->now.wall_ms % 1000 != 0) {
        CHECK(reference->now_ms++ < TURNS_MAX);
        turn(reference);
    }
    reference->session = core_client_open(reference->core, reference, CLIENT_MODE_STANDALONE,
                                          "oracle:1");
    reference->session->unread.admitted = 1;
    begin(reference);
    return reference;
}

void mixed_reference_destroy(struct mixed_reference *reference)
{
    core_client_closed(reference->core, reference->session);
    core_destroy(reference->core);
    sim_disk_close(&reference->disk);
    buf_close(&reference->out);
    resp_reply_close(&reference->reply);
    mem_free(reference);
}

uint64_t mixed_reference_wall_ms(const struct mixed_reference *reference)
{
    return reference->shard->now.wall_ms;
}

const struct resp_node *mixed_reference_call(struct mixed_reference *reference,
                                             const struct mixed_caller *caller,
                                             const struct slice *args, uint32_t count)
{
    struct shard *shard = reference->shard;
    reference->out.size = 0;
    reference->whole.selected = caller->database;
    reference->whole.protocol = caller->is_resp3 ? 3 : 2;
    work_begin_transaction(&shard->work);
    shard->work.value_left = shard_value_size_max(shard);
    struct eval part = eval_part(&reference->whole, command_find(args[0]), args, count,
                                 &reference->out);
    part.is_scripted = caller->is_script;
    eval_part_run(&part);
    CHECK(!part.waits);
    CHECK(!part.overflows);
    CHECK(resp_read(&reference->reply, buf_slice(&reference->out)) == RESP_OK);
    return reference->reply.nodes;
}

const struct resp_node *mixed_reference_ask(struct mixed_reference *reference, uint32_t database,
                                            const char *name, struct slice key,
                                            const struct slice *arg)
{
    const struct slice args[] = {slice_text(name), key, arg != NULL ? *arg : key};
    return mixed_reference_call(reference, &(struct mixed_caller){.database = (uint8_t)database},
                                args, arg != NULL ? 3 : 2);
}

static int64_t shorter(const struct shard *shard, int64_t ttl_ms, uint64_t expiry_ms)
{
    const int64_t left_ms = expiry_ms != 0 ? moment_left(shard->now, expiry_ms) : -1;
    return ttl_ms < 0 || (left_ms >= 0 && left_ms < ttl_ms) ? left_ms : ttl_ms;
}

struct mixed_reference_key mixed_reference_find(struct mixed_reference *reference,
                                                uint32_t database, struct slice key)
{
    struct metadata metadata;
    const struct shard *shard = reference->shard;
    const uint16_t space = space_of_keys(databases_resolve(&reference->whole, database));
    const struct item item = view_find(shard, space, key, false);
    struct mixed_reference_key found = {.revision = item.previous,
                                        .ttl_ms = shorter(shard, -1, item.expiry_ms),
                                        .field_ttl_ms = -1,
                                        .is_string = item.type == KEY_STRING};
    if (view_subkeys(shard, space, key, &metadata) == KEY_HASH)
        found.field_ttl_ms = shorter(shard, shorter(shard, -1, metadata.dues[0]), metadata.dues[1]);
    return found;
}

struct slice mixed_reference_reply(const struct mixed_reference *reference)
{
    return buf_slice(&reference->out);
}

uint32_t mixed_reference_effect_count(const struct mixed_reference *reference)
{
    return reference->shard->batches.open->effect_count;
}

void mixed_reference_commit(struct mixed_reference *reference)
{
    const struct batches *batches = &reference->shard->batches;
    for (uint32_t i = 0; !batches_open_empty(batches) || batches->in_flight_count > 0; i++) {
        CHECK(i < TURNS_MAX);
        turn(reference);
    }
    begin(reference);
}

void mixed_reference_rollback(struct mixed_reference *reference)
{
    eval_rollback(&reference->whole, &reference->mark);
    begin(reference);
}

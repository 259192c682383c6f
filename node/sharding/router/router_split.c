#include "node/sharding/router/router_split.h"

#include <stdio.h>

#include "node/commands/command.h"
#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership_record.h"
#include "node/metrics/commandstats.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/output_limit.h"
#include "node/session/sessions.h"
#include "node/transactions/twopc/twopc.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define SNAPSHOT_MARGIN_MS 5000u /* The shard itself reports an outage after the option park. */
#define INTEGER_TEXT "the database is split: pass a revision token instead of an integer"

static const struct shard_map *map_of(const struct router *router)
{
    return router->core->sharding->map;
}

/* ---- upstream sessions ------------------------------------------------------------------------ */

/* Returns @upstream, which may be NULL. */
static struct router_upstream *prepare(struct router_client *client,
                                       struct router_upstream *upstream, uint8_t database,
                                       uint64_t feed_id)
{
    uint8_t message[11] = {ROUTED_FEED, database, [10] = true};
    if (upstream == NULL) return NULL;
    put_u64(message + 2, feed_id);
    upstream->is_feed = true;
    router_upstream_message(client, upstream, slice_of(message, sizeof message));
    return upstream;
}

struct router_upstream *router_split_open(struct router_client *client, uint64_t shard,
                                          uint8_t database, uint64_t feed_id)
{
    return prepare(client, router_upstream_open(client, shard), database, feed_id);
}

/* A replica that installs a snapshot may not learn of its slots for minutes. */
static struct router_upstream *open_source(struct router_client *client, uint64_t shard)
{
    const struct router_split *split = client->split;
    const struct bus_address leader = {shard_status_leader(client->router->core, (uint32_t)shard),
                                       (uint8_t)shard};
    if ((split->lagging & ROUTER_BIT(shard)) == 0 || leader.node == 0)
        return router_split_open(client, shard, split->token.database, 1);
    return prepare(client, router_upstream_open_at(client, leader), split->token.database, 1);
}

void router_split_send(struct router_upstream *upstream, struct slice request, uint32_t count,
                       struct slice more)
{
    struct resp_parser parser;
    struct buf bytes = {0};
    const struct call call = router_parse(&parser, request);
    resp_put_array(&bytes, call.count + count);
    for (uint32_t i = 0; i < call.count; i++) resp_put_bulk(&bytes, call.args[i]);
    buf_append(&bytes, more.data, more.size);
    channel_write(upstream->channel, buf_slice(&bytes));
    buf_close(&bytes);
    resp_parser_close(&parser);
}

enum split_step router_split_read(struct router_client *client, struct router_upstream *upstream,
                                  struct slice *bytes)
{
    const enum router_input input = router_upstream_read(client, upstream, READ_WHOLE, bytes);
    if (input != INPUT_NONE) return input == INPUT_REPLY ? SPLIT_CONTINUES : SPLIT_FAILS;
    return client->route.is_streaming || !router_upstream_is_superseded(client, upstream)
               ? SPLIT_WAITS
               : SPLIT_FAILS;
}

bool router_split_is_gone(const struct router *router, const struct token *token, uint64_t shard)
{
    const struct shard_map *map = map_of(router);
    const struct shard_entry *entry = &map->shards[shard];
    if (token->cluster_tag != token_tag(map->cluster_id)) return true;
    return map->version >= token->map_version &&
           (entry->state == SHARD_ABSENT || token->tags[shard] != token_tag(entry->cluster_id));
}

static enum split_step reply_error(struct router_split *split, const char *text)
{
    split->reply.size = 0;
    resp_put_error(&split->reply, text);
    return SPLIT_DONE;
}

enum split_step router_split_fail(struct router_split *split, struct slice error)
{
    if (forward_reply_begins(error, "-COMPACTED "))
        return split->has_token ? reply_error(split, "COMPACTED " TOKEN_COMPACTED_TEXT)
                                : SPLIT_FAILS;
    split->reply.size = 0;
    buf_append(&split->reply, error.data, error.size);
    return SPLIT_DONE;
}

/* ---- the token -------------------------------------------------------------------------------- */

static enum split_step send_command(struct router_client *client)
{
    client->split->stage = SPLIT_HEADERS;
    return client->split->kind == QUERY_NONE ? router_fanin_create(client)
                                             : router_range_send(client);
}

bool router_cut_request(struct router_client *client, struct rpc *cut, uint8_t database)
{
    struct router *router = client->router;
    char name[4];
    CHECK(cut->pending_count == 0);

    (void)snprintf(name, sizeof name, "%u", database);
    const struct slice args[] = {slice_text(TWOPC_SNAPSHOT_COMMAND), slice_text(name)};
    const uint8_t shard = router->owners[database][0];
    const struct bus_address to = {.node = router_replica(router, shard), .shard = shard};
    if (to.node != 0) rpc_send(router->core, cut, to, args, 2);
    return to.node != 0;
}

static enum split_step request_snapshot(struct router_client *client)
{
    struct router_split *split = client->split;
    CHECK(split->stage == SPLIT_UNSENT);
    if (!router_cut_request(client, &split->snapshot, split->token.database)) return SPLIT_FAILS;
    split->stage = SPLIT_SNAPSHOT;
    return SPLIT_CONTINUES;
}

static enum split_step request_slots(struct router_client *client, struct reader snapshot)
{
    struct router_split *split = client->split;
    struct token *token = &split->token;
    const struct shard_map *map = map_of(client->router);
    token_close(token);
    token->cluster_tag = token_tag(map->cluster_id);
    token->map_version = map->version;
    for (uint64_t left = reply_read_number(&snapshot, RESP_ARRAY) / 3; left > 0; left--) {
        const uint64_t shard = reply_read_number(&snapshot, RESP_INT) % SHARDS_MAX;
        struct split_source *source = &split->sources[shard];
        token->tags[shard] = token_tag(map->shards[shard].cluster_id);
        token->revisions[shard] = reply_read_number(&snapshot, RESP_INT);
        source->ownership_version = reply_read_number(&snapshot, RESP_INT);
        if (snapshot.bad || source->upstream != NULL) return SPLIT_FAILS;
        source->upstream = open_source(client, shard);
        if (source->upstream == NULL) return SPLIT_FAILS;
        router_upstream_message(client, source->upstream, slice_of(&(uint8_t){ROUTED_SLOTS}, 1));
        split->pending |= ROUTER_BIT(shard);
    }
    split->stage = SPLIT_SLOTS;
    return SPLIT_CONTINUES;
}

enum split_step router_cut_poll(struct router_client *client, struct rpc *cut, struct slice *reply)
{
    struct core *core = client->router->core;
    const uint64_t timeout_ms = core->config->park_ms + SNAPSHOT_MARGIN_MS;
    const struct router_upstream peer = {.to = cut->to};
    const enum rpc_result result = rpc_poll(core, cut, timeout_ms, reply);
    if (result == RPC_WAITING && !router_upstream_is_superseded(client, &peer)) {
        sessions_mark_ready(core, client->session); /* The reply wakes only the core. */
        return SPLIT_WAITS;
    }
    if (result != RPC_REPLY) {
        router_avoid(client->router, peer.to);
        return SPLIT_FAILS;
    }
    return SPLIT_CONTINUES;
}

static enum split_step receive_snapshot(struct router_client *client)
{
    struct router_split *split = client->split;
    struct slice reply;
    const enum split_step step = router_cut_poll(client, &split->snapshot, &reply);
    if (step != SPLIT_CONTINUES) return step;
    if (forward_reply_begins(reply, "-CLUSTERDOWN") || forward_reply_begins(reply, "-NOSPACE"))
        return router_split_fail(split, reply);
    return request_slots(client, reader_of(reply));
}

/* Fails if slots have migrated since the snapshot, or were between two owners then. */
static enum split_step receive_slots(struct router_client *client)
{
    struct router_split *split = client->split;
    struct slice bytes;
    struct slot_range range;
    ROUTER_EACH(shard, split->pending) {
        struct split_source *source = &split->sources[shard];
        const enum split_step step = router_split_read(client, source->upstream, &bytes);
        if (step != SPLIT_CONTINUES) return step;
        struct reader reader = reader_of(bytes);
        reader = reader_of(reply_read_string(&reader, RESP_BULK));
        const uint64_t version = reader_u64(&reader);
        if (version < source->ownership_version) split->lagging |= ROUTER_BIT(shard);
        if (version != source->ownership_version) return SPLIT_FAILS;
        while (coverage_next(&reader, &range)) {
            if (token_owner(&split->token, range.first) != SHARD_NONE ||
                token_owner(&split->token, range.last) != SHARD_NONE)
                return SPLIT_FAILS;
            token_assign(&split->token, range, (uint8_t)shard);
        }
        router_upstream_consume(source->upstream);
        split->pending &= ~ROUTER_BIT(shard);
    }
    return token_is_complete(&split->token) ? send_command(client) : SPLIT_FAILS;
}

/* ---- the pending command ---------------------------------------------------------------------- */

static void reset(struct router_client *client)
{
    struct router_split *split = client->split;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        struct split_source *source = &split->sources[shard];
        if (source->upstream != NULL) router_upstream_close(client, source->upstream);
        buf_close(&source->row);
        *source = (struct split_source){0};
    }
    if (split->feed != NULL) router_fanin_destroy(split->feed);
    split->feed = NULL;
    rpc_close(&split->snapshot);
    buf_close(&split->reply);
    split->pending = split->loaded = split->row_count = 0;
    split->stage = SPLIT_UNSENT;
}

NOINLINE void router_split_end(struct router_client *client)
{
    CHECK(client->route.pending_count > 0);

    reset(client);
    token_close(&client->split->token);
    buf_close(&client->split->request);
    mem_free(client->split);
    client->split = NULL;
    /* Any other commands were returned along with this one, and are not sent yet. */
    client->is_exclusive = --client->route.pending_count > 0;
}

static enum split_step advance(struct router_client *client)
{
    struct router_split *split = client->split;
    switch (split->stage) {
    case SPLIT_UNSENT:
        if (!router_backoff_is_over(client, &split->backoff)) return SPLIT_WAITS;
        return split->has_token ? send_command(client) : request_snapshot(client);
    case SPLIT_SNAPSHOT: return receive_snapshot(client);
    case SPLIT_SLOTS: return receive_slots(client);
    default: return split->feed != NULL ? router_fanin_start(client) : router_range_advance(client);
    }
}

static void flush(struct router_client *client, bool is_last)
{
    struct buf *reply = &client->split->reply;
    if (!client->split->is_mute) buf_append(&client->session->out, reply->data, reply->size);
    reply->size = 0;
    router_add_part(client, is_last, client->split->is_mute);
}

NOINLINE void router_split_serve(struct router_client *client)
{
    struct router_split *split = client->split;
    enum split_step step = SPLIT_CONTINUES;
    while (step != SPLIT_DONE) {
        if (split->reply.size >= OUTPUT_STREAM_SIZE_MIN) flush(client, false);
        if (router_is_stalled(client, client->session->unread.room)) return;
        step = advance(client);
        if (step == SPLIT_WAITS) return;
        if (step != SPLIT_FAILS) continue;
        if (client->route.is_streaming) {
            router_disconnect(client);
            return;
        }
        reset(client);
        if (!router_backoff(client, &split->backoff)) step = reply_error(split, ROUTER_DOWN_TEXT);
    }
    if (!client->route.is_streaming && router_withholds(client, buf_slice(&split->reply))) return;
    if (!client->route.is_streaming && forward_reply_begins(buf_slice(&split->reply), "-"))
        errors_count(client->router->core, slice_of(split->reply.data + 1, split->reply.size - 1));
    flush(client, true);
    router_split_end(client);
}

struct slice router_split_revision(const struct call *call)
{
    struct slice value = {0};
    if (call->command->query == QUERY_NONE) return router_feed_option(call, "from");
    for (uint32_t i = call->command->query == QUERY_RANGE ? 3 : 2; i + 1 < call->count; i++) {
        if (slice_equal_fold(call->args[i], "at")) value = call->args[++i];
    }
    return value;
}

/* False: an error was replied. The shards check the other arguments. */
static bool parse(struct router_split *split, struct eval *eval, struct slice revision)
{
    int64_t number = 0;
    if (split->kind == QUERY_RANGE && !query_read_options(eval, false, &split->options))
        return false;
    if (revision.data == NULL) return true;
    if (slice_int64(revision, &number)) {
        return eval_error(eval, (uint64_t)number < OWNERSHIP_REVISION_MAX
                                    ? "COMPACTED " INTEGER_TEXT
                                    : "ERR " INTEGER_TEXT);
    }
    split->has_token = true;
    return (token_decode(revision, &split->token) && split->token.database == eval->selected) ||
           eval_error(eval, TOKEN_INVALID_TEXT);
}

static void begin(struct router_client *client, const struct call *call, uint8_t database,
                  bool is_mute)
{
    struct core *core = client->router->core;
    struct session *session = client->session;
    CHECK(client->split == NULL);
    CHECK(client->gather == NULL);

    struct router_split *split = mem_zero(sizeof *split);
    struct eval eval = eval_begin(core->shard, session, call->command, call->args, call->count);
    eval.out = &split->reply;
    split->kind = call->command->query;
    split->options.limit = UINT64_MAX;
    split->token.database = eval.selected = database;
    split->is_mute = is_mute;
    buf_append(&split->request, call->request.data, call->request.size);
    client->split = split;
    client->is_exclusive = true;
    client->route.pending_count++;
    session->indexed_size = 0;
    if (parse(split, &eval, router_split_revision(call))) {
        commandstats_add_routed(core->commandstats, call->command);
        sessions_mark_ready(core, session);
        core->more = true;
    } else {
        flush(client, true);
        router_split_end(client);
    }
}

static bool spans_keys(const struct call *call)
{
    return call->command->query == QUERY_RANGE ||
           (call->command->routing == ROUTING_FEED && !slice_equal_fold(call->args[1], "key"));
}

COLD bool router_split_spans_shards(const struct router *router, struct slice bytes,
                                    uint8_t database)
{
    if (!map_of(router)->is_split[database]) return false;
    struct resp_parser parser;
    struct call call = router_parse(&parser, bytes);
    call.command = command_find(call.args[0]);
    const bool spans = call.command != NULL && spans_keys(&call);
    resp_parser_close(&parser);
    return spans;
}

COLD bool router_split_take_over(struct router_client *client, struct slice bytes, uint8_t database,
                                 bool is_mute)
{
    if (!client->detour.is_active || !router_split_spans_shards(client->router, bytes, database))
        return false;
    struct resp_parser parser;
    struct call call = router_parse(&parser, bytes);
    call.command = command_find(call.args[0]);
    begin(client, &call, database, is_mute);
    resp_parser_close(&parser);
    return true;
}

NOINLINE enum router_result router_split_dispatch(struct router *router, struct session *session,
                                                  const struct call *call)
{
    const struct slice revision = router_split_revision(call);
    if (!token_is_text(revision) &&
        (!spans_keys(call) || !map_of(router)->is_split[session->database]))
        return ROUTER_DIRECT;
    if (session_awaits_replies(session) || session->wait_count > 0) return ROUTER_LATER;
    begin(router_client_of(router, session), call, session->database,
          session->mute != SESSION_REPLIES);
    return ROUTER_DONE;
}

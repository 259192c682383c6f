/* router_upstream.c - the router's end of an upstream session. */
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/bus/shard_status.h"
#include "node/session/output_limit.h"
#include "node/sharding/router/router_fence.h"
#include "node/sharding/router/router_inner.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

NOINLINE struct router_upstream *router_upstream_open(struct router_client *client, uint64_t shard)
{
    CHECK(shard < SHARDS_MAX);
    return router_upstream_open_at(
        client, (struct bus_address){router_pin_replica(client, shard), (uint8_t)shard});
}

struct router_upstream *router_upstream_open_at(struct router_client *client, struct bus_address to)
{
    if (to.node == 0) return NULL;
    struct router_upstream *upstream = mem_zero(sizeof *upstream);
    upstream->to = to;
    upstream->channel = channel_open(client->router->core, to, client->session);
    return upstream;
}

void router_upstream_retire(struct router_client *client, const struct router_upstream *upstream)
{
    if (client->upstreams[upstream->to.shard] != upstream) return;
    client->upstreams[upstream->to.shard] = NULL;
    client->connected &= ~ROUTER_BIT(upstream->to.shard);
}

static void invalidate(struct router_client *client, struct slice keys, uint64_t count)
{
    struct tracker *tracker = tracking_of(client->session);
    if (tracker != NULL && client->tracker_serial != 0)
        tracking_send(client->router->core, tracker, keys, count);
}

NOINLINE void router_upstream_close(struct router_client *client, struct router_upstream *upstream)
{
    /* The shard forgets what the client has cached. */
    if (upstream->state_version != 0) invalidate(client, slice_text(""), 0);
    router_upstream_retire(client, upstream);
    channel_close(upstream->channel);
    buf_close(&upstream->collected);
    mem_free(upstream);
}

COLD void router_upstream_close_absent(struct router *router, const struct shard_map *map)
{
    LIST_EACH(struct router_client, client, &router->clients, all) {
        if (client->pin.node != 0 || client->handoff.state != HANDOFF_NONE) continue;
        ROUTER_EACH(shard, client->connected & ~ROUTER_BIT(0)) {
            struct router_upstream *upstream = client->upstreams[shard];
            const struct shard_entry *entry = &map->shards[shard];
            if (upstream->pending_count == 0 && client->gather == NULL &&
                shard_map_replica(entry, upstream->to.node) == entry->replica_count)
                router_upstream_close(client, upstream);
        }
    }
}

static NOINLINE struct router_upstream *reconnect(struct router_client *client, uint64_t shard)
{
    const struct tracker *tracker = tracking_of(client->session);
    struct router_upstream *upstream = client->upstreams[shard];
    if (upstream != NULL && upstream->pending_count > 0) return NULL;
    if (upstream != NULL) router_upstream_close(client, upstream);
    CHECK(client->upstreams[shard] == NULL);

    upstream = router_upstream_open(client, shard);
    if (upstream == NULL) return NULL;
    client->upstreams[shard] = upstream;
    client->connected |= ROUTER_BIT(shard);
    if (tracker != NULL && (tracker->flags & TRACKING_BCAST) != 0 && shard != 0 &&
        !client->is_subscribing) {
        router_upstream_sync(client, upstream);
        router_upstream_message(client, upstream, slice_of(&(uint8_t){ROUTED_INVALIDATE}, 1));
    }
    return upstream;
}

struct router_upstream *router_upstream_get(struct router_client *client, uint64_t shard)
{
    struct router_upstream *upstream = client->upstreams[shard];
    if (upstream != NULL && upstream->to.node == router_pin_replica(client, shard) &&
        channel_state(upstream->channel) == CHANNEL_OPEN)
        return upstream;
    return reconnect(client, shard);
}

bool router_upstream_is_superseded(struct router_client *client,
                                   const struct router_upstream *upstream)
{
    const struct core *core = client->router->core;
    const struct bus_address to = upstream->to;
    if (to.node == bus_self(core).node) return false;
    const uint64_t leader = shard_status_leader(core, to.shard);
    return leader != 0 && leader != to.node && router_pin_replica(client, to.shard) != to.node;
}

/* ---- connection state ------------------------------------------------------------------------- */

NOINLINE void router_upstream_message(struct router_client *client,
                                      struct router_upstream *upstream, struct slice message)
{
    struct buf *request = &client->router->scratch;
    request->size = 0;
    routed_put_message(message, request);
    channel_write(upstream->channel, buf_slice(request));
}

static NOINLINE void refresh_state(struct router_client *client)
{
    struct buf *state = &client->router->scratch;
    state->size = 0;
    routed_put_state(client->session, state);
    client->is_state_stale = false;
    client->database = client->session->database;
    client->is_worker = client->session->client.is_worker;
    if (slice_equal(buf_slice(state), buf_slice(&client->state))) return;
    client->state.size = 0;
    buf_append(&client->state, state->data, state->size);
    client->state_version++;
}

static NOINLINE void send_state(struct router_client *client, struct router_upstream *upstream)
{
    if (upstream->state_version != 0) channel_update_login(upstream->channel);
    router_upstream_message(client, upstream, buf_slice(&client->state));
    upstream->state_version = client->state_version;
    if (tracking_of(client->session) != NULL)
        router_fence_note_cached(client->router, upstream->to.shard);
}

void router_upstream_sync(struct router_client *client, struct router_upstream *upstream)
{
    const struct session *session = client->session;
    if (client->is_state_stale || client->database != session->database ||
        client->is_worker != session->client.is_worker)
        refresh_state(client);
    if (upstream->state_version != client->state_version) send_state(client, upstream);
}

/* ---- input ------------------------------------------------------------------------------------ */

void router_upstream_consume(struct router_upstream *upstream)
{
    upstream->peeked_size = 0;
    if (upstream->taken_size > 0) {
        channel_consume(upstream->channel, upstream->taken_size);
        upstream->taken_size = 0;
    } else {
        buf_close(&upstream->collected);
    }
}

static NOINLINE void relay_invalidation(struct router_client *client, struct slice push)
{
    struct reader reader = reader_of(push);
    if (reply_read_number(&reader, RESP_PUSH) != 2 ||
        !slice_equal(reply_read_string(&reader, RESP_BULK), slice_text("invalidate")))
        return;
    const uint64_t count = reply_read_number(&reader, RESP_ARRAY); /* 0 for null: all keys. */
    const struct slice keys = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    invalidate(client, keys, !reader.bad && reply_count_strings(keys) == count ? count : 0);
}

void router_upstream_peek(struct router_client *client, struct router_upstream *upstream)
{
    const struct slice input = channel_input(upstream->channel);
    if (upstream->kind != 0) return; /* A reply is being passed on. */
    while (upstream->peeked_size < input.size) {
        struct slice next = slice_of(input.data + upstream->peeked_size,
                                     input.size - upstream->peeked_size);
        if (reply_scan(&(struct reply_scan){0}, next, &next.size) != RESP_OK) return;
        upstream->peeked_size += next.size;
        if (next.data[0] == RESP_PUSH) relay_invalidation(client, next);
    }
}

static COLD enum router_input read_return(struct router_client *client,
                                          const struct router_upstream *upstream,
                                          struct slice *bytes)
{
    struct reader reader = reader_of(*bytes);
    const struct slice fields = reply_read_string(&reader, RESP_BULK_ERROR);
    if (fields.size != 2) return INPUT_LOST;
    *bytes = slice_of(fields.data + 1, 1);
    if (fields.data[0] == ROUTED_STOPPING) router_avoid(client->router, upstream->to);
    return fields.data[0] == ROUTED_WRONG_SHARD ? INPUT_WRONG_SHARD : INPUT_RETURNED;
}

static enum router_input at_end(struct router_client *client,
                                const struct router_upstream *upstream)
{
    const enum channel_state state = channel_state(upstream->channel);
    if (state == CHANNEL_OPEN) return INPUT_NONE;
    if (state != CHANNEL_CLOSED) router_avoid(client->router, upstream->to);
    return state == CHANNEL_REFUSED ? INPUT_RETURNED : INPUT_LOST;
}

static enum router_input read_header(struct router_client *client, struct router_upstream *upstream,
                                     struct slice *bytes)
{
    const uint8_t *end = memchr(bytes->data, '\n', bytes->size);
    if (end == NULL) return at_end(client, upstream);
    upstream->taken_size = bytes->size = (uint64_t)(end + 1 - bytes->data);
    return INPUT_REPLY;
}

enum router_input router_upstream_read(struct router_client *client,
                                       struct router_upstream *upstream, enum router_read mode,
                                       struct slice *bytes)
{
    for (;;) {
        *bytes = channel_input(upstream->channel);
        if (bytes->size == 0) return at_end(client, upstream);
        const uint8_t kind = upstream->kind != 0 ? upstream->kind : bytes->data[0];
        const bool is_push = kind == RESP_PUSH && !upstream->is_feed;
        if (mode == READ_PUSHES && !is_push) return INPUT_NONE;
        if (mode == READ_HEADER && kind == RESP_ARRAY) return read_header(client, upstream, bytes);
        const enum resp_status status = reply_scan(&upstream->scan, *bytes, &bytes->size);
        if (status == RESP_BAD) return INPUT_LOST;
        upstream->kind = status == RESP_OK ? 0 : kind;
        const bool is_ready = status == RESP_OK ||
                              (mode == READ_PIECES && !is_push &&
                               upstream->collected.size + bytes->size >= OUTPUT_STREAM_SIZE_MIN);
        if (is_ready && upstream->collected.size == 0) {
            upstream->taken_size = bytes->size;
        } else {
            buf_append(&upstream->collected, bytes->data, bytes->size);
            channel_consume(upstream->channel, bytes->size);
            upstream->peeked_size = 0;
            *bytes = buf_slice(&upstream->collected);
        }
        if (!is_ready) continue;
        if (kind == RESP_BULK_ERROR) return read_return(client, upstream, bytes);
        if (!is_push) return status == RESP_OK ? INPUT_REPLY : INPUT_PIECE;
        relay_invalidation(client, *bytes);
        router_upstream_consume(upstream);
    }
}

/* router.c - the lifecycle of the router and its clients. */
#include "node/sharding/router/router.h"

#include "node/engine/shard.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_cursor.h"
#include "node/sharding/router/router_fence.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "node/sharding/router/router_search.h"

#define TICK_MS 200u
#define TRIM_MS 1000u  /* After this time, an idle client frees its buffers, */
#define IDLE_MS 60000u /* and after this time its upstream sessions. */

static struct router_client *client_of(const struct session *session)
{
    return (struct router_client *)session->route;
}

static bool is_broadcast(const struct session *session)
{
    const struct tracker *tracker = tracking_of(session);
    return tracker != NULL && (tracker->flags & TRACKING_BCAST) != 0;
}

struct router_client *router_client_of(struct router *router, struct session *session)
{
    if (session->route != NULL) return client_of(session);
    struct router_client *client = mem_zero(sizeof *client);
    client->router = router;
    client->session = session;
    client->is_state_stale = true;
    if (tracking_of(session) != NULL) client->tracker_serial = tracking_of(session)->serial;
    list_init(&client->feeds);
    list_append(&router->clients, &client->all);
    session->route = &client->route;
    return client;
}

static COLD struct router *create(struct core *core)
{
    struct router *router = mem_zero(sizeof *router);
    router->core = core;
    router->map_version = UINT64_MAX;
    list_init(&router->clients);
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        /* The next tick subscribes them to the new shards. */
        if (!session_is_upstream(session) && is_broadcast(session))
            (void)router_client_of(router, session);
    }
    return router;
}

struct router *router_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->map == NULL || core->shard->id != 0) return NULL;
    if (sharding->router == NULL) sharding->router = create(core);
    if (sharding->router->map_version != sharding->map->version)
        router_table_load(sharding->router, sharding->map);
    return sharding->router;
}

static void close_upstreams(struct router_client *client)
{
    ROUTER_EACH(shard, client->connected) router_upstream_close(client, client->upstreams[shard]);
}

static void close_all(struct router_client *client)
{
    client->tracker_serial = 0; /* The client needs no further invalidation. */
    if (client->gather != NULL) router_gather_end(client);
    if (client->split != NULL) router_split_end(client);
    router_search_end(client->session);
    router_cursor_end(client->session);
    router_queue_clear(client);
    router_feeds_close(client);
    close_upstreams(client);
    CHECK(client->connected == 0);

    client->handoff.state = HANDOFF_NONE;
    client->route.pending_count = 0;
}

void router_disconnect(struct router_client *client)
{
    close_all(client);
    pending_disconnect(client->router->core, client->session);
}

COLD bool router_withholds(struct router_client *client, struct slice reply)
{
    if (!pending_withhold(client->router->core, client->session, reply)) return false;
    close_all(client);
    return true;
}

void router_drop(struct session *session)
{
    struct router_client *client = client_of(session);
    close_all(client);
    list_remove(&client->all);
    buf_close(&client->state);
    mem_free(client);
    session->route = NULL;
}

void router_close(struct core *core)
{
    struct router *router = core->sharding->router;
    if (router == NULL) return;
    LIST_EACH(struct router_client, client, &router->clients, all) router_drop(client->session);
    router_scripts_close(router);
    router_fence_close(router);
    buf_close(&router->scratch);
    mem_free(router);
    core->sharding->router = NULL;
}

bool router_is_idle(const struct core *core)
{
    const struct router *router = core->sharding->router;
    if (router == NULL) return true;
    LIST_EACH(const struct router_client, client, &router->clients, all) {
        if (client->route.pending_count > 0) return false;
    }
    return true;
}

/* ---- serving a client ------------------------------------------------------------------------- */

bool router_is_stalled(struct router_client *client, uint64_t room)
{
    if (session_end(client->session) - client->session->sent < room) return false;
    client->route.is_stalled = true;
    return true;
}

NOINLINE void router_add_part(struct router_client *client, bool is_last, bool is_mute)
{
    client->route.is_streaming = !is_last;
    replies_add_part(client->router->core, client->session, is_last || is_mute,
                     !client->route.is_pipe && tracking_is_listening(client->session));
}

/* Passes on the invalidations that have bypassed the channel's flow control. */
static void relay_urgent(struct router_client *client, struct router_upstream *upstream)
{
    struct tracker *tracker = tracking_of(client->session);
    struct buf keys;
    if (tracker == NULL || !channel_take_invalidation(upstream->channel, &keys)) return;
    tracking_send(client->router->core, tracker, buf_slice(&keys),
                  reply_count_strings(buf_slice(&keys)));
    buf_close(&keys);
}

static NOINLINE void serve_invalidations(struct router_client *client)
{
    struct slice bytes;
    ROUTER_EACH(shard, client->connected) {
        struct router_upstream *upstream = client->upstreams[shard];
        const bool is_idle = upstream->pending_count == 0;
        relay_urgent(client, upstream);
        const enum router_input input = router_upstream_read(
            client, upstream, is_idle ? READ_WHOLE : READ_PUSHES, &bytes);
        if (is_idle && input != INPUT_NONE) router_upstream_close(client, upstream);
        if (!is_idle && !client->route.is_stalled) router_upstream_peek(client, upstream);
    }
}

static void relay_to(struct session *session)
{
    if (session->route != NULL && client_of(session)->tracker_serial != 0)
        serve_invalidations(client_of(session));
}

/* A command may consume a reply after router_serve(), and nothing wakes the session for the input behind it. That
 * session is still ready, or has output. A ready session may also have missed its turn. */
void router_relay_invalidations(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->ready, ready) relay_to(session);
    LIST_EACH(struct session, session, &core->sessions->dirty, dirty) relay_to(session);
}

/* Returns false while the queue must wait. */
static NOINLINE bool serve_unqueued(struct router_client *client)
{
    if (client->gather != NULL) router_gather_serve(client);
    if (client->split != NULL) router_split_serve(client);
    return client->gather == NULL && client->split == NULL;
}

NOINLINE FLATTEN void router_serve(struct session *session)
{
    struct router_client *client = client_of(session);
    const bool was_pending = client->route.pending_count > 0;
    client->route.is_stalled = false;
    if (client->handoff.state != HANDOFF_NONE) router_handoff_serve(client);
    if ((client->route.pending_count == client->route.queue.count || serve_unqueued(client)) &&
        client->route.queue.count > 0)
        router_queue_serve(client);
    if (client->pin.node != 0) router_pin_watch(client);
    if (client->tracker_serial != 0) serve_invalidations(client);
    if (!list_empty(&client->feeds)) router_feeds_serve(client);
    if (was_pending && session->closing) sessions_mark_dirty(client->router->core, session);
}

bool router_cancel(struct session *session, enum blocking_cancel how)
{
    struct router_client *client = client_of(session);
    if (client->route.wait != ROUTE_POPS || client->cancel != BLOCKING_NOT_CANCELLED) return false;
    client->cancel = how;
    sessions_mark_ready(client->router->core, session);
    client->router->core->more = true;
    return true;
}

/* False if the node of @upstream is too old for that. */
static bool cancel(struct core *core, const struct router_upstream *upstream,
                   enum departure_kind kind)
{
    const struct peer *peer = peers_find(core->peers, upstream->to.node);
    if (upstream->to.node != bus_self(core).node &&
        (peer == NULL || peer->level < WIRE_LEVEL_CHUNKS))
        return false;
    channel_cancel(upstream->channel, (uint8_t)kind);
    return true;
}

/* True if @upstream has neither answered nor returned its requests, and does not wait for the router to read. */
static bool is_executing(const struct router_upstream *upstream)
{
    const struct slice input = channel_input(upstream->channel);
    if (channel_state(upstream->channel) != CHANNEL_OPEN || input.size >= CHANNEL_WINDOW_SIZE / 2)
        return false;

    for (uint64_t at = 0, size = 0, count = 0; count < upstream->pending_count; at += size) {
        if (at == input.size ||
            reply_scan(&(struct reply_scan){0}, slice_of(input.data + at, input.size - at),
                       &size) != RESP_OK)
            return true;
        count += input.data[at] != RESP_PUSH;
    }
    return false;
}

/* With pipeline-order = key, later writes may run in other shards, and closing their channels would abort them. Cancels
 * those that only wait. Returns true if any is unfinished. */
static bool cancel_parallel_writes(struct router_client *client)
{
    const struct router_upstream *first = router_request_at(client, 0)->upstream;
    const struct router_upstream *seen[SHARDS_MAX] = {0};
    bool is_busy = false;
    for (uint32_t i = 1; i < client->route.queue.count; i++) {
        const struct pending_request *request = router_request_at(client, i);
        const struct router_upstream *upstream = request->upstream;
        if (!request->is_write || upstream == NULL || upstream == first ||
            seen[upstream->to.shard] == upstream)
            continue;
        seen[upstream->to.shard] = upstream;
        is_busy |= is_executing(upstream) &&
                   cancel(client->router->core, upstream, DEPARTURE_HALF_CLOSED);
    }
    return is_busy;
}

COLD bool router_withdraw(struct session *session, enum departure_kind kind)
{
    struct router_client *client = client_of(session);
    struct core *core = client->router->core;
    if (client->route.is_streaming || client->pin.node != 0) return false;
    /* A command that the router itself runs in several shards. */
    if (client->route.pending_count > client->route.queue.count)
        return kind == DEPARTURE_TIMED_OUT &&
               (client->gather == NULL || router_gather_is_read(client));

    const bool has_parallel_write = cancel_parallel_writes(client);
    const struct router_upstream *upstream = router_request_at(client, 0)->upstream;
    if (upstream == NULL) return !has_parallel_write;
    if (cancel(core, upstream, kind))
        session->departure.held_until_ms = core->now_ms + DEPARTURE_HOLD_MS;
    return false;
}

void router_drain(struct session *session)
{
    struct router_client *client = client_of(session);
    const uint64_t end = session_end(session);
    client->is_stopping = true;
    router_serve(session);
    if (client->route.wait == ROUTE_LOCKS || client->route.wait == ROUTE_REPLICATES)
        router_disconnect(client);
    if (session_end(session) != end) sessions_mark_dirty(client->router->core, session);
    if (!list_empty(&session->dirty)) client->router->core->more = true;
}

/* Registrations must not outlive the tracker for which they were made. */
static void follow_tracker(struct router_client *client)
{
    const struct tracker *tracker = tracking_of(client->session);
    const uint64_t serial = tracker != NULL ? tracker->serial : 0;
    if (serial == client->tracker_serial) return;
    client->tracker_serial = 0;
    close_upstreams(client);
    client->tracker_serial = serial;
}

void router_note_local(struct core *core, struct session *session, const struct call *call,
                       uint64_t begin)
{
    struct router *router = router_of(core);
    if (router == NULL || (session->route == NULL && !is_broadcast(session))) return;
    struct router_client *client = router_client_of(router, session);
    client->is_state_stale = true;
    if (client->route.pending_count > 0) return;
    follow_tracker(client);
    if (session->push == NULL) router_feeds_close(client);
    /* The reply promises that no later change is missed, so it waits for the shards. */
    const uint64_t size = session_end(session) - begin;
    if (size > 0 && is_broadcast(session) && session->wait_count == 0 && call->count > 2 &&
        slice_equal_fold(call->args[1], "tracking") &&
        slice_equal(slice_of(session->out.data + (begin - session->out_base), size),
                    slice_text("+OK\r\n"))) {
        session_drop_replies(session, begin, 0);
        router_gather_begin(client, call, MERGE_SYNC);
    }
}

/* ---- maintenance ------------------------------------------------------------------------------ */

static void tick_client(struct router_client *client, uint64_t now_ms)
{
    struct router *router = client->router;
    struct session *session = client->session;
    const uint64_t idle_ms = now_ms - session->active_ms;
    if (client->handoff.state != HANDOFF_NONE) {
        router_handoff_tick(client);
        return;
    }
    if (session->closing) return;
    if (client->route.pending_count == 0 && idle_ms >= TRIM_MS) router_queue_clear(client);
    ROUTER_EACH(shard, client->connected) {
        struct router_upstream *upstream = client->upstreams[shard];
        /* A pinned session may hold a backup, and its end tells that the replica has stopped. */
        if (upstream->pending_count > 0 || (client->pin.node != 0 && client->pin.shard == shard))
            continue;
        if (upstream->to.node != router_replica(router, shard) ||
            (idle_ms >= IDLE_MS && client->tracker_serial == 0))
            router_upstream_close(client, upstream);
    }
    /* See router_upstream_is_superseded(). */
    const bool awaits_reply = client->route.pending_count > 0 && client->route.wait == ROUTE_RUNS;
    if (awaits_reply || !list_empty(&client->feeds)) sessions_mark_ready(router->core, session);
    if (!is_broadcast(session)) return;
    ROUTER_EACH(shard, router->shards & ~ROUTER_BIT(0)) {
        struct router_upstream *upstream = router_upstream_get(client, shard);
        if (upstream != NULL) router_upstream_sync(client, upstream);
    }
}

uint64_t router_turn(struct core *core)
{
    struct router *router = router_of(core);
    const uint64_t now_ms = core->now_ms;
    if (router == NULL) return UINT64_MAX;
    if (router->scripts != NULL) router_scripts_turn(router);
    if (now_ms >= router->tick_ms) {
        router->tick_ms = now_ms + TICK_MS;
        router_stale_note_leaders(router);
        buf_close(&router->scratch);
        LIST_EACH(struct router_client, client, &router->clients, all) tick_client(client, now_ms);
    }
    return UINT64_MAX; /* A core with clients ticks anyway. */
}

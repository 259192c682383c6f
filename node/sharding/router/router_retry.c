/* router_retry.c - sends commands that were held, that a shard has returned, or whose upstream session was lost. */
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/check.h"
#include "node/sharding/router/router_fence.h"

#define DELAY_MS_MAX 50u
#define FORGET_MS 1000u      /* Failures that are further apart are unrelated. */
#define SEARCH_MS 200u       /* After this time, all shards are asked: the map may be far behind. */
#define CUTOVER_MS_MIN 1000u /* A short option park must not fail commands during a cutover. */

static void note_failure(struct router_backoff *backoff, uint64_t now_ms)
{
    if (backoff->last_ms == 0 || now_ms - backoff->last_ms > FORGET_MS) backoff->first_ms = now_ms;
    backoff->last_ms = now_ms;
}

NOINLINE bool router_backoff(struct router_client *client, struct router_backoff *backoff)
{
    const struct core *core = client->router->core;
    const uint64_t now_ms = core->now_ms;
    note_failure(backoff, now_ms);
    const uint64_t waited_ms = now_ms - backoff->first_ms;
    if (waited_ms >= pending_timeout_ms(core, client->session) && waited_ms >= CUTOVER_MS_MIN)
        return false;
    backoff->retry_ms = now_ms + (waited_ms / 8 < DELAY_MS_MAX ? 1 + waited_ms / 8 : DELAY_MS_MAX);
    return true;
}

bool router_backoff_is_over(struct router_client *client, const struct router_backoff *backoff)
{
    struct core *core = client->router->core;
    struct sharding *sharding = core->sharding;
    if (core->now_ms >= backoff->retry_ms) return true;
    sessions_mark_ready(core, client->session);
    if (backoff->retry_ms < sharding->deadline_ms) sharding->deadline_ms = backoff->retry_ms;
    return false;
}

static uint8_t owner_of(const struct router_client *client, const struct pending_request *request)
{
    return router_pin_shard(client, request->database, request->slot);
}

/* Delays the first request, or fails it. As without shards, the commands of a connection wait for an outage once. */
void router_retry_postpone(struct router_client *client)
{
    struct pending_request *request = router_request_at(client, 0);
    if (client->backoff_shard != owner_of(client, request)) client->backoff.last_ms = 0;
    client->backoff_shard = owner_of(client, request);
    request->is_postponed = client->is_exclusive = true;
    if (!router_backoff(client, &client->backoff)) router_queue_reject(client, ROUTER_DOWN_TEXT);
}

/* ---- the search for the owner ----------------------------------------------------------------- */

static bool covers(struct slot_range range, const struct pending_request *request)
{
    return range.database == request->database && range.first <= request->slot &&
           request->slot <= range.last;
}

/* Determines the slots that have moved along with that of @request, and where they may be. */
static void survey(struct router_client *client, const struct pending_request *request)
{
    const struct shard_map *map = client->router->core->sharding->map;
    const struct shard_migration *migration = &map->migration;
    struct router_detour *detour = &client->detour;
    /* A blocked command may go through many cutovers, which are not one outage. */
    if (detour->candidates != 0 && detour->version != client->router->version)
        client->backoff.last_ms = 0;
    detour->version = client->router->version;
    detour->candidates |= ROUTER_BIT(map->owners[request->database][request->slot]);
    detour->range = (struct slot_range){.database = request->database, .last = SLOT_COUNT - 1};
    if (migration->id != 0 && covers(migration->range, request)) {
        detour->range = migration->range;
        detour->candidates |= ROUTER_BIT(migration->target);
    } else if (map->is_split[request->database]) {
        detour->range.first = detour->range.last = request->slot;
    }
}

COLD void router_retry_elsewhere(struct router_client *client, uint8_t shard, uint8_t hint)
{
    struct router_detour *detour = &client->detour;
    CHECK(client->route.queue.count > 0);
    CHECK(shard < SHARDS_MAX);

    if (!detour->is_active) *detour = (struct router_detour){.is_active = true};
    survey(client, router_request_at(client, 0));
    detour->tried |= ROUTER_BIT(shard);
    detour->candidates |= ROUTER_BIT(shard) | (hint < SHARDS_MAX ? ROUTER_BIT(hint) : 0);
    router_fence_note_moved(client->router, detour->candidates);
    const uint64_t left = detour->candidates & ~detour->tried;
    if (left != 0) {
        const bool follows_hint = hint < SHARDS_MAX && (left & ROUTER_BIT(hint)) != 0;
        detour->shard = follows_hint ? hint : (uint8_t)__builtin_ctzll(left);
        return;
    }
    /* Between the release and the target's commit, no shard owns the slot. */
    detour->tried = 0;
    detour->shard = shard;
    router_retry_postpone(client);
    if (client->backoff.last_ms - client->backoff.first_ms >= SEARCH_MS)
        detour->candidates |= client->router->shards;
}

NOINLINE void router_retry_succeeded(struct router_client *client, struct slice reply)
{
    const struct router_detour *detour = &client->detour;
    if (forward_reply_begins(reply, "-CLUSTERDOWN")) return;
    const struct pending_request *request = router_request_at(client, 0);
    if (request->is_postponed || owner_of(client, request) == client->backoff_shard)
        client->backoff = (struct router_backoff){0};
    if (detour->is_active && detour->version == client->router->version)
        router_table_learn(client->router, detour->range, detour->shard);
}

/* ---- resending -------------------------------------------------------------------------------- */

static void take_back(struct router_client *client, const struct router_upstream *upstream,
                      bool is_lost)
{
    struct pending_queue *queue = &client->route.queue;
    if (is_lost) (void)pending_lose(queue, queue->count, upstream); /* They fail in turn. */
    for (uint32_t i = 0; i < queue->count; i++) {
        if (pending_at(queue, i)->upstream == upstream) pending_at(queue, i)->upstream = NULL;
    }
}

COLD void router_retry_after(struct router_client *client, enum router_input input,
                             struct slice bytes)
{
    CHECK(input > INPUT_REPLY);
    CHECK(client->route.queue.count > 0);

    const struct pending_request *first = router_request_at(client, 0);
    struct router_upstream *upstream = first->upstream;
    const uint8_t shard = upstream->to.shard;
    const uint8_t hint = input == INPUT_WRONG_SHARD ? bytes.data[0] : SHARD_NONE;
    if (client->route.is_streaming) {
        router_disconnect(client);
        return;
    }
    take_back(client, upstream, input == INPUT_LOST);
    router_upstream_close(client, upstream);
    client->is_exclusive = true;
    if (client->pin.node != 0 && input == INPUT_WRONG_SHARD) {
        router_pin_reject(client, hint);
        return;
    }
    if (client->pin.node != 0 && (input == INPUT_LOST || !client->is_recalled)) {
        router_pin_lose(client);
        return;
    }
    if (first->answer != SESSION_ASK || client->is_recalled) return;
    if (input == INPUT_RETURNED &&
        client->router->core->now_ms < client->session->departure.held_until_ms) {
        client->backoff.retry_ms = client->session->departure.held_until_ms;
    } else if (input == INPUT_WRONG_SHARD || client->detour.is_active) {
        router_retry_elsewhere(client, shard, hint);
    } else {
        router_retry_postpone(client);
    }
}

/* Replies are read in the order of the requests, so a request cannot follow later ones in the same session. */
static struct router_upstream *unused_upstream(struct router_client *client,
                                               const struct pending_request *request, uint8_t shard)
{
    const struct router_upstream *current = client->upstreams[shard];
    if (request->kind == REQUEST_FEED || (current != NULL && current->pending_count > 0))
        return router_upstream_open(client, shard);
    return router_upstream_get(client, shard);
}

static uint8_t shard_of(const struct router_client *client, const struct pending_request *request)
{
    const struct router_detour *detour = &client->detour;
    return detour->is_active && covers(detour->range, request) ? detour->shard
                                                               : owner_of(client, request);
}

NOINLINE bool router_retry_send(struct router_client *client)
{
    struct router_upstream *upstreams[SHARDS_MAX] = {0};
    bool is_ordered = false;
    bool is_mixed = false;
    if (!router_backoff_is_over(client, &client->backoff)) return false;
    const uint8_t first_shard = shard_of(client, router_request_at(client, 0));
    if (router_pin_replica(client, first_shard) == 0) {
        if (client->detour.is_active) {
            router_retry_elsewhere(client, first_shard, SHARD_NONE);
        } else {
            router_retry_postpone(client);
        }
        return true;
    }
    if (router_reads_begin(client) || router_batch_send(client)) return true;
    const uint8_t *bytes = pending_bytes(&client->route.queue, 0).data;
    for (uint32_t i = 0; i < client->route.queue.count;
         bytes += router_request_at(client, i++)->size) {
        struct pending_request *request = router_request_at(client, i);
        /* A request that is still in flight is in another session, even if its shard is the same. */
        is_mixed |= request->upstream != NULL;
        if (request->upstream != NULL || request->answer != SESSION_ASK) continue;
        if (router_batch_is_divided(request)) break;
        const uint8_t shard = shard_of(client, request);
        is_ordered |= request->is_ordered;
        is_mixed |= shard != first_shard;
        if (is_ordered && is_mixed) break;
        if (upstreams[shard] == NULL) upstreams[shard] = unused_upstream(client, request, shard);
        request->upstream = upstreams[shard];
        if (request->upstream != NULL)
            router_queue_send(client, request, slice_of(bytes, request->size));
    }
    return true;
}

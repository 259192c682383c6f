/* router_check.c - verifies the invariants of the router (router.h). It changes nothing. */
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/probe.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_split.h"
#include "storage/base/check.h"

/* Reading all owners would cost more than the rest of core_check(). Each database is therefore read in one of this many
 * iterations. A wrong summary lasts until the next change of the table. */
#define OWNERS_PERIOD 512u
#define BLOCK_SLOTS 256u      /* Most blocks of this size have one owner. */
#define ORDERED_COUNT_MAX 64u /* The order is verified in pairs, for so many leading requests. */

/* ---- the routing table ------------------------------------------------------------------------ */

/* A command on all keys goes to the shards in shards_of, and would miss the keys of any other owner. */
static void check_owners(const struct router *router, uint64_t database)
{
    uint64_t shards = 0;
    for (uint32_t first = 0; first < SLOT_COUNT; first += BLOCK_SLOTS) {
        const uint8_t *owners = &router->owners[database][first];
        const uint32_t count = memcmp(owners, owners + 1, BLOCK_SLOTS - 1) == 0 ? 1 : BLOCK_SLOTS;
        for (uint32_t i = 0; i < count; i++) shards |= ROUTER_BIT(owners[i]);
    }
    CHECK(shards == router->shards_of[database]);
}

static void check_table(const struct router *router)
{
    const struct shard_map *map = router->core->sharding->map;
    const uint64_t phase = router->core->stats.turns_total % OWNERS_PERIOD;
    if (phase < SPACE_DATABASES) check_owners(router, phase);

    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const uint64_t shards = router->shards_of[database];
        CHECK(shards != 0);
        CHECK((shards & ~router->shards) == 0);

        /* The next router_of() loads a newer map. */
        if (router->map_version != map->version) continue;

        /* Commands on a home database bypass the router. Stale rules would compute the wrong slots. */
        const bool is_home = shards == ROUTER_BIT(0) && !map->is_split[database];
        CHECK(router_is_home(router->core, database) == is_home);
        CHECK(router->rules_hashes[database] == router->rules[database]->hash);
        CHECK(map->is_split[database] == (router->rules[database] == &map->rules[database]));
    }
}

/* ---- upstream sessions ------------------------------------------------------------------------ */

/* With a count that is too low, the session is closed while a reply is due, and a request points to freed memory. With
 * one that is too high, it is never replaced, and the client waits forever for a replica that is gone. */
static void check_upstream(const struct router_client *client,
                           const struct router_upstream *upstream, bool is_gathering)
{
    uint32_t count = is_gathering;
    for (uint32_t i = 0; i < client->route.queue.count; i++)
        count += router_request_at(client, i)->upstream == upstream;
    CHECK(upstream->pending_count == count);

    /* The elements of a batch's reply go to the first requests of the queue. */
    if (upstream->batch_count > 0) CHECK(upstream->batch_count == count);
    for (uint32_t i = 0; i < upstream->batch_count; i++)
        CHECK(router_request_at(client, i)->upstream == upstream);

    /* Input that was read but not consumed would be taken for the next reply. */
    CHECK(upstream->taken_size == 0);
    CHECK(upstream->state_version <= client->state_version);
}

static void check_upstreams(const struct router_client *client)
{
    uint64_t gathering = client->gather != NULL ? router_gather_check(client) : 0;
    if (client->round != NULL) gathering |= client->round->pending;
    CHECK((gathering & ~client->connected) == 0);

    /* A session that is missing from `connected` would outlive its client. */
    uint32_t count = 0;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) count += client->upstreams[shard] != NULL;
    CHECK(count == (uint32_t)__builtin_popcountll(client->connected));

    ROUTER_EACH(shard, client->connected) {
        const struct router_upstream *upstream = client->upstreams[shard];
        CHECK(upstream != NULL);
        CHECK(upstream->to.shard == shard);
        CHECK(!upstream->is_feed);
        check_upstream(client, upstream, (gathering & ROUTER_BIT(shard)) != 0);
    }

    /* Only their requests refer to the sessions outside the table. */
    const struct router_upstream *previous = NULL;
    for (uint32_t i = 0; i < client->route.queue.count; i++) {
        const struct router_upstream *upstream = router_request_at(client, i)->upstream;
        if (upstream == NULL || upstream == previous) continue;
        if (upstream == client->upstreams[upstream->to.shard]) continue;
        check_upstream(client, upstream, false);
        previous = upstream;
    }
}

/* ---- pending commands ------------------------------------------------------------------------- */

/* The request @at has been sent. It would overtake an earlier one on its slot that is unsent, or in another session. */
static void check_order(const struct router_client *client, uint32_t at)
{
    const struct pending_request *request = router_request_at(client, at);
    for (uint32_t i = 0; i < at; i++) {
        const struct pending_request *earlier = router_request_at(client, i);
        if (earlier->answer != SESSION_ASK) continue;
        if (earlier->database == request->database && earlier->slot == request->slot)
            CHECK(earlier->upstream == request->upstream);
    }
}

static void check_queue(const struct router_client *client)
{
    pending_check(&client->route.queue);
    for (uint32_t i = 0; i < client->route.queue.count; i++) {
        const struct pending_request *request = router_request_at(client, i);
        CHECK(request->database < SPACE_DATABASES);
        CHECK(request->slot < SLOT_COUNT);

        /* The wait, and the watched keys, are state of the client. Only one request can have them. */
        if (request->kind == REQUEST_POP || request->kind == REQUEST_WATCH) {
            CHECK(i == 0);
            CHECK(client->is_exclusive);
        }
        if (request->kind == REQUEST_POP) CHECK(client->route.wait == ROUTE_POPS);
        if (request->upstream == NULL) continue;

        /* Nobody would read its reply, which the next request of that session would then get. */
        CHECK(request->answer == SESSION_ASK);
        /* The command that precedes the queue has not ended. */
        CHECK(client->gather == NULL);
        CHECK(client->split == NULL);
        /* It would overtake a read that is being validated, or take locks without need. */
        CHECK(client->round == NULL);
        CHECK(!router_batch_is_divided(request));
        if (i < ORDERED_COUNT_MAX) check_order(client, i);
    }
}

/* State that outlasted its command would apply to the next one: it would be canceled, sent with the marks of another
 * pop, or sent to the shard that an earlier search had reached. */
static void check_command_state(const struct router_client *client)
{
    const struct route *route = &client->route;
    if (client->is_exclusive && client->split == NULL) CHECK(route->queue.count > 0);
    if (route->wait != ROUTE_RUNS && client->gather == NULL) CHECK(client->is_exclusive);
    if (client->cancel != BLOCKING_NOT_CANCELLED) CHECK(route->wait == ROUTE_POPS);
    if (client->is_recalled) CHECK(route->wait == ROUTE_POPS);
    if (client->marks.size > 0) CHECK(route->wait == ROUTE_POPS);
    if (client->reads != NULL) CHECK(route->queue.count > 0);
    if (client->is_subscribing) CHECK(client->gather != NULL);

    if (!client->detour.is_active) return;
    CHECK(client->is_exclusive);
    CHECK((client->detour.tried & ~client->detour.candidates) == 0);
    CHECK((client->detour.candidates & ROUTER_BIT(client->detour.shard)) != 0);
}

static void check_split(const struct router_client *client)
{
    const struct router_split *split = client->split;
    CHECK(client->gather == NULL);
    CHECK(client->is_exclusive);
    CHECK((split->stage == SPLIT_SNAPSHOT) == (split->snapshot.pending_count > 0));
    if (split->feed != NULL) CHECK(split->stage == SPLIT_HEADERS);

    uint64_t opened = 0;
    uint64_t row_count = 0;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct split_source *source = &split->sources[shard];
        if (source->upstream == NULL) continue;
        CHECK(source->upstream->to.shard == shard);
        opened |= ROUTER_BIT(shard);
        row_count += source->row_count + (split->loaded >> shard & 1);

        /* The merge would emit rows out of order if it left out a shard that has more. */
        if (split->stage == SPLIT_ROWS && source->row_count > 0)
            CHECK(((split->pending | split->loaded) & ROUTER_BIT(shard)) != 0);
    }
    CHECK((split->pending & split->loaded) == 0);
    CHECK(((split->pending | split->loaded) & ~opened) == 0);

    /* A retry must not read the replies to an earlier attempt. */
    if (split->stage <= SPLIT_SNAPSHOT) CHECK(opened == 0);
    /* The reply's header has promised that many rows. */
    if (split->stage == SPLIT_ROWS) CHECK(split->row_count <= row_count);
}

/* While a shard has the socket, the router must neither execute commands nor lose the channel that returns it. */
static void check_handoff(const struct router_client *client)
{
    const struct router_upstream *upstream = client->upstreams[client->handoff.shard];
    CHECK(client->route.pending_count == 1);
    CHECK(client->route.is_pipe);
    CHECK(client->route.is_streaming);
    CHECK(client->pin.node == 0);

    CHECK(client->handoff.shard != 0);
    CHECK(upstream != NULL);
    CHECK(upstream->to.node == client->router->core->sharding->node_id);
}

static void check_client(const struct router_client *client)
{
    const struct route *route = &client->route;
    const bool is_handed_off = client->handoff.state != HANDOFF_NONE;
    CHECK(client->session->route == route);
    CHECK(client->version <= client->router->version);

    /* Direct commands wait until this count is 0. If it is wrong, they overtake routed ones, or wait forever. */
    CHECK(route->pending_count ==
          route->queue.count + (client->gather != NULL) + (client->split != NULL) + is_handed_off);

    /* These would stop the input and the push messages of an idle client. A disconnected one keeps them. */
    if (!client->session->closing) {
        CHECK(route->is_pipe == is_handed_off);
        if (route->is_streaming) CHECK(route->pending_count > 0);
    }

    check_queue(client);
    check_upstreams(client);
    check_command_state(client);
    if (client->split != NULL) check_split(client);
    if (is_handed_off) check_handoff(client);
    router_feeds_check(client);
}

void router_check(const struct core *core)
{
    const struct router *router = core->sharding->router;
    if (router == NULL) return;
    CHECK(core->shard->id == 0);
    check_table(router);
    router_scripts_check(router);

    uint64_t client_count = 0;
    LIST_EACH(const struct router_client, client, &router->clients, all) {
        CHECK(client->router == router);
        check_client(client);
        client_count += !probe_owns(client->session);
    }

    /* A client that is not listed misses the ticks that detect a lost replica. One too many has a freed session. */
    uint64_t route_count = 0;
    LIST_EACH(const struct session, session, &core->sessions->all, all)
        route_count += session->route != NULL;
    CHECK(client_count == route_count);
}

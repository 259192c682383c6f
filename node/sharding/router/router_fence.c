#include "node/sharding/router/router_fence.h"

#include "node/commands/multi/txn.h"
#include "node/commands/within.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/bus/rpc.h"
#include "node/runtime/sharding.h"
#include "node/sharding/global/global.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/mem.h"

/* A replica without a leader replies after its own timeout, which must count as a stall. */
#define TIMEOUT_MS (TRACKING_HOLD_TIMEOUT_MS * 4 / 5)
#define ARGS_MAX 1024u /* A longer command is assumed to use all shards of its database. */

/* A shard has one request in flight, which stands for all rounds that began before it was sent. */
struct fence_shard {
    struct rpc rpc;
    uint64_t sent_round, done_round;
};

struct router_fences {
    uint64_t round;
    uint64_t asked;   /* The shards with a request in flight. */
    uint64_t stalled; /* Those whose last request failed. No reply waits for them. */
    uint64_t cached;  /* Those from which clients may have cached keys. */
    /* Those whose slots have moved before round moved_round, and which have not completed that round. */
    uint64_t moved, moved_round;
    struct fence_shard shards[SHARDS_MAX];
};

/* ---- writes ---------------------------------------------------------------------------------- */

/* The replies of @session up to that of command @number will wait for the @shards. */
static void add(struct router *router, struct session *session, uint64_t shards, uint64_t number)
{
    struct replies *replies = &session->replies;
    if (shards == 0) return;
    replies_start_holding(router->core, session);
    replies->fence_shards |= shards;
    if (number > replies->fence_number) replies->fence_number = number;
}

static void add_pending_writes(struct router *router, uint64_t shards)
{
    LIST_EACH(struct session, session, &router->core->sessions->all, all) {
        if (session_is_upstream(session)) continue;
        if (pending_has_write(&session->forward.queue) ||
            (session->route != NULL && pending_has_write(&session->route->queue)))
            add(router, session, shards, tracking_number(session) - 1);
        if (session->head.task.job != NULL) add(router, session, shards, tracking_number(session));
    }
}

/* The first tracking client may cache a key before a write that is already pending takes effect. */
static void start(struct router *router)
{
    if (router->fences != NULL) return;
    router->fences = mem_zero(sizeof *router->fences);
    add_pending_writes(router, router->shards);
}

void router_fence_note_cached(struct router *router, uint64_t shard)
{
    start(router);
    router->fences->cached |= ROUTER_BIT(shard);
}

COLD void router_fence_note_moved(struct router *router, uint64_t shards)
{
    if (router->core->sessions->tracking_count == 0) return;
    start(router);
    struct router_fences *fences = router->fences;
    if ((shards & ~fences->moved) != 0) add_pending_writes(router, shards);
    fences->moved |= shards;
    fences->moved_round = ++fences->round;
}

void router_fence_pending(struct router *router, struct session *session, uint64_t shards)
{
    if (shards == 0 || router->core->sessions->tracking_count == 0) return;
    start(router);
    add(router, session, shards, tracking_number(session) - 1);
}

static uint64_t shards_of_part(const struct router *router, uint8_t database,
                               const struct command *command, const struct getkeys_part *part)
{
    /* These may use other databases, and the next ones keys that they do not name. */
    if (command->databases >= USES_SWAPPED_DBS || command->kind == COMMAND_SCRIPT)
        return router->shards;
    if (command->plan == PLAN_FLUSH || command->plan == PLAN_SEARCH_DROP || part->count > ARGS_MAX)
        return router->shards_of[database];

    const struct getkeys_run runs[] = {getkeys_fixed(command, part->count),
                                       getkeys_movable(command, part->args, part->count)};
    uint64_t shards = 0;
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step)
            shards |= ROUTER_BIT(router->owners[database][slot_rules_place(router->rules[database],
                                                                           part->args[at])]);
    }
    return shards;
}

/* Returns the shards besides the coordinator in which @call may write. */
static uint64_t shards_of_call(const struct router *router, const struct session *session,
                               const struct call *call)
{
    if (txn_large_is_running(session) || global_is_transaction(router->core, call))
        return router->shards;
    const struct shard_migration *migration = &router->core->sharding->map->migration;
    const struct target target = target_of(router, session, call);
    if (target.kind == TARGET_NODE) return 0;

    const uint64_t coordinator = ROUTER_BIT(router->owners[target.database][target.slot]);
    uint64_t shards = coordinator;
    struct within within;
    struct getkeys_part part;
    within_init(&within, call->command, call->args, call->count);
    for (const struct command *command; (command = within_next(&within, &part)) != NULL;)
        shards |= within.has_select ? router->shards
                                    : shards_of_part(router, session->database, command, &part);
    within_close(&within);
    /* The routing table lags behind a cutover. */
    if (migration->id != 0 && call->command->key_last != 1 &&
        (shards & ROUTER_BIT(migration->source)) != 0)
        shards |= ROUTER_BIT(migration->target);
    /* In a split database, a script without keys or a batch may get another coordinator. */
    return shards == coordinator || router->shards_of[target.database] == coordinator
               ? shards & ~coordinator
               : shards;
}

NOINLINE void router_fence_command(struct core *core, struct session *session,
                                   const struct call *call)
{
    struct router *router = router_of(core);
    if (router == NULL || (call->command->flags & CMD_WRITE) == 0 || txn_is_open(session)) return;
    /* A job comes here for each slice, and its arguments may be many. */
    if (session->head.task.job != NULL) return;

    start(router);
    const uint64_t shards = shards_of_call(router, session, call) | router->fences->moved;
    add(router, session, shards, tracking_number(session));
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void receive(struct router *router)
{
    struct router_fences *fences = router->fences;
    ROUTER_EACH(id, fences->asked) {
        struct fence_shard *shard = &fences->shards[id];
        struct slice reply;
        const enum rpc_result result = rpc_poll(router->core, &shard->rpc, TIMEOUT_MS, &reply);
        if (result == RPC_WAITING) continue;
        fences->asked &= ~ROUTER_BIT(id);
        if (result == RPC_REPLY && reply.data[0] != RESP_ERROR &&
            reply.data[0] != RESP_BULK_ERROR) {
            shard->done_round = shard->sent_round;
            fences->stalled &= ~ROUTER_BIT(id);
            if (shard->done_round >= fences->moved_round) fences->moved &= ~ROUTER_BIT(id);
        } else {
            fences->stalled |= ROUTER_BIT(id);
        }
    }
}

static void ask(struct router *router, uint64_t shards)
{
    struct router_fences *fences = router->fences;
    const uint8_t op = ROUTED_FENCE;
    const struct slice args[] = {slice_text(ROUTED_MESSAGE_NAME), slice_of(&op, 1)};
    ROUTER_EACH(id, shards & ~fences->asked) {
        const struct bus_address to = {.node = router_replica(router, id), .shard = (uint8_t)id};
        if (to.node == 0) {
            fences->stalled |= ROUTER_BIT(id);
            continue;
        }
        rpc_send(router->core, &fences->shards[id].rpc, to, args, 2);
        fences->shards[id].sent_round = fences->round;
        fences->asked |= ROUTER_BIT(id);
    }
}

/* True once the last fenced write has a reply that a loss of leadership cannot take back. */
static bool is_answered(const struct session *session)
{
    const uint64_t pending_count = session->forward.queue.count + session->local_replies.count +
                                   (session->route != NULL ? session->route->pending_count : 0);
    return tracking_number(session) > session->replies.fence_number + pending_count &&
           (session->wait_count == 0 || !session->client.may_be_worker);
}

/* Returns those of the @shards that have not completed @round. */
static uint64_t awaited_shards(const struct router *router, uint64_t shards, uint64_t round)
{
    uint64_t awaited = 0;
    ROUTER_EACH(id, shards & router->fences->cached & router->shards) {
        if (router->fences->shards[id].done_round < round) awaited |= ROUTER_BIT(id);
    }
    return awaited;
}

/* Returns the shards that the replies of @session wait for. @is_flushed: no client has anything cached. */
static uint64_t advance(struct router *router, struct session *session, bool is_flushed)
{
    struct replies *replies = &session->replies;
    uint64_t shards = 0;
    if (replies->fence_shards == 0) return 0;
    for (uint32_t i = 0; i < replies->held_count; i++) {
        struct session_wait *entry = replies_at(session, i);
        if (!replies_has_hold(entry, REPLY_FENCE)) continue;
        /* The write is committed by now, so each later request to a shard covers it. */
        if (entry->round == 0) entry->round = ++router->fences->round;
        if (shards == 0 && !is_flushed)
            shards = awaited_shards(router, replies->fence_shards, entry->round);
        if (shards == 0) replies_clear_hold(session, entry, REPLY_FENCE);
    }

    if (is_answered(session)) replies->fence_number = 0;
    if (replies->fence_number == 0 && replies->hold_counts[REPLY_FENCE] == 0)
        replies->fence_shards = 0;
    return shards;
}

NOINLINE void router_fence_turn(struct core *core)
{
    struct router *router = router_of(core);
    uint64_t shards = 0;
    if (router == NULL) return;
    if (core->sessions->tracking_count == 0) {
        router_fence_close(router);
        return;
    }
    router_relay_invalidations(core);
    start(router);
    receive(router);
    struct router_fences *fences = router->fences;
    if (core->tracking->keys.count + core->tracking->prefix_count > 0)
        fences->cached |= ROUTER_BIT(0);
    fences->moved &= router->shards;
    if (core->stage < CORE_CLOSING) ask(router, fences->moved & ~fences->stalled);
    LIST_EACH(struct session, session, &core->sessions->holding, replies.holding)
        shards |= advance(router, session, false);
    if (shards == 0) return;
    if (core->stage < CORE_CLOSING) {
        ask(router, shards);
        if ((shards & router->fences->stalled) == 0) return;
    }
    tracking_reset(core);
    fences->moved &= ~fences->stalled;
    LIST_EACH(struct session, session, &core->sessions->holding, replies.holding)
        (void)advance(router, session, true); /* It waits for nothing. */
}

void router_fence_close(struct router *router)
{
    if (router->fences == NULL) return;
    LIST_EACH(struct session, session, &router->core->sessions->holding, replies.holding) {
        session->replies.fence_number = session->replies.fence_shards = 0;
        for (uint32_t i = 0; i < session_entry_count(session); i++)
            replies_clear_hold(session, replies_at(session, i), REPLY_FENCE);
    }
    for (uint32_t id = 0; id < SHARDS_MAX; id++) rpc_close(&router->fences->shards[id].rpc);
    mem_free(router->fences);
    router->fences = NULL;
}

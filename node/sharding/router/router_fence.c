#include "node/sharding/router/router_fence.h"

#include "node/commands/multi/txn.h"
#include "node/commands/within.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/bus/rpc.h"
#include "node/runtime/sharding.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/mem.h"
#include "node/pubsub/push.h"

/* A replica without a leader replies after its own timeout, which must count as a stall. */
#define TIMEOUT_MS (TRACKING_HOLD_TIMEOUT_MS * 4 / 5)
#define ARGS_MAX 1024u /* A longer command is assumed to use all shards of its database. */

/* One of these changes whenever a session releases a reply. */
struct progress {
    uint64_t number, pending_count, wait_count;
    /* A relayed command is sent and answered before it has a number (node/replication/forwarding/relay.h). */
    uint64_t routed_count, popped;
};

struct fence {
    struct reply_limit limit; /* First: the table returns this. */
    struct list all;
    uint64_t session;
    uint64_t shards;
    uint64_t number; /* The last write, as tracking_number(). */
    uint64_t round;  /* The one that it waits for; 0: none. */
    /* When the last round began: the shards, the end of the output, and the state of the session. */
    uint64_t round_shards, end;
    struct progress progress;
    bool was_streaming;
};

/* A shard has one request in flight, which stands for all rounds that began before it was sent. */
struct fence_shard {
    struct rpc rpc;
    uint64_t sent_round, done_round;
};

struct router_fences {
    struct list all;
    uint64_t round;
    uint64_t asked;   /* The shards with a request in flight. */
    uint64_t stalled; /* Those whose last request failed. No reply waits for them. */
    uint64_t cached;  /* Those from which clients may have cached keys. */
    /* Those whose slots have moved before round moved_round, and which have not completed that round. */
    uint64_t moved, moved_round;
    struct fence_shard shards[SHARDS_MAX];
};

/* ---- writes ---------------------------------------------------------------------------------- */

static void add(struct router *router, const struct session *session, uint64_t shards,
                uint64_t number)
{
    struct reply_holds *holds = &router->core->sessions->reply_holds;
    struct fence *fence = (struct fence *)reply_holds_find_limit(holds, session);
    if (fence == NULL) {
        fence = mem_zero(sizeof *fence);
        fence->session = session->id;
        reply_holds_add_limit(holds, session, &fence->limit);
        fence->limit.is_inside_reply = push_is_inside_reply(session);
        list_append(&router->fences->all, &fence->all);
    }
    fence->shards |= shards;
    if (number > fence->number) fence->number = number;
}

static void drop(struct router *router, struct fence *fence)
{
    reply_holds_drop_limit(&router->core->sessions->reply_holds, &fence->limit);
    list_remove(&fence->all);
    mem_free(fence);
}

static bool has_write(const struct pending_queue *queue)
{
    for (uint32_t i = 0; i < queue->count; i++) {
        if (pending_at(queue, i)->is_write) return true;
    }
    return false;
}

static void add_pending_writes(struct router *router, uint64_t shards)
{
    LIST_EACH(struct session, session, &router->core->sessions->all, all) {
        if (session_is_upstream(session)) continue;
        if (has_write(&session->forward.queue) ||
            (session->route != NULL && has_write(&session->route->queue)))
            add(router, session, shards, tracking_number(session) - 1);
        if (session->head.task.job != NULL) add(router, session, shards, tracking_number(session));
    }
}

/* The first tracking client may cache a key before a write that is already pending takes effect. */
static void start(struct router *router)
{
    if (router->fences != NULL) return;
    router->fences = mem_zero(sizeof *router->fences);
    list_init(&router->fences->all);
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
    if (txn_large_is_running(session)) return router->shards;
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
    if (shards != 0) add(router, session, shards, tracking_number(session));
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

static void begin_round(struct router *router, struct fence *fence, const struct session *session)
{
    const uint64_t routed_count = session->route != NULL ? session->route->pending_count : 0;
    const struct progress progress = {.number = tracking_number(session),
                                      .pending_count = session->forward.queue.count + routed_count,
                                      .wait_count = session->wait_count,
                                      .routed_count = routed_count,
                                      .popped = session->forward.popped};
    /* Push messages wait for no shard. Otherwise each invalidation of all keys would cause another. */
    const bool has_replies = memcmp(&progress, &fence->progress, sizeof progress) != 0;
    fence->round = ++router->fences->round;
    fence->round_shards = has_replies ? fence->shards & router->fences->cached : 0;
    fence->end = session->released;
    fence->progress = progress;
    fence->was_streaming = push_is_inside_reply(session);
}

/* False if that has freed @fence. */
static bool end_round(struct router *router, struct fence *fence, struct session *session)
{
    fence->round = 0;
    fence->limit.position = fence->end;
    fence->limit.is_inside_reply = fence->was_streaming;
    sessions_mark_dirty(router->core, session);
    if (fence->progress.wait_count > 0 ||
        fence->progress.number <= fence->number + fence->progress.pending_count)
        return true;
    drop(router, fence);
    return false;
}

static uint64_t awaited_shards(const struct router *router, const struct fence *fence)
{
    uint64_t shards = 0;
    ROUTER_EACH(id, fence->round_shards & router->shards) {
        if (router->fences->shards[id].done_round < fence->round) shards |= ROUTER_BIT(id);
    }
    return shards;
}

/* Returns the shards that @fence waits for, and may free it. @is_flushed: no client has anything cached. */
static uint64_t advance(struct router *router, struct fence *fence, bool is_flushed)
{
    struct session *session = sessions_find(router->core, fence->session);
    if (session == NULL) {
        drop(router, fence);
        return 0;
    }
    do {
        if (fence->round == 0 && session->released <= fence->limit.position) return 0;
        if (fence->round == 0) begin_round(router, fence, session);
        const uint64_t shards = is_flushed ? 0 : awaited_shards(router, fence);
        if (shards != 0) return shards;
    } while (end_round(router, fence, session));
    return 0;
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
    LIST_EACH(struct fence, fence, &router->fences->all, all)
        shards |= advance(router, fence, false);
    if (shards == 0) return;
    if (core->stage < CORE_CLOSING) {
        ask(router, shards);
        if ((shards & router->fences->stalled) == 0) return;
    }
    tracking_reset(core);
    fences->moved &= ~fences->stalled;
    LIST_EACH(struct fence, fence, &router->fences->all, all)
        (void)advance(router, fence, true); /* It waits for nothing. */
}

void router_fence_close(struct router *router)
{
    if (router->fences == NULL) return;
    LIST_EACH(struct fence, fence, &router->fences->all, all) {
        struct session *session = sessions_find(router->core, fence->session);
        if (session != NULL) sessions_mark_dirty(router->core, session);
        drop(router, fence);
    }
    for (uint32_t id = 0; id < SHARDS_MAX; id++) rpc_close(&router->fences->shards[id].rpc);
    mem_free(router->fences);
    router->fences = NULL;
}

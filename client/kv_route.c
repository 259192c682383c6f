/* Which node operations go to: any that answers, and then the leader, which is the shorter way. */
#include "client/kv_engine_inner.h"

#include <stdio.h>

#include "client/kv_slots.h"

#define LEADER_CHECK_MS 5000        /* how often to look whether the leader moved */
#define LEADER_CHECK_SOON_MS 500    /* while there is none, or it cannot be reached */
#define LEADER_CHECK_NEVER_MS 60000 /* the node does not know the question */
#define REST_MS 60000               /* so much rarer when no operation waits */
#define REST_PATIENCE_MS 10000      /* for an answer that nothing stands before */
#define DOUBLINGS_MAX 3u
#define REFUSAL_SIZE_MAX 200u
#define AVOID_MS 30000 /* a leader's address that swallows what is sent is left alone */

/* Ends what waits for a connection: there will be none. */
static void give_up(struct kv_async *async, enum kv_err err, const char *why)
{
    while (async->pending.first != NULL) kv_op_abandon(async->pending.first, err, why);
}

/* How long a call has for all nodes together. */
static int64_t left_ms(const struct kv_async *async, int64_t now)
{
    const struct kv_op *op = async->loop == NULL ? async->pending.first : NULL;
    return op != NULL ? op->deadline_ms - now : async->options.timeout_ms;
}

/* Passwords wait in a queue to be hashed. Clients that all gave up too soon, again and again, would keep it full. */
int64_t kv_route_connect_ms(const struct kv_async *async)
{
    int64_t wait_ms = async->options.connect_timeout_ms;
    for (uint32_t i = 0; i < async->slow_count && i < DOUBLINGS_MAX; i++) {
        wait_ms = kv_after(wait_ms, wait_ms);
    }
    return wait_ms;
}

/* Until when one node may take its time: the others need some as well. */
static int64_t patience_end_ms(const struct kv_async *async, int64_t now)
{
    return kv_after(
        now, kv_nodes_patience(&async->nodes, kv_route_connect_ms(async), left_ms(async, now)));
}

static void begin(struct kv_async *async, const char *address, int64_t until_ms)
{
    async->dialed = kv_conn_create(async, address, until_ms, NULL);
    if (async->dialed != NULL) {
        kv_conn_begin(async->dialed);
    } else if (async->main == NULL) {
        give_up(async, KV_ERR_NOMEM, "no memory for a connection");
    }
}

void kv_route_ensure(struct kv_async *async)
{
    /* A node that refuses at once makes room for the next one: each is tried once in a turn at most. */
    for (uint32_t i = 0; i < async->nodes.count; i++) {
        const bool is_wanted = async->pending.first != NULL || async->is_seeking;
        if (async->main != NULL || async->dialed != NULL || !is_wanted) return;
        const int64_t now = kv_now_ms();
        if (now < async->dial_ready_ms) return;
        begin(async, kv_round_choose(&async->round, &async->nodes, &async->nodes.next),
              patience_end_ms(async, now));
    }
}

/* The answers to kv_questions_add() stand in @batch from @at on. @leader gets its address, or nothing; false: the node
 * does not know the question. */
static bool learn(struct kv_async *async, struct kv_batch *batch, size_t at, char *leader)
{
    const struct kv_reply *reply = kv_batch_reply(batch, at);
    const bool knows = kv_leader_address(reply, leader);
    if (async->stays) return knows;
    kv_slots_learn(async, reply);
    /* One without a leader may have slept while the members changed, or be none any more. */
    kv_nodes_members(&async->nodes, kv_batch_reply(batch, at + 1), leader[0] != 0);
    return knows;
}

/* Takes those answers, and goes to the leader, if it is another node. It is only the shorter way, the node at hand
 * forwards as well: operations do not wait for it. */
static void follow_leader(struct kv_conn *conn, struct kv_batch *batch, size_t at, bool is_leader)
{
    struct kv_async *async = conn->async;
    char leader[KV_ADDRESS_SIZE];
    const int64_t now = kv_now_ms();
    const bool knows = learn(async, batch, at, leader);
    async->leader_check_ms = KV_NEVER;
    if (async->stays) return;
    async->leader_check_ms = now + (knows ? LEADER_CHECK_MS : LEADER_CHECK_NEVER_MS);
    if (knows && leader[0] == 0) async->leader_check_ms = now + LEADER_CHECK_SOON_MS;
    if (leader[0] == 0 || strcmp(leader, conn->address) == 0 || async->dialed != NULL) return;
    if (strcmp(leader, async->avoid) == 0 && now < async->avoid_until_ms) return;
    if (is_leader) { /* It was called the leader and names another one: soon they will agree. */
        async->leader_check_ms = now + LEADER_CHECK_SOON_MS;
        return;
    }
    /* An address that swallows packets must not eat the whole deadline of who waits for this. */
    int64_t patience_ms = async->options.connect_timeout_ms;
    if (async->loop == NULL && left_ms(async, now) / 4 < patience_ms) {
        patience_ms = left_ms(async, now) / 4;
    }
    begin(async, leader, kv_after(now, patience_ms));
}

/* Behind a SELECT that failed, commands would run in another database. */
static bool is_selected(struct kv_conn *conn)
{
    struct kv_batch *batch = &conn->greeting.batch;
    const int database = conn->async->options.database;
    const struct kv_item *item = &batch->items[batch->count - 1];
    struct slice text = slice_text("no answer");
    if (database == 0 || item->err == KV_OK) return true;
    if (item->answered) (void)kv_batch_error(batch, batch->count - 1, &text);
    conn->is_unwelcome = item->err == KV_ERR_FAILED;
    (void)snprintf(conn->why, sizeof conn->why, "%.*s (SELECT %d at %s)",
                   (int)(text.size < REFUSAL_SIZE_MAX ? text.size : REFUSAL_SIZE_MAX),
                   (const char *)text.data, database, conn->address);
    return false;
}

/* After a KV.ROUTE that failed, commands would run in another shard. */
static bool is_routed(struct kv_conn *conn)
{
    struct kv_batch *batch = &conn->greeting.batch;
    const struct kv_item *item = &batch->items[KV_GREETING_COUNT];
    struct slice text = slice_text("no answer");
    if (conn->async->shard[0] == 0 || item->err == KV_OK) return true;
    if (item->answered) (void)kv_batch_error(batch, KV_GREETING_COUNT, &text);
    (void)snprintf(conn->why, sizeof conn->why, "%.*s (KV.ROUTE at %s)",
                   (int)(text.size < REFUSAL_SIZE_MAX ? text.size : REFUSAL_SIZE_MAX),
                   (const char *)text.data, conn->address);
    return false;
}

void kv_route_greeted(struct kv_conn *conn)
{
    struct kv_async *async = conn->async;
    struct slice text = {0};
    if (conn->state != KV_CONN_GREETING) return;
    /* Behind a log-in that failed, for whatever reason, commands would run as another user. */
    const bool is_out = kv_batch_error(&conn->greeting.batch, 0, &text) &&
                        (kv_unwelcome(text) || kv_access_has_user(async->access));
    if (is_out || !is_routed(conn) || !is_selected(conn)) {
        kv_conn_close(conn, KV_SOCKET_LOST);
        return;
    }
    conn->state = KV_CONN_READY;
    conn->until_ms = KV_NEVER;
    async->slow_count = 0;
    kv_nodes_met(&async->nodes, conn->address);
    if (conn->is_direct) {
        kv_op_clear(&conn->greeting);
        return;
    }
    if (conn->feed != NULL) {
        char leader[KV_ADDRESS_SIZE];
        (void)learn(async, &conn->greeting.batch, KV_GREETING_COUNT, leader);
        if (async->main == NULL) async->leader_check_ms = kv_now_ms() + LEADER_CHECK_MS;
        kv_feed_greeted(conn->feed);
        return;
    }
    kv_log(&async->log, "%s: connected", conn->address);
    const bool is_leader = async->main != NULL; /* Else there was nobody to call it so. */
    struct kv_conn *old = async->main;
    async->main = conn;
    async->dialed = NULL;
    async->dial_failures = 0;
    async->nobody_count = 0;
    async->distrust.try_count = 0;
    async->round = (struct kv_round){0};
    async->is_seeking = false;
    async->why[0] = 0;
    if (old != NULL) kv_conn_leave(old);
    async->main = conn;
    follow_leader(conn, &conn->greeting.batch, KV_GREETING_COUNT + (async->shard[0] != 0),
                  is_leader);
    kv_op_clear(&conn->greeting);
}

static bool ask(struct kv_conn *conn, int64_t now)
{
    struct kv_async *async = conn->async;
    struct kv_op *question = &async->question;
    kv_op_clear(question);
    kv_op_init_ours(question, async, KV_OP_GREETING);
    async->leader_check_ms = now + LEADER_CHECK_SOON_MS;
    if (!kv_questions_add(&question->batch) || !kv_batch_prepare(&question->batch)) return false;
    if (!kv_conn_put(conn, question, question->batch.count)) return false;
    async->asked = conn;
    return true;
}

void kv_route_ask(struct kv_async *async, int64_t now)
{
    if (async->asked != NULL || now < async->leader_check_ms) return;
    /* Without a loop somebody waits for the answer. */
    if (ask(async->main, now) && async->loop == NULL) {
        async->main->until_ms = patience_end_ms(async, now);
    }
}

/* A connection on which nothing is under way; else the next operation will ask. */
static struct kv_conn *resting(const struct kv_async *async)
{
    struct kv_conn *conn = async->main != NULL ? async->main : async->conns;
    while (async->main == NULL && conn != NULL &&
           (conn->feed == NULL || conn->state != KV_CONN_READY || kv_feed_is_paused(conn->feed))) {
        conn = conn->next;
    }
    return conn != NULL && conn->live_count == 0 ? conn : NULL;
}

int64_t kv_route_wake_ms(const struct kv_async *async)
{
    if (async->stays || async->asked != NULL || resting(async) == NULL) return KV_NEVER;
    return kv_after(async->leader_check_ms, REST_MS);
}

void kv_route_rest(struct kv_async *async, int64_t now)
{
    if (now < kv_route_wake_ms(async)) return;
    struct kv_conn *conn = resting(async);
    /* Only the main connection gets a timeout here, because a feed detects a failed node by itself. */
    if (ask(conn, now) && conn == async->main) conn->until_ms = now + REST_PATIENCE_MS;
}

void kv_route_answered(struct kv_async *async)
{
    struct kv_conn *conn = async->asked;
    async->asked = NULL;
    conn->until_ms = KV_NEVER;
    for (size_t i = 0; i < async->question.batch.count; i++) {
        if (!async->question.batch.items[i].answered) return;
    }
    if (conn == async->main) {
        follow_leader(conn, &async->question.batch, 0, false);
    } else { /* that of a feed */
        char leader[KV_ADDRESS_SIZE];
        (void)learn(async, &async->question.batch, 0, leader);
    }
}

void kv_route_on_push(struct kv_conn *conn, struct slice push)
{
    static const char leaving[] = "kv.leaving";
    struct kv_async *async = conn->async;
    if (conn != async->main || async->stays) return;
    if (memmem(push.data, push.size, leaving, sizeof leaving - 1) == NULL) return;
    async->leader_check_ms = 0; /* It forwards for a while: what is under way has its answer. */
    kv_loop_wake(async);
}

/* Ends the pending operations if no further attempt can succeed after that of @conn. */
static void give_up_if_final(struct kv_conn *conn, enum kv_socket_status status)
{
    struct kv_async *async = conn->async;
    const bool is_nobody = async->nobody_count >= async->nodes.count || async->asks_once;
    const struct kv_op *op = async->pending.first;
    if (conn->is_unwelcome && !conn->is_rejected) { /* Another node would say the same. */
        async->is_seeking = false;
        give_up(async, KV_ERR_FAILED, conn->why);
    } else if (kv_round_failed(&async->round, &async->nodes, conn->address,
                               conn->is_rejected ? conn->why : NULL)) {
        async->is_seeking = false;
        async->distrust.try_count = 0;
        give_up(async, KV_ERR_FAILED, async->round.rejection);
    } else if (status == KV_SOCKET_NOMEM) {
        give_up(async, KV_ERR_NOMEM, conn->why);
    } else if (async->round.rejection[0] != 0) {
        return; /* The round ends first. */
    } else if (kv_nodes_distrusted(&async->nodes, &async->distrust, status, conn->why)) {
        give_up(async, KV_ERR_FAILED, async->distrust.why);
    } else if (is_nobody && op != NULL && op->batch.count == 0) {
        give_up(async, KV_ERR_REFUSED, async->asks_once ? conn->why : async->why);
    }
}

/* A retry that only ran into the call's deadline says less about the nodes than the previous error. */
static bool is_interrupted_retry(const struct kv_async *async, enum kv_socket_status status,
                                 int64_t now)
{
    return status == KV_SOCKET_TIMEOUT && async->dial_failures >= async->nodes.count &&
           left_ms(async, now) <= 0 &&
           now - async->dial_ready_ms < async->options.connect_timeout_ms;
}

void kv_route_lost(struct kv_conn *conn, enum kv_socket_status status)
{
    struct kv_async *async = conn->async;
    const int64_t now = kv_now_ms();
    if (async->asked == conn) async->asked = NULL;
    if (async->main == conn || async->dialed == conn || conn->feed != NULL) {
        kv_nodes_failed(&async->nodes, conn->address);
        /* It may be a member no more. */
        if (async->leader_check_ms != KV_NEVER) async->leader_check_ms = now;
    }
    if (async->main == conn) {
        async->main = NULL;
        async->nodes.next++;
        async->is_seeking = async->loop != NULL;
    }
    if (async->dialed != conn) return;
    async->dialed = NULL;
    if (async->main != NULL) { /* It was to be a shorter way. */
        async->leader_check_ms = now + LEADER_CHECK_SOON_MS;
        const bool is_refusal = status == KV_SOCKET_DISTRUST || conn->is_unwelcome;
        if (is_refusal) kv_log(&async->log, "%s", conn->why);
        if (status != KV_SOCKET_TIMEOUT && !is_refusal) return;
        memcpy(async->avoid, conn->address, sizeof async->avoid);
        async->avoid_until_ms = now + AVOID_MS;
        return;
    }
    if (!is_interrupted_retry(async, status, now)) {
        (void)snprintf(async->why, sizeof async->why, "no node can be reached; %.*s",
                       KV_MESSAGE_SIZE - 32, conn->why);
    }
    kv_log(&async->log, "%s", conn->why);
    async->nobody_count = status == KV_SOCKET_NOBODY ? async->nobody_count + 1 : 0;
    async->nodes.next++;
    async->dial_failures++;
    async->dial_ready_ms = now;
    if (async->dial_failures % async->nodes.count == 0) {
        const uint32_t round = async->dial_failures / async->nodes.count;
        async->dial_ready_ms = now + kv_backoff_ms(&async->random, round - 1);
        async->is_seeking = false;
    }
    give_up_if_final(conn, status);
    if (async->pending.first == NULL && !async->is_seeking) async->round = (struct kv_round){0};
}

struct kv_conn *kv_route_aside(struct kv_async *async)
{
    struct kv_conn *taken = async->main;
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        if (!conn->is_aside || conn->state != KV_CONN_READY || conn->live_count > 0) continue;
        if (strcmp(conn->address, taken->address) == 0 && kv_socket_alive(conn->fd)) return conn;
        kv_conn_leave(conn);
    }
    taken->is_aside = true;
    async->main = NULL;
    async->is_seeking = true;
    kv_nodes_prefer(&async->nodes, taken->address, strlen(taken->address));
    return taken;
}

void kv_route_close_others(struct kv_async *async, const struct kv_conn *kept)
{
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        if (conn != kept) kv_conn_close(conn, KV_SOCKET_LOST);
    }
}

void kv_route_stay(struct kv_async *async, const char *address)
{
    kv_route_close_others(async, NULL);
    async->stays = true;
    async->nodes = (struct kv_nodes){.count = 0};
    async->dial_ready_ms = 0;
    async->distrust.try_count = 0;
    async->round = (struct kv_round){0};
    kv_nodes_add(&async->nodes, address, strlen(address));
    async->nodes.given_count = 1;
}

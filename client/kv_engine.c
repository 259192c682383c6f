/* The life of operations: pending, sent, turned down and tried again, ended, told. */
#include "client/kv_engine_inner.h"

#include <stdio.h>

#include "client/kv_slots.h"

#define NOWHERE SIZE_MAX
#define SPARE_MAX 256u
#define MARGIN_MAX_MS 50

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* ---- lists ----------------------------------------------------------------------------------- */

static void list_append(struct kv_op_list *list, struct kv_op *op)
{
    op->next = NULL;
    op->previous = list->last;
    if (list->last != NULL) list->last->next = op;
    if (list->first == NULL) list->first = op;
    list->last = op;
}

static void list_remove(struct kv_op_list *list, struct kv_op *op)
{
    if (op->previous != NULL) op->previous->next = op->next;
    if (op->next != NULL) op->next->previous = op->previous;
    if (list->first == op) list->first = op->next;
    if (list->last == op) list->last = op->previous;
    op->next = NULL;
    op->previous = NULL;
}

static struct kv_op_list *list_of(struct kv_op *op)
{
    switch (op->state) {
    case KV_OP_PENDING: return &op->async->pending;
    case KV_OP_WAITING: return &op->async->waiting;
    case KV_OP_DONE: return &op->async->done;
    default: return NULL;
    }
}

static void enter(struct kv_op *op, enum kv_op_state state)
{
    op->state = state;
    if (list_of(op) != NULL) list_append(list_of(op), op);
}

static void leave(struct kv_op *op)
{
    if (list_of(op) != NULL) list_remove(list_of(op), op);
}

/* ---- creation -------------------------------------------------------------------------------- */

void kv_op_init_ours(struct kv_op *op, struct kv_async *async, enum kv_op_kind kind)
{
    *op = (struct kv_op){.async = async, .kind = kind, .is_ours = true, .heap_at = NOWHERE};
    kv_batch_init(&op->batch, &async->allocator);
}

void kv_op_clear(struct kv_op *op)
{
    if (op->batch.allocator != NULL) kv_batch_close(&op->batch);
}

/* A place in the table of ids, and one in the heap. */
static bool reserve_places(struct kv_async *async)
{
    const size_t count = async->table_count + 1;
    void *table = async->table;
    void *generations = async->generations;
    void *places = async->places;
    const struct kv_allocator *allocator = &async->allocator;
    if (async->place_count > 0) return true;
    const bool done = kv_list_reserve(allocator, &table, &async->table_capacity, count,
                                      sizeof *async->table);
    async->table = table;
    const bool done_too = kv_list_reserve(allocator, &generations, &async->generation_capacity,
                                          count, sizeof *async->generations);
    async->generations = generations;
    const bool done_all = kv_list_reserve(allocator, &places, &async->place_capacity, count,
                                          sizeof *async->places);
    async->places = places;
    if (!done || !done_too || !done_all || !kv_heap_reserve(async, count)) return false;
    async->generations[async->table_count] = 0;
    async->places[async->place_count++] = (uint32_t)async->table_count++;
    return true;
}

struct kv_op *kv_op_create(struct kv_async *async, enum kv_op_kind kind)
{
    kv_engine_check_fork(async);
    struct kv_op *op = async->spare;
    if (!reserve_places(async)) return NULL;
    if (op != NULL) {
        async->spare = op->next;
        async->spare_count--;
    } else {
        op = async->allocator.resize(async->allocator.context, NULL, sizeof *op);
        if (op == NULL) return NULL;
        kv_batch_init(&op->batch, &async->allocator);
    }
    const struct kv_batch batch = op->batch;
    *op = (struct kv_op){.async = async, .kind = kind, .batch = batch, .heap_at = NOWHERE};
    kv_batch_clear(&op->batch);
    const uint32_t place = async->places[--async->place_count];
    async->table[place] = op;
    op->id = ((uint64_t)++async->generations[place] << 32) | (place + 1);
    return op;
}

void kv_op_discard(struct kv_op *op)
{
    struct kv_async *async = op->async;
    const uint32_t place = (uint32_t)op->id - 1;
    async->table[place] = NULL;
    async->places[async->place_count++] = place;
    if (async->spare_count == SPARE_MAX) {
        kv_op_clear(op);
        (void)async->allocator.resize(async->allocator.context, op, 0);
        return;
    }
    kv_batch_clear(&op->batch);
    kv_batch_trim(&op->batch);
    op->next = async->spare;
    async->spare = op;
    async->spare_count++;
}

/* ---- start and end --------------------------------------------------------------------------- */

/* As many commands as may be under way together: each write that is to happen exactly once needs a slot. */
static void give_slots(struct kv_op *op)
{
    struct kv_async *async = op->async;
    struct kv_batch *batch = &op->batch;
    op->end = batch->count;
    if (batch->once_count == 0) return;
    for (size_t i = op->first; i < batch->count; i++) {
        if (batch->items[i].stamp == 0) continue;
        if (async->once_free_count == 0) {
            op->end = i;
            return;
        }
        kv_once_stamp(&async->once, batch, i, async->once_free[--async->once_free_count]);
        op->slot_count++;
    }
}

static void take_slots(struct kv_op *op)
{
    struct kv_async *async = op->async;
    for (size_t i = op->end; op->slot_count > 0;) {
        if (op->batch.items[--i].stamp == 0) continue;
        async->once_free[async->once_free_count++] = kv_once_slot(&op->batch, i);
        op->slot_count--;
    }
}

static void finish(struct kv_op *op)
{
    op->conn = NULL;
    kv_heap_remove(op->async, op);
    take_slots(op);
    if (op->is_ours) {
        op->state = KV_OP_DONE;
        op->is_over = true;
        return;
    }
    enter(op, KV_OP_DONE);
    kv_loop_wake(op->async);
}

void kv_op_begin(struct kv_op *op, int64_t timeout_ms)
{
    op->first = 0;
    op->try = 0;
    op->refused_ms = 0;
    op->err = KV_OK;
    op->is_over = false;
    op->message[0] = 0;
    op->timeout_ms = timeout_ms;
    const int64_t wait_end_ms = op->batch.wait_end_ms;
    op->deadline_ms = kv_after(wait_end_ms != 0 ? wait_end_ms : kv_now_ms(), timeout_ms);
    enter(op, KV_OP_PENDING);
    kv_heap_set(op->async, op, op->deadline_ms);
    kv_loop_wake(op->async);
}

enum kv_err kv_op_start(struct kv_op *op, const struct kv_callback *then)
{
    struct kv_async *async = op->async;
    int64_t timeout_ms = async->options.timeout_ms;
    enum kv_err err = KV_OK;
    if (async->closing || op->batch.once_count > KV_ONCE_SLOTS) err = KV_ERR_INVALID;
    if (err == KV_OK && !kv_batch_prepare(&op->batch)) err = KV_ERR_NOMEM;
    if (err != KV_OK) {
        kv_op_discard(op);
        return err;
    }
    if (then != NULL) {
        op->done = then->done;
        op->context = then->context;
        if (then->timeout_ms > 0) timeout_ms = then->timeout_ms;
        if (then->id != NULL) *then->id = op->id;
    }
    async->op_count++;
    if (op->batch.count > 0) {
        kv_op_begin(op, timeout_ms);
    } else { /* There is nothing to ask: the end of a scan. */
        finish(op);
    }
    return KV_OK;
}

/* What is not known of it better ends with @err. */
static void end_with(struct kv_op *op, enum kv_err err)
{
    for (size_t i = op->first; i < op->batch.count; i++) {
        struct kv_item *item = &op->batch.items[i];
        const bool is_open = item->err == KV_ERR_TIMEOUT ||
                             (item->err == KV_OK && !item->answered) ||
                             (item->err == KV_ERR_REFUSED && err != KV_ERR_TIMEOUT);
        if (is_open) kv_item_give_up(item, err);
    }
    op->first = op->batch.count;
    op->err = err;
}

void kv_op_abandon(struct kv_op *op, enum kv_err err, const char *message)
{
    const struct kv_async *async = op->async;
    if (op->state == KV_OP_DONE) return;
    leave(op);
    if (op->state == KV_OP_SENT) {
        struct kv_attempt attempt = {.batch = &op->batch,
                                     .first = op->first,
                                     .end = op->end,
                                     .status = KV_SOCKET_TIMEOUT,
                                     .address = op->conn->address,
                                     .message = op->message,
                                     .log = &async->log};
        kv_conn_forget(op);
        (void)kv_attempt_settle(&attempt);
    }
    if (op->message[0] == 0 || (err != KV_ERR_TIMEOUT && err != KV_ERR_REFUSED)) {
        (void)snprintf(op->message, sizeof op->message, "%s", message);
    }
    end_with(op, err);
    finish(op);
}

/* ---- tries ----------------------------------------------------------------------------------- */

/* How long to wait for one node; see kv_patience_ms(). */
static int64_t patience_of(const struct kv_op *op, int64_t now)
{
    if (op->async->nodes.count < 2) return KV_NEVER;
    const int64_t wait_ms = kv_patience_ms(&op->batch, op->first, op->end,
                                           op->deadline_ms == KV_NEVER ? KV_NEVER
                                                                       : op->deadline_ms - now);
    /* Nodes without a leader answer after so long: who waits less hears "no answer" instead of the reason. */
    const int64_t refusal_ms = op->refused_ms + op->refused_ms / 4;
    return wait_ms > refusal_ms ? wait_ms : refusal_ms;
}

/* Nothing is sent so late that its answer can hardly come in time: that would only turn "did not happen" into
 * "unknown". Nor when the nodes were seen to wait longer than that for a leader. */
static bool is_late(const struct kv_op *op, int64_t now)
{
    const int64_t margin = earlier(op->timeout_ms / 10, MARGIN_MAX_MS);
    return op->deadline_ms - now < op->refused_ms || now > op->deadline_ms - margin;
}

static void begin_try(struct kv_op *op, struct kv_conn *conn, int64_t now)
{
    struct kv_async *async = op->async;
    list_remove(&async->pending, op);
    if (op->batch.wait_end_ms != 0) kv_verb_update_timeout(&op->batch, now);
    op->begin_ms = now;
    op->try_until_ms = kv_after(now, patience_of(op, now));
    op->state = KV_OP_SENT;
    conn->until_ms = KV_NEVER; /* From now on the operations say how long it may be silent. */
    if (!kv_conn_put(conn, op, op->end)) {
        op->state = KV_OP_PENDING;
        list_append(&async->pending, op);
        kv_op_abandon(op, KV_ERR_NOMEM, "no memory for the command");
        return;
    }
    kv_heap_set(async, op, earlier(op->deadline_ms, op->try_until_ms));
}

/* Whether there is a connection that operations may be sent over. */
static bool is_ready(struct kv_async *async, int64_t now)
{
    struct kv_conn *conn = async->main;
    /* One that was closed while nobody looked must be noticed before a write goes into it. */
    if (conn != NULL && conn->live_count == 0 && !kv_socket_alive(conn->fd)) kv_conn_leave(conn);
    if (async->main == NULL) kv_route_ensure(async);
    if (async->main == NULL) return false;
    kv_route_ask(async, now);
    /* Without a loop nobody would follow the leader later. */
    return async->loop != NULL || (async->asked == NULL && async->dialed == NULL);
}

static void dispatch(struct kv_async *async, int64_t now)
{
    if (async->pending.first == NULL && !async->is_seeking) {
        kv_route_rest(async, now);
        return;
    }
    if (!is_ready(async, now)) return;
    while (async->pending.first != NULL && async->main != NULL) {
        struct kv_op *op = async->pending.first;
        const size_t once_count = op->batch.once_count;
        const size_t slots = once_count < KV_ONCE_SLOTS ? once_count : KV_ONCE_SLOTS;
        if (op->slot_count == 0 && slots > async->once_free_count) break;
        if (op->batch.count == 0) {
            leave(op);
            finish(op);
        } else if (is_late(op, now)) {
            kv_op_abandon(op, KV_ERR_TIMEOUT, "too little time was left to send it");
        } else {
            if (op->slot_count == 0) give_slots(op);
            const bool is_in_way = op->batch.blocks && async->loop != NULL;
            begin_try(op,
                      is_in_way              ? kv_route_aside(async)
                      : async->slots != NULL ? kv_slots_choose(async, op, now)
                                             : async->main,
                      now);
        }
    }
}

/* What a connection that is aside finds out about its node holds for the main one, too. */
static void leave_node(struct kv_conn *conn)
{
    struct kv_async *async = conn->async;
    kv_conn_leave(conn);
    if (async->main != NULL && strcmp(async->main->address, conn->address) == 0) {
        kv_conn_leave(async->main);
    }
}

void kv_op_settle(struct kv_op *op, enum kv_socket_status status)
{
    struct kv_async *async = op->async;
    struct kv_conn *conn = op->conn;
    const struct kv_log silent = {0}; /* The answer to a greeting may quote the password. */
    struct kv_attempt attempt = {.batch = &op->batch,
                                 .first = op->first,
                                 .end = op->end,
                                 .status = status != KV_SOCKET_OK ? status : op->status,
                                 .address = conn->address,
                                 .nodes = async->stays ? NULL : &async->nodes,
                                 .names_user = kv_access_has_user(async->access),
                                 .message = op->message,
                                 .log = op == &conn->greeting ? &silent : &async->log};
    op->first = kv_attempt_settle(&attempt);
    attempt.first = op->first;
    kv_once_correct(&async->once, &attempt);
    op->conn = NULL;
    if (op->deadline_ms == 0) { /* of a connection: it has one try */
        finish(op);
        return;
    }
    if (attempt.leave && !attempt.moved && !op->batch.blocks) {
        op->refused_ms = kv_now_ms() - op->begin_ms;
    }
    if (attempt.leave && (conn == async->main || conn->is_aside || conn->is_direct)) {
        if (!attempt.moved) {
            async->nodes.next++;
            kv_nodes_failed(&async->nodes, conn->address);
        }
        leave_node(conn);
    }
    const bool is_settled = op->first == op->end; /* as far as it was tried */
    if (op->first == op->batch.count || (async->asks_once && !is_settled)) {
        finish(op);
        return;
    }
    if (is_settled) take_slots(op);
    const int64_t now = kv_now_ms();
    const bool at_once = is_settled || (op->try == 0 && (attempt.moved || attempt.sequence > 0 ||
                                                         attempt.status != KV_SOCKET_OK));
    op->ready_ms = at_once ? now : now + kv_backoff_ms(&async->random, op->try);
    op->try = is_settled ? 0 : op->try + 1;
    enter(op, at_once ? KV_OP_PENDING : KV_OP_WAITING);
    kv_heap_set(async, op, at_once ? op->deadline_ms : earlier(op->deadline_ms, op->ready_ms));
    kv_loop_wake(async);
}

/* ---- time ------------------------------------------------------------------------------------ */

/* The node is silent. When it said nothing since this was sent it is not asked again. Nor when nobody else waits for
 * it: what it still has to say would only be in the way. */
static void suspect(struct kv_op *op)
{
    struct kv_conn *conn = op->conn;
    struct kv_async *async = op->async;
    if (conn != async->main && !conn->is_aside && !conn->is_direct) return;
    if (async->loop != NULL && conn->heard_ms > op->begin_ms) return;
    async->nodes.next++;
    kv_nodes_failed(&async->nodes, conn->address);
    kv_nodes_missed(&async->nodes, conn->address);
    leave_node(conn);
}

static void wake(struct kv_op *op, int64_t now)
{
    struct kv_async *async = op->async;
    if (now >= op->deadline_ms) {
        if (op->state == KV_OP_SENT) suspect(op);
        if (op->state == KV_OP_PENDING && async->round.rejection[0] != 0) {
            kv_op_abandon(op, KV_ERR_FAILED, async->round.rejection);
            if (async->pending.first == NULL) async->round = (struct kv_round){0};
            return;
        }
        if (op->state == KV_OP_PENDING && async->distrust.try_count > 0) {
            kv_op_abandon(op, KV_ERR_FAILED, async->distrust.why);
            return;
        }
        const bool is_refused = async->main == NULL && async->nobody_count >= async->nodes.count;
        kv_op_abandon(op, is_refused ? KV_ERR_REFUSED : KV_ERR_TIMEOUT,
                      async->why[0] != 0 ? async->why : "no node could be reached in time");
        return;
    }
    if (op->state == KV_OP_SENT) { /* Another node may answer what this one does not. */
        struct kv_conn *conn = op->conn;
        const int64_t silent_ms = kv_after(conn->heard_ms, patience_of(op, now));
        if (op->deadline_ms == KV_NEVER && silent_ms > now) { /* An answer that takes long. */
            kv_heap_set(async, op, silent_ms);
            return;
        }
        suspect(op);
        kv_conn_forget(op);
        op->conn = conn;
        kv_op_settle(op, KV_SOCKET_TIMEOUT);
        return;
    }
    leave(op);
    enter(op, KV_OP_PENDING);
    kv_heap_set(async, op, op->deadline_ms);
}

static void let_time_pass(struct kv_async *async, int64_t now)
{
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        if (conn->state == KV_CONN_CLOSED || now < conn->until_ms) continue;
        (void)snprintf(conn->why, sizeof conn->why, "%s: no answer in time%s", conn->address,
                       conn->state == KV_CONN_SHAKING
                           ? " to the TLS handshake; does this port speak TLS?"
                           : "");
        if (conn->state == KV_CONN_GREETING && kv_access_has_user(async->access)) {
            async->slow_count++;
        }
        kv_conn_close(conn, KV_SOCKET_TIMEOUT);
    }
    /* Operations time out after connections, so that their errors can report why no node was reachable. */
    while (async->heap_count > 0 && async->heap[0]->wake_ms <= now) wake(async->heap[0], now);
    for (struct kv_feed *feed = async->feeds; feed != NULL; feed = kv_feed_next(feed)) {
        kv_feed_time(feed, now);
    }
}

static int64_t next_wake(const struct kv_async *async)
{
    int64_t at = async->heap_count > 0 ? async->heap[0]->wake_ms : KV_NEVER;
    for (const struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        if (conn->state != KV_CONN_CLOSED) at = earlier(at, conn->until_ms);
    }
    for (const struct kv_feed *feed = async->feeds; feed != NULL; feed = kv_feed_next(feed)) {
        at = earlier(at, kv_feed_wake_ms(feed));
    }
    const bool is_wanted = async->pending.first != NULL || async->is_seeking;
    if (is_wanted && async->main == NULL && async->dialed == NULL) {
        at = earlier(at, async->dial_ready_ms);
    }
    return earlier(at, kv_route_wake_ms(async));
}

/* ---- the turn -------------------------------------------------------------------------------- */

static void tell(struct kv_async *async)
{
    while (async->done.first != NULL) {
        struct kv_op *op = async->done.first;
        list_remove(&async->done, op);
        async->op_count--;
        kv_op_tell(op);
        kv_op_discard(op);
    }
    if (async->feeds != NULL) kv_feeds_tell(async);
}

static void sweep(struct kv_async *async)
{
    struct kv_conn **at = &async->conns;
    while (*at != NULL) {
        struct kv_conn *conn = *at;
        if (conn->state == KV_CONN_CLOSED && conn->lookup == NULL) {
            *at = conn->next;
            kv_conn_free(conn);
        } else {
            at = &conn->next;
        }
    }
}

void kv_turn(struct kv_async *async)
{
    const int64_t now = kv_now_ms();
    kv_engine_check_fork(async);
    let_time_pass(async, now);
    if (!async->closing) dispatch(async, now);
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        kv_conn_go_on(conn);
        kv_conn_flush(conn);
    }
    tell(async);
    sweep(async);
    if (async->closing && async->op_count == 0 && async->feeds == NULL && async->conns == NULL) {
        kv_loop_close(async);
        return;
    }
    kv_loop_timer(async, next_wake(async));
}

void kv_engine_abandon_all(struct kv_async *async)
{
    while (async->heap_count > 0) {
        kv_op_abandon(async->heap[0], KV_ERR_CANCELLED, "the client was closed");
    }
    kv_feeds_end(async);
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        kv_conn_close(conn, KV_SOCKET_LOST);
    }
    kv_loop_wake(async);
}

void kv_engine_reset_after_fork(struct kv_async *async)
{
    async->process = kv_process();
    async->random = kv_random_seed(async);
    (void)kv_once_init(&async->once, async->once.on); /* Without an id writes are refused. */
    while (async->heap_count > 0) {
        struct kv_op *op = async->heap[0];
        for (size_t i = op->first; i < op->batch.count; i++) {
            /* The parent process may still complete the write. */
            if (!op->batch.items[i].read) op->batch.items[i].doubt = true;
        }
        kv_op_abandon(op, KV_ERR_CANCELLED,
                      "the parent process started this operation before a fork");
    }
    for (struct kv_conn *conn = async->conns; conn != NULL; conn = conn->next) {
        kv_conn_close(conn, KV_SOCKET_LOST);
    }
    async->is_seeking = false; /* The child may have no use for the client. */
}

void kv_engine_free(struct kv_async *async)
{
    const struct kv_allocator allocator = async->allocator;
    void (*closed)(void *context) = async->closed;
    void *context = async->closed_context;
    void *lists[] = {async->heap,   async->table,   async->generations,
                     async->places, async->entries, async->slots};
    while (async->spare != NULL) {
        struct kv_op *op = async->spare;
        async->spare = op->next;
        kv_op_clear(op);
        (void)allocator.resize(allocator.context, op, 0);
    }
    while (async->scans != NULL) kv_async_scan_close(async->scans);
    kv_op_clear(&async->question);
    kv_told_close(&async->told);
    kv_access_release(async->access);
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        if (lists[i] != NULL) (void)allocator.resize(allocator.context, lists[i], 0);
    }
    (void)allocator.resize(allocator.context, async, 0);
    if (closed != NULL) closed(context);
}

void kv_engine_end(struct kv_async *async)
{
    const bool never = false;
    kv_async_close(async, NULL, NULL);
    kv_loop_run(async, KV_NEVER, &never); /* Ends at once: nothing has to be waited for. */
    kv_engine_free(async);
}

/* One connection: dialling without waiting, the queue of commands, sending, and giving answers to those who asked. */
#include "client/kv_engine_inner.h"

#include <errno.h>
#include <stdio.h>
#include <sys/uio.h>

#include "client/kv_slots.h"

#define PARTS_MAX 256u /* operations whose commands are sent together */
#define READ_SIZE (64u * 1024u)
#define READ_SIZE_MIN KV_TLS_RECORD_SIZE
#define READS_MAX 4u  /* of one event: others have their turn too */
#define TLS_ALERT 21u /* the first byte of such a record, and of no reply */
#define SIZE_KEPT (1024u * 1024u)

static void complain(struct kv_conn *conn, const char *what)
{
    (void)snprintf(conn->why, sizeof conn->why, "%s: %s", conn->address, what);
}

/* ---- dialling -------------------------------------------------------------------------------- */

static void greet(struct kv_conn *conn)
{
    conn->state = KV_CONN_GREETING;
    conn->greeting.state = KV_OP_SENT;
    if (!kv_access_hello(conn->async->access, &conn->greeting.batch, &conn->async->log) ||
        !kv_greeting_add(&conn->greeting.batch, conn->async->shard) ||
        !kv_questions_add(&conn->greeting.batch) ||
        !kv_select_add(&conn->greeting.batch, conn->async->options.database) ||
        !kv_batch_prepare(&conn->greeting.batch) ||
        !kv_conn_put(conn, &conn->greeting, conn->greeting.batch.count)) {
        complain(conn, "no memory");
        kv_conn_close(conn, KV_SOCKET_NOMEM);
    }
}

static void shake(struct kv_conn *conn)
{
    const enum kv_socket_status status = kv_tls_handshake(conn->tls, &conn->is_full);
    if (status == KV_SOCKET_OK) {
        greet(conn);
    } else if (status != KV_SOCKET_TIMEOUT) {
        kv_conn_close(conn, status);
    }
}

static void connected(struct kv_conn *conn)
{
    struct kv_async *async = conn->async;
    if (async->access == NULL || !async->access->has_tls) {
        greet(conn);
        return;
    }
    conn->state = KV_CONN_SHAKING;
    const enum kv_socket_status status = kv_tls_create(async->access, conn->fd, conn->address,
                                                       conn->why, &async->log, &conn->tls);
    if (status == KV_SOCKET_OK) {
        shake(conn);
    } else {
        kv_conn_close(conn, status);
    }
}

/* Tries the addresses that are left. */
static void dial(struct kv_conn *conn)
{
    enum kv_socket_status status = KV_SOCKET_NOBODY;
    int error = 0;
    bool is_open = false;
    while (!is_open && conn->target_left > 0) {
        char text[128];
        const struct addrinfo *target = kv_socket_target(conn->found, conn->target_next++);
        conn->target_left--;
        kv_loop_unwatch(conn);
        kv_socket_close(&conn->fd);
        status = kv_socket_dial(&conn->fd, target->ai_addr, target->ai_addrlen, &error);
        is_open = status == KV_SOCKET_OK || status == KV_SOCKET_TIMEOUT;
        if (!is_open) complain(conn, strerror_r(error, text, sizeof text));
    }
    if (!is_open) {
        kv_conn_close(conn, status);
        return;
    }
    conn->state = KV_CONN_DIALING;
    if (status == KV_SOCKET_OK) connected(conn);
    kv_conn_watch(conn);
}

/* All addresses of its name, another one first each time that it came to nothing. */
static void dial_first(struct kv_conn *conn)
{
    conn->target_next = kv_nodes_turn(&conn->async->nodes, conn->address);
    for (const struct addrinfo *each = conn->found; each != NULL; each = each->ai_next) {
        conn->target_left++;
    }
    dial(conn);
}

void kv_conn_resolved(struct kv_conn *conn, struct addrinfo *found, const char *why)
{
    conn->found = found;
    conn->found_is_loops = true;
    if (conn->state != KV_CONN_RESOLVING) return;
    if (why != NULL) {
        complain(conn, why);
        kv_conn_close(conn, KV_SOCKET_NOBODY);
        return;
    }
    dial_first(conn);
}

struct kv_conn *kv_conn_create(struct kv_async *async, const char *address, int64_t until_ms,
                               struct kv_feed *feed)
{
    struct kv_conn *conn = async->allocator.resize(async->allocator.context, NULL, sizeof *conn);
    if (conn == NULL) return NULL;
    *conn = (struct kv_conn){.async = async,
                             .next = async->conns,
                             .fd = -1,
                             .state = KV_CONN_RESOLVING,
                             .feed = feed,
                             .until_ms = until_ms};
    async->conns = conn;
    (void)snprintf(conn->address, sizeof conn->address, "%s", address);
    kv_op_init_ours(&conn->greeting, async, KV_OP_GREETING);
    return conn;
}

void kv_conn_begin(struct kv_conn *conn)
{
    char host[KV_ADDRESS_SIZE];
    char port[8];
    kv_loop_wake(conn->async);
    if (!kv_address_parse(conn->address, host, port)) {
        complain(conn, "not host:port");
        kv_conn_close(conn, KV_SOCKET_NOBODY);
    } else if (kv_socket_numeric(host, port, &conn->found)) {
        dial_first(conn);
    } else if (!kv_loop_resolve(conn, host, port)) {
        complain(conn, "cannot resolve the host name");
        kv_conn_close(conn, KV_SOCKET_NOBODY);
    }
}

static void dialled(struct kv_conn *conn)
{
    char text[128];
    int error = 0;
    const enum kv_socket_status status = kv_socket_dialled(conn->fd, &error);
    if (status == KV_SOCKET_TIMEOUT) return;
    if (status == KV_SOCKET_OK) {
        connected(conn);
        return;
    }
    complain(conn, strerror_r(error, text, sizeof text));
    if (conn->target_left > 0) {
        dial(conn);
    } else {
        kv_conn_close(conn, status);
    }
}

/* ---- the queue ------------------------------------------------------------------------------- */

static struct kv_asked *place(struct kv_conn *conn, uint64_t at)
{
    return &conn->queue[at & (conn->queue_capacity - 1)];
}

static bool queue_reserve(struct kv_conn *conn)
{
    const struct kv_allocator *allocator = &conn->async->allocator;
    const size_t capacity = conn->queue_capacity > 0 ? 2 * conn->queue_capacity : 16;
    if (conn->put_count - conn->taken_count < conn->queue_capacity) return true;
    struct kv_asked *queue = allocator->resize(allocator->context, NULL, capacity * sizeof *queue);
    if (queue == NULL) return false;
    for (uint64_t at = conn->taken_count; at < conn->put_count; at++) {
        queue[at & (capacity - 1)] = *place(conn, at);
    }
    if (conn->queue != NULL) (void)allocator->resize(allocator->context, conn->queue, 0);
    conn->queue = queue;
    conn->queue_capacity = capacity;
    return true;
}

bool kv_conn_put(struct kv_conn *conn, struct kv_op *op, size_t end)
{
    struct kv_item *items = op->batch.items;
    /* Buffer space for the first replies is reserved before anything is sent. */
    if (conn->in.capacity < READ_SIZE &&
        !kv_buffer_reserve(&conn->async->allocator, &conn->in, READ_SIZE - conn->in.size)) {
        return false;
    }
    if (!queue_reserve(conn)) return false;
    for (size_t i = op->first; i < end; i++) {
        items[i].answered = false;
        items[i].sent = false;
    }
    op->conn = conn;
    op->state = KV_OP_SENT;
    op->status = KV_SOCKET_OK;
    op->entry = conn->put_count;
    op->end = end;
    op->awaited = op->first;
    op->unsent = op->first;
    op->sent_size = items[op->first].begin;
    *place(conn, conn->put_count++) = (struct kv_asked){.op = op};
    conn->live_count++;
    return true;
}

/* Moves the replies received so far to the operation. Large replies are passed by swapping buffers where possible;
 * other replies are copied into space that was reserved before the request was sent. */
static void deliver_replies(struct kv_conn *conn, struct kv_op *op)
{
    struct kv_buffer *in = &op->batch.in;
    const size_t size = conn->parsed - conn->begin;
    const bool is_all = size == conn->in.size && in->size == 0;
    const bool is_copied = (size < READ_SIZE || !is_all) &&
                           kv_buffer_reserve(&conn->async->allocator, in, size);
    if (is_copied) {
        if (size > 0) memcpy(in->data + in->size, conn->in.data + conn->begin, size);
        in->size += size;
    } else if (is_all) {
        const struct kv_buffer theirs = *in;
        *in = conn->in;
        conn->in = theirs;
        conn->parsed = 0;
    } else {
        op->status = KV_SOCKET_NOMEM;
        for (size_t i = op->first; i < op->awaited; i++) op->batch.items[i].answered = false;
    }
    conn->begin = conn->parsed;
}

void kv_conn_forget(struct kv_op *op)
{
    struct kv_conn *conn = op->conn;
    struct kv_asked *asked = place(conn, op->entry);
    if (op->awaited > op->first) deliver_replies(conn, op);
    op->conn = NULL;
    asked->op = NULL;
    conn->live_count--;
    if (op->batch.blocks) conn->leaving = true; /* Else it would take an element for nobody. */
    if (conn->leaving && conn->live_count == 0) {
        kv_conn_close(conn, KV_SOCKET_LOST);
        return;
    }
    struct kv_item *item = &op->batch.items[op->unsent];
    if (op->unsent < op->end && op->sent_size > item->begin) {
        /* It was begun: without its end the node would take the next command for that. */
        const size_t size = item->end - op->sent_size;
        if (!kv_buffer_reserve(&conn->async->allocator, &conn->rest, size)) {
            complain(conn, "no memory to send the command");
            kv_conn_close(conn, KV_SOCKET_NOMEM);
            return;
        }
        memcpy(conn->rest.data + conn->rest.size, op->batch.out.data + op->sent_size, size);
        conn->rest.size += size;
        item->sent = true;
        op->unsent++;
    }
    asked->owed = op->unsent - op->awaited;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Where the bytes lie that were not sent yet. What the kernel did not accept can still be cancelled without a trace. */
static size_t gather(struct kv_conn *conn, struct iovec *parts)
{
    size_t count = 0;
    if (conn->rest.size > 0) {
        parts[count++] = (struct iovec){conn->rest.data + conn->rest_sent,
                                        conn->rest.size - conn->rest_sent};
    }
    for (uint64_t at = conn->sent_count; at < conn->put_count && count < PARTS_MAX; at++) {
        const struct kv_op *op = place(conn, at)->op;
        if (op == NULL) continue;
        const size_t end = op->batch.items[op->end - 1].end;
        parts[count++] = (struct iovec){op->batch.out.data + op->sent_size, end - op->sent_size};
    }
    return count;
}

static size_t note_rest(struct kv_conn *conn, size_t size)
{
    const size_t left = conn->rest.size - conn->rest_sent;
    if (left == 0) return size;
    conn->rest_sent += size < left ? size : left;
    if (size < left) return 0;
    kv_buffer_close(&conn->async->allocator, &conn->rest);
    conn->rest_sent = 0;
    return size - left;
}

/* A command is "sent" from the moment its last byte is with the system: nobody can run a part of one. */
static void note_sent(struct kv_conn *conn, size_t size)
{
    size = note_rest(conn, size);
    while (size > 0) {
        struct kv_op *op = place(conn, conn->sent_count)->op;
        if (op != NULL) {
            struct kv_item *items = op->batch.items;
            const size_t left = items[op->end - 1].end - op->sent_size;
            const size_t taken = size < left ? size : left;
            op->sent_size += taken;
            size -= taken;
            while (op->unsent < op->end && items[op->unsent].end <= op->sent_size) {
                items[op->unsent++].sent = true;
            }
            if (taken < left) return;
        }
        conn->sent_count++;
    }
}

/* One part alone costs the kernel less without a list. */
static ssize_t send_parts(struct kv_conn *conn)
{
    struct iovec parts[PARTS_MAX];
    const struct msghdr message = {.msg_iov = parts, .msg_iovlen = gather(conn, parts)};
    const int flags = MSG_NOSIGNAL | MSG_DONTWAIT;
    if (conn->tls != NULL) return kv_tls_send(conn->tls, parts, message.msg_iovlen);
    return message.msg_iovlen == 1 ? send(conn->fd, parts[0].iov_base, parts[0].iov_len, flags)
                                   : sendmsg(conn->fd, &message, flags);
}

static bool has_unsent(struct kv_conn *conn)
{
    while (conn->sent_count < conn->put_count && place(conn, conn->sent_count)->op == NULL) {
        conn->sent_count++;
    }
    return conn->sent_count < conn->put_count || conn->rest.size > 0 ||
           (conn->tls != NULL && kv_tls_has_unsent(conn->tls));
}

void kv_conn_flush(struct kv_conn *conn)
{
    if (conn->state != KV_CONN_GREETING && conn->state != KV_CONN_READY) return;
    conn->is_full = false;
    while (!conn->deaf && !conn->is_full && has_unsent(conn)) {
        const ssize_t size = send_parts(conn);
        if (size >= 0) {
            note_sent(conn, (size_t)size);
        } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
            conn->is_full = true;
        } else if (errno != EINTR) {
            conn->deaf = true;
        }
    }
    kv_conn_watch(conn);
}

void kv_conn_watch(struct kv_conn *conn)
{
    if (conn->state == KV_CONN_CLOSED || conn->fd < 0) return;
    const bool is_dialing = conn->state == KV_CONN_DIALING;
    const bool readable = !is_dialing && (conn->feed == NULL || !kv_feed_is_paused(conn->feed));
    const bool writable = is_dialing || conn->is_full;
    if (kv_loop_watch(conn, readable, writable)) return;
    complain(conn, "the event loop cannot watch the connection");
    kv_conn_close(conn, KV_SOCKET_LOST);
}

/* ---- answers --------------------------------------------------------------------------------- */

static void end_try(struct kv_conn *conn, struct kv_op *op)
{
    struct kv_async *async = conn->async;
    conn->taken_count++;
    conn->live_count--;
    deliver_replies(conn, op);
    kv_op_settle(op, KV_SOCKET_OK);
    if (op == &conn->greeting) {
        kv_batch_wipe(&conn->greeting.batch);
        kv_route_greeted(conn);
    }
    if (op == &async->question) kv_route_answered(async);
    if (op->kind == KV_OP_WATCH) kv_feed_watched(conn->feed, op);
}

/* Whose answer comes next; NULL: nobody's. */
static struct kv_asked *next_asked(struct kv_conn *conn)
{
    while (conn->taken_count < conn->put_count) {
        struct kv_asked *asked = place(conn, conn->taken_count);
        if (asked->op != NULL || asked->owed > 0) return asked;
        conn->taken_count++; /* It was cancelled before it was sent. */
        if (conn->sent_count < conn->taken_count) conn->sent_count = conn->taken_count;
    }
    return NULL;
}

/* One whole reply, from @begin to conn->parsed. False: nobody asked for it. */
static bool take(struct kv_conn *conn, size_t begin)
{
    struct kv_asked *asked = next_asked(conn);
    struct kv_op *op = asked != NULL ? asked->op : NULL;
    if (asked == NULL || (op != NULL && op->awaited == op->unsent)) {
        if (conn->feed == NULL || conn->state != KV_CONN_READY) return false;
        /* RESP2 has no pushes. */
        kv_feed_message(conn->feed, slice_of(conn->in.data + begin, conn->parsed - begin));
        return true;
    }
    if (op == NULL) {
        asked->owed--;
        return true;
    }
    struct kv_item *item = &op->batch.items[op->awaited];
    if (op->awaited == op->first) conn->begin = begin;
    item->reply_begin = op->batch.in.size + begin - conn->begin;
    item->reply_size = conn->parsed - begin;
    item->answered = item->reply_begin + item->reply_size <= conn->async->options.reply_size_max;
    if (!item->answered) op->status = KV_SOCKET_TOO_BIG;
    if (++op->awaited == op->end) end_try(conn, op);
    return true;
}

/* Of what was read only the answers to an operation stay that is not answered to its end. */
static void drop_taken(struct kv_conn *conn)
{
    const struct kv_asked *asked = next_asked(conn);
    const struct kv_op *op = asked != NULL ? asked->op : NULL;
    const size_t size = op != NULL && op->awaited > op->first ? conn->begin : conn->parsed;
    conn->begin = 0;
    if (size == 0) return;
    conn->parsed -= size;
    conn->in.size -= size;
    if (conn->in.size > 0) memmove(conn->in.data, conn->in.data + size, conn->in.size);
}

static bool is_paused(const struct kv_conn *conn)
{
    return conn->feed != NULL && kv_feed_is_paused(conn->feed);
}

static void reject(struct kv_conn *conn)
{
    complain(conn, "received an unsolicited reply");
    kv_conn_close(conn, KV_SOCKET_LOST);
}

static void take_replies(struct kv_conn *conn)
{
    while (conn->parsed < conn->in.size && conn->state != KV_CONN_CLOSED && !is_paused(conn)) {
        const size_t begin = conn->parsed;
        const struct slice left = slice_of(conn->in.data + begin, conn->in.size - begin);
        if (conn->state == KV_CONN_GREETING && *left.data == TLS_ALERT) {
            complain(conn, "this port wants TLS");
            kv_conn_close(conn, KV_SOCKET_DISTRUST);
            return;
        }
        const enum resp_status status = resp_scan(&conn->scan, left);
        if (status == RESP_MORE) break;
        if (status != RESP_OK && conn->scan.nodes == RESP_NODES_MAX) {
            complain(conn, "the reply is too big");
            kv_conn_close(conn, KV_SOCKET_TOO_BIG);
            return;
        }
        if (status != RESP_OK) {
            char text[KV_STRANGE_SIZE];
            kv_strange_text(text, left);
            kv_greeting_failed(conn->why, conn->address, KV_SOCKET_STRANGE, text);
            kv_conn_close(conn, KV_SOCKET_STRANGE);
            return;
        }
        const size_t size = (size_t)conn->scan.position;
        resp_scan_begin(&conn->scan);
        conn->parsed += size;
        if (*left.data == RESP_PUSH) {
            if (conn->feed != NULL) {
                kv_feed_message(conn->feed, slice_of(left.data, size));
            } else {
                kv_route_on_push(conn, slice_of(left.data, size));
            }
        } else if (!take(conn, begin)) {
            reject(conn);
            return;
        }
    }
    if (conn->state == KV_CONN_CLOSED) return;
    drop_taken(conn);
    /* The beginning of an answer is as bad: its end would be taken for the answer to the next question. */
    if (conn->in.size > 0 && conn->feed == NULL && *conn->in.data != RESP_PUSH &&
        next_asked(conn) == NULL) {
        reject(conn);
        return;
    }
    if (conn->in.size == 0 && conn->in.capacity > SIZE_KEPT) {
        kv_buffer_close(&conn->async->allocator, &conn->in);
    }
    if (conn->leaving && conn->live_count == 0) kv_conn_close(conn, KV_SOCKET_LOST);
}

void kv_conn_go_on(struct kv_conn *conn)
{
    if (conn->feed == NULL || is_paused(conn) || conn->in.size == 0) return;
    if (conn->state == KV_CONN_READY) take_replies(conn);
}

/* As recv(), into the *@size bytes behind conn->in. KV_SOCKET_TIMEOUT: nothing came. */
static enum kv_socket_status read_some(struct kv_conn *conn, size_t *size)
{
    uint8_t *room = conn->in.data + conn->in.size;
    if (conn->tls != NULL) return kv_tls_receive(conn->tls, room, size);
    const ssize_t got = recv(conn->fd, room, *size, MSG_DONTWAIT);
    *size = got > 0 ? (size_t)got : 0;
    if (got > 0) return KV_SOCKET_OK;
    if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)) {
        return KV_SOCKET_TIMEOUT;
    }
    if (conn->state == KV_CONN_GREETING) {
        kv_greeting_failed(conn->why, conn->address, KV_SOCKET_LOST, "");
    } else {
        complain(conn, "the connection broke");
    }
    return KV_SOCKET_LOST;
}

/* False: there is nothing more at the moment. */
static bool receive(struct kv_conn *conn)
{
    struct kv_buffer *in = &conn->in;
    if (in->size > conn->async->options.reply_size_max) {
        complain(conn, "the reply is too big");
        kv_conn_close(conn, KV_SOCKET_TOO_BIG);
        return false;
    }
    if (!kv_buffer_reserve(&conn->async->allocator, in, READ_SIZE_MIN) &&
        (in->size == in->capacity || conn->tls != NULL)) {
        complain(conn, "no memory for the reply");
        kv_conn_close(conn, KV_SOCKET_NOMEM);
        return false;
    }
    const size_t room = conn->tls != NULL ? KV_TLS_RECORD_SIZE : in->capacity - in->size;
    size_t size = room;
    const enum kv_socket_status status = read_some(conn, &size);
    if (status != KV_SOCKET_OK) {
        if (status != KV_SOCKET_TIMEOUT) kv_conn_close(conn, status);
        return false;
    }
    in->size += size;
    conn->heard_ms = kv_now_ms();
    take_replies(conn);
    return conn->state != KV_CONN_CLOSED && size == room;
}

void kv_conn_event(struct kv_conn *conn, bool readable, bool writable, bool failed)
{
    kv_engine_check_fork(conn->async);
    if (conn->state == KV_CONN_DIALING) {
        if (writable || failed) dialled(conn);
        if (conn->state != KV_CONN_CLOSED) kv_conn_watch(conn);
        return;
    }
    if (conn->state == KV_CONN_SHAKING) {
        shake(conn);
        kv_conn_watch(conn);
        return;
    }
    if (conn->state == KV_CONN_CLOSED) return;
    bool more = readable || failed;
    for (uint32_t i = 0; more && i < READS_MAX && !is_paused(conn); i++) more = receive(conn);
}

/* ---- the end --------------------------------------------------------------------------------- */

void kv_conn_leave(struct kv_conn *conn)
{
    struct kv_async *async = conn->async;
    kv_slots_drop(conn);
    conn->leaving = true;
    if (async->main == conn) async->main = NULL;
    if (async->asked == conn) { /* Where the leader is, another one will say. */
        async->asked = NULL;
        kv_conn_forget(&async->question);
    }
    if (conn->live_count == 0) kv_conn_close(conn, KV_SOCKET_LOST);
}

/* A node that does not want us says so in its first reply, and closes. */
static void note_refusal(struct kv_conn *conn)
{
    struct slice text = {0};
    const struct kv_batch *batch = &conn->greeting.batch;
    if (conn->state != KV_CONN_GREETING || batch->count == 0 || !batch->items[0].answered) return;
    if (!kv_batch_error(&conn->greeting.batch, 0, &text)) return;
    conn->is_unwelcome = kv_access_hello_error(conn->async->access, conn->address, text, conn->why);
    /* Without credentials the refusal is final: a node that has lost its users would accept us, and serve nothing. */
    conn->is_rejected = conn->is_unwelcome && kv_access_has_user(conn->async->access);
}

void kv_conn_close(struct kv_conn *conn, enum kv_socket_status status)
{
    const enum kv_socket_status reason = status;
    if (conn->state == KV_CONN_CLOSED) return;
    const struct kv_asked *asked = next_asked(conn); /* Only the first one can have some answers. */
    if (asked != NULL && asked->op != NULL && asked->op->awaited > asked->op->first) {
        deliver_replies(conn, asked->op);
    }
    note_refusal(conn);
    kv_batch_wipe(&conn->greeting.batch);
    kv_tls_destroy(conn->tls);
    conn->tls = NULL;
    if (!conn->leaving) kv_nodes_missed(&conn->async->nodes, conn->address);
    conn->state = KV_CONN_CLOSED;
    if (conn->lookup != NULL) kv_loop_unresolve(conn);
    if (conn->fd >= 0) {
        kv_loop_unwatch(conn);
        kv_socket_close(&conn->fd);
    }
    /* Who leads them now must be settled before they look for another connection. */
    kv_slots_drop(conn);
    kv_route_lost(conn, status);
    for (uint64_t at = conn->taken_count; at < conn->put_count; at++) {
        struct kv_op *op = place(conn, at)->op;
        if (op == NULL || op->conn != conn) continue;
        kv_op_settle(op, status);
        /* Only the first one is to blame for an answer that is too big. */
        if (status != KV_SOCKET_TIMEOUT) status = KV_SOCKET_LOST;
    }
    conn->taken_count = conn->put_count;
    conn->live_count = 0;
    if (conn->feed != NULL) kv_feed_lost(conn->feed, reason);
    kv_loop_wake(conn->async);
}

void kv_conn_free(struct kv_conn *conn)
{
    const struct kv_allocator *allocator = &conn->async->allocator;
    if (conn->found != NULL && conn->found_is_loops)
        kv_loop_resolved_free(conn->async, conn->found);
    if (conn->found != NULL && !conn->found_is_loops) freeaddrinfo(conn->found);
    kv_buffer_close(allocator, &conn->rest);
    kv_buffer_close(allocator, &conn->in);
    if (conn->queue != NULL) (void)allocator->resize(allocator->context, conn->queue, 0);
    kv_op_clear(&conn->greeting);
    (void)allocator->resize(allocator->context, conn, 0);
}

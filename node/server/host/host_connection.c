#include "node/server/host/host_connection.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "node/config/exposure.h"
#include "node/metadata/map/shard_map.h"
#include "node/server/core_helper.h"
#include "node/server/host/host_tsan.h"
#include "raft/handshake.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Not a power of two, or the reads would compete for the same cache lines. */
#define BATCH_READ_SIZE 8000u
#define BATCH_WRITE_SIZE (8u * KIB) /* copying more costs as much as the system call */
#define DELAY_ACKS_EVERY 32u        /* reads of a link between two requests for delayed ACKs */
#define PLAIN_CLIENT "-DENIED this port requires TLS: connect with --tls, or rediss://\r\n"
#define PROTECTED                                                                                  \
    "-DENIED the server is in protected mode and accepts only local clients: set requirepass, or " \
    "start it with --protected-mode no\r\n"
#define PLAIN_PEER                                                                                 \
    "it requires TLS: set peer-cert-file on this node, or set allow-plain-peers there"

static struct host_connection *connection_of(struct host_socket *socket)
{
    return (struct host_connection *)(void *)socket;
}

static void flush_batched(const struct host_connection *connection)
{
    if (connection->is_batched && connection->net->is_turning)
        host_connection_write_batch(connection->net);
}

/* ---- closing -------------------------------------------------------------------------------------------- */

void host_connection_release(struct host_connection *connection)
{
    if (--connection->ref_count > 0) return;
    sk_X509_pop_free(connection->chain, X509_free);
    mem_free(connection);
}

static void on_closed(uv_handle_t *handle)
{
    host_socket_close(handle->data);
    host_connection_release(handle->data);
}

void host_connection_detach(struct host_connection *connection)
{
    connection->ref_count++;
    connection->socket.tls = NULL;
    uv_close((uv_handle_t *)&connection->socket.tcp, on_closed);
}

void host_connection_drop(struct host_connection *connection)
{
    struct host_net *net = connection->net;
    if (connection->is_dropped) return;
    flush_batched(connection);
    connection->is_dropped = true;
    net->borrowed_count -= connection->is_borrowed;
    /* The other descriptor would keep the connection open. */
    if (connection->is_lent || (connection->is_borrowed && connection->socket.is_broken))
        (void)shutdown(host_socket_handle(&connection->socket), SHUT_RDWR);
    if (!list_empty(&connection->buffers.all) && connection->remote.handle == NULL)
        host_buffers_abandon(host_socket_handle(&connection->socket), connection->is_discarded);
    host_buffers_remove(connection);
    if (connection->loan != NULL) connection->socket.tls = NULL;
    host_loan_release(connection->loan);
    connection->loan = NULL;
    if (connection->linger_ms != 0) net->closing_count--;
    host_tls_accept_remove(&connection->caller);
    list_remove(&connection->all);
    list_remove(&connection->broken);
    if (net->io_threads != NULL) host_io_threads_drop(net->io_threads, connection);
    if (connection->remote.handle == NULL)
        uv_close((uv_handle_t *)&connection->socket.tcp, on_closed);
}

/* Notifies the core that the connection is gone, unless it already knows. */
static void report_closed(struct host_connection *connection)
{
    void *session = connection->session;
    connection->session = NULL;
    if (session == NULL) return;
    if (connection->port_kind == HOST_PORT_LINK) {
        core_link_closed(connection->net->core, session);
    } else {
        core_client_closed(connection->net->core, session);
    }
}

void host_connection_abort(struct host_connection *connection)
{
    report_closed(connection);
    host_connection_drop(connection);
}

static void arm_linger(struct host_net *net);

/* A client that has sent its FIN still waits for its replies, and may read the last ones slowly. */
static bool has_unsent_replies(const struct host_connection *connection)
{
    const struct host_remote *remote = &connection->remote;
    if (!connection->is_eof || connection->linger_count == HOST_LINGER_COUNT_MAX) return false;
    return remote->handle != NULL ? remote->written_size < remote->given_size
                                  : host_socket_is_writing(&connection->socket);
}

static void on_linger(uv_timer_t *timer)
{
    struct host_net *net = timer->data;
    const uint64_t now = uv_now(net->loop);
    while (!list_empty(&net->closing)) {
        struct host_connection *first = LIST_ITEM(net->closing.next, struct host_connection, all);
        if (first->linger_ms > now) break;
        if (!has_unsent_replies(first)) {
            host_connection_drop(first);
            continue;
        }
        first->linger_count++;
        first->linger_ms = now + HOST_LINGER_MS;
        list_remove(&first->all);
        list_append(&net->closing, &first->all);
    }
    arm_linger(net);
}

static void arm_linger(struct host_net *net)
{
    if (list_empty(&net->closing)) return;
    const struct host_connection *first = LIST_ITEM(net->closing.next, struct host_connection, all);
    const uint64_t now = uv_now(net->loop);
    const uint64_t left = first->linger_ms > now ? first->linger_ms - now : 0;
    (void)uv_timer_start(&net->linger_timer, on_linger, left, 0);
}

static void start_reading(struct host_connection *connection);

static void send_fin(struct host_connection *connection)
{
    connection->is_lingering = true;
    host_socket_finish(&connection->socket);
    if (!connection->is_paused) return;
    connection->is_paused = false; /* input is discarded, but the FIN must be seen */
    start_reading(connection);
}

/* Sends the accepted output and then closes, after the core has released the connection. */
static void close_gracefully(struct host_connection *connection)
{
    struct host_net *net = connection->net;
    connection->session = NULL;
    flush_batched(connection);
    /* Discarding the input of a lent socket would leave gaps in the requests that the shard reads. */
    if (connection->socket.is_broken || connection->is_lent || connection->is_borrowed ||
        connection->is_discarded || connection->is_held || net->closing_count >= net->closing_max) {
        host_connection_drop(connection);
        return;
    }
    const bool first = list_empty(&net->closing);
    connection->linger_ms = uv_now(net->loop) + HOST_LINGER_MS;
    net->closing_count++;
    list_remove(&connection->all);
    list_append(&net->closing, &connection->all);
    if (first) arm_linger(net);
    if (connection->remote.handle != NULL) {
        host_io_threads_request(connection, HOST_IO_REQUEST_FINISH, 0);
    } else if (!host_socket_is_writing(&connection->socket)) {
        send_fin(connection);
    }
}

void host_connection_fail(struct host_connection *connection)
{
    report_closed(connection);
    close_gracefully(connection);
}

/* ---- admission ------------------------------------------------------------------------------------------ */

static bool is_denied(const struct host_connection *connection)
{
    const struct host_net *net = connection->net;
    if (connection->port_kind == HOST_PORT_UNIX || host_socket_is_loopback(&connection->socket))
        return false;
    return exposure_denies(net->config, core_is_open(net->core));
}

static void name_client(const struct host_connection *connection, char *address)
{
    if (connection->port_kind == HOST_PORT_UNIX) {
        /* The suffix must fit into session.address. */
        (void)snprintf(address, HOST_SOCKET_NAME_SIZE, "%.61s:0",
                       connection->net->config->unix_socket);
    } else {
        host_socket_name(&connection->socket, address);
    }
}

/* Passes the connection to the core, which may reject it. */
static void admit(struct host_connection *connection)
{
    struct core *core = connection->net->core;
    const struct host_tls *tls = connection->socket.tls;
    const bool is_link = connection->port_kind == HOST_PORT_LINK;
    connection->is_tls = tls != NULL;
    if (is_link) {
        connection->session = core_link_open(core, connection);
    } else if (connection->is_helper) {
        connection->session = core_helper_open(core, connection);
    } else if (is_denied(connection)) {
        (void)host_socket_send(&connection->socket, (const uint8_t *)PROTECTED, strlen(PROTECTED),
                               strlen(PROTECTED));
    } else {
        char address[HOST_SOCKET_NAME_SIZE];
        const bool is_cluster = connection->port_kind == HOST_PORT_CLUSTER ||
                                connection->port_kind == HOST_PORT_TLS_CLUSTER;
        name_client(connection, address);
        connection->session = core_client_open(
            core, connection, is_cluster ? CLIENT_MODE_CLUSTER : CLIENT_MODE_STANDALONE, address);
    }
    if (connection->session == NULL) {
        close_gracefully(connection);
    } else if (is_link) {
        if (tls != NULL) core_link_secure(connection->session, tls->names);
    } else {
        connection->chain = host_tls_chain(tls);
        if (tls != NULL) core_client_secure(core, connection->session, tls->names);
        if (connection->net->io_threads != NULL)
            host_io_threads_enter(connection->net->io_threads, connection);
    }
}

static void reject_plaintext(struct host_connection *connection, struct slice event)
{
    struct buf text = {0};
    if (connection->port_kind != HOST_PORT_LINK) {
        buf_text(&text, PLAIN_CLIENT);
    } else if (event.data[0] == '*') {
        buf_text(&text, "-DENIED this port is for the other nodes\r\n");
    } else {
        handshake_refuse_unknown(PLAIN_PEER, &text);
    }
    (void)host_socket_send(&connection->socket, text.data, text.size, text.size);
    buf_close(&text);
}

static void read_at_tls_accept(struct host_connection *connection, struct slice *bytes)
{
    const enum host_tls_accept_verdict verdict = host_tls_accept_read(&connection->caller, bytes);
    if (verdict == HOST_TLS_ACCEPT_ENTER) admit(connection);
    if (verdict == HOST_TLS_ACCEPT_PLAIN) reject_plaintext(connection, *bytes);
    if (verdict == HOST_TLS_ACCEPT_PLAIN || verdict == HOST_TLS_ACCEPT_REFUSED)
        close_gracefully(connection);
}

void host_connection_evict(struct host_socket *socket, bool is_plain)
{
    if (is_plain) {
        admit(connection_of(socket));
    } else {
        host_connection_drop(connection_of(socket));
    }
}

/* ---- input ---------------------------------------------------------------------------------------------- */

/* True if the current read or write goes into the batch. A single client never waits for a batch. */
static bool joins_batch(const struct host_connection *connection)
{
    struct host_net *net = connection->net;
    if (net->batch.ring == NULL || connection->port_kind == HOST_PORT_LINK) return false;
    if (connection->session == NULL) return false;
    const bool is_first = !net->is_first_done;
    net->is_first_done = true;
    return !is_first;
}

static void add_to_batch(struct host_connection *connection, uint64_t offset, uint64_t size)
{
    struct host_net *net = connection->net;
    STATIC_CHECK(HOST_BATCH_MAX * BATCH_READ_SIZE <= HOST_READ_SIZE,
                 "a read batch fits the buffer");
    STATIC_CHECK(HOST_BATCH_MAX * BATCH_WRITE_SIZE <= HOST_READ_SIZE,
                 "a write batch fits the buffer");
    CHECK(net->batch.count < HOST_BATCH_MAX);
    connection->is_batched = true;
    net->batch.list[net->batch.count++] = (struct host_transfer){
        .owner = connection,
        .handle = host_socket_handle(&connection->socket),
        .data = net->read_buffer + offset,
        .size = (uint32_t)size};
}

/* Given an empty buffer, libuv reads nothing and calls on_read() with UV_ENOBUFS. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct host_connection *connection = handle->data;
    const bool is_link = connection->port_kind == HOST_PORT_LINK;
    struct host_net *net = connection->net;
    const uint64_t left = is_link ? net->read_peers_left : net->read_clients_left;
    unsigned size = is_link ? HOST_READ_SIZE : HOST_READ_CLIENT_SIZE;
    if (left == 0) size = connection->read_turn == net->turn ? 0 : HOST_READ_LATE_SIZE;
    if (connection->caller.tls_accept != NULL)
        size = host_tls_accept_read_size(&connection->caller);
    connection->read_turn = net->turn;
    if (size > 0 && !connection->is_batched && !connection->skips_batch &&
        joins_batch(connection)) {
        add_to_batch(connection, net->batch.count * (uint64_t)BATCH_READ_SIZE,
                     size < BATCH_READ_SIZE ? size : BATCH_READ_SIZE);
    }
    if (connection->is_batched) size = 0;
    (void)suggested;
    *buffer = uv_buf_init((char *)net->read_buffer, size);
}

static void account_read(struct host_connection *connection, uint64_t size)
{
    struct host_net *net = connection->net;
    uint64_t *left = connection->port_kind == HOST_PORT_LINK ? &net->read_peers_left
                                                             : &net->read_clients_left;
    *left -= size < *left ? size : *left;
    connection->skips_batch = size >= BATCH_READ_SIZE;
    if (connection->port_kind == HOST_PORT_LINK && ++connection->read_count % DELAY_ACKS_EVERY == 0)
        host_socket_delay_acks(&connection->socket);
}

/* Handles the ways in which TLS can end a connection. */
static void check_tls_state(struct host_connection *connection)
{
    const enum host_tls_state state = connection->socket.tls->state;
    if (state == HOST_TLS_ENDED && connection->port_kind != HOST_PORT_LINK) {
        connection->is_eof = true;
        core_client_eof(connection->net->core, connection->session);
    } else if (state != HOST_TLS_OPEN || connection->socket.is_broken) {
        host_connection_fail(connection);
    }
}

/* libuv cannot close a handle without its descriptor, so another thread gets a duplicate. Negative on failure. */
static int duplicate(const struct host_connection *connection)
{
    return host_tsan_fresh(fcntl(host_socket_handle(&connection->socket), F_DUPFD_CLOEXEC, 0));
}

/* Returns false if the connection belongs to shard 0. Until that is known, the limits and timeouts of shard 0 apply. */
static COLD bool route_to_shard(struct host_connection *connection, struct slice bytes)
{
    const enum err err = preamble_read(&connection->preamble, &bytes);
    const uint8_t shard = connection->preamble.shard;
    connection->expects_preamble = err == ERR_MORE;
    if (err == ERR_NOT_FOUND || err == ERR_MORE) return err == ERR_MORE;
    const bool is_valid = err == OK && shard < SHARDS_MAX && connection->linger_ms == 0;
    const int file = is_valid ? duplicate(connection) : -1;
    host_connection_abort(connection);
    if (file < 0) return true;
    const struct host_io_message mail = {
        .kind = HOST_MAIL_SOCKET, .number = (uint64_t)file, .bytes = bytes};
    (void)host_mailbox_send(&connection->net->mailboxes[shard], mail); /* The peer dials again. */
    return true;
}

static void receive(struct host_connection *connection, struct slice bytes)
{
    struct host_net *net = connection->net;
    if (connection->caller.tls_accept != NULL) {
        read_at_tls_accept(connection, &bytes);
    } else if (connection->session != NULL) {
        (void)host_socket_receive(&connection->socket, &bytes); /* see check_tls_state() */
    }
    if (connection->session == NULL) return;
    if (bytes.size > 0 && connection->port_kind == HOST_PORT_LINK) {
        core_link_bytes(net->core, connection->session, bytes.data, bytes.size);
    } else if (bytes.size > 0) {
        core_client_bytes(net->core, connection->session, bytes.data, bytes.size);
    }
    if (connection->socket.tls != NULL && connection->session != NULL) check_tls_state(connection);
}

static void on_read(uv_stream_t *socket, ssize_t size, const uv_buf_t *buffer)
{
    struct host_connection *connection = socket->data;
    struct host_net *net = connection->net;
    if (size == UV_ENOBUFS) { /* see on_alloc(): read with the batch or in the next iteration */
        if (net->batch.count == HOST_BATCH_MAX) host_connection_read_batch(net);
        return;
    }
    if (size > 0) account_read(connection, (uint64_t)size);
    if (size == UV_EOF && connection->session != NULL && connection->port_kind != HOST_PORT_LINK) {
        connection->is_eof = true;
        core_client_eof(net->core, connection->session);
        return;
    }
    if (size < 0) {
        host_connection_abort(connection);
        return;
    }
    if (size == 0) return;
    struct slice bytes = slice_of(buffer->base, (uint64_t)size);
    if (connection->expects_preamble && route_to_shard(connection, bytes)) return;
    receive(connection, bytes);
}

/* Removes the connections whose state has changed since they joined the batch. */
static void filter_reads(struct host_batch *batch)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        struct host_connection *connection = batch->list[i].owner;
        connection->is_batched = false;
        if (connection->session == NULL || connection->is_paused) continue;
        if (host_socket_handle(&connection->socket) >= 0) batch->list[count++] = batch->list[i];
    }
    batch->count = count;
}

void host_connection_read_batch(struct host_net *net)
{
    struct host_batch *batch = &net->batch;
    if (batch->count == 0) return;
    filter_reads(batch);
    host_batch_run(batch, HOST_BATCH_READ);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct host_transfer *read = &batch->list[i];
        struct host_connection *connection = read->owner;
        if (connection->session == NULL || read->result == -EAGAIN || read->result == -EINTR)
            continue;
        if (read->result < 0) {
            host_connection_abort(connection);
        } else if (read->result == 0) {
            connection->skips_batch = true; /* libuv does the next read and detects EOF itself */
        } else {
            account_read(connection, (uint64_t)read->result);
            receive(connection, slice_of(read->data, (uint64_t)read->result));
        }
    }
    batch->count = 0;
}

static void start_reading(struct host_connection *connection)
{
    if (connection->is_lent) return;
    (void)uv_read_start((uv_stream_t *)&connection->socket.tcp, on_alloc, on_read);
}

/* ---- output and callbacks ------------------------------------------------------------------------------- */

static void queue_if_broken(struct host_connection *connection)
{
    if (!connection->socket.is_broken || !list_empty(&connection->broken)) return;
    list_append(&connection->net->broken, &connection->broken);
}

void host_connection_write_batch(struct host_net *net)
{
    struct host_batch *batch = &net->batch;
    if (batch->count == 0) return;
    host_batch_run(batch, HOST_BATCH_WRITE);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct host_transfer *write = &batch->list[i];
        struct host_connection *connection = write->owner;
        connection->is_batched = false;
        (void)host_socket_sent(&connection->socket, slice_of(write->data, write->size),
                               write->result, write->size);
        queue_if_broken(connection);
    }
    batch->count = 0;
    net->batch_size = 0;
}

/* Returns false if the bytes must be sent outside the batch. */
static bool batch_write(struct host_connection *connection, struct slice bytes)
{
    struct host_net *net = connection->net;
    struct host_socket *socket = &connection->socket;
    if (!net->is_turning || bytes.size == 0 || bytes.size > BATCH_WRITE_SIZE) return false;
    if (socket->is_broken || host_socket_is_writing(socket) || !joins_batch(connection))
        return false;
    if (socket->tls != NULL) bytes = host_socket_encrypt(socket, bytes);
    if (socket->is_broken || bytes.size > BATCH_WRITE_SIZE) {
        host_socket_send_records(socket, bytes);
        queue_if_broken(connection);
        return true;
    }
    memcpy(net->read_buffer + net->batch_size, bytes.data, bytes.size);
    add_to_batch(connection, net->batch_size, bytes.size);
    net->batch_size += bytes.size;
    if (net->batch.count == HOST_BATCH_MAX) host_connection_write_batch(net);
    return true;
}

static uint64_t net_send(void *context, void *pointer, const uint8_t *data, uint64_t size)
{
    struct host_connection *connection = pointer;
    const bool is_link = connection->port_kind == HOST_PORT_LINK;
    (void)context;
    flush_batched(connection);
    if (batch_write(connection, slice_of(data, size))) return size;
    const uint64_t taken = host_socket_send(&connection->socket, data, size,
                                            is_link ? HOST_COPY_PEER_SIZE : HOST_COPY_CLIENT_SIZE);
    queue_if_broken(connection);
    return taken;
}

int host_connection_file(const struct host_connection *connection)
{
    if (connection->remote.handle != NULL) return connection->remote.file;
    return host_socket_handle(&connection->socket);
}

void host_connection_hold(struct host_connection *connection)
{
    /* The duplicate is never closed. */
    connection->is_held = host_tsan_fresh(
                              fcntl(host_connection_file(connection), F_DUPFD_CLOEXEC, 0)) >= 0;
}

static int net_file(void *context, void *pointer)
{
    (void)context;
    return host_connection_file(pointer);
}

static uint64_t net_kernel_size(void *context, void *pointer)
{
    const struct host_connection *connection = pointer;
    (void)context;
    return connection->buffers.size;
}

/* If an I/O thread has just closed the descriptor, the result is wrong, but the connection is gone anyway. */
static bool net_peek(void *context, void *pointer, uint64_t *unread_size)
{
    const int file = host_connection_file(pointer);
    /* In this order, the size includes all input before the FIN. */
    const bool has_hung_up = host_socket_has_hung_up(file);
    (void)context;
    *unread_size = host_buffers_unread(file);
    return has_hung_up;
}

static void net_discard(void *context, void *pointer)
{
    struct host_connection *connection = pointer;
    (void)context;
    connection->is_discarded = true;
}

static void net_pause(void *context, void *pointer, bool paused)
{
    struct host_connection *connection = pointer;
    (void)context;
    if (connection->is_paused == paused) return;
    connection->is_paused = paused;
    if (connection->remote.handle != NULL) {
        host_io_threads_request(connection, HOST_IO_REQUEST_PAUSE, paused);
    } else if (paused) {
        (void)uv_read_stop((uv_stream_t *)&connection->socket.tcp);
    } else {
        start_reading(connection);
    }
}

static void net_cork(void *context, void *pointer)
{
    struct host_connection *connection = pointer;
    (void)context;
    if (connection->remote.handle != NULL) {
        host_io_threads_request(connection, HOST_IO_REQUEST_CORK, 0);
    } else {
        host_socket_cork(&connection->socket);
    }
}

static void net_close(void *context, void *pointer)
{
    (void)context;
    close_gracefully(pointer);
}

/* Moves the TLS state, and what it has left to send, from the loan back to the socket. */
static void end_loan(struct host_connection *connection)
{
    struct host_loan *loan = connection->loan;
    if (loan == NULL) return;
    connection->socket.tls = loan->tls;
    connection->is_eof |= loan->tls->state == HOST_TLS_ENDED;
    host_socket_send_records(&connection->socket, buf_slice(&loan->records));
    queue_if_broken(connection);
    loan->tls = NULL;
    host_loan_release(loan);
    connection->loan = NULL;
}

static bool net_lend(void *context, void *pointer, uint8_t id, uint64_t ticket,
                     const uint8_t *input, uint64_t size)
{
    struct host_net *net = context;
    struct host_connection *connection = pointer;
    struct host_socket *socket = &connection->socket;
    if (connection->remote.handle != NULL) {
        host_io_threads_recall(connection); /* The core tries again. */
        return false;
    }
    flush_batched(connection);
    const int file = socket->is_broken || host_socket_is_writing(socket) ? -1
                                                                         : duplicate(connection);
    if (file < 0) return false;
    connection->loan = host_loan_create(socket->tls);
    socket->tls = NULL;
    const struct host_io_message mail = {.kind = HOST_MAIL_CLIENT,
                                         .about = connection->loan,
                                         .number = (uint64_t)file,
                                         .bytes = slice_of(input, size),
                                         .note = slice_of(&ticket, sizeof ticket)};
    if (!host_mailbox_send(&net->mailboxes[id], mail)) {
        end_loan(connection);
        return false;
    }
    connection->is_lent = true;
    list_remove(&connection->remote.all); /* No I/O thread may get it meanwhile. */
    (void)uv_read_stop((uv_stream_t *)&socket->tcp);
    return true;
}

static void net_reclaim(void *context, void *pointer)
{
    const struct host_net *net = context;
    struct host_connection *connection = pointer;
    connection->is_lent = false;
    end_loan(connection);
    if (net->io_threads != NULL) host_io_threads_defer(net->io_threads, connection);
    if (!connection->is_paused) start_reading(connection);
}

static void net_release(void *context, void *pointer, struct buf *unsent)
{
    struct host_connection *connection = pointer;
    (void)context;
    connection->session = NULL;
    flush_batched(connection);
    host_socket_unsent(&connection->socket,
                       connection->loan != NULL ? &connection->loan->records : unsent);
    host_connection_drop(connection);
}

static void on_written(struct host_socket *socket)
{
    struct host_connection *connection = connection_of(socket);
    if (socket->is_broken) {
        queue_if_broken(connection);
        if (connection->session == NULL) host_connection_drop(connection);
        return;
    }
    if (connection->session == NULL) {
        if (connection->linger_ms != 0 && !connection->is_lingering) send_fin(connection);
        return;
    }
    if (!socket->is_write_blocked) return;
    socket->is_write_blocked = false;
    if (connection->port_kind != HOST_PORT_LINK) {
        core_client_writable(connection->net->core, connection->session);
    }
}

void host_connection_bind(struct net *net)
{
    net->client_send = net->link_send = net_send;
    net->client_close = net->link_close = net_close;
    net->client_pause = net_pause;
    net->client_cork = net_cork;
    net->client_discard = net_discard;
    net->client_kernel_size = net_kernel_size;
    net->client_peek = net_peek;
    net->client_file = net_file;
    net->client_lend = net_lend;
    net->client_reclaim = net_reclaim;
    net->client_release = net_release;
}

/* ---- accepting ------------------------------------------------------------------------------------------ */

/* Returns NULL if libuv fails. */
static struct host_connection *create(struct host_net *net, enum host_port port_kind)
{
    struct host_connection *connection = mem_zero(sizeof *connection);
    connection->net = net;
    connection->port_kind = port_kind;
    list_init(&connection->all);
    list_init(&connection->broken);
    list_init(&connection->buffers.all);
    list_init(&connection->remote.all);
    connection->ref_count = 1;
    if (host_socket_init(&connection->socket, net->loop, on_written) != 0) {
        mem_free(connection);
        return NULL;
    }
    connection->socket.tcp.data = connection;
    return connection;
}

static void begin(struct host_connection *connection, enum config_listener kind,
                  struct host_tls_accept *tls_accept)
{
    const bool is_link = connection->port_kind == HOST_PORT_LINK;
    host_socket_options(&connection->socket,
                        is_link ? CONFIG_KEEPALIVE_S : connection->net->config->keepalive_s,
                        is_link ? HOST_PEER_GIVE_UP_MS : 0);
    list_append(&connection->net->open, &connection->all);
    if (connection->port_kind != HOST_PORT_LINK) host_buffers_add(connection);
    host_socket_save_remote(&connection->socket);
    start_reading(connection);
    connection->caller = (struct host_tls_pending){.socket = &connection->socket, .listener = kind};
    if (tls_accept != NULL) {
        host_tls_accept_add(tls_accept, &connection->caller);
    } else {
        admit(connection);
    }
}

void host_connection_accept(struct host_net *net, enum host_port port_kind,
                            enum config_listener kind, struct host_tls_accept *tls_accept)
{
    struct host_connection *connection = create(net, port_kind);
    if (connection == NULL) return;
    if (host_listener_take(&net->listeners[port_kind], &connection->socket.tcp) != 0) {
        host_connection_drop(connection);
        return;
    }
    connection->expects_preamble = port_kind == HOST_PORT_LINK;
    begin(connection, kind, tls_accept);
}

/* Takes @file. Returns NULL if libuv fails. */
static struct host_connection *create_from(struct host_net *net, enum host_port port_kind, int file)
{
    struct host_connection *connection = create(net, port_kind);
    if (connection != NULL && uv_tcp_open(&connection->socket.tcp, file) == 0) return connection;
    (void)close(file);
    if (connection != NULL) host_connection_drop(connection);
    return NULL;
}

void host_connection_adopt(struct host_net *net, int file, struct slice input,
                           struct host_tls_accept *tls_accept)
{
    struct host_connection *connection = create_from(net, HOST_PORT_LINK, file);
    if (connection == NULL) return;
    begin(connection, CONFIG_PEER, tls_accept);
    if (input.size > 0) receive(connection, input);
}

void host_connection_adopt_helper(struct host_net *net, int file)
{
    struct host_connection *connection = create_from(net, HOST_PORT_UNIX, file);
    if (connection == NULL) return;
    connection->is_helper = true;
    begin(connection, CONFIG_CLIENT, NULL);
}

void host_connection_attach(struct host_connection *connection, int file, struct host_tls *tls)
{
    struct host_socket *socket = &connection->socket;
    /* The initialization opens no descriptor, so it cannot fail. */
    CHECK(host_socket_init(socket, connection->net->loop, on_written) == 0);
    socket->tcp.data = connection;
    socket->tls = tls;
    if (uv_tcp_open(&socket->tcp, file) != 0) {
        (void)close(file);
        host_connection_abort(connection);
        return;
    }
    /* The I/O thread has ignored the requests that crossed the socket. */
    host_buffers_limit(file, connection->buffers.unsent_max);
    if (!connection->is_paused) start_reading(connection);
    if (connection->linger_ms != 0) send_fin(connection);
}

void host_connection_borrow(struct host_net *net, int file, struct host_loan *loan, uint64_t ticket,
                            struct slice input)
{
    struct host_connection *connection = create_from(net, HOST_PORT_CLIENT, file);
    struct session *session = core_client_adopt(net->core, connection, ticket, input);
    if (connection == NULL || session == NULL) {
        host_loan_release(loan); /* The main thread may already use its TLS state again. */
        if (connection != NULL) host_connection_drop(connection);
        return;
    }
    connection->loan = loan;
    if (loan != NULL) connection->socket.tls = loan->tls;
    connection->session = session;
    connection->is_borrowed = true;
    net->borrowed_count++;
    if (net->wants_batch) host_batch_open(&net->batch);
    net->wants_batch = false;
    list_append(&net->open, &connection->all);
    start_reading(connection);
}

#include "node/server/host/host_io_thread.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "node/server/host/host_net.h"
#include "node/server/host/host_process.h"
#include "node/server/host/host_thread.h"
#include "node/server/host/host_tsan.h"
#include "node/session/preparse.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Post after this many messages, so that the main thread does not wait for a thousand reads. */
#define POST_COUNT 64u

struct host_client {
    struct host_socket socket; /* must be the first field */
    struct host_io_thread *thread;
    void *owner;
    /* The socket while it passes from or to the main thread; otherwise NULL and -1. */
    struct host_tls *tls;
    int file;
    bool is_paused;
    bool is_reading;
    bool is_eof;        /* the socket has no more input */
    bool is_tls_closed; /* the end of TLS was reported */
    bool is_finishing;  /* HOST_IO_REQUEST_FINISH */
    bool is_returning;  /* HOST_IO_REQUEST_RETURN */
    bool is_discarded;  /* closing resets the connection */
    struct list all;
    struct list stalled;
    uint64_t read_end;   /* the thread's read_size after this client's last input */
    uint64_t ahead_size; /* input since the client last had none in flight */
    struct buf backlog;  /* output that the socket has not accepted */
    uint64_t backlog_offset;
    uint64_t accepted_size; /* total output accepted by the socket */
    uint64_t written_size;  /* part of accepted_size that the kernel has taken */
    uint64_t reported_size; /* written_size as last reported */
};

static void post(struct host_io_thread *thread)
{
    thread->unposted_count = 0;
    (void)host_io_queue_post(&thread->event);
}

static void send_event(struct host_client *client, enum host_io_event kind, struct slice bytes)
{
    struct host_io_thread *thread = client->thread;
    client->reported_size = client->written_size;
    preparse_make(&thread->parser, bytes, &thread->preparse);
    host_io_queue_write(&thread->event,
                        (struct host_io_message){.kind = kind,
                                                 .about = client->owner,
                                                 .number = client->written_size,
                                                 .bytes = bytes,
                                                 .note = buf_slice(&thread->preparse)});
    if (++thread->unposted_count >= POST_COUNT) post(thread);
}

/* ---- closing -------------------------------------------------------------------------------------------- */

static bool is_closed(const struct host_client *client)
{
    return uv_is_closing((const uv_handle_t *)&client->socket.tcp);
}

static void on_closed(uv_handle_t *handle)
{
    struct host_client *client = handle->data;
    host_socket_close(&client->socket);
    buf_close(&client->backlog);
    send_event(client, HOST_IO_EVENT_CLOSED, (struct slice){0});
}

static void drop(struct host_client *client)
{
    if (is_closed(client)) return;
    list_remove(&client->stalled);
    host_buffers_abandon(host_socket_handle(&client->socket), client->is_discarded);
    uv_close((uv_handle_t *)&client->socket.tcp, on_closed);
}

/* libuv cannot close a handle without its descriptor, so the main thread gets a duplicate. */
static void return_socket(struct host_client *client)
{
    client->is_returning = false;
    client->file = host_tsan_fresh(fcntl(host_socket_handle(&client->socket), F_DUPFD_CLOEXEC, 0));
    if (client->file < 0) {
        send_event(client, HOST_IO_EVENT_KEPT, (struct slice){0});
        return;
    }
    client->tls = client->socket.tls;
    client->socket.tls = NULL;
    list_remove(&client->stalled);
    uv_close((uv_handle_t *)&client->socket.tcp, on_closed);
}

int host_io_thread_take_socket(struct host_client *client, struct host_tls **tls)
{
    const int file = client->file;
    *tls = client->tls;
    client->tls = NULL;
    client->file = -1;
    return file;
}

static void free_client(struct host_client *client)
{
    CHECK(is_closed(client));
    if (client->file >= 0) { /* The main thread dropped the client while its socket was returned. */
        host_buffers_abandon(client->file, false);
        (void)close(client->file);
    }
    host_tls_destroy(client->tls);
    list_remove(&client->all);
    mem_free(client);
}

/* ---- output --------------------------------------------------------------------------------------------- */

static void update_reading(struct host_client *client);

static uint64_t try_send(struct host_client *client, const uint8_t *data, uint64_t size)
{
    const uint64_t taken = host_socket_send(&client->socket, data, size, HOST_COPY_CLIENT_SIZE);
    client->accepted_size += taken;
    return taken;
}

/* Call after any event that may have sent output or advanced the shutdown. */
static void update_output(struct host_client *client)
{
    struct host_socket *socket = &client->socket;
    if (socket->is_broken) {
        drop(client);
        return;
    }
    const bool is_flushed = !host_socket_is_writing(socket);
    if (is_flushed) client->written_size = client->accepted_size;
    const uint64_t unreported = client->written_size - client->reported_size;
    if (unreported >= (client->is_finishing ? 1 : HOST_IO_THREAD_REPORT_SIZE)) {
        send_event(client, HOST_IO_EVENT_WRITTEN, (struct slice){0});
    }
    if (is_flushed && client->is_returning && !client->is_finishing) return_socket(client);
    if (!is_flushed || !client->is_finishing) return;
    if (!socket->is_finishing) host_socket_finish(socket);
    update_reading(client);
    if (client->is_eof && !host_socket_is_writing(socket)) drop(client);
}

/* A backlog exists only while the socket is writing, so this completion always follows to send the rest. */
static void on_written(struct host_socket *socket)
{
    struct host_client *client = (struct host_client *)(void *)socket;
    struct buf *backlog = &client->backlog;
    client->written_size = client->accepted_size;
    if (backlog->size > 0) {
        client->backlog_offset += try_send(client, backlog->data + client->backlog_offset,
                                           backlog->size - client->backlog_offset);
    }
    if (client->backlog_offset > backlog->size / 2) {
        buf_shift(backlog, client->backlog_offset);
        client->backlog_offset = 0;
        buf_trim(backlog, 0);
    }
    update_output(client);
}

static void send_bytes(struct host_client *client, struct slice bytes)
{
    const uint64_t taken = client->backlog.size == 0 ? try_send(client, bytes.data, bytes.size) : 0;
    buf_append(&client->backlog, bytes.data + taken, bytes.size - taken);
    update_output(client);
}

/* ---- input ---------------------------------------------------------------------------------------------- */

static unsigned read_size_of(struct host_client *client)
{
    const struct host_io_thread *thread = client->thread;
    if (client->is_finishing) return HOST_READ_CLIENT_SIZE;
    if (client->read_end <= thread->taken_size) client->ahead_size = 0;
    if (client->ahead_size >= HOST_IO_THREAD_AHEAD_SIZE) return 0;
    if (thread->read_size - thread->taken_size < thread->budget_size) return HOST_READ_CLIENT_SIZE;
    return client->ahead_size == 0 ? HOST_READ_LATE_SIZE : 0;
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct host_client *client = handle->data;
    (void)suggested;
    host_io_queue_wake(&client->thread->requests);
    *buffer = uv_buf_init((char *)client->thread->read_buffer, read_size_of(client));
}

static void stall(struct host_client *client)
{
    struct host_io_thread *thread = client->thread;
    list_append(&thread->stalled, &client->stalled);
    update_reading(client);
    if (thread->ack_requested_size >= client->read_end) return;
    thread->ack_requested_size = thread->read_size;
    host_io_queue_write(&thread->event, (struct host_io_message){.kind = HOST_IO_EVENT_WAITS});
}

static void receive(struct host_client *client, struct slice bytes)
{
    const enum host_tls_state state = host_socket_receive(&client->socket, &bytes);
    if (bytes.size > 0) {
        client->thread->read_size += bytes.size;
        client->read_end = client->thread->read_size;
        client->ahead_size += bytes.size;
        send_event(client, HOST_IO_EVENT_BYTES, bytes);
    }
    if (state != HOST_TLS_OPEN) {
        client->is_tls_closed = true;
        send_event(client, state == HOST_TLS_ENDED ? HOST_IO_EVENT_EOF : HOST_IO_EVENT_FAILED,
                   (struct slice){0});
    }
    if (client->socket.is_broken) drop(client);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer)
{
    struct host_client *client = stream->data;
    if (size == UV_ENOBUFS) {
        stall(client);
    } else if (size == UV_EOF) {
        client->is_eof = true;
        update_reading(client);
        if (!client->is_finishing) send_event(client, HOST_IO_EVENT_EOF, (struct slice){0});
        update_output(client);
    } else if (size < 0) {
        drop(client);
    } else if (size > 0 && !client->is_finishing && !client->is_tls_closed) {
        receive(client, slice_of(buffer->base, (uint64_t)size));
    }
}

static void update_reading(struct host_client *client)
{
    uv_stream_t *stream = (uv_stream_t *)&client->socket.tcp;
    const bool is_wanted = !client->is_paused && list_empty(&client->stalled);
    /* After sending the FIN, discard input but keep reading to see the client's FIN. */
    const bool reads = !client->is_eof && (is_wanted || client->socket.is_finishing);
    if (reads == client->is_reading) return;
    client->is_reading = reads;
    (void)(reads ? uv_read_start(stream, on_alloc, on_read) : uv_read_stop(stream));
}

static void handle_ack(struct host_io_thread *thread, uint64_t size)
{
    thread->taken_size = size;
    LIST_EACH(struct host_client, client, &thread->stalled, stalled) {
        if (client->read_end > size) continue; /* not acknowledged yet */
        list_remove(&client->stalled);
        update_reading(client);
    }
}

/* ---- messages from the main thread ---------------------------------------------------------------------- */

static void adopt(struct host_client *client)
{
    struct host_io_thread *thread = client->thread;
    list_append(&thread->clients, &client->all);
    list_init(&client->stalled);
    /* The initialization opens no descriptor, so it cannot fail. */
    CHECK(host_socket_init(&client->socket, &thread->loop, on_written) == 0);
    client->socket.tcp.data = client;
    const int file = host_io_thread_take_socket(client, &client->socket.tls);
    if (uv_tcp_open(&client->socket.tcp, file) == 0) {
        update_reading(client);
        return;
    }
    (void)close(file);
    drop(client);
}

static void stop_loop(struct host_io_thread *thread)
{
    LIST_EACH(struct host_client, client, &thread->clients, all) drop(client);
    (void)uv_poll_stop(&thread->wakeup.poll);
    uv_close((uv_handle_t *)&thread->prepare, NULL);
    uv_close((uv_handle_t *)&thread->check, NULL);
    uv_close((uv_handle_t *)&thread->watchdog_timer, NULL);
    uv_close((uv_handle_t *)&thread->idle, NULL);
}

/* Messages that crossed HOST_IO_EVENT_CLOSED find the client closed. */
static void handle_client_request(struct host_client *client, const struct host_io_message *request)
{
    if (is_closed(client)) return;
    if (request->kind == HOST_IO_REQUEST_SEND) {
        send_bytes(client, request->bytes);
    } else if (request->kind == HOST_IO_REQUEST_PAUSE) {
        client->is_paused = request->number != 0;
        update_reading(client);
    } else if (request->kind == HOST_IO_REQUEST_CORK) {
        host_socket_cork(&client->socket);
    } else if (request->kind == HOST_IO_REQUEST_LIMIT) {
        host_buffers_limit(host_socket_handle(&client->socket), (uint32_t)request->number);
    } else if (request->kind == HOST_IO_REQUEST_FINISH) {
        client->is_finishing = true;
        update_output(client);
    } else if (request->kind == HOST_IO_REQUEST_RETURN) {
        client->is_returning = true;
        update_output(client);
    } else {
        CHECK(request->kind == HOST_IO_REQUEST_DROP);
        client->is_discarded = request->number != 0;
        drop(client);
    }
}

static void send_echo(struct host_io_thread *thread)
{
    host_io_queue_write(&thread->event, (struct host_io_message){.kind = HOST_IO_EVENT_ECHO,
                                                                 .number = host_process_busy_ns()});
}

static void on_check(uv_check_t *check)
{
    struct host_io_thread *thread = check->data;
    post(thread); /* do not delay the input until the writes are done */
    host_io_queue_take(&thread->requests);
    for (struct host_io_message request; host_io_queue_read(&thread->requests, &request);) {
        switch (request.kind) {
        case HOST_IO_REQUEST_ADOPT: adopt(request.about); break;
        case HOST_IO_REQUEST_FORGET: free_client(request.about); break;
        case HOST_IO_REQUEST_ACK: handle_ack(thread, request.number); break;
        case HOST_IO_REQUEST_ECHO: send_echo(thread); break;
        case HOST_IO_REQUEST_END: stop_loop(thread); break;
        default: handle_client_request(request.about, &request);
        }
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------------------ */

/* Only keeps the event loop from sleeping; on_check() does the work. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

static void on_prepare(uv_prepare_t *prepare)
{
    struct host_io_thread *thread = prepare->data;
    post(thread);
    (void)(host_io_queue_sleep(&thread->requests) ? uv_idle_stop(&thread->idle)
                                                  : uv_idle_start(&thread->idle, on_idle));
}

static void work(void *argument)
{
    struct host_io_thread *thread = argument;
    (void)prctl(PR_SET_NAME, "kvnode-io"); /* For top -H and debuggers. */
    host_watchdog_run_loop(&thread->loop, &thread->watchdog_timer);
    host_socket_leave_thread();
}

static void release(struct host_io_thread *thread)
{
    host_wakeup_close(&thread->wakeup);
    (void)uv_run(&thread->loop, UV_RUN_DEFAULT);
    LIST_EACH(struct host_client, client, &thread->clients, all) free_client(client);
    CHECK(uv_loop_close(&thread->loop) == 0);
    host_io_queue_close(&thread->requests);
    host_io_queue_close(&thread->event);
    mem_free(thread->read_buffer);
    resp_parser_close(&thread->parser);
    buf_close(&thread->preparse);
}

int host_io_thread_start(struct host_io_thread *thread, struct host_wakeup *wakeup,
                         uint64_t budget_size)
{
    *thread = (struct host_io_thread){.budget_size = budget_size};
    int code = uv_loop_init(&thread->loop);
    if (code != 0) return code;
    code = host_wakeup_open(&thread->wakeup, &thread->loop);
    if (code != 0) {
        CHECK(uv_loop_close(&thread->loop) == 0);
        return code;
    }
    CHECK(uv_prepare_init(&thread->loop, &thread->prepare) == 0);
    CHECK(uv_timer_init(&thread->loop, &thread->watchdog_timer) == 0);
    CHECK(uv_check_init(&thread->loop, &thread->check) == 0);
    CHECK(uv_idle_init(&thread->loop, &thread->idle) == 0);
    thread->prepare.data = thread->check.data = thread;
    CHECK(uv_prepare_start(&thread->prepare, on_prepare) == 0);
    CHECK(uv_check_start(&thread->check, on_check) == 0);
    host_io_queue_init(&thread->requests, &thread->wakeup);
    host_io_queue_init(&thread->event, wakeup);
    list_init(&thread->clients);
    list_init(&thread->stalled);
    thread->read_buffer = mem_alloc(HOST_READ_CLIENT_SIZE);
    resp_parser_init(&thread->parser);
    code = host_thread_create(&thread->thread, "I/O", HOST_THREAD_STACK_SIZE, work, thread);
    if (code == 0) return 0;
    stop_loop(thread);
    release(thread);
    return code;
}

struct host_client *host_io_thread_adopt(struct host_io_thread *thread, void *owner, int file,
                                         struct host_tls *tls, bool is_paused)
{
    struct host_client *client = mem_alloc(sizeof *client);
    *client = (struct host_client){
        .thread = thread, .owner = owner, .file = file, .tls = tls, .is_paused = is_paused};
    host_io_queue_write(&thread->requests,
                        (struct host_io_message){.kind = HOST_IO_REQUEST_ADOPT, .about = client});
    return client;
}

/* The wakeup is closed here, not by the thread, which may process the last message before the wakeup is signalled. */
void host_io_thread_stop(struct host_io_thread *thread)
{
    host_io_queue_write(&thread->requests, (struct host_io_message){.kind = HOST_IO_REQUEST_END});
    (void)host_io_queue_post(&thread->requests);
    CHECK(uv_thread_join(&thread->thread) == 0);
    release(thread);
}

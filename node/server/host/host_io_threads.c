#include "node/server/host/host_io_threads.h"

#include <fcntl.h>

#include "node/monitoring/health.h"
#include "node/runtime/context.h"
#include "node/server/host/host_connection.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_parallel.h"
#include "node/server/host/host_tsan.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Share of the free budget per loan, so that stalled clients cannot exhaust it. */
#define LOAN_SHARE 16u
#define OWN_SIZE HOST_COPY_CLIENT_SIZE
/* Tail of the offered output that is never accepted on loan. */
#define TAIL_SIZE (OWN_SIZE - HOST_IO_THREAD_REPORT_SIZE)

STATIC_CHECK(HOST_IO_THREAD_REPORT_SIZE < OWN_SIZE, "a blocked client always gets a write report");

static void send_request(const struct host_remote *remote, struct host_io_message message)
{
    message.about = remote->client;
    host_io_queue_write(&remote->handle->thread.requests, message);
}

/* ---- callbacks for the core ----------------------------------------------------------------------------- */

static uint64_t loan_of(const struct host_remote *remote)
{
    const uint64_t unwritten = remote->given_size - remote->written_size;
    return unwritten > OWN_SIZE ? unwritten - OWN_SIZE : 0;
}

static void count(struct host_io_threads *io_threads, struct host_remote *remote,
                  uint64_t given_size, uint64_t written_size)
{
    CHECK(written_size <= given_size);
    io_threads->lent_size -= loan_of(remote);
    remote->given_size = given_size;
    remote->written_size = written_size;
    io_threads->lent_size += loan_of(remote);
}

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t host_io_threads_share(uint64_t size, uint64_t unwritten_size, uint64_t lent_size)
{
    const uint64_t own = OWN_SIZE - min_u64(unwritten_size, OWN_SIZE);
    if (size <= own) return size;
    const uint64_t room = min_u64(HOST_IO_THREADS_WINDOW_SIZE - unwritten_size,
                                  own + (HOST_IO_THREADS_LENT_SIZE - lent_size) / LOAN_SHARE);
    const uint64_t share = min_u64(room, size - min_u64(size, TAIL_SIZE));
    return share > own ? share : own;
}

static uint64_t io_threads_send(void *context, void *pointer, const uint8_t *data, uint64_t size)
{
    struct host_io_threads *io_threads = ((struct host_net *)context)->io_threads;
    struct host_remote *remote = &((struct host_connection *)pointer)->remote;
    if (remote->handle == NULL) return io_threads->local.client_send(context, pointer, data, size);
    const uint64_t taken = remote->is_recalled
                               ? 0
                               : host_io_threads_share(size,
                                                       remote->given_size - remote->written_size,
                                                       io_threads->lent_size);
    remote->is_write_blocked = taken < size;
    if (taken == 0) return 0;
    ((struct host_net *)context)->core->stats.threaded_writes++;
    count(io_threads, remote, remote->given_size + taken, remote->written_size);
    send_request(remote, (struct host_io_message){.kind = HOST_IO_REQUEST_SEND,
                                                  .bytes = slice_of(data, taken)});
    return taken;
}

/* ---- assigning and removing clients --------------------------------------------------------------------- */

void host_io_threads_enter(struct host_io_threads *io_threads, struct host_connection *connection)
{
    connection->remote.is_kept = io_threads->keep_count > 0;
    if (connection->remote.is_kept) {
        io_threads->keep_count--;
    } else {
        list_append(&io_threads->pending, &connection->remote.all);
    }
}

/* libuv can neither move a handle to another loop nor close it without its descriptor, so the I/O thread gets a
 * duplicate. If no descriptor is available, the client stays on the main thread. */
static void assign_client(struct host_io_threads *io_threads, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    struct host_tls *tls = connection->socket.tls;
    const int file = host_socket_handle(&connection->socket);
    remote->file = host_tsan_fresh(fcntl(file, F_DUPFD_CLOEXEC, 0));
    if (remote->file < 0) return;
    remote->handle = io_threads->handles;
    for (uint32_t i = 1; i < io_threads->count; i++) {
        struct host_io_handle *handle = &io_threads->handles[i];
        if (handle->client_count < remote->handle->client_count) remote->handle = handle;
    }
    remote->handle->client_count++;
    list_append(&io_threads->assigned, &remote->all);
    host_connection_detach(connection);
    remote->client = host_io_thread_adopt(&remote->handle->thread, connection, remote->file, tls,
                                          connection->is_paused);
}

void host_io_threads_defer(struct host_io_threads *io_threads, struct host_connection *connection)
{
    if (connection->remote.is_kept) return;
    connection->remote.deferred_ms = uv_now(io_threads->net->loop);
    list_append(&io_threads->deferred, &connection->remote.all);
}

static void assign_pending(struct host_io_threads *io_threads)
{
    const uint64_t now_ms = uv_now(io_threads->net->loop);
    LIST_EACH(struct host_remote, remote, &io_threads->deferred, all) {
        if (now_ms - remote->deferred_ms < HOST_IO_THREADS_DEFER_MS) break;
        list_remove(&remote->all);
        list_append(&io_threads->pending, &remote->all);
    }
    LIST_EACH(struct host_connection, connection, &io_threads->pending, remote.all) {
        if (host_socket_is_writing(&connection->socket)) continue; /* retry after the write */
        list_remove(&connection->remote.all);
        if (connection->session == NULL || connection->socket.is_broken) continue;
        assign_client(io_threads, connection);
    }
}

void host_io_threads_request(struct host_connection *connection, enum host_io_request kind,
                             uint64_t number)
{
    send_request(&connection->remote, (struct host_io_message){.kind = kind, .number = number});
}

void host_io_threads_recall(struct host_connection *connection)
{
    if (connection->remote.is_recalled) return;
    connection->remote.is_recalled = true;
    host_io_threads_request(connection, HOST_IO_REQUEST_RETURN, 0);
}

void host_io_threads_drop(struct host_io_threads *io_threads, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    if (remote->handle == NULL) {
        list_remove(&remote->all);
        io_threads->keep_count += remote->is_kept;
        return;
    }
    io_threads->dropped_count++;
    send_request(remote, (struct host_io_message){.kind = HOST_IO_REQUEST_DROP,
                                                  .number = connection->is_discarded});
}

static void unassign(struct host_io_threads *io_threads, struct host_remote *remote)
{
    count(io_threads, remote, 0, 0); /* The next I/O thread counts from the start. */
    remote->handle->client_count--;
    list_remove(&remote->all);
}

/* Call when the I/O thread has closed the client and the main thread has dropped it. */
static void release_client(struct host_io_threads *io_threads, struct host_connection *connection)
{
    unassign(io_threads, &connection->remote);
    io_threads->dropped_count--;
    host_connection_release(connection);
}

/* ---- messages ------------------------------------------------------------------------------------------- */

static void handle_closed(struct host_io_threads *io_threads, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    struct host_tls *tls = NULL;
    const int file = connection->is_dropped ? -1 : host_io_thread_take_socket(remote->client, &tls);
    if (file < 0) host_connection_abort(connection);
    send_request(remote, (struct host_io_message){.kind = HOST_IO_REQUEST_FORGET});
    if (file < 0) {
        release_client(io_threads, connection);
        return;
    }
    const bool was_blocked = remote->is_write_blocked;
    unassign(io_threads, remote);
    remote->handle = NULL;
    remote->is_recalled = remote->is_write_blocked = false;
    host_io_threads_defer(io_threads, connection);
    host_connection_attach(connection, file, tls);
    if (was_blocked && connection->session != NULL)
        core_client_writable(io_threads->net->core, connection->session);
}

static void handle_event(struct host_io_threads *io_threads, const struct host_io_message *message)
{
    struct core *core = io_threads->net->core;
    struct host_connection *connection = message->about;
    struct host_remote *remote = &connection->remote;
    if (message->kind == HOST_IO_EVENT_CLOSED) {
        handle_closed(io_threads, connection);
        return;
    }
    if (message->kind == HOST_IO_EVENT_KEPT) remote->is_recalled = false;
    const bool has_room = message->number > remote->written_size ||
                          message->kind == HOST_IO_EVENT_KEPT;
    count(io_threads, remote, remote->given_size, message->number);
    if (has_room && remote->is_write_blocked && connection->session != NULL) {
        remote->is_write_blocked = false;
        core_client_writable(core, connection->session);
    }
    if (connection->session == NULL) return;
    if (message->kind == HOST_IO_EVENT_BYTES) {
        core->stats.threaded_reads++;
        core_client_commands(core, connection->session, message->bytes, message->note);
    } else if (message->kind == HOST_IO_EVENT_EOF) {
        connection->is_eof = true;
        core_client_eof(core, connection->session);
    } else if (message->kind == HOST_IO_EVENT_FAILED) {
        host_connection_fail(connection);
    }
}

static COLD void request_echoes(struct host_io_threads *io_threads)
{
    for (uint32_t i = 0; i < io_threads->count; i++) {
        struct host_io_handle *handle = &io_threads->handles[i];
        if (handle->echo_ns != 0) {
            health_note_io_delay(io_threads->net->core, (uv_hrtime() - handle->echo_ns) / 1000);
            continue;
        }
        handle->echo_ns = uv_hrtime();
        host_io_queue_write(&handle->thread.requests,
                            (struct host_io_message){.kind = HOST_IO_REQUEST_ECHO});
    }
}

/* An echo waits for the current iteration, which for thousands of clients may be half of a second's work. */
static COLD void handle_echo(struct core *core, struct host_io_handle *handle, uint64_t busy_ns)
{
    const uint64_t delay_ns = uv_hrtime() - handle->echo_ns;
    const uint64_t work_ns = (busy_ns - handle->busy_ns) / 2;
    if (delay_ns > work_ns) health_note_io_delay(core, (delay_ns - work_ns) / 1000);
    handle->echo_ns = 0;
    handle->busy_ns = busy_ns;
}

void host_io_threads_take(struct host_io_threads *io_threads)
{
    for (struct host_io_handle *handle = io_threads->handles;
         handle < io_threads->handles + io_threads->count; handle++) {
        host_io_queue_take(&handle->thread.event);
        for (struct host_io_message message; host_io_queue_read(&handle->thread.event, &message);) {
            handle->taken_size += message.bytes.size;
            if (message.about != NULL) {
                handle_event(io_threads, &message);
            } else if (message.kind == HOST_IO_EVENT_WAITS) {
                handle->is_waiting = true;
            } else {
                handle_echo(io_threads->net->core, handle, message.number);
            }
        }
    }
}

/* The acknowledgement goes last, so that a client is paused before it could be read again. An acknowledgement alone
 * wakes only a thread that waits for it. */
static void post(struct host_io_handle *handle)
{
    struct host_io_queue *requests = &handle->thread.requests;
    if (requests->written.size == 0 && !handle->is_waiting) return;
    if (handle->acked_size != handle->taken_size) {
        host_io_queue_write(requests, (struct host_io_message){.kind = HOST_IO_REQUEST_ACK,
                                                               .number = handle->taken_size});
    }
    handle->acked_size = handle->taken_size;
    handle->is_waiting = false;
    (void)host_io_queue_post(requests);
}

/* Only keeps the event loop from sleeping, so that another iteration follows. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

bool host_io_threads_is_behind(const struct host_io_threads *io_threads)
{
    return io_threads != NULL && io_threads->dropped_count > io_threads->net->closing_max / 4;
}

void host_io_threads_post(struct host_io_threads *io_threads)
{
    struct host_net *net = io_threads->net;
    assign_pending(io_threads);
    if (net->core != NULL && health_take_io_probe(net->core)) request_echoes(io_threads);
    for (enum host_port port_kind = 0;
         host_io_threads_is_behind(io_threads) && port_kind < HOST_PORT_COUNT; port_kind++) {
        if (port_kind != HOST_PORT_LINK) net->listeners[port_kind].budget = 0;
    }
    for (uint32_t i = 0; i < io_threads->count; i++) post(&io_threads->handles[i]);
    bool sleeps = !uv_is_active((const uv_handle_t *)io_threads->busy);
    for (uint32_t i = 0; sleeps && i < io_threads->count; i++) {
        sleeps = host_io_queue_sleep(&io_threads->handles[i].thread.event);
    }
    (void)(sleeps ? uv_idle_stop(&io_threads->idle) : uv_idle_start(&io_threads->idle, on_idle));
}

/* ---- lifecycle ------------------------------------------------------------------------------------------ */

/* Half of the CPUs are left for the disk threads and the kernel. */
uint32_t host_io_threads_auto(uint32_t cpu_count)
{
    return cpu_count <= 3 ? 1 : (uint32_t)min_u64(cpu_count / 2 + 1, HOST_IO_THREADS_AUTO_MAX);
}

static void start_threads(struct host_io_threads *io_threads, uint32_t wanted, uint64_t count_max)
{
    int code = host_wakeup_open(&io_threads->wakeup, io_threads->net->loop);
    if (code == 0) io_threads->handles = mem_zero(wanted * sizeof *io_threads->handles);
    while (code == 0 && io_threads->count < wanted) {
        struct host_io_thread *thread = &io_threads->handles[io_threads->count].thread;
        code = io_threads->count < count_max
                   ? host_io_thread_start(thread, &io_threads->wakeup, HOST_TURN_SIZE / wanted)
                   : UV_EMFILE;
        if (code == 0) io_threads->count++;
    }
    if (code == 0) return;
    host_log_printf(2, "threads_capped",
                    "io-threads is %u instead of %u: %s (raise the limits of processes and of open "
                    "files, or lower io-threads)",
                    io_threads->count + 1, wanted + 1, uv_strerror(code));
}

void host_io_threads_start(struct host_io_threads *io_threads, struct host_net *net,
                           const uv_idle_t *busy, uint64_t file_limit)
{
    uint32_t threads = (uint32_t)net->config->io_threads;
    *io_threads = (struct host_io_threads){.net = net, .local = net->net, .busy = busy};
    const uint64_t count_max = file_limit / HOST_IO_THREADS_FILES_EACH;
    list_init(&io_threads->deferred);
    list_init(&io_threads->pending);
    list_init(&io_threads->assigned);
    if (threads == 0) {
        threads = host_io_threads_auto(host_parallel_usable_cpus());
        threads = (uint32_t)min_u64(threads, count_max + 1);
        io_threads->keep_count = HOST_IO_THREADS_KEPT_MAX;
    }
    if (threads > 1) start_threads(io_threads, threads - 1, count_max);
    net->config->io_threads = io_threads->count + 1;
    if (io_threads->count == 0) return;
    net->io_threads = io_threads;
    net->net.client_send = io_threads_send;
    CHECK(uv_idle_init(net->loop, &io_threads->idle) == 0);
}

void host_io_threads_stop(struct host_io_threads *io_threads)
{
    if (io_threads->handles == NULL) return;
    LIST_EACH(struct host_connection, connection, &io_threads->assigned, remote.all) {
        host_connection_drop(connection);
        release_client(io_threads, connection);
    }
    for (uint32_t i = 0; i < io_threads->count; i++)
        host_io_thread_stop(&io_threads->handles[i].thread);
    mem_free(io_threads->handles);
    io_threads->handles = NULL;
    host_wakeup_close(&io_threads->wakeup);
    if (io_threads->count == 0) return;
    uv_close((uv_handle_t *)&io_threads->idle, NULL);
    io_threads->count = 0;
}

#include "node/server/host/host_buffers.h"

#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "node/runtime/context.h"
#include "node/server/host/host_connection.h"

#define BUDGET_SHARE 16u  /* Of the memory limit, for all sockets, */
#define SOCKET_SHARE 256u /* and for the unsent bytes of one while that budget lasts. */
#define KERNEL_DEFAULT_SIZE (4u * MIB) /* The usual maximum of tcp_wmem. */
#define SOCKET_SIZE_MAX                                                                            \
    (16u * MIB) /* More than the usual maxima of tcp_wmem and tcp_rmem together. */
#define SWEEP_MS 20u
#define SWEEP_COUNT_RELAXED 4u
#define SWEEP_COUNT 64u
#define SWEEP_COUNT_TIGHT 1024u
#define TRAFFIC_SIZE (16u * KIB) /* One more socket is measured for this many bytes. */
#define ORPHAN_MS 60000u
#define RECEIVE_BUFFER_LOCK 2 /* SOCK_RCVBUF_LOCK */

/* The unsent bytes of the sockets that were closed in this period of ORPHAN_MS, and in the previous one. They can no
 * longer be measured. */
static _Atomic uint64_t orphan_size, older_orphan_size;
static _Atomic uint64_t orphan_size_max = UINT64_MAX;

/* A kernel that lacks one of the options below still serves its clients, so failures are ignored. */

uint64_t host_buffers_measure(int file)
{
    uint32_t info[SK_MEMINFO_VARS] = {0};
    socklen_t size = sizeof info;
    (void)getsockopt(file, SOL_SOCKET, SO_MEMINFO, info, &size);
    return (uint64_t)info[SK_MEMINFO_RMEM_ALLOC] + info[SK_MEMINFO_WMEM_QUEUED];
}

uint64_t host_buffers_unread(int file)
{
    int size = 0;
    return ioctl(file, SIOCINQ, &size) == 0 ? (uint64_t)size : 0;
}

void host_buffers_limit(int file, uint32_t unsent_max)
{
    (void)setsockopt(file, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_max, sizeof unsent_max);
#ifdef SO_BUF_LOCK
    /* Unlike SO_RCVBUF, this can be undone, and drops nothing that the window has already allowed. */
    const int locks = unsent_max == HOST_BUFFERS_TIGHT_SIZE ? RECEIVE_BUFFER_LOCK : 0;
    (void)setsockopt(file, SOL_SOCKET, SO_BUF_LOCK, &locks, sizeof locks);
#endif
}

void host_buffers_abandon(int file, bool resets)
{
    int unsent = 0;
    if (!resets && (ioctl(file, SIOCOUTQNSD, &unsent) != 0 || unsent <= 1))
        return; /* A FIN is 1. */
    if (resets || orphan_size + older_orphan_size + (uint64_t)unsent > orphan_size_max) {
        const struct linger linger = {.l_onoff = 1};
        (void)setsockopt(file, SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
        return;
    }
    orphan_size += (uint64_t)unsent;
    (void)setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &(unsigned){ORPHAN_MS}, sizeof(unsigned));
}

/* ---- the main thread ------------------------------------------------------------------------- */

/* An I/O thread may just have closed its descriptor, whose number another socket then gets. That is harmless for a
 * measurement, but only the thread itself may set options. */
static void update_limit(struct host_connection *connection)
{
    const uint32_t unsent_max = connection->net->buffers.unsent_max;
    if (connection->buffers.unsent_max == unsent_max) return;
    connection->buffers.unsent_max = unsent_max;
    if (connection->remote.handle != NULL) {
        host_io_threads_request(connection, HOST_IO_REQUEST_LIMIT, unsent_max);
    } else {
        host_buffers_limit(host_socket_handle(&connection->socket), unsent_max);
    }
}

void host_buffers_add(struct host_connection *connection)
{
    struct host_buffers *buffers = &connection->net->buffers;
    list_append(&buffers->entries, &connection->buffers.all);
    buffers->count++;
    update_limit(connection);
}

void host_buffers_remove(struct host_connection *connection)
{
    struct host_buffers *buffers = &connection->net->buffers;
    if (list_empty(&connection->buffers.all)) return;
    list_remove(&connection->buffers.all);
    buffers->count--;
    buffers->size -= connection->buffers.size;
}

static void measure_next(struct host_buffers *buffers)
{
    struct host_connection *connection = LIST_ITEM(buffers->entries.next, struct host_connection,
                                                   buffers.all);
    buffers->size -= connection->buffers.size;
    connection->buffers.size = (uint32_t)host_buffers_measure(host_connection_file(connection));
    buffers->size += connection->buffers.size;
    update_limit(connection);
    list_remove(&connection->buffers.all);
    list_append(&buffers->entries, &connection->buffers.all);
}

static uint32_t unsent_max_of(const struct host_buffers *buffers, uint64_t memory_size)
{
    const bool is_tight = buffers->unsent_max == HOST_BUFFERS_TIGHT_SIZE;
    if (buffers->size > memory_size / BUDGET_SHARE / (is_tight ? 2 : 1))
        return HOST_BUFFERS_TIGHT_SIZE;
    const uint64_t size = memory_size / SOCKET_SHARE;
    return size < KERNEL_DEFAULT_SIZE ? (uint32_t)size : 0;
}

static NOINLINE void sweep(struct host_net *net, uint64_t traffic_size, uint64_t now_ms)
{
    struct host_buffers *buffers = &net->buffers;
    const uint64_t memory_size = net->config->memory_size;
    const bool is_tight = buffers->unsent_max == HOST_BUFFERS_TIGHT_SIZE;
    /* So few sockets cannot exhaust the budget, however fast they fill. */
    const bool is_relaxed = buffers->size + (uint64_t)buffers->count * SOCKET_SIZE_MAX <
                            memory_size / BUDGET_SHARE;
    uint64_t count = is_relaxed ? 0 : (traffic_size - buffers->sweep_traffic_size) / TRAFFIC_SIZE;
    if (now_ms >= buffers->sweep_ms) {
        count += is_relaxed ? SWEEP_COUNT_RELAXED : is_tight ? SWEEP_COUNT_TIGHT : SWEEP_COUNT;
        buffers->sweep_ms = now_ms + SWEEP_MS;
    }
    buffers->sweep_traffic_size = traffic_size;
    for (uint32_t i = 0; i < count && i < buffers->count; i++) measure_next(buffers);
    buffers->unsent_max = unsent_max_of(buffers, memory_size);
    orphan_size_max = memory_size / BUDGET_SHARE / 2;
    if (now_ms < buffers->orphan_ms) return;
    buffers->orphan_ms = now_ms + ORPHAN_MS;
    older_orphan_size = atomic_exchange(&orphan_size, 0);
}

uint64_t host_buffers_sweep(struct host_net *net, uint64_t now_ms)
{
    struct host_buffers *buffers = &net->buffers;
    const uint64_t traffic_size = net->core->stats.bytes_in_total +
                                  net->core->stats.bytes_out_total;
    /* The difference wraps around when the statistics are reset, which only causes one full sweep. */
    if (now_ms >= buffers->sweep_ms || traffic_size - buffers->sweep_traffic_size >= MIB)
        sweep(net, traffic_size, now_ms);
    return buffers->size + orphan_size + older_orphan_size;
}

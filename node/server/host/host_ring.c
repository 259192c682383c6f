#include "node/server/host/host_ring.h"

#include <errno.h>
#include <poll.h>

#include <liburing.h>

#include "node/server/host/host_seccomp.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Runs a no-op on a kernel thread, to exercise every system call that the ring needs. Returns 0 or an errno. */
static int self_test(struct io_uring *ring)
{
    if ((ring->features & IORING_FEAT_NATIVE_WORKERS) == 0) return ENOSYS;
    struct io_uring_sqe *entry = io_uring_get_sqe(ring);
    io_uring_prep_nop(entry);
    io_uring_sqe_set_flags(entry, IOSQE_ASYNC);
    const int count = io_uring_submit(ring);
    if (count != 1) return count < 0 ? -count : EAGAIN;
    host_ring_wait(ring);
    return -host_ring_reap(ring);
}

/* Returns 0 or an errno. */
static int set_up(struct io_uring *ring, uint32_t entries)
{
    /* The kernel need not interrupt the main thread for completion work. Before Linux 5.19 it does. */
    int code = -io_uring_queue_init(entries, ring, IORING_SETUP_COOP_TASKRUN);
    if (code == EINVAL) code = -io_uring_queue_init(entries, ring, 0);
    if (code != 0) return code;
    code = self_test(ring);
    if (code != 0) io_uring_queue_exit(ring);
    return code;
}

static void probe_setup(void)
{
    struct io_uring ring;
    (void)set_up(&ring, 1);
}

struct io_uring *host_ring_create(uint32_t entries)
{
    static _Atomic bool is_allowed; /* The probe forks, which would stall a node that has data. */
    struct io_uring *ring = mem_zero(sizeof *ring);
    if (!is_allowed) is_allowed = host_seccomp_survives(probe_setup);
    const int code = is_allowed ? set_up(ring, entries) : EPERM;
    if (code == 0) return ring;
    mem_free(ring);
    errno = code;
    return NULL;
}

void host_ring_destroy(struct io_uring *ring)
{
    io_uring_queue_exit(ring);
    mem_free(ring);
}

bool host_ring_is_complete(const struct io_uring *ring)
{
    return __atomic_load_n(ring->cq.ktail, __ATOMIC_ACQUIRE) !=
           __atomic_load_n(ring->cq.khead, __ATOMIC_RELAXED);
}

void host_ring_wait(const struct io_uring *ring)
{
    struct pollfd readable = {.fd = ring->ring_fd, .events = POLLIN};
    while (!host_ring_is_complete(ring)) (void)poll(&readable, 1, -1);
}

int32_t host_ring_reap(struct io_uring *ring)
{
    struct io_uring_cqe *entry = NULL;
    CHECK(io_uring_peek_cqe(ring, &entry) == 0);
    const int32_t result = entry->res;
    io_uring_cqe_seen(ring, entry);
    return result;
}

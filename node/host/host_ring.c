#include "node/host/host_ring.h"

#include <errno.h>
#include <poll.h>
#include <sys/uio.h>
#include <sys/vfs.h>

#include <liburing.h>
#include <linux/magic.h>

#include "node/host/host_seccomp.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Runs a no-op on a kernel thread, to exercise every system call that a write needs. Returns 0 or an errno. */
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

bool host_ring_syncs(int folder)
{
    struct statfs status;
    if (fstatfs(folder, &status) != 0) return false;
    const uint32_t type = (uint32_t)status.f_type;
    return type == EXT4_SUPER_MAGIC || type == XFS_SUPER_MAGIC || type == BTRFS_SUPER_MAGIC ||
           type == OVERLAYFS_SUPER_MAGIC || type == TMPFS_MAGIC;
}

struct io_uring *host_ring_create(uint32_t entries)
{
    struct io_uring *ring = mem_zero(sizeof *ring);
    const int code = host_seccomp_survives(probe_setup) ? set_up(ring, entries) : EPERM;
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

int host_ring_handle(const struct io_uring *ring)
{
    return ring->ring_fd;
}

bool host_ring_write(struct io_uring *ring, int handle, uint64_t offset, struct slice data)
{
    struct io_uring_sqe *entry = io_uring_get_sqe(ring);
    CHECK(entry != NULL);
    CHECK(data.size <= INT32_MAX);
    io_uring_prep_write(entry, handle, data.data, (unsigned)data.size, offset);
    entry->rw_flags = RWF_DSYNC;
    io_uring_sqe_set_flags(entry, IOSQE_ASYNC);
    /* An entry that the kernel rejected stays in the ring and would be submitted with the next one. */
    return io_uring_submit(ring) == 1;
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

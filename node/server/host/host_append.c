#include "node/server/host/host_append.h"

#include <fcntl.h>
#include <sys/vfs.h>

#include <linux/magic.h>

#include "node/server/host/host_congestion.h"
#include "node/server/host/host_scheduler.h"
#include "storage/base/check.h"

#define BREAK_EVEN_PER_US 150u /* Of latency: two writes, at a bandwidth of 75 MB/s. */

bool host_append_should_prezero(int folder)
{
    struct statfs status;
    if (fstatfs(folder, &status) != 0) return false;
    return status.f_type == EXT4_SUPER_MAGIC || status.f_type == XFS_SUPER_MAGIC;
}

struct slice host_append_zeros(uint64_t size)
{
    static uint8_t zeros[HOST_CONGESTION_PIECE_SIZE]; /* Never written, so it takes no memory. */
    CHECK(size <= sizeof zeros);
    return slice_of(zeros, size);
}

void host_append_evict_zeros(int handle, uint64_t offset, uint64_t size)
{
    (void)posix_fadvise(handle, (off_t)offset, (off_t)size, POSIX_FADV_DONTNEED); /* Best effort. */
}

uint64_t host_append_break_even_size(void)
{
    return BREAK_EVEN_PER_US * host_scheduler_stats()->baseline_us;
}

/* A wrong guess about earlier writes only costs time. */
uint64_t host_append_plan(struct host_append *append, const struct disk_op *op, uint64_t zeros_end)
{
    if (!append->is_prewriting || op->unused == 0) return 0;
    CHECK(op->kind == DISK_WRITE);
    CHECK(op->sync);
    const uint64_t end = op->offset + op->data.size;
    if (op->offset != append->next_offset) append->zeros_end = zeros_end; /* a different file */
    append->next_offset = end;
    append->mean_size = (7 * append->mean_size + op->data.size) / 8;
    if (end < append->zeros_end) return 0;

    /* With a high latency, the zeros pay off with one more small group, so there is no need to wait for the mean. */
    const bool is_cheap = op->data.size <= HOST_APPEND_MEAN_SIZE &&
                          HOST_APPEND_ZEROS_SIZE <= host_append_break_even_size();
    if (append->mean_size > HOST_APPEND_MEAN_SIZE && !is_cheap) return 0;
    const uint64_t size = op->unused < HOST_APPEND_ZEROS_SIZE ? op->unused : HOST_APPEND_ZEROS_SIZE;
    append->zeros_end = end + size;
    return size;
}

void host_append_init(struct host_append *append, bool is_prewriting)
{
    /* The few groups written at startup do not predict the workload. */
    *append = (struct host_append){.is_prewriting = is_prewriting,
                                   .mean_size = 4 * (uint64_t)HOST_APPEND_MEAN_SIZE};
}

#include "node/server/host/host_spare.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_append.h"
#include "node/server/host/host_congestion.h"
#include "node/server/host/host_tsan.h"
#include "node/server/host/host_write.h"
#include "storage/base/check.h"

#define PROBE_INTERVAL_NS 250000000u
#define STEP_SIZE (1u * MIB)
#define MEAN_SIZE_MAX (256u * KIB)

void host_spare_init(struct host_spare *spare, struct host_files *files, struct host_lanes *lanes)
{
    *spare = (struct host_spare){.files = files, .lanes = lanes, .file = -1, .handle = -1};
    CHECK(pthread_mutex_init(&spare->mutex, NULL) == 0);
}

void host_spare_close(struct host_spare *spare)
{
    CHECK(spare->handle < 0);
    (void)pthread_mutex_destroy(&spare->mutex);
}

void host_spare_adopt(struct host_spare *spare, const struct disk_op *create)
{
    CHECK(create->data.size + create->unused <= create->size);
    const uint64_t inode = host_files_inode(spare->files, create->file);
    (void)pthread_mutex_lock(&spare->mutex);
    spare->inode = inode;
    spare->zeros_end = create->data.size;
    spare->end = create->data.size + create->unused;
    spare->file = create->file;
    (void)pthread_mutex_unlock(&spare->mutex);
}

uint64_t host_spare_claim(struct host_spare *spare, disk_file file)
{
    /* The inode also identifies the file after it was closed and opened again. */
    const uint64_t inode = host_files_inode(spare->files, file);
    uint64_t zeros_end = 0;
    if (inode != spare->inode) return 0;

    (void)pthread_mutex_lock(&spare->mutex);
    if (inode == spare->inode) {
        if (file == spare->file) zeros_end = spare->zeros_end;
        spare->file = -1;
        spare->inode = 0;
    }
    (void)pthread_mutex_unlock(&spare->mutex);
    return zeros_end;
}

void host_spare_forget(struct host_spare *spare, disk_file file)
{
    (void)atomic_compare_exchange_strong(&spare->file, &file, -1);
}

/* ---- on the bulk lane ------------------------------------------------------------------------ */

/* The caller holds the mutex. False: nothing more is to be written to the file @inode. */
static bool write_piece(struct host_spare *spare, uint64_t inode, uint64_t size)
{
    if (spare->inode != inode || spare->file < 0 || spare->zeros_end == spare->end) return false;
    const uint64_t offset = spare->zeros_end;
    if (size > spare->end - offset) size = spare->end - offset;

    enum err err = host_write_cached(spare->handle, offset, host_append_zeros(size));
    if (err == OK) err = host_write_back(spare->handle, offset, size);
    host_append_evict_zeros(spare->handle, offset, size);
    if (err != OK) {
        spare->error = err;
        return false;
    }
    spare->zeros_end += size;
    return spare->zeros_end < spare->end;
}

static bool write_zeros(struct disk_op *op)
{
    struct host_spare *spare = op->owner;
    struct stat status;
    bool has_more = fstat(spare->handle, &status) == 0;
    for (uint64_t done = 0; has_more && done < op->size;) {
        const uint64_t size = host_scheduler_begin_request(HOST_CONGESTION_PIECE_SIZE);
        (void)pthread_mutex_lock(&spare->mutex);
        has_more = write_piece(spare, status.st_ino, size);
        (void)pthread_mutex_unlock(&spare->mutex);
        host_scheduler_end_request();
        done += size;
    }
    (void)close(spare->handle);
    return false;
}

/* ---- on the event loop ----------------------------------------------------------------------- */

static void zeros_done(struct disk_op *op)
{
    struct host_spare *spare = op->owner;
    spare->handle = -1;
}

static void probe_done(struct disk_op *op)
{
    struct host_spare *spare = op->owner;
    spare->probe_ns = uv_hrtime() + PROBE_INTERVAL_NS;
}

/* A node that only writes would not know its device's latency. */
static void refresh_baseline(struct host_spare *spare)
{
    if (uv_hrtime() < spare->probe_ns) return;
    spare->probe_ns = UINT64_MAX;
    spare->probe = (struct disk_op){.kind = DISK_READ,
                                    .lane = DISK_LANE_READ,
                                    .file = -1,
                                    .name = IDENTITY_FILE,
                                    .is_probe = true,
                                    .done = probe_done,
                                    .owner = spare};
    host_lanes_submit(spare->lanes, &spare->probe);
}

/* The zeros advance 1.5 times as fast as the log, and are complete when an eighth of its segment is left. So a node
 * that writes little zeroes nothing. */
static uint64_t due_size(const struct host_spare *spare, uint64_t unused)
{
    const uint64_t end = spare->end;
    const uint64_t covered = spare->zeros_end + (unused > end / 8 ? (unused - end / 8) * 3 / 2 : 0);
    return end > covered ? end - covered : 0;
}

void host_spare_advance(struct host_spare *spare, uint64_t unused, uint64_t group_size)
{
    const disk_file file = spare->file;
    const uint64_t size = due_size(spare, unused);
    if (file < 0 || spare->handle >= 0 || size == 0 || group_size > MEAN_SIZE_MAX) return;
    if (group_size > HOST_APPEND_MEAN_SIZE) {
        refresh_baseline(spare);
        if (group_size > host_append_break_even_size()) return;
    }

    enum err err = OK;
    const int handle = host_files_acquire(spare->files, file, true, &err);
    if (handle < 0) return;
    spare->handle = host_tsan_fresh(fcntl(handle, F_DUPFD_CLOEXEC, 0));
    host_files_release(spare->files, file);
    if (spare->handle < 0) return;

    spare->op = (struct disk_op){.kind = DISK_WRITE,
                                 .lane = DISK_LANE_BULK,
                                 .size = size < STEP_SIZE ? size : STEP_SIZE,
                                 .prepare = write_zeros,
                                 .done = zeros_done,
                                 .owner = spare};
    host_lanes_submit(spare->lanes, &spare->op);
}

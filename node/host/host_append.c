#include "node/host/host_append.h"

#include <errno.h>
#include <sys/vfs.h>

#include <linux/magic.h>

#include "storage/base/check.h"

/* A write that completes during an event loop iteration counts as completed at most this long after its start. */
#define COMPLETION_SLACK_MS 2u

/* ---- prewriting zeros ----------------------------------------------------------------------------------- */

bool host_append_should_prewrite(int folder)
{
    struct statfs status;
    if (fstatfs(folder, &status) != 0) return false;
    return status.f_type == EXT4_SUPER_MAGIC || status.f_type == XFS_SUPER_MAGIC;
}

struct slice host_append_zero(const struct disk_op *op)
{
    static uint8_t zeros[HOST_APPEND_ZEROS_SIZE]; /* Never written, so it takes no memory. */
    CHECK(op->zeros <= sizeof zeros);
    CHECK(op->zeros <= op->unused);
    return slice_of(zeros, op->zeros);
}

/* Returns how many zeros to write with @op. A wrong guess about earlier writes only costs time. */
static uint64_t plan_zeros(struct host_append *append, const struct disk_op *op)
{
    if (!append->is_prewriting || op->unused == 0) return 0;
    const uint64_t end = op->offset + op->data.size;
    if (op->offset != append->next_offset) append->zeros_end = 0; /* a different file */
    append->next_offset = end;
    append->mean_size = (7 * append->mean_size + op->data.size) / 8;
    if (end < append->zeros_end || append->mean_size > HOST_APPEND_MEAN_SIZE) return 0;
    const uint64_t size = op->unused < HOST_APPEND_ZEROS_SIZE ? op->unused : HOST_APPEND_ZEROS_SIZE;
    append->zeros_end = end + size;
    return size;
}

/* ---- io_uring ------------------------------------------------------------------------------------------- */

/* The ring syncs only the bytes that it writes. That suffices if the submitter declares all earlier bytes synced. */
static bool can_use_ring(const struct disk_op *op)
{
    return op->unused > 0 && op->zeros == 0 && op->data.size <= HOST_APPEND_SMALL_SIZE;
}

/* Returns false if the lane's thread must perform the write. */
static bool ring_begin(struct host_append *append, struct disk_op *op)
{
    enum err err;
    if (append->ring == NULL || append->is_ring_disabled || !can_use_ring(op)) return false;
    if (append->lanes->list[DISK_LANE_LOG].open_count > 0) return false;
    const int handle = host_files_acquire(append->files, op->file, true, &err);
    if (handle < 0) return false;
    append->started_ns = uv_hrtime();
    append->ended_ns = 0;
    if (!host_ring_write(append->ring, handle, op->offset, op->data)) {
        host_files_release(append->files, op->file);
        append->is_ring_disabled = true;
        return false;
    }
    host_watchdog_begin(append->lanes->watch, HOST_WATCHDOG_RING, "a write of the log");
    append->in_flight = op;
    return true;
}

/* True for a short write or a missing kernel thread, which are not disk failures. The lane's thread retries the
 * whole write and reports any real error. */
static bool is_unfinished(const struct disk_op *op, int32_t result)
{
    if (result >= 0) return (uint64_t)result < op->data.size;
    return result == -EINTR || result == -EAGAIN || result == -ECANCELED || result == -EOPNOTSUPP;
}

/* Consumes the ring's pending result. Returns the operation if it was reported. */
static const struct disk_op *ring_end(struct host_append *append)
{
    struct disk_op *op = append->in_flight;
    host_watchdog_end(append->lanes->watch, HOST_WATCHDOG_RING);
    const int32_t result = host_ring_reap(append->ring);
    const uint64_t ended_ns = append->ended_ns != 0 ? append->ended_ns : uv_hrtime();
    const bool needs_retry = is_unfinished(op, result);
    host_files_release(append->files, op->file);
    append->in_flight = NULL;
    if (needs_retry) host_lanes_submit(append->lanes, op);
    while (append->held.first != NULL) {
        host_lanes_submit(append->lanes, host_lanes_dequeue(&append->held));
    }
    if (needs_retry) return NULL;
    append->ring_count++;
    op->result = result < 0 ? err_of_errno(-result) : OK;
    op->elapsed_us = (ended_ns - append->started_ns) / 1000;
    op->sync_us = op->elapsed_us;
    op->done(op);
    return op;
}

static const struct disk_op *ring_wait(struct host_append *append)
{
    host_watchdog_begin(append->lanes->watch, HOST_WATCHDOG_LOOP,
                        "an operation that blocks the main thread");
    host_ring_wait(append->ring);
    host_watchdog_end(append->lanes->watch, HOST_WATCHDOG_LOOP);
    host_lanes_wake(append->lanes); /* an event loop iteration must follow each completion */
    return ring_end(append);
}

static void on_ring(uv_poll_t *poll, int status, int events)
{
    struct host_append *append = poll->data;
    (void)events;
    CHECK(status == 0);
    if (host_ring_is_complete(append->ring)) (void)ring_end(append);
}

static bool is_ring_complete(const void *ring)
{
    return host_ring_is_complete(ring);
}

/* ---- the lane ------------------------------------------------------------------------------------------- */

void host_append_start(struct host_append *append, struct host_lanes *lanes,
                       struct host_files *files, struct io_uring *ring, bool is_prewriting)
{
    *append = (struct host_append){
        .lanes = lanes,
        .files = files,
        .is_prewriting = is_prewriting,
        /* The few groups written at startup do not predict the workload. */
        .mean_size = 4 * (uint64_t)HOST_APPEND_MEAN_SIZE,
        .ring = ring,
    };
    if (ring == NULL) return;
    lanes->watch->marks[HOST_WATCHDOG_RING].is_over = is_ring_complete;
    lanes->watch->marks[HOST_WATCHDOG_RING].context = ring;
    CHECK(uv_poll_init(lanes->poll.loop, &append->poll, host_ring_handle(ring)) == 0);
    append->poll.data = append;
    CHECK(uv_poll_start(&append->poll, UV_READABLE, on_ring) == 0);
}

void host_append_submit(struct host_append *append, struct disk_op *op)
{
    CHECK(op->done != NULL);
    if (op->unused > 0) CHECK(op->kind == DISK_WRITE);
    if (op->unused > 0) CHECK(op->sync);
    op->zeros = plan_zeros(append, op);
    if (append->in_flight != NULL) {
        host_lanes_enqueue(&append->held, op);
    } else if (!ring_begin(append, op)) {
        host_lanes_submit(append->lanes, op);
    }
}

void host_append_wait(struct host_append *append, const struct disk_op *op)
{
    if (append->in_flight == NULL || ring_wait(append) != op) host_lanes_wait(append->lanes, op);
}

void host_append_after_turn(struct host_append *append)
{
    if (append->in_flight == NULL || append->ended_ns != 0) return;
    if (!host_ring_is_complete(append->ring)) return;
    const uint64_t turn_ns = uv_now(append->poll.loop) * 1000000;
    const uint64_t seen_ns = turn_ns > append->started_ns ? turn_ns : append->started_ns;
    const uint64_t latest_ns = seen_ns + (uint64_t)COMPLETION_SLACK_MS * 1000000;
    const uint64_t now_ns = uv_hrtime();
    append->ended_ns = now_ns < latest_ns ? now_ns : latest_ns;
}

void host_append_stop(struct host_append *append)
{
    if (append->ring == NULL) return;
    append->is_ring_disabled = true;
    if (append->in_flight != NULL) (void)ring_wait(append);
    uv_close((uv_handle_t *)&append->poll, NULL);
}

void host_append_close(struct host_append *append)
{
    if (append->ring != NULL) host_ring_destroy(append->ring);
    append->ring = NULL;
}

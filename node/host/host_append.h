/* host_append.h - the log's disk lane, with two optimizations for small group commits.
 * docs/internals/decisions/0012-log-write-path.md gives the reasons.
 *
 * Prewriting zeros. The first write to a block reserved by fallocate() changes the file's extents, and the fsync
 * must write those too. While groups are small, a group that reaches such blocks also writes HOST_APPEND_ZEROS_SIZE
 * zeros, in the same operation and fsync. The zeros never extend beyond the range that the submitter declares
 * `unused`.
 *
 * io_uring. A small group goes through host_ring.h when the lane is otherwise empty. All other writes, and writes
 * that the ring did not fully complete, go to the lane's thread. Operations submitted meanwhile wait here, which
 * preserves their order.
 *
 * All functions except host_append_zero() run on the main thread. */
#ifndef KV_HOST_HOST_APPEND_H
#define KV_HOST_HOST_APPEND_H

#include "node/host/host_files.h"
#include "node/host/host_lanes.h"
#include "node/host/host_ring.h"
#include "storage/base/limits.h"

/* The group that carries the zeros waits for them. 1 MiB would save 5 % more, but double the p99 of a single client. */
#define HOST_APPEND_ZEROS_SIZE (128u * KIB)
/* Mean group size up to which zeros are prewritten. Writing larger groups twice costs more than updating extents. */
#define HOST_APPEND_MEAN_SIZE (16u * KIB)
#define HOST_APPEND_SMALL_SIZE (32u * KIB) /* size limit of a group that uses the ring */

struct host_append {
    struct host_lanes *lanes;
    struct host_files *files;

    bool is_prewriting;
    uint64_t mean_size;   /* moving average of the group size; the newest has weight 1/8 */
    uint64_t next_offset; /* end of the last group */
    uint64_t zeros_end;   /* end of the zeros in the last group's file */

    struct io_uring *ring; /* NULL: no io_uring */
    bool is_ring_disabled; /* the ring rejected a write and is no longer used */
    uv_poll_t poll;
    struct disk_op *in_flight; /* operation in the ring; NULL: none */
    uint64_t started_ns;
    uint64_t ended_ns;      /* completion time; 0: not known to be earlier than now */
    struct host_queue held; /* operations submitted after the one in the ring */
    uint64_t ring_count;    /* writes completed by the ring */
};

/* True if prewriting helps on the file system of @folder. It does not help where every write goes to new blocks. */
bool host_append_should_prewrite(int folder);
/* Keeps @lanes, which must be running, and @files. Takes @ring, which may be NULL. Call before the watchdog of
 * @lanes starts. */
void host_append_start(struct host_append *append, struct host_lanes *lanes,
                       struct host_files *files, struct io_uring *ring, bool is_prewriting);
/* Implement submit() and wait() of struct disk for DISK_LANE_LOG. */
void host_append_submit(struct host_append *append, struct disk_op *op);
void host_append_wait(struct host_append *append, const struct disk_op *op);
/* Call after each event loop iteration. The ring reports no completion time, and a long iteration must not count as
 * a slow disk. */
void host_append_after_turn(struct host_append *append);
/* Returns the zeros that op->zeros requests. */
struct slice host_append_zero(const struct disk_op *op);
/* Completes the write in the ring. Call before the lanes stop; the event loop must then run once more. */
void host_append_stop(struct host_append *append);
/* Call after the watchdog has stopped. */
void host_append_close(struct host_append *append);

#endif

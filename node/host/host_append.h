/* host_append.h - the log's lane: what makes a small group cheap. docs/internals/decisions/0012-the-way-to-the-disk.md
 * says why.
 *
 * Zeros ahead. The first write to a block that fallocate() reserved changes the file's extents, and its sync has to
 * write those, too. So while groups are small, the one that reaches such blocks takes HOST_APPEND_ZEROS_SIZE zeros
 * along, in the same operation and sync, and never beyond what its submitter calls `unused`.
 *
 * The ring. A small group goes through host_ring.h when nothing else is in the lane. Everything else, and what the
 * ring did not do wholly, goes to the lane's thread. What is submitted meanwhile waits here, which keeps the order.
 *
 * All functions but host_append_zero() are the loop's. */
#ifndef KV_HOST_HOST_APPEND_H
#define KV_HOST_HOST_APPEND_H

#include "node/host/host_files.h"
#include "node/host/host_lanes.h"
#include "node/host/host_ring.h"
#include "storage/base/limits.h"

/* The group that takes them along waits for them. A MiB would save 5 % more, and double the p99 of a lone client. */
#define HOST_APPEND_ZEROS_SIZE (128u * KIB)
/* Of groups that get zeros: to write larger ones twice costs more than their extents. */
#define HOST_APPEND_MEAN_SIZE (16u * KIB)
#define HOST_APPEND_SMALL_SIZE (32u * KIB) /* of a group that goes through the ring */

struct host_append {
    struct host_lanes *lanes;
    struct host_files *files;

    bool is_prewriting;
    uint64_t mean_size;   /* of the last groups, the newest weighing an eighth */
    uint64_t next_offset; /* where the last group ended */
    uint64_t zeros_end;   /* behind the zeros in its file */

    struct io_uring *ring; /* NULL: there is none */
    bool is_ring_spent;    /* It refused a write: it gets no other one. */
    uv_poll_t poll;
    struct disk_op *flying; /* in the ring; NULL: nothing */
    uint64_t started_ns;
    uint64_t ended_ns;      /* 0: not known to be before now */
    struct host_queue held; /* submitted behind it */
    uint64_t ring_count;    /* writes that the ring has completed */
};

/* Do zeros ahead save anything on the file system of @folder? Not where every write goes to new blocks. */
bool host_append_pays(int folder);
/* Keeps @lanes, which run, and @files. Takes @ring, or NULL. Before the watchdog of @lanes starts. */
void host_append_start(struct host_append *append, struct host_lanes *lanes,
                       struct host_files *files, struct io_uring *ring, bool is_prewriting);
/* As submit() and wait() of struct disk, for DISK_LANE_LOG. */
void host_append_submit(struct host_append *append, struct disk_op *op);
void host_append_wait(struct host_append *append, const struct disk_op *op);
/* After each turn. The ring does not say when a write ended: a long turn must not count as a slow disk. */
void host_append_turned(struct host_append *append);
/* What op->zeros asks for. */
struct slice host_append_zero(const struct disk_op *op);
/* Finishes what is in the ring, before the lanes stop. The loop has to run once more. */
void host_append_stop(struct host_append *append);
/* After the watchdog has stopped. */
void host_append_close(struct host_append *append);

#endif

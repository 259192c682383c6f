/* host_append.h - writes zeros ahead of small group commits.
 * docs/internals/decisions/0012-log-write-path.md gives the reasons.
 *
 * The first write to a block reserved by fallocate() changes the file's extents, and the fsync
 * must write those too. While groups are small, a group that reaches such blocks also writes HOST_APPEND_ZEROS_SIZE
 * zeros, in the same operation and fsync. The zeros never extend beyond the range that the submitter declares
 * `unused`.
 *
 * This serves the part of a segment that host_spare.h has not zeroed, such as the first one after a start. */
#ifndef KV_SERVER_HOST_HOST_APPEND_H
#define KV_SERVER_HOST_HOST_APPEND_H

#include "storage/base/limits.h"
#include "storage/disk.h"

/* The group that carries the zeros waits for them. 1 MiB would save 5 % more, but double the p99 of a single client. */
#define HOST_APPEND_ZEROS_SIZE (128u * KIB)
/* Mean group size up to which zeros are prewritten. Writing larger groups twice costs more than updating extents. */
#define HOST_APPEND_MEAN_SIZE (16u * KIB)

struct host_append {
    bool is_prewriting;
    _Atomic uint64_t mean_size; /* moving average of the group size; the newest has weight 1/8 */
    uint64_t next_offset;       /* end of the last group */
    uint64_t zeros_end;         /* end of the zeros in the last group's file */
};

/* True if prewriting helps on the file system of @folder. It does not help where every write goes to new blocks. */
bool host_append_should_prezero(int folder);
void host_append_init(struct host_append *append, bool is_prewriting);
/* The number of zeros that take this device as long as the update of extents that they avoid. */
uint64_t host_append_break_even_size(void);
/* Returns how many zeros to write with @op, on the log's thread. @zeros_end is the result of host_spare_claim(). */
uint64_t host_append_plan(struct host_append *append, const struct disk_op *op, uint64_t zeros_end);
/* Returns @size zeros, at most HOST_CONGESTION_PIECE_SIZE. */
struct slice host_append_zeros(uint64_t size);
/* Drops written zeros from the page cache, which holds them in large folios. Each group would dirty a whole folio, and
 * some file systems would write all of it, acknowledged groups included. */
void host_append_evict_zeros(int handle, uint64_t offset, uint64_t size);

#endif

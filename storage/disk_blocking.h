/* disk_blocking.h - the occasions on which a running event loop may wait for its disk.
 *
 * At any other time it only submits operations, and calls read_now(), open(), close(), size(), space() and capacity().
 * Opening an encrypted file counts as a read. The simulator fails on any other call (tests/sim/sim_disk.c).
 *
 * The loop of shard 0 also serves the clients of all other shards, so no occasion may depend on the workload. */
#ifndef KV_STORAGE_DISK_BLOCKING_H
#define KV_STORAGE_DISK_BLOCKING_H

#include "storage/disk.h"

enum disk_blocking {
    DISK_BLOCKING_NEVER,
    DISK_BLOCKING_STARTUP, /* The replica repairs its log before it first serves. */
    DISK_BLOCKING_ORACLE,  /* A check of the simulator reads a file. A node never uses this. */
};

struct disk_blocking_scope {
    struct disk *disk;
    uint8_t outer;
};

static inline struct disk_blocking_scope disk_blocking_begin(struct disk *disk,
                                                             enum disk_blocking occasion)
{
    const struct disk_blocking_scope scope = {disk, disk->blocking};
    disk->blocking = (uint8_t)occasion;
    return scope;
}

static inline void disk_blocking_end(const struct disk_blocking_scope *scope)
{
    scope->disk->blocking = scope->outer;
}

/* Permits blocking calls of @disk until the end of the enclosing block. */
#define DISK_MAY_BLOCK(disk, occasion)                                                             \
    __attribute__((cleanup(disk_blocking_end), unused))                                            \
    const struct disk_blocking_scope blocking_scope = disk_blocking_begin(disk, occasion)

#endif

/* host_loads.h - decides when each shard loads its index, so that a full node can restart within its memory limit.
 *
 * Loading buffers hint files, so only few shards load at a time. It also replays deleted keys until compaction has
 * dropped them, although other shards may have taken their memory since. The shards whose index has shrunk the most
 * therefore load first. Each shard records that amount in the file `shrinkage`, as a u64 of bytes. The file is only a
 * hint: any content is valid. */
#ifndef KV_SERVER_HOST_HOST_LOADS_H
#define KV_SERVER_HOST_HOST_LOADS_H

#include <uv.h>

#include "node/metadata/map/shard_map.h"
#include "storage/disk.h"
#include "storage/file_saver.h"

struct host_loads {
    uv_mutex_t mutex; /* Guards the fields below. */
    uv_cond_t changed;
    uint32_t free_count; /* How many more shards may load now. */
    uint64_t expected;   /* A bit for each shard that is about to queue. */
    uint64_t queued;
    uint64_t shrinkages[SHARDS_MAX];
};

/* Belongs to a shard's thread. */
struct host_shrinkage {
    uint64_t saved_size; /* As in the file. */
    uint64_t peak_size;  /* Of the index; 0: not loaded yet. */
    struct file_saver saver;
};

void host_loads_init(struct host_loads *loads, uint32_t parallel_count);
void host_loads_close(struct host_loads *loads);
/* No load begins while any shard is expected. The main thread uses id 0 while it may start more shards. */
void host_loads_expect(struct host_loads *loads, uint8_t id, bool is_expected);
/* Queues shard @id, which is then no longer expected, and blocks until it may load. */
void host_loads_begin(struct host_loads *loads, uint8_t id, uint64_t shrinkage);
void host_loads_end(struct host_loads *loads);

struct host_shrinkage host_shrinkage_read(struct disk *disk);
/* Records the current @index_size. Rewrites the file if it is off by @step_size. */
void host_shrinkage_update(struct host_shrinkage *shrinkage, struct disk *disk, uint64_t index_size,
                           uint64_t step_size);

#endif

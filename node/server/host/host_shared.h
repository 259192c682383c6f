/* host_shared.h - what the cores of one process share: mailboxes, and the budgets for memory, descriptors and CPUs.
 *
 * Each core adds its own usage to the totals, and copies the rest to its options, once per event loop iteration. */
#ifndef KV_SERVER_HOST_HOST_SHARED_H
#define KV_SERVER_HOST_HOST_SHARED_H

#include "node/config/config.h"
#include "node/engine/memory/ceiling.h"
#include "node/metadata/map/shard_map.h"
#include "node/server/host/host_loads.h"
#include "node/server/host/host_mailbox.h"

/* What one core has added to the totals. */
struct host_usage {
    uint64_t index_size;
    uint64_t file_count;
};

struct host_shared {
    /* Set before the second core starts. */
    uint32_t data_files_max;       /* For the descriptors of idle data files of all cores. */
    uint32_t poll_cpu_count;       /* CPUs that `busy-poll` may count on. */
    const struct keyring *keyring; /* Of core 0. NULL: the node is not encrypted. */

    /* Written by the main thread. */
    _Atomic uint32_t other_count; /* Cores other than core 0. */
    _Atomic uint64_t memory_size, heap_size_max;
    _Atomic uint64_t segment_size; /* config_shard_segment_size() */

    _Atomic uint64_t index_size, file_count; /* The sums of struct host_usage. */
    _Atomic uint64_t reserve_claim_ms;       /* See struct host_disk. */
    struct ceiling ceiling;
    struct host_loads loads;
    struct host_mailbox mailboxes[SHARDS_MAX];
};

void host_shared_init(struct host_shared *shared, const struct config *config);
void host_shared_close(struct host_shared *shared);
/* Replaces a core's part of the totals, *@usage, with @now. */
void host_shared_report(struct host_shared *shared, struct host_usage *usage,
                        struct host_usage now);
/* Core 0 publishes the memory limits of its @config, and the other cores adopt them. */
void host_shared_publish_limits(struct host_shared *shared, const struct config *config);
void host_shared_adopt_limits(const struct host_shared *shared, struct config *config);

#endif

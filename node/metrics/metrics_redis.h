/* metrics_redis.h - computed values that only Redis' fields of INFO need. The rows are in metrics_redis_*.def. */
#ifndef KV_METRICS_METRICS_REDIS_H
#define KV_METRICS_METRICS_REDIS_H

#include "storage/base/bytes.h"

#define METRICS_REDIS_TEXT(major, minor, patch) #major "." #minor "." #patch
#define METRICS_REDIS_VERSION(major, minor, patch) METRICS_REDIS_TEXT(major, minor, patch)
#define METRICS_REDIS_GCC_VERSION                                                                  \
    METRICS_REDIS_VERSION(__GNUC__, __GNUC_MINOR__, __GNUC_PATCHLEVEL__)

struct core;
struct metrics;

/* Shares are in hundredths of a percent. */
struct metrics_redis {
    uint64_t lru_clock;
    uint64_t scripts_size, libraries_size, code_size, function_count, library_count;
    uint64_t saving_key_count, saved_key_count, saved_share;
    uint64_t loaded_key_count, retained_count;
    int64_t last_compaction_s, current_compaction_s;
    const char *compaction_status, *failover_state;
    bool is_syncing;
    uint64_t peer_input_size, peer_output_size;
    uint64_t stale_share, sweep_ms, exceeded_ms, defrag_ms;
    uint64_t restore_count, output_closed_count, commands_us;
    /* These two groups are unknown unless the node is loading, or reports itself as a replica. */
    struct {
        uint64_t start_s, total_size, source_memory, size, share, left_s;
    } loading;
    struct {
        int64_t silent_s, down_s;
        uint64_t is_syncing, last_index, priority, is_announced;
    } replica;
};

/* Requires the parts METRIC_OF_NODE and METRIC_OF_STORE. */
void metrics_redis_collect(struct metrics *metrics);
/* Appends the lines listener0 and so on. */
void metrics_redis_listeners(struct core *core, struct buf *out);

#endif

/* large_keys.h - searches the keydir of a shard for its largest keys, a bounded part in each tick. It reads no file. */
#ifndef KV_METRICS_LARGE_KEYS_H
#define KV_METRICS_LARGE_KEYS_H

#include "node/metrics/workload_report.h"

/* Zero-initialized. */
struct large_keys {
    uint32_t database; /* As clients name it. */
    uint64_t cursor;   /* Of keydir_scan(). */
    uint64_t examined_count;
    uint64_t begun_ms; /* When the current pass began, or will begin. */
    bool has_result;
    struct workload_report current, result; /* Of the current and the last complete pass. */
};

void large_keys_tick(struct core *core, struct large_keys *search);
/* Adds the last complete result to @report, or else what the first pass has found so far. */
void large_keys_report(const struct core *core, const struct large_keys *search,
                       struct workload_report *report);
/* Frees and resets @search. */
void large_keys_close(struct large_keys *search);

#endif

/* history.h - cluster-wide metrics of the last hour as seen by this node, with one point per HISTORY_STEP_MS of its
 * monotonic clock. */
#ifndef KV_MONITORING_HISTORY_H
#define KV_MONITORING_HISTORY_H

#include <stdint.h>

#include "storage/base/histogram.h"

#define HISTORY_STEP_MS 5000u
#define HISTORY_POINTS 720u
#define HISTORY_GAP UINT64_MAX

/* Values are in wire order; add new ones at the end. */
enum history_line {
    HISTORY_COMMANDS, /* per second, averaged over the step */
    HISTORY_ERRORS,
    HISTORY_P50, /* microseconds */
    HISTORY_P99,
    HISTORY_DISK, /* bytes, maximum over the members */
    HISTORY_MEMORY,
    HISTORY_LINES,
};

struct history_point {
    uint64_t values[HISTORY_LINES];
};

/* A zeroed struct is an empty history. */
struct history {
    struct history_point points[HISTORY_POINTS]; /* a ring */
    uint32_t newest;                             /* index of the current step */
    uint32_t count;
    uint64_t step; /* the current step, as now_ms / HISTORY_STEP_MS */
    /* Accumulators of the current step. */
    uint64_t sample_count, commands, errors;
    struct histogram requests;
};

/* Advances to the step of @now_ms and marks missed steps as gaps. Call before the other functions. */
void history_advance(struct history *history, uint64_t now_ms);
/* Adds a sample, about once per second. Percentiles come from history_add_requests() instead. */
void history_add(struct history *history, const struct history_point *now);
void history_add_requests(struct history *history, const struct histogram *requests);
/* Returns the point @back steps before the current one. @back must be less than history->count. */
const struct history_point *history_at(const struct history *history, uint32_t back);
/* Replaces the point @back steps ago with another node's @point, except for gaps. 0 < @back < HISTORY_POINTS. */
void history_import(struct history *history, uint32_t back, const struct history_point *point);

#endif

/* history.h - the last hour of the whole cluster, as this node has heard of it: a point for each step of its monotonic
 * clock. */
#ifndef KV_MONITORING_HISTORY_H
#define KV_MONITORING_HISTORY_H

#include <stdint.h>

#include "node/monitoring/histogram.h"

#define HISTORY_STEP_MS 5000u
#define HISTORY_POINTS 720u
#define HISTORY_GAP UINT64_MAX

/* In the order of the frame: a new one goes to the end. */
enum history_line {
    HISTORY_COMMANDS, /* a second, the mean of the step */
    HISTORY_ERRORS,
    HISTORY_P50, /* microseconds */
    HISTORY_P99,
    HISTORY_DISK, /* bytes of the member that has most */
    HISTORY_MEMORY,
    HISTORY_LINES,
};

struct history_point {
    uint64_t values[HISTORY_LINES];
};

/* All zero is an empty one. */
struct history {
    struct history_point points[HISTORY_POINTS]; /* a ring */
    uint32_t newest;                             /* the place of the step that is going on */
    uint32_t count;
    uint64_t step; /* that one, as now_ms / HISTORY_STEP_MS */
    /* What it has had so far. */
    uint64_t looks, commands, errors;
    struct histogram requests;
};

/* Before all else: steps that are over stay as they are, those that were missed are gaps. */
void history_advance(struct history *history, uint64_t now_ms);
/* The cluster as it is, about once a second; but for the percentiles, which are those of history_add_requests(). */
void history_add(struct history *history, const struct history_point *now);
void history_add_requests(struct history *history, const struct histogram *requests);
/* The point @back steps before the one that is going on; @back is less than history->count. */
const struct history_point *history_at(const struct history *history, uint32_t back);
/* What another node has of that step takes its place, unless it is a gap there. 0 < @back < HISTORY_POINTS. */
void history_adopt(struct history *history, uint32_t back, const struct history_point *point);

#endif

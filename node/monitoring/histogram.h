/* histogram.h - how many requests took how long, in a stretch of time. Tallies of nodes and of seconds are added up,
 * and percentiles are taken of the sum: a mean of percentiles would be none. */
#ifndef KV_MONITORING_HISTOGRAM_H
#define KV_MONITORING_HISTOGRAM_H

#include <stdint.h>

#include "storage/latency.h"

#define HISTOGRAM_BUCKETS (LATENCY_BUCKETS + 1u) /* the last one has no bound */
#define HISTOGRAM_SECONDS 5u

struct histogram {
    uint64_t counts[HISTOGRAM_BUCKETS];
};

/* Those of the last seconds. */
struct histogram_window {
    struct histogram seconds[HISTOGRAM_SECONDS];
    uint32_t next;
};

/* Adds what came to @now since it was @before, which then becomes @now. One that was reset counts from zero. */
void histogram_take(struct histogram *histogram, const struct latency *now, struct latency *before);
/* What was counted is a sample of @total: a busy node then weighs more than an idle one. */
void histogram_scale(struct histogram *histogram, uint64_t total);
void histogram_note(struct histogram *histogram, uint64_t us, uint64_t count);
void histogram_add(struct histogram *sum, const struct histogram *histogram);
uint64_t histogram_bound_us(uint32_t bucket); /* of the last one UINT64_MAX */
/* What @percent of them did not exceed, as if they were spread evenly within their bucket; at most the last bound.
 * UINT64_MAX: there are none. */
uint64_t histogram_percentile_us(const struct histogram *histogram, uint32_t percent);

/* The oldest second makes room. */
void histogram_push(struct histogram_window *window, const struct histogram *second);
void histogram_add_window(struct histogram *sum, const struct histogram_window *window);

#endif

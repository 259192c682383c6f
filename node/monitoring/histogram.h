/* histogram.h - request latency histograms for a time interval. Percentiles cannot be averaged, so the histograms of
 * several nodes or seconds are summed and percentiles are computed from the sum. */
#ifndef KV_MONITORING_HISTOGRAM_H
#define KV_MONITORING_HISTOGRAM_H

#include <stdint.h>

#include "storage/latency.h"

#define HISTOGRAM_BUCKETS (LATENCY_BUCKETS + 1u) /* the last one has no bound */
#define HISTOGRAM_SECONDS 5u

struct histogram {
    uint64_t counts[HISTOGRAM_BUCKETS];
};

/* A ring of histograms, one for each of the last seconds. */
struct histogram_window {
    struct histogram seconds[HISTOGRAM_SECONDS];
    uint32_t next;
};

/* Adds the difference between @now and @before, then copies @now to @before. After a reset, counts from zero. */
void histogram_take(struct histogram *histogram, const struct latency *now, struct latency *before);
/* Scales sampled counts up to @total requests, so that a busy node weighs more than an idle one. */
void histogram_scale(struct histogram *histogram, uint64_t total);
void histogram_note(struct histogram *histogram, uint64_t us, uint64_t count);
void histogram_add(struct histogram *sum, const struct histogram *histogram);
uint64_t histogram_bound_us(uint32_t bucket); /* UINT64_MAX for the last bucket */
/* Returns the percentile, interpolated linearly within its bucket and capped at the last finite bound. Returns
 * UINT64_MAX if the histogram is empty. */
uint64_t histogram_percentile_us(const struct histogram *histogram, uint32_t percent);

/* Replaces the oldest second in @window. */
void histogram_push(struct histogram_window *window, const struct histogram *second);
void histogram_add_window(struct histogram *sum, const struct histogram_window *window);

#endif

/* histogram.h - bucketing and percentiles of durations. A histogram is an array of counts and a layout.
 *
 * Percentiles cannot be averaged, so the histograms of several nodes or seconds are summed and percentiles are computed
 * from the sum. */
#ifndef KV_BASE_HISTOGRAM_H
#define KV_BASE_HISTOGRAM_H

#include <stdint.h>

#define HISTOGRAM_BUCKETS 19u
#define HISTOGRAM_FINE_BUCKETS 128u
#define HISTOGRAM_SECONDS 5u

struct histogram_layout {
    uint32_t count;
    uint8_t firsts[64]; /* The search for a value of at least 2^n starts at bucket firsts[n]. */
    /* inclusive; the last bucket also counts larger values */
    uint64_t bounds[HISTOGRAM_FINE_BUCKETS];
};

/* In microseconds, with an unbounded last bucket. Prometheus metrics and the VITALS frame expose these bounds. */
extern const struct histogram_layout histogram_coarse;
/* In nanoseconds: four buckets of 64 ns, then four per power of two. Command statistics expose these bounds. */
extern const struct histogram_layout histogram_fine;

static inline uint32_t histogram_bucket(const struct histogram_layout *layout, uint64_t value)
{
    uint32_t bucket = layout->firsts[63 - __builtin_clzll(value | 1)];
    while (value > layout->bounds[bucket] && bucket < layout->count - 1) bucket++;
    return bucket;
}

uint64_t histogram_total(const struct histogram_layout *layout, const uint64_t *counts);
/* Returns the bucket that holds the quantile @part / @whole of a nonempty histogram. Unless @thousandths is NULL, it
 * receives the position of the quantile within that bucket. */
uint32_t histogram_quantile(const struct histogram_layout *layout, const uint64_t *counts,
                            uint32_t part, uint32_t whole, uint64_t *thousandths);

/* A histogram with the coarse layout. */
struct histogram {
    uint64_t counts[HISTOGRAM_BUCKETS];
};

/* A ring of histograms, one for each of the last seconds. */
struct histogram_window {
    struct histogram seconds[HISTOGRAM_SECONDS];
    uint32_t next;
};

/* Scales sampled counts up to @total requests, so that a busy node weighs more than an idle one. */
void histogram_scale(struct histogram *histogram, uint64_t total);
void histogram_add(struct histogram *sum, const struct histogram *histogram);
/* Returns the percentile, interpolated linearly within its bucket and capped at the last finite bound. Returns
 * UINT64_MAX if the histogram is empty. */
uint64_t histogram_percentile_us(const struct histogram *histogram, uint32_t percent);

/* Replaces the oldest second in @window. */
void histogram_push(struct histogram_window *window, const struct histogram *second);
void histogram_add_window(struct histogram *sum, const struct histogram_window *window);

#endif

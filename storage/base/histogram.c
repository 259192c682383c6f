#include "storage/base/histogram.h"

#include <stddef.h>

const struct histogram_layout histogram_coarse = {
    .count = HISTOGRAM_BUCKETS,
    .firsts = {0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 16, 17, 18},
    .bounds = {10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000, 25000, 50000, 100000, 250000,
               500000, 1000000, 2500000, 5000000, UINT64_MAX}};

/* The bounds from 4 << n to 8 << n, and of five such ranges. */
#define OCTAVE(n) (5ull << (n)) - 1, (6ull << (n)) - 1, (7ull << (n)) - 1, (8ull << (n)) - 1
#define OCTAVES(n) OCTAVE(n), OCTAVE((n) + 1), OCTAVE((n) + 2), OCTAVE((n) + 3), OCTAVE((n) + 4)

const struct histogram_layout histogram_fine = {
    .count = HISTOGRAM_FINE_BUCKETS,
    .firsts = {[8] = 4, 8, 12, 16, 20, 24, 28, 32, 36, 40, 44, 48, 52, 56, 60, 64, 68, 72, 76, 80},
    .bounds = {63, 127, 191, 255, OCTAVES(6), OCTAVES(11), OCTAVES(16), OCTAVES(21), OCTAVES(26),
               OCTAVES(31), OCTAVE(36)}};

uint64_t histogram_total(const struct histogram_layout *layout, const uint64_t *counts)
{
    uint64_t total = 0;
    for (uint32_t i = 0; i < layout->count; i++) total += counts[i];
    return total;
}

uint32_t histogram_quantile(const struct histogram_layout *layout, const uint64_t *counts,
                            uint32_t part, uint32_t whole, uint64_t *thousandths)
{
    uint64_t rank = histogram_total(layout, counts) * part;
    uint32_t at = 0;
    while (at < layout->count - 1 && rank > counts[at] * whole) rank -= counts[at++] * whole;
    const uint64_t here = counts[at] * whole;
    if (thousandths != NULL) *thousandths = here > 0 ? rank * 1000 / here : 0;
    return at;
}

void histogram_scale(struct histogram *histogram, uint64_t total)
{
    const uint64_t count = histogram_total(&histogram_coarse, histogram->counts);
    if (count == 0 || total <= count) return;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        histogram->counts[i] = (histogram->counts[i] * total + count / 2) / count;
    }
}

void histogram_add(struct histogram *sum, const struct histogram *histogram)
{
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) sum->counts[i] += histogram->counts[i];
}

uint64_t histogram_percentile_us(const struct histogram *histogram, uint32_t percent)
{
    const uint64_t *bounds = histogram_coarse.bounds;
    uint64_t thousandths = 0;
    if (histogram_total(&histogram_coarse, histogram->counts) * percent == 0) return UINT64_MAX;
    const uint32_t at = histogram_quantile(&histogram_coarse, histogram->counts, percent, 100,
                                           &thousandths);
    const uint64_t low_us = at > 0 ? bounds[at - 1] : 0;
    return at < HISTOGRAM_BUCKETS - 1 ? low_us + (bounds[at] - low_us) * thousandths / 1000
                                      : low_us;
}

void histogram_push(struct histogram_window *window, const struct histogram *second)
{
    window->seconds[window->next] = *second;
    window->next = (window->next + 1) % HISTOGRAM_SECONDS;
}

void histogram_add_window(struct histogram *sum, const struct histogram_window *window)
{
    for (uint32_t i = 0; i < HISTOGRAM_SECONDS; i++) histogram_add(sum, &window->seconds[i]);
}

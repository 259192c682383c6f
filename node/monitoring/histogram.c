#include "node/monitoring/histogram.h"

static uint64_t count_of(const struct histogram *histogram)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) count += histogram->counts[i];
    return count;
}

void histogram_take(struct histogram *histogram, const struct latency *now, struct latency *before)
{
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        if (now->counts[i] < before->counts[i]) *before = (struct latency){.count = 0};
    }
    uint64_t bounded = 0;
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        histogram->counts[i] += now->counts[i] - before->counts[i];
        bounded += now->counts[i] - before->counts[i];
    }
    if (now->count > before->count + bounded) {
        histogram->counts[LATENCY_BUCKETS] += now->count - before->count - bounded;
    }
    *before = *now;
}

void histogram_scale(struct histogram *histogram, uint64_t total)
{
    const uint64_t count = count_of(histogram);
    if (count == 0 || total <= count) return;
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        histogram->counts[i] = (histogram->counts[i] * total + count / 2) / count;
    }
}

uint64_t histogram_bound_us(uint32_t bucket)
{
    return bucket < LATENCY_BUCKETS ? latency_bound_us(bucket) : UINT64_MAX;
}

void histogram_note(struct histogram *histogram, uint64_t us, uint64_t count)
{
    uint32_t bucket = 0;
    while (us > histogram_bound_us(bucket)) bucket++;
    histogram->counts[bucket] += count;
}

void histogram_add(struct histogram *sum, const struct histogram *histogram)
{
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++) sum->counts[i] += histogram->counts[i];
}

uint64_t histogram_percentile_us(const struct histogram *histogram, uint32_t percent)
{
    /* In hundredths of a request. */
    uint64_t rank = count_of(histogram) * percent;
    uint64_t low_us = 0;
    if (rank == 0) return UINT64_MAX;
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        const uint64_t here = histogram->counts[i] * 100;
        const uint64_t width_us = latency_bound_us(i) - low_us;
        if (rank <= here) return low_us + width_us * (rank * 1000 / here) / 1000;
        rank -= here;
        low_us += width_us;
    }
    return low_us;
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

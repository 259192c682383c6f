#include "storage/latency.h"

uint64_t latency_above(const struct latency *latency, uint64_t bound_us)
{
    uint64_t count = latency->count;
    for (uint32_t i = 0; i < LATENCY_BUCKETS && histogram_coarse.bounds[i] <= bound_us; i++) {
        count -= latency->counts[i];
    }
    return count;
}

void latency_add(struct latency *latency, uint64_t us)
{
    latency_add_many(latency, us, 1);
}

void latency_add_many(struct latency *latency, uint64_t us, uint64_t count)
{
    const uint32_t bucket = histogram_bucket(&histogram_coarse, us);
    if (bucket < LATENCY_BUCKETS) latency->counts[bucket] += count;
    latency->count += count;
    latency->sum_us += us * count;
    latency->last_us = us;
    if (us > latency->max_us) latency->max_us = us;
}

void latency_take(struct histogram *histogram, const struct latency *now, struct latency *before)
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

#include "node/monitoring/health_series.h"

#define SUSTAINED_COUNT 5u
#define PEAK_COUNT 3u

static uint32_t clamp(uint64_t us)
{
    if (us == 0) return 1;
    return us < UINT32_MAX ? (uint32_t)us : UINT32_MAX;
}

static uint32_t lower_known(uint32_t a_us, uint32_t b_us)
{
    return a_us != 0 && a_us < b_us ? a_us : b_us;
}

void health_series_add(struct health_series *series, uint64_t mean_us, uint64_t lowest_us)
{
    if (series->count % HEALTH_BASELINE_SAMPLES == 0) {
        series->lowest_us[1] = series->lowest_us[0];
        series->lowest_us[0] = 0;
    }
    series->lowest_us[0] = lower_known(series->lowest_us[0], clamp(lowest_us));
    series->samples_us[series->count++ % HEALTH_SAMPLES] = clamp(mean_us);
}

struct health_latency health_series_get(const struct health_series *series)
{
    uint32_t descending[HEALTH_SAMPLES] = {0};
    for (uint32_t i = 0; i < HEALTH_SAMPLES; i++) {
        uint32_t at = i;
        for (; at > 0 && descending[at - 1] < series->samples_us[i]; at--)
            descending[at] = descending[at - 1];
        descending[at] = series->samples_us[i];
    }
    return (struct health_latency){
        .sustained_us = descending[SUSTAINED_COUNT - 1],
        .peak_us = descending[PEAK_COUNT - 1],
        .baseline_us = lower_known(series->lowest_us[1], series->lowest_us[0])};
}

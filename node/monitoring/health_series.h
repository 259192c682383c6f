/* health_series.h - the recent samples of a latency, and its baseline. */
#ifndef KV_MONITORING_HEALTH_SERIES_H
#define KV_MONITORING_HEALTH_SERIES_H

#include <stdint.h>

#define HEALTH_SAMPLES 8u
#define HEALTH_BASELINE_SAMPLES 600u /* The baseline covers between one and two such periods. */

/* A node's sustained latency is compared with the peak of the others. Noise that affects all nodes, or a slowdown
 * that they notice a second apart, therefore singles out none. */
struct health_latency {
    uint32_t sustained_us; /* Five of the last eight samples have reached it. */
    uint32_t peak_us;      /* Three have. */
    uint32_t baseline_us;  /* The lowest recent latency; 0: nothing was measured. */
};

/* All zero: empty. */
struct health_series {
    uint32_t samples_us[HEALTH_SAMPLES];
    uint32_t lowest_us[2]; /* In the current and the previous period; 0: none. */
    uint32_t count;
};

/* Adds the mean and the lowest of some measurements. */
void health_series_add(struct health_series *series, uint64_t mean_us, uint64_t lowest_us);
struct health_latency health_series_get(const struct health_series *series);

#endif

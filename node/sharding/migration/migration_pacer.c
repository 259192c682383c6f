#include "node/sharding/migration/migration_pacer.h"

#define BURST_MS 4u
/* A chunk may wait for one earlier group commit even if nothing is congested. */
#define ROUND_TRIPS 2u
#define JITTER_MS                                                                                  \
    4u /* Scheduling and fsyncs add this much, however short the best round trip is. */
#define STANDING_MS 100u /* As in CoDel, a queue that drains within this time is only a burst. */
#define RECOVERY_MS 1000u

static uint64_t window_ms(const struct migration_pacer *pacer)
{
    const bool is_wide = pacer->latency_ms_min != 0 && pacer->congested_until_ms == 0;
    return ROUND_TRIPS * pacer->latency_ms_min + (is_wide ? JITTER_MS : 0);
}

/* A chunk is late if a full window would be acknowledged at less than half the rate limit. */
static void detect_congestion(struct migration_pacer *pacer, uint64_t latency_ms, uint64_t now_ms)
{
    if (now_ms >= pacer->congested_until_ms) pacer->congested_until_ms = 0;
    if (latency_ms <= 2 * window_ms(pacer)) {
        pacer->late_ms = 0;
        return;
    }
    if (pacer->late_ms == 0) pacer->late_ms = now_ms - latency_ms + 2 * window_ms(pacer);
    if (now_ms - pacer->late_ms >= STANDING_MS) pacer->congested_until_ms = now_ms + RECOVERY_MS;
}

void migration_pacer_charge(struct migration_pacer *pacer, uint64_t cost)
{
    pacer->paid_until += cost;
}

/* The backoff equals the queueing delay. That lets the queue drain, and the copy still progresses under permanent
 * overload. */
void migration_pacer_sample(struct migration_pacer *pacer, uint64_t latency_ms, uint64_t now_ms)
{
    if (pacer->latency_ms_min == 0 || latency_ms < pacer->latency_ms_min)
        pacer->latency_ms_min = latency_ms;
    detect_congestion(pacer, latency_ms, now_ms);
    if (pacer->congested_until_ms == 0 || latency_ms <= ROUND_TRIPS * pacer->latency_ms_min) return;
    uint64_t backoff_ms = latency_ms - ROUND_TRIPS * pacer->latency_ms_min;
    if (backoff_ms > MIGRATION_PACER_BACKOFF_MS_MAX) backoff_ms = MIGRATION_PACER_BACKOFF_MS_MAX;
    /* No burst follows a backoff. */
    const uint64_t until = (now_ms + BURST_MS + backoff_ms) * MIGRATION_PACER_COST_PER_MS;
    if (until > pacer->paid_until) pacer->paid_until = until;
}

bool migration_pacer_is_window_full(const struct migration_pacer *pacer, uint64_t unacked_cost)
{
    return unacked_cost > window_ms(pacer) * MIGRATION_PACER_COST_PER_MS;
}

bool migration_pacer_may_send(struct migration_pacer *pacer, bool has_clients, uint64_t now_ms)
{
    const uint64_t now = now_ms * MIGRATION_PACER_COST_PER_MS;
    if (!has_clients || pacer->paid_until < now) pacer->paid_until = now;
    return pacer->paid_until <= now + BURST_MS * MIGRATION_PACER_COST_PER_MS;
}

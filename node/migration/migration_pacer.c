#include "node/migration/migration_pacer.h"

#define BURST_MS 4u
/* A chunk may wait for one earlier group commit even if nothing is congested. */
#define ROUND_TRIPS 2u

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
    if (latency_ms <= ROUND_TRIPS * pacer->latency_ms_min) return;
    uint64_t backoff_ms = latency_ms - ROUND_TRIPS * pacer->latency_ms_min;
    if (backoff_ms > MIGRATION_PACER_BACKOFF_MS_MAX) backoff_ms = MIGRATION_PACER_BACKOFF_MS_MAX;
    /* No burst follows a backoff. */
    const uint64_t until = (now_ms + BURST_MS + backoff_ms) * MIGRATION_PACER_COST_PER_MS;
    if (until > pacer->paid_until) pacer->paid_until = until;
}

bool migration_pacer_is_window_full(const struct migration_pacer *pacer, uint64_t unacked_cost)
{
    return unacked_cost > ROUND_TRIPS * pacer->latency_ms_min * MIGRATION_PACER_COST_PER_MS;
}

bool migration_pacer_may_send(struct migration_pacer *pacer, bool has_clients, uint64_t now_ms)
{
    const uint64_t now = now_ms * MIGRATION_PACER_COST_PER_MS;
    if (!has_clients || pacer->paid_until < now) pacer->paid_until = now;
    return pacer->paid_until <= now + BURST_MS * MIGRATION_PACER_COST_PER_MS;
}

#include "node/engine/slots/ownership_budget.h"

#include "node/engine/slots/ownership_inner.h"

#define URGENT_DIVISOR 128u    /* A change by this fraction of the budget is reported at once. */
#define EXPIRED_VALID_MS 1000u /* A shard that is silent for longer may be unable to delete. */

struct ownership_budget *ownership_budget_of(const struct shard *shard)
{
    return &shard->ownership->budget;
}

void ownership_budget_note(struct shard *shard, uint32_t database, uint64_t size_max,
                           struct ownership_usage usage)
{
    struct ownership_budget *state = ownership_budget_of(shard);
    const struct ownership_usage *sent = &state->sent[database];
    const uint64_t change = usage.size > sent->size ? usage.size - sent->size
                                                    : sent->size - usage.size;
    state->usages[shard->id][database] = usage;
    state->shared &= ~(1u << database);
    state->shared |= (uint32_t)(usage.slot_count > 0) << database;
    if (!shard->was_ready) return;
    state->has_change |= change > 0 || usage.stuck_policy != sent->stuck_policy;
    if (usage.slot_count != sent->slot_count || change > size_max / URGENT_DIVISOR)
        state->is_urgent = shard->core->more = true;
}

uint64_t ownership_budget_total(const struct shard *shard, uint32_t database)
{
    uint64_t sum = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++)
        sum += ownership_budget_of(shard)->usages[id][database].size;
    return sum;
}

void ownership_budget_note_expired(struct shard *shard, uint32_t database, uint64_t size)
{
    struct ownership_budget *state = ownership_budget_of(shard);
    uint64_t *noted = &state->expired_sizes[shard->id][database];
    if (size > 0 || *noted > 0) state->is_urgent = shard->core->more = true;
    *noted = size;
}

uint64_t ownership_budget_other_expired(const struct shard *shard, uint32_t database)
{
    const struct ownership_budget *state = ownership_budget_of(shard);
    uint64_t sum = 0;
    if ((state->shared >> database & 1) == 0) return 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (id == shard->id || shard->core->now_ms >= state->heard_ms[id] + EXPIRED_VALID_MS)
            continue;
        const uint64_t expired = state->expired_sizes[id][database];
        const uint64_t used = state->usages[id][database].size;
        sum += expired < used ? expired : used;
    }
    return sum;
}

uint64_t ownership_budget_part(uint64_t size, uint32_t slot_count, uint32_t total_count)
{
    return size / total_count * slot_count + size % total_count * slot_count / total_count;
}

uint64_t ownership_budget_limit(const struct shard *shard, uint32_t database, struct budget budget)
{
    const struct ownership_budget *state = ownership_budget_of(shard);
    const struct ownership_usage *own = &state->usages[shard->id][database];
    uint64_t left = budget.size_max;
    uint64_t evicting = 0; /* A bit for each other shard that would evict down to the level. */
    uint32_t evicting_slots = own->slot_count;
    uint32_t all_slots = own->slot_count;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct ownership_usage *usage = &state->usages[id][database];
        if (id == shard->id || usage->slot_count == 0) continue;
        all_slots += usage->slot_count;
        /* A shard that has not applied a new policy yet may be able to evict under it. */
        if (usage->stuck_policy == budget.policy) {
            left -= usage->size < left ? usage->size : left;
        } else {
            evicting |= UINT64_C(1) << id;
            evicting_slots += usage->slot_count;
        }
    }
    /* Slots have migrated, and their former owner's report still counts them. */
    if (all_slots > SLOT_COUNT) return budget.size_max;
    if (own->stuck_policy != 0) return left > 0 ? left : 1;
    /* A shard below the level keeps its keys, which raises the level for the rest. */
    for (uint64_t before = 0; before != evicting;) {
        before = evicting;
        for (uint64_t ids = evicting; ids != 0; ids &= ids - 1) {
            const uint32_t id = (uint32_t)__builtin_ctzll(ids);
            const struct ownership_usage *usage = &state->usages[id][database];
            if (usage->size > ownership_budget_part(left, usage->slot_count, evicting_slots))
                continue;
            left -= usage->size;
            evicting_slots -= usage->slot_count;
            evicting &= ~(UINT64_C(1) << id);
        }
    }
    left = ownership_budget_part(left, own->slot_count, evicting_slots);
    return left > 0 ? left : 1;
}

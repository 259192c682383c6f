/* budget_reach.h - compares eviction settings by the keys that they put at risk. */
#ifndef KV_ENGINE_MEMORY_BUDGET_REACH_H
#define KV_ENGINE_MEMORY_BUDGET_REACH_H

#include "node/engine/memory/budget.h"

/* The keys that a policy may evict, in ascending order. */
enum budget_reach { BUDGET_REACH_NONE, BUDGET_REACH_EXPIRING, BUDGET_REACH_ALL };

/* An unresolved BUDGET_DEFAULT may stand for any policy. */
static inline enum budget_reach budget_reach_of(enum budget_policy policy)
{
    if (policy == BUDGET_NOEVICTION) return BUDGET_REACH_NONE;
    return budget_is_volatile(policy) ? BUDGET_REACH_EXPIRING : BUDGET_REACH_ALL;
}

/* A budget of 0 is unlimited. */
static inline bool budget_is_lower(uint64_t size_max, uint64_t other)
{
    return size_max != 0 && (other == 0 || size_max < other);
}

#endif

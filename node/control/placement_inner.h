/* placement_inner.h - the parts of the planner. Each returns false or PLACEMENT_DONE if it has no step to propose. */
#ifndef KV_CONTROL_PLACEMENT_INNER_H
#define KV_CONTROL_PLACEMENT_INNER_H

#include "node/control/placement.h"

/* Returns true if the node can receive a replica or a leader. */
static inline bool placement_is_usable(const struct placement *placement, uint32_t node)
{
    return placement->nodes[node].is_up && !placement->nodes[node].is_draining;
}

/* Counts the nodes that are not draining, whether up or down. */
uint32_t placement_staying_count(const struct placement *placement);

enum placement_result placement_drain(const struct placement *placement,
                                      struct placement_step *step);
bool placement_balance_replicas(const struct placement *placement, struct placement_step *step);
bool placement_balance_leaders(const struct placement *placement, struct placement_step *step);

/* These move data to the shards in @targets: only from the shard @source, or from any if it is PLACEMENT_NONE. */
bool placement_balance_slots(const struct placement *placement, uint32_t database,
                             const bool *targets, uint32_t source, struct placement_step *step);
bool placement_balance_databases(const struct placement *placement, const bool *targets,
                                 uint32_t source, struct placement_step *step);

#endif

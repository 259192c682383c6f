/* placement_inner.h - the parts of the planner. Each returns false or PLACEMENT_DONE if it has no step to propose. */
#ifndef KV_SHARDING_CONTROL_PLACEMENT_INNER_H
#define KV_SHARDING_CONTROL_PLACEMENT_INNER_H

#include "node/sharding/control/placement.h"

/* Returns true if the node can receive a replica or a leader. */
static inline bool placement_is_usable(const struct placement *placement, uint32_t node)
{
    return placement->nodes[node].is_up && !placement->nodes[node].is_draining;
}

/* Counts the nodes that are not draining, whether up or down. */
uint32_t placement_staying_count(const struct placement *placement);

/* Shard 0 has one on every node. */
bool placement_has_replica(const struct placement *placement, uint32_t shard, uint32_t node);
/* Returns what @node lacks for a replica of @shard, which is empty if it does not exist. */
struct placement_shortage placement_check_replica(const struct placement *placement, uint32_t shard,
                                                  uint32_t node);
/* True if the index of @node is nearly full, and @shard takes a noticeable part of it. */
bool placement_is_relieved(const struct placement *placement, uint32_t shard, uint32_t node);
/* Updates the sizes and capacities for @step. */
void placement_charge(struct placement *placement, const struct placement_step *step);

enum placement_result placement_drain(const struct placement *placement,
                                      struct placement_step *step);
/* Moves a replica off a node that is nearly full. Only for optional moves: those leave their target so far from full
 * that no replica moves back. */
bool placement_relieve(const struct placement *placement, struct placement_step *step);
bool placement_balance_replicas(const struct placement *placement, struct placement_step *step);
bool placement_balance_leaders(const struct placement *placement, struct placement_step *step);

/* These move data to the shards in @targets: only from the shard @source, or from any if it is PLACEMENT_NONE. */
bool placement_balance_slots(const struct placement *placement, uint32_t database,
                             const bool *targets, uint32_t source, struct placement_step *step);
bool placement_balance_databases(const struct placement *placement, const bool *targets,
                                 uint32_t source, struct placement_step *step);

#endif

/* placement_inner.h - the parts of the planner. Each returns false or PLACEMENT_DONE if it has no step to propose. */
#ifndef KV_SHARDING_CONTROL_PLACEMENT_INNER_H
#define KV_SHARDING_CONTROL_PLACEMENT_INNER_H

#include "node/sharding/control/placement.h"

/* Returns true if the node can receive a replica or a leader. */
static inline bool placement_is_usable(const struct placement *placement, uint32_t node)
{
    const struct placement_node *entry = &placement->nodes[node];
    return entry->is_up && !entry->is_draining && !entry->is_learner;
}

uint64_t placement_data_size(const struct placement_shard *shard); /* Of all databases. */

/* Shard 0 has one on every node. */
bool placement_has_replica(const struct placement *placement, uint32_t shard, uint32_t node);
/* Returns what @node lacks for a replica of @shard, which is empty if it does not exist. */
struct placement_shortage placement_check_replica(const struct placement *placement, uint32_t shard,
                                                  uint32_t node);
/* True if the index of @node is nearly full, and @shard takes a noticeable part of it. */
bool placement_is_relieved(const struct placement *placement, uint32_t shard, uint32_t node);
/* The same for its disk. */
bool placement_is_disk_relieved(const struct placement *placement, uint32_t shard, uint32_t node);
/* Returns by how much the indexes of @node exceed the size at which keys are evicted or writes fail. */
int64_t placement_index_excess(const struct placement *placement, uint32_t node);
/* Returns by how much @node exceeds that size @after a plan, if the plan is the cause. Otherwise 0. */
uint64_t placement_added_excess(const struct placement *before, const struct placement *after,
                                uint32_t node);
/* True if the leaders keep the indexes within the memory of @node (node/engine/memory/memory.h). */
bool placement_sets_limit(const struct placement *placement, uint32_t node);
/* True if the indexes of @node are about as large as they can get. */
bool placement_is_full(const struct placement *placement, uint32_t node);
/* Updates the sizes and capacities for @step, before its slots change their owner. */
void placement_charge(struct placement *placement, const struct placement_step *step);

enum placement_result placement_drain(const struct placement *placement,
                                      struct placement_step *step);
/* Without a step, returns the obstacle of the first replica that should move. If that has a target, the move would put
 * more replicas into one zone. */
enum placement_result placement_evacuate(const struct placement *placement,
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

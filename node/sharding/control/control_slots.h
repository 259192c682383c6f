/* control_slots.h - a rebalance that moves only the slots that its command lists. */
#ifndef KV_SHARDING_CONTROL_CONTROL_SLOTS_H
#define KV_SHARDING_CONTROL_CONTROL_SLOTS_H

#include "node/metadata/map/shard_map.h"
#include "node/sharding/control/placement.h"

struct eval;

static inline bool control_slots_are_listed(const struct shard_operation *operation)
{
    return operation->kind == SHARD_OPERATION_REBALANCE && operation->nodes[0] != 0;
}
/* Stores the moves of @list, "database:slot:shard,...", in @operation. Returns false after an error reply. */
bool control_slots_read(struct eval *eval, const struct shard_map *map, struct slice list,
                        struct shard_operation *operation);
/* Like placement_next(). */
enum placement_result control_slots_next(const struct placement *placement,
                                         const struct shard_operation *operation,
                                         struct placement_step *step);

#endif

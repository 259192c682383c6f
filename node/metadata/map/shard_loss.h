/* shard_loss.h - shards that the operator has declared lost.
 *
 * A lost shard is being removed and has no replicas. It stays in the map until other shards have adopted its slots. */
#ifndef KV_METADATA_MAP_SHARD_LOSS_H
#define KV_METADATA_MAP_SHARD_LOSS_H

#include "node/metadata/map/shard_map.h"

/* For messages about a shard without a quorum. */
#define SHARD_LOSS_ADVICE                                                                          \
    "start its nodes. If their data is lost, use `kvnode recover --shard` on a surviving "         \
    "replica, or else `kvctl shard remove --force`"

static inline void shard_loss_declare(struct shard_map *map, uint32_t shard)
{
    map->shards[shard] = (struct shard_entry){.state = SHARD_REMOVING};
}

static inline bool shard_loss_is_declared(const struct shard_map *map, uint32_t shard)
{
    return map->shards[shard].state == SHARD_REMOVING && map->shards[shard].replica_count == 0;
}

#endif

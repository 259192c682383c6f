/* shard_status.h - what every core knows about each shard, from reports of the replicas. It may be out of date. */
#ifndef KV_REPLICATION_BUS_SHARD_STATUS_H
#define KV_REPLICATION_BUS_SHARD_STATUS_H

#include "node/metadata/map/shard_map.h"
#include "node/replication/bus/bus.h"

/* Core 0 computes this (node/sharding/control/gossip.h) and copies it to the other cores of its node. */
struct shard_status {
    uint64_t nodes[SHARD_NODES_MAX];
    uint64_t leaders[SHARDS_MAX];
    uint32_t up[SHARDS_MAX]; /* A bit for each index of nodes. */
    /* struct cluster_baseline of shard 0, without padding. */
    uint32_t baseline_level, baseline_source;
};

/* Returns the node that leads @shard, or 0 if none is known. */
uint64_t shard_status_leader(const struct core *core, uint32_t shard);
/* Returns true if @node is reachable and runs a replica of @shard that accepts sessions and is not leaving. */
bool shard_status_is_up(const struct core *core, uint32_t shard, uint64_t node);
/* Returns the leader of @shard, or else any replica that is up. The node is 0 if there is none. */
struct bus_address shard_status_address(const struct core *core, uint32_t shard);

#endif

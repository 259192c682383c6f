/* topology.h - a sharded cluster in the terms of Redis Cluster, where a node has a single role.
 *
 * A node is a master if it leads a shard with slots of database 0. Any other node is a replica of the leader of the
 * largest such shard that it stores. Nodes are identified by their id in shard 0. */
#ifndef KV_REPLICATION_BUS_TOPOLOGY_H
#define KV_REPLICATION_BUS_TOPOLOGY_H

#include "node/metadata/map/shard_map.h"

struct core;

struct topology {
    uint32_t slot_counts[SHARDS_MAX];
    /* Clients reject a slot table with gaps, so another node stands in for a missing leader. 0 without slots. */
    uint64_t masters[SHARDS_MAX];
};

/* Returns the shard map in core 0 of a sharded cluster, otherwise NULL. */
const struct shard_map *topology_map(const struct core *core);
/* Requires that map. */
void topology_get(const struct core *core, struct topology *topology);
/* Returns the leader of @shard, or its stand-in. All nodes that have the same view choose the same one. */
uint64_t topology_shard_master(const struct core *core, uint32_t shard);
/* True just after a start, until this node has heard of the leaders. Stand-ins would mislead a client then. */
bool topology_is_incomplete(const struct core *core);
/* Returns @node if it is a master, otherwise its master. */
uint64_t topology_master(const struct core *core, const struct topology *topology, uint64_t node);

#endif

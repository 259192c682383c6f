/* router_stale.h - what the router remembers for Cluster clients whose topology may be out of date. */
#ifndef KV_SHARDING_ROUTER_ROUTER_STALE_H
#define KV_SHARDING_ROUTER_ROUTER_STALE_H

#include "node/metadata/map/shard_map.h"

struct router;

/* Changes of the topology that Cluster clients may have missed. */
struct router_changes {
    uint64_t grace_until_ms;
    uint64_t leaders[SHARDS_MAX];
    struct router_member {
        uint64_t node, joined_ms;
    } members[SHARD_MAP_NODES_MAX];
};

void router_stale_note_map(struct router *router, const struct shard_map *map);
void router_stale_note_leaders(struct router *router);

#endif

/* router_stale.h - what the router remembers for Cluster clients whose topology may be out of date. */
#ifndef KV_ROUTER_ROUTER_STALE_H
#define KV_ROUTER_ROUTER_STALE_H

#include "node/setup/shard_map.h"

struct router;
struct session;

/* Changes of the topology that Cluster clients may have missed. */
struct router_changes {
    uint64_t grace_until_ms;
    uint64_t leaders[SHARDS_MAX];
    struct router_member {
        uint64_t node, joined_ms;
    } members[SHARD_MAP_NODES_MAX];
    struct router_merged {
        uint64_t at_ms; /* UINT64_MAX while the database is split. */
        uint64_t leader;
    } merged[SPACE_DATABASES];
};

void router_stale_note_map(struct router *router, const struct shard_map *map);
void router_stale_note_leaders(struct router *router);
/* True if the client may still take its database for split. */
bool router_stale_missed_merge(const struct router *router, const struct session *session);

#endif

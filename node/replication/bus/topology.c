#include "node/replication/bus/topology.h"

#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"

const struct shard_map *topology_map(const struct core *core)
{
    return core->shard->id == 0 ? core->sharding->map : NULL;
}

uint64_t topology_shard_master(const struct core *core, uint32_t shard)
{
    const struct shard_map *map = topology_map(core);
    uint64_t node = shard_status_leader(core, shard);
    for (uint32_t i = 0; node == 0 && i < map->node_count; i++)
        if (shard_status_is_up(core, shard, map->nodes[i].id)) node = map->nodes[i].id;
    if (node == 0) node = shard_status_leader(core, 0);
    return node != 0 ? node : core->sharding->node_id;
}

void topology_get(const struct core *core, struct topology *topology)
{
    const struct shard_map *map = topology_map(core);
    *topology = (struct topology){.masters = {0}};
    for (uint32_t first = 0, last = 0; first < SLOT_COUNT; first = last + 1) {
        const uint32_t shard = map->owners[0][first];
        last = shard_map_run_end(map, 0, first);
        topology->slot_counts[shard] += last - first + 1;
        topology->masters[shard] = topology_shard_master(core, shard);
    }
}

bool topology_is_incomplete(const struct core *core)
{
    const struct shard_map *map = topology_map(core);
    /* The request is answered before its own timeout. */
    const uint64_t wait_ms = core->config->park_ms - core->config->park_ms / 8;
    if (map == NULL || core->now_ms - core->started_ms >= wait_ms) return false;
    for (uint32_t first = 0; first < SLOT_COUNT; first = shard_map_run_end(map, 0, first) + 1) {
        if (shard_status_leader(core, map->owners[0][first]) == 0) return true;
    }
    return false;
}

uint64_t topology_master(const struct core *core, const struct topology *topology, uint64_t node)
{
    const struct shard_map *map = topology_map(core);
    uint64_t master = topology->masters[map->owners[0][0]];
    uint32_t most = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct shard_entry *entry = &map->shards[id];
        if (topology->masters[id] == node) return node;
        const bool is_stored = id == 0 || shard_map_replica(entry, node) < entry->replica_count;
        if (!is_stored || topology->slot_counts[id] <= most) continue;
        most = topology->slot_counts[id];
        master = topology->masters[id];
    }
    return master;
}

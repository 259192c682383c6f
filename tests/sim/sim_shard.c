#include "tests/sim/sim_shard.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "raft/replica.h"
#include "storage/base/check.h"
#include "tests/sim/sim.h"

void sim_shard_attach(struct sim *sim, struct sim_node *node)
{
    const uint64_t cluster_id = node->core->identity->cluster_id;
    for (uint32_t i = 1; i < sim->shard_count; i++) {
        node->shard = &sim->shards[i];
        if (node->shard->id == node->shard_id && node->shard->cluster_id == cluster_id) return;
    }
    CHECK(sim->shard_count < SIM_GROUPS_MAX);
    node->shard = &sim->shards[sim->shard_count++];
    node->shard->id = node->shard_id;
    node->shard->cluster_id = cluster_id;
    check_owner_init(sim, node->shard);
}

struct sim_node *sim_shard_leader(struct sim *sim, uint32_t id)
{
    struct sim_node *best = NULL;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        struct sim_node *node = sim_core(sim, id, i);
        if (node == NULL || node->core == NULL) continue;
        const struct replica *replica = core_replica(node->core);
        if (replica == NULL || replica_role(replica) != REPLICA_LEADER) continue;
        if (best == NULL || node->shard > best->shard ||
            (node->shard == best->shard &&
             replica_term(replica) >= replica_term(core_replica(best->core))))
            best = node;
    }
    return best;
}

struct sim_node *sim_shard_any_core(struct sim *sim, uint32_t number)
{
    struct sim_node *chosen = &sim->nodes[number];
    uint32_t count = 1;
    for (uint32_t id = number + sim->node_count; id < sim->core_count; id += sim->node_count) {
        if (sim->nodes[id].host.has_directory && sim_below(sim, ++count) == 0)
            chosen = &sim->nodes[id];
    }
    return chosen;
}

const struct shard_map *sim_shard_map(const struct sim *sim)
{
    const struct shard_map *newest = NULL;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if (sim->nodes[i].core == NULL) continue;
        const struct shard_map *map = sim->nodes[i].core->sharding->map;
        if (map != NULL && (newest == NULL || map->version > newest->version)) newest = map;
    }
    return newest;
}

uint64_t sim_shard_position(const struct sim *sim)
{
    return sim->options.shards ? sim->counts.entries : sim->shards[0].log.last;
}

bool sim_shard_has_gap(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        if (sim->shards[i].past.has_gap) return true;
    }
    return false;
}

uint64_t sim_shard_number(const char *json, const char *name)
{
    char pattern[32];
    const int size = snprintf(pattern, sizeof pattern, "\"%s\":", name);
    const char *field = strstr(json, pattern);
    return field != NULL ? strtoull(field + size, NULL, 10) : 0;
}

void sim_shard_close(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->shard_count; i++) {
        check_log_close(&sim->shards[i].log);
        check_past_close(&sim->shards[i].past);
        check_member_close(&sim->shards[i].member);
        check_large_close(&sim->shards[i].large);
        check_owner_close(&sim->shards[i].owner);
    }
    buf_close(&sim->owners.epochs);
    check_twopc_close(&sim->twopc);
}

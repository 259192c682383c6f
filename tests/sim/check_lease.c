#include "tests/sim/check_lease.h"

#include "node/engine/shard.h"
#include "raft/lease.h"
#include "raft/replica.h"
#include "tests/sim/sim.h"

void check_lease_turn(struct sim *sim, const struct sim_node *node)
{
    const struct replica *replica = core_replica(node->core);
    if (replica_role(replica) != REPLICA_LEADER) return;
    if (replica_term(replica) > node->shard->led_term)
        node->shard->led_term = replica_term(replica);
    if (sim->node_count > 1 && lease_is_held(replica)) sim->counts.lease_turns++;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const struct sim_node *peer = sim_core(sim, node->shard_id, i);
        if (peer->core == NULL || peer->shard != node->shard) continue;
        const struct replica *other = core_replica(peer->core);
        if (other != NULL && replica_term(other) < node->shard->led_term && lease_is_held(other))
            sim_fail(sim, "n%u holds a lease although a later term has a leader", i + 1);
    }
}

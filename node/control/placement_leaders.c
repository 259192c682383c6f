/* placement_leaders.c - evens out the number of shards that each node leads.
 *
 * A busy node may share no shard with an idle one, so the planner searches for the shortest chain of transfers
 * between them (an augmenting path). It returns the last transfer, which leaves a shorter chain. */
#include "node/control/placement_inner.h"
#include "storage/base/mem.h"

struct visit {
    uint32_t leader_count;
    uint32_t distance; /* Transfers from a busy node; PLACEMENT_NONE if not reached. */
};

/* Searches breadth first from the nodes that lead @level shards for one that leads at least two fewer. */
static bool find_transfer(const struct placement *placement, struct visit *nodes, uint32_t level,
                          struct placement_step *step)
{
    for (uint32_t node = 0; node < placement->node_count; node++)
        nodes[node].distance = nodes[node].leader_count == level ? 0 : PLACEMENT_NONE;
    uint32_t fewest = level - 1;
    bool has_grown = true;
    for (uint32_t distance = 0; has_grown && fewest == level - 1; distance++) {
        has_grown = false;
        for (uint32_t id = 1; id < placement->shard_count; id++) {
            const struct placement_shard *shard = &placement->shards[id];
            uint32_t from = shard->leader;
            if (!shard->exists || from == PLACEMENT_NONE) continue;
            if (nodes[from].distance != distance || !placement->nodes[from].is_up) continue;
            for (uint32_t i = 0; i < shard->replica_count; i++) {
                uint32_t to = shard->replicas[i];
                if (nodes[to].distance != PLACEMENT_NONE || !placement_is_usable(placement, to))
                    continue;
                nodes[to].distance = distance + 1;
                has_grown = true;
                if (nodes[to].leader_count >= fewest) continue;
                fewest = nodes[to].leader_count;
                *step = (struct placement_step){
                    .kind = PLACEMENT_TRANSFER_LEADER, .shard = id, .from = from, .to = to};
            }
        }
    }
    return fewest < level - 1;
}

bool placement_balance_leaders(const struct placement *placement, struct placement_step *step)
{
    struct visit *nodes = mem_zero(placement->node_count * sizeof *nodes);
    /* Leading shard 0 is no load where that shard holds only metadata. */
    uint32_t first = placement_staying_count(placement) > PLACEMENT_REPLICAS ? 1 : 0;
    uint32_t level = 0;
    for (uint32_t id = first; id < placement->shard_count; id++) {
        const struct placement_shard *shard = &placement->shards[id];
        if (!shard->exists || shard->leader == PLACEMENT_NONE) continue;
        if (++nodes[shard->leader].leader_count > level) level++;
    }
    while (level >= 2 && !find_transfer(placement, nodes, level, step)) level--;
    mem_free(nodes);
    return level >= 2;
}

/* placement_leaders.c - evens out the load of the shards that each node leads, and keeps leaders off unhealthy nodes.
 *
 * A busy node may share no shard with an idle one, so the planner searches for the shortest chain of transfers
 * between them (an augmenting path). It returns the last transfer, which leaves a shorter chain. Chains consist of
 * idle shards; a heavier one moves directly. Either reduces the sum of the squared loads, so no assignment recurs. */
#include "node/sharding/control/placement_inner.h"
#include "storage/base/mem.h"

struct visit {
    uint32_t load;
    uint32_t distance; /* Transfers from a busy node; PLACEMENT_NONE if not reached. */
};

static uint32_t weight_of(const struct placement_shard *shard)
{
    return shard->weight > 0 ? shard->weight : 1;
}

static bool may_lead(const struct placement *placement, uint32_t node)
{
    return placement_is_usable(placement, node) && !placement->nodes[node].is_unhealthy;
}

static bool is_transferable(const struct placement *placement, const struct placement_shard *shard)
{
    return shard->exists && !shard->is_leader_pinned && shard->leader != PLACEMENT_NONE &&
           placement->nodes[shard->leader].is_up;
}

/* Finds the best transfer off an unhealthy node, or of a heavy shard. The margin prevents one for similar loads. */
static bool find_direct_transfer(const struct placement *placement, const struct visit *nodes,
                                 struct placement_step *step)
{
    int64_t best = 0;
    for (uint32_t id = 1; id < placement->shard_count; id++) {
        const struct placement_shard *shard = &placement->shards[id];
        if (!is_transferable(placement, shard)) continue;
        const uint32_t from = shard->leader;
        const int64_t weight = weight_of(shard);
        const bool is_unhealthy = placement->nodes[from].is_unhealthy;
        for (uint32_t i = 0; (is_unhealthy || weight > 1) && i < shard->replica_count; i++) {
            const uint32_t to = shard->replicas[i];
            const int64_t gain = (int64_t)nodes[from].load - nodes[to].load - weight - weight / 4;
            const int64_t score = is_unhealthy ? INT64_MAX - nodes[to].load : gain * weight;
            if (!may_lead(placement, to) || score <= best) continue;
            best = score;
            *step = (struct placement_step){
                .kind = PLACEMENT_TRANSFER_LEADER, .shard = id, .from = from, .to = to};
        }
    }
    return best > 0;
}

/* Searches breadth first from the nodes with the load @level for one with at least two less. */
static bool find_transfer(const struct placement *placement, struct visit *nodes, uint32_t level,
                          struct placement_step *step)
{
    for (uint32_t node = 0; node < placement->node_count; node++)
        nodes[node].distance = nodes[node].load == level ? 0 : PLACEMENT_NONE;
    uint32_t fewest = level - 1;
    bool has_grown = true;
    for (uint32_t distance = 0; has_grown && fewest == level - 1; distance++) {
        has_grown = false;
        for (uint32_t id = 1; id < placement->shard_count; id++) {
            const struct placement_shard *shard = &placement->shards[id];
            uint32_t from = shard->leader;
            if (!is_transferable(placement, shard) || weight_of(shard) > 1 ||
                nodes[from].distance != distance)
                continue;
            for (uint32_t i = 0; i < shard->replica_count; i++) {
                uint32_t to = shard->replicas[i];
                if (nodes[to].distance != PLACEMENT_NONE || !may_lead(placement, to)) continue;
                nodes[to].distance = distance + 1;
                has_grown = true;
                if (nodes[to].load >= fewest) continue;
                fewest = nodes[to].load;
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
        nodes[shard->leader].load += weight_of(shard);
        if (nodes[shard->leader].load > level) level = nodes[shard->leader].load;
    }
    bool has_step = find_direct_transfer(placement, nodes, step);
    for (; !has_step && level >= 2; level--)
        has_step = find_transfer(placement, nodes, level, step);
    mem_free(nodes);
    return has_step;
}

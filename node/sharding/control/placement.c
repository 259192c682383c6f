#include "node/sharding/control/placement.h"

#include <string.h>

#include "node/sharding/control/placement_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

void placement_init(struct placement *placement, uint32_t node_count, uint32_t shard_count,
                    uint32_t database_count)
{
    CHECK(shard_count > 0);
    CHECK(shard_count <= SLOT_COUNT);
    CHECK(database_count <= SPACE_DATABASES);
    *placement = (struct placement){
        .node_count = node_count,
        .shard_count = shard_count,
        .database_count = database_count,
        .nodes = mem_zero(node_count * sizeof *placement->nodes),
        .shards = mem_zero(shard_count * sizeof *placement->shards),
        .databases = mem_zero(database_count * sizeof *placement->databases),
    };
    placement->shards[0].exists = true;
    for (uint32_t id = 0; id < shard_count; id++) placement->shards[id].leader = PLACEMENT_NONE;
}

void placement_copy(const struct placement *placement, struct placement *copy)
{
    *copy = *placement;
    copy->nodes = mem_copy(placement->nodes, placement->node_count * sizeof *copy->nodes);
    copy->shards = mem_copy(placement->shards, placement->shard_count * sizeof *copy->shards);
    copy->databases = mem_copy(placement->databases,
                               placement->database_count * sizeof *copy->databases);
}

void placement_close(struct placement *placement)
{
    mem_free(placement->nodes);
    mem_free(placement->shards);
    mem_free(placement->databases);
    *placement = (struct placement){0};
}

uint32_t placement_staying_count(const struct placement *placement)
{
    uint32_t count = 0;
    for (uint32_t node = 0; node < placement->node_count; node++)
        count += !placement->nodes[node].is_draining && !placement->nodes[node].is_learner;
    return count;
}

/* Counts the replicas of all shards but shard 0. */
static uint32_t replica_total(const struct placement *placement)
{
    uint32_t count = 0;
    for (uint32_t id = 1; id < placement->shard_count; id++)
        if (placement->shards[id].exists) count += placement->shards[id].replica_count;
    return count;
}

/* Returns true if a node would hold no part of the split databases, however the replicas are placed. */
static bool needs_shard(const struct placement *placement)
{
    bool has_split = false;
    for (uint32_t database = 0; database < placement->database_count; database++)
        has_split |= placement->databases[database].is_split;
    uint32_t usable_count = 0;
    for (uint32_t node = 0; node < placement->node_count; node++)
        usable_count += placement_is_usable(placement, node);
    uint32_t replica_count = 0;
    for (uint32_t id = 1; id < placement->shard_count; id++) {
        const struct placement_shard *shard = &placement->shards[id];
        if (!shard->exists) continue;
        replica_count += shard->replica_count > PLACEMENT_REPLICAS ? shard->replica_count
                                                                   : PLACEMENT_REPLICAS;
    }
    return has_split && usable_count > PLACEMENT_REPLICAS && replica_count < usable_count;
}

/* Moves the data of the shard @vacated to the others, or evens out all data if it is PLACEMENT_NONE. */
static bool balance_data(const struct placement *placement, uint32_t vacated, bool *targets,
                         struct placement_step *step)
{
    bool has_target = false;
    for (uint32_t id = 1; id < placement->shard_count; id++) {
        targets[id] = placement->shards[id].exists && id != vacated;
        has_target |= targets[id];
    }
    /* Data in shard 0 occupies every node. */
    targets[0] = !has_target || placement_staying_count(placement) <= PLACEMENT_REPLICAS;
    for (uint32_t database = 0; database < placement->database_count; database++)
        if (placement->databases[database].is_split &&
            placement_balance_slots(placement, database, targets, vacated, step))
            return true;
    return placement_balance_databases(placement, targets, vacated, step);
}

/* No phase creates work for an earlier one, except that data may fill a disk. Replicas move before data so that new
 * shards move while they are empty. */
static bool rebalance(const struct placement *placement, bool *targets, struct placement_step *step)
{
    if (replica_total(placement) == 0) return false;
    return placement_evacuate(placement, step) == PLACEMENT_STEP ||
           (needs_shard(placement) && placement_new_shard(placement, step)) ||
           placement_balance_replicas(placement, step) ||
           balance_data(placement, PLACEMENT_NONE, targets, step) ||
           placement_balance_leaders(placement, step);
}

enum placement_result placement_next(const struct placement *placement,
                                     const struct placement_goal *goal, struct placement_step *step)
{
    if (goal->kind == PLACEMENT_DRAIN || goal->kind == PLACEMENT_REBALANCE) {
        enum placement_result result = placement_drain(placement, step);
        if (result != PLACEMENT_DONE) return result;
    }
    if (goal->kind == PLACEMENT_EVACUATE) return placement_evacuate(placement, step);
    bool *targets = mem_zero(placement->shard_count * sizeof *targets);
    bool has_step = false;
    switch (goal->kind) {
    case PLACEMENT_DRAIN:
    case PLACEMENT_EVACUATE: break;
    case PLACEMENT_REBALANCE: has_step = rebalance(placement, targets, step); break;
    case PLACEMENT_SPREAD:
        has_step = (placement->is_optional && placement_relieve(placement, step)) ||
                   placement_balance_replicas(placement, step) ||
                   placement_balance_leaders(placement, step);
        break;
    case PLACEMENT_VACATE: has_step = balance_data(placement, goal->shard, targets, step); break;
    case PLACEMENT_SPLIT:
        for (uint32_t id = 0; id < placement->shard_count; id++)
            targets[id] = placement->shards[id].exists && (!goal->targets || goal->targets[id]);
        has_step = placement_balance_slots(placement, goal->database, targets, PLACEMENT_NONE,
                                           step);
        break;
    case PLACEMENT_GATHER:
        targets[goal->shard] = true;
        has_step = placement_balance_slots(placement, goal->database, targets, PLACEMENT_NONE,
                                           step);
        if (!placement->databases[goal->database].is_split) step->kind = PLACEMENT_MOVE_DATABASE;
        break;
    }
    mem_free(targets);
    return has_step ? PLACEMENT_STEP : PLACEMENT_DONE;
}

static void move_replica(struct placement_shard *shard, uint32_t from, uint32_t to)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i] != from) shard->replicas[count++] = shard->replicas[i];
    if (to != PLACEMENT_NONE) {
        CHECK(count < PLACEMENT_REPLICAS_MAX);
        shard->replicas[count++] = to;
    }
    shard->replica_count = count;
    if (from == PLACEMENT_NONE || shard->leader != from) return;
    CHECK(count > 0);
    shard->leader = shard->replicas[count - 1];
}

void placement_apply(struct placement *placement, const struct placement_step *step)
{
    struct placement_shard *shard = &placement->shards[step->shard];
    if (placement->unfit.shortage.amount == 0) {
        placement->unfit = *step;
        if (step->shortage.amount == 0)
            placement->unfit.shortage = placement_check(placement, step);
    }
    if (step->shortage.amount != 0) return;

    placement_charge(placement, step);
    switch (step->kind) {
    case PLACEMENT_ADD_SHARD:
        *shard = (struct placement_shard){.exists = true,
                                          .leader = step->replicas[0],
                                          .replica_count = step->replica_count,
                                          .disk_size = placement->empty_disk_size};
        memcpy(shard->replicas, step->replicas, sizeof step->replicas);
        break;
    case PLACEMENT_MOVE_REPLICA: move_replica(shard, step->from, step->to); break;
    case PLACEMENT_TRANSFER_LEADER: shard->leader = step->to; break;
    case PLACEMENT_MOVE_SLOTS:
    case PLACEMENT_MOVE_DATABASE:
        placement->databases[step->database].is_split = step->kind == PLACEMENT_MOVE_SLOTS;
        for (uint32_t slot = step->first; slot <= step->last; slot++)
            placement->databases[step->database].owners[slot] = (uint16_t)step->to;
        break;
    }
}

void placement_remove_node(struct placement *placement, uint32_t node)
{
    struct placement_step step;
    enum placement_result result = PLACEMENT_STEP;
    placement->nodes[node].is_draining = true;
    while (result == PLACEMENT_STEP) {
        result = placement_drain(placement, &step);
        if (result == PLACEMENT_STEP || result == PLACEMENT_NO_ROOM)
            placement_apply(placement, &step);
    }
}

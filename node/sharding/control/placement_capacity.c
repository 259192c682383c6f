/* placement_capacity.c - decides whether a step fits in the memory, disks and file descriptors of the nodes. */
#include "node/config/config_memory.h"
#include "node/sharding/control/placement_inner.h"
#include "node/sharding/migration/migration.h"

#define FULL 1000u
/* As for the target of a migration. The rest lets the shards of the node go on accepting writes. */
#define FILL_REQUIRED 921u
#define FILL_OPTIONAL 800u /* Below doctor's warning. */
/* A full index exceeds its limit by the reserve for consumers (node/engine/memory/growth.h). */
#define FILL_MAX 1100u
#define EVICTION_DIVISOR 16u /* Eviction keeps this part of the limit free. */
/* The size of a full cache varies by this part of the limit, and so does the memory of equal machines. */
#define NOISE_DIVISOR 64u

/* The free disk space that a node keeps: that of some empty replicas, and a share of its data for compaction. */
struct disk_margin {
    uint64_t empty_count, divisor;
};

static const struct disk_margin margin_required = {1, 8};
/* Replicas leave below this, while they can still log that. It is just above doctor's warning. */
static const struct disk_margin margin_low = {2, 4};
static const struct disk_margin margin_optional = {3, 3}; /* So that they do not leave again. */

/* What a node holds, or is to hold in addition. */
struct demand {
    uint64_t index_size, disk_size;
    uint32_t replica_count;
};

bool placement_has_replica(const struct placement *placement, uint32_t shard, uint32_t node)
{
    const struct placement_shard *entry = &placement->shards[shard];
    for (uint32_t i = 0; entry->exists && i < entry->replica_count; i++)
        if (entry->replicas[i] == node) return true;
    return shard == 0;
}

static struct demand add_held(const struct placement *placement, uint32_t node,
                              struct demand demand)
{
    for (uint32_t id = 0; id < placement->shard_count; id++) {
        if (!placement_has_replica(placement, id, node)) continue;
        demand.index_size += placement->shards[id].index_size;
        demand.disk_size += placement->shards[id].disk_size;
        demand.replica_count += id != 0;
    }
    return demand;
}

/* Returns what @node lacks, if positive, for @extra bytes and the @margin. */
static int64_t missing_disk(const struct placement *placement, uint32_t node, uint64_t extra,
                            struct disk_margin margin)
{
    const struct demand total = add_held(placement, node, (struct demand){.disk_size = extra});
    return (int64_t)(extra + margin.empty_count * placement->empty_disk_size +
                     total.disk_size / margin.divisor) -
           placement->nodes[node].capacity.disk_size;
}

/* As config_usable_memory(), which leaves at least half of the memory. */
static uint64_t index_limit(const struct placement_capacity *capacity, uint32_t replica_count)
{
    const uint64_t fixed = replica_count * capacity->replica_size;
    const uint64_t half = capacity->memory_size / 2;
    const uint64_t limit = config_index_limit(fixed < half ? capacity->memory_size - fixed : half);
    return capacity->index_size_max != 0 && capacity->index_size_max < limit
               ? capacity->index_size_max
               : limit;
}

int64_t placement_free_memory(const struct placement *placement, uint32_t node)
{
    const struct demand held = add_held(placement, node, (struct demand){0});
    return (int64_t)index_limit(&placement->nodes[node].capacity, held.replica_count) -
           (int64_t)held.index_size;
}

static int64_t present_limit(const struct placement *placement, uint32_t node)
{
    return (int64_t)index_limit(&placement->nodes[node].capacity,
                                add_held(placement, node, (struct demand){0}).replica_count);
}

int64_t placement_index_excess(const struct placement *placement, uint32_t node)
{
    if (placement->nodes[node].capacity.memory_size == 0) return INT64_MIN;
    return (placement->evicts ? present_limit(placement, node) / EVICTION_DIVISOR : 0) -
           placement_free_memory(placement, node);
}

bool placement_is_full(const struct placement *placement, uint32_t node)
{
    return placement_index_excess(placement, node) >
           -present_limit(placement, node) / NOISE_DIVISOR;
}

bool placement_sets_limit(const struct placement *placement, uint32_t node)
{
    const struct placement_node *entry = &placement->nodes[node];
    return !entry->is_learner && !entry->is_draining &&
           (!entry->is_standby || add_held(placement, node, (struct demand){0}).replica_count > 0);
}

/* True if a shard that has data is on @other @before a plan, and on @node @after it. */
static bool shares_data(const struct placement *before, const struct placement *after,
                        uint32_t other, uint32_t node)
{
    const uint64_t least = add_held(after, node, (struct demand){0}).index_size / NOISE_DIVISOR;
    for (uint32_t id = 0; id < before->shard_count; id++)
        if (before->shards[id].index_size >= least && placement_has_replica(before, id, other) &&
            placement_has_replica(after, id, node))
            return true;
    return false;
}

/* Data that fills its present voters is no worse off on a node like them. */
uint64_t placement_added_excess(const struct placement *before, const struct placement *after,
                                uint32_t node)
{
    const int64_t excess = placement_index_excess(after, node);
    for (uint32_t i = 0; excess > 0 && i < before->node_count; i++) {
        const struct placement_node *voter = &before->nodes[i];
        if (voter->is_standby || voter->is_learner || !placement_is_full(before, i) ||
            !shares_data(before, after, i, node))
            continue;

        /* The shards outgrow a node that is down, so its excess says nothing. */
        const int64_t present = voter->is_up ? placement_index_excess(before, i) : 0;
        if (excess <= (present > 0 ? present : 0) + present_limit(after, node) / NOISE_DIVISOR)
            return 0;
    }
    return excess > 0 ? (uint64_t)excess : 0;
}

uint64_t placement_vote_excess(const struct placement *placement, uint32_t node)
{
    return placement_added_excess(placement, placement, node);
}

/* Checks @node with @extra. Its index may reach @fill thousandths of its limit; 0: any size. */
static struct placement_shortage check_node(const struct placement *placement, uint32_t node,
                                            struct demand extra, uint64_t fill)
{
    const struct placement_capacity *capacity = &placement->nodes[node].capacity;
    if (capacity->memory_size == 0) return (struct placement_shortage){0};
    const struct demand total = add_held(placement, node, extra);
    const uint64_t fixed = total.replica_count * capacity->replica_size;
    const uint64_t limit = index_limit(capacity, total.replica_count) * fill / FULL;
    const struct disk_margin margin = placement->is_optional || placement->spares_disks
                                          ? margin_optional
                                          : margin_required;
    const int64_t missing[] = {
        [PLACEMENT_INDEX] = fill != 0 ? (int64_t)total.index_size - (int64_t)limit : 0,
        [PLACEMENT_MEMORY] = extra.replica_count > 0
                                 ? 2 * (int64_t)fixed - (int64_t)capacity->memory_size
                                 : 0,
        [PLACEMENT_DISK] = extra.disk_size > 0 || extra.replica_count > 0
                               ? missing_disk(placement, node, extra.disk_size, margin)
                               : 0,
        [PLACEMENT_FILES] = extra.replica_count > 0 ? PLACEMENT_REPLICA_FILES - capacity->file_count
                                                    : 0};
    for (enum placement_resource resource = 0; resource <= PLACEMENT_FILES; resource++)
        if (missing[resource] > 0)
            return (struct placement_shortage){
                .amount = (uint64_t)missing[resource], .resource = resource, .node = node};
    return (struct placement_shortage){0};
}

/* A shard that has filled its nodes, as a cache does, may go to a node that it leaves no fuller than those. */
static uint64_t allowed_fill(const struct placement *placement, const struct placement_shard *shard)
{
    uint64_t fill = FILL_REQUIRED;
    if (placement->is_optional) return FILL_OPTIONAL;
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct placement_node *node = &placement->nodes[shard->replicas[i]];
        if (node->capacity.memory_size == 0) continue;
        const struct demand held = add_held(placement, shard->replicas[i], (struct demand){0});
        const uint64_t own = held.index_size * FULL /
                                 index_limit(&node->capacity, held.replica_count) +
                             1;
        if (own > fill) fill = own;
    }
    return fill < FILL_MAX ? fill : FILL_MAX;
}

struct placement_shortage placement_check_replica(const struct placement *placement, uint32_t shard,
                                                  uint32_t node)
{
    const struct placement_shard *entry = &placement->shards[shard];
    if (placement->nodes[node].capacity.memory_size == 0) return (struct placement_shortage){0};
    if (entry->exists)
        return check_node(placement, node, (struct demand){entry->index_size, entry->disk_size, 1},
                          allowed_fill(placement, entry));
    return check_node(placement, node, (struct demand){0, placement->empty_disk_size, 1},
                      placement->evicts ? 0 : FULL);
}

struct placement_shortage placement_check_held(const struct placement *placement, uint32_t node)
{
    const struct placement_capacity *capacity = &placement->nodes[node].capacity;
    const struct placement_shortage shortage = check_node(placement, node, (struct demand){0},
                                                          FILL_MAX);
    if (shortage.amount != 0 || capacity->memory_size == 0 || capacity->disk_size >= 0)
        return shortage;
    return (struct placement_shortage){
        .amount = (uint64_t)-capacity->disk_size, .resource = PLACEMENT_DISK, .node = node};
}

bool placement_is_nearly_full(const struct placement *placement, uint32_t node)
{
    return check_node(placement, node, (struct demand){0}, FILL_REQUIRED).amount != 0;
}

bool placement_is_relieved(const struct placement *placement, uint32_t shard, uint32_t node)
{
    const struct demand held = add_held(placement, node, (struct demand){0});
    return placement_is_nearly_full(placement, node) &&
           placement->shards[shard].index_size >= held.index_size / 16;
}

bool placement_is_disk_low(const struct placement *placement, uint32_t node)
{
    return placement->nodes[node].is_disk_full ||
           (placement->nodes[node].capacity.memory_size != 0 &&
            missing_disk(placement, node, 0, margin_low) > 0);
}

bool placement_is_disk_relieved(const struct placement *placement, uint32_t shard, uint32_t node)
{
    return placement_is_disk_low(placement, node) &&
           placement->shards[shard].disk_size >=
               add_held(placement, node, (struct demand){0}).disk_size / 16;
}

bool placement_is_stalled(const struct placement *placement, uint32_t shard)
{
    const struct placement_shard *entry = &placement->shards[shard];
    uint32_t healthy_count = 0;
    bool has_full = false;
    for (uint32_t i = 0; i < entry->replica_count; i++) {
        const struct placement_node *node = &placement->nodes[entry->replicas[i]];
        healthy_count += node->is_up && !node->is_disk_full;
        has_full |= node->is_disk_full;
    }
    return has_full && healthy_count <= entry->replica_count / 2;
}

uint64_t placement_data_size(const struct placement_shard *shard)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) size += shard->data_sizes[i];
    return size;
}

/* An estimate, which assumes that the slots of a database are equally large within a shard. The slots of a lost shard
 * move without keys. */
static struct demand moved_by(const struct placement *placement, const struct placement_step *step)
{
    const struct placement_database *database = &placement->databases[step->database];
    const struct placement_shard *source = &placement->shards[step->from];
    const uint64_t slots = step->last + 1u - step->first;
    const uint64_t index_size = database->index_size * slots / SLOT_COUNT;
    const uint64_t data_size = source->data_sizes[step->database];
    uint64_t owned = 0;
    if (!source->exists) return (struct demand){0};
    for (uint32_t slot = 0; slot < SLOT_COUNT && data_size > 0; slot++)
        owned += database->owners[slot] == step->from;
    return (struct demand){.index_size = index_size < source->index_size ? index_size
                                                                         : source->index_size,
                           .disk_size = owned > slots ? data_size * slots / owned : data_size};
}

static struct placement_shortage check_migration(const struct placement *placement,
                                                 const struct placement_step *step)
{
    const struct demand moved = moved_by(placement, step);
    const uint64_t least = placement->databases[step->database].index_size * MIGRATION_SLOTS_MIN /
                           SLOT_COUNT;
    for (uint32_t node = 0; node < placement->node_count; node++) {
        struct demand extra = moved;
        if (!placement_has_replica(placement, step->to, node)) continue;
        /* Such a node holds twice only what is in transit, and the controller can divide a range. */
        const bool has_source = placement_has_replica(placement, step->from, node);
        if (has_source && step->kind == PLACEMENT_MOVE_SLOTS && least < extra.index_size)
            extra.index_size = least;
        const bool needs_index = extra.index_size > 0 && !(has_source && placement->evicts &&
                                                           step->kind == PLACEMENT_MOVE_SLOTS);
        const struct placement_shortage shortage = check_node(placement, node, extra,
                                                              needs_index ? FILL_REQUIRED : 0);
        if (shortage.amount != 0) return shortage;
    }
    return (struct placement_shortage){0};
}

struct placement_shortage placement_check(const struct placement *placement,
                                          const struct placement_step *step)
{
    struct placement_shortage shortage = {0};
    switch (step->kind) {
    case PLACEMENT_ADD_SHARD:
        for (uint32_t i = 0; i < step->replica_count && shortage.amount == 0; i++)
            shortage = placement_check_replica(placement, step->shard, step->replicas[i]);
        break;
    case PLACEMENT_MOVE_REPLICA:
        if (step->to != PLACEMENT_NONE)
            shortage = placement_check_replica(placement, step->shard, step->to);
        break;
    case PLACEMENT_MOVE_SLOTS:
    case PLACEMENT_MOVE_DATABASE: shortage = check_migration(placement, step); break;
    case PLACEMENT_TRANSFER_LEADER: break;
    }
    return shortage;
}

static void charge(struct placement *placement, uint32_t node, int64_t disk_size, int64_t replicas)
{
    if (node == PLACEMENT_NONE) return;
    placement->nodes[node].is_disk_full &= disk_size >= 0;
    placement->nodes[node].capacity.disk_size -= disk_size;
    placement->nodes[node].capacity.file_count -= replicas * PLACEMENT_REPLICA_FILES;
}

static void charge_migration(struct placement *placement, const struct placement_step *step)
{
    const struct demand moved = moved_by(placement, step);
    struct placement_shard *source = &placement->shards[step->from];
    struct placement_shard *target = &placement->shards[step->to];
    source->index_size -= moved.index_size;
    source->disk_size -= moved.disk_size < source->disk_size ? moved.disk_size : source->disk_size;
    source->data_sizes[step->database] -= moved.disk_size;
    source->flush_spare_size -= (int64_t)moved.disk_size;

    target->index_size += moved.index_size;
    target->disk_size += moved.disk_size;
    target->data_sizes[step->database] += moved.disk_size;
    if (placement_data_size(target) > target->peak_data_size)
        target->peak_data_size = placement_data_size(target);

    for (uint32_t node = 0; node < placement->node_count; node++) {
        const int64_t sign = (int64_t)placement_has_replica(placement, step->to, node) -
                             (int64_t)placement_has_replica(placement, step->from, node);
        charge(placement, node, sign * (int64_t)moved.disk_size, 0);
    }
}

void placement_charge(struct placement *placement, const struct placement_step *step)
{
    if (step->kind == PLACEMENT_ADD_SHARD) {
        for (uint32_t i = 0; i < step->replica_count; i++)
            charge(placement, step->replicas[i], (int64_t)placement->empty_disk_size, 1);
    } else if (step->kind == PLACEMENT_MOVE_REPLICA) {
        charge(placement, step->to, (int64_t)placement->shards[step->shard].disk_size, 1);
        charge(placement, step->from, -(int64_t)placement->shards[step->shard].disk_size, -1);
    } else if (step->kind != PLACEMENT_TRANSFER_LEADER) {
        charge_migration(placement, step);
    }
}

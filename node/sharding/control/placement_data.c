/* placement_data.c - assigns slots and whole databases to shards. In one operation, each of them moves at most once. */
#include "node/sharding/control/placement_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Gives, by shard, the slots that it owns beyond its share; negative if it lacks some. */
static int32_t *slot_surpluses(const struct placement *placement, const uint16_t *owners,
                               const bool *targets)
{
    int32_t *surpluses = mem_zero(placement->shard_count * sizeof *surpluses);
    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) surpluses[owners[slot]]++;
    uint32_t target_count = 0;
    for (uint32_t id = 0; id < placement->shard_count; id++) target_count += targets[id];
    CHECK(target_count > 0);
    int32_t share = (int32_t)(SLOT_COUNT / target_count);
    /* The remainder of the division stays with shards that already own more than a share, as far as possible. */
    int32_t remainder = (int32_t)(SLOT_COUNT % target_count);
    int32_t unclaimed = remainder;
    for (uint32_t id = 0; id < placement->shard_count; id++)
        unclaimed -= targets[id] && surpluses[id] > share;
    for (uint32_t id = 0; id < placement->shard_count; id++) {
        if (!targets[id]) continue;
        int32_t *pool = surpluses[id] > share ? &remainder : &unclaimed;
        surpluses[id] -= share + (*pool > 0);
        --*pool;
    }
    return surpluses;
}

/* True if @slot has another owner than its neighbors, as after `kvctl rebalance --load` has moved it. */
static bool is_isolated(const uint16_t *owners, uint32_t slot)
{
    return (slot == 0 || owners[slot - 1] != owners[slot]) &&
           (slot == SLOT_COUNT - 1 || owners[slot + 1] != owners[slot]);
}

/* Returns the end of the highest range to move, or 0. An isolated slot stays while its shard has others to give. */
static uint32_t surplus_end(const uint16_t *owners, const int32_t *surpluses, uint32_t source)
{
    uint32_t isolated_end = 0;
    for (uint32_t end = SLOT_COUNT; end > 0; end--) {
        const uint32_t owner = owners[end - 1];
        if (source == PLACEMENT_NONE ? surpluses[owner] <= 0 : owner != source) continue;
        if (!is_isolated(owners, end - 1)) return end;
        if (isolated_end == 0) isolated_end = end;
    }
    return isolated_end;
}

bool placement_balance_slots(const struct placement *placement, uint32_t database,
                             const bool *targets, uint32_t source, struct placement_step *step)
{
    const uint16_t *owners = placement->databases[database].owners;
    int32_t *surpluses = slot_surpluses(placement, owners, targets);
    /* The highest slots go to the highest shard, so a first split gives each shard one range, in order. */
    const uint32_t end = surplus_end(owners, surpluses, source);
    if (end > 0) {
        uint32_t from = owners[end - 1];
        uint32_t to = placement->shard_count - 1;
        while (surpluses[to] >= 0) to--;
        int32_t count = surpluses[from] < -surpluses[to] ? surpluses[from] : -surpluses[to];
        uint32_t first = end;
        for (; count > 0 && first > 0 && owners[first - 1] == from; count--) first--;
        *step = (struct placement_step){.kind = PLACEMENT_MOVE_SLOTS,
                                        .from = from,
                                        .to = to,
                                        .database = database,
                                        .first = (uint16_t)first,
                                        .last = (uint16_t)(end - 1)};
    }
    mem_free(surpluses);
    return end > 0;
}

/* The largest database that gains from a move goes to the smallest shard. Only smaller ones can follow it there, and
 * only while that shard is the smallest, so it never gains from a second move. */
bool placement_balance_databases(const struct placement *placement, const bool *targets,
                                 uint32_t source, struct placement_step *step)
{
    uint64_t *sizes = mem_zero(placement->shard_count * sizeof *sizes);
    for (uint32_t i = 0; i < placement->database_count; i++) {
        const struct placement_database *database = &placement->databases[i];
        if (!database->is_split) sizes[database->owners[0]] += database->size;
    }
    uint32_t to = PLACEMENT_NONE;
    for (uint32_t id = 0; id < placement->shard_count; id++)
        if (targets[id] && (to == PLACEMENT_NONE || sizes[id] < sizes[to])) to = id;
    CHECK(to != PLACEMENT_NONE);
    const struct placement_database *largest = NULL;
    for (uint32_t i = 0; i < placement->database_count; i++) {
        const struct placement_database *database = &placement->databases[i];
        if (database->is_split || (largest && largest->size >= database->size)) continue;
        uint32_t from = database->owners[0];
        /* The margin keeps sizes that fluctuate from causing moves. */
        uint64_t size_after = sizes[to] + database->size;
        bool gains = !targets[from] || sizes[from] > size_after + size_after / 4;
        if (source == PLACEMENT_NONE ? !gains || database->size == 0 : from != source) continue;
        largest = database;
        *step = (struct placement_step){.kind = PLACEMENT_MOVE_DATABASE,
                                        .from = from,
                                        .to = to,
                                        .database = i,
                                        .last = SLOT_COUNT - 1};
    }
    mem_free(sizes);
    return largest != NULL;
}

/* collection_tombstones.c - removes a range of a sorted set in logarithmic time.
 *
 * The command writes only the two bounds of a range tombstone (storage/format/element.h). The members that it covers
 * are invisible from then on, and the garbage collector purges them (node/engine/gc/purge.h). A member that is added
 * within a tombstone splits it.
 *
 * The purge ignores the locks of jobs, since it changes nothing that they can observe. Deltas and write sets name
 * subkeys long before they take effect, so a job that has one waits until the purge is complete. */
#include "node/engine/cluster_version.h"
#include "node/types/collection_members.h"
#include "node/types/packed.h"

#define BOUNDS_MAX 128u /* Each bound adds a search to an access by rank. */

static struct slice purge_key(const struct collection *zset)
{
    return element_key_gc_task(&zset->eval->shard->gc.key, ELEMENT_PURGE, &zset->metadata.id);
}

static struct item find_purge(const struct collection *zset)
{
    return view_find(zset->eval->shard, collection_space(zset), purge_key(zset),
                     collection_is_applied_in(zset, ELEMENT_BOUND));
}

static bool is_buffered(const struct eval *eval)
{
    return eval->write_set != NULL || eval->task->uses_delta;
}

_Noreturn void collection_tombstones_await(const struct collection *zset)
{
    struct eval *eval = zset->eval;
    /* A transaction cannot wait for a tombstone of its own. It restarts with a write set, and then writes none. */
    if (eval->whole != NULL && find_purge(zset).flight == eval->shard->batches.open->number) {
        eval->overflows = true;
        task_abort(eval);
    }
    collection_await_gc(eval);
}

void collection_tombstones_open(struct collection *zset)
{
    const struct item purge = find_purge(zset);
    zset->metadata.has_tombstones = purge.exists || purge.flight != 0;
    if (!zset->metadata.has_tombstones) return;
    if (is_buffered(zset->eval)) collection_tombstones_await(zset);
    /* The purge does not rewrite the metadata. */
    if (!collection_is_applied_in(zset, ELEMENT_BOUND)) zset->flight = UINT64_MAX;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns the number of bounds at or before the subkey in shard.element_key, and makes that subkey a bound. */
static uint64_t count_bounds(const struct collection *zset)
{
    struct buf *key = &zset->eval->shard->element_key;
    const struct order_range bounds = collection_subkeys_range(zset, ELEMENT_BOUND);
    buf_u8(key, 0);
    const uint64_t count = order_rank(&bounds, element_key_in(key, buf_slice(key), ELEMENT_BOUND));
    key->size--;
    return count;
}

bool collection_tombstones_cover(const struct collection *zset)
{
    return count_bounds(zset) % 2 == 1;
}

/* An iterator over the tombstones. */
struct tombstones {
    const struct collection *zset;
    struct order_range bounds, members;
    uint64_t next;
    uint64_t first,
        end; /* Stored ranks. After the last tombstone, both are the number of subkeys. */
};

static struct tombstones tombstones_of(const struct collection *zset)
{
    return (struct tombstones){.zset = zset,
                               .bounds = collection_subkeys_range(zset, ELEMENT_BOUND),
                               .members = collection_subkeys_range(zset, ELEMENT_SCORE)};
}

static bool next_tombstone(struct tombstones *all)
{
    const struct keydir_entry *bounds[2];
    struct eval *eval = all->zset->eval;
    struct buf *key = &eval->shard->element_key;
    all->first = all->end = order_count(&all->members);
    if (all->next + 2 > order_count(&all->bounds)) return false;
    order_list(&all->bounds, all->next, 2, bounds);
    all->next += 2;
    all->first = order_rank(&all->members,
                            element_key_in(key, keydir_entry_key(bounds[0]), ELEMENT_SCORE));
    all->end = order_rank(&all->members,
                          element_key_in(key, keydir_entry_key(bounds[1]), ELEMENT_SCORE));
    eval->task->units -= 8;
    return true;
}

uint64_t collection_tombstones_rank(const struct collection *zset, uint64_t stored_rank)
{
    uint64_t rank = stored_rank;
    for (struct tombstones all = tombstones_of(zset);
         next_tombstone(&all) && all.first < stored_rank;)
        rank -= (all.end < stored_rank ? all.end : stored_rank) - all.first;
    return rank;
}

void collection_tombstones_list(const struct collection *zset, uint64_t rank, uint32_t count,
                                const struct keydir_entry **entries)
{
    struct tombstones all = tombstones_of(zset);
    for (bool has_more = true; count > 0; rank += all.end - all.first) {
        if (!has_more) task_fail_broken(zset->eval, COLLECTION_CORRUPT_TEXT);
        has_more = next_tombstone(&all);
        if (rank >= all.first) continue;
        const uint32_t live = all.first - rank < count ? (uint32_t)(all.first - rank) : count;
        order_list(&all.members, rank, live, entries);
        entries += live;
        rank += live;
        count -= live;
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

static void reserve_bounds(const struct collection *zset)
{
    const struct order_range bounds = collection_subkeys_range(zset, ELEMENT_BOUND);
    if (order_count(&bounds) >= BOUNDS_MAX) collection_tombstones_await(zset);
}

/* Two equal bounds cancel each other. The bound is in shard.element_key. */
static void toggle_bound(struct collection *zset)
{
    bool has_kind = false;
    const struct item bound = collection_subkeys_find(zset, &has_kind);
    if (bound.exists) {
        collection_subkeys_delete(zset, &bound.previous);
    } else {
        collection_subkeys_put(zset, (struct slice){0}, 0, COLLECTION_NEW_KEY);
    }
}

void collection_tombstones_uncover(struct collection *zset)
{
    if (!collection_tombstones_cover(zset)) return;
    reserve_bounds(zset);
    toggle_bound(zset);
    buf_u8(&zset->eval->shard->element_key, 0);
    toggle_bound(zset);
}

/* Copies the subkey of the member at @rank, and counts the bounds up to it. */
static struct slice member_at(const struct collection *zset, uint64_t rank, uint64_t *bound_count)
{
    const struct keydir_entry *entry = NULL;
    collection_tombstones_list(zset, rank, 1, &entry);
    (void)element_key_in(&zset->eval->shard->element_key, keydir_entry_key(entry), ELEMENT_BOUND);
    *bound_count = count_bounds(zset);
    return task_copy(zset->eval, keydir_entry_key(entry));
}

bool collection_tombstones_add(struct collection *zset, uint64_t rank, uint64_t count)
{
    struct eval *eval = zset->eval;
    struct buf *key = &eval->shard->element_key;
    uint64_t inner = 0;
    uint64_t inner_end = 0;
    if (count <= eval->shard->config->range_tombstone_count || is_buffered(eval) ||
        zset->is_fresh || packed_exists(zset) ||
        !cluster_version_use(eval->shard, WIRE_LEVEL_LARGE))
        return false;
    reserve_bounds(zset);
    const struct slice first = member_at(zset, rank, &inner);
    const struct slice last = member_at(zset, rank + count - 1, &inner_end);
    /* The new tombstone absorbs those within it. */
    for (; inner < inner_end; inner_end--) {
        const struct keydir_entry *bound = NULL;
        const struct order_range bounds = collection_subkeys_range(zset, ELEMENT_BOUND);
        order_list(&bounds, inner, 1, &bound);
        (void)element_key_in(key, keydir_entry_key(bound), ELEMENT_BOUND);
        toggle_bound(zset);
    }
    (void)element_key_in(key, first, ELEMENT_BOUND);
    toggle_bound(zset);
    (void)element_key_in(key, last, ELEMENT_BOUND);
    buf_u8(key, 0);
    toggle_bound(zset);
    const uint64_t previous = find_purge(zset).previous;
    task_add(eval,
             (struct effect){.kind = EFFECT_PUT,
                             .flags = EFFECT_FLAGS_OF(KEY_NEWER_SUBKEY),
                             .space = collection_space(zset),
                             .previous_revision = previous,
                             .key = purge_key(zset)},
             false);
    /* The purge frees the members, so a node without free memory must accept the bounds. */
    if (eval->shard->measures_growth)
        eval->shard->growth.index_size -= (int64_t)(2 * count * GROWTH_KEY_SIZE);
    zset->metadata.count -= count;
    zset->metadata.has_tombstones = true;
    zset->metadata.flags |= METADATA_UNTOLD;
    return true;
}

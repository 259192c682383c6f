#include "storage/store_grace.h"

#include "storage/base/check.h"
#include "storage/store_inner.h"

/* Held garbage may exceed what any node may have by this many times the flushed bytes, plus a minimum. */
#define FLUSHED_FACTOR 4u
#define HELD_SIZE_MIN (4u * MIB)
#define BACKLOG_FACTOR 64u /* Bounds the backlog, as a multiple of the flushed bytes. */

/* Finds the snapshot from which the state before entry @index can be rebuilt. */
static bool find_base(const struct manifest *manifest, uint64_t index, uint64_t *base_index)
{
    struct manifest_range ranges[MANIFEST_RANGES_MAX];
    const uint32_t count = manifest_ranges(manifest, ranges);
    for (uint32_t i = 0; i < count; i++) {
        *base_index = manifest_index_at(manifest, ranges[i].begin);
        if (i + 1 == count || index <= manifest_index_at(manifest, ranges[i].end))
            return index > *base_index;
    }
    return false;
}

/* Keeps one weight per range, for the ranges with the largest flushes. */
static void add_weight(struct store_grace *grace, uint64_t base_index, uint64_t index,
                       uint64_t keys)
{
    uint32_t slot = 0;
    for (uint32_t i = 0; i < MANIFEST_MARKERS; i++) {
        if (grace->weights[i].index > base_index) {
            slot = i;
            break;
        }
        if (grace->weights[i].keys < grace->weights[slot].keys) slot = i;
    }
    if (keys < grace->weights[slot].keys) return;
    grace->weights[slot].index = index;
    grace->weights[slot].keys = keys;
}

/* The bytes of dead effects. Padding does not count, since small writes have much of it. */
static uint64_t garbage_of(const struct file_info *file)
{
    return file->told > file->live ? file->told - file->live : 0;
}

static uint64_t held_garbage(const struct store *store)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < store->catalog.order_count; i++) {
        const struct file_info *file = store->catalog.order[i];
        if (!store_grace_holds(&store->compact.grace, &file->file)) break;
        size += garbage_of(file);
    }
    return size;
}

/* Compaction may be behind at the flush, above all after packing, which leaves many times the packed size as garbage.
 * The flushed database's share of that must not end the period at once. */
uint64_t store_grace_measure(struct flush_sizes *sizes, const struct file_catalog *catalog,
                             uint32_t database)
{
    uint64_t size = 0, live = 0, garbage = 0;
    for (uint32_t i = 0; i < catalog->order_count; i++) {
        const struct file_info *file = catalog->order[i];
        size += file->live_of[database];
        live += file->live;
        garbage += garbage_of(file);
    }
    CHECK(size <= live);

    if (size > 0 && garbage > sizes->flushed) {
        const double share = (double)size / (double)live;
        uint64_t backlog = (uint64_t)(share * (double)(garbage - sizes->flushed));
        if (backlog > BACKLOG_FACTOR * size) backlog = BACKLOG_FACTOR * size;
        if (backlog > sizes->backlog) sizes->backlog = backlog;
    }
    sizes->flushed += size;
    return size;
}

static void add_flushed(struct store *store, uint32_t database, uint64_t index)
{
    struct store_grace *grace = &store->compact.grace;
    /* During the load, store_grace_loaded() replaces these sizes. */
    const uint64_t size = store_grace_measure(&grace->sizes, &store->catalog, database);
    if (size < grace->main.size) return;
    grace->main.index = index;
    grace->main.begin_ms = UINT64_MAX;
    grace->main.size = size;
}

COLD void store_grace_flush(struct store *store, uint32_t database, uint64_t index)
{
    struct store_grace *grace = &store->compact.grace;
    const struct keydir *names = store->spaces.keydirs[space_of_keys(database)];
    const struct keydir *subkeys = store->spaces.keydirs[space_of_elements(database)];
    uint64_t keys = names != NULL ? keydir_visible(names) : 0;
    uint64_t base_index = 0;
    if (keys > 0 && subkeys != NULL) keys += keydir_count(subkeys);
    if (!find_base(&store->manifest, index, &base_index)) return;
    /* Startup sees only a share of the keys here, and does not know which flushes were protected. */
    if (!store->spaces.is_loading) {
        const bool is_routine = grace->counts[database] >= GRACE_FLUSHES_MAX &&
                                keys <= 2 * grace->largest[database];
        if (keys == 0 || is_routine) return;
        if (grace->is_behind) grace->counts[database]++;
        if (keys > grace->largest[database]) grace->largest[database] = keys;
    }
    grace->databases = (grace->index != 0 ? grace->databases : 0) | 1u << database;
    grace->index = index;
    grace->begin_ms = UINT64_MAX;
    add_weight(grace, base_index, index, keys + 1);
    add_flushed(store, database, index);
}

void store_grace_loaded(struct store_grace *grace, struct flush_sizes sizes)
{
    if (grace->index == 0) return;
    grace->sizes = sizes;
    grace->main.size = sizes.flushed;
}

/* Without a flush, a node has its retained log, a few segments and half of the live data as garbage. */
static uint64_t garbage_limit(const struct store *store)
{
    const struct flush_sizes *sizes = &store->compact.grace.sizes;
    return FLUSHED_FACTOR * sizes->flushed + sizes->backlog + HELD_SIZE_MIN +
           store->config.retention_size + STORE_FREE_SEGMENTS * store->config.segment_size +
           file_catalog_live(&store->catalog) / 2;
}

static bool holds_too_much(const struct store *store)
{
    return held_garbage(store) > garbage_limit(store);
}

/* A deleted byte adds to the garbage, and lowers the limit by half a byte. */
uint64_t store_grace_spare_size(const struct store *store)
{
    return holds_too_much(store) ? 0 : (garbage_limit(store) - held_garbage(store)) / 3 * 2;
}

static bool needs_repair(const struct store *store)
{
    for (uint32_t i = 0; store->damage.count > 0 && i < store->manifest.file_count; i++) {
        const struct log_file *file = &store->manifest.files[i];
        if (store_grace_holds(&store->compact.grace, file) &&
            damage_has(&store->damage, file->number))
            return true;
    }
    return false;
}

void store_grace_update(struct store *store, uint64_t now_ms)
{
    struct store_grace *grace = &store->compact.grace;
    if (grace->index == 0) return;
    if (grace->begin_ms > now_ms) grace->begin_ms = now_ms;
    if (grace->main.begin_ms > now_ms) grace->main.begin_ms = now_ms;
    if (holds_too_much(store)) {
        grace->index = grace->main.index;
        grace->begin_ms = grace->main.begin_ms;
    }
    if (now_ms - grace->begin_ms >= grace->period_ms || holds_too_much(store) ||
        needs_repair(store) || store_is_space_low(store))
        store_grace_release(grace);
}

void store_grace_release(struct store_grace *grace)
{
    grace->index = grace->main.size = 0;
    grace->sizes = (struct flush_sizes){};
    memset(grace->weights, 0, sizeof grace->weights);
}

void store_grace_caught_up(struct store_grace *grace)
{
    grace->is_behind = false;
    memset(grace->counts, 0, sizeof grace->counts);
    memset(grace->largest, 0, sizeof grace->largest);
}

/* The largest protected flush that is recoverable through @marker, plus 1; 0 for an unused marker. */
static uint64_t marker_weight(const struct store_grace *grace, const struct manifest *manifest,
                              uint64_t marker)
{
    uint64_t keys = 0;
    uint64_t base_index = 0;
    if (marker == 0) return 0;
    for (uint32_t i = 0; i < MANIFEST_MARKERS; i++) {
        if (find_base(manifest, grace->weights[i].index, &base_index) && base_index == marker &&
            grace->weights[i].keys > keys)
            keys = grace->weights[i].keys;
    }
    return keys + 1;
}

/* Returns the first index from @index on that a marker can name. */
static uint64_t segment_end(const struct manifest *manifest, uint64_t index)
{
    for (uint32_t i = 0; i < manifest->file_count; i++) {
        const struct log_file *file = &manifest->files[i];
        if (!file->is_table && file->last_index >= index) return file->last_index;
    }
    return manifest->base_index;
}

void store_grace_mark(const struct store_grace *grace, struct manifest *next,
                      uint64_t compacted_index, uint64_t horizon)
{
    CHECK(horizon <= next->base_index);
    const uint64_t index = segment_end(next, horizon);
    uint64_t base_index = 0;
    uint64_t least = UINT64_MAX;
    uint32_t slot = 0;
    for (uint32_t i = 0; i < MANIFEST_MARKERS; i++) {
        if (next->markers[i] >= compacted_index) next->markers[i] = 0;
    }
    if (next->file_count == 0 || find_base(next, index, &base_index)) return;
    for (uint32_t i = 0; i < MANIFEST_MARKERS; i++) {
        if (next->markers[i] == index) return;
        const uint64_t weight = marker_weight(grace, next, next->markers[i]);
        if (weight > least || (weight == least && next->markers[i] > next->markers[slot])) continue;
        least = weight;
        slot = i;
    }
    next->markers[slot] = index;
}

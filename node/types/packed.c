#include "node/types/packed.h"

#include "node/engine/eval_blocks.h"
#include "node/types/collection_raw.h"

#define PAGE_COUNT 32u /* Masks that are listed at a time. */
#define MASKS_PER_UNIT 8u
#define BULK_FETCHES 2u /* A write that has waited so often requests all blocks. */

/* A block and the loose subkeys between the previous block and its end, or the loose subkeys after the last block. */
struct segment {
    struct collection *collection;
    uint8_t section;
    bool has_block;
    struct keyed_block_key key;
    uint64_t packed_before;          /* Live entries in earlier blocks. */
    uint64_t loose_first, loose_end; /* Ranks among the loose subkeys. */

    /* These are valid until the next pause. */
    struct order_range loose;
    const struct block *block;
    uint8_t live[BLOCK_COUNT_MAX]; /* The places of the live entries in the block. */
    uint32_t live_count;
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static struct eval_blocks view_of(const struct collection *collection, uint8_t section)
{
    return (struct eval_blocks){.eval = collection->eval,
                                .id = &collection->metadata.id,
                                .space = collection_space(collection),
                                .section = section,
                                .is_applied = collection_is_applied(collection)};
}

FLATTEN NOINLINE void packed_open(struct collection *collection)
{
    const struct eval_blocks view = view_of(collection, 0);
    collection->knows_blocks = true;
    collection->is_packed = eval_blocks_exist(&view);
}

struct slice packed_key(const struct collection *collection, uint8_t section, struct slice name)
{
    struct buf *key = &collection->eval->shard->element_key;
    (void)element_prefix(key, &collection->metadata.id, section);
    buf_append(key, name.data, name.size);
    return buf_slice(key);
}

/* ---- reading blocks -------------------------------------------------------------------------- */

/* Requests the blocks that the command will probably need after the one at @key. @walk may be NULL. */
static void prefetch(const struct collection *collection, uint8_t section,
                     struct keyed_block_key *key, const struct collection_walk *walk)
{
    struct eval *eval = collection->eval;
    const struct order_range blocks = collection_subkeys_range(collection,
                                                               keyed_block_section(section));
    uint64_t rank = order_rank(&blocks, keyed_block_key_in(key, keyed_block_section(section)));
    uint64_t count = 0;
    if (walk != NULL && walk->left > 1) {
        count = smaller(1 + walk->left * order_count(&blocks) / (collection->metadata.count + 1),
                        EVAL_BLOCKS_PREFETCH_COUNT);
        if ((walk->flags & WALK_REVERSE) != 0) rank -= smaller(rank, count - 1);
    } else if ((eval->command->flags & CMD_WRITE) != 0 && eval->job == NULL &&
               eval->whole == NULL && section != ELEMENT_POSITION &&
               eval->session->head.task.fetches >= BULK_FETCHES) {
        /* More waits would make it a job with a delta, whose elements change feeds cannot report. */
        rank = 0;
        count = order_count(&blocks);
    }
    eval_blocks_prefetch(eval, collection_space(collection), &blocks, rank, count);
}

/* Keeps the fetched values, since the caller may be retrying a read of a loose subkey. */
static const struct block *load(const struct collection *collection, uint8_t section,
                                struct keyed_block_key *key, struct keyed_block_mask *mask,
                                const struct collection_walk *walk)
{
    struct eval *eval = collection->eval;
    for (;; task_await(eval)) {
        const struct eval_blocks view = view_of(collection, section);
        const struct block *block = eval_blocks_load(&view, key, mask);
        if (block != NULL) return block;
        prefetch(collection, section, key, walk);
    }
}

/* ---- by key ---------------------------------------------------------------------------------- */

/* Replaces the mask of @place with that in the task's delta. False if the delta deletes the block. */
static bool apply_delta(const struct collection *collection, uint8_t section,
                        struct packed_place *place)
{
    bool has_kind = false;
    if (element_id_is_none(&collection->metadata.delta)) return true;
    (void)packed_key(collection, keyed_block_mask_section(section),
                     keyed_block_name(keyed_block_key_in(&place->key, section)));
    const struct item item = collection_subkeys_find(collection, &has_kind);
    if (item.exists &&
        (!item.has_value ||
         !keyed_block_mask_decode(slice_of(item.value.data + has_kind, item.value.size - has_kind),
                                  &place->mask)))
        collection_raw_fail(collection);
    return item.exists;
}

static bool locate(struct collection *collection, struct packed_place *place)
{
    const struct slice subkey = buf_slice(&collection->eval->shard->element_key);
    if (!keyed_block_may_hold(subkey)) return false;

    /* Other commands overwrite shard.element_key during a pause. */
    struct keyed_block_key copy;
    const uint8_t section = subkey.data[ELEMENT_ID_SIZE];
    const struct slice name = keyed_block_name(keyed_block_key_copy(&copy, subkey, section));
    const struct eval_blocks view = view_of(collection, section);
    collection->eval->task->units -= 2;
    if (!eval_blocks_seek(&view, name, &place->key)) return false;

    const struct block *block = load(collection, section, &place->key, &place->mask, NULL);
    const bool is_live = apply_delta(collection, section, place) &&
                         block_find(block, &place->mask.removed, name, &place->at);
    if (is_live) {
        place->value = block_entry(block, place->at).value;
        place->share = keyed_block_share(block, place->at);
    }
    (void)packed_key(collection, section, name);
    return is_live;
}

NOINLINE bool packed_locate(struct collection *collection, struct packed_place *place)
{
    const bool is_live = locate(collection, place);
    task_release_values(collection->eval);
    return is_live;
}

static struct item item_with(struct slice value)
{
    return (struct item){
        .exists = true, .has_value = true, .value = value, .previous = PACKED_PREVIOUS};
}

/* The bucket (block_cache.h) of the NAME subkey in shard.element_key, whose hash is uniformly distributed. */
static uint64_t bucket_of(const struct collection *collection)
{
    const uint8_t *name = collection->eval->shard->element_key.data + ELEMENT_PREFIX_SIZE;
    const int bit_count = 63 - __builtin_clzll(
                                   collection->metadata.count / BLOCK_CACHE_BUCKET_COUNT | 1);
    return (uint64_t)__builtin_bswap32(get_u32(name)) << bit_count >> 32;
}

/* Finds that subkey with one lookup in the index. False if no valid shortcut leads to its block. */
static bool find_by_shortcut(const struct collection *collection, struct item *item)
{
    struct shard *shard = collection->eval->shard;
    if (shard->block_cache.shortcuts == NULL || !element_id_is_none(&collection->metadata.delta))
        return false;
    const struct block_cache_slot *slot = block_cache_shortcut(
        &shard->block_cache, &collection->metadata.id, bucket_of(collection));
    if (slot == NULL || slot->mask_revision == 0) return false;

    /* A name before the first entry may belong to an earlier block. */
    const struct block *block = &slot->block;
    const struct slice name = keyed_block_name(buf_slice(&shard->element_key));
    const uint32_t at = block_rank(block, name);
    if (at == block->key.count) return false;
    const struct element entry = block_entry(block, at);
    const bool is_equal = slice_equal(entry.name, name);
    if (at == 0 && !is_equal) return false;

    struct keyed_block_key key;
    const struct item mask = view_find(
        shard, collection_space(collection),
        keyed_block_key_make(&key, collection->metadata.id.bytes, ELEMENT_NAME_MASK,
                             block_entry(block, block->key.count - 1u).name),
        collection_is_applied(collection));
    if (mask.revision != slot->mask_revision) return false;
    CHECK(mask.value.data != NULL);

    collection->eval->task->units -= 2;
    *item = is_equal && !block_mask_has((const struct block_mask *)mask.value.data, at)
                ? item_with(entry.value)
                : (struct item){0};
    return true;
}

/* Call after the block at @key was read. A mask in flight has no revision by which to validate the shortcut. */
static void set_shortcut(const struct collection *collection, struct keyed_block_key *key)
{
    struct shard *shard = collection->eval->shard;
    const uint16_t space = collection_space(collection);
    const bool is_applied = collection_is_applied(collection);
    const struct item mask = view_find(shard, space, keyed_block_key_in(key, ELEMENT_NAME_MASK),
                                       is_applied);
    if (mask.revision == 0) return;
    const struct item block = view_find(shard, space, keyed_block_key_in(key, ELEMENT_NAME_BLOCK),
                                        is_applied);
    block_cache_set_shortcut(&shard->block_cache, bucket_of(collection), block.revision,
                             mask.revision);
}

FLATTEN NOINLINE struct item packed_find(struct collection *collection)
{
    struct item item = {0};
    if (find_by_shortcut(collection, &item) || !packed_exists(collection)) return item;

    struct packed_place place;
    place.mask.count = 0; /* It stays 0 if no block may hold the subkey. */
    if (packed_locate(collection, &place)) item = item_with(place.value);
    if (place.mask.count > 0) set_shortcut(collection, &place.key);
    return item;
}

NOINLINE struct item packed_item(struct collection *collection, struct slice subkey)
{
    struct shard *shard = collection->eval->shard;
    const struct item item = view_find(shard, collection_space(collection), subkey,
                                       collection_is_applied(collection));
    if (item.exists || !packed_exists(collection)) return item;
    (void)element_key_in(&shard->element_key, subkey, subkey.data[ELEMENT_ID_SIZE]);
    struct packed_place place;
    return locate(collection, &place) ? item_with(place.value) : item;
}

/* ---- counting -------------------------------------------------------------------------------- */

/* Some consecutive masks. */
struct page {
    uint32_t count;
    const struct keydir_entry *masks[PAGE_COUNT];
    uint64_t
        before[PAGE_COUNT + 1]; /* The live entries before each block, and after the last one. */
};

/* Lists masks from @rank up to @end. @before: the live entries before them. */
static void read_page(const struct collection *collection, const struct order_range *masks,
                      uint64_t rank, uint64_t end, uint64_t before, struct page *page)
{
    page->count = (uint32_t)smaller(end - rank, PAGE_COUNT);
    page->before[0] = before;
    order_list(masks, rank, page->count, page->masks);
    for (uint32_t i = 0; i < page->count; i++)
        page->before[i + 1] = page->before[i] +
                              keyed_block_live_count(
                                  collection_listed_item(collection, page->masks[i]).value);
    collection->eval->task->units -= page->count / MASKS_PER_UNIT;
}

/* The live entries in the first @end blocks. */
static uint64_t count_live(const struct collection *collection, const struct order_range *masks,
                           uint64_t end)
{
    struct page page;
    uint64_t count = 0;
    for (uint64_t rank = 0; rank < end; rank += PAGE_COUNT) {
        read_page(collection, masks, rank, end, count, &page);
        count = page.before[page.count];
    }
    return count;
}

uint64_t packed_count(struct collection *collection, uint8_t section)
{
    const struct order_range loose = collection_subkeys_range(collection, section);
    if (!packed_exists(collection)) return order_count(&loose);
    const struct order_range masks = collection_subkeys_range(collection,
                                                              keyed_block_mask_section(section));
    return order_count(&loose) + count_live(collection, &masks, order_count(&masks));
}

static NOINLINE uint64_t rank_in_blocks(const struct collection *collection, struct slice subkey)
{
    struct keyed_block_key copy;
    const uint8_t section = subkey.data[ELEMENT_ID_SIZE];
    const struct slice probe = keyed_block_key_copy(&copy, subkey,
                                                    keyed_block_mask_section(section));
    const struct order_range masks = collection_subkeys_range(collection,
                                                              keyed_block_mask_section(section));
    const uint64_t block_count = order_rank(&masks, probe);
    uint64_t rank = count_live(collection, &masks, block_count);
    if (block_count == order_count(&masks)) return rank;

    const struct keydir_entry *entry = NULL;
    struct keyed_block_key key;
    struct keyed_block_mask mask;
    order_list(&masks, block_count, 1, &entry);
    (void)keyed_block_key_copy(&key, keydir_entry_key(entry), section);
    const uint32_t end = block_rank(load(collection, section, &key, &mask, NULL),
                                    keyed_block_name(probe));
    task_release_values(collection->eval);
    if (mask.live_count == mask.count) return rank + end;
    for (uint32_t at = 0; at < end; at++) rank += !block_mask_has(&mask.removed, at);
    return rank;
}

uint64_t packed_rank(struct collection *collection, struct slice subkey)
{
    const struct order_range loose = collection_subkeys_range(collection,
                                                              subkey.data[ELEMENT_ID_SIZE]);
    const uint64_t rank = order_rank(&loose, subkey);
    return packed_has_entries(collection, &loose) ? rank + rank_in_blocks(collection, subkey)
                                                  : rank;
}

/* ---- listing --------------------------------------------------------------------------------- */

/* Makes the block of @mask that of @segment, and returns the number of loose subkeys up to its end. */
static uint64_t loose_through(struct segment *segment, const struct keydir_entry *mask)
{
    (void)keyed_block_key_copy(&segment->key, keydir_entry_key(mask), segment->section);
    return order_rank(&segment->loose, keyed_block_key_after(&segment->key, segment->section));
}

/* Finds the segment that has @rank, without reading a block. */
static void find_segment(struct segment *segment, uint64_t rank)
{
    struct collection *collection = segment->collection;
    segment->loose = collection_subkeys_range(collection, segment->section);
    segment->loose_end = order_count(&segment->loose);
    if (!packed_has_entries(collection, &segment->loose)) return;

    struct page page;
    const struct order_range masks = collection_subkeys_range(
        collection, keyed_block_mask_section(segment->section));
    for (uint64_t first = 0; first < order_count(&masks) && !segment->has_block;
         first += PAGE_COUNT) {
        read_page(collection, &masks, first, order_count(&masks), segment->packed_before, &page);

        /* A binary search, whose first probe passes a whole page. */
        uint32_t low = 0;
        for (uint32_t end = page.count, at = end - 1; low < end; at = (low + end) / 2) {
            const uint64_t loose_count = loose_through(segment, page.masks[at]);
            if (page.before[at + 1] + loose_count > rank) {
                end = at;
            } else {
                low = at + 1;
                segment->loose_first = loose_count;
            }
        }
        segment->packed_before = page.before[low];
        segment->has_block = low < page.count;
        if (segment->has_block) segment->loose_end = loose_through(segment, page.masks[low]);
    }
}

static void load_segment(struct segment *segment, const struct collection_walk *walk)
{
    struct keyed_block_mask mask;
    uint32_t count = 0;
    segment->block = load(segment->collection, segment->section, &segment->key, &mask, walk);
    if (mask.live_count == mask.count) {
        for (uint32_t at = 0; at < BLOCK_COUNT_MAX; at++) segment->live[at] = (uint8_t)at;
        count = mask.count;
    } else {
        for (uint32_t at = 0; at < mask.count; at++) {
            if (!block_mask_has(&mask.removed, at)) segment->live[count++] = (uint8_t)at;
        }
    }
    segment->live_count = count;

    /* The read may have paused. */
    if (segment->loose_first < segment->loose_end)
        segment->loose = collection_subkeys_range(segment->collection, segment->section);
    if (segment->loose_end > order_count(&segment->loose)) collection_raw_fail(segment->collection);
}

/* How many of the first @count subkeys of @segment are in its block. */
static uint32_t packed_among(const struct segment *segment, uint64_t count)
{
    uint64_t low = count - smaller(count, segment->loose_end - segment->loose_first);
    for (uint64_t end = smaller(count, segment->live_count); low < end;) {
        const uint64_t at = (low + end) / 2;
        const struct slice key = packed_key(segment->collection, segment->section,
                                            block_entry(segment->block, segment->live[at]).name);
        if (at + order_rank(&segment->loose, key) - segment->loose_first < count) {
            low = at + 1;
        } else {
            end = at;
        }
    }
    return (uint32_t)low;
}

/* Lists the @count subkeys that follow the first @offset of @segment. */
static void merge(const struct segment *segment, uint64_t offset, uint32_t count,
                  struct packed_entry *entries)
{
    const struct keydir_entry *loose[COLLECTION_RUN_MAX];
    uint32_t live_at = packed_among(segment, offset);
    const uint64_t loose_rank = segment->loose_first + offset - live_at;
    const uint32_t loose_count = (uint32_t)smaller(count, segment->loose_end - loose_rank);
    order_list(&segment->loose, loose_rank, loose_count, loose);

    for (uint32_t i = 0, loose_at = 0; i < count; i++) {
        entries[i] = (struct packed_entry){0};
        if (loose_at < loose_count)
            entries[i] = (struct packed_entry){
                .loose = loose[loose_at],
                .name = keyed_block_name(keydir_entry_key(loose[loose_at]))};
        if (live_at < segment->live_count) {
            const struct element entry = block_entry(segment->block, segment->live[live_at]);
            if (entries[i].loose == NULL || slice_compare(entry.name, entries[i].name) < 0)
                entries[i] = (struct packed_entry){.name = entry.name, .value = entry.value};
        }
        live_at += entries[i].loose == NULL;
        loose_at += entries[i].loose != NULL;
    }
}

uint32_t packed_list(const struct collection_walk *walk, struct packed_entry *entries)
{
    struct segment segment = {.collection = walk->collection, .section = walk->section};
    find_segment(&segment, walk->rank);
    if (segment.has_block) load_segment(&segment, walk);

    const bool is_reverse = (walk->flags & WALK_REVERSE) != 0;
    const uint64_t offset = walk->rank - segment.packed_before - segment.loose_first;
    const uint64_t all = segment.live_count + segment.loose_end - segment.loose_first;
    if (offset >= all) collection_raw_fail(walk->collection);
    const uint32_t count = (uint32_t)smaller(smaller(walk->left, COLLECTION_RUN_MAX),
                                             is_reverse ? offset + 1 : all - offset);
    merge(&segment, is_reverse ? offset + 1 - count : offset, count, entries);
    return count;
}

struct slice packed_key_at(struct collection *collection, uint8_t section, uint64_t rank)
{
    const struct collection_walk walk = {
        .collection = collection, .section = section, .rank = rank, .left = 1};
    struct packed_entry entry = {0};
    CHECK(packed_list(&walk, &entry) == 1);
    return packed_key(collection, section, entry.name);
}

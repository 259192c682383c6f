#include "client/kvctl/copy/entries.h"

#define BAD_BLOCK "a block of list or stream entries is malformed"
#define BAD_COUNT "a collection's size differs from its metadata"

struct slice entries_subkey(struct buf *out, struct slice subkey, struct slice name)
{
    const struct element_id id = element_id_at(subkey.data);
    (void)element_prefix(out, &id, name.size == STREAM_ID_SIZE ? ELEMENT_ENTRY : ELEMENT_POSITION);
    buf_append(out, name.data, name.size);
    return buf_slice(out);
}

static bool read_key(struct dataset *dataset, struct slice subkey, struct block_key *key)
{
    return dataset_require(dataset, block_key_decode(subkey, key), BAD_BLOCK);
}

static bool read_mask(struct dataset *dataset, const struct dataset_item *item,
                      struct block_mask *mask)
{
    return dataset_require(dataset, block_mask_decode(dataset_value(dataset, item), mask),
                           BAD_BLOCK);
}

/* ---- iteration ------------------------------------------------------------------------------- */

struct entries_cursor entries_all(const struct dataset_collection *collection)
{
    return (struct entries_cursor){
        .loose = dataset_subkeys(collection, element_section_of(collection->type), NULL),
        .blocks = dataset_subkeys(collection, ELEMENT_BLOCK, NULL),
        .masks = dataset_subkeys(collection, ELEMENT_MASK, NULL),
        .left = collection->metadata.count};
}

static bool next_block(struct entries_cursor *cursor)
{
    struct dataset *dataset = cursor->blocks.dataset;
    struct entries_block *block = &cursor->block;
    *block = (struct entries_block){0};
    cursor->at = 0;
    if (!dataset_next(&cursor->blocks, &block->item) ||
        !read_key(dataset, block->item.key, &block->key))
        return false;
    while (cursor->has_mask || dataset_next(&cursor->masks, &cursor->next_mask)) {
        const int order = slice_compare(entries_name(cursor->next_mask.key),
                                        entries_name(block->item.key));
        cursor->has_mask = order > 0;
        if (order >= 0) return order > 0 || read_mask(dataset, &cursor->next_mask, &block->mask);
    }
    return true;
}

/* Finds the next live entry in a block. */
static bool peek_block(struct entries_cursor *cursor, struct element *entry)
{
    for (; cursor->at < cursor->block.key.count || next_block(cursor); cursor->at++) {
        if (block_mask_has(&cursor->block.mask, cursor->at)) continue;
        const struct block *contents = dataset_block(cursor->blocks.dataset, &cursor->block.item);
        if (contents != NULL) *entry = block_entry(contents, cursor->at);
        return contents != NULL;
    }
    return false;
}

bool entries_next(struct entries_cursor *cursor, struct element *entry)
{
    struct dataset *dataset = cursor->loose.dataset;
    if (dataset->error != NULL) return false;
    if (!cursor->has_loose) cursor->has_loose = dataset_next(&cursor->loose, &cursor->next_loose);
    const bool has_block = peek_block(cursor, entry);
    const bool has_entry = has_block || cursor->has_loose;
    if (!dataset_require(dataset, has_entry == (cursor->left > 0), BAD_COUNT) || !has_entry)
        return false;
    cursor->left--;
    if (has_block && (!cursor->has_loose ||
                      slice_compare(entry->name, entries_name(cursor->next_loose.key)) < 0)) {
        cursor->at++;
        return true;
    }
    cursor->has_loose = false;
    *entry = (struct element){.name = entries_name(cursor->next_loose.key),
                              .value = dataset_value(dataset, &cursor->next_loose)};
    return dataset->error == NULL;
}

/* ---- single entries -------------------------------------------------------------------------- */

bool entries_block_at(struct dataset *dataset, uint16_t space, struct slice subkey,
                      struct entries_block *block)
{
    struct dataset_item mask;
    *block = (struct entries_block){0};
    if (!dataset_find(dataset, space, subkey, &block->item) ||
        !read_key(dataset, subkey, &block->key))
        return false;
    const struct slice key = element_key_in(&dataset->key, subkey, ELEMENT_MASK);
    return !dataset_find(dataset, space, key, &mask) || read_mask(dataset, &mask, &block->mask);
}

/* Builds a key that follows exactly the blocks that end before the entry @subkey. */
static struct slice probe_of(struct dataset *dataset, struct slice subkey)
{
    const struct element_id id = element_id_at(subkey.data);
    const bool is_stream = subkey.data[ELEMENT_ID_SIZE] == ELEMENT_ENTRY;
    return block_key_probe(&dataset->key, &id, is_stream ? KEY_STREAM : KEY_LIST,
                           entries_name(subkey));
}

/* Finds the first subkey from @key on, or the last one before it, in the same section. */
static bool find_neighbour(struct dataset *dataset, uint16_t space, struct slice key,
                           bool is_before, struct slice *found)
{
    const struct keydir *keys = store_keydir(dataset->store, space);
    struct keydir_cursor cursor;
    const uint64_t rank = keydir_rank(keys, key);
    if (rank == (is_before ? 0 : keydir_count(keys))) return false;
    *found = keydir_entry_key(keydir_at(keys, rank - is_before, &cursor));
    return dataset_has_prefix(*found, slice_of(key.data, ELEMENT_PREFIX_SIZE));
}

static bool find_block(struct dataset *dataset, uint16_t space, struct slice subkey, bool is_before,
                       struct entries_block *block)
{
    struct slice key;
    return find_neighbour(dataset, space, probe_of(dataset, subkey), is_before, &key) &&
           entries_block_at(dataset, space, key, block);
}

bool entries_block_of(struct dataset *dataset, uint16_t space, struct slice subkey,
                      struct entries_block *block)
{
    return find_block(dataset, space, subkey, false, block) &&
           block_covers(&block->key, entries_name(subkey));
}

static bool find_in_block(struct dataset *dataset, uint16_t space, struct slice subkey,
                          struct slice *value)
{
    struct entries_block block;
    uint32_t at = 0;
    if (!entries_block_of(dataset, space, subkey, &block)) return false;
    const struct block *contents = dataset_block(dataset, &block.item);
    if (contents == NULL || !block_find(contents, &block.mask, entries_name(subkey), &at))
        return false;
    *value = block_entry(contents, at).value;
    return true;
}

bool entries_exists(struct dataset *dataset, uint16_t space, struct slice subkey)
{
    struct dataset_item item;
    struct slice value;
    return dataset_find(dataset, space, subkey, &item) ||
           find_in_block(dataset, space, subkey, &value);
}

struct slice entries_value(struct dataset *dataset, uint16_t space, struct slice subkey)
{
    struct dataset_item item;
    struct slice value = slice_text("");
    if (dataset_find(dataset, space, subkey, &item)) return dataset_value(dataset, &item);
    (void)dataset_require(dataset, find_in_block(dataset, space, subkey, &value), BAD_COUNT);
    return value;
}

/* Counts the live entries of @block before @subkey. *@last receives the last of them, if any. */
static uint32_t count_before(struct dataset *dataset, const struct entries_block *block,
                             struct slice subkey, struct element *last)
{
    const struct block *contents = dataset_block(dataset, &block->item);
    uint32_t count = 0;
    if (contents == NULL) return 0;
    for (uint32_t at = block_rank(contents, entries_name(subkey)); at > 0; at--) {
        if (!block_mask_has(&block->mask, at - 1) && count++ == 0)
            *last = block_entry(contents, at - 1);
    }
    return count;
}

struct slice entries_value_before(struct dataset *dataset, uint16_t space, struct slice subkey)
{
    struct element last = {.name = slice_text(""), .value = slice_text("")};
    struct entries_block block;
    struct slice loose;
    uint32_t count = 0;
    if (entries_block_of(dataset, space, subkey, &block))
        count = count_before(dataset, &block, subkey, &last);
    if (count == 0 && find_block(dataset, space, subkey, true, &block))
        count = count_before(dataset, &block, subkey, &last);
    if (find_neighbour(dataset, space, subkey, true, &loose) &&
        slice_compare(entries_name(loose), last.name) > 0)
        return entries_value(dataset, space, loose);
    return dataset_require(dataset, count > 0, BAD_COUNT) ? last.value : slice_text("");
}

/* ---- ranks ----------------------------------------------------------------------------------- */

/* Adds the entries of the blocks before @probe. A run of consecutive serials takes one step. */
static void pass_blocks(struct entries_ranker *ranker, const struct keydir *keys,
                        struct slice probe)
{
    const uint64_t first = keydir_rank(keys, slice_of(probe.data, ELEMENT_PREFIX_SIZE));
    const uint64_t end = keydir_rank(keys, probe);
    struct keydir_cursor cursor;
    struct block_key low;
    struct block_key high;
    for (uint64_t step = end; first + ranker->block_count < end;) {
        const uint64_t at = first + ranker->block_count;
        if (step > end - at) step = end - at;
        if (!read_key(ranker->dataset, keydir_entry_key(keydir_at(keys, at, &cursor)), &low) ||
            !read_key(ranker->dataset, keydir_entry_key(keydir_at(keys, at + step - 1, &cursor)),
                      &high))
            return;
        if (high.serial - low.serial != step - 1) {
            step /= 2;
            continue;
        }
        ranker->live_count += high.base - low.base + high.count;
        ranker->block_count += step;
        step *= 2;
    }
}

/* Subtracts the entries in the masks before @probe. */
static void pass_masks(struct entries_ranker *ranker, const struct keydir *keys, struct slice probe)
{
    const uint64_t first = keydir_rank(keys, slice_of(probe.data, ELEMENT_PREFIX_SIZE));
    const uint64_t end = keydir_rank(keys, probe);
    struct keydir_cursor cursor;
    struct block_mask mask = {0};
    for (; first + ranker->mask_count < end; ranker->mask_count++) {
        const struct dataset_item item = {
            .entry = keydir_at(keys, first + ranker->mask_count, &cursor)};
        const bool is_marker = keydir_entry_key(item.entry).size == ELEMENT_PREFIX_SIZE;
        if (!is_marker && read_mask(ranker->dataset, &item, &mask))
            ranker->live_count -= block_mask_count(&mask);
    }
}

/* What a loose entry, a block or a mask adds to the ranks after it. */
static int64_t weight_of(struct dataset *dataset, const struct dataset_item *item)
{
    const uint8_t section = item->key.data[ELEMENT_ID_SIZE];
    struct block_mask mask = {0};
    struct block_key block;
    if (section == ELEMENT_BLOCK) return read_key(dataset, item->key, &block) ? block.count : 0;
    if (section != ELEMENT_MASK) return 1;
    const bool is_marker = item->key.size == ELEMENT_PREFIX_SIZE;
    return !is_marker && read_mask(dataset, item, &mask) ? -(int64_t)block_mask_count(&mask) : 0;
}

int64_t entries_count(const struct dataset_collection *collection)
{
    const uint8_t sections[] = {element_section_of(collection->type), ELEMENT_BLOCK, ELEMENT_MASK};
    int64_t count = 0;
    for (uint32_t i = 0; i < sizeof sections; i++) {
        struct dataset_cursor cursor = dataset_subkeys(collection, sections[i], NULL);
        for (struct dataset_item item; dataset_next(&cursor, &item);)
            count += weight_of(collection->dataset, &item);
    }
    return count;
}

/* Accounts for the overlay's subkeys before @end, in its section. @count of them are already passed. */
static void pass_overlay(struct entries_ranker *ranker, struct slice end, uint64_t *count)
{
    struct dataset *dataset = ranker->dataset;
    const struct keydir *keys = dataset->overlay[ranker->space];
    struct keydir_cursor cursor;
    if (keys == NULL) return;
    const uint64_t first = keydir_rank(keys, slice_of(end.data, ELEMENT_PREFIX_SIZE));
    for (const uint64_t last = keydir_rank(keys, end); first + *count < last; ++*count) {
        const struct slice key = keydir_entry_key(keydir_at(keys, first + *count, &cursor));
        struct dataset_item item = {
            .key = key, .entry = spaces_find(store_spaces(dataset->store), ranker->space, key)};
        if (item.entry != NULL) ranker->live_count -= (uint64_t)weight_of(dataset, &item);
        if (dataset_find(dataset, ranker->space, key, &item))
            ranker->live_count += (uint64_t)weight_of(dataset, &item);
    }
}

uint64_t entries_rank(struct entries_ranker *ranker, struct slice subkey)
{
    struct dataset *dataset = ranker->dataset;
    const struct keydir *keys = store_keydir(dataset->store, ranker->space);
    const struct slice probe = probe_of(dataset, subkey);
    struct entries_block block;
    struct element last;
    uint64_t rank = keydir_rank(keys, subkey) -
                    keydir_rank(keys, slice_of(subkey.data, ELEMENT_PREFIX_SIZE));
    pass_blocks(ranker, keys, probe);
    pass_overlay(ranker, subkey, &ranker->overlay_counts[0]);
    if (ranker->block_count > 0) {
        pass_overlay(ranker, probe, &ranker->overlay_counts[1]);
        const struct slice mask = element_key_in(&dataset->key, probe, ELEMENT_MASK);
        pass_masks(ranker, keys, mask);
        pass_overlay(ranker, mask, &ranker->overlay_counts[2]);
    }
    if (entries_block_of(dataset, ranker->space, subkey, &block))
        rank += count_before(dataset, &block, subkey, &last);
    return rank + ranker->live_count;
}

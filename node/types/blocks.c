#include "node/types/blocks.h"

#include "node/engine/eval_blocks.h"
#include "node/engine/gc/block_writer.h"
#include "node/types/collection_raw.h"

static struct item find_subkey(const struct collection *collection, struct slice key)
{
    return view_find(collection->eval->shard, collection_space(collection), key,
                     collection_is_applied_in(collection, ELEMENT_BLOCK));
}

NOINLINE void blocks_join_writer(struct collection *collection)
{
    const uint64_t batch = block_writer_open(collection->eval, collection->key, collection->type,
                                             &collection->metadata);
    if (batch > collection->flight) collection->flight = batch;
}

NOINLINE void blocks_open(struct collection *collection)
{
    uint8_t marker[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = ELEMENT_MASK};
    struct blocks_span all;
    memcpy(marker, collection->metadata.id.bytes, ELEMENT_ID_SIZE);
    collection->knows_blocks = true;
    if (!find_subkey(collection, slice_of(marker, sizeof marker)).exists) return;
    struct blocks *blocks = collection->blocks = task_alloc(collection->eval, sizeof *blocks);
    blocks->named.key.count = 0;
    blocks->is_dirty = false;
    blocks->dropped_count = 0;
    blocks->count = collection->metadata.count;
    blocks_span_all(&all, false);
    blocks_bound_set(&blocks->end, blocks_slice(&all.end), false);
}

struct slice blocks_loose_key(const struct collection *collection, struct slice name)
{
    struct buf *key = &collection->eval->shard->element_key;
    (void)element_prefix(key, &collection->metadata.id, element_section_of(collection->type));
    buf_append(key, name.data, name.size);
    return buf_slice(key);
}

struct slice blocks_key(const struct collection *collection, uint8_t section,
                        const struct block_key *key)
{
    return block_key_encode(&collection->eval->shard->element_key, &collection->metadata.id,
                            section, key);
}

struct block_key blocks_key_at(const struct collection *collection, const struct order_range *range,
                               uint64_t rank)
{
    const struct keydir_entry *entry = NULL;
    struct block_key key;
    order_list(range, rank, 1, &entry);
    if (!block_key_decode(keydir_entry_key(entry), &key) ||
        key.name_size != block_name_size(collection->type))
        collection_raw_fail(collection);
    return key;
}

static bool overlaps(const struct blocks_span *span, const struct block_key *key)
{
    return slice_compare(blocks_slice(&span->low), block_last(key)) <= 0 &&
           slice_compare(block_first(key), blocks_slice(&span->end)) < 0;
}

static struct slice start_of(const struct blocks_span *span)
{
    return blocks_slice(span->is_reverse ? &span->end : &span->low);
}

bool blocks_seek(const struct collection *collection, const struct order_range *range,
                 const struct blocks_span *span, struct block_key *key, uint64_t *rank)
{
    *rank = order_rank(range,
                       block_key_probe(&collection->eval->shard->element_key,
                                       &collection->metadata.id, collection->type, start_of(span)));
    if (*rank < order_count(range)) {
        *key = blocks_key_at(collection, range, *rank);
        if (overlaps(span, key)) return true;
    }
    if (!span->is_reverse || *rank == 0) return false;
    *key = blocks_key_at(collection, range, --*rank);
    return overlaps(span, key);
}

static struct block_mask mask_of(const struct collection *collection, const struct item *item,
                                 bool has_kind)
{
    struct block_mask mask = {0};
    if (item->exists &&
        (!item->has_value ||
         !block_mask_decode(slice_of(item->value.data + has_kind, item->value.size - has_kind),
                            &mask)))
        collection_raw_fail(collection);
    return mask;
}

struct block_mask blocks_mask(const struct collection *collection, const struct block_key *key)
{
    const struct item item = find_subkey(collection, blocks_key(collection, ELEMENT_MASK, key));
    return mask_of(collection, &item, false);
}

/* The bucket (block_cache.h) of a list position. */
static uint64_t bucket_of(struct slice name)
{
    return element_number(name.data) / BLOCK_CACHE_BUCKET_COUNT;
}

/* Returns the cached block that covers @name, if it still exists. */
static const struct block_cache_slot *find_cached(const struct collection *collection,
                                                  struct slice name)
{
    struct block_cache *cache = &collection->eval->shard->block_cache;
    const struct block_cache_slot *slot = block_cache_guess(cache, &collection->metadata.id, name);
    if (slot == NULL && name.size == block_name_size(KEY_LIST)) {
        slot = block_cache_shortcut(cache, &collection->metadata.id, bucket_of(name));
        if (slot != NULL && !block_covers(&slot->block.key, name)) return NULL;
    }
    if (slot == NULL || slot->revision == 0) return NULL;
    const struct item item = find_subkey(collection,
                                         blocks_key(collection, ELEMENT_BLOCK, &slot->block.key));
    return item.revision == slot->revision ? block_cache_find(cache, item.revision) : NULL;
}

bool blocks_first(const struct collection *collection, const struct blocks_span *span,
                  struct blocks_ref *ref)
{
    const struct block_cache_slot *slot = find_cached(collection, start_of(span));
    if (slot != NULL && overlaps(span, &slot->block.key)) {
        *ref = (struct blocks_ref){.key = slot->block.key, .slot = slot, .filled = slot->filled};
    } else {
        const struct order_range range = collection_subkeys_range(collection, ELEMENT_BLOCK);
        struct block_key key;
        uint64_t rank = 0;
        if (!blocks_seek(collection, &range, span, &key, &rank)) return false;
        *ref = (struct blocks_ref){.key = key};
    }
    ref->mask = blocks_mask(collection, &ref->key);
    return true;
}

/* Requests the blocks that a cursor will need after that of @ref. */
static void prefetch(const struct collection *collection, const struct blocks_ref *ref)
{
    const struct order_range range = collection_subkeys_range(collection, ELEMENT_BLOCK);
    const uint64_t rank = order_rank(&range, blocks_key(collection, ELEMENT_BLOCK, &ref->key));
    const uint64_t before = rank < ref->ahead_count ? rank : ref->ahead_count;
    eval_blocks_prefetch(collection->eval, collection_space(collection), &range,
                         ref->is_reverse ? rank - before : rank + 1,
                         ref->is_reverse ? before : ref->ahead_count);
}

static const struct block_cache_slot *read_block(const struct collection *collection,
                                                 const struct blocks_ref *ref)
{
    struct eval *eval = collection->eval;
    for (;; task_await(eval)) {
        const struct slice key = blocks_key(collection, ELEMENT_BLOCK, &ref->key);
        struct item item = find_subkey(collection, key);
        if (!item.exists) collection_raw_fail(collection);
        const struct block_cache_slot *slot = eval_blocks_read(eval, key, &item);
        if (slot != NULL) {
            task_release_values(eval);
            return slot;
        }
        prefetch(collection, ref);
    }
}

const struct block *blocks_load(const struct collection *collection, struct blocks_ref *ref)
{
    if (ref->slot == NULL || ref->slot->filled != ref->filled) {
        ref->slot = read_block(collection, ref);
        ref->filled = ref->slot->filled;
    }
    return &ref->slot->block;
}

/* Applies the task's delta to the mask of @ref. */
static void apply_delta(const struct collection *collection, struct blocks_ref *ref)
{
    bool has_kind = false;
    (void)blocks_key(collection, ELEMENT_MASK, &ref->key);
    const struct item mask = collection_subkeys_find(collection, &has_kind);
    ref->mask = mask_of(collection, &mask, has_kind);
    (void)blocks_key(collection, ELEMENT_BLOCK, &ref->key);
    if (!collection_subkeys_find(collection, &has_kind).exists) ref->key.count = 0;
}

bool blocks_find(struct collection *collection, struct slice name, uint32_t *at)
{
    struct blocks_ref *ref = &collection->blocks->named;
    if (ref->key.count == 0 || !block_covers(&ref->key, name)) {
        struct blocks_span span;
        span.is_reverse = false;
        blocks_bound_set(&span.low, name, false);
        blocks_bound_set(&span.end, name, true);
        blocks_flush(collection);
        if (!blocks_first(collection, &span, ref)) return false;
        if (!element_id_is_none(&collection->metadata.delta)) apply_delta(collection, ref);
    }
    if (ref->key.count == 0) return false;

    const bool is_searched = ref->slot == NULL;
    const struct block *block = blocks_load(collection, ref);
    if (is_searched && name.size == block_name_size(KEY_LIST))
        block_cache_set_shortcut(&collection->eval->shard->block_cache, bucket_of(name),
                                 ref->slot->revision, 0);
    return block_find(block, &ref->mask, name, at);
}

bool blocks_get(struct collection *collection, struct slice name, struct slice *value)
{
    uint32_t at = 0;
    if (!blocks_find(collection, name, &at)) return false;
    if (value != NULL) *value = block_entry(&collection->blocks->named.slot->block, at).value;
    return true;
}

FLATTEN NOINLINE bool blocks_get_cached(const struct collection *list, struct slice name,
                                        struct slice *value)
{
    const struct block_cache_slot *slot = find_cached(list, name);
    if (slot == NULL) return false;

    uint32_t at = 0;
    const struct block_mask mask = blocks_mask(list, &slot->block.key);
    if (!block_find(&slot->block, &mask, name, &at)) return false;
    *value = block_entry(&slot->block, at).value;
    return true;
}

/* blocks_change.c - removing and copying the entries of a collection that has blocks.
 *
 * Removing an entry from a block also logs a delete of its loose subkey, which does not exist. Change feeds and
 * histories thus report the entry without reading the block. */
#include "node/engine/gc/block_writer.h"
#include "node/engine/memory/growth_blocks.h"
#include "node/types/blocks.h"
#include "node/types/collection_raw.h"

#define BULK_BLOCKS 16u

bool blocks_is_bulk(const struct collection *collection, uint64_t count)
{
    const uint64_t option = collection->eval->shard->config->block_entry_count;
    return count > BULK_BLOCKS * (option != 0 ? option : BLOCK_COUNT_MAX);
}

/* Deletes the subkey in shard.element_key. False if it does not exist. */
static bool delete_existing(struct collection *collection)
{
    bool has_kind = false;
    const struct item item = collection_subkeys_find(collection, &has_kind);
    if (item.exists) collection_subkeys_delete(collection, &item.previous);
    return item.exists;
}

void blocks_drop(struct collection *collection, const struct block_key *key)
{
    const struct order_range range = collection_subkeys_range(collection, ELEMENT_BLOCK);
    (void)blocks_key(collection, ELEMENT_BLOCK, key);
    collection_subkeys_delete(collection, NULL);
    (void)blocks_key(collection, ELEMENT_MASK, key);
    (void)delete_existing(collection); /* An intact block has no mask. */
    const uint64_t count = order_count(&range) - collection->blocks->dropped_count;
    collection->blocks->dropped_count += collection->eval->task->uses_delta;
    if (count > 1) return;
    (void)element_prefix(&collection->eval->shard->element_key, &collection->metadata.id,
                         ELEMENT_MASK);
    collection_subkeys_delete(collection, NULL);
}

void blocks_flush(struct collection *collection)
{
    struct blocks_ref *ref = &collection->blocks->named;
    if (!collection->blocks->is_dirty) return;
    collection->blocks->is_dirty = false;
    if (block_mask_count(&ref->mask) == ref->key.count) {
        blocks_drop(collection, &ref->key);
        ref->key.count = 0;
        return;
    }
    (void)blocks_key(collection, ELEMENT_MASK, &ref->key);
    collection_subkeys_put(collection, slice_of(&ref->mask, sizeof ref->mask), 0, NULL);
}

/* @name must not be loose. */
static void mask_entry(struct collection *collection, struct slice name)
{
    uint32_t at = 0;
    if (!blocks_find(collection, name, &at)) collection_raw_fail(collection);
    block_mask_set(&collection->blocks->named.mask, at);
    collection->blocks->is_dirty = true;
}

void blocks_release(struct collection *collection, struct slice name)
{
    bool has_kind = false;
    (void)blocks_loose_key(collection, name);
    if (collection_subkeys_find(collection, &has_kind).exists) return;

    struct slice value;
    const struct blocks_ref *ref = &collection->blocks->named;
    if (!blocks_get(collection, name, &value)) collection_raw_fail(collection);
    growth_discount(collection->eval, collection->database, blocks_loose_key(collection, name),
                    value.size);
    if (block_mask_count(&ref->mask) == 0) /* The new mask is no data either. */
        growth_discount(collection->eval, collection->database,
                        blocks_key(collection, ELEMENT_MASK, &ref->key), sizeof ref->mask);

    mask_entry(collection, name);
    blocks_flush(collection);
}

static void remove_entry(struct collection *collection, struct slice name)
{
    (void)blocks_loose_key(collection, name);
    if (delete_existing(collection)) return;
    mask_entry(collection, name);
    if ((collection->metadata.flags & METADATA_UNTOLD) != 0) return;
    (void)blocks_loose_key(collection, name);
    collection_subkeys_delete(collection, COLLECTION_NEW_KEY);
}

/* Sets @bound to the name at @rank, or with @is_after to its successor. */
static void name_at(struct collection *collection, uint64_t rank, struct blocks_bound *bound,
                    bool is_after)
{
    struct blocks_cursor cursor;
    struct element element;
    blocks_cursor_at(&cursor, collection, rank, 1, WALK_NAMES);
    if (!blocks_next(&cursor, &element)) collection_raw_fail(collection);
    blocks_bound_set(bound, element.name, is_after);
}

static void remove_span(struct collection *collection, const struct blocks_span *span)
{
    struct blocks_cursor cursor;
    struct blocks_bound name;
    collection->metadata.flags |= METADATA_UNTOLD;
    collection->blocks->named.key.count = 0; /* That block may be dropped. */
    blocks_cursor_init(&cursor, collection, span, UINT64_MAX, false);
    cursor.drops_blocks = true;
    for (struct element element; blocks_next(&cursor, &element);) {
        blocks_bound_set(&name, element.name, false);
        remove_entry(collection, blocks_slice(&name));
    }
}

void blocks_remove(struct collection *collection, uint64_t rank, uint64_t count, uint64_t ends[2])
{
    struct blocks_span span;
    struct blocks_cursor cursor;
    struct element element;
    CHECK(count > 0);
    /* The effects have the same order as without blocks. */
    blocks_span_all(&span, collection->type == KEY_LIST);
    if (blocks_is_bulk(collection, count)) {
        if (rank > 0) name_at(collection, rank, &span.low, false);
        name_at(collection, rank + count - 1, &span.end, true);
        ends[1] = element_number(span.end.bytes);
        remove_span(collection, &span);
    } else {
        blocks_cursor_at(&cursor, collection, span.is_reverse ? rank + count - 1 : rank, count,
                         WALK_NAMES | (span.is_reverse ? WALK_REVERSE : 0));
        for (uint64_t i = 0; i < count; i++) {
            if (!blocks_next(&cursor, &element)) collection_raw_fail(collection);
            if (i == 0) ends[1] = element_number(element.name.data);
            blocks_bound_set(&span.low, element.name, false);
            remove_entry(collection, blocks_slice(&span.low));
        }
    }
    blocks_flush(collection);
    ends[0] = rank > 0 ? element_number(span.low.bytes) : collection->metadata.first;
    collection->blocks->count = rank;
    blocks_bound_set(&collection->blocks->end, blocks_slice(&span.low), false);
}

void blocks_copy(struct collection *to, struct collection *from)
{
    const uint8_t sections[] = {element_section_of(from->type), ELEMENT_BLOCK, ELEMENT_MASK};
    struct eval *eval = to->eval;
    struct collection_pair pair;
    to->metadata.flags = (uint8_t)((to->metadata.flags & ~METADATA_FRESH) | METADATA_UNTOLD);
    task_add(eval,
             block_writer_marker(&eval->shard->element_key, collection_space(to), &to->metadata.id),
             eval->job != NULL);
    for (uint32_t i = 0; i < sizeof sections; i++) {
        const uint8_t bounds[] = {sections[i], 0, (uint8_t)(sections[i] + 1)};
        const struct collection_span span = {slice_of(bounds, 2), slice_of(bounds + 2, 1)};
        struct collection_raw_walk *walk = collection_raw_walk(from, span, UINT64_MAX, WALK_SUBKEYS,
                                                               NULL);
        while (collection_raw_next(walk, &pair)) collection_raw_put(to, pair.key, pair.value, true);
    }
}

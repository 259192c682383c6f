/* collection_subkeys.c - the subkeys of a large collection. A change is written to one of three places:
 *
 *   in place   together with the metadata, in one entry
 *   a shadow   when a job creates a collection: also in place, but no metadata refers to the id yet
 *   a delta    when a job changes much of an existing collection: the GC merges it once the metadata refers to it */
#include "node/engine/jobs/write_set.h"
#include "node/engine/memory/growth_blocks.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/types/collection_inner.h"
#include "node/types/packed.h"

#define POSITION_FIRST (UINT64_C(1) << 63)

/* Allocates an id from the revision that the next effect would have if the open batch became the next entry. That
 * effect follows immediately, and its entry has this index or a higher one, so the id is unique in the log. */
static struct element_id new_id(const struct collection *collection)
{
    struct eval *eval = collection->eval;
    struct shard *shard = eval->shard;
    const uint64_t number = eval->write_set != NULL
                                ? write_set_id(eval)
                                : revision_of(store_last_index(shard->store) + 1,
                                              shard->batches.open->effect_count);
    const uint32_t slot = ownership_slot_of(shard, collection->database, collection->key);
    const struct element_id id = element_id_make((uint16_t)slot,
                                                 number + ownership_id_offset(shard));
    if (eval->job == NULL) return id;
    job_add_shadow(eval->job, &id);
    task_add(eval,
             (struct effect){.kind = EFFECT_PUT,
                             .space = collection_space(collection),
                             .key = element_key_gc_task(&shard->gc.key, ELEMENT_GARBAGE, &id)},
             true);
    return id;
}

void collection_subkeys_begin(struct collection *collection)
{
    struct metadata *metadata = &collection->metadata;
    metadata->id = new_id(collection);
    metadata->flags = METADATA_SUBKEYS |
                      (collection->eval->job != NULL ? METADATA_UNTOLD : METADATA_FRESH);
    if (collection->type == KEY_STREAM) metadata->flags |= METADATA_STREAM;
    metadata->count = 0;
    if (collection->type == KEY_LIST) metadata->first = metadata->end = POSITION_FIRST;
    collection->is_fresh = true;
}

struct order_range collection_subkeys_range(const struct collection *collection, uint8_t section)
{
    const bool is_applied = collection_is_applied_in(collection, section);
    collection->eval->task->units -= is_applied ? 4 : 12;
    return order_range(collection->eval->shard, collection_space(collection),
                       &collection->metadata.id, section, is_applied);
}

/* Returns the key in shard.element_key, with its id replaced by @id. */
static struct slice key_with_id(const struct collection *collection, const struct element_id *id)
{
    const struct buf *key = &collection->eval->shard->element_key;
    memcpy(key->data, id->bytes, ELEMENT_ID_SIZE);
    return buf_slice(key);
}

struct item collection_subkeys_find(const struct collection *collection, bool *has_kind)
{
    const struct shard *shard = collection->eval->shard;
    const struct metadata *metadata = &collection->metadata;
    const uint16_t space = collection_space(collection);
    *has_kind = false;
    if (!element_id_is_none(&metadata->delta)) {
        const struct item in_delta = view_find(shard, space,
                                               key_with_id(collection, &metadata->delta), false);
        *has_kind = in_delta.exists;
        if (in_delta.has_value && in_delta.value.data[0] == EFFECT_DELETE) return (struct item){0};
        if (in_delta.exists) return in_delta;
    }
    return view_find(
        shard, space, key_with_id(collection, &metadata->id),
        collection_is_applied_in(collection, shard->element_key.data[ELEMENT_ID_SIZE]));
}

static NOINLINE void write_to_delta(struct collection *collection, struct effect effect)
{
    struct shard *shard = collection->eval->shard;
    struct metadata *metadata = &collection->metadata;
    if (element_id_is_none(&metadata->delta)) metadata->delta = new_id(collection);
    metadata->flags |= METADATA_UNTOLD;
    shard->packed.size = 0;
    buf_u8(&shard->packed, effect.kind);
    buf_append(&shard->packed, effect.value.data, effect.value.size);
    effect.kind = EFFECT_PUT;
    effect.key = key_with_id(collection, &metadata->delta);
    effect.value = buf_slice(&shard->packed);
    effect.previous_revision = view_find(shard, effect.space, effect.key, false).previous;
    task_add(collection->eval, effect, true);
}

static void write_stored(struct collection *collection, struct effect effect,
                         const uint64_t *previous)
{
    struct eval *eval = collection->eval;
    effect.space = collection_space(collection);
    if (eval->task->uses_delta && !collection->is_fresh) {
        write_to_delta(collection, effect);
        return;
    }
    effect.key = key_with_id(collection, &collection->metadata.id);
    effect.previous_revision =
        previous != NULL ? *previous
                         : view_find(eval->shard, effect.space, effect.key, false).previous;
    if (effect.value.size > VALUE_INLINE_MAX && (effect.flags & EFFECT_FLAG_LZ4) == 0)
        eval_pack(eval, &effect);
    if (effect.key.data[ELEMENT_ID_SIZE] <= ELEMENT_ENTRY)
        collection->flight = eval->shard->batches.open->number;
    collection->change_count++;
    task_add(eval, effect, collection->is_fresh && eval->job != NULL);
}

/* Deletes a keyed block of @section with its mask, and the marker with the last block. */
static void drop_block(struct collection *collection, uint8_t section, struct slice name)
{
    const struct effect removal = {.kind = EFFECT_DELETE};
    uint64_t count = 0;
    for (uint8_t at = keyed_block_first_section(collection->type);
         at <= element_section_of(collection->type); at++) {
        const struct order_range masks = collection_subkeys_range(collection,
                                                                  keyed_block_mask_section(at));
        count += order_count(&masks);
    }
    count -= collection->dropped_count;
    collection->dropped_count += collection->eval->task->uses_delta;

    (void)packed_key(collection, keyed_block_mask_section(section), name);
    write_stored(collection, removal, NULL);
    (void)packed_key(collection, keyed_block_section(section), name);
    write_stored(collection, removal, NULL);
    if (count > 1) return;
    (void)packed_key(collection, ELEMENT_MASK, slice_text(""));
    write_stored(collection, removal, NULL);
}

/* Removes the subkey in shard.element_key from its keyed block, if it is live in one. */
static NOINLINE void mask_subkey(struct collection *collection)
{
    struct packed_place place;
    if (!packed_locate(collection, &place)) return;

    struct keyed_block_key copy;
    struct buf *key = &collection->eval->shard->element_key;
    const uint8_t section = key->data[ELEMENT_ID_SIZE];
    const struct slice subkey = keyed_block_key_copy(&copy, buf_slice(key), section);
    const struct slice name = keyed_block_name(keyed_block_key_in(&place.key, section));
    growth_discount(collection->eval, collection->database, subkey, place.value.size);
    keyed_block_mask_remove(&place.mask, place.at, place.share);
    collection->eval->task->mask_count++;
    if (place.mask.live_count == 0) {
        drop_block(collection, section, name);
    } else {
        (void)packed_key(collection, keyed_block_mask_section(section), name);
        write_stored(
            collection,
            (struct effect){.kind = EFFECT_PUT, .value = slice_of(&place.mask, sizeof place.mask)},
            NULL);
    }
    (void)element_key_in(key, subkey, section);
}

/* The log gets the same effect whether the subkey is loose or in a block, so readers of the log can ignore masks. */
static void write_subkey(struct collection *collection, struct effect effect,
                         const uint64_t *previous)
{
    uint64_t revision = previous != NULL
                            ? *previous
                            : view_find(collection->eval->shard, collection_space(collection),
                                        key_with_id(collection, &collection->metadata.id), false)
                                  .previous;
    const bool may_be_packed = previous != NULL ? revision == PACKED_PREVIOUS
                                                : revision == 0 && packed_exists(collection);
    if (may_be_packed) revision = 0;
    write_stored(collection, effect, &revision);
    if (may_be_packed) mask_subkey(collection);
}

FLATTEN NOINLINE void collection_subkeys_put(struct collection *collection, struct slice value,
                                             uint64_t expiry_ms, const uint64_t *previous)
{
    struct effect effect = {.kind = EFFECT_PUT, .value = value, .expiry_ms = expiry_ms};
    /* Release 0.2 must reject a file with a name record. */
    if (value.size > VALUE_INLINE_MAX && (collection->metadata.flags & METADATA_LONG_NAMES) != 0)
        effect.flags = EFFECT_FLAGS_OF(KEY_NEWER_SUBKEY);
    write_subkey(collection, effect, previous);
}

FLATTEN NOINLINE void collection_subkeys_put_compressed(struct collection *collection,
                                                        struct slice value,
                                                        const uint64_t *previous)
{
    write_subkey(collection,
                 (struct effect){.kind = EFFECT_PUT, .flags = EFFECT_FLAG_LZ4, .value = value},
                 previous);
}

FLATTEN NOINLINE void collection_subkeys_delete(struct collection *collection,
                                                const uint64_t *previous)
{
    write_subkey(collection, (struct effect){.kind = EFFECT_DELETE}, previous);
}

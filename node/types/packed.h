/* packed.h - how tasks read a section whose subkeys may be in keyed blocks (storage/format/keyed_block.h).
 *
 * The functions present the loose subkeys and the live entries of blocks as one ordered section. As in blocks.h, access
 * by key sees the task's delta, and access by rank does not. A rank takes a step for each block before it.
 *
 * Any function may pause. Bytes from a block are borrowed until the next call or pause. */
#ifndef KV_TYPES_PACKED_H
#define KV_TYPES_PACKED_H

#include "node/types/collection_inner.h"
#include "storage/format/keyed_block.h"

/* The `previous` of an item that is in a block. */
#define PACKED_PREVIOUS UINT64_MAX

/* A live entry of a block. */
struct packed_place {
    struct keyed_block_key key; /* Of the block. */
    struct keyed_block_mask mask;
    uint32_t at;
    uint16_t share; /* keyed_block_share() */
    struct slice value;
};

struct packed_entry {
    const struct keydir_entry *loose; /* As from order_list(); NULL: it is in a block. */
    struct slice name;                /* The subkey after its section. */
    struct slice value;               /* Only in a block. */
};

void packed_open(struct collection *collection);
/* Whether @collection may have keyed blocks. Does not pause. */
static inline bool packed_exists(struct collection *collection)
{
    if (!keyed_block_is_type(collection->type) || collection->is_fresh) return false;
    if (!collection->knows_blocks) packed_open(collection);
    return collection->is_packed;
}
/* Like packed_exists(), but true if that would need a lookup that a shortcut (block_cache.h) may save. */
static inline bool packed_may_exist(struct collection *collection)
{
    if (collection->eval->shard->block_cache.shortcuts == NULL) return packed_exists(collection);
    return !collection->is_fresh && (collection->is_packed || !collection->knows_blocks);
}
/* packed_exists() for one section. Saves the lookup if all elements are among its @loose subkeys. */
static inline bool packed_has_entries(struct collection *collection,
                                      const struct order_range *loose)
{
    return (collection->is_changed || collection->metadata.has_tombstones ||
            order_count(loose) < collection->metadata.count) &&
           packed_exists(collection);
}

/* These look only in the blocks for the subkey in shard.element_key, and leave it there. Like packed_rank(), they
 * may call task_release_values(). */
bool packed_locate(struct collection *collection, struct packed_place *place);
/* Only for NAME subkeys. It requires no more than packed_may_exist(). */
struct item packed_find(struct collection *collection);

/* The remaining functions also accept a collection without blocks. */

/* Finds @subkey in either form, for a task that has no delta. Overwrites shard.element_key. */
struct item packed_item(struct collection *collection, struct slice subkey);
uint64_t packed_count(struct collection *collection, uint8_t section);
/* The number of subkeys before @subkey in its section. */
uint64_t packed_rank(struct collection *collection, struct slice subkey);
/* Lists the next 1 to COLLECTION_RUN_MAX subkeys of @walk in ascending order, without advancing it. Returns their
 * number. */
uint32_t packed_list(const struct collection_walk *walk, struct packed_entry *entries);
/* Builds the subkey at @rank in shard.element_key. */
struct slice packed_key_at(struct collection *collection, uint8_t section, uint64_t rank);
/* Builds the subkey of @name in shard.element_key. Does not pause. */
struct slice packed_key(const struct collection *collection, uint8_t section, struct slice name);

#endif

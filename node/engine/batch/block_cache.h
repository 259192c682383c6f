/* block_cache.h - an LRU cache of decoded blocks (storage/format/block.h), so that a consumer reads each block once.
 *
 * The cache is never invalidated, because the revision of a block's subkey identifies its contents.
 *
 * Finding the block of a name takes a search in the B+ tree. Shortcuts save that for point reads. They map a collection
 * and a bucket, which is a number that a few dozen adjacent names share, to a slot that the caller must validate. */
#ifndef KV_ENGINE_BATCH_BLOCK_CACHE_H
#define KV_ENGINE_BATCH_BLOCK_CACHE_H

#include "storage/base/hashtable.h"
#include "storage/format/block.h"

#define BLOCK_CACHE_HINTS 256u
#define BLOCK_CACHE_BUCKET_COUNT 16u /* Names in a bucket, or up to twice as many. */

struct block_cache_slot {
    struct hashtable_node link;
    struct list listed;
    struct element_id id;
    uint64_t revision; /* 0: the block was in flight, or the slot is empty. */
    uint64_t filled;   /* Changes whenever the contents do. */
    /* Of a keyed block's mask when the last shortcut was set; 0: unknown. A new block always gets a new mask. */
    uint64_t mask_revision;
    struct block block;
};

/* Zero-initialized. A slot never moves, and is freed only with the cache. */
struct block_cache {
    struct hashtable by_revision;
    struct list used; /* The least recently used slot is first. */
    struct list empty;
    struct block_cache_slot *
        *hints; /* By collection: the slot used last. NULL: the cache was never used. */
    struct block_cache_slot **shortcuts; /* NULL: none was ever set. */
    uint64_t shortcut_count;             /* A power of 2. */
    uint64_t fill_count;
    uint64_t slot_count;
    uint64_t size; /* Of all slots, shortcuts and cached values. */
};

/* Returns the block that was written at @revision, or NULL. */
const struct block_cache_slot *block_cache_find(struct block_cache *cache, uint64_t revision);
/* Returns the block of the list or stream @id that was used last, if it covers @name. It may have been deleted. */
const struct block_cache_slot *block_cache_guess(const struct block_cache *cache,
                                                 const struct element_id *id, struct slice name);
/* Decodes the @value of @subkey, and evicts others to stay within @size_max. NULL: it is malformed. */
const struct block_cache_slot *block_cache_add(struct block_cache *cache, struct slice subkey,
                                               uint64_t revision, struct slice value,
                                               uint64_t size_max);
/* Returns the slot that was last set for @bucket of the collection @id, or another one of @id, or NULL. */
const struct block_cache_slot *block_cache_shortcut(struct block_cache *cache,
                                                    const struct element_id *id, uint64_t bucket);
/* Does nothing unless the block that was written at @revision is cached. */
void block_cache_set_shortcut(struct block_cache *cache, uint64_t bucket, uint64_t revision,
                              uint64_t mask_revision);
void block_cache_close(struct block_cache *cache);

#endif

/* block_cache.h - an LRU cache of decoded blocks (storage/format/block.h), so that a consumer reads each block once.
 *
 * The cache is never invalidated, because the revision of a block's subkey identifies its contents. */
#ifndef KV_ENGINE_BATCH_BLOCK_CACHE_H
#define KV_ENGINE_BATCH_BLOCK_CACHE_H

#include "storage/base/hashtable.h"
#include "storage/format/block.h"

#define BLOCK_CACHE_HINTS 256u

struct block_cache_slot {
    struct hashtable_node link;
    struct list listed;
    struct element_id id;
    uint64_t revision; /* 0: the block was in flight, or the slot is empty. */
    uint64_t filled;   /* Changes whenever the contents do. */
    struct block block;
};

/* Zero-initialized. A slot never moves, and is freed only with the cache. */
struct block_cache {
    struct hashtable by_revision;
    struct list used; /* The least recently used slot is first. */
    struct list empty;
    struct block_cache_slot *
        *hints; /* By collection: the slot used last. NULL: the cache was never used. */
    uint64_t fill_count;
    uint64_t slot_count;
    uint64_t size; /* Of all slots and the cached values. */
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
void block_cache_close(struct block_cache *cache);

#endif

/* block_cache.h - an LRU cache of decoded blocks (storage/format/block.h), so that a consumer reads each block once.
 *
 * The cache is never invalidated. A caller compares the revision with that of the block's subkey. */
#ifndef KV_ENGINE_BATCH_BLOCK_CACHE_H
#define KV_ENGINE_BATCH_BLOCK_CACHE_H

#include "storage/format/block.h"

#define BLOCK_CACHE_SLOTS 256u

struct block_cache_slot {
    struct element_id id;
    uint64_t revision; /* 0: the block was in flight. */
    uint64_t used;     /* LRU stamp; 0: the slot is empty. */
    uint64_t filled;   /* Changes whenever the contents do. */
    struct block block;
};

/* Zero-initialized. */
struct block_cache {
    struct block_cache_slot *slots; /* Allocated on first use. They never move. */
    struct block_cache_slot *recent;
    uint64_t clock;
    uint64_t size; /* Of the cached values. */
};

/* Returns a block of the collection @id that covers @name, or NULL. */
struct block_cache_slot *block_cache_find(struct block_cache *cache, const struct element_id *id,
                                          struct slice name);
/* Decodes @value, and evicts others to stay within @size_max. The caller sets the revision. NULL: it is malformed. */
struct block_cache_slot *block_cache_add(struct block_cache *cache, const struct element_id *id,
                                         const struct block_key *key, struct slice value,
                                         uint64_t size_max);
void block_cache_close(struct block_cache *cache);

#endif

#include "node/engine/batch/block_cache.h"

#include "storage/base/mem.h"

static bool overlaps(const struct block_cache_slot *slot, const struct element_id *id,
                     struct slice first, struct slice last)
{
    const struct block_key *key = &slot->block.key;
    /* The first 8 bytes rule out most blocks. */
    return element_id_equal(&slot->id, id) &&
           element_number(first.data) <= element_number(key->last) &&
           element_number(key->first) <= element_number(last.data) &&
           slice_compare(first, block_last(key)) <= 0 && slice_compare(block_first(key), last) <= 0;
}

struct block_cache_slot *block_cache_find(struct block_cache *cache, const struct element_id *id,
                                          struct slice name)
{
    if (cache->recent == NULL || name.size < 8) return NULL;
    if (overlaps(cache->recent, id, name, name)) return cache->recent;
    for (uint32_t i = 0; i < BLOCK_CACHE_SLOTS; i++) {
        if (!overlaps(&cache->slots[i], id, name, name)) continue;
        cache->slots[i].used = ++cache->clock;
        return cache->recent = &cache->slots[i];
    }
    return NULL;
}

static void evict(struct block_cache *cache, struct block_cache_slot *slot)
{
    cache->size -= slot->block.bytes.size;
    block_close(&slot->block);
    slot->id = (struct element_id){0};
    slot->used = slot->filled = 0;
}

/* The slot with the lowest stamp that is at least @used_min. */
static struct block_cache_slot *oldest(struct block_cache *cache, uint64_t used_min)
{
    struct block_cache_slot *found = cache->slots;
    for (uint32_t i = 1; i < BLOCK_CACHE_SLOTS; i++) {
        if (cache->slots[i].used - used_min < found->used - used_min) found = &cache->slots[i];
    }
    return found;
}

struct block_cache_slot *block_cache_add(struct block_cache *cache, const struct element_id *id,
                                         const struct block_key *key, struct slice value,
                                         uint64_t size_max)
{
    if (cache->slots == NULL) cache->slots = mem_zero(BLOCK_CACHE_SLOTS * sizeof *cache->slots);
    /* A deleted block with the same names would hide the new one. */
    for (uint32_t i = 0; i < BLOCK_CACHE_SLOTS; i++) {
        if (overlaps(&cache->slots[i], id, block_first(key), block_last(key)))
            evict(cache, &cache->slots[i]);
    }
    while (cache->size > 0 && cache->size + value.size > size_max) evict(cache, oldest(cache, 1));
    struct block_cache_slot *slot = oldest(cache, 0);
    evict(cache, slot);
    if (!block_decode(&slot->block, key, value)) return NULL;
    cache->size += value.size;
    slot->id = *id;
    slot->used = slot->filled = ++cache->clock;
    return cache->recent = slot;
}

void block_cache_close(struct block_cache *cache)
{
    for (uint32_t i = 0; cache->slots != NULL && i < BLOCK_CACHE_SLOTS; i++)
        block_close(&cache->slots[i].block);
    mem_free(cache->slots);
    *cache = (struct block_cache){0};
}

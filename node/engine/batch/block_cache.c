#include "node/engine/batch/block_cache.h"

#include "storage/base/mem.h"
#include "storage/format/keyed_block.h"

#define SLOTS_SHARE 3u         /* The slots themselves take at most this part of the cache. */
#define SHORTCUTS_PER_SLOT 32u /* Twice the buckets of a full block. */

static uint64_t hash_of(uint64_t number)
{
    return number * UINT64_C(0x9e3779b97f4a7c15) >> 32;
}

static struct block_cache_slot **hint_for(const struct block_cache *cache,
                                          const struct element_id *id)
{
    return &cache->hints[hash_of(element_number(id->bytes + 2)) % BLOCK_CACHE_HINTS];
}

static struct block_cache_slot *first_of(const struct list *slots)
{
    return LIST_ITEM(slots->next, struct block_cache_slot, listed);
}

static const struct block_cache_slot *touch(struct block_cache *cache,
                                            struct block_cache_slot *slot)
{
    list_remove(&slot->listed);
    list_append(&cache->used, &slot->listed);
    return *hint_for(cache, &slot->id) = slot;
}

static struct block_cache_slot *find(struct block_cache *cache, uint64_t revision)
{
    if (revision == 0) return NULL;
    HASHTABLE_EACH(struct block_cache_slot, slot, &cache->by_revision, hash_of(revision), link) {
        if (slot->revision == revision) return slot;
    }
    return NULL;
}

const struct block_cache_slot *block_cache_find(struct block_cache *cache, uint64_t revision)
{
    struct block_cache_slot *slot = find(cache, revision);
    return slot != NULL ? touch(cache, slot) : NULL;
}

const struct block_cache_slot *block_cache_guess(const struct block_cache *cache,
                                                 const struct element_id *id, struct slice name)
{
    const struct block_cache_slot *slot = cache->hints != NULL ? *hint_for(cache, id) : NULL;
    return slot != NULL && element_id_equal(&slot->id, id) && block_covers(&slot->block.key, name)
               ? slot
               : NULL;
}

static void evict_oldest(struct block_cache *cache)
{
    struct block_cache_slot *slot = first_of(&cache->used);
    /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): the list is not empty, so this is not its head. */
    if (slot->revision != 0) hashtable_remove(&cache->by_revision, &slot->link);
    cache->size -= slot->block.bytes.size;
    block_close(&slot->block);
    slot->revision = slot->filled = slot->mask_revision = 0;
    list_remove(&slot->listed);
    list_append(&cache->empty, &slot->listed);
}

static struct block_cache_slot *empty_slot(struct block_cache *cache, uint64_t size_max)
{
    const uint64_t slot_size = sizeof(struct block_cache_slot);
    if (list_empty(&cache->empty) && cache->slot_count * slot_size > size_max / SLOTS_SHARE)
        evict_oldest(cache);
    if (!list_empty(&cache->empty)) return first_of(&cache->empty);

    struct block_cache_slot *slot = mem_zero(slot_size);
    list_init(&slot->listed);
    list_append(&cache->empty, &slot->listed);
    cache->slot_count++;
    cache->size += slot_size;
    return slot;
}

const struct block_cache_slot *block_cache_add(struct block_cache *cache, struct slice subkey,
                                               uint64_t revision, struct slice value,
                                               uint64_t size_max)
{
    if (cache->hints == NULL) {
        cache->hints = mem_zero(BLOCK_CACHE_HINTS * sizeof(void *));
        list_init(&cache->used);
        list_init(&cache->empty);
    }
    while (!list_empty(&cache->used) && cache->size + value.size > size_max) evict_oldest(cache);

    struct block_cache_slot *slot = empty_slot(cache, size_max);
    if (!keyed_block_decode(&slot->block, subkey, value)) return NULL;
    cache->size += value.size;
    slot->id = element_id_at(subkey.data);
    slot->revision = revision;
    slot->filled = ++cache->fill_count;
    if (revision != 0) hashtable_insert(&cache->by_revision, &slot->link, hash_of(revision));
    return touch(cache, slot);
}

/* The buckets of a collection are adjacent, so they do not collide with each other. */
static struct block_cache_slot **shortcut_for(const struct block_cache *cache,
                                              const struct element_id *id, uint64_t bucket)
{
    return &cache->shortcuts[(hash_of(element_number(id->bytes + 2)) + bucket) &
                             (cache->shortcut_count - 1)];
}

const struct block_cache_slot *block_cache_shortcut(struct block_cache *cache,
                                                    const struct element_id *id, uint64_t bucket)
{
    struct block_cache_slot *slot = cache->shortcuts != NULL ? *shortcut_for(cache, id, bucket)
                                                             : NULL;
    return slot != NULL && slot->revision != 0 && element_id_equal(&slot->id, id)
               ? touch(cache, slot)
               : NULL;
}

/* The table grows with the slots, and starts empty each time. */
static void grow_shortcuts(struct block_cache *cache)
{
    cache->size -= cache->shortcut_count * sizeof(void *);
    cache->shortcut_count = SHORTCUTS_PER_SLOT;
    while (cache->shortcut_count < cache->slot_count * SHORTCUTS_PER_SLOT)
        cache->shortcut_count *= 2;
    cache->size += cache->shortcut_count * sizeof(void *);

    mem_free(cache->shortcuts);
    cache->shortcuts = mem_zero(cache->shortcut_count * sizeof(void *));
}

void block_cache_set_shortcut(struct block_cache *cache, uint64_t bucket, uint64_t revision,
                              uint64_t mask_revision)
{
    struct block_cache_slot *slot = find(cache, revision);
    if (slot == NULL) return;
    if (cache->shortcut_count < cache->slot_count * SHORTCUTS_PER_SLOT) grow_shortcuts(cache);
    slot->mask_revision = mask_revision;
    *shortcut_for(cache, &slot->id, bucket) = slot;
}

void block_cache_close(struct block_cache *cache)
{
    if (cache->hints == NULL) return;
    while (!list_empty(&cache->used)) evict_oldest(cache);
    LIST_EACH(struct block_cache_slot, slot, &cache->empty, listed) {
        mem_free(slot);
    }
    mem_free(cache->hints);
    mem_free(cache->shortcuts);
    *cache = (struct block_cache){0};
}

#include "node/engine/batch/value_cache.h"

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/hashtable.h"
#include "storage/base/mem.h"

#define MISS_SLOTS 4096u
#define IDLE_EVICTIONS_MAX 1024u /* In one trim. */

struct cached_value {
    struct hashtable_node link;
    struct list lru;
    uint64_t key;
    uint64_t used_ms;
    uint64_t size;
    uint8_t bytes[];
};

struct value_cache {
    struct hashtable values;
    struct list lru;      /* The least recently used value is first. */
    uint64_t size;        /* Of the values, with their headers. */
    uint64_t missed_size; /* Of all values that were ever offered. */
    /* Recently offered values, by hash. */
    struct miss {
        uint64_t key;
        uint64_t missed_size; /* That of the cache after this offer. */
    } misses[MISS_SLOTS];
};

static uint64_t key_of(struct place place)
{
    return (uint64_t)place.file << 32 | place.offset;
}

static struct cached_value *find(const struct value_cache *cache, uint64_t key, uint64_t hash)
{
    HASHTABLE_EACH(struct cached_value, cached, &cache->values, hash, link) {
        if (cached->key == key) return cached;
    }
    return NULL;
}

bool value_cache_get(struct value_cache *cache, struct place place, uint64_t now_ms,
                     struct slice *value)
{
    if (value_cache_size(cache) == 0) return false;
    const uint64_t key = key_of(place);
    struct cached_value *cached = find(cache, key, hash64(&key, sizeof key));
    if (cached == NULL) return false;

    cached->used_ms = now_ms;
    list_remove(&cached->lru);
    list_append(&cache->lru, &cached->lru);
    *value = slice_of(cached->bytes, cached->size);
    return true;
}

void value_cache_trim(struct value_cache *cache, uint64_t size_max, uint64_t now_ms)
{
    uint32_t count = 0;
    if (cache == NULL) return;
    LIST_EACH(struct cached_value, cached, &cache->lru, lru) {
        const bool is_idle = cached->used_ms + VALUE_CACHE_IDLE_MS <= now_ms;
        if (cache->size <= size_max && (!is_idle || count++ == IDLE_EVICTIONS_MAX)) break;
        cache->size -= sizeof *cached + cached->size;
        list_remove(&cached->lru);
        hashtable_remove(&cache->values, &cached->link);
        mem_free(cached);
    }
    CHECK(cache->size <= size_max);
}

/* Records a miss of @size bytes. True if a cache that admitted every value would have had a hit. */
static bool is_reused(struct value_cache *cache, uint64_t key, uint64_t hash, uint64_t size,
                      uint64_t size_max)
{
    struct miss *slot = &cache->misses[hash % MISS_SLOTS];
    const struct miss last = *slot;
    cache->missed_size += size;
    *slot = (struct miss){.key = key, .missed_size = cache->missed_size};
    return last.key == key && cache->missed_size - last.missed_size <= size_max;
}

void value_cache_offer(struct value_cache **cache, struct place place, struct slice value,
                       uint64_t size_max, uint64_t now_ms)
{
    const uint64_t key = key_of(place);
    const uint64_t hash = hash64(&key, sizeof key);
    const uint64_t size = sizeof(struct cached_value) + value.size;
    if (size > size_max) return;
    if (*cache == NULL) {
        *cache = mem_zero(sizeof **cache);
        list_init(&(*cache)->lru);
    }
    if (!is_reused(*cache, key, hash, size, size_max)) return;
    CHECK(find(*cache, key, hash) == NULL);

    value_cache_trim(*cache, size_max - size, now_ms);
    struct cached_value *cached = mem_alloc(size);
    *cached = (struct cached_value){.key = key, .used_ms = now_ms, .size = value.size};
    memcpy(cached->bytes, value.data, value.size);
    list_init(&cached->lru);
    list_append(&(*cache)->lru, &cached->lru);
    hashtable_insert(&(*cache)->values, &cached->link, hash);
    (*cache)->size += size;
}

uint64_t value_cache_size(const struct value_cache *cache)
{
    return cache != NULL ? cache->size : 0;
}

void value_cache_destroy(struct value_cache *cache)
{
    value_cache_trim(cache, 0, 0);
    mem_free(cache);
}

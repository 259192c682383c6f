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
    struct value_cache_key key;
    uint64_t used_ms;
    uint64_t size;
    uint8_t bytes[];
};

struct value_cache {
    struct hashtable values;
    struct list lru;      /* The least recently used value is first. */
    uint64_t size;        /* Of the values, with their headers. */
    uint64_t missed_size; /* Of all misses so far. */
    /* Recent misses, by hash. */
    struct miss {
        uint64_t hash;
        uint64_t missed_size; /* That of the cache after this miss. */
    } misses[MISS_SLOTS];
};

static uint64_t hash_of(struct value_cache_key key)
{
    return hash64(&key, sizeof key);
}

static struct cached_value *find(const struct value_cache *cache, struct value_cache_key key)
{
    const uint64_t hash = hash_of(key);
    HASHTABLE_EACH(struct cached_value, cached, &cache->values, hash, link) {
        if (cached->key.location == key.location && cached->key.revision == key.revision)
            return cached;
    }
    return NULL;
}

bool value_cache_get(struct value_cache *cache, struct value_cache_key key, uint64_t now_ms,
                     struct slice *value)
{
    struct cached_value *cached = value_cache_size(cache) > 0 ? find(cache, key) : NULL;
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

bool value_cache_admits(struct value_cache **cache, struct value_cache_key key, uint64_t size,
                        uint64_t size_max)
{
    const uint64_t hash = hash_of(key);
    size += sizeof(struct cached_value);
    if (size > size_max) return false;
    if (*cache == NULL) {
        *cache = mem_zero(sizeof **cache);
        list_init(&(*cache)->lru);
    }

    /* The older slot of a pair is replaced, so that two alternating keys do not keep each other out. */
    struct miss *pair = &(*cache)->misses[hash % (MISS_SLOTS / 2) * 2];
    const bool is_second = pair[0].hash != hash &&
                           (pair[1].hash == hash || pair[1].missed_size < pair[0].missed_size);
    const struct miss last = pair[is_second];
    (*cache)->missed_size += size;
    pair[is_second] = (struct miss){.hash = hash, .missed_size = (*cache)->missed_size};
    return last.hash == hash && (*cache)->missed_size - last.missed_size <= size_max;
}

struct slice value_cache_put(struct value_cache *cache, struct value_cache_key key,
                             struct slice value, uint64_t size_max, uint64_t now_ms)
{
    const uint64_t size = sizeof(struct cached_value) + value.size;
    CHECK(size <= size_max);
    CHECK(find(cache, key) == NULL);
    value_cache_trim(cache, size_max - size, now_ms);

    struct cached_value *cached = mem_alloc(size);
    *cached = (struct cached_value){.key = key, .used_ms = now_ms, .size = value.size};
    list_init(&cached->lru);
    list_append(&cache->lru, &cached->lru);
    hashtable_insert(&cache->values, &cached->link, hash_of(key));
    cache->size += size;
    return slice_of(memcpy(cached->bytes, value.data, value.size), value.size);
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

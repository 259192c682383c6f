/* value_cache.h - an LRU cache of verified, decompressed values.
 *
 * One checksum covers a whole value, so even a read of one byte would verify and decompress all of it. A cache key
 * always names the same bytes, so nothing is invalidated while the store is open.
 *
 * A value is admitted when it is read again soon enough for the cache to have kept it. Scans and working sets that are
 * larger than the cache therefore do not pay for copies. */
#ifndef KV_ENGINE_BATCH_VALUE_CACHE_H
#define KV_ENGINE_BATCH_VALUE_CACHE_H

#include "storage/base/bytes.h"
#include "storage/index/keydir.h"

#define VALUE_CACHE_IDLE_MS 60000u /* A value that is not read for this long is evicted. */

/* The functions accept NULL for an empty cache. */
struct value_cache;

/* The place of a value, or the version of a run of chunks (node/engine/eval_chunks.h). */
struct value_cache_key {
    uint64_t location;
    uint64_t revision; /* 0: a value. */
};

static inline struct value_cache_key value_cache_key_of(struct place place)
{
    return (struct value_cache_key){.location = (uint64_t)place.file << 32 | place.offset};
}

/* False if not found. @value is borrowed until the next put or trim. */
bool value_cache_get(struct value_cache *cache, struct value_cache_key key, uint64_t now_ms,
                     struct slice *value);
/* Records a miss of @size bytes, and creates *@cache if needed. True if the value is worth a put. */
bool value_cache_admits(struct value_cache **cache, struct value_cache_key key, uint64_t size,
                        uint64_t size_max);
/* Evicts others to stay within @size_max, and returns the cache's copy of the admitted @value. */
struct slice value_cache_put(struct value_cache *cache, struct value_cache_key key,
                             struct slice value, uint64_t size_max, uint64_t now_ms);
/* Evicts idle values, and as many more as @size_max requires. */
void value_cache_trim(struct value_cache *cache, uint64_t size_max, uint64_t now_ms);
uint64_t value_cache_size(const struct value_cache *cache);
void value_cache_destroy(struct value_cache *cache);

#endif

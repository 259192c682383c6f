/* value_cache.h - an LRU cache of verified, decompressed values.
 *
 * One checksum covers a whole value, so even a read of one byte would verify and decompress all of it. Values are
 * cached by their place, whose bytes never change, so nothing is invalidated while the store is open.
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

/* False if not found. @value is borrowed until the next offer or trim. */
bool value_cache_get(struct value_cache *cache, struct place place, uint64_t now_ms,
                     struct slice *value);
/* Call after a miss. May copy @value, and evicts others to stay within @size_max. Creates *@cache if needed. */
void value_cache_offer(struct value_cache **cache, struct place place, struct slice value,
                       uint64_t size_max, uint64_t now_ms);
/* Evicts idle values, and as many more as @size_max requires. */
void value_cache_trim(struct value_cache *cache, uint64_t size_max, uint64_t now_ms);
uint64_t value_cache_size(const struct value_cache *cache);
void value_cache_destroy(struct value_cache *cache);

#endif

/* store_cache.h - keeps a store's hot values in its value cache (value_cache.h).
 *
 * Reads of up to STORE_READ_NOW_MAX bytes offer their values (store_value.h). A cached value follows its key through
 * overwrites and compaction. The scrubber, compaction and store_value() bypass the cache, so it hides no corruption.
 *
 * A key id names a key on every replica: the upper 48 bits of its hash in the keydir, above 16 bits for its space. The
 * cache reports hot keys by their ids, and another replica preloads them. A collision only loads a needless value. */
#ifndef KV_STORAGE_STORE_CACHE_H
#define KV_STORAGE_STORE_CACHE_H

#include "storage/store_value.h"
#include "storage/value_cache.h"

#define STORE_PRELOAD_DEPTH 8u /* Concurrent reads. */
#define STORE_PRELOAD_QUEUE_MAX 131072u

struct store_preload {
    bool is_active; /* Keys are waiting or being read. */
    struct buf ids; /* Key ids, as u64. */
    uint64_t next_offset;
    uint64_t period_end_ms;
    uint64_t period_size; /* Charged in the current period of the rate limit. */
    uint64_t read_count;
    struct store_read reads[STORE_PRELOAD_DEPTH];
};

struct store_cache_stats {
    struct value_cache_stats cache;
    uint64_t miss_count;    /* Values read from files, except by preloading. */
    uint64_t preload_count; /* Values read by preloading. */
    uint64_t backlog_count; /* Keys that have yet to be preloaded. */
};

/* The cache is off until the caller sets its limit. */
struct value_cache *store_cache(struct store *store);
struct store_cache_stats store_cache_stats(struct store *store);
uint64_t store_cache_key_id(const struct store *store, uint16_t space, struct slice key);

/* Queues @ids, a sequence of u64, and drops those beyond the queue's limit. The store loads their values in the
 * background at a bounded rate. An id that matches no key is ignored. */
void store_preload_add(struct store *store, struct slice ids);

#endif

/* value_cache.h - a scan-resistant cache of verified values (docs/internals/decisions/0042-value-cache.md).
 *
 * A cache key always names the same bytes, so correctness never depends on an invalidation.
 *
 * Items are appended to a queue of extents (storage/base/mem_cache.h). Eviction takes the oldest item, and appends it
 * again if it has had hits, as in the main queue of S3-FIFO. A full cache admits a value on its second recent miss.
 *
 * One thread owns a cache. The lock exists for value_cache_reclaim(), which any allocation on any thread may call. A
 * returned value is borrowed until the next get or put of the same kind, replacement or step. Reclaiming spares it. */
#ifndef KV_STORAGE_VALUE_CACHE_H
#define KV_STORAGE_VALUE_CACHE_H

#include <pthread.h>

#include "storage/base/bytes.h"
#include "storage/base/hashtable.h"
#include "storage/index/keydir.h"

#define VALUE_CACHE_WRITES_MAX 15u /* An item follows this many overwrites without a hit. */
#define VALUE_CACHE_REPORTS_MAX 2048u

enum value_cache_kind {
    VALUE_CACHE_STORED,  /* A small value as it is on disk. */
    VALUE_CACHE_DECODED, /* A decompressed or large value (node/engine/eval_cache.h). */
    VALUE_CACHE_RUN,     /* A run of chunks (node/engine/eval_chunks.h). */
    VALUE_CACHE_KINDS,
};

struct value_cache_key {
    enum value_cache_kind kind;
    uint64_t location;
    /* For a run, its revision, which is part of the key. For a stored value, a put sets the id to report. */
    uint64_t tag;
};

static inline struct value_cache_key value_cache_key_of(enum value_cache_kind kind,
                                                        struct place place)
{
    return (struct value_cache_key){.kind = kind,
                                    .location = (uint64_t)place.file << 32 | place.offset};
}

struct value_cache {
    /* Other threads do not change these, so the owner may read them without the lock. */
    bool is_used;        /* False: there is no item. */
    bool is_due;         /* value_cache_step() has work. */
    bool had_short_item; /* As short as an inline value, because it was compressed. */
    uint64_t size_max;
    uint64_t hit_count;

    pthread_mutex_t lock;
    struct hashtable items;
    const void *borrowed[VALUE_CACHE_KINDS];
    struct list extents;             /* Oldest first. */
    struct value_cache_extent *open; /* Takes new items; may be NULL. */
    uint64_t size;                   /* Of all extents and tables. */
    uint64_t dead_size;              /* Of removed items that eviction has yet to pass. */
    uint64_t wanted_size;            /* Of the largest put that has found no room. */
    uint64_t credit_size;            /* What eviction may scan on behalf of recent puts. */
    uint64_t overrun_size;           /* What it has kept since the cache exceeded size_max. */
    uint64_t eviction_count;

    /* Fingerprints of recent misses. Their clock advances with the missed bytes. */
    struct value_cache_ghost *ghosts;
    uint64_t ghost_count, miss_count, missed_size;
    uint16_t ghost_clock;

    struct list link; /* In the list of all caches of the process. */
    uint8_t round;    /* An item is reported once per round. */
    uint32_t report_count, report_count_max;
    uint64_t reports[VALUE_CACHE_REPORTS_MAX];
};

struct value_cache_stats {
    uint64_t size, size_max;
    uint64_t item_count, hit_count, eviction_count;
};

/* The cache must not move. Its limit is 0 at first. */
void value_cache_init(struct value_cache *cache);
void value_cache_close(struct value_cache *cache);
/* Later steps evict what exceeds @size_max. Like a step, this ends all borrowing. */
void value_cache_set_limit(struct value_cache *cache, uint64_t size_max);

/* Returns the value, whose data is NULL after a miss. A hit on a decoded value also keeps its stored form hot. */
struct slice value_cache_get(struct value_cache *cache, struct value_cache_key key);
/* Both return whether @key is cached. A touch also raises its frequency. */
bool value_cache_has(struct value_cache *cache, struct value_cache_key key);
bool value_cache_touch(struct value_cache *cache, struct value_cache_key key);
/* Looks up at most KEYDIR_WARM_MAX stored values, and overlaps the CPU's cache misses. @values may only be prefetched
 * or compared with NULL. */
void value_cache_locate(struct value_cache *cache, const struct place *places, uint32_t count,
                        struct slice *values);

/* Records a miss of @size bytes, and returns whether the value is worth a put. While there is free room, a stored
 * value is admitted on its first miss. */
bool value_cache_admits(struct value_cache *cache, struct value_cache_key key, uint64_t size);
/* Copies @value unless @key is cached. Evicts nothing: without room it returns false, and later steps make some.
 * @copy, unless NULL, receives the cached value; otherwise earlier values stay borrowed. */
bool value_cache_put(struct value_cache *cache, struct value_cache_key key, struct slice value,
                     struct slice *copy);

/* The value at @from is now at @to. */
void value_cache_move(struct value_cache *cache, struct place from, struct place to);
/* The value at @from is obsolete. If it is cached, the stored @value at @to takes over, unless it is empty. */
void value_cache_replace(struct value_cache *cache, struct place from, struct place to,
                         struct slice value);
/* Later steps evict all present items. */
void value_cache_clear(struct value_cache *cache);
/* Does a bounded amount of eviction and compaction. Call between commands, while is_due. */
void value_cache_step(struct value_cache *cache);
/* Frees the oldest extent of the largest cache in the process. False: nothing can be freed. */
bool value_cache_reclaim(void);

/* Appends to @tags, as u64, those of the stored values that have had hits since the last call and were not yet reported
 * in this round. The next call returns at most @next_count_max. */
void value_cache_take_reports(struct value_cache *cache, struct buf *tags, uint32_t next_count_max);
void value_cache_next_round(struct value_cache *cache);

struct value_cache_stats value_cache_stats(struct value_cache *cache);
/* Verifies the table and the sizes against all extents. */
void value_cache_check(struct value_cache *cache);

#endif

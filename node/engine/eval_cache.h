/* eval_cache.h - the caches of strings that commands share: values, runs of chunks, and the results of PFCOUNT.
 *
 * Nothing here is invalidated or rolled back, so a cached value must depend only on its cache key. In particular, it
 * must not depend on another key or subkey, which a command may see at a different revision. The simulator compares
 * every hit with the store (tests/sim/check_cache.h).
 *
 * A hit is borrowed until the next lookup or put of its kind. */
#ifndef KV_ENGINE_EVAL_CACHE_H
#define KV_ENGINE_EVAL_CACHE_H

#include "node/engine/eval_chunks.h"
#include "storage/store_cache.h"

/* Reading fewer chunks costs less than finding the version of their run. */
#define EVAL_CACHE_CHUNKS_MIN 6u

/* ---- decompressed and large values, by their place on the disk -------------------------------- */

/* False if the store caches the value of @entry by itself, in the form that commands need. */
static inline bool eval_cache_decodes(const struct keydir_entry *entry)
{
    return entry->is_packed ||
           EFFECT_HEADER_SIZE + keydir_entry_key(entry).size + keydir_entry_value_size(entry) >
               STORE_READ_NOW_MAX;
}
bool eval_cache_find_value(const struct eval *eval, const struct keydir_entry *entry,
                           struct slice *value);
/* Call after a miss. The cache decides whether it keeps @value. */
void eval_cache_offer_value(const struct eval *eval, const struct keydir_entry *entry,
                            struct slice value);

/* ---- runs of chunks, by the revisions of those chunks ----------------------------------------- */

struct eval_cache_run {
    struct value_cache_key key;
    uint64_t size;      /* Up to the end of its last stored chunk, whatever the string's size is. */
    struct slice bytes; /* Its data is NULL after a miss. */
    bool is_admitted;   /* The caller should read `size` bytes and put them. */
};

/* Looks up the run that begins with the chunk @first. */
struct eval_cache_run eval_cache_find_run(const struct eval_chunks *chunks, uint64_t first);
/* Returns the cache's copy of @bytes, whose data is NULL if there is no room yet. */
struct slice eval_cache_put_run(const struct eval *eval, const struct eval_cache_run *run,
                                struct slice bytes);

/* ---- cardinalities of HyperLogLogs, by the applied revision of their key ---------------------- */

bool eval_cache_find_count(const struct eval *eval, struct slice key, uint64_t revision,
                           int64_t *count);
void eval_cache_put_count(const struct eval *eval, struct slice key, uint64_t revision,
                          int64_t count);

#endif

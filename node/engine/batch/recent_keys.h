/* recent_keys.h - when each key was last used, for jobs whose time is fixed (job.h).
 *
 * Positions are values of batches.change_count. False positives are possible, false negatives are not: keys are
 * identified by a hash, rolled-back changes remain, and above a size limit all keys count as used. */
#ifndef KV_ENGINE_BATCH_RECENT_KEYS_H
#define KV_ENGINE_BATCH_RECENT_KEYS_H

#include "storage/format/space.h"
#include "storage/index/keydir.h"

#define RECENT_KEYS_MAX 262144u /* about 12 MiB */

struct recent_keys {
    /* The hash of database and key, with the position as its revision. */
    struct keydir *keys;
    /* The position at which all keys count as used. */
    uint64_t floor;
    /* The last position of any key, for each stored database. */
    uint64_t databases[SPACE_DATABASES];
};

struct recent_keys *recent_keys_create(void);
void recent_keys_destroy(struct recent_keys *recent); /* NULL is allowed. */

void recent_keys_add(struct recent_keys *recent, uint32_t database, struct slice key,
                     uint64_t position);
void recent_keys_add_all(struct recent_keys *recent, uint64_t position);

/* Was @key, or any key of @database, used after @position? @recent may be NULL. */
bool recent_keys_has(const struct recent_keys *recent, uint32_t database, struct slice key,
                     uint64_t position);
bool recent_keys_has_any(const struct recent_keys *recent, uint32_t database, uint64_t position);

#endif

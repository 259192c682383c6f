/* intents.h - the locks of prepared transactions (storage/intent.h), on any replica.
 *
 * The transaction of an intent may have been acknowledged already. Its keys therefore cannot be read, changed, expired
 * or migrated until the intent is resolved. Databases have their stored numbers here. */
#ifndef KV_SHARD_INTENTS_H
#define KV_SHARD_INTENTS_H

#include "node/setup/shard_map.h"
#include "storage/intent.h"
#include "storage/moment.h"

struct eval;
struct shard;

/* Zero-initialized. */
struct intents {
    uint32_t databases;      /* A bit for each that may have intents, applied or in flight. */
    uint32_t wide_databases; /* Those with an applied wide lock. */
    bool has_waiters;        /* A command waits for a lock, so resolutions must not be delayed. */
    uint64_t put_batches[SPACE_DATABASES]; /* The newest batch with an intent. */
    /* The newest wide locks. Until one is applied, it cannot be found from a key that it locks. */
    struct buf wide_in_flight;
    struct buf key;
};

/* Call after entries were applied. */
void intents_refresh(struct shard *shard);
/* Call when leadership ends. */
void intents_close(struct intents *intents);

bool intents_lock_key(struct shard *shard, uint32_t database, struct slice key);
/* The same as @eval sees it. Its reply then depends on a resolution that is in flight. */
bool intents_block(struct eval *eval, struct slice key);
/* True if any key of the @databases, a bit for each, is locked. */
bool intents_lock_any(const struct shard *shard, uint32_t databases);
/* The same for @range, whose database is named as clients do. */
bool intents_lock_slots(const struct shard *shard, struct slot_range range);
/* True if a locked key has expired at @now. Only the keys that expired first are examined, to bound the work. */
bool intents_lock_expired(struct shard *shard, uint32_t database, struct moment now);
/* These two consider applied intents only: those up to @revision, and those on a range of keys. */
bool intents_precede(const struct shard *shard, uint32_t database, uint64_t revision);
bool intents_lock_range(const struct shard *shard, uint32_t database, struct slice from,
                        struct slice to);

/* ---- the leader ------------------------------------------------------------------------------ */

/* Adds the encoded @record and its locks to the open batch. @whole_databases are locked entirely. All locks take
 * effect at once. */
void intents_put(struct shard *shard, const struct intent_id *id, struct slice record,
                 uint32_t whole_databases);
/* False while the log cannot take the resolution. */
bool intents_may_resolve(const struct shard *shard, const struct intent *intent, bool commits);
/* Removes @intent, and applies its write set if it @commits. Flushes are left to the caller. */
void intents_resolve(struct shard *shard, const struct intent_id *id, const struct intent *intent,
                     bool commits);

#endif

/* ownership_filter.h - hides the keys of other shards (ownership.h), and translates revisions.
 *
 * A key is foreign if its slot is not owned: it is being imported, or awaits deletion after a migration. A key is
 * active if it is owned and not paused, so that background work may change it. Reserved keys are always active. All
 * functions also work without shard.ownership. */
#ifndef KV_ENGINE_SLOTS_OWNERSHIP_FILTER_H
#define KV_ENGINE_SLOTS_OWNERSHIP_FILTER_H

#include "storage/format/effect.h"

struct eval;
struct shard;

/* The slot of @key, by the rules in this shard's record. */
uint32_t ownership_slot_of(const struct shard *shard, uint32_t stored, struct slice key);
bool ownership_is_foreign(const struct shard *shard, uint32_t stored, struct slice key);
/* The same for a key, subkey or GC task. */
bool ownership_is_foreign_effect(const struct shard *shard, const struct effect *effect);
bool ownership_has_foreign_keys(const struct shard *shard, uint32_t stored);
uint32_t ownership_slot_count(const struct shard *shard, uint32_t stored);
/* True if the slot of @effect, which is in the applied entry @index, was foreign at that point of the log. */
bool ownership_hides(const struct shard *shard, const struct effect *effect, uint64_t index);

/* ---- background work ------------------------------------------------------------------------- */

bool ownership_is_paused(const struct shard *shard);
bool ownership_is_active(const struct shard *shard, uint32_t stored, struct slice key);
/* The first active slot from @slot on, or OWNERSHIP_LOCAL_SLOT. */
uint32_t ownership_next_active(const struct shard *shard, uint32_t stored, uint32_t slot);

/* Where background work resumes, so that any number of inactive keys cannot starve the others. */
struct ownership_cursors {
    uint64_t expiry_rank;
    uint64_t timer_dues[2]; /* By log time and by wall clock. */
};
/* NULL if all keys of the database are active. */
struct ownership_cursors *ownership_cursors(const struct shard *shard, uint32_t stored);

/* ---- statistics: estimated from a sample while a large database has foreign keys --------------- */

/* The owned keys that have not expired, of one database and of all. */
uint64_t ownership_key_count(const struct shard *shard, uint32_t stored);
uint64_t ownership_total_key_count(const struct shard *shard);

/* ---- revisions ------------------------------------------------------------------------------- */

/* How clients see the revisions of a slot. All zero: as they are in the log. */
struct ownership_revisions {
    uint64_t offset;
    uint64_t floor;   /* The slot has no history before this revision of the log. */
    uint64_t arrival; /* Stands for the revision of any older key. */
};
/* In a whole database, the result is the same for every @key. */
struct ownership_revisions ownership_revisions(const struct shard *shard, uint32_t database,
                                               uint32_t stored, struct slice key);
/* The revision that clients see for a key with @revision in the log. */
static inline uint64_t ownership_show(struct ownership_revisions revisions, uint64_t revision)
{
    return (revision < revisions.floor ? revisions.arrival : revision) + revisions.offset;
}
/* Translates a client's @revision. False if it precedes the floor, as all revisions of earlier owners do. */
static inline bool ownership_resolve(struct ownership_revisions revisions, uint64_t *revision)
{
    if (*revision < revisions.floor + revisions.offset) return false;
    *revision -= revisions.offset;
    return true;
}
/* ownership_show() for @key in the database of @eval. */
uint64_t ownership_show_key(const struct eval *eval, struct slice key, uint64_t revision);
/* Added to the number of a new collection id, which then exceeds those of all imported ids. */
uint64_t ownership_id_offset(const struct shard *shard);

#endif

/* gc.h - what the leader does for collections after their commands: it merges stages, deletes elements that have no
 * anchor, and fields that have expired.
 *
 * What is to be done stands in the log, as chores (storage/element.h), so whoever leads next goes on. The sweeper does
 * one slice at a time, and the next when that one is applied: what it finds among the applied keys is all there is. */
#ifndef KV_SHARD_GC_H
#define KV_SHARD_GC_H

#include "storage/metadata.h"
#include "storage/effect.h"
#include "storage/index/keydir.h"

#define GC_FIELDS_MAX 256u /* of one hash at once */

struct shard;

/* All zero to begin with. */
struct gc {
    uint64_t batch;      /* The next slice waits until it is applied, */
    uint64_t next_ms;    /* and until then. */
    uint64_t seen_index; /* With this entry applied there were no chores, */
    uint64_t timer_ms;   /* but for timers, of which none is due before; 0: there are none. */
    uint64_t made_count; /* Elements made since the last slice: it has to keep up with that. */
    uint64_t debt;       /* Elements made beyond those reclaimed, since the trash was last empty. */
    bool stalls_writes;  /* The debt is too high: commands that may add elements wait. */
    bool has_gc_tasks;   /* As of the last slice. */
    uint16_t space;      /* Where the last slice ended. */
    struct fetch *fetch; /* Values of a stage. */
    struct buf key;
};

/* These add effects that are joined to the one before. A chore is made (EFFECT_PUT), or taken back. */
void gc_change_task(struct shard *shard, uint32_t database, uint8_t kind,
                    enum element_gc_task gc_task, const struct element_id *id, struct slice value);
/* The anchor of the hash @key had the dues @before, and has those @after; NULL: none. */
void gc_retime(struct shard *shard, uint32_t database, struct slice key, const uint64_t *before,
               const uint64_t *after);
/* Adds @effect, which deletes or overwrites a key, and leaves the elements that it had to the sweeper. */
void gc_replace(struct shard *shard, const struct effect *effect);

/* The stage of @metadata is not merged and applied yet. */
bool gc_is_merging(struct shard *shard, uint32_t database, const struct metadata *metadata,
                   bool is_applied);
/* Deletes fields of @key that have expired at @now, unless it is being merged. @joined: flag of the first effect. */
void gc_fields(struct shard *shard, uint32_t database, struct slice key, struct moment now,
               uint8_t joined);

/* A walk over the applied timers of a database. It begins at .due, with the rest zero. */
struct gc_timer {
    uint64_t due;     /* The first expiry among the fields */
    struct slice key; /* of this hash. */
    const struct keydir_entry *entry;
    struct keydir_cursor cursor;
};
/* False: there is no further one. Those of the wall clock follow those of the log's time. */
bool gc_timer_next(struct shard *shard, uint32_t database, struct gc_timer *timer);

/* Leader, when commands had their turn. */
void gc_turn(struct shard *shard, uint64_t now_ms);
uint64_t gc_deadline(const struct shard *shard);
void gc_close(struct gc *gc); /* it is as at the beginning */

#endif

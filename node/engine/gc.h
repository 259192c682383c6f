/* gc.h - the garbage collector for collections. On the leader, it merges deltas, and deletes orphaned elements,
 * members under range tombstones and expired hash fields.
 *
 * Pending work is stored in the log as GC tasks (storage/format/element.h), so the next leader continues it. The
 * collector runs one slice at a time and waits until that slice is applied. It therefore needs to look only at applied
 * keys. */
#ifndef KV_ENGINE_GC_H
#define KV_ENGINE_GC_H

#include "storage/format/effect.h"
#include "storage/format/metadata.h"
#include "storage/index/keydir.h"

#define GC_FIELDS_MAX 256u /* Fields of one hash deleted at a time. */

struct shard;

/* Zero-initialized. */
struct gc {
    uint64_t batch;      /* The next slice waits until this batch is applied. */
    uint64_t next_ms;    /* Earliest time of the next slice. */
    uint64_t seen_index; /* At this applied index there were no GC tasks other than timers. */
    uint64_t timer_ms;   /* No timer is due before this time; 0: there are no timers. */
    /* Elements created since the last slice, which the GC must keep up with. */
    uint64_t made_count;
    uint64_t command_count; /* Commands executed before the last slice. */
    uint64_t debt; /* Elements created minus elements reclaimed, since there was last no garbage. */
    /* Backpressure: the debt is too high, so commands that may add elements wait. */
    bool stalls_writes;
    bool has_gc_tasks;         /* As of the last slice. */
    uint16_t space;            /* Where the last slice ended. */
    struct fetch *fetch;       /* Values of a delta. */
    struct fetch *purge_fetch; /* Keyed blocks with members under a range tombstone. */
    /* A sorted set whose purge has had to wait for a job, and has made no progress since; may be none. */
    struct element_id blocked_purge;
    struct buf key;
};

/* Creates (EFFECT_PUT) or deletes a GC task. This and the next function add effects joined to the previous effect. */
void gc_change_task(struct shard *shard, uint32_t database, uint8_t kind,
                    enum element_gc_task gc_task, const struct element_id *id, struct slice value);
/* Returns a new id, and marks it as garbage in the open batch. */
struct element_id gc_new_garbage(struct shard *shard, uint32_t database);
/* The same for a collection in @slot. */
struct element_id gc_new_garbage_in(struct shard *shard, uint32_t database, uint16_t slot);
/* Updates the timers of the hash @key, whose dues change from @before to @after. NULL means no dues. */
void gc_retime(struct shard *shard, uint32_t database, struct slice key, const uint64_t *before,
               const uint64_t *after);
/* Adds a command's @effect, which deletes or overwrites a key, and leaves the key's elements to the garbage
 * collector. */
void gc_replace(struct shard *shard, const struct effect *effect);

/* Like gc_replace(), for a delete that no client has requested: expiry and eviction. Such a delete can be created
 * only here. If the key is locked, this adds nothing and returns the holders (lock_manager.h). They may renew the key,
 * which therefore counts as neither alive nor expired. */
uint32_t gc_remove(struct shard *shard, const struct effect *effect)
    __attribute__((warn_unused_result));
/* Deletes the fields of @key that have expired at @now, unless the key is protected or a merge is in progress.
 * @joined is the flag of the first effect. False if a job that has paused expiry still sees one of them. */
bool gc_fields(struct shard *shard, uint32_t database, struct slice key, struct moment now,
               uint8_t joined);

/* Returns the first entry from @task on that is not a GC task of the same kind in an inactive slot, or NULL. The
 * collector leaves those alone (ownership_filter.h). @task may be NULL, and @cursor is its position in @database. */
const struct keydir_entry *gc_skip_inactive(const struct shard *shard, uint32_t database,
                                            const struct keydir_entry *task,
                                            struct keydir_cursor *cursor);

/* Iterator over the applied timers of a database. Set .due to the starting point and zero the rest. */
struct gc_timer {
    uint64_t due;     /* The earliest field expiry. */
    struct slice key; /* Key of the hash. */
    const struct keydir_entry *entry;
    struct keydir_cursor cursor;
};
/* False at the end. Wall clock timers come after log time timers. */
bool gc_timer_next(struct shard *shard, uint32_t database, struct gc_timer *timer);
/* True if the timer cannot fire because its hash is locked, even by a job that has not paused expiry. */
bool gc_timer_is_locked(struct shard *shard, uint32_t database, const struct gc_timer *timer);

void gc_close(struct gc *gc); /* Resets @gc to its initial state. */

#endif

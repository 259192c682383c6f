/* commit_steps.h - finds log positions at which no distributed transaction (storage/intent.h) is torn.
 *
 * A two-phase commit logs its steps in order: every participant prepares, the coordinator decides, every participant
 * resolves, and the coordinator forgets. Prefixes of the shards' logs recover to whole transactions if they have no
 * step without the ones before it. A consistent cut has that property. Other prefixes are shortened until they do.
 * A revision just before the changes of a resolution leaves out its transaction, as it would in the coordinator. */
#ifndef KV_KVCTL_BACKUP_COMMIT_STEPS_H
#define KV_KVCTL_BACKUP_COMMIT_STEPS_H

#include "node/metadata/map/shard_map.h"
#include "storage/format/record.h"
#include "storage/intent.h"

/* The part of a shard's log that was read. All zero: the shard is absent. */
struct commit_steps_log {
    uint64_t limit;    /* The first entry that is not restored, or only in part. */
    uint64_t revision; /* The point, unless that is a time. */
    bool is_partial;   /* A part of the entry `limit` is restored. */
    /* For a time: the limit may rise beyond the entries up to this one, because they commit nothing. */
    uint64_t reach;
    bool is_moved;
    bool omits_transaction;    /* It was moved to before a transaction that no shard restores. */
    uint64_t begin_ms, end_ms; /* Steps outside these wall clock times are unknown. */
    /* A flush removes its own intent, so the log need not show a deletion. */
    struct intent_id flushes[SPACE_DATABASES];
    uint32_t flushing; /* A bit for each of those that is pending. */
};

/* Zero-initialized. */
struct commit_steps {
    struct commit_steps_log logs[SHARDS_MAX];
    bool undoes_flushes; /* A flush that one shard's prefix lacks must not be recovered. */
    struct buf list;
};

/* Identifies the effect that follows the deletion of @intent if it commits. 0: it has no write set. */
uint64_t commit_steps_first_hash(const struct intent *intent);
uint64_t commit_steps_effect_hash(const struct effect *effect);
/* True if @record may change what a reader sees of a distributed transaction. */
bool commit_steps_has_outcome(const struct record *record);
/* Notes the steps in the next @record of @shard. False if there are too many in total. */
bool commit_steps_add(struct commit_steps *steps, uint8_t shard, const struct record *record,
                      uint64_t wall_ms);
/* Moves the limits as little as possible. ERR_NOT_FOUND: that needs entries from before a log's beginning. */
enum err commit_steps_align(struct commit_steps *steps, char *message);
void commit_steps_close(struct commit_steps *steps);

#endif

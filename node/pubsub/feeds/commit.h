/* commit.h - finds the transaction of a change in the log, and the points at which a restore includes or omits it.
 *
 * A transaction is a run of joined effects in one entry. That of a rolled effect is the run with the commit record
 * (storage/prewrite.h). In a participant of a two-phase commit, the run follows the deletion of the intent record,
 * which has the time of the decision (docs/internals/data-file.md). So all keys of a transaction show the same time. */
#ifndef KV_PUBSUB_FEEDS_COMMIT_H
#define KV_PUBSUB_FEEDS_COMMIT_H

#include "storage/format/record.h"

#define COMMIT_ITEMS 3u
#define COMMIT_POSITION_SIZE 32u

struct shard;
struct store;

/* All zero: unknown. The revisions are those of the log, without the offset that clients see. */
struct commit {
    uint64_t revision; /* A restore to it has the transaction. */
    uint64_t before;   /* A restore to it lacks the transaction. */
    uint64_t time_ms;  /* Unix time. */
    /* The time is that of a resolution, because a leader of release 0.3 did not log the decision's. */
    bool is_late;
};

/* Zero-initialized. Makes lookups of ascending ordinals in one entry take linear time in total. */
struct commit_cursor {
    uint64_t index;
    uint64_t position;   /* Of the effect `end` in the payload. */
    uint32_t first, end; /* The ordinals of the current run. */
    bool is_decision;    /* The run ends with the decision of a two-phase commit. */
    bool is_resolution;
    uint64_t decided_ms; /* Of a resolution; 0: not logged. */
};

/* Moves @cursor to the run that has the effect @ordinal of the command entry @record. */
void commit_seek(struct commit_cursor *cursor, const struct record *record, uint32_t ordinal);
/* Returns the commit of that run. @record is applied in @store. */
struct commit commit_find(const struct store *store, struct commit_cursor *cursor,
                          const struct record *record, uint32_t ordinal);
/* Returns the ordinal of an effect of the run whose commit.revision is @position, in an entry of @count effects.
 * UINT16_MAX stands for any run of a two-phase commit. */
uint32_t commit_ordinal(uint64_t position, uint32_t count);
/* Gives the Unix time of the applied entry @index, or 0 if it cannot be read. False: retry, it is being read. */
bool commit_entry_time(struct store *store, uint64_t index, uint64_t *time_ms);

/* Formats @revision as --rev of a restore takes it. Returns @text. */
const char *commit_position(const struct shard *shard, uint64_t revision,
                            char text[COMMIT_POSITION_SIZE]);
/* Appends the COMMIT_ITEMS of WITHCOMMIT: the commit's position, and the position and time before it. */
void commit_put(const struct shard *shard, const struct commit *commit, int protocol,
                struct buf *out);

#endif

/* indexer.h - keeps the search indexes of a replica up to date with its applied keys.
 *
 * Every replica has all indexes, so a new leader needs no rebuild. A node builds them after each start, as it builds a
 * new one, by queuing the existing keys that no checkpoint (checkpoint.h) has. Applying an entry only lists the changed
 * keys (storage/store_changes.h). The indexer reads their values afterwards, on a fiber, one slice per iteration.
 *
 * An index is current when it is built and its queue is empty. It then holds exactly the applied keys that it covers,
 * including expired and foreign ones. A job that has locked the database pins it (job_pin()), which keeps it unchanged
 * and alive. An index can also be searched as of any open snapshot that it has passed (indexer_snapshots.c). */
#ifndef KV_SEARCH_INDEXER_H
#define KV_SEARCH_INDEXER_H

#include "node/search/checkpoint.h"
#include "raft/peer.h"
#include "storage/base/list.h"
#include "storage/store_changes.h"
#include "node/engine/read_snapshot.h"

struct core;
struct job;

/* Why an index is not being updated. The indexer retries. */
enum indexer_stall { INDEXER_RUNNING, INDEXER_NO_MEMORY, INDEXER_UNREADABLE };

/* What waits until the indexes have followed certain writes. */
enum indexer_fence_kind { INDEXER_EVICTION, INDEXER_RESERVATION, INDEXER_FENCES };

/* Adds the fields of FT.ALTER to the documents. The counts are of declared fields. */
struct indexer_backfill {
    uint32_t built_count;       /* Those with which the index was built. */
    uint32_t complete_count;    /* Those that all documents have, */
    uint64_t complete_revision; /* since this revision. */
    uint32_t next_slot;
    uint64_t queued_count; /* contents.queued_count after its last step. */
    enum indexer_stall stall, logged_stall;
    uint64_t retry_ms;
    uint64_t resume_turn; /* See indexer_pause_backfill(). */
    uint64_t yield_ms;    /* No step before this time, since snapshots are large. */
};

struct indexer_index {
    struct search_index contents;
    struct list link;
    struct arena arena;
    struct slice key, definition; /* The reserved key and its value. */
    uint64_t definition_revision;
    uint64_t id;           /* A hash of those, its stored database and its Raft group. */
    uint8_t stored;        /* The stored number of its database. */
    bool is_listed;        /* Its definition was found by the last pass over all of them. */
    bool is_being_changed; /* The fiber is in the middle of a document. */
    /* The scan of the existing keys, one prefix after the other. */
    bool is_building;
    bool is_flushed;     /* Its database was flushed, and it is about to be replaced. */
    bool is_new;         /* It is not known to have been complete before. */
    bool is_replacement; /* Its complete predecessor had other keys. */
    bool has_yielded;    /* A build with reserved memory has not fitted. */
    /* It existed when the replica had caught up, and has not been built and taken rebuild_count keys since. */
    bool is_rebuilding;
    uint64_t rebuild_count;
    uint32_t prefix;
    struct buf next_key; /* Empty at the start of a prefix. */
    uint64_t scanned_count, expected_count;
    uint64_t measured_size; /* Its part of store_changes.derived_size. */
    /* contents.queued_count after the last scanned or rejected key. Builds and stalls end when that has been taken. */
    uint64_t awaited_count;
    uint64_t scan_taken_count;             /* contents.taken_count at the last step of the scan. */
    uint64_t fence_counts[INDEXER_FENCES]; /* contents.queued_count after those writes. */
    struct checkpoint checkpoint;
    struct indexer_backfill backfill;
    struct list holds; /* See indexer_hold(). */
    enum indexer_stall stall;
    bool is_stalled_when_full; /* The node was above its limit at the last attempt. */
    uint64_t retry_ms;
    uint64_t rejected_count;          /* Consecutive entries that went back into the queue. */
    struct read_snapshot_scope scope; /* What its searches read. */
    uint64_t first_revision;          /* It was incomplete before this revision. */
    uint64_t passed_revision;         /* Of the last snapshot whose state it has had. */
    uint64_t
        round_revision; /* Of the snapshot that it reaches when it has taken round_count keys. */
    uint64_t round_count;
    /* The last change that has replaced a version which was never indexed, and is missing in the history. */
    uint64_t skipped_revision;
    uint64_t validation_ms, cut_ms; /* See indexer_expect_search(). */
    /* The last key that did not fit the schema. */
    struct buf failed_key;
    const char *failure;
    uint32_t failed_field;
};

/* Does a slice of the work. Call at the end of an iteration, while store_changes.is_due. */
void indexer_turn(struct core *core);
/* Call periodically. */
void indexer_tick(struct core *core);
/* indexer_turn() for a command that needs an index now, at most once per iteration. Not for jobs. */
void indexer_catch_up(struct core *core);
/* Returns the state of the rebuild. Call in every iteration until store_changes.rebuild.is_done. */
enum peer_search indexer_watch_rebuild(struct core *core);
/* Returns the index with the reserved @key, or NULL. It is valid until the caller pauses, unless it is pinned. */
struct indexer_index *indexer_find(struct core *core, struct slice key);
/* Returns the index after @index, or the first for NULL. Returns NULL at the end. */
const struct indexer_index *indexer_next(const struct core *core,
                                         const struct indexer_index *index);
/* Returns an index that is not being updated, or NULL. */
const struct indexer_index *indexer_find_stalled(const struct core *core);
/* True if some definition could not be read from the disk. */
bool indexer_lacks_definitions(const struct core *core);
static inline bool indexer_is_current(const struct indexer_index *index)
{
    return !index->is_building && !index->is_being_changed && index->contents.queue_head == NULL;
}
static inline bool indexer_is_backfilling(const struct indexer_index *index)
{
    return index->backfill.complete_count < schema_declared_count(&index->contents.schema);
}
/* Lets @index become current: its backfill queues no keys in this iteration and the next. */
void indexer_pause_backfill(struct core *core, struct indexer_index *index);
/* Keeps the history of @index from @position on, until @job is dropped or pins something else. The job must read a
 * snapshot, whose memory includes that history. */
void indexer_hold(struct core *core, struct indexer_index *index, struct job *job,
                  uint64_t position);
/* True if writes have priority over the build of @index when memory is short. */
static inline bool indexer_is_optional(const struct indexer_index *index)
{
    return index->is_building && (index->is_new || index->has_yielded);
}
/* Updates passed_revision of an @index that indexer_find() has just returned. */
void indexer_advance(const struct core *core, struct indexer_index *index);
/* True while @index reads its keys as they were before @revision. */
bool indexer_is_held_before(const struct core *core, const struct indexer_index *index,
                            uint64_t revision);
/* For a while, the history of @index keeps the latest changes, or with @is_for_cut, each cut retains a snapshot. */
void indexer_expect_search(const struct core *core, struct indexer_index *index, bool is_for_cut);
/* Call when the applied state of the stored @database is part of a cut. */
void indexer_note_cut(struct core *core, uint32_t database);
/* A command waits for an index, so another iteration must follow the next slice. */
void indexer_note_waiter(struct core *core);
void indexer_close(struct core *core);
/* Verifies the indexes, and that they agree with the applied keys. Call between event loop iterations. */
void indexer_check(const struct core *core);

#endif

/* indexer_inner.h - internals shared by the source files of indexer.h.
 *
 *   indexer.c           definitions, changes and scheduling
 *   indexer_backfill.c  adds the fields of FT.ALTER
 *   indexer_estimate.c  bounds the memory of a write
 *   indexer_memory.c    limits and reservations
 *   indexer_sizes.c     logs the sizes of the indexes
 *   indexer_vectors.c   drops and restores the vector tables
 *   indexer_read.c      reads one key into a draft
 *   indexer_rebuild.c   follows the rebuild after a start
 *   indexer_snapshots.c provides the revisions of snapshots */
#ifndef KV_SEARCH_INDEXER_INNER_H
#define KV_SEARCH_INDEXER_INNER_H

#include "node/search/extract.h"
#include "node/search/indexer.h"
#include "storage/file_sweep.h"

#define INDEXER_ROOM_SIZE (16u * 1024u)
#define INDEXER_CHARGES 256u
#define INDEXER_SCAN_KEYS 64u
#define INDEXER_RETRY_MS 250u
#define INDEXER_EACH(index, list) LIST_EACH(struct indexer_index, index, list, link)

struct growth;

/* To which indexer_index.fence_counts refer. */
struct indexer_fence {
    uint64_t batch;
    uint64_t revision; /* That batch was applied by then. */
};

/* What a command has been charged, in total or for one document. */
struct indexer_charge {
    uint64_t id, size;
};

/* The buffers of indexer_estimate(), which runs while the fiber is paused. */
struct indexer_estimate {
    struct search_draft draft;
    struct buf value, subkey;
    struct indexer_charge commands[INDEXER_CHARGES],
        documents[INDEXER_CHARGES]; /* Caches, by id. */
};

struct indexer {
    struct core *core;
    struct list indexes;     /* The next one to be served is first. */
    struct list retired;     /* Dropped or replaced, and not yet freed. */
    uint64_t definitions_ms; /* When to read an unreadable definition again; 0: there is none. */
    uint64_t caught_up_turn;
    struct indexer_fence fences[INDEXER_FENCES];
    uint64_t round_batch; /* The last one of the reservations that await their fence. */
    struct indexer_estimate estimate;
    struct buf counted_hashes; /* For struct search_counted, */
    uint64_t counted_seed;     /* with the last seed. */
    struct buf record_key;
    struct checkpoint_writer writer;
    struct file_sweep orphans; /* Removes the checkpoints that belong to no index. */
    bool has_waiters;
    /* A member may run release 0.5 or return to it, where all memory of an index counts toward the limit. This
     * applies to indexes of this enum schema_version and later, since others may be from release 0.4; 0: to none. */
    uint8_t counts_all_from;

    /* The fiber, and what it holds while it is paused. */
    struct fiber *fiber;
    struct indexer_index *current;      /* NULL: it is between two documents. */
    const struct search_entry *reading; /* Set until the index begins to change. */
    bool is_backfilling;                /* That key gets fields that no writer has paid for. */
    uint64_t key_revision;              /* Of that key, as it is being read. */
    int64_t units;                      /* Left in this slice. */
    struct document_context context;
    struct arena arena;
    struct fetch *fetch;
    struct search_draft draft;
    struct buf value, subkey;
    uint64_t room[INDEXER_ROOM_SIZE / sizeof(uint64_t)];
};

/* Takes the news of the store. Returns NULL if there has never been an index. */
struct indexer *indexer_follow(struct core *core);
/* Call when @index has scanned or completed a key. */
void indexer_note_progress(const struct indexer *indexer, const struct indexer_index *index);
void indexer_clear_arena(struct indexer *indexer);
/* Call while the replica catches up. Fields that were complete are rebuilt in reserved memory, and not backfilled. */
void indexer_restore_fields(struct indexer *indexer);
/* Fills extract.draft from @key in the stored @database, as the current index must see it. May pause. ERR_NOT_FOUND:
 * it is absent, has another type, or fails the filter. Any other error: it cannot be read. */
enum err indexer_read(struct indexer *indexer, uint32_t database, struct slice key,
                      struct extract *extract);

static inline const char *indexer_stall_advice(enum indexer_stall stall)
{
    return stall == INDEXER_NO_MEMORY ? "delete keys, drop an index or raise memory-limit"
                                      : "a value cannot be read until its file is repaired";
}

/* ---- indexer_backfill.c ---------------------------------------------------------------------- */

/* Gives @index the new @definition. False if it must be rebuilt instead. */
bool indexer_begin_backfill(struct indexer *indexer, struct indexer_index *index,
                            struct slice definition);
/* True if the next document that lacks fields should get them. */
bool indexer_backfill_may_run(const struct indexer *indexer, const struct indexer_index *index);
bool indexer_backfill_is_due(const struct indexer *indexer, const struct indexer_index *index);
/* Queues a few such documents, or ends the backfill. Call between two documents. */
void indexer_backfill_step(struct indexer *indexer, struct indexer_index *index);
void indexer_stall_backfill(const struct indexer *indexer, struct indexer_index *index,
                            enum indexer_stall stall);

/* ---- indexer_memory.c ------------------------------------------------------------------------ */

/* The memory of @index that counts toward the limit. */
uint64_t indexer_counted_size(const struct indexer *indexer, const struct indexer_index *index);
bool indexer_counts_all(const struct indexer *indexer, const struct indexer_index *index);
/* The value of search_index.counts_as_0_5: true while a rollback to that release is possible. */
bool indexer_counts_as_0_5(const struct core *core);
/* True if indexer.draft may become the document of @key. May pause. */
bool indexer_draft_fits(struct indexer *indexer, const struct indexer_index *index,
                        struct slice key);
/* Call after a key may have been queued again for a later round, which the fences must then wait for. */
void indexer_extend_fences(const struct indexer *indexer, struct indexer_index *index);
/* Reports the sizes of the indexes, and releases reservations. Call after each slice. */
void indexer_account_memory(struct indexer *indexer);

/* ---- indexer_vectors.c ----------------------------------------------------------------------- */

/* Does a slice of the work. True if there was any: the sizes may then have changed, and more may follow. */
bool indexer_fit_vectors(const struct indexer *indexer);

/* ---- indexer_estimate.c ---------------------------------------------------------------------- */

/* For memory.estimate_search. */
void indexer_estimate(struct shard *shard, const struct effect *effect, struct growth *growth);
void indexer_estimate_close(struct indexer_estimate *estimate);

/* ---- indexer_sizes.c ------------------------------------------------------------------------- */

/* Returns the memory that @index is entitled to and has yet to take. Updates indexer_index.is_new from the log. */
uint64_t indexer_missing_size(struct indexer *indexer, struct indexer_index *index);
/* The number of fields that all documents of @index had on the leader. */
uint32_t indexer_logged_field_count(struct indexer *indexer, const struct indexer_index *index);
/* True if the leader has completed fields that @index is still adding. */
bool indexer_lacks_logged_fields(struct indexer *indexer, const struct indexer_index *index);
/* Does nothing unless this replica leads. */
void indexer_log_sizes(struct indexer *indexer);

/* ---- indexer_snapshots.c --------------------------------------------------------------------- */

struct read_snapshot_scope indexer_scope(const struct indexer_index *index);
/* The snapshot through which @index reads keys; NULL: it reads the applied ones. Valid until a pause. */
const struct read_snapshot *indexer_pending_snapshot(const struct core *core,
                                                     const struct indexer_index *index);
/* Queues the taken @entry again if its key changes after that snapshot. True if its document needs no update. */
bool indexer_defer_later_changes(const struct core *core, struct indexer_index *index,
                                 const struct search_entry *entry);
/* Call while @index lacks keys: it cannot provide any earlier revision. */
void indexer_forget_past(const struct core *core, struct indexer_index *index);
/* True while searches may use the retired @index. If writes need its memory, they restart instead. */
bool indexer_keep_for_searches(const struct core *core, const struct indexer_index *index);
void indexer_close_holds(struct indexer_index *index);
/* Frees the changes that no search needs. Returns the memory of those that snapshots keep. */
uint64_t indexer_trim_history(struct core *core, struct indexer_index *index);

#endif

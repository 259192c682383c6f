/* write_set.h - a private batch for a job (job.h) that interleaves reads and writes: a long script, a large
 * transaction, or a command with very many keys.
 *
 * The job's commands (parts) see the applied keys overlaid with their own effects. No other command sees these
 * effects before write_set_commit(). Each key is locked before it is read. A part that hits a key with a change in
 * flight has read stale data: it is rolled back, and runs again once that change is applied.
 *
 * A write set is bounded only by the option transaction-memory-limit. If it does not fit in one log entry, it commits
 * as a large transaction (storage/prewrite.h).
 *
 * The command's own function, and any part that has parts itself, is an outer command (eval.is_outer). It cannot be
 * rolled back: eval_find() pauses until the key is settled, and eval_rollback() of a write discards the write set.
 *
 * While the write set is entered, its batches and order replace the shared ones in the shard, and budget.work_left is
 * what remains of the job's slice. The job pauses and ends only while it is not entered. */
#ifndef KV_ENGINE_JOBS_WRITE_SET_H
#define KV_ENGINE_JOBS_WRITE_SET_H

#include "node/config/config.h"
#include "node/engine/batch/batch.h"
#include "node/engine/eval.h"
#include "node/engine/extension.h"
#include "node/engine/memory/growth.h"
#include "node/engine/order.h"
#include "node/runtime/arena.h"
#include "storage/index/keydir.h"
#include "storage/intent.h"

struct shard;
struct task;

/* No collection is created at or above this ordinal in an entry, so write sets can use these ordinals for ids. */
#define WRITE_SET_ORDINAL_FIRST 40960u
#define WRITE_SET_WALK_KEYS 100000u /* Keys that a part may scan without a pause. */

struct write_set {
    struct eval *job;  /* The job's copy of the command. */
    struct eval whole; /* The copy that the command's function gets. */
    struct eval_mark root;
    struct batches batches; /* The batches that are currently swapped out of the shard. */
    struct order order;
    uint32_t walked;   /* Bit mask of the stored databases that are locked as a whole. */
    uint32_t observed; /* The same databases, once they had nothing in flight. */
    struct task *part; /* The paused part; NULL: none. */
    /* The current part must be discarded: it has to see the shared batch due_batch, or wait for other jobs. */
    bool is_stale;
    uint64_t due_batch;
    /* The part is stale because the collection ids of this log index are used up. */
    bool needs_ids;
    struct arena arena;
    uint64_t memory_size;              /* Its share of jobs.write_set_size. */
    const char *error;                 /* Why it cannot grow; NULL: it can. */
    bool may_be_large;                 /* All members support large transactions. */
    bool is_discarded;                 /* An outer command has failed and rolled back. */
    char failure[CONFIG_MESSAGE_SIZE]; /* Replaces shard.failure, which others overwrite. */
    struct prewrite prewrite;
    struct growth growth;
    bool holds_promise; /* For its prewrite (memory.h). The commit or the intent takes that over. */

    /* A distributed job may import keys of other shards: it puts temporary copies into the write set, which are never
     * committed. A part that needs a key which is neither owned nor imported is rolled back. */
    bool has_fetched;
    bool is_copying;         /* The running command makes or restores a cross-shard copy. */
    bool is_probing;         /* The running command is a plan's check, and not the client's read. */
    bool copies_lock;        /* The running operation exports or receives a lock (pins.h). */
    uint32_t import_ordinal; /* The copies before this effect are out of date. */
    struct buf *missing;     /* Gets those keys: u8 database as clients name it, sized key. */
    uint16_t flushed;        /* The stored databases that its intent flushes. */
    struct slice effects;    /* What is committed; set by write_set_prepare(). */
    uint32_t effect_count;
    bool is_large;
    bool has_replay; /* It has read a collection that the collector must not change (replay.h). */
    uint64_t room[128]; /* The first memory of the arena. */
    struct buf notices; /* For notices_release(). */
};

void write_set_open(struct write_set *write_set, struct eval *job);
void write_set_close(struct write_set *write_set); /* Allowed at any pause of the job. */
/* Frees the paused part of @job, if any. It is on the job's stack, so call this before that is unwound. */
void write_set_drop_part(struct job *job);

/* Gives @eval the time of the job, which may advance in each pause. */
void write_set_set_time(const struct write_set *write_set, struct eval *eval);
/* Evaluates @part, which has eval.write_set, with @function. The job pauses until that succeeds, or ends. */
void write_set_run(struct eval *part, void (*function)(struct eval *part));

void write_set_enter(struct write_set *write_set);
void write_set_leave(struct write_set *write_set);
/* Evaluates the outer command @eval with @function, again while it sets eval.waits. The write set is entered. */
void write_set_call(struct eval *eval, void (*function)(struct eval *eval));
/* Charges @units to the outer or sliced command @eval, and may pause. The write set is entered. */
void write_set_work(struct eval *eval, uint64_t units);
/* Pauses a command with eval.is_sliced until the values that it has requested are here, and clears eval.waits. */
void write_set_await_values(struct eval *eval);
/* True if write sets and queued commands fit in transaction-memory-limit and memory-limit with @size more bytes. */
bool write_set_has_memory(const struct shard *shard, uint64_t size);

/* ---- write_set_command.c --------------------------------------------------------------------- */

/* True if @eval runs inline with a small budget, and its outermost command becomes a job if it overflows. */
bool write_set_may_promote(const struct eval *eval);
/* Makes the outermost command @eval, which has changed nothing, wait to be restarted as a job. */
void write_set_promote(struct eval *eval);
/* True if @eval was promoted, and must call write_set_run_job(), which is like job_run(). */
bool write_set_is_promoted(const struct eval *eval);
void write_set_run_job(struct eval *eval, void (*function)(struct eval *job));
/* Sets write_set.whole, once earlier changes of whole databases are applied. */
void write_set_begin(struct write_set *write_set);
/* Calls that, @function for the job's command, and then write_set_prepare(). False after an error reply. */
bool write_set_execute(struct write_set *write_set, void (*function)(struct eval *whole));
/* Runs the CMD_TASK command @eval as the only part of a write set. Like job_run(). */
void write_set_run_task(struct eval *eval);
/* For a command with too many keys for one iteration. True: it continues, and eval_find() may pause. False: it
 * returns at once, and a job calls it again. */
bool write_set_slice_keys(struct eval *eval);

/* ---- write_set_commit.c: call these in order, after the last part ---------------------------- */

/* Prewrites a large transaction. May pause, and may end the job with an error. */
void write_set_prepare(struct write_set *write_set);
/* The job pauses until this is true. */
bool write_set_may_commit(const struct write_set *write_set);
/* Adds the effects or the commit record to the open batch. The job does not pause afterwards. */
void write_set_commit(struct write_set *write_set);
/* A participant calls this instead of all three. It adds an intent to the open batch and copies that to @record, unless
 * the job has no locks. The job must pause next. */
void write_set_put_intent(struct write_set *write_set, const struct intent_id *id,
                          struct buf *record);
/* Adds the encoded @effects of a write set to the open batch. */
void write_set_apply(struct shard *shard, struct slice effects);
/* The same for a write set that is owed @extension. */
void write_set_apply_extended(struct shard *shard, struct slice effects,
                              struct extension extension);
/* Call before a committed @effect is applied to a key, whose state is @before. Logs an error and raises a finding if
 * the key is not as the transaction saw it. The other shards may have applied their parts, so the rest still applies.
 * @is_first: no earlier effect of the write set has changed the key. Returns false if there is no key to change. */
bool write_set_verify(struct shard *shard, const struct effect *effect, const struct item *before,
                      bool is_first);

/* ---- from within a part ------------------------------------------------------------------------------ */

/* Call before the part reads @key, or all keys of its database. */
void write_set_lock_key(struct eval *part, struct slice key);
void write_set_lock_database(const struct eval *part);
/* As eval_note_expired(). */
void write_set_note_expired(const struct eval *part, const struct keydir_info *info);
/* Call when the part's task has used up its slice, or must wait. Ends a stale part's task. */
void write_set_pause(struct eval *part, enum wait_reason reason);
/* The write set is about to have @effect_count effects of @size bytes. False: it may not; see write_set.error. */
bool write_set_grow(struct write_set *write_set, uint64_t effect_count, uint64_t size);
/* The number for the id of a new collection. */
uint64_t write_set_id(struct eval *part);

#endif

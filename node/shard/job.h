/* job.h - a task (task.h) that takes many turns, at the leader, on a stack of its own.
 *
 * A job takes effect at one point: the end of its last slice, when its effects join the open batch. Until then it
 * writes only drafts: elements under an id that no anchor has, which is in the sweeper's trash from the beginning.
 * Therefore a job can be dropped in any pause. All that it has observed must still be true at that point:
 *
 *   keys      The job holds each key that it has looked at. Writers of the key wait, and so do other jobs.
 *   expiry    No key or field that the job saw may expire, also none that it only counted.
 *   time      The job's time advances until it first reads the clock (eval_now()), and is fixed from then on. It must
 *             not come to a key that was changed later, or that a script read together with a later TIME.
 *   flushes   No database in which the job holds keys may be flushed, and none may be swapped.
 *   ACL       The rules of its user must not change.
 *
 * Otherwise the job has a conflict: it is dropped and restarted. The restart excludes the cause. After an expiry it
 * pauses expiry: the keys that it holds do not expire, and commands that would see one expired wait. After a changed
 * key or a flush it holds that whole database from the start. docs/internals/decisions/0018 has the reasons. */
#ifndef KV_SHARD_JOB_H
#define KV_SHARD_JOB_H

#include "node/util/arena.h"
#include "storage/element.h"
#include "storage/moment.h"

#define JOBS_MAX 8u

struct eval;
struct item;
struct job;
struct shard;

/* All zero to begin with. */
struct jobs {
    struct job *list[JOBS_MAX];
    uint32_t count;
    struct job *running; /* The one whose slice is executing; NULL: none. */
    uint64_t ended_count;
    uint64_t dropped_count; /* Those, and the ones that gave way to another. */
    uint64_t open_turn; /* None begins before it: those who waited for the last one come first. */
    bool is_hit; /* The command in hand has changed a key that is held: it is to be undone. */
    struct arena_block *litter; /* Of tasks. */
    uint32_t write_set_count;   /* Of them, scripts (write_set.h), */
    uint64_t write_set_id;      /* the next number that those give a collection, */
    uint64_t kill_count;        /* and how often they were told to end. */
    /* The log's time of the oldest job that pauses expiry; 0: none does. */
    uint64_t paused_ms;
    /* A script of the command in hand has called TIME. */
    bool has_called_time;
    /* The keys that scripts of the command in hand have read: u8 database, sized key. An empty key is all keys. */
    struct buf reads;
};

/* ---- job.c: its life ------------------------------------------------------------------------------------- */

/* Begins the job of the command @eval, or goes on with it. It sets eval.waits until it has the reply. */
void job_run(struct eval *eval, void (*function)(struct eval *eval));
/* The command is over, or nobody waits for it. NULL is allowed. */
void job_drop(struct job *job);

/* The command as the job has it, and for how long that has been running, without waits for other jobs. */
const struct eval *job_eval(const struct job *job);
uint64_t job_age_ms(const struct job *job);

/* From within. @is_idle: it waits for a value, and needs no turn until that has come. */
void job_pause(struct job *job, bool is_idle);
/* Pauses until all effects that are in flight now are applied. */
void job_await_applied(struct job *job);
/* @close is called with @context when the job is dropped, while the memory of its task is still there. */
void job_own(struct job *job, void (*close)(void *context), void *context);
void job_add_shadow(struct job *job, const struct element_id *id);

/* Does one write the draft @id? */
bool jobs_shadow(const struct jobs *jobs, const struct element_id *id);
/* Before sessions run. */
void jobs_turn(struct shard *shard);
void jobs_close(struct jobs *jobs);
void jobs_check(const struct shard *shard); /* Between turns. */

/* ---- job_isolation.c: what a job observes. These are called while the shard has its shared batches. ------- */

/* Excludes the causes of earlier conflicts; it may pause. A script calls it before it runs. */
void job_prepare(struct job *job);
/* The job is about to look at @key. False: it is aborted. */
bool job_hold(struct job *job, uint32_t database, struct slice key);
/* Holds @key ahead of its use. The job depends on its expiry only once it looks at it. */
void job_declare(struct job *job, uint32_t database, struct slice key);
/* The job has seen @item, and depends on its expiry and that of its fields. */
void job_observe(struct job *job, const struct item *item);
/* The job is about to look at all keys. False: it is aborted, or has to ask again after a pause, while other jobs hold
 * some. No further job gets one meanwhile. */
bool job_hold_all(struct job *job, uint32_t database);
/* The job has seen all keys of @database, in which nothing is in flight. A hash is gone with its last field, so it
 * depends on the expiry of fields, too. */
void job_observe_all(struct job *job, uint32_t database);
/* The job has read the clock. This one may be called at any point. */
void job_fix_time(struct job *job);
/* Nothing of it will take effect; and ends its task if so. */
bool job_is_aborted(const struct job *job);
void job_exit_if_aborted(struct job *job);

/* ---- job_isolation.c: what other commands may do ---------------------------------------------------------- */

/* Does one hold @key, other than @own, which may be NULL? */
bool jobs_hold(const struct jobs *jobs, const struct job *own, uint32_t database, struct slice key);
/* The command in hand, which may be a job, is undone and waits until a job has ended. */
void jobs_make_wait(struct jobs *jobs);

/* Whether a job other than the running one keeps @key alive, whose @expiry_ms has passed; any key of @database. */
bool jobs_pause_expiry(const struct jobs *jobs, uint32_t database, struct slice key,
                       uint64_t expiry_ms);
bool jobs_pause_expiry_in(const struct jobs *jobs, uint32_t database);
/* The stamp for a new entry. Followers expire keys by it, so it does not pass a job that pauses expiry. */
static inline uint64_t jobs_stamp_ms(const struct jobs *jobs, struct moment now)
{
    return jobs->paused_ms != 0 ? jobs->paused_ms : now.log_ms;
}
/* The wall clock is about to jump: jobs that depend on it are aborted. */
void jobs_abort_timed(struct jobs *jobs);

/* A script that is no job reads @key; an empty one stands for all. A script calls TIME. */
void jobs_note_read(struct shard *shard, uint32_t database, struct slice key);
void jobs_note_time(struct jobs *jobs);
/* The command in hand is over. If it called TIME, it has to come after the jobs whose time is earlier. */
void jobs_order_reads(struct shard *shard);
/* @key counts as changed now, although no effect names it. */
void jobs_note_use(struct shard *shard, uint32_t database, struct slice key);

#endif

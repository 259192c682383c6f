/* job_inner.h - internals shared by the source files of job.h.
 *
 *   job.c             creating a job, running its slices, restarting it
 *   job_isolation.c   a job's locked keys, time and conflicts
 *   job_snapshot.c    jobs that read a snapshot instead
 *   job_schedule.c    the share of CPU time and memory that a job gets
 *   lock_*.c          the lock manager
 *   memory_check.c    the memory of the jobs' write sets */
#ifndef KV_ENGINE_JOBS_JOB_INNER_H
#define KV_ENGINE_JOBS_JOB_INNER_H

#include "node/engine/jobs/job.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/locks/lock_queue.h"

struct job {
    struct eval eval; /* Has its own arguments and reply, because the session's buffers move. */
    struct task task;
    struct fiber *fiber;
    void (*function)(struct eval *eval);
    struct slice *args;
    uint32_t copied_count; /* Arguments copied so far. The job starts when it has all. */
    uint64_t created_ms;
    /* The first is moved forward by the time that the job waits for locks. */
    uint64_t begun_ms, ran_ms;
    bool is_timer_stopped;
    void (*close)(void *context); /* NULL: none */
    void *context;
    struct buf *shadows;         /* struct element_id */
    struct write_set *write_set; /* NULL: it has none. */
    struct buf notices;          /* As notices.pending, because a job pauses. */

    /* TASK_LOCKED, TASK_CONFLICT or TASK_WAITS once the job is aborted; otherwise TASK_DONE. */
    enum task_end abort;
    /* Locked keys, with the enum lock_mode as their revision; NULL: none. A declared key carries the expiry that it had
     * when declared. */
    struct keydir *held[SPACE_DATABASES];
    uint32_t wanted_all, held_all, held_some; /* A bit for each database. */
    /* Earliest expiry that the job depends on, by log time and by wall clock; 0: none. */
    uint64_t expiries[2];
    /* batches.change_count when the job started, and when its time last advanced. */
    uint64_t change_count, time_change_count;
    uint64_t time_ms; /* The monotonic time of that advance. */
    /* The result of TIME, or 0 before the first call; and a lower bound for it. See script_time.h. */
    uint64_t script_ms, script_ms_min;
    uint64_t rules_hash;
    bool has_read_clock;
    bool is_time_fixed; /* It has read the clock or pauses expiry, and later changes are tracked. */
    bool has_called_time;
    bool needs_floor; /* A slice has relied on a pending time floor (raft/floor.h). */
    bool pauses_expiry;
    bool is_search;
    bool is_exclusive;  /* See job_admission_is_exclusive(). */
    const void *pinned; /* See job_pin(). */

    /* See job_snapshot.h. */
    bool reads_snapshot;
    bool is_local;    /* It has had a read index, and does not depend on leadership. */
    bool checks_keys; /* Some keys of its snapshot may be locked. */
    struct read_snapshot *snapshot; /* NULL before and after it reads. */
    uint64_t executed_count;        /* The core's count of commands at its last slice. */
    int64_t
        credit_units; /* Of a search: negative while it has had more than its share of CPU time. */

    struct lock_owner owner; /* Its age is 0 if it has read a snapshot from the start. */
    uint32_t at;             /* Its index in jobs.list. */
    bool is_asleep, is_complete;
    enum wait_reason wait; /* Why it has paused. */
    /* The remaining fields are for distributed jobs. */
    uint64_t priority; /* Its age; 0: an ordinary job, which cannot be wounded. */
    bool is_shared;    /* It only reads. */
    bool uses_table;
    bool is_for_update; /* See lock_queue_set_for_update(). */
    struct job_lock *locks;
    uint64_t locks_size;
    /* The number of keys that it queues for, and a bit for each of their databases. */
    uint32_t awaited_count, wanted_some;
    /* It is behind another job in a queue, and sleeps until it is the head. */
    bool is_queued;
    /* It waits for a lock while it is in lock_waiters.heads, and checks for intents in doubt at poll_ms. */
    struct list in_heads;
    uint64_t poll_ms;
    uint64_t in_doubt_ms;
    uint64_t
        part_units; /* Of the slices that the current part of a batch has got after its first. */
    uint64_t reply_size_max; /* See job_limit_replies(). */
};

/* True if a lock of @holder can exclude @job, which is NULL for any other command. */
static inline bool job_conflicts(const struct job *holder, const struct job *job)
{
    return holder != job && !(holder->is_shared && job != NULL && job->is_shared);
}
/* The mode of the job's database locks. */
static inline enum lock_mode job_default_mode(const struct job *job)
{
    return job->is_shared ? LOCK_SHARED : LOCK_EXCLUSIVE;
}
enum lock_mode job_lock_mode(const struct job *job, uint32_t database, struct slice key);
/* Like job_lock_key(). @mode is shared or exclusive. */
bool job_lock_key_as(struct job *job, uint32_t database, struct slice key, enum lock_mode mode);
void job_free(struct job *job); /* It has been dropped. */
/* Makes the job one of the first jobs.scanned_count. */
void job_make_scanned(struct job *job);
/* Adds @key to job.held. */
void job_hold(struct job *job, uint32_t database, struct slice key, enum lock_mode mode);

/* The count of struct jobs that includes @job. NULL unless it reads a snapshot, or is a search that is not
 * distributed. */
uint32_t *job_place_count(const struct job *job);

void job_isolation_open(struct job *job);
void job_isolation_close(struct job *job);
/* A distributed job that only reads continues without its locks. */
void job_release_locks(struct job *job);
/* The job has met a lock for which it cannot wait. */
void job_abort_locked(struct job *job);
/* Before a slice: aborts the job if something that it observed has changed, and advances its time. */
void job_validate(struct job *job);
/* True if the wall clock was set back to before the job's time. The job would take live keys for expired. */
bool job_is_ahead(const struct job *job);
/* Call after each slice except the last. */
void job_track_changes(struct job *job);

#endif

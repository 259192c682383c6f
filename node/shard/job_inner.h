/* job_inner.h - what the sources of job.h share.
 *
 *   job.c             creating a job, running its slices, restarting it
 *   job_isolation.c   the keys that it holds, its time, and its conflicts */
#ifndef KV_SHARD_JOB_INNER_H
#define KV_SHARD_JOB_INNER_H

#include "node/shard/job.h"
#include "node/shard/task_run.h"

struct job {
    struct eval eval; /* With arguments and a reply of its own: the session's buffers move. */
    struct task task;
    struct fiber *fiber;
    void (*function)(struct eval *eval);
    uint64_t begun_ms, ran_ms;
    void (*close)(void *context); /* NULL: none */
    void *context;
    struct buf *shadows; /* struct element_id */

    /* TASK_HELD or TASK_CONFLICT once it is aborted; else TASK_DONE. */
    enum task_end abort;
    /* NULL: none. A declared key has the expiry that it had then. */
    struct keydir *held[SPACE_DATABASES];
    uint32_t wanted_all, held_all; /* A bit for each database. */
    /* The first expiry that it depends on, by the log's time and by the wall clock; 0: none. */
    uint64_t expiries[2];
    /* batches.change_count when it began, and when its time last advanced. */
    uint64_t change_count, time_change_count;
    uint64_t rules_hash;
    bool is_time_fixed;
    bool has_called_time;
    bool pauses_expiry;
};

void job_isolation_open(struct job *job);
/* The job has left jobs.list. */
void job_isolation_close(struct job *job);
/* Before a slice: aborts the job if something that it observed has changed, and advances its time. */
void job_validate(struct job *job);
/* After a slice that was not its last. */
void job_track_changes(struct job *job);

#endif

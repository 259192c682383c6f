/* write_set_command.c - restarts a command as a job with a write set, and runs its function there. See write_set.h. */
#include "node/engine/jobs/job_admission.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/task_timer.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"

bool write_set_may_promote(const struct eval *eval)
{
    return eval->write_set == NULL && !eval->session->head.task.is_unsliced;
}

void write_set_promote(struct eval *eval)
{
    struct head_task *head = &eval->session->head.task;
    head->is_oversized |= head->is_unsliced;
    head->is_unsliced = false;
    head->is_long = true;
    head->needs_leader |= eval->is_local;
    head->kill_count = eval->shard->jobs.kill_count;
    eval->overflows = false;
    eval_defer(eval, WAIT_RUNNING);
    eval->core->more = true;
}

bool write_set_is_promoted(const struct eval *eval)
{
    return eval->session->head.task.is_long && eval->write_set == NULL && eval->whole == NULL &&
           !eval->is_local;
}

static bool may_begin(struct eval *eval)
{
    if (distributed_is_promoted(&eval->session->head)) return distributed_may_begin(eval);
    if (job_admission_is_search(eval)) return true; /* job_run() finds it a place. */
    return job_admission_request(eval, job_snapshot_is_wanted(eval) ? JOB_POOL_SNAPSHOT_WRITE_SETS
                                                                    : JOB_POOL_WRITE_SETS);
}

void write_set_run_job(struct eval *eval, void (*function)(struct eval *job))
{
    if (task_timer_expires(eval)) return;
    eval_defer(eval, WAIT_ADMISSION);
    if (eval->session->head.task.job != NULL || may_begin(eval)) job_run(eval, function);
}

static void run_as_part(struct eval *whole)
{
    struct eval part = *whole;
    part.whole = whole;
    part.is_outer = part.is_sliced = false;
    write_set_leave(whole->write_set);
    write_set_run(&part, task_call);
    write_set_enter(whole->write_set);
    whole->wrote = part.wrote;
}

static bool changes_databases(const struct shard *shard)
{
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) {
        if (batches_flushed(&shard->batches, space_of_keys(i)) != 0) return true;
    }
    return shard->swap_number > shard->batches.retired_number;
}

void write_set_begin(struct write_set *write_set)
{
    struct eval *job = write_set->job;
    struct eval *whole = &write_set->whole;
    /* A flush or SWAPDB in flight may affect keys that the command has not named yet. */
    if (job_is_distributed(job->job) ? changes_databases(job->shard)
                                     : !job_reads_snapshot(job->job))
        job_await_applied(job->job);
    *whole = *job;
    whole->task = NULL;
    whole->job = NULL;
    whole->write_set = write_set;
    whole->root = &write_set->root;
    write_set->root.batches = batches_mark(&write_set->batches);
}

bool write_set_execute(struct write_set *write_set, void (*function)(struct eval *whole))
{
    struct eval *job = write_set->job;
    struct eval *whole = &write_set->whole;
    write_set_begin(write_set);
    write_set_enter(write_set);
    write_set_call(whole, function);
    write_set_leave(write_set);
    job_exit_if_aborted(job->job);
    job_snapshot_end(job->job);
    job->hits = whole->hits;
    job->misses = whole->misses;
    if (write_set->error == NULL && !write_set->is_discarded) {
        write_set_prepare(write_set);
        return true;
    }
    if (job->out->size > 0 && job->out->data[0] == '-') return false;
    job->out->size = 0;
    return eval_error(job, write_set->error != NULL ? write_set->error : write_set->failure);
}

static void close_job(void *context)
{
    write_set_close(context);
}

static void run_keys_job(struct eval *job)
{
    struct write_set *write_set = task_alloc(job, sizeof *write_set);
    write_set_open(write_set, job);
    job_set_cleanup(job->job, close_job, write_set);
    const bool is_task = job->session->head.task.needs_write_set;
    if (!write_set_execute(write_set, is_task ? run_as_part : job->command->function)) return;
    while (!write_set_may_commit(write_set)) job_pause(job->job, WAIT_ROLL_FORWARD);
    write_set_commit(write_set);
}

void write_set_run_task(struct eval *eval)
{
    write_set_run_job(eval, run_keys_job);
}

bool write_set_slice_keys(struct eval *eval)
{
    if (eval->write_set != NULL) {
        eval->is_sliced = true;
        return true;
    }
    if (eval->whole != NULL) {
        eval->overflows = true;
    } else if (write_set_is_promoted(eval)) {
        write_set_run_job(eval, run_keys_job);
    } else {
        write_set_promote(eval);
    }
    return false;
}

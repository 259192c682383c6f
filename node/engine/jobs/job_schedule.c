#include "node/engine/jobs/job_schedule.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

#define SLICE_UNITS_MIN 64 /* A shorter slice would be mostly overhead. */
#define SNAPSHOT_SHARE 4u
#define SEARCH_SHARE 4u
#define UNITS_PER_COMMAND 16u
/* A job is large beyond this fraction of memory-limit. */
#define LARGE_SHARE (UINT64_C(4) * JOBS_SNAPSHOT_MAX)

/* ---- memory ---------------------------------------------------------------------------------- */

static struct job **large_job_of(const struct job *job)
{
    struct jobs *jobs = &job->eval.shard->jobs;
    return job->is_search ? &jobs->large_search : &jobs->large_reader;
}

/* A command of a transaction has a task of its own. */
static uint64_t memory_of(const struct job *job)
{
    const struct task *part = job->write_set != NULL ? job->write_set->part : NULL;
    return arena_size(&job->task.arena) + (part != NULL ? arena_size(&part->arena) : 0);
}

bool job_schedule_has_memory(struct job *job)
{
    const struct shard *shard = job->eval.shard;
    /* Two distributed jobs could wait for each other in different shards. */
    if (!job->reads_snapshot || job_is_distributed(job)) return true;

    /* Searches that have not fit together take turns. */
    const bool is_large = memory_of(job) > shard->config->memory_size / LARGE_SHARE ||
                          job->eval.session->head.task.shortage_count > 0;
    struct job **large = large_job_of(job);
    if (is_large && *large == NULL) *large = job;

    if (!is_large || *large == job) return true;
    job->begun_ms += shard->core->now_ms - job->ran_ms;
    lock_waiter_leave(job->eval.session); /* Without a snapshot, it may still have claims. */
    return false;
}

void job_schedule_drop(const struct job *job)
{
    if (*large_job_of(job) == job) *large_job_of(job) = NULL;
}

/* ---- CPU time -------------------------------------------------------------------------------- */

/* A write needs several iterations, so short slices lower its latency. They grow with the other commands, which would
 * otherwise leave the readers too little time. */
static uint32_t snapshot_units(struct job *job)
{
    const uint64_t executed_count = job->eval.core->stats.executed_total;
    const uint32_t full = job->eval.shard->config->slice_units;
    const uint64_t units = full / SNAPSHOT_SHARE +
                           (executed_count - job->executed_count) * UNITS_PER_COMMAND;
    job->executed_count = executed_count;
    return units < full ? (uint32_t)units : full;
}

static uint32_t count_searches(const struct jobs *jobs)
{
    return jobs->search_count + jobs->distributed_search_count;
}

static int64_t at_least(int64_t units, int64_t min)
{
    return units > min ? units : min;
}

/* Deficit round robin: a share can be far below the shortest slice. A search that waits is only polled. */
static bool begin_search_slice(struct job *job)
{
    struct core *core = job->eval.core;
    const struct jobs *jobs = &job->eval.shard->jobs;
    const bool yields = jobs->reader_turn + 1 >= core->stats.turns_total;
    const int64_t units = at_least(snapshot_units(job), SLICE_UNITS_MIN) /
                          (yields ? SEARCH_SHARE : 1);
    job->credit_units += at_least(units / count_searches(jobs), 1);
    if (job->credit_units <= 0 && job->wait == WAIT_RUNNING) {
        core->more = true;
        return false;
    }
    job->task.units = at_least(job->credit_units, SLICE_UNITS_MIN);
    job->credit_units = job->wait == WAIT_RUNNING ? job->credit_units - job->task.units : 0;
    return true;
}

bool job_schedule_begin_slice(struct job *job)
{
    const struct shard *shard = job->eval.shard;
    if (job->is_search && job->reads_snapshot) return begin_search_slice(job);

    /* A search with locks must soon release them. */
    const uint32_t count = shard->jobs.count - (job->is_search ? 0 : count_searches(&shard->jobs));
    const uint32_t units = job->reads_snapshot ? snapshot_units(job) : shard->config->slice_units;
    job->task.units = at_least(units / count, SLICE_UNITS_MIN);
    return true;
}

void job_schedule_end_slice(struct job *job)
{
    struct shard *shard = job->eval.shard;
    if (!job->reads_snapshot) return;
    if (job->is_search) {
        /* A task may announce far more work than it does before its next pause. */
        if (job->task.units < 0)
            job->credit_units += at_least(job->task.units, -(int64_t)shard->config->slice_units);
    } else if (job->wait == WAIT_RUNNING) {
        shard->jobs.reader_turn = shard->core->stats.turns_total;
    }
}

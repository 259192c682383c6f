#include "tests/sim/check_searches.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/transactions/eval_job.h"
#include "tests/sim/sim.h"

#define EXPIRY_MS 1000u /* After a pause of expiry, for deleting the overdue keys. */

/* Returns the job that has the client's command, or NULL if it has just ended. */
static const struct job *coordinator_of(const struct sim *sim, const struct job *job)
{
    if (job->eval.session->kind != SESSION_PARTICIPANT) return job;
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        const struct jobs *jobs = node->core != NULL ? &node->core->shard->jobs : NULL;
        for (uint32_t i = 0; jobs != NULL && i < jobs->count; i++) {
            const struct job *other = jobs->list[i];
            if (other->priority == job->priority &&
                other->eval.session->kind != SESSION_PARTICIPANT)
                return other;
        }
    }
    return NULL;
}

static bool may_keep_lock(const struct job *job)
{
    const struct shard *shard = job->eval.shard;
    const struct jobs *jobs = &shard->jobs;
    /* FT.DROPINDEX DD, and a transaction that goes on to search another database. */
    if (!job->is_search) return true;
    if (job->write_set != NULL && !eval_job_only_searches(&job->write_set->whole)) return true;

    if (job_is_distributed(job))
        return job->eval.session->head.task.restart->refusal_count > 0 ||
               peers_level(shard->peers, shard->version.assumed, 0) < WIRE_LEVEL_FINALIZE;
    const uint64_t age_ms = shard->core->now_ms - job->created_ms;
    return jobs->paused_ms != 0 || jobs->resumed_ms + age_ms + EXPIRY_MS > shard->now.log_ms ||
           !shard_may_delete(shard);
}

void check_searches_turn(struct sim *sim, const struct sim_node *node)
{
    const struct jobs *jobs = &node->core->shard->jobs;
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        const struct job *job = jobs->list[i];
        if (job->pinned == NULL || job->held_all == 0) continue;
        const struct job *coordinator = coordinator_of(sim, job);
        if (coordinator != NULL && !may_keep_lock(coordinator))
            sim_fail(sim, "a search on n%u executes while it keeps writers out of its database",
                     node->number + 1);
    }
}

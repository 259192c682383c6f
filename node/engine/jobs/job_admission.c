#include "node/engine/jobs/job_admission.h"

#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/view.h"

#define SCRIPTS_MAX 4u
#define WRITE_SETS_MAX (JOBS_MAX - 2) /* The other jobs are left to collection commands. */
/* The searches of two shards can have their snapshots in a third. */
#define SEARCH_COORDINATORS_MAX (JOBS_SEARCH_MAX / 2)

/* A transaction may start a script after its admission, so a pool can be overdrawn. */
static uint32_t left_of(uint32_t max, uint32_t used)
{
    return used < max ? max - used : 0;
}

static uint32_t free_count(const struct shard *shard, enum job_pool pool)
{
    const struct jobs *jobs = &shard->jobs;
    const struct distributed *distributed = &shard->distributed;
    switch (pool) {
    case JOB_POOL_SCRIPTS:
        return left_of(SCRIPTS_MAX, jobs->script_count - distributed->script_count);
    case JOB_POOL_DISTRIBUTED_SCRIPTS:
        return left_of(DISTRIBUTED_SCRIPTS_MAX, distributed->script_count);
    case JOB_POOL_WRITE_SETS:
        return left_of(WRITE_SETS_MAX, jobs->write_set_count - distributed->write_set_count -
                                           jobs->snapshot_write_set_count -
                                           jobs->search_write_set_count);
    case JOB_POOL_SNAPSHOT_WRITE_SETS:
        return left_of(WRITE_SETS_MAX, jobs->snapshot_write_set_count);
    case JOB_POOL_ORDINARY:
        return left_of(JOBS_MAX, jobs->count - jobs->distributed_count - jobs->snapshot_count -
                                     jobs->search_count);
    case JOB_POOL_SNAPSHOTS:
        return left_of(JOBS_SNAPSHOT_MAX, jobs->snapshot_count + jobs->distributed_snapshot_count);
    case JOB_POOL_SEARCHES: return left_of(JOBS_SEARCH_MAX, jobs->search_count);
    case JOB_POOL_DISTRIBUTED_SEARCHES:
        if (jobs->has_exclusive_search) return 0;
        return left_of(SEARCH_COORDINATORS_MAX, jobs->search_coordinator_count);
    default:
        CHECK(pool == JOB_POOL_COORDINATORS);
        return left_of(DISTRIBUTED_COORDINATORS_MAX, distributed->coordinator_count);
    }
}

bool job_admission_is_exclusive(const struct session *session)
{
    return session->head.task.shortage_count > 0;
}

static uint32_t needed_count(const struct session *session, enum job_pool pool)
{
    return pool == JOB_POOL_DISTRIBUTED_SEARCHES && job_admission_is_exclusive(session)
               ? SEARCH_COORDINATORS_MAX
               : 1;
}

/* The free slots are reserved for the oldest commands, which may not have run yet. */
static bool has_slot(const struct eval *eval, enum job_pool pool)
{
    const struct lock_waiters *waiters = eval->shard->jobs.waiters;
    uint32_t count = free_count(eval->shard, pool);
    const uint32_t needed = needed_count(eval->session, pool);
    if (waiters == NULL) return count >= needed;
    LIST_EACH(const struct lock_place, place, &waiters->pools[pool], link) {
        if (count == 0 || place->waiter->owner.age >= distributed_age(eval->shard, eval->session))
            break;
        count = left_of(count, needed_count(place->waiter->owner.session, pool));
    }
    return count >= needed;
}

bool job_admission_is_search(const struct eval *eval)
{
    return eval->command->plan == PLAN_SEARCH || eval->session->head.task.has_search;
}

bool job_admission_request(struct eval *eval, enum job_pool pool)
{
    CHECK(eval->session->head.task.job == NULL);
    if (lock_waiter_keeps_waiting(eval)) return false;
    if (has_slot(eval, pool)) return true;
    lock_waiter_park_in_pool(eval, pool);
    /* Whoever queues behind its claims would wait for other searches. */
    if (job_admission_is_search(eval)) lock_claims_drop(lock_waiter_find(eval->session));
    job_admission_leave(eval->session, pool + 1);
    return false;
}

bool job_admission_has_waiters(const struct shard *shard, enum job_pool pool)
{
    return shard->jobs.waiters != NULL && !list_empty(&shard->jobs.waiters->pools[pool]);
}

static void wake_pool(struct shard *shard, enum job_pool pool)
{
    struct list *queue = &shard->jobs.waiters->pools[pool];
    struct list *at = queue;
    if (list_empty(queue)) return;
    for (uint32_t left = free_count(shard, pool); left > 0 && at->next != queue; left--)
        at = at->next;
    for (; at != queue; at = at->prev) {
        struct lock_waiter *waiter = LIST_ITEM(at, struct lock_place, link)->waiter;
        if (waiter->state == WAITER_ADMISSION && waiter->pool == pool) lock_waiter_wake(waiter);
    }
}

void job_admission_leave(struct session *session, enum job_pool first)
{
    struct lock_waiter *waiter = lock_waiter_find(session);
    for (enum job_pool pool = first; waiter != NULL && pool < JOB_POOLS; pool++) {
        if (list_empty(&waiter->in_pools[pool].link)) continue;
        list_remove(&waiter->in_pools[pool].link);
        wake_pool(waiter->shard, pool);
    }
}

void job_admission_wake(struct shard *shard)
{
    for (enum job_pool pool = 0; shard->jobs.waiters != NULL && pool < JOB_POOLS; pool++)
        wake_pool(shard, pool);
}

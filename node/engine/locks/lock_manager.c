#include "node/engine/locks/lock_manager.h"

#include "node/engine/databases.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_inner.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/view.h"
#include "node/engine/locks/lock_queue.h"

static bool has_bit(uint32_t databases, uint32_t database)
{
    return (databases >> database & 1) != 0;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* Sets job.has_waiter in the jobs that keep @own, which may be NULL, from @key in @mode. True if there is one. */
static bool note_conflicts(const struct shard *shard, const struct job *own, uint32_t database,
                           struct slice key, enum lock_mode mode)
{
    const struct jobs *jobs = &shard->jobs;
    bool is_held = false;
    if (jobs->distributed_count > 0)
        is_held = lock_queue_note_conflicts(shard, own, database, key, mode);

    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        struct job *job = jobs->list[i];
        if (!job_conflicts(job, own)) continue;

        /* New jobs would starve one that waits for the whole database. */
        if (has_bit(job->wanted_all, database) && own != NULL && !job_is_distributed(own) &&
            !has_bit(own->held_some, database) && !reserved_key(key)) {
            job->has_waiter = true;
            return true;
        }
        if (lock_modes_conflict(job_lock_mode(job, database, key), mode)) {
            job->has_waiter = true;
            is_held = true;
        }
    }
    return is_held;
}

/* A wounded job is dropped without running again, so its pause has ended. */
static bool keeps_alive(const struct job *job, const struct lock_request *request)
{
    if (!job->pauses_expiry || (job_is_distributed(job) && job_is_aborted(job))) return false;
    if (request->scope == LOCK_EXPIRED_KEYS) return has_bit(job->held_some, request->database);
    return request->expiry_ms != 0 && !moment_passed(job->eval.gone, request->expiry_ms) &&
           (request->scope == LOCK_LOG_TIME || job_holds(job, request->database, request->key));
}

static bool job_pauses_expiry(const struct jobs *jobs, const struct lock_request *request)
{
    for (uint32_t i = 0; jobs->paused_ms != 0 && i < jobs->scanned_count; i++) {
        if (jobs->list[i] != jobs->running && keeps_alive(jobs->list[i], request)) return true;
    }
    return false;
}

COLD void lock_wound_for_expiry(struct shard *shard, const struct lock_request *request)
{
    const struct jobs *jobs = &shard->jobs;
    if (jobs->running == NULL || !job_is_distributed(jobs->running)) return;
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        if (keeps_alive(jobs->list[i], request))
            lock_queue_wound(jobs->running->priority, jobs->list[i]);
    }
}

static bool job_holds_database(const struct jobs *jobs, uint32_t database)
{
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        if (job_is_distributed(jobs->list[i]) && has_bit(jobs->list[i]->held_all, database))
            return true;
    }
    return false;
}

static bool jobs_exclude(const struct shard *shard, const struct lock_request *request)
{
    if (request->access == LOCK_EXPIRE) return job_pauses_expiry(&shard->jobs, request);
    if (request->access == LOCK_READ_SHARED)
        return note_conflicts(shard, request->job, request->database, request->key, LOCK_SHARED);
    if (request->access != LOCK_WRITE) return false;
    if (request->scope == LOCK_NEW_KEYS) return job_holds_database(&shard->jobs, request->database);
    if (request->scope != LOCK_KEY) return false;
    return note_conflicts(shard, request->job, request->database, request->key, LOCK_EXCLUSIVE);
}

/* ---- the other holders ----------------------------------------------------------------------- */

static bool roll_forward_excludes(const struct shard *shard, const struct lock_request *request)
{
    const struct prewrite *record = &shard->jobs.roll_forward->record;
    /* A flush or a migration would also remove the chunks of the write set. */
    const uint32_t needed = record->databases | 1u << record->database;
    switch (request->scope) {
    case LOCK_KEY: return prewrite_locks(shard->store, record, request->database, request->key);
    case LOCK_SLOTS: return has_bit(needed, databases_stored(shard, request->slots.database));
    case LOCK_ANY_KEY:
        /* A flush of the reserved keys puts the commit record again, which would look like another commit. */
        return (request->databases &
                (request->access == LOCK_WRITE ? needed | 1u << space_database(RESERVED_SPACE)
                                               : record->databases)) != 0;
    default: return false;
    }
}

/* On the leader, jobs.roll_forward may be for a commit record that is still in flight. */
static bool applied_roll_forward_excludes(struct shard *shard, const struct lock_request *request)
{
    struct prewrite record;
    return prewrite_applied(shard->store, &record) &&
           prewrite_locks_range(shard->store, &record, request->database, request->key,
                                request->end);
}

static bool merge_excludes(struct shard *shard, const struct lock_request *request)
{
    if (element_id_is_none(&request->metadata->delta)) return false;
    const struct slice key = element_key_gc_task(&shard->gc.key, ELEMENT_MERGE,
                                                 &request->metadata->delta);
    const struct item task = view_find(shard, space_of_elements(request->database), key,
                                       request->access == LOCK_READ_APPLIED);
    return task.exists || task.flight != 0;
}

static bool is_in_doubt(struct shard *shard, const struct lock_request *request)
{
    if (request->scope == LOCK_KEY) {
        const bool is_stalled = !shard->was_ready || shard->intents.is_stalled;
        if (is_stalled && lock_queue_has_reader_in_doubt(shard, request->database, request->key))
            return true;
        return !note_conflicts(shard, request->job, request->database, request->key,
                               LOCK_EXCLUSIVE) &&
               is_stalled;
    }
    /* Under load some job is always running, so a wait for certain intents must time out regardless. */
    return request->scope == LOCK_RANGE || request->revision != 0 ||
           shard->jobs.distributed_count == 0;
}

/* ---- checks ---------------------------------------------------------------------------------- */

NOINLINE uint32_t lock_check(struct shard *shard, const struct lock_request *request)
{
    uint32_t holders = 0;
    if (request->metadata != NULL && merge_excludes(shard, request)) holders |= LOCK_BY_MERGE;
    if (request->scope == LOCK_ELEMENTS) return holders;
    if (shard->jobs.count > 0 && jobs_exclude(shard, request)) holders |= LOCK_BY_JOB;
    if (request->scope == LOCK_RANGE
            ? applied_roll_forward_excludes(shard, request)
            : shard->jobs.roll_forward != NULL && roll_forward_excludes(shard, request))
        holders |= LOCK_BY_ROLL_FORWARD;
    if (shard->intents.databases != 0 && lock_intents_exclude(shard, request))
        holders |= LOCK_BY_INTENT | (is_in_doubt(shard, request) ? LOCK_IN_DOUBT : 0);
    return holders;
}

static uint32_t check_command(struct eval *eval, struct slice key, bool is_for_update)
{
    const bool is_applied = eval->is_local || eval->is_applied;
    /* The batches of a write set have numbers of their own. */
    return lock_check(eval->shard, &(struct lock_request){
                                       .access = is_applied ? LOCK_READ_APPLIED : LOCK_READ,
                                       .is_for_update = is_for_update,
                                       .database = space_database(eval_space(eval, key)),
                                       .key = key,
                                       .batch = eval->write_set == NULL ? &eval->batch : NULL});
}

NOINLINE uint32_t lock_check_read(struct eval *eval, struct slice key)
{
    return check_command(eval, key, false);
}

NOINLINE uint32_t lock_check_update(struct eval *eval, struct slice key)
{
    return check_command(eval, key, true);
}

NOINLINE uint32_t lock_check_write(struct shard *shard, const struct job *job, uint32_t database,
                                   struct slice key)
{
    return lock_check(
        shard,
        &(struct lock_request){.access = LOCK_WRITE, .job = job, .database = database, .key = key});
}

/* ---- waiting --------------------------------------------------------------------------------- */

COLD void lock_wait(struct eval *eval, uint32_t holders)
{
    struct jobs *jobs = &eval->shard->jobs;
    /* Only this wait has a timeout, and may turn into a place in the queue. */
    if ((holders & LOCK_BY_INTENT) != 0 && jobs->running == NULL) {
        ownership_note_locked(eval, (holders & LOCK_IN_DOUBT) != 0);
    } else {
        jobs_make_wait(jobs);
    }
}

static bool waits_for_roll_forward(struct eval *eval, enum lock_access access, uint32_t databases)
{
    const struct lock_request request = {
        .access = access, .scope = LOCK_ANY_KEY, .databases = databases};
    if (eval->shard->jobs.roll_forward == NULL || !roll_forward_excludes(eval->shard, &request))
        return false;
    lock_wait(eval, LOCK_BY_ROLL_FORWARD);
    eval_defer(eval, WAIT_LOCK);
    return true;
}

bool lock_blocks_scan(struct eval *eval)
{
    return (eval->command->flags & CMD_SCANS) != 0 &&
           !job_reads_snapshot(eval->session->head.task.job) &&
           waits_for_roll_forward(eval, LOCK_READ, 1u << eval->database);
}

bool lock_blocks_flush(struct eval *eval, uint32_t databases)
{
    return waits_for_roll_forward(eval, LOCK_WRITE, databases);
}

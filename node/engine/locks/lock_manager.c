#include "node/engine/locks/lock_manager.h"

#include "node/engine/databases.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/view.h"
#include "node/engine/locks/lock_queue.h"
#include "storage/store_past.h"

static bool has_bit(uint32_t databases, uint32_t database)
{
    return (databases >> database & 1) != 0;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* Returns a job that keeps @own, which may be NULL, from @key in @mode. NULL: none. */
static struct job *find_conflict(const struct shard *shard, const struct job *own,
                                 uint32_t database, struct slice key, enum lock_mode mode)
{
    const struct jobs *jobs = &shard->jobs;
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        struct job *job = jobs->list[i];
        if (!job_conflicts(job, own)) continue;

        /* Younger jobs would starve one that waits for the whole database. */
        if (has_bit(job->wanted_all, database) && own != NULL && !job_is_distributed(own) &&
            job->owner.age < own->owner.age && !has_bit(own->held_some, database) &&
            !reserved_key(key))
            return job;
        if (lock_modes_conflict(job_lock_mode(job, database, key), mode)) return job;
    }
    return jobs->distributed_count > 0 ? lock_queue_find_conflict(shard, own, database, key, mode)
                                       : NULL;
}

/* A wounded job is dropped without running again, so its pause has ended. */
static bool keeps_alive(const struct job *job, const struct lock_request *request)
{
    if (!job->pauses_expiry || (job_is_distributed(job) && job_is_aborted(job))) return false;
    if (request->scope == LOCK_EXPIRED_KEYS) return has_bit(job->held_some, request->database);
    return request->expiry_ms != 0 && !moment_passed(job->eval.gone, request->expiry_ms) &&
           (request->scope == LOCK_LOG_TIME || job_holds(job, request->database, request->key));
}

static struct job *find_expiry_pause(const struct jobs *jobs, const struct lock_request *request)
{
    for (uint32_t i = 0; jobs->paused_ms != 0 && i < jobs->scanned_count; i++) {
        if (jobs->list[i] != jobs->running && keeps_alive(jobs->list[i], request))
            return jobs->list[i];
    }
    return NULL;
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

static struct job *find_database_holder(const struct jobs *jobs, uint32_t database)
{
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        if (job_is_distributed(jobs->list[i]) && has_bit(jobs->list[i]->held_all, database))
            return jobs->list[i];
    }
    return NULL;
}

static struct job *find_job(const struct shard *shard, const struct lock_request *request)
{
    if (request->access == LOCK_EXPIRE) return find_expiry_pause(&shard->jobs, request);
    if (request->access == LOCK_READ_SHARED)
        return find_conflict(shard, request->job, request->database, request->key, LOCK_SHARED);
    if (request->access != LOCK_WRITE) return NULL;
    if (request->scope == LOCK_NEW_KEYS)
        return find_database_holder(&shard->jobs, request->database);
    if (request->scope != LOCK_KEY) return NULL;
    return find_conflict(shard, request->job, request->database, request->key, LOCK_EXCLUSIVE);
}

struct lock_owner *lock_find_holder(const struct shard *shard, const struct lock_request *request)
{
    struct job *job = find_job(shard, request);
    return job != NULL ? &job->owner : NULL;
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
        return is_stalled && find_conflict(shard, request->job, request->database, request->key,
                                           LOCK_EXCLUSIVE) == NULL;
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
    if (shard->jobs.count > 0 && find_job(shard, request) != NULL) holders |= LOCK_BY_JOB;
    if (request->scope == LOCK_RANGE
            ? applied_roll_forward_excludes(shard, request)
            : shard->jobs.roll_forward != NULL && roll_forward_excludes(shard, request))
        holders |= LOCK_BY_ROLL_FORWARD;
    if (shard->intents.databases != 0 && lock_intents_exclude(shard, request))
        holders |= LOCK_BY_INTENT | (is_in_doubt(shard, request) ? LOCK_IN_DOUBT : 0);
    return holders;
}

struct lock_request lock_request_of(struct eval *eval, struct slice key, bool is_for_update)
{
    const bool is_applied = eval->is_local || eval->is_applied;
    /* The batches of a write set have numbers of their own. */
    return (struct lock_request){.access = is_applied ? LOCK_READ_APPLIED : LOCK_READ,
                                 .is_for_update = is_for_update,
                                 .database = space_database(eval_space(eval, key)),
                                 .key = key,
                                 .batch = eval->write_set == NULL ? &eval->batch : NULL};
}

NOINLINE uint32_t lock_check_read(struct eval *eval, struct slice key)
{
    const struct lock_request request = lock_request_of(eval, key, false);
    return lock_check(eval->shard, &request);
}

NOINLINE uint32_t lock_check_write(struct shard *shard, const struct job *job, uint32_t database,
                                   struct slice key)
{
    return lock_check(
        shard,
        &(struct lock_request){.access = LOCK_WRITE, .job = job, .database = database, .key = key});
}

/* ---- waiting --------------------------------------------------------------------------------- */

static bool is_any_held(const struct jobs *jobs, uint32_t databases)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (job_is_distributed(jobs->list[i]) && (jobs->list[i]->held_some & databases) != 0)
            return true;
    }
    return false;
}

/* A claim drains a database of jobs, and the intents that then remain are in doubt. The command gives up that claim,
 * so it must remember them to time out although other transactions run again. */
static bool is_database_in_doubt(const struct eval *eval, struct lock_request request)
{
    struct shard *shard = eval->shard;
    if (request.scope == LOCK_KEY || !shard->intents.is_stalled) return false;
    if (request.scope != LOCK_ANY_KEY) request.databases = 1u << request.database;

    struct lock_waiter *waiter = lock_waiter_of(eval);
    request.revision = waiter->doubt_revision;
    if (request.revision == 0 || (lock_check(shard, &request) & LOCK_BY_INTENT) == 0)
        waiter->doubt_revision = is_any_held(&shard->jobs, request.databases)
                                     ? 0
                                     : store_newest_revision(shard->store);
    return waiter->doubt_revision != 0;
}

/* Returns the @holders as they were recorded. */
static uint32_t note_conflict(const struct eval *eval, const struct lock_request *request,
                              uint32_t holders, struct lock_owner *blocker)
{
    /* A verdict decides what the command waits for. */
    if (eval->session->head.slots.verdict != 0) return holders;
    const bool has_intent = (holders & LOCK_BY_INTENT) != 0;
    if (has_intent && is_database_in_doubt(eval, *request)) holders |= LOCK_IN_DOUBT;

    if ((holders & LOCK_IN_DOUBT) != 0) {
        blocker = NULL; /* Only the wait for the intent itself times out. */
    } else if (blocker == NULL && !has_intent) {
        blocker = lock_find_holder(eval->shard, request);
    }
    lock_claims_note_conflict(eval, request, holders, blocker);
    return holders;
}

COLD void lock_wait_in_job(struct job *job, const struct lock_request *request, uint32_t holders,
                           struct lock_owner *blocker)
{
    if (!job_is_aborted(job)) note_conflict(&job->eval, request, holders, blocker);
    job_abort_locked(job);
}

COLD void lock_wait_inline(const struct eval *eval, const struct lock_request *request,
                           uint32_t holders, struct lock_owner *blocker)
{
    if (!eval->shard->jobs.is_hit) note_conflict(eval, request, holders, blocker);
    eval->shard->jobs.is_hit = true;
}

COLD void lock_wait_for_intent(const struct eval *eval, const struct lock_request *request,
                               uint32_t holders)
{
    CHECK((holders & LOCK_BY_INTENT) != 0);
    ownership_note_locked(eval, (note_conflict(eval, request, holders, NULL) & LOCK_IN_DOUBT) != 0);
}

COLD void lock_wait(const struct eval *eval, const struct lock_request *request, uint32_t holders)
{
    if (eval->shard->jobs.running != NULL) {
        lock_wait_in_job(eval->shard->jobs.running, request, holders, NULL);
    } else if ((holders & LOCK_BY_INTENT) != 0) {
        lock_wait_for_intent(eval, request, holders);
    } else {
        lock_wait_inline(eval, request, holders, NULL);
    }
}

COLD void lock_wait_to_read(struct eval *eval, struct slice key, uint32_t holders)
{
    const struct lock_request request = lock_request_of(eval, key, false);
    lock_wait(eval, &request, holders);
}

NOINLINE void lock_note_write(const struct eval *eval, uint32_t database, struct slice key)
{
    struct jobs *jobs = &eval->shard->jobs;
    const struct lock_request request = {
        .access = LOCK_WRITE, .job = eval->job, .database = database, .key = key};
    if (jobs->count > 0 && jobs->writes.size < LOCK_USED_SIZE_MAX) {
        buf_u8(&jobs->writes, (uint8_t)database);
        buf_sized(&jobs->writes, key);
    }
    const uint32_t holders = lock_check(eval->shard, &request);
    if (holders != 0) lock_wait_inline(eval, &request, holders, NULL);
}

static bool waits_for_roll_forward(struct eval *eval, enum lock_access access, uint32_t databases)
{
    const struct lock_request request = {
        .access = access, .scope = LOCK_ANY_KEY, .databases = databases};
    if (eval->shard->jobs.roll_forward == NULL || !roll_forward_excludes(eval->shard, &request))
        return false;
    lock_wait(eval, &request, LOCK_BY_ROLL_FORWARD);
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

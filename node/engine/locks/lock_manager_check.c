/* lock_manager_check.c - the invariants of the locks of jobs, the lock table and intents. See lock_manager.h. */
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/view.h"

/* A job may lock millions of keys. Only this many in each database are compared with the locks of other jobs. */
#define COMPARED_KEYS_MAX 16u

static bool has_bit(uint32_t databases, uint32_t database)
{
    return (databases >> database & 1) != 0;
}

/* No job in @jobs has a conflicting lock on @key outside the lock table. Both would write it, and one update would be
 * lost. */
static void check_exclusion(const struct jobs *jobs, const struct job *holder, uint32_t database,
                            struct slice key)
{
    const enum lock_mode mode = job_lock_mode(holder, database, key);
    /* Its commit would change the key under the other readers. */
    if (mode != LOCK_EXCLUSIVE && !holder->is_shared && holder->write_set != NULL)
        CHECK(
            !batches_find(&holder->write_set->batches, space_of_keys(database), key).is_in_flight);

    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        const struct job *other = jobs->list[i];
        if (job_conflicts(other, holder))
            CHECK(!lock_modes_conflict(job_lock_mode(other, database, key), mode));
    }
}

/* ---- the lock table -------------------------------------------------------------------------- */

static void check_lock(const struct jobs *jobs, const struct lock_queue *queue,
                       const struct job_lock *lock)
{
    CHECK(lock->queue == queue);
    CHECK(lock->job == lock->owner->job);
    if (lock->job == NULL) return;
    CHECK(lock->job->at < jobs->count);
    CHECK(jobs->list[lock->job->at] ==
          lock->job); /* Nobody would release the lock of a dropped job. */
}

/* Returns the number of holders and waiters. */
static uint64_t check_lock_queue(const struct shard *shard, const struct lock_queue *queue)
{
    const struct slice key = slice_of(queue->key, queue->key_size);
    uint64_t count = 0;
    /* A second queue for the key would grant it a second time. */
    CHECK(lock_queue_find(shard, queue->database, key) == queue);
    if (key.size == 0) CHECK(list_empty(&queue->holders));

    const struct job *previous = NULL;
    LIST_EACH(const struct job_lock, lock, &queue->holders, in_queue) {
        check_lock(&shard->jobs, queue, lock);
        CHECK(lock->is_granted);
        CHECK(lock->job != NULL);
        CHECK(lock->job != previous);
        if (lock->mode != LOCK_SHARED) {
            LIST_EACH(const struct job_lock, other, &queue->holders, in_queue)
                CHECK(!job_conflicts(other->job, lock->job));
        }
        check_exclusion(&shard->jobs, lock->job, queue->database, key);
        previous = lock->job;
        count++;
    }

    const struct lock_owner *ahead = NULL;
    LIST_EACH(const struct job_lock, lock, &queue->waiters, in_queue) {
        check_lock(&shard->jobs, queue, lock);
        CHECK(!lock->is_granted);
        CHECK(lock->owner != ahead);
        /* A job that waits behind a younger one can deadlock with it. */
        if (ahead != NULL) CHECK(ahead->age <= lock->owner->age);
        ahead = lock->owner;
        count++;
    }

    CHECK(count > 0); /* The last one to leave frees the queue. */
    return count;
}

/* @lock_count: the locks that the jobs have in the table, granted or not, and the claims. */
static void check_lock_table(const struct shard *shard, uint64_t lock_count)
{
    const struct hashtable *table = &shard->distributed.lock_queues;
    uint64_t queue_count = 0;
    uint64_t queued_count = 0;
    for (uint64_t i = 0; i < table->used; i++) {
        for (struct hashtable_node *node = table->buckets[i]; node != NULL; node = node->next) {
            queued_count += check_lock_queue(shard, LIST_ITEM(node, struct lock_queue, link));
            queue_count++;
        }
    }
    CHECK(queue_count == table->count);
    CHECK(queued_count == lock_count);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* Returns the number of locks that @job has in the table, and adds the databases of the granted ones to @databases. */
static uint64_t check_table_locks(const struct job *job, uint32_t *databases)
{
    uint64_t count = 0;
    uint32_t awaited_count = 0;
    bool is_behind_another = false;
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        const struct lock_queue *queue = lock->queue;
        CHECK(lock->job == job);
        if (queue == NULL) continue;

        count++;
        if (lock->is_granted) {
            CHECK(job->uses_table); /* Otherwise job_holds() would not find it. */
            *databases |= 1u << queue->database;
            continue;
        }
        is_behind_another |= queue->waiters.next != &lock->in_queue;
        if (queue->key_size == 0) continue;
        /* Otherwise a younger job could lock the whole database ahead of this one. */
        CHECK(has_bit(job->wanted_some, queue->database));
        awaited_count++;
    }

    CHECK(awaited_count == job->awaited_count);
    if (awaited_count == 0) CHECK(job->wanted_some == 0);
    /* Only the departure of a waiter wakes the next one. A head that sleeps would block its queue for good. */
    if (job->is_queued) CHECK(is_behind_another);
    return count;
}

/* Adds the databases in which @job has keys in job.held to @databases. */
static void check_held_keys(const struct jobs *jobs, const struct job *job, uint32_t *databases)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (job->held[database] == NULL) continue;
        CHECK(!job->uses_table); /* Otherwise job_holds() would not find them. */
        *databases |= 1u << database;
        if (jobs->scanned_count < 2) continue;

        struct keydir_cursor cursor;
        const struct keydir_entry *entry = keydir_seek(job->held[database], (struct slice){0},
                                                       &cursor);
        for (uint32_t i = 0; entry != NULL && i < COMPARED_KEYS_MAX; i++) {
            check_exclusion(jobs, job, database, keydir_entry_key(entry));
            entry = keydir_next(&cursor);
        }
    }
}

static void check_database_locks(const struct jobs *jobs, const struct job *job)
{
    CHECK((job->held_all & ~job->wanted_all) == 0);
    if (job->held_all == 0) return;

    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        const struct job *other = jobs->list[i];
        if (job_conflicts(other, job)) CHECK((other->held_all & job->held_all) == 0);
    }
}

/* Other commands find a job beyond jobs.scanned_count only through the lock table, and would ignore anything else. */
static void check_unscanned_job(const struct job *job)
{
    CHECK(job->uses_table);
    CHECK(job->wanted_all == 0);
    CHECK(!job->is_time_fixed);
    CHECK(!job->pauses_expiry);
    CHECK(job->pinned == NULL);
    CHECK(job->shadows->size == 0);
}

/* Returns the number of locks that @job has in the table. */
static uint64_t check_job_locks(const struct jobs *jobs, const struct job *job)
{
    const struct session *session = job->eval.session;
    CHECK(session->head.task.job == job);
    /* A parked session does not run, so a job that was woken without it would stall with its locks. */
    if (session->is_parked && !job->is_asleep) CHECK(job->is_queued);

    /* Such a job must delay neither a write nor an expiry. */
    if (job->reads_snapshot) CHECK((job->held_some | job->wanted_all) == 0 && !job->is_time_fixed);
    if (job->at >= jobs->scanned_count) check_unscanned_job(job);
    if (!job_is_distributed(job)) {
        CHECK(!job->uses_table);
        CHECK(!job->is_shared);
        CHECK(job->locks == NULL);
    }

    uint32_t databases = job->held_all;
    const uint64_t count = check_table_locks(job, &databases);
    check_held_keys(jobs, job, &databases);
    check_database_locks(jobs, job);
    /* Flushes and database locks go by this summary alone. */
    CHECK(databases == job->held_some);
    return count;
}

/* Returns the number of locks that the jobs have in the table. */
static uint64_t check_job_list(const struct jobs *jobs)
{
    uint64_t lock_count = 0;
    uint32_t distributed_count = 0;
    uint32_t waiting_count = 0;
    CHECK(jobs->scanned_count <= jobs->count);
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct job *job = jobs->list[i];
        CHECK(job->at == i);
        lock_count += check_job_locks(jobs, job);
        distributed_count += job_is_distributed(job);
        waiting_count += !job_is_distributed(job) && job->wanted_all != job->held_all;
    }

    /* The lock table is not consulted while this count is 0. */
    CHECK(distributed_count == jobs->distributed_count);
    CHECK(jobs->count - distributed_count - jobs->snapshot_count - jobs->search_count <= JOBS_MAX);
    /* Two ordinary jobs that wait for databases could wait for each other. */
    CHECK(waiting_count <= 1);
    return lock_count;
}

/* ---- waiters --------------------------------------------------------------------------------- */

static void check_blocker(const struct jobs *jobs, const struct lock_waiter *waiter)
{
    const struct lock_owner *blocker = waiter->blocker;
    const struct job *job = blocker->job;
    CHECK(blocker->session != waiter->owner.session);
    if (job == NULL) {
        CHECK(blocker->age < waiter->owner.age);
        CHECK(lock_waiter_find(blocker->session)->claims !=
              NULL); /* Only their release wakes it. */
        return;
    }
    CHECK(job->at < jobs->count);
    CHECK(jobs->list[job->at] == job);
    /* That job could wait for one of these claims. */
    if (waiter->claims != NULL && job->priority > waiter->owner.age) CHECK(job_is_aborted(job));
}

/* Returns the number of claims. */
static uint64_t check_waiters(const struct shard *shard)
{
    const struct lock_waiters *waiters = shard->jobs.waiters;
    uint64_t claim_count = 0;
    uint64_t age = 0;
    uint32_t behind_count = 0;
    if (waiters == NULL) return 0;

    LIST_EACH(const struct lock_place, place, &waiters->all, link) {
        const struct lock_waiter *waiter = place->waiter;
        const struct session *session = waiter->owner.session;
        CHECK(lock_waiter_find(session) == waiter);
        CHECK(waiter->owner.age > age);
        age = waiter->owner.age;
        /* The jobs that have all coordinator slots could wait for these claims. */
        if (distributed_is_promoted(&session->head)) CHECK(waiter->claims == NULL);
        /* A command that does not search would wait for other searches. */
        if (waiter->state == WAITER_ADMISSION && waiter->pool == JOB_POOL_SEARCHES)
            CHECK(waiter->claims == NULL);
        if (waiter->state == WAITER_ROLL_FORWARD) CHECK(shard->jobs.roll_forward != NULL);
        if (waiter->blocker != NULL) check_blocker(&shard->jobs, waiter);
        behind_count += waiter->blocker != NULL;
        for (const struct job_lock *claim = waiter->claims; claim != NULL; claim = claim->next)
            claim_count++;
    }
    CHECK(behind_count == waiters->behind_count);

    /* Nothing else would wake the session. */
    LIST_EACH(const struct session, session, &waiters->parked, ready)
        CHECK(lock_waiter_awaits_lock(session) || lock_waiter_awaits_admission(session));
    return claim_count;
}

/* ---- intents --------------------------------------------------------------------------------- */

static bool has_applied(const struct shard *shard, uint32_t database, uint8_t section)
{
    struct intent_walk walk = intent_walk(shard->store, database, section);
    return intent_next(&walk);
}

/* lock_check() ignores the intents of a database whose bit is missing, and would let commands at their keys. */
static void check_intent_databases(const struct shard *shard)
{
    const struct intents *intents = &shard->intents;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (has_bit(intents->databases, database)) {
            const bool has_wide_lock = has_applied(shard, database, ELEMENT_WIDE_LOCK);
            CHECK(has_bit(intents->wide_databases, database) == has_wide_lock);
        } else {
            CHECK(!has_applied(shard, database, 0));
            CHECK(!has_bit(intents->wide_databases, database));
            if (shard->was_ready) CHECK(!intents_are_in_flight(shard, database));
        }
    }
}

static void check_wide_locks_in_flight(const struct shard *shard)
{
    const struct buf *locks = &shard->intents.wide_in_flight;
    uint64_t batch = 0;
    CHECK(locks->size % sizeof(struct intents_wide_lock) == 0);
    for (uint64_t at = 0; at < locks->size; at += sizeof(struct intents_wide_lock)) {
        const struct intents_wide_lock *lock = (const struct intents_wide_lock *)(locks->data + at);
        CHECK(lock->batch >= batch); /* They are freed from the front. */
        batch = lock->batch;
        if (batch <= shard->batches.retired_number) continue;

        const uint32_t databases = lock->whole_databases | lock->prewrite.databases;
        CHECK((databases & ~shard->intents.databases) == 0);
    }
}

void lock_manager_check(const struct shard *shard)
{
    check_lock_table(shard, check_job_list(&shard->jobs) + check_waiters(shard));
    check_wide_locks_in_flight(shard);

    /* The summary of the intents follows the applied entries only before commands run. */
    if (shard->ownership != NULL && shard->ownership_index == store_applied_index(shard->store))
        check_intent_databases(shard);
}

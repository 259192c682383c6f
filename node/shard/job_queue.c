/* job_queue.c - the locks of distributed jobs, which wait for a lock instead of restarting. See job.h.
 *
 * Wound-wait prevents deadlock and starvation: a job aborts any younger holder, and waits for an older one. A restarted
 * command keeps its age. Ordinary jobs count as the oldest. Locks are granted in the order of age.
 *
 * There may be hundreds of these jobs, so their locks share one table. A job with many keys spills them into job.held,
 * which can be freed incrementally. */
#include "node/shard/job_inner.h"
#include "node/shard/view.h"
#include "node/util/context.h"
#include "node/util/counters.h"
#include "storage/base/hash.h"

#define LOCK_OVERHEAD_SIZE 128u
#define LOCKS_SIZE_MAX (256u * KIB)
#define POLL_MS 10u
/* A job gives up its other locks after waiting this long for an intent that has lost its coordinator. */
#define IN_DOUBT_MS 50u

struct job_lock {
    struct hashtable_node link;
    struct job_lock *next; /* Of the same job. */
    struct job *job;
    uint64_t free_turn; /* The iteration in which a waiter found the key free; 0: it has not. */
    bool is_granted;
    uint8_t database;
    uint32_t key_size;
    uint8_t key[];
};

static uint64_t hash_of(const struct shard *shard, uint32_t database, struct slice key)
{
    return hash64_seeded(key.data, key.size, shard->storage_id + database);
}

static bool is_for(const struct job_lock *lock, uint32_t database, struct slice key)
{
    return lock->database == database && slice_equal(slice_of(lock->key, lock->key_size), key);
}

static struct job_lock *find(const struct job *job, uint32_t database, struct slice key)
{
    const struct shard *shard = job->eval.shard;
    if (job->locks == NULL) return NULL;
    const uint64_t hash = hash_of(shard, database, key);
    HASHTABLE_EACH(struct job_lock, lock, &shard->distributed.locks, hash, link) {
        if (lock->job == job && is_for(lock, database, key)) return lock;
    }
    return NULL;
}

static struct job_lock *add(struct job *job, uint32_t database, struct slice key)
{
    struct shard *shard = job->eval.shard;
    struct job_lock *lock = arena_alloc(&job->task.arena, sizeof *lock + key.size);
    *lock = (struct job_lock){.next = job->locks,
                              .job = job,
                              .database = (uint8_t)database,
                              .key_size = (uint32_t)key.size};
    memcpy(lock->key, key.data, key.size);
    hashtable_insert(&shard->distributed.locks, &lock->link, hash_of(shard, database, key));
    job->locks_size += LOCK_OVERHEAD_SIZE + key.size;
    return job->locks = lock;
}

bool job_queue_holds(const struct job *job, uint32_t database, struct slice key)
{
    const struct job_lock *lock = find(job, database, key);
    return lock != NULL && lock->is_granted;
}

bool job_queue_is_locked(const struct shard *shard, const struct job *own, uint32_t database,
                         struct slice key)
{
    const uint64_t hash = hash_of(shard, database, key);
    bool is_held = false;
    HASHTABLE_EACH(struct job_lock, lock, &shard->distributed.locks, hash, link) {
        if (lock->is_granted && job_conflicts(lock->job, own) && is_for(lock, database, key))
            is_held = lock->job->has_waiter = true;
    }
    return is_held;
}

void job_queue_release(struct job *job)
{
    for (; job->locks != NULL; job->locks = job->locks->next)
        hashtable_remove(&job->eval.shard->distributed.locks, &job->locks->link);
}

void job_spill_locks(struct job *job)
{
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        if (lock->is_granted) job_hold(job, lock->database, slice_of(lock->key, lock->key_size));
    }
    job_queue_release(job);
    job_make_scanned(job);
    job->uses_table = false;
}

void job_queue_grant(struct job *job, uint32_t database, struct slice key)
{
    struct job_lock *lock = find(job, database, key);
    if (lock == NULL) lock = add(job, database, key);
    lock->is_granted = true;
    job->held_some |= 1u << database;
    /* The stored locks of very long keys are truncated, and two intents must not share one. */
    if (job->locks_size > LOCKS_SIZE_MAX || key.size >= ELEMENT_NAME_SIZE_MAX) job_spill_locks(job);
}

bool job_list_locks(const struct job *job, struct buf *out)
{
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        if (!lock->is_granted) continue;
        buf_u8(out, lock->database);
        buf_sized(out, slice_of(lock->key, lock->key_size));
    }
    return job->uses_table;
}

/* ---- waiting --------------------------------------------------------------------------------- */

void job_wound(const struct job *job, struct job *holder)
{
    if (holder->priority <= job->priority || job_is_aborted(holder)) return;
    job_abort(holder);
    context_wake(job->eval.core);
}

/* Returns false. The job is not resumed until a lock may have been released. */
static bool wait_for_release(struct job *job, bool is_in_doubt)
{
    struct shard *shard = job->eval.shard;
    const uint64_t now_ms = context_now_ms(shard->core);
    shard->intents.has_waiters = true;
    job->dropped_count = shard->jobs.dropped_count;
    job->poll_ms = now_ms + POLL_MS;
    if (!is_in_doubt) return false;
    if (job->in_doubt_ms == 0) job->in_doubt_ms = now_ms;
    if (now_ms - job->in_doubt_ms >= IN_DOUBT_MS) {
        distributed_back_off(shard, job->eval.session, shard->id);
        job_abort(job);
    }
    return false;
}

/* Overlapping readers would starve a write that does not queue. So no reader joins one for which such a write waits,
 * and readers yield for an iteration after that one has ended. */
static bool excludes(const struct job *holder, const struct job *job)
{
    return job_conflicts(holder, job) || (holder != job && holder->has_waiter);
}

static bool yields(const struct job *job)
{
    const struct shard *shard = job->eval.shard;
    if (!job->is_shared || context_stats(shard->core)->turns_total >= shard->jobs.open_turn)
        return false;
    context_wake(shard->core);
    return true;
}

static bool wants_first(const struct job *other, const struct job *job, uint32_t database)
{
    return (other->wanted_all >> database & 1) != 0 && other->priority < job->priority;
}

static bool wants_key_first(const struct job *other, const struct job *job, uint32_t database)
{
    if (other->priority >= job->priority) return false;
    for (const struct job_lock *lock = other->locks; lock != NULL; lock = lock->next) {
        if (!lock->is_granted && lock->database == database) return true;
    }
    return false;
}

/* Wounds the younger holders of @key. True if another job holds it, or is ahead in its queue. */
static bool is_taken(const struct job *job, uint32_t database, struct slice key)
{
    const struct shard *shard = job->eval.shard;
    const uint64_t hash = hash_of(shard, database, key);
    bool result = roll_forward_locks(shard->jobs.roll_forward, database, key);
    for (uint32_t i = 0; i < shard->jobs.scanned_count; i++) {
        struct job *other = shard->jobs.list[i];
        if (!excludes(other, job)) continue;
        const bool is_held = job_holds(other, database, key);
        if (is_held) job_wound(job, other);
        /* A database lock does not cover reserved keys, but it is not granted while one is locked. */
        const bool is_exempt = reserved_key(key) && (other->held_all >> database & 1) != 0;
        result |= is_held || (wants_first(other, job, database) && !is_exempt);
    }
    HASHTABLE_EACH(struct job_lock, lock, &shard->distributed.locks, hash, link) {
        if (!excludes(lock->job, job) || !is_for(lock, database, key)) continue;
        if (lock->is_granted) job_wound(job, lock->job);
        result |= lock->is_granted || lock->job->priority < job->priority;
    }
    return result;
}

bool job_request_key(struct job *job, uint32_t database, struct slice key)
{
    struct shard *shard = job->eval.shard;
    const uint64_t turn = context_stats(shard->core)->turns_total;
    if (key.size == 0 || key.size > KEY_SIZE_MAX || job_holds(job, database, key)) return true;
    if (job_is_aborted(job)) return false;
    struct job_lock *lock = find(job, database, key);
    const bool is_held = is_taken(job, database, key);
    if (is_held || intents_lock_key(shard, database, key)) {
        if (lock == NULL) {
            lock = add(job, database, key);
            distributed_note_conflict(shard, database, key);
        }
        lock->free_turn = 0;
        return wait_for_release(job, !is_held);
    }
    if (yields(job)) return false;
    if (lock == NULL) return true;
    /* The key stays free for one iteration, in which the commands that do not queue can run. */
    if (lock->free_turn == 0) lock->free_turn = turn;
    if (lock->free_turn < turn) {
        job->in_doubt_ms = 0;
        return true;
    }
    context_wake(shard->core);
    return false;
}

bool job_queue_lock_database(struct job *job, uint32_t database)
{
    const struct shard *shard = job->eval.shard;
    const uint32_t bit = 1u << database;
    bool is_held = (roll_forward_databases(shard->jobs.roll_forward) & bit) != 0;
    if ((job->held_all & bit) != 0) return true;
    job_make_scanned(job);
    job->wanted_all |= bit;
    for (uint32_t i = 0; i < shard->jobs.count; i++) {
        struct job *other = shard->jobs.list[i];
        if (!excludes(other, job)) continue;
        if ((other->held_some & bit) != 0) job_wound(job, other);
        is_held |= (other->held_some & bit) != 0 || wants_first(other, job, database) ||
                   wants_key_first(other, job, database);
    }
    if (is_held || intents_lock_any(shard, bit)) return wait_for_release(job, !is_held);
    if (yields(job)) return false;
    job->in_doubt_ms = 0;
    job->held_all |= bit;
    job->held_some |= bit;
    return true;
}

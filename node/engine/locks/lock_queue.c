#include "node/engine/locks/lock_queue.h"

#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_inner.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define LOCK_OVERHEAD_SIZE 128u
#define LOCKS_SIZE_MAX (256u * KIB) /* A job with more spills its locks. */
#define POLL_MS 10u
/* A job gives up its other locks after waiting this long for an intent that has lost its coordinator. */
#define IN_DOUBT_MS 50u
#define BATCH_WRITE_MS 500u /* Far more than the commits of a batch take on a loaded disk. */
#define UPDATE_COUNT_MIN 4u /* Of lock_queue.update_count after an upgrade. */

/* ---- queues ---------------------------------------------------------------------------------- */

static struct slice key_of(const struct lock_queue *queue)
{
    return slice_of(queue->key, queue->key_size);
}

static bool is_database_queue(const struct lock_queue *queue)
{
    return queue->key_size == 0;
}

static uint64_t hash_of(const struct shard *shard, uint32_t database, struct slice key)
{
    return hash64_seeded(key.data, key.size, shard->storage_id + database);
}

struct lock_queue *lock_queue_find(const struct shard *shard, uint32_t database, struct slice key)
{
    const uint64_t hash = hash_of(shard, database, key);
    HASHTABLE_EACH(struct lock_queue, queue, &shard->distributed.lock_queues, hash, link) {
        if (queue->database == database && slice_equal(key_of(queue), key)) return queue;
    }
    return NULL;
}

static struct lock_queue *create_queue(struct shard *shard, uint32_t database, struct slice key)
{
    struct lock_queue *queue = mem_alloc(sizeof *queue + key.size);
    *queue = (struct lock_queue){.database = (uint8_t)database, .key_size = (uint32_t)key.size};
    list_init(&queue->holders);
    list_init(&queue->waiters);
    if (key.size > 0) memcpy(queue->key, key.data, key.size);
    hashtable_insert(&shard->distributed.lock_queues, &queue->link, hash_of(shard, database, key));
    return queue;
}

static struct job_lock *lock_at(struct list *node)
{
    return LIST_ITEM(node, struct job_lock, in_queue);
}

/* Most jobs that ask are either the head or new, and new ones are mostly the youngest. */
static struct job_lock *find_waiter(const struct lock_queue *queue, const struct job *job)
{
    if (queue == NULL || list_empty(&queue->waiters)) return NULL;
    if (lock_at(queue->waiters.next)->job == job) return lock_at(queue->waiters.next);
    for (struct list *at = queue->waiters.prev; at != &queue->waiters; at = at->prev) {
        if (lock_at(at)->job == job) return lock_at(at);
        if (lock_at(at)->job->priority < job->priority) break;
    }
    return NULL;
}

/* Returns the place of @job among the waiters for @key, which it may have already. */
static struct job_lock *enqueue(struct job *job, uint32_t database, struct slice key,
                                enum lock_mode mode)
{
    CHECK(job_is_distributed(job));
    CHECK(database < SPACE_DATABASES);

    struct shard *shard = job->eval.shard;
    struct lock_queue *queue = lock_queue_find(shard, database, key);
    struct job_lock *lock = find_waiter(queue, job);
    if (lock != NULL) {
        lock->mode = mode;
        return lock;
    }

    if (queue == NULL) queue = create_queue(shard, database, key);
    lock = arena_alloc(&job->task.arena, sizeof *lock);
    *lock = (struct job_lock){.next = job->locks, .job = job, .queue = queue, .mode = mode};
    struct list *behind = &queue->waiters;
    while (behind->prev != &queue->waiters && lock_at(behind->prev)->job->priority > job->priority)
        behind = behind->prev;
    list_append(behind, &lock->in_queue);

    job->locks_size += LOCK_OVERHEAD_SIZE + key.size;
    if (!is_database_queue(queue)) {
        job->awaited_count++;
        job->wanted_some |= 1u << database;
    }
    return job->locks = lock;
}

/* Wakes the head, and the readers that can share the lock with it. */
static void wake_head(struct lock_queue *queue)
{
    LIST_EACH(struct job_lock, lock, &queue->waiters, in_queue) {
        struct job *job = lock->job;
        const bool is_shared = lock->mode == LOCK_SHARED;
        if (&lock->in_queue != queue->waiters.next && !(is_shared && job->is_queued)) return;
        if (job->is_queued) {
            job->is_queued = false;
            job_unpark(job);
            job->eval.core->more = true;
        }
        if (!is_shared) return;
    }
}

static void stop_waiting(struct job_lock *lock)
{
    struct job *job = lock->job;
    CHECK(!lock->is_granted);

    list_remove(&lock->in_queue);
    if (!is_database_queue(lock->queue)) {
        CHECK(job->awaited_count > 0);
        job->awaited_count--;
        if (job->awaited_count == 0) job->wanted_some = 0;
    }
    wake_head(lock->queue);
}

static void stop_holding(struct job_lock *lock)
{
    struct shard *shard = lock->job->eval.shard;
    list_remove(&lock->in_queue);
    if (lock->mode == LOCK_UPDATE && !job_is_aborted(lock->job) && lock->queue->update_count > 0)
        lock->queue->update_count--;
    if (lock->mode == LOCK_SHARED && lock->has_waiter) /* See yields(). */
        shard->jobs.open_turn = shard->core->stats.turns_total + 2;
}

static void leave(struct job_lock *lock)
{
    struct lock_queue *queue = lock->queue;
    if (queue == NULL) return;
    if (lock->is_granted) {
        stop_holding(lock);
    } else {
        stop_waiting(lock);
    }
    lock->queue = NULL;
    if (!list_empty(&queue->holders) || !list_empty(&queue->waiters)) return;
    hashtable_remove(&lock->job->eval.shard->distributed.lock_queues, &queue->link);
    mem_free(queue);
}

/* ---- modes ----------------------------------------------------------------------------------- */

enum lock_mode lock_queue_read_mode(const struct job *job, struct slice key)
{
    if (job->is_shared) return LOCK_SHARED;
    if (!job_is_distributed(job) || job->is_for_update || reserved_key(key)) return LOCK_EXCLUSIVE;
    const bool logs_locks = job->eval.session->kind == SESSION_PARTICIPANT;
    return logs_locks && !intents_may_share(job->eval.shard) ? LOCK_EXCLUSIVE : LOCK_SHARED;
}

void lock_queue_set_for_update(struct job *job, bool is_for_update)
{
    job->is_for_update = is_for_update;
}

/* If all readers of a busy key went on to write it, each of them would make all the others restart. */
static enum lock_mode predict_mode(const struct job *job, const struct lock_queue *queue,
                                   enum lock_mode mode)
{
    const bool expects_write = queue != NULL && queue->update_count > 0 && !job->is_shared &&
                               job->uses_table;
    return mode == LOCK_SHARED && expects_write ? LOCK_UPDATE : mode;
}

/* The more work an upgrade wastes, the longer it is remembered. */
static void note_upgrade(struct lock_queue *queue)
{
    uint32_t count = UPDATE_COUNT_MIN;
    LIST_EACH(struct job_lock, lock, &queue->holders, in_queue)
        count += !lock->job->is_shared && !lock->is_logged_read;
    if (count > queue->update_count) queue->update_count = count;
}

static bool conflicts(const struct job_lock *lock, const struct job *job, enum lock_mode mode)
{
    return job_conflicts(lock->job, job) && lock_modes_conflict(lock->mode, mode);
}

/* ---- holders --------------------------------------------------------------------------------- */

/* The job that asks is mostly the newest holder. */
static struct job_lock *find_holder(const struct lock_queue *queue, const struct job *job)
{
    if (queue == NULL) return NULL;
    for (struct list *at = queue->holders.prev; at != &queue->holders; at = at->prev) {
        if (lock_at(at)->job == job) return lock_at(at);
    }
    return NULL;
}

enum lock_mode lock_queue_held_mode(const struct job *job, uint32_t database, struct slice key)
{
    if (job->locks == NULL) return LOCK_NONE;
    const struct job_lock *lock = find_holder(lock_queue_find(job->eval.shard, database, key), job);
    return lock != NULL ? lock->mode : LOCK_NONE;
}

bool lock_queue_note_conflicts(const struct shard *shard, const struct job *own, uint32_t database,
                               struct slice key, enum lock_mode mode)
{
    struct lock_queue *queue = lock_queue_find(shard, database, key);
    bool is_held = false;
    if (queue == NULL) return false;
    LIST_EACH(struct job_lock, lock, &queue->holders, in_queue) {
        if (!conflicts(lock, own, mode)) continue;
        lock->has_waiter = lock->job->has_waiter = true;
        is_held = true;
    }
    return is_held;
}

void lock_queue_note_logged(struct job *job, uint32_t database, struct slice key)
{
    struct job_lock *lock = find_holder(lock_queue_find(job->eval.shard, database, key), job);
    CHECK(lock != NULL);
    lock->is_logged_read = true;
}

bool lock_queue_has_reader_in_doubt(struct shard *shard, uint32_t database, struct slice key)
{
    const uint32_t reader_count = intents_reader_count(shard, database, key);
    struct lock_queue *queue = reader_count > 0 ? lock_queue_find(shard, database, key) : NULL;
    uint32_t job_count = 0;
    if (queue == NULL) return reader_count > 0;
    LIST_EACH(struct job_lock, lock, &queue->holders, in_queue) job_count += lock->is_logged_read;
    return reader_count > job_count;
}

void lock_queue_release(struct job *job)
{
    for (; job->locks != NULL; job->locks = job->locks->next) leave(job->locks);
    job->is_queued = false;

    CHECK(job->awaited_count == 0);
    CHECK(job->wanted_some == 0);
}

void lock_queue_spill(struct job *job)
{
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        if (lock->is_granted) job_hold(job, lock->queue->database, key_of(lock->queue), lock->mode);
    }
    lock_queue_release(job);
    job_make_scanned(job);
    job->uses_table = false;
}

void lock_queue_grant(struct job *job, uint32_t database, struct slice key, enum lock_mode mode)
{
    CHECK(job->uses_table);
    CHECK(key.size > 0); /* A database lock is kept in job.held_all. */
    struct lock_queue *queue = lock_queue_find(job->eval.shard, database, key);
    struct job_lock *lock = find_holder(queue, job);
    if (lock != NULL) {
        if (lock->mode >= mode) return;
        struct job_lock *upgrade = find_waiter(queue, job);
        if (upgrade != NULL) leave(upgrade);
        lock->mode = mode;
        return;
    }

    lock = enqueue(job, database, key, predict_mode(job, queue, mode));
    stop_waiting(lock);
    list_append(&lock->queue->holders, &lock->in_queue);
    lock->is_granted = true;
    job->held_some |= 1u << database;
    /* The stored locks of very long keys are truncated, and two intents must not share one. */
    if (job->locks_size > LOCKS_SIZE_MAX || key.size >= ELEMENT_NAME_SIZE_MAX)
        lock_queue_spill(job);
}

bool lock_queue_list(const struct job *job, struct buf *out)
{
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        if (!lock->is_granted) continue;
        buf_u8(out, lock->queue->database);
        buf_sized(out, key_of(lock->queue));
    }
    return job->uses_table;
}

/* ---- waiting --------------------------------------------------------------------------------- */

void lock_queue_wound(uint64_t priority, struct job *holder)
{
    if (holder->priority <= priority || job_is_aborted(holder)) return;
    job_note_lost_conflict(holder);
    job_abort(holder);
    holder->eval.core->more = true;
}

static bool is_batch(const struct job *job)
{
    return traits_has(job->eval.command, TRAIT_BATCH);
}

/* A pipeline did not ask for atomicity, so a batch that waits gives up, and its commands are sent one by one. Single
 * reads do not queue behind a waiting transaction, and single writes do not hold each other's keys meanwhile. */
bool lock_queue_is_overdue(const struct job *job)
{
    if (!is_batch(job) || job->awaited_count == 0 || job->is_timer_stopped) return false;
    uint64_t waited_ms = job->begun_ms - job->created_ms;
    if (job->poll_ms != 0) waited_ms += job->eval.core->now_ms - job->ran_ms;
    return waited_ms >= (job->is_shared ? DISTRIBUTED_LONG_WAIT_MS : BATCH_WRITE_MS);
}

bool lock_queue_is_awaited(const struct job *job)
{
    for (const struct job_lock *lock = job->locks; lock != NULL; lock = lock->next) {
        if (lock->is_granted && !list_empty(&lock->queue->waiters)) return true;
    }
    return job->has_waiter;
}

/* Returns false. The job is not resumed until a lock may have been released. */
static bool wait_for_release(struct job *job, bool is_in_doubt)
{
    struct shard *shard = job->eval.shard;
    const uint64_t now_ms = shard->core->now_ms;
    shard->intents.has_waiters = true;
    job->dropped_count = shard->jobs.dropped_count;
    job->poll_ms = now_ms + POLL_MS;
    /* A batch of reads is overdue by then, and is not retried. */
    if (!is_in_doubt || !shard->intents.is_stalled || (job->is_shared && is_batch(job)))
        return false;
    if (job->in_doubt_ms == 0) job->in_doubt_ms = now_ms;
    if (now_ms - job->in_doubt_ms >= IN_DOUBT_MS) {
        distributed_back_off(shard, job->eval.session, shard->id);
        job_abort(job);
    }
    return false;
}

/* Returns false. The job is not resumed until wake_head(). */
static bool wait_in_queue(struct job *job)
{
    CHECK(job->locks != NULL); /* Only a queue can wake it. */
    job->is_queued = true;
    job->poll_ms = job->eval.core->now_ms;
    return false;
}

/* Overlapping readers would starve a write that does not queue. So no reader joins an older one for which such a
 * write waits, and readers yield for an iteration after that one has ended. */
static bool excludes(const struct job *holder, const struct job *job)
{
    return job_conflicts(holder, job) || (holder->has_waiter && holder->priority < job->priority);
}

static bool excludes_from_key(const struct job_lock *lock, const struct job *job,
                              enum lock_mode mode)
{
    return conflicts(lock, job, mode) || (lock->has_waiter && lock->job->priority < job->priority);
}

static bool yields(const struct job *job, enum lock_mode mode)
{
    const struct shard *shard = job->eval.shard;
    if (mode != LOCK_SHARED || shard->core->stats.turns_total >= shard->jobs.open_turn)
        return false;
    shard->core->more = true;
    return true;
}

static bool is_behind(struct lock_queue *queue, const struct job *job, enum lock_mode mode)
{
    if (queue == NULL) return false;
    LIST_EACH(struct job_lock, lock, &queue->waiters, in_queue) {
        if (lock->job->priority >= job->priority) return false;
        if (conflicts(lock, job, mode)) return true;
    }
    return false;
}

/* Wounds the younger holders of @key. True if a job holds it, or an older one waits for its database. */
static bool wound_holders(const struct job *job, struct lock_queue *queue, uint32_t database,
                          struct slice key, enum lock_mode mode)
{
    const struct jobs *jobs = &job->eval.shard->jobs;
    bool result = false;
    for (uint32_t i = 0; i < jobs->scanned_count; i++) {
        struct job *other = jobs->list[i];
        if (!excludes(other, job)) continue;
        /* A database lock does not cover reserved keys, but it is not granted while one is locked. */
        const bool has_database = (other->held_all >> database & 1) != 0;
        const bool is_exempt = reserved_key(key) && has_database;
        const enum lock_mode held = other->uses_table ? LOCK_NONE
                                                      : job_lock_mode(other, database, key);
        const bool is_held = (has_database && !is_exempt) ||
                             lock_modes_conflict(held, other->has_waiter ? LOCK_EXCLUSIVE : mode);
        if (is_held) lock_queue_wound(job->priority, other);
        result |= is_held || ((other->wanted_all >> database & 1) != 0 &&
                              other->priority < job->priority && !is_exempt);
    }
    if (queue == NULL) return result;
    LIST_EACH(struct job_lock, lock, &queue->holders, in_queue) {
        if (!excludes_from_key(lock, job, mode)) continue;
        /* A prepared transaction waits for no lock, and commits about as soon as it could be aborted. */
        if (!lock->is_logged_read) lock_queue_wound(job->priority, lock->job);
        result = true;
    }
    return result;
}

bool lock_queue_request(struct job *job, uint32_t database, struct slice key, enum lock_mode mode)
{
    struct shard *shard = job->eval.shard;
    const uint64_t turn = shard->core->stats.turns_total;
    if (key.size == 0 || key.size > KEY_SIZE_MAX) return true;
    const enum lock_mode held = job_lock_mode(job, database, key);
    if (held >= mode) return true;
    if (job_is_aborted(job)) return false;

    struct lock_queue *queue = lock_queue_find(shard, database, key);
    struct job_lock *lock = find_waiter(queue, job);
    /* A writer in the queue would keep the readers out for as long as that coordinator is unavailable. */
    if (mode == LOCK_EXCLUSIVE && lock == NULL && shard->intents.is_stalled &&
        lock_queue_has_reader_in_doubt(shard, database, key))
        return wait_for_release(job, true);
    if (held != LOCK_NONE && queue != NULL) note_upgrade(queue);
    mode = predict_mode(job, queue, mode);

    const struct lock_request request = {
        .is_for_update = mode == LOCK_EXCLUSIVE, .job = job, .database = database, .key = key};
    const bool is_held = wound_holders(job, queue, database, key, mode);
    const bool is_queued = is_behind(queue, job, mode);
    const uint32_t holders = is_held || is_queued ? LOCK_BY_JOB : lock_check(shard, &request);
    if (holders != 0) {
        if (lock == NULL) distributed_note_conflict(shard, database, key);
        enqueue(job, database, key, mode)->free_turn = 0;
        return is_queued ? wait_in_queue(job)
                         : wait_for_release(job, (holders & LOCK_IN_DOUBT) != 0);
    }
    if (yields(job, mode)) return false;
    if (lock == NULL) return true;
    /* The key stays free for one iteration, in which the commands that do not queue can run. */
    if (lock->free_turn == 0) lock->free_turn = turn;
    if (lock->free_turn >= turn) {
        shard->core->more = true;
        return false;
    }
    job->in_doubt_ms = 0;
    if (!job->uses_table) leave(lock); /* The lock goes to job.held. */
    return true;
}

bool lock_queue_request_database(struct job *job, uint32_t database)
{
    struct shard *shard = job->eval.shard;
    const uint32_t bit = 1u << database;
    if ((job->held_all & bit) != 0) return true;
    const enum lock_mode mode = job_default_mode(job);
    struct job_lock *lock = enqueue(job, database, (struct slice){0}, mode);
    if (is_behind(lock->queue, job, mode)) return wait_in_queue(job);
    const uint32_t holders = lock_check(
        shard, &(struct lock_request){
                   .scope = LOCK_ANY_KEY, .is_for_update = !job->is_shared, .databases = bit});
    bool is_held = (holders & LOCK_BY_ROLL_FORWARD) != 0;
    job_make_scanned(job);
    job->wanted_all |= bit;
    for (uint32_t i = 0; i < shard->jobs.count; i++) {
        struct job *other = shard->jobs.list[i];
        if (!excludes(other, job)) continue;
        if ((other->held_some & bit) != 0) lock_queue_wound(job->priority, other);
        is_held |= (other->held_some & bit) != 0 ||
                   (((other->wanted_all | other->wanted_some) & bit) != 0 &&
                    other->priority < job->priority);
    }
    if (is_held || holders != 0) return wait_for_release(job, !is_held);
    if (yields(job, mode)) return false;
    leave(lock);
    job->in_doubt_ms = 0;
    job->held_all |= bit;
    job->held_some |= bit;
    return true;
}

/* A distributed job may be only the latest attempt of a command that has been waiting for a long time. */
static bool is_long(const struct job *holder, const struct job *job)
{
    if (holder->created_ms + DISTRIBUTED_LONG_WAIT_MS <= job->created_ms) return true;
    return job_is_distributed(holder) &&
           (holder->priority >> DISTRIBUTED_PRIORITY_SHIFT) + DISTRIBUTED_LONG_WAIT_MS <=
               distributed_clock_ms(job->eval.shard, 0);
}

/* Only commands that started earlier count, so a series of long jobs cannot starve this one. */
bool lock_queue_awaits_long_job(struct job *job, uint32_t databases)
{
    const struct jobs *jobs = &job->eval.shard->jobs;
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct job *other = jobs->list[i];
        if (job_conflicts(other, job) && other->priority < job->priority &&
            (other->held_some & databases & ~job->held_all) != 0 && is_long(other, job))
            return !wait_for_release(job, false);
    }
    return false;
}

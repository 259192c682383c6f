/* lock_claims.c - the conflict that a command has met, and the keys that it claims. See lock_waiter.h. */
#include "node/engine/jobs/job_inner.h"
#include "node/engine/locks/lock_waiter_inner.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"

/* Thousands of commands may wait, each with millions of keys. Beyond this, one claims only locked keys. */
#define CLAIMS_SIZE_MAX (64u * KIB)
#define OFFERED_KEYS_MAX (CLAIMS_SIZE_MAX / LOCK_OVERHEAD_SIZE)
/* A command may find another key locked in each attempt. After this many, it claims the whole database. */
#define OVERTAKEN_MAX 4u
/* A prepared transaction normally commits within this time, so wounding it earlier would only waste its work. */
#define COMMIT_MS 20u

static uint32_t databases_of(const struct lock_request *request)
{
    return request->scope == LOCK_ANY_KEY ? request->databases & ((1u << SPACE_DATABASES) - 1)
                                          : 1u << request->database;
}

/* ---- conflicts ------------------------------------------------------------------------------- */

static void list_held_keys(const struct job *job, struct buf *out)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (job->held[database] == NULL) continue;
        struct keydir_cursor cursor;
        const struct keydir_entry *entry = keydir_seek(job->held[database], (struct slice){0},
                                                       &cursor);
        for (; entry != NULL && out->size < LOCK_USED_SIZE_MAX; entry = keydir_next(&cursor)) {
            buf_u8(out, (uint8_t)database);
            buf_sized(out, keydir_entry_key(entry));
        }
    }
}

void lock_claims_note_conflict(const struct eval *eval, const struct lock_request *request,
                               uint32_t holders, struct lock_owner *blocker)
{
    if (distributed_is_promoted(&eval->session->head)) return;
    struct lock_conflict *conflict = &lock_waiter_of(eval)->conflict;
    conflict->key.size = conflict->used.size = 0;
    buf_append(&conflict->key, request->key.data, request->key.size);
    conflict->request = *request;
    conflict->request.key = buf_slice(&conflict->key);
    conflict->request.job = NULL;
    conflict->request.batch = NULL;
    CHECK(request->metadata == NULL);
    CHECK(request->scope != LOCK_RANGE);

    conflict->holders = holders;
    conflict->blocker = blocker;
    conflict->is_new = true;
    if (eval->shard->jobs.running != NULL)
        list_held_keys(eval->shard->jobs.running, &conflict->used);
}

/* ---- claims ---------------------------------------------------------------------------------- */

/* The empty @key stands for the database. */
static void claim(struct lock_waiter *waiter, uint32_t database, struct slice key,
                  enum lock_mode mode)
{
    if (lock_queue_claim(waiter->shard, &waiter->owner, &waiter->claims, database, key, mode))
        waiter->claims_size += LOCK_OVERHEAD_SIZE + key.size;
    if (reserved_key(key)) return;
    waiter->claimed_some |= 1u << database;
    if (mode == LOCK_EXCLUSIVE) waiter->claimed_exclusive |= 1u << database;
}

/* Unrelated commands share reserved keys, such as the counter of fencing tokens. */
static void offer(struct lock_waiter *waiter, uint32_t database, struct slice key,
                  enum lock_mode mode)
{
    if (waiter->claims_size < CLAIMS_SIZE_MAX && eval_key_can_exist(key) && !reserved_key(key))
        claim(waiter, database, key, mode);
}

static void offer_arguments(struct lock_waiter *waiter, const struct eval *eval, int64_t first,
                            int64_t last, int64_t step, enum lock_mode mode)
{
    for (int64_t i = 0; i < (int64_t)OFFERED_KEYS_MAX; i++) {
        const int64_t at = first + i * step;
        if (at > last || at >= eval->count) return;
        offer(waiter, eval->database, eval->args[at], mode);
    }
}

static void offer_declared(struct lock_waiter *waiter, const struct eval *eval, enum lock_mode mode)
{
    const struct command *command = eval->command;
    const int64_t last = command->key_last + (command->key_last < 0 ? (int64_t)eval->count : 0);
    if (command->key_first != 0)
        offer_arguments(waiter, eval, command->key_first, last, command->key_step, mode);

    const uint32_t at = command->kind == COMMAND_SCRIPT ? 2 : command->key_count_arg;
    const int64_t step = traits_has(command, TRAIT_COUNTED_PAIRS) ? 2 : 1;
    int64_t count = 0;
    if (at != 0 && at < eval->count && slice_int64(eval->args[at], &count) && count > 0 &&
        count < eval->count)
        offer_arguments(waiter, eval, at + 1, at + count * step, step, mode);
}

/* True if the conflict is with a transaction that began after the waiter. An intent or a roll forward has no age, so
 * it counts if the waiter has not been able to keep it out. */
static bool is_overtaken(const struct lock_waiter *waiter, bool is_claim_new)
{
    const struct lock_conflict *conflict = &waiter->conflict;
    if (waiter->state != WAITER_AWAKE) return false; /* It has met the same lock again. */
    if (conflict->blocker != NULL) return conflict->blocker->age > waiter->owner.age;
    return is_claim_new || conflict->key.size == 0;
}

/* A younger transaction may wait for a claim of @waiter, directly or through other shards. */
static void wound_younger(const struct lock_waiter *waiter)
{
    const struct lock_conflict *conflict = &waiter->conflict;
    const struct lock_request *request = &conflict->request;
    const struct jobs *jobs = &waiter->shard->jobs;
    if (conflict->blocker != NULL) {
        if (conflict->blocker->job != NULL)
            lock_queue_wound(waiter->owner.age, conflict->blocker->job);
        return;
    }
    if ((conflict->holders & LOCK_BY_INTENT) == 0 ||
        waiter->shard->core->now_ms - waiter->since_ms < COMMIT_MS)
        return;

    for (uint32_t i = 0; i < jobs->count; i++) {
        struct job *job = jobs->list[i];
        if (job->priority > waiter->owner.age && (job->held_some & databases_of(request)) != 0 &&
            (request->key.size == 0 || job_holds(job, request->database, request->key)))
            lock_queue_wound(waiter->owner.age, job);
    }
}

/* A scan or a flush that waits for a roll forward or for paused expiry normally runs as soon as that ends. */
static bool needs_databases(const struct lock_waiter *waiter)
{
    const struct lock_conflict *conflict = &waiter->conflict;
    if (waiter->overtaken_count > OVERTAKEN_MAX) return true;
    return conflict->key.size == 0 && conflict->holders != LOCK_BY_ROLL_FORWARD &&
           conflict->request.scope != LOCK_EXPIRED_KEYS;
}

void lock_claims_add(struct lock_waiter *waiter, const struct eval *eval)
{
    struct lock_conflict *conflict = &waiter->conflict;
    const struct lock_request *request = &conflict->request;
    const bool is_exclusive = request->access == LOCK_WRITE || request->is_for_update ||
                              (eval->command->flags & CMD_WRITE) != 0;
    const enum lock_mode mode = is_exclusive ? LOCK_EXCLUSIVE : LOCK_SHARED;
    const uint64_t size = waiter->claims_size;
    CHECK(waiter->owner.age != 0);

    if (request->key.size > 0) claim(waiter, request->database, request->key, mode);
    waiter->overtaken_count += is_overtaken(waiter, waiter->claims_size > size);
    for (uint32_t left = needs_databases(waiter) ? databases_of(request) : 0; left != 0;
         left &= left - 1)
        claim(waiter, (uint32_t)__builtin_ctz(left), slice_text(""), mode);

    if (size == 0) offer_declared(waiter, eval, mode);
    if (conflict->used.size > 0) {
        for (struct reader used = reader_of(buf_slice(&conflict->used)); used.at != used.end;) {
            const uint32_t database = reader_u8(&used);
            offer(waiter, database, reader_sized(&used), mode);
        }
    }
    buf_close(&conflict->used);
    if (waiter->claims != NULL) wound_younger(waiter);
}

void lock_claims_drop(struct lock_waiter *waiter)
{
    if (waiter->claims == NULL) return;
    lock_queue_drop_claims(waiter->shard, &waiter->claims);
    waiter->claims_size = 0;
    waiter->claimed_some = waiter->claimed_exclusive = 0;
    lock_waiter_release(waiter->shard, &waiter->owner);
}

struct lock_owner *lock_claims_find_older(const struct job *job, uint32_t database)
{
    const struct lock_waiters *waiters = job->eval.shard->jobs.waiters;
    if (waiters == NULL) return NULL;
    LIST_EACH(const struct lock_place, place, &waiters->all, link) {
        struct lock_waiter *waiter = place->waiter;
        const uint32_t claimed = job->is_shared ? waiter->claimed_exclusive : waiter->claimed_some;
        if (waiter->owner.age >= job->owner.age) break;
        if ((claimed >> database & 1) != 0) return &waiter->owner;
    }
    return NULL;
}

/* lock_manager.h - decides whether a key, a range or a database may be read or changed.
 *
 * lock_check() is the only function that knows all kinds of holders. Commands, expiry, eviction, garbage collection
 * and migration say what they want to do, and it determines who is in the way:
 *
 *                   read    expire                    write
 *   job             -       if it pauses expiry       yes      It can still be aborted (job.h).
 *   intent          yes     yes                       yes      The transaction may be acknowledged (intents.h).
 *   its read lock   -       yes                       yes      A read of a key that is due to expire waits too.
 *   roll forward    yes     yes                       yes      It is committed, and partly applied (roll_forward.h).
 *   merge           yes     yes                       yes      Only the elements of a collection (gc.h).
 *
 * Short commands take no locks. Jobs take them through job.h.
 *
 * All commands wait in the order of their age, which a restart keeps (lock_queue.h). One rule prevents deadlock: a
 * command with locks or claims waits only for older ones, or for ordinary jobs. An ordinary job that meets a lock
 * releases its own and restarts. Only one at a time may instead wait for other ordinary jobs, to lock a database. */
#ifndef KV_ENGINE_LOCKS_LOCK_MANAGER_H
#define KV_ENGINE_LOCKS_LOCK_MANAGER_H

#include "node/metadata/map/shard_map.h"
#include "storage/format/moment.h"

struct eval;
struct job;
struct metadata;
struct shard;

enum lock_access {
    LOCK_READ,
    /* A read that does not see the effects in flight. */
    LOCK_READ_APPLIED,
    /* A read by a job that shares its lock. Unlike other reads, it conflicts with the jobs that do not. */
    LOCK_READ_SHARED,
    /* The removal of an expired key or field. */
    LOCK_EXPIRE,
    LOCK_WRITE,
};

enum lock_scope {
    /* The key, and its elements if the request has metadata. */
    LOCK_KEY,
    /* Only the elements, for a caller that has checked the key. */
    LOCK_ELEMENTS,
    /* From the key up to the end. Only applied locks count. */
    LOCK_RANGE,
    /* The keys that have expired at the request's time. */
    LOCK_EXPIRED_KEYS,
    /* For LOCK_EXPIRE: the timestamp of the next entry, which any pause of expiry holds back. */
    LOCK_LOG_TIME,
    /* The keys of slots that are about to leave. The migration aborts jobs, so they do not count. */
    LOCK_SLOTS,
    /* Any key of the databases. Jobs do not count, because they detect a flush themselves. */
    LOCK_ANY_KEY,
    /* Keys that do not exist yet, which only a distributed transaction with a database lock holds. */
    LOCK_NEW_KEYS,
};

/* The bits of the result of lock_check(). */
enum {
    LOCK_BY_JOB = 1,
    LOCK_BY_INTENT = 2,
    LOCK_BY_ROLL_FORWARD = 4,
    LOCK_BY_MERGE = 8,
    /* No job accounts for the intent, so its coordinator may be unavailable. */
    LOCK_IN_DOUBT = 16,
};

/* Databases have their stored numbers here. Each scope reads only the fields that it needs. */
struct lock_request {
    enum lock_access access;
    enum lock_scope scope;
    /* A write may follow this read, so the read locks of intents count too. */
    bool is_for_update;
    /* A LOCK_WRITE that only reads for now, so the read locks of intents do not count. */
    bool is_for_read;
    /* The job that asks, whose own locks do not count. */
    const struct job *job;
    uint32_t database;
    /* For LOCK_ANY_KEY, a bit for each. */
    uint32_t databases;
    struct slice key;
    struct slice end;
    const struct metadata *metadata;
    /* For LOCK_EXPIRE of a key: its expiry, which a job may have paused. 0: jobs do not count. */
    uint64_t expiry_ms;
    struct moment time;
    /* Its database is named as clients do. */
    struct slot_range slots;
    /* For LOCK_ANY_KEY: if nonzero, only the intents up to this revision count. */
    uint64_t revision;
    /* If not NULL, it is raised to a batch in flight that releases the key. */
    uint64_t *batch;
};

/* Returns the holders that exclude @request; 0: it may proceed. */
uint32_t lock_check(struct shard *shard, const struct lock_request *request);

/* The same for the read of @key by the command @eval, whose reply then depends on a release that is in flight. */
uint32_t lock_check_read(struct eval *eval, struct slice key);
/* Returns that request. @is_for_update: the command may then write the key. */
struct lock_request lock_request_of(struct eval *eval, struct slice key, bool is_for_update);
/* lock_check() for a write of @key by @job, which may be NULL. */
uint32_t lock_check_write(struct shard *shard, const struct job *job, uint32_t database,
                          struct slice key);

/* A pause of expiry excludes even a job that shares the lock, so wound-wait applies as in the queues. Call before a
 * LOCK_EXPIRE @request without which the running job cannot continue. */
void lock_wound_for_expiry(struct shard *shard, const struct lock_request *request);
/* Rolls back the command @eval, which may run as a job, and makes it wait for the @holders that exclude @request. */
void lock_wait(const struct eval *eval, const struct lock_request *request, uint32_t holders);
/* The same for the result of lock_check_read(). */
void lock_wait_to_read(struct eval *eval, struct slice key, uint32_t holders);
/* The same if @holders include an intent. A job restarts inline. */
void lock_wait_for_intent(const struct eval *eval, const struct lock_request *request,
                          uint32_t holders);
/* The command @eval, which has no write set, changes @key. If that is locked, it is rolled back at its end. */
void lock_note_write(const struct eval *eval, uint32_t database, struct slice key);
/* True if the command @eval scans a database in which a roll forward has locked keys. It then waits. */
bool lock_blocks_scan(struct eval *eval);
/* The same for a command that flushes the stored @databases. */
bool lock_blocks_flush(struct eval *eval, uint32_t databases);

/* Verifies the invariants of all locks. Call between event loop iterations. */
void lock_manager_check(const struct shard *shard);

#endif

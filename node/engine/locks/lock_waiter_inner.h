/* lock_waiter_inner.h - the state of waiting commands (lock_waiter.h).
 *
 *   lock_claims.c     the conflict that a command has met, and the keys that it claims
 *   lock_waiter.c     parking and waking
 *   job_admission.c   the queues for job slots */
#ifndef KV_ENGINE_LOCKS_LOCK_WAITER_INNER_H
#define KV_ENGINE_LOCKS_LOCK_WAITER_INNER_H

#include "node/engine/jobs/job_admission.h"
#include "node/engine/locks/lock_inner.h"
#include "node/engine/locks/lock_waiter.h"

enum lock_waiter_state {
    WAITER_AWAKE,
    WAITER_BEHIND, /* For its blocker. */
    WAITER_INTENT,
    WAITER_ROLL_FORWARD,
    WAITER_ADMISSION,
};

/* A node of a list of waiters, oldest first. */
struct lock_place {
    struct list link;
    struct lock_waiter *waiter;
};

/* What the command's last attempt has met. */
struct lock_conflict {
    struct lock_request request; /* Its only pointer is to `key`. */
    struct buf key;
    uint32_t holders;
    bool is_new;                /* The command has yet to be parked for it. */
    struct lock_owner *blocker; /* Valid only while is_new; may be NULL. */
    struct buf used;            /* Other keys of the attempt: u8 database, sized key. */
};

struct lock_waiter {
    struct lock_owner owner; /* Its age is 0 until it first waits. */
    struct shard *shard;
    enum lock_waiter_state state;
    struct lock_owner *blocker; /* For WAITER_BEHIND. */
    enum job_pool pool;         /* For WAITER_ADMISSION. */
    struct lock_place in_all;
    struct lock_place in_wait; /* Among the followers of its blocker, or in lock_waiters.for_log. */
    struct lock_place in_pools[JOB_POOLS];
    struct lock_conflict conflict;

    struct job_lock *claims;
    uint64_t claims_size;
    /* A bit for each database in which it has a claim, and an exclusive one. Reserved keys do not count. */
    uint32_t claimed_some, claimed_exclusive;
    uint32_t overtaken_count; /* Conflicts that its claims have not prevented. */
    uint32_t absent_count;    /* Ticks since it last waited here or made progress. */
    uint64_t since_ms;
    /* A wait for a database is in doubt until the intents up to this revision are gone; 0: it is not. */
    uint64_t doubt_revision;
};

struct lock_waiters {
    struct list all;     /* Those that have an age. */
    struct list for_log; /* Those that wait for an intent or a roll forward. */
    struct list pools[JOB_POOLS];
    struct list parked; /* Their sessions. */
    struct list heads;  /* Distributed jobs that wait for any release, by job.in_heads. */
    uint32_t behind_count;
    bool has_resolution; /* Since the last lock_waiter_turn(). */
    uint64_t tick_ms;
};

/* ---- lock_waiter.c --------------------------------------------------------------------------- */

struct lock_waiters *lock_waiter_lists(struct shard *shard);
struct lock_waiter *lock_waiter_find(const struct session *session); /* NULL: none. */
struct lock_waiter *lock_waiter_of(const struct eval *eval);
/* Parks the command @eval in the queue of @pool. */
void lock_waiter_park_in_pool(struct eval *eval, enum job_pool pool);
void lock_waiter_wake(struct lock_waiter *waiter);
/* Wakes all that wait for the locks or claims of @owner. */
void lock_waiter_release(struct shard *shard, struct lock_owner *owner);

/* ---- lock_claims.c --------------------------------------------------------------------------- */

/* Records that @holders or @blocker keep the command @eval from @request. */
void lock_claims_note_conflict(const struct eval *eval, const struct lock_request *request,
                               uint32_t holders, struct lock_owner *blocker);
/* Claims the keys of that conflict and of @eval, and wounds the younger transactions in the way. */
void lock_claims_add(struct lock_waiter *waiter, const struct eval *eval);
void lock_claims_drop(struct lock_waiter *waiter);
/* Returns an older command whose claims keep @job from locking all of @database, or NULL. */
struct lock_owner *lock_claims_find_older(const struct job *job, uint32_t database);

#endif

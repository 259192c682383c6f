/* lock_inner.h - the lock table, and the tests for each kind of holder. Only the lock manager combines those tests
 * (lock_manager.h). */
#ifndef KV_ENGINE_LOCKS_LOCK_INNER_H
#define KV_ENGINE_LOCKS_LOCK_INNER_H

#include "node/engine/locks/lock_manager.h"
#include "node/engine/locks/lock_queue.h"
#include "storage/base/hashtable.h"

#define LOCK_OVERHEAD_SIZE 128u
#define LOCK_USED_SIZE_MAX (8u * KIB) /* No key is added to a longer list of keys to claim. */
/* A command gives up its other keys after waiting this long for an intent that has lost its coordinator. */
#define LOCK_IN_DOUBT_MS 50u

/* ---- lock_manager.c -------------------------------------------------------------------------- */

/* Returns a job that excludes @request, or NULL. */
struct lock_owner *lock_find_holder(const struct shard *shard, const struct lock_request *request);
/* The two cases of lock_wait(). The command waits for @blocker, or for the @holders if that is NULL. */
void lock_wait_in_job(struct job *job, const struct lock_request *request, uint32_t holders,
                      struct lock_owner *blocker);
void lock_wait_inline(const struct eval *eval, const struct lock_request *request, uint32_t holders,
                      struct lock_owner *blocker);

/* ---- lock_intents.c -------------------------------------------------------------------------- */

/* True if an intent has locked a key in the scope of @request. */
bool lock_intents_exclude(struct shard *shard, const struct lock_request *request);

/* ---- lock_queue.c ---------------------------------------------------------------------------- */

/* The empty key stands for the whole database. Its queue has no holders: those are found by job.held_all. */
struct lock_queue {
    struct hashtable_node link;
    struct list holders;
    struct list waiters; /* Oldest first. */
    /* Readers have gone on to write the key, so they get update locks until this many have not. */
    uint32_t update_count;
    uint8_t database;
    uint32_t key_size;
    uint8_t key[];
};

/* A job that waits for an upgrade has two: one among the holders, and one among the waiters. */
struct job_lock {
    struct list in_queue;
    struct job_lock *next; /* Of the same owner. */
    struct lock_owner *owner;
    struct job *job;          /* NULL: a claim, which is never granted. */
    struct lock_queue *queue; /* NULL: the job has left it. */
    enum lock_mode mode;
    bool is_granted;
    bool is_logged_read; /* The job's intent has a read lock on the key. */
};

/* NULL: no job holds @key in the table, or waits for it. */
struct lock_queue *lock_queue_find(const struct shard *shard, uint32_t database, struct slice key);
/* Returns a job whose lock on @key in the table excludes @own, which may be NULL, in @mode. NULL: none. */
struct job *lock_queue_find_conflict(const struct shard *shard, const struct job *own,
                                     uint32_t database, struct slice key, enum lock_mode mode);
/* Returns the waiter that is directly in front of the ordinary @job, which wants to lock @key. NULL: none. */
struct lock_owner *lock_queue_find_older(const struct job *job, uint32_t database,
                                         struct slice key);
/* Returns a waiter or holder that @job waits for, or NULL. */
const struct lock_owner *lock_queue_blocker(const struct job *job);
/* Adds a claim to the @claims of @owner. False if it had one for @key. */
bool lock_queue_claim(struct shard *shard, struct lock_owner *owner, struct job_lock **claims,
                      uint32_t database, struct slice key, enum lock_mode mode);
void lock_queue_drop_claims(struct shard *shard, struct job_lock **claims);
/* True if an intent that has no job shares the read lock of @key. */
bool lock_queue_has_reader_in_doubt(struct shard *shard, uint32_t database, struct slice key);

#endif

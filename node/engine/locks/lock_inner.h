/* lock_inner.h - the lock table, and the tests for each kind of holder. Only the lock manager combines those tests
 * (lock_manager.h). */
#ifndef KV_ENGINE_LOCKS_LOCK_INNER_H
#define KV_ENGINE_LOCKS_LOCK_INNER_H

#include "node/engine/locks/lock_manager.h"
#include "storage/base/hashtable.h"

/* ---- lock_intents.c -------------------------------------------------------------------------- */

/* True if an intent has locked a key in the scope of @request. */
bool lock_intents_exclude(struct shard *shard, const struct lock_request *request);

/* ---- lock_queue.c ---------------------------------------------------------------------------- */

/* The empty key stands for the whole database. Its queue has no holders: those are found by job.held_all. */
struct lock_queue {
    struct hashtable_node link;
    struct list holders;
    struct list waiters; /* Oldest first. */
    uint8_t database;
    uint32_t key_size;
    uint8_t key[];
};

struct job_lock {
    struct list in_queue;
    struct job_lock *next; /* Of the same job. */
    struct job *job;
    struct lock_queue *queue; /* NULL: the job has left it. */
    uint64_t free_turn; /* The iteration in which a waiter found the key free; 0: it has not. */
    bool is_granted;
};

/* NULL: no job holds @key in the table, or waits for it. */
struct lock_queue *lock_queue_find(const struct shard *shard, uint32_t database, struct slice key);
/* Sets job.has_waiter in each distributed job that has been granted @key and excludes @own, which may be NULL. True
 * if there is one. */
bool lock_queue_note_conflicts(const struct shard *shard, const struct job *own, uint32_t database,
                               struct slice key);

#endif

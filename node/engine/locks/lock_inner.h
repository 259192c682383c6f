/* lock_inner.h - the lock table, and the tests for each kind of holder. Only the lock manager combines those tests
 * (lock_manager.h). */
#ifndef KV_ENGINE_LOCKS_LOCK_INNER_H
#define KV_ENGINE_LOCKS_LOCK_INNER_H

#include "node/engine/locks/lock_manager.h"
#include "node/engine/locks/lock_queue.h"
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
    /* Readers have gone on to write the key, so they get update locks until this many have not. */
    uint32_t update_count;
    uint8_t database;
    uint32_t key_size;
    uint8_t key[];
};

/* A job that waits for an upgrade has two: one among the holders, and one among the waiters. */
struct job_lock {
    struct list in_queue;
    struct job_lock *next; /* Of the same job. */
    struct job *job;
    struct lock_queue *queue; /* NULL: the job has left it. */
    uint64_t free_turn; /* The iteration in which a waiter found the key free; 0: it has not. */
    enum lock_mode mode;
    bool is_granted;
    bool is_logged_read; /* The job's intent has a read lock on the key. */
    bool has_waiter;     /* A command that does not queue waits for it. */
};

/* NULL: no job holds @key in the table, or waits for it. */
struct lock_queue *lock_queue_find(const struct shard *shard, uint32_t database, struct slice key);
/* Sets has_waiter in each lock on @key that excludes @own, which may be NULL, in @mode. True if there is one. */
bool lock_queue_note_conflicts(const struct shard *shard, const struct job *own, uint32_t database,
                               struct slice key, enum lock_mode mode);
/* True if an intent that has no job shares the read lock of @key. */
bool lock_queue_has_reader_in_doubt(struct shard *shard, uint32_t database, struct slice key);

#endif

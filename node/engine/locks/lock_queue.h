/* lock_queue.h - the locks of distributed jobs, which wait for a lock instead of restarting (job.h).
 *
 * Each key has a queue in the order of age, and so has each database. Only the head of a queue checks whether the lock
 * is free. The others sleep, so passing a lock on costs the same for any number of waiters.
 *
 * Wound-wait prevents deadlock and starvation: a job aborts any younger holder, and waits for an older one. A restarted
 * command keeps its age. Ordinary jobs count as the oldest. */
#ifndef KV_ENGINE_LOCKS_LOCK_QUEUE_H
#define KV_ENGINE_LOCKS_LOCK_QUEUE_H

#include "storage/base/bytes.h"

struct job;

/* Queues for @key. True: call job_lock_key() now. False: pause, and then call again. */
bool lock_queue_request(struct job *job, uint32_t database, struct slice key);
void lock_queue_grant(struct job *job, uint32_t database, struct slice key);
bool lock_queue_holds(const struct job *job, uint32_t database, struct slice key);
/* Queues for all keys of @database. True: the job has the lock. */
bool lock_queue_request_database(struct job *job, uint32_t database);
/* True while a long job holds keys in the @databases: pause, and then call again. Unlike a place in the queue, this
 * wait delays nobody else. */
bool lock_queue_awaits_long_job(struct job *job, uint32_t databases);
/* Releases all locks of @job, and its places in queues. */
void lock_queue_release(struct job *job);

/* Appends the locked keys as u8 database, sized key. False if they are in job_locked_keys() instead. */
bool lock_queue_list(const struct job *job, struct buf *out);
/* Moves them there, where they can be freed incrementally. */
void lock_queue_spill(struct job *job);

/* Aborts @holder if it is younger than @priority. */
void lock_queue_wound(uint64_t priority, struct job *holder);

#endif

/* lock_waiter.h - how a command waits while it has no job: for a lock, or for admission (job_admission.h).
 *
 * A short command or an ordinary job that meets a lock is rolled back, and holds nothing. It gets an age, and claims
 * the keys that it is known to need: a claim is a place in the key's queue (lock_queue.h), which no younger job may
 * pass. Its session is parked until the job or the claim in its way is gone, and the command then runs again. The
 * claims last until it ends, so it needs no moment at which all its keys happen to be free.
 *
 * Short commands ignore claims. They hold no lock afterwards, and therefore delay nobody.
 *
 * A claim is given up early if it would spread another wait to its key: when the command blocks, meets an intent in
 * doubt, or has waited for anything else for a second. */
#ifndef KV_ENGINE_LOCKS_LOCK_WAITER_H
#define KV_ENGINE_LOCKS_LOCK_WAITER_H

#include "storage/base/bytes.h"

struct eval;
struct session;
struct shard;

/* Call after the outermost command @eval was rolled back because of lock_wait(). With distributed transactions, the
 * first function leaves the rest to ownership_end(), which applies the timeout and then calls the second. */
void lock_waiter_defer(struct eval *eval);
void lock_waiter_park(struct eval *eval);
/* A parked session also runs for other reasons. True if its blocker is still there: it is then parked again. */
bool lock_waiter_keeps_waiting(struct eval *eval);
/* The command of @session gives up its claims and places, but not its age. */
void lock_waiter_leave(struct session *session);
/* The same when the command ends. If its client has given up, that demotes other waiters. */
void lock_waiter_end(struct session *session);

/* At most one of these is true. Both are false for a distributed job, which waits by itself (lock_queue.h). */
bool lock_waiter_awaits_lock(const struct session *session);
bool lock_waiter_awaits_admission(const struct session *session);
/* The session in front of @session or its distributed job, which may be a participant's. NULL: it waits for no lock,
 * or for one without a session, such as an intent in doubt. */
const struct session *lock_waiter_blocker(const struct session *session);

/* True if any command waits, and so needs lock_waiter_tick() in time. */
bool lock_waiter_exists(const struct shard *shard);

/* Call when an intent may have been resolved. */
void lock_waiter_note_resolution(struct shard *shard);
/* Call before sessions run, if jobs.waiters is set. Wakes the commands whose intents are gone. True if a command may
 * still wait for a distributed transaction. */
bool lock_waiter_turn(struct shard *shard);
/* Call when a roll forward has ended. */
void lock_waiter_note_rolled_forward(struct shard *shard);
/* Dispatches all waiters, so that they notice a kill, a timeout or a moved slot. They keep their places. */
void lock_waiter_dispatch_all(struct shard *shard);
/* Does that periodically, and ends the claims of commands that have stopped waiting here. */
void lock_waiter_tick(struct shard *shard);
/* A client has given up after @limit_ms. Like departure_demote_others(), for the waiters. */
void lock_waiter_demote_all(struct shard *shard, uint64_t limit_ms);
/* Call when leadership ends, after all jobs were dropped. */
void lock_waiter_close_all(struct shard *shard);

#endif

/* lock_inner.h - the tests for each kind of holder. Only the lock manager combines them (lock_manager.h). */
#ifndef KV_ENGINE_LOCKS_LOCK_INNER_H
#define KV_ENGINE_LOCKS_LOCK_INNER_H

#include "node/engine/locks/lock_manager.h"

/* ---- lock_intents.c -------------------------------------------------------------------------- */

/* True if an intent has locked a key in the scope of @request. */
bool lock_intents_exclude(struct shard *shard, const struct lock_request *request);

/* ---- lock_queue.c ---------------------------------------------------------------------------- */

/* True if a distributed job that excludes @own, which may be NULL, has been granted @key. */
bool lock_queue_is_held(const struct shard *shard, const struct job *own, uint32_t database,
                        struct slice key);

#endif

/* ownership_guard.h - keeps commands within the slots that the shard owns (ownership.h).
 *
 * Keys at known positions are checked before a command runs, and every key again when it is looked up. If the first
 * key is not owned, the command belongs to another shard. If a later one is not, it becomes a distributed transaction
 * (distributed.h). In either case, and while a slot is paused or a key has an intent (intents.h), the outermost command
 * is rolled back. Scripts cannot catch that.
 *
 * Except for the last three, the functions require shard.ownership. */
#ifndef KV_ENGINE_SLOTS_OWNERSHIP_GUARD_H
#define KV_ENGINE_SLOTS_OWNERSHIP_GUARD_H

#include "node/engine/eval.h"

/* Call around each attempt at an outermost command, which runs only if the first returns true. The second rolls it back
 * to @mark and its reply to @begin if necessary, and then sets eval.waits or replies with an error. */
bool ownership_begin(struct eval *eval);
void ownership_end(struct eval *eval, const struct eval_mark *mark, uint64_t begin);

/* Call before a nested command runs. False: it must not, and eval.waits is set. */
bool ownership_admits(struct eval *part);
/* Call before @key is looked up. False: the command sees no key. Ends a task instead. */
bool ownership_admits_key(struct eval *eval, struct slice key);
/* The command returns if one of these is false. The second removes the stored @databases of other shards. */
bool ownership_admits_swap(struct eval *eval, uint32_t first, uint32_t second);
bool ownership_admits_flush(struct eval *eval, uint32_t *databases);
/* The command has hit a lock of a distributed transaction. @is_in_doubt: as LOCK_IN_DOUBT. */
void ownership_note_locked(const struct eval *eval, bool is_in_doubt);
/* The command needs a distributed transaction, whatever its keys are. It must return. */
void ownership_distribute(struct eval *eval);

/* For queries and feeds, which read this replica's state without being evaluated. False: the command belongs to another
 * shard (eval.waits), or an error was replied. */
bool ownership_require_key(struct eval *eval, struct slice key);
bool ownership_require_database(struct eval *eval);
/* Likewise, false while the keys from @range[0] to @range[1] have an intent. NULL: while older intents are left,
 * or an expired key has one. */
bool ownership_await_intents(struct eval *eval, const struct slice *range);

#endif

/* once_timed.h - KV.ONCE clients whose sequences are timestamps. A forgotten command is never executed again.
 *
 * The id of such a client starts with ONCE_TIMED_PREFIX. A sequence is the Unix time in microseconds, by the
 * client's clock, at which the command was first sent. The client's record lasts until `once-retention` after its
 * highest sequence, and older sequences are rejected. An accepted sequence without a record has therefore never been
 * executed, however late it arrives.
 *
 * This also allows evicting clients early when there are too many. One replicated number, the floor, is the highest
 * evicted sequence. Sequences at or below the floor are rejected.
 *
 * Both checks use the log's time and a wall clock offset that is stored with the floor. When the wall clock steps
 * back, all sequences accepted so far end up below the floor.
 *
 *   the floor's value   u8 form (1)   u64 sequence   u64 once-retention in milliseconds, at that time
 *                       i64 offset in milliseconds */
#ifndef KV_ENGINE_ONCE_TIMED_H
#define KV_ENGINE_ONCE_TIMED_H

#include "node/engine/eval.h"

#define ONCE_TIMED_PREFIX "timed:"

bool once_timed_is(struct slice id);
/* Checks whether a command whose @sequence has no record may be executed. False if a value must be fetched first
 * (eval.waits), or after an error reply that names an acceptable sequence. */
bool once_timed_admits(struct eval *eval, uint64_t sequence);
/* Returns the expiry of a client record whose highest sequence is @sequence, admitted in this command. */
uint64_t once_timed_expiry_ms(struct eval *eval, uint64_t sequence);
/* Call before recording another client. Evicts the oldest clients if space is low. */
void once_timed_evict(struct eval *eval);

struct slice once_timed_floor_key(void);
/* Leader: sets *@sequence to the highest one that the applied records may lack, or 0.
 * Errors as for store_poll_value(). */
enum err once_timed_export_floor(struct shard *shard, uint64_t *sequence);
/* Raises the floor to at least @sequence. False if a value must be fetched first, or after an error reply. */
bool once_timed_raise_floor(struct eval *eval, uint64_t sequence);

#endif

/* index_flushes.h - tells whether a database was flushed after one of its search indexes was created.
 *
 * Shard 0 has the definitions, but any shard may execute the flush, and a job deletes the keys one by one. So the flush
 * of a database with indexes stores a *mark* in the shard that executes or coordinates it. The mark is the position in
 * shard 0's log up to which that shard has the definitions. Before FT.CREATE, the router brings the highest mark to
 * shard 0 (node/sharding/router/router_scripts.h).
 *
 *   "index-flush:" u8 database   u64 cluster id as in the key "global", or 0 in shard 0   u64 log index
 *
 * Marks exist from WIRE_LEVEL_FINALIZE on. */
#ifndef KV_COMMANDS_INDEX_FLUSHES_H
#define KV_COMMANDS_INDEX_FLUSHES_H

#include "node/engine/eval.h"

/* Takes a u8 database and a u64 log index, to which shard 0 raises its mark. Replies with its own in the same form. */
#define INDEX_FLUSHES_COMMAND "\r\nft-flush"
#define INDEX_FLUSHES_SIZE 9u

/* Call for the flush @eval, which is not a part of a job. */
void index_flushes_note(struct eval *eval);
/* Call when @job commits. It has flushed the @databases, a bit for each name. Returns true if it stored a mark. */
bool index_flushes_note_job(struct eval *job, uint32_t databases);

/* Shard 0: false if FT.CREATE must wait (eval.waits), because its log entry would also have an earlier flush. */
bool index_flushes_settle(struct eval *eval);
/* Shard 0: true if the selected database was flushed after a definition in the log entry @index. */
bool index_flushes_follow(struct eval *eval, uint64_t index);

#endif

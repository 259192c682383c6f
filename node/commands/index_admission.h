/* index_admission.h - rejects an FT.ALTER or a SWAPDB whose search indexes would not fit without eviction.
 *
 * The command is deferred, without any lock, while each shard with its keys takes samples
 * (node/search/indexer_sample.h). It then runs again, and finds the verdict. The estimate reserves nothing, and doubts
 * favor the command, since the indexer enforces the limit too. A shard that is down, or whose leader runs release 0.5
 * or older, is assumed to be like the others. */
#ifndef KV_COMMANDS_INDEX_ADMISSION_H
#define KV_COMMANDS_INDEX_ADMISSION_H

#include "node/engine/eval.h"

/* These return false after an error reply, or with eval.waits. Call them before the command changes anything. */
bool index_admission_alter(struct eval *eval, struct slice key, struct slice definition);
/* For a swap of the databases @names within this shard. */
bool index_admission_swap(struct eval *eval, const uint8_t names[2]);
/* For one that copies the keys between shards. The transaction has emptied the @flushed databases, a bit for each. */
bool index_admission_swap_across(struct eval *eval, const uint8_t names[2], uint32_t flushed);

/* Leader: does a slice of the work for a @session with head.estimate. False: its command need not run yet. */
bool index_admission_advance(struct core *core, struct session *session);

#endif

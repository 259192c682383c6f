/* cmd_once.h - the records of KV.ONCE clients, as a slot migration needs them. */
#ifndef KV_TRANSACTIONS_CMD_ONCE_H
#define KV_TRANSACTIONS_CMD_ONCE_H

#include "node/engine/eval.h"

/* Merges another shard's record @value into the one at @key, so that no sequence of either is executed again.
 *   ERR_TOO_BIG  there is no room for the record
 *   ERR_CORRUPT  a record is malformed, or could not be read: eval.waits is set, or an error was replied */
enum err cmd_once_merge(struct eval *eval, struct slice key, struct slice value,
                        uint64_t expiry_ms);

#endif

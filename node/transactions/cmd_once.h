/* cmd_once.h - the records of KV.ONCE clients, as a slot migration and the planner need them. */
#ifndef KV_TRANSACTIONS_CMD_ONCE_H
#define KV_TRANSACTIONS_CMD_ONCE_H

#include "node/engine/eval.h"

/* The command within the KV.ONCE @eval. NULL if that or the id is invalid, or if no record would be kept. */
const struct command *cmd_once_recorded_command(const struct eval *eval);
/* Appends the client @id, qualified by the user of @session. A participant has no login, and is sent that form. */
void cmd_once_put_id(const struct session *session, struct slice id, struct buf *out);

/* Merges another shard's record @value into the one at @key, so that no sequence of either is executed again.
 *   ERR_TOO_BIG  there is no room for the record
 *   ERR_CORRUPT  a record is malformed, or could not be read: eval.waits is set, or an error was replied */
enum err cmd_once_merge(struct eval *eval, struct slice key, struct slice value,
                        uint64_t expiry_ms);

#endif

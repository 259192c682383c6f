/* txn_transfer.h - moves an open transaction from one session to another, when a handoff ends before its EXEC
 * (node/sharding/router/handoff.h). The bytes never leave the process. */
#ifndef KV_COMMANDS_MULTI_TXN_TRANSFER_H
#define KV_COMMANDS_MULTI_TXN_TRANSFER_H

#include "node/commands/multi/txn.h"

/* Appends the session's transaction, if one is open, and drops it. It must watch no keys, and must not be large. */
void txn_export(struct core *core, struct session *session, struct buf *out);
/* Opens the transaction that @bytes hold, if they are not empty. Adds no replies. */
void txn_import(struct core *core, struct session *session, struct slice bytes);

#endif

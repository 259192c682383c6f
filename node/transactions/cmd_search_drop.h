/* cmd_search_drop.h - FT.DROPINDEX, which runs in shard 0. With DD, it is one transaction that deletes the documents in
 * all shards, and the definition. */
#ifndef KV_TRANSACTIONS_CMD_SEARCH_DROP_H
#define KV_TRANSACTIONS_CMD_SEARCH_DROP_H

#include "storage/base/bytes.h"

struct eval;
struct session;

/* A part of that transaction: locks the definition, and has the job delete it. It replies only with an error. */
void cmd_search_drop_definition(struct eval *part);

/* Libraries compare the error for a missing index exactly, but kvctl 0.4 looks for "no such index" in it when it
 * repeats a drop. It does not name itself, and is recognized by its probe of all databases. True for such a client. */
bool cmd_search_drop_is_kvctl(const struct session *session);
/* Returns the form for @session of a @reply to FT.DROPINDEX that another session has produced. */
struct slice cmd_search_drop_adapt(const struct session *session, struct slice reply);

#endif

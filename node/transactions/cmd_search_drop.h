/* cmd_search_drop.h - FT.DROPINDEX, which runs in shard 0. With DD, it is one transaction that deletes the documents in
 * all shards, and the definition. */
#ifndef KV_TRANSACTIONS_CMD_SEARCH_DROP_H
#define KV_TRANSACTIONS_CMD_SEARCH_DROP_H

struct eval;

/* A part of that transaction: locks the definition, and has the job delete it. It replies only with an error. */
void cmd_search_drop_definition(struct eval *part);

#endif

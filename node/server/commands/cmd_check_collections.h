/* cmd_check_collections.h - KV.CHECK COLLECTIONS: scans a shard for corrupt collections (node/types/consistency.h). */
#ifndef KV_SERVER_COMMANDS_CMD_CHECK_COLLECTIONS_H
#define KV_SERVER_COMMANDS_CMD_CHECK_COLLECTIONS_H

struct eval;

/* args[2] is the cursor. */
void cmd_check_collections(struct eval *eval);

#endif

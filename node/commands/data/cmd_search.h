/* cmd_search.h - what one shard does for a search of a split database (node/transactions/planner/planner_search.c).
 *
 *   SEARCH_SHARD_READ  step  definition  user  statistics  the client's command...
 *   SEARCH_SHARD_DELETE  name
 *
 * The step is one byte, and the definition the u64 hash of the coordinator's. The user is the name of a
 * restricted user, for release 0.4; later ones get its rules with OPERATION_BEGIN. The reply is a bulk string, or null
 * if this shard does not have that definition yet. */
#ifndef KV_COMMANDS_DATA_CMD_SEARCH_H
#define KV_COMMANDS_DATA_CMD_SEARCH_H

#include "storage/base/bytes.h"

#define SEARCH_SHARD_READ "\r\nft-read"
#define SEARCH_SHARD_DELETE "\r\nft-delete"
#define SEARCH_SHARD_COMMAND_AT 5u

enum cmd_search_step {
    CMD_SEARCH_AWAIT = 'a',  /* Waits until the index is built. */
    CMD_SEARCH_COUNT = 'c',  /* Returns the statistics for scores. */
    CMD_SEARCH_SELECT = 's', /* Returns rows. */
    CMD_SEARCH_INFO = 'i',
};

struct eval;

/* True if a selector that allows the command has @need (enum user_need) for all keys that the index with the stored
 * @definition can cover. Even its counters would otherwise reveal values. False after an error reply. */
bool cmd_search_permits(struct eval *eval, struct slice definition, uint8_t need);
void cmd_search_shard_delete(struct eval *eval);

#endif

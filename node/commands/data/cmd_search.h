/* cmd_search.h - what one shard does for a search of a split database (node/transactions/planner/planner_search.c).
 *
 *   SEARCH_SHARD_READ  step  definition  user  statistics  the client's command...
 *   SEARCH_SHARD_DELETE  name
 *
 * The step is one byte, and the definition the u64 hash of the coordinator's. In a step with a query, the coordinator's
 * rules (node/search/search_rules.h) follow that hash. The user is the name of a restricted user, for release 0.4;
 * later ones get its ACL rules with OPERATION_BEGIN. The reply is a bulk string, or null if this shard does not have
 * that definition yet. */
#ifndef KV_COMMANDS_DATA_CMD_SEARCH_H
#define KV_COMMANDS_DATA_CMD_SEARCH_H

#include "storage/base/bytes.h"

#define SEARCH_SHARD_READ "\r\nft-read"
#define SEARCH_SHARD_DELETE "\r\nft-delete"
#define SEARCH_SHARD_COMMAND_AT 5u

enum cmd_search_step {
    /* Waits until the index is built, and returns the byte CMD_SEARCH_SELECT to announce that step. Release 0.4
     * returns an empty string, also for any step that it lacks. Release 0.6 may add SEARCH_EXPORT_STEP_FLAG. If it gets
     * search.field_count as a u32 instead of statistics, it returns CMD_SEARCH_AWAIT rather than wait. */
    CMD_SEARCH_AWAIT = 'a',
    CMD_SEARCH_COUNT = 'c', /* Returns the statistics for scores. */
    CMD_SEARCH_LEGACY_SELECT =
        's',                 /* Returns rows as release 0.4 does, which lacks the next two steps. */
    CMD_SEARCH_SELECT = 'r', /* Returns a result (node/search/search_result.h). */
    CMD_SEARCH_FETCH =
        'f', /* Gets a request (search_page.h or search_batch.h) instead of statistics. */
    CMD_SEARCH_INFO = 'i',
};

/* The other steps get only the name of the client's command and that of its index. */
static inline bool cmd_search_has_query(uint8_t step)
{
    return step == CMD_SEARCH_COUNT || step == CMD_SEARCH_LEGACY_SELECT ||
           step == CMD_SEARCH_SELECT || step == CMD_SEARCH_FETCH;
}

struct command;
struct eval;

/* True if a selector that allows the command has @need (enum user_need) for all keys that the index with the stored
 * @definition can cover. Even its counters would otherwise reveal values. False after an error reply. */
bool cmd_search_permits(struct eval *eval, struct slice definition, uint8_t need);
void cmd_search_shard_delete(struct eval *eval);

/* True for FT.CREATE, which needs the marks of all shards (node/commands/index_flushes.h). */
bool cmd_search_creates(const struct command *command);

#endif

/* redis_renames.h - the directive rename-command: the names by which clients and their scripts call commands.
 *
 * Inside the server, a command keeps its original name, as it does in ACL rules and statistics. Names are translated
 * where they enter: in a client's request (node/commands/renamed.h), and in redis.call(). The list of renames holds
 * pairs of an original and a new name, each with a zero byte. An empty new name disables the command. */
#ifndef KV_CONFIG_REDIS_RENAMES_H
#define KV_CONFIG_REDIS_RENAMES_H

#include "storage/base/bytes.h"

#define REDIS_RENAMES_UNKNOWN_TEXT "No such command in rename-command"
#define REDIS_RENAMES_TAKEN_TEXT "Target command name already exists"

struct redis_rename {
    struct slice original, name;
};

/* @from is the command's current name, and neither has a zero byte. Returns why that is invalid, or NULL. The caller
 * must also compare the complete list with the command table. */
const char *redis_renames_add(struct buf *list, struct slice from, struct slice to);
/* Takes the next pair from @rest. Returns false at the end. */
bool redis_renames_next(struct slice *rest, struct redis_rename *rename);
/* True if the command with this @original name has lost it. @name may be NULL, or gets the new one. */
bool redis_renames_has(struct slice list, struct slice original, struct slice *name);
/* Returns the original name of the command that a client calls by @name. That is @name itself, with the same data,
 * unless it is a new name, or one that is gone. For the latter, the result is the name of no command. */
struct slice redis_renames_resolve(struct slice list, struct slice name);
bool redis_renames_is_gone(struct slice resolved);

#endif

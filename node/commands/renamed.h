/* renamed.h - applies rename-command (node/config/redis_renames.h) to the requests of clients. */
#ifndef KV_COMMANDS_RENAMED_H
#define KV_COMMANDS_RENAMED_H

#include "storage/base/bytes.h"

struct command;

/* Returns true after appending to @request the same request with the original names, also of nested commands. That one
 * must run instead, and not be translated again. Otherwise sets *@command to NULL if its name is gone. */
bool renamed_translate(struct slice renames, const struct slice *args, uint32_t count,
                       const struct command **command, struct buf *request);
/* Like command_find(), for a name that a client has given. */
const struct command *renamed_find(struct slice renames, struct slice name);
bool renamed_is_disabled(struct slice renames, const struct command *command);

#endif

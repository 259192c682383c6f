/* cmd_config_fixed.h - the parameters of Redis that clients query, and that cannot change here. */
#ifndef KV_SERVER_COMMANDS_CMD_CONFIG_FIXED_H
#define KV_SERVER_COMMANDS_CMD_CONFIG_FIXED_H

#include "storage/base/bytes.h"

struct core;

/* A list holds names and values, each with a zero byte. */
void cmd_config_fixed_list(const struct core *core, struct buf *list);
/* Does nothing if @name is in the list, or is an option of FlashKV. */
void cmd_config_fixed_add(struct buf *list, const char *name, const char *value);
/* Iterates from the offset *@at, which starts at 0. Returns the name, or NULL at the end. */
const char *cmd_config_fixed_next(const struct buf *list, uint64_t *at, const char **value);
/* Returns the value, or NULL. */
const char *cmd_config_fixed_find(const struct buf *list, struct slice name);

#endif

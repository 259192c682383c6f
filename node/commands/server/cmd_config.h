/* cmd_config.h - options that change while the node runs. */
#ifndef KV_COMMANDS_SERVER_CMD_CONFIG_H
#define KV_COMMANDS_SERVER_CMD_CONFIG_H

struct config;
struct core;

/* The options that may change become those of @fresh. Most are looked at where they are needed; what is kept elsewhere,
 * too, changes there. */
void cmd_config_take(struct core *core, const struct config *fresh);

#endif

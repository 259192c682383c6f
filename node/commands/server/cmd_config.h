/* cmd_config.h - options that can change at runtime. */
#ifndef KV_COMMANDS_SERVER_CMD_CONFIG_H
#define KV_COMMANDS_SERVER_CMD_CONFIG_H

struct config;
struct core;

/* Copies the runtime-changeable options from @fresh. Most are read where they are used; cached copies are updated
 * too. */
void cmd_config_apply(struct core *core, const struct config *fresh);
/* CONFIG RESETSTAT for one core. */
void cmd_config_reset_stats(struct core *core);

#endif

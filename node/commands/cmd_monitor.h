/* cmd_monitor.h - MONITOR (node/monitoring/monitors.h). Monitors see executed commands, but no @admin commands and no
 * passwords. Call these functions only while core.monitors exists. */
#ifndef KV_COMMANDS_CMD_MONITOR_H
#define KV_COMMANDS_CMD_MONITOR_H

#include "node/monitoring/monitors.h"

struct command;

/* Call after an attempt to run the head command of @session; @is_over: it has finished. @command may be NULL. */
void cmd_monitor_note(struct core *core, struct session *session, const struct command *command,
                      const struct slice *args, uint32_t count, bool is_over);
/* Adds the line for a nested command to @lines. @session is NULL if a script called the command. */
void cmd_monitor_part(struct core *core, struct monitors_lines *lines,
                      const struct session *session, uint8_t database, const struct slice *args,
                      uint32_t count);

#endif

/* cmd_monitor.h - MONITOR, and which commands monitors see (node/monitoring/monitors.h): those that were carried out,
 * but none of @admin, and no password. Call these only while core.monitors is there. */
#ifndef KV_COMMANDS_SERVER_CMD_MONITOR_H
#define KV_COMMANDS_SERVER_CMD_MONITOR_H

#include "node/monitoring/monitors.h"

struct command;

/* The head command of @session was looked at: it @is_over, or goes on. @command may be NULL. */
void cmd_monitor_note(struct core *core, struct session *session, const struct command *command,
                      const struct slice *args, uint32_t count, bool is_over);
/* Adds the line of a command within another one to @lines. @session NULL: a script calls it. */
void cmd_monitor_part(struct core *core, struct monitors_lines *lines,
                      const struct session *session, uint8_t database, const struct slice *args,
                      uint32_t count);

#endif

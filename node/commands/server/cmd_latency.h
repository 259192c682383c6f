/* cmd_latency.h - the lines of INFO that speak of commands: how often, how long, which errors. */
#ifndef KV_COMMANDS_SERVER_CMD_LATENCY_H
#define KV_COMMANDS_SERVER_CMD_LATENCY_H

struct buf;
struct core;

void cmd_latency_commands(struct core *core, struct buf *out);
void cmd_latency_errors(struct core *core, struct buf *out);
void cmd_latency_percentiles(struct core *core, struct buf *out);

#endif

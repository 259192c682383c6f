/* cmd_latency.h - the INFO lines for command calls, errors and latency percentiles. */
#ifndef KV_METRICS_CMD_LATENCY_H
#define KV_METRICS_CMD_LATENCY_H

struct buf;
struct core;

void cmd_latency_commands(struct core *core, struct buf *out);
void cmd_latency_errors(struct core *core, struct buf *out);
void cmd_latency_percentiles(struct core *core, struct buf *out);

#endif

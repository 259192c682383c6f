/* workload.h - the busiest and slowest commands and the hottest and largest keys of the whole cluster, for
 * /overview/workload and KV.OVERVIEW WORKLOAD (docs/reference/http-api.md).
 *
 * Nothing is collected until a client requests it. For some seconds, that client's node sends a request to all other
 * nodes once per second, and each node passes it on to its replicas. The reports (workload_report.h) return the same
 * way. A message is a VITALS field of its own between nodes, and a REPORT_WORKLOAD within a node:
 *
 *   request   u8 0   u8 1 if keys are wanted
 *   report    u8 1   the report */
#ifndef KV_METRICS_WORKLOAD_H
#define KV_METRICS_WORKLOAD_H

#include "storage/base/json.h"

struct core;
struct user;
struct wire_frame;

/* Core 0: appends what has been collected so far, and keeps the collection running. Keys and arguments that @user may
 * not see are omitted. A NULL @user sees none. */
void workload_put(struct core *core, const struct user *user, enum json_form form, struct buf *out);
void workload_tick(struct core *core);
/* Returns false if @frame, a VITALS frame, is not for this module. */
bool workload_receive_peer(struct core *core, const struct wire_frame *frame);
/* Handles a message from this node's replica of @shard. */
void workload_receive_local(struct core *core, uint32_t shard, struct slice message);
void workload_close(struct core *core);

#endif

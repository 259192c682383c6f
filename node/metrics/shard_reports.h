/* shard_reports.h - sends the metrics and health of each shard to core 0, which serves INFO and the HTTP port.
 *
 * A message begins with a u8 kind. Entries of SLOWLOG and ACL LOG go to the node of their client. Each leader sends
 * every member its search indexes (node/monitoring/search_view.h), and kind 0:
 *
 *   1 u8 count   2 count u64 (enum shard_number)   then for each database in use: u8 database, u64 keys,
 *   u64 keys with an expiry, u64 bytes */
#ifndef KV_METRICS_SHARD_REPORTS_H
#define KV_METRICS_SHARD_REPORTS_H

#include "node/replication/bus/bus.h"

struct denial;
struct session;

/* Runs in every event loop iteration of a sharded cluster. It relies on the core's ticks and returns no deadline. */
uint64_t shard_reports_turn(struct core *core);
void shard_reports_receive(struct core *core, const struct bus_message *message);
/* Call when a core ends before its node. Sends the statistics that it has not reported yet. */
void shard_reports_finish(struct core *core);
void shard_reports_close(struct core *core);

/* These copy a log entry of a command that this core executed to core 0 of @node. */
void shard_reports_send_slow(struct core *core, uint64_t node, struct slice entry);

#endif

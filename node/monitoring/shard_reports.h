/* shard_reports.h - the metrics and health of the other shards, as core 0 reports them. */
#ifndef KV_MONITORING_SHARD_REPORTS_H
#define KV_MONITORING_SHARD_REPORTS_H

#include "node/bus/bus.h"
#include "storage/base/err.h"

/* Runs in every event loop iteration of a sharded cluster, before commands. Returns the next deadline. */
uint64_t shard_reports_turn(struct core *core);
void shard_reports_receive(struct core *core, const struct bus_message *message);
void shard_reports_close(struct core *core);

#endif

/* report.h - sends a BUS_REPORT to core 0 of a node, which keeps the logs and statistics of all its shards. */
#ifndef KV_REPLICATION_BUS_REPORT_H
#define KV_REPLICATION_BUS_REPORT_H

#include "storage/base/bytes.h"

struct core;
struct session;

/* The first byte of a report. */
enum report_kind {
    REPORT_NUMBERS,
    REPORT_HEALTH,
    REPORT_STATISTICS,
    REPORT_EVENT,
    REPORT_SLOW,
    REPORT_DENIAL,
    REPORT_WORKLOAD,
    REPORT_SEARCH
};

/* Returns the node that sent the commands of @session to this core, by its id in shard 0. */
uint64_t report_origin(const struct core *core, const struct session *session);
/* Returns the node whose Cluster port has the client of @session, likewise. */
uint64_t report_client_node(const struct core *core, const struct session *session);
/* Takes @body. */
void report_send(struct core *core, uint64_t node, struct buf *body);

#endif

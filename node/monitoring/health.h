/* health.h - detects gray failures by measurement, and routes around a sick node (docs/reference/health.md).
 *
 * Every replica probes its shard and its disk (health_probe.c). Core 0 times echoes to all nodes (health_echo.c),
 * probes the route to each shard (health_route.c), and sends each a command (health_command.h).
 * In each round, which takes a second, core 0 exchanges a summary with the other nodes (health_report.h) and judges
 * its own node (health_judge.h). The verdict decides readiness and findings, and makes the node transfer its
 * leaderships (health_transfer.c). None of this needs a leader or the log. */
#ifndef KV_MONITORING_HEALTH_H
#define KV_MONITORING_HEALTH_H

#include "node/monitoring/health_judge.h"
#include "storage/base/err.h"

struct bus_message;
struct core;
struct wire_frame;

/* Of the whole node. */
struct health_stats {
    uint64_t level; /* enum health_level */
    uint64_t read_us, cpu_wait_us;
    uint64_t failing_count; /* Shards whose probe fails. */
    uint64_t transfer_count;
};

/* router_node_of(), which is in a higher layer. */
typedef uint64_t health_router(const struct core *core, uint32_t shard);

void health_open(struct core *core);
void health_close(struct core *core);
void health_tick(struct core *core, health_router *router);
/* When the next round is due. Its tick must not wait for another event: a message from a throttled thread
 * would start the probes just when that thread runs. */
uint64_t health_deadline(const struct core *core);
/* Handles a HEALTH frame. On ERR_CORRUPT the caller closes the link. */
enum err health_receive(struct core *core, const struct wire_frame *frame);
void health_receive_local(struct core *core, const struct bus_message *message);
void health_receive_probe(struct core *core, const struct bus_message *message);
/* The event loop has worked for @us without a pause, or has waited that long for a CPU. */
void health_note_work(struct core *core, uint64_t us);
void health_note_cpu_wait(struct core *core, uint64_t us);
/* True once per round. The host then sends each I/O thread an echo, and notes the delay that load does not explain. */
bool health_take_io_probe(struct core *core);
void health_note_io_delay(struct core *core, uint64_t us);

/* In other cores than core 0, the rest describe a healthy node. */

struct health_verdict health_verdict(const struct core *core);
/* Returns why clients should use another node, or NULL. */
const char *health_unready_reason(const struct core *core);
/* True if shard 0 has been responding to other nodes, but not to this one. */
bool health_misses_shard_0(const struct core *core);
/* True if @node, which may be this one, should get no leadership. */
bool health_avoids(const struct core *core, uint64_t node);
/* Returns why @node transfers each leadership that it gets, in its own words, or NULL. */
const char *health_unfit_reason(const struct core *core, uint64_t node);
struct health_stats health_stats(const struct core *core);

#endif

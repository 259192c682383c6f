/* readiness.h - decides whether a node is ready, for /readyz and the metric of that name.
 *
 * A node is ready while it is not sick (health.h) and reaches a leader of shard 0, or else the leaders of enough other
 * shards. The exceptions are two phases after a start, which make a rolling restart that waits for readiness safe:
 *
 * - Its replicas of the other shards must join their quorums (shard_view_is_ready()).
 * - Its replicas must catch up and rebuild their search indexes (node/search/indexer.h). That applies only while it
 *   makes progress, and while another voter of the shard is on a node that has finished. That node is not waiting
 *   itself, so this rule never makes all nodes unready. */
#ifndef KV_MONITORING_READINESS_H
#define KV_MONITORING_READINESS_H

#include "node/monitoring/shard_view.h"
#include "raft/peer.h"

#define READINESS_REASON_SIZE SHARD_VIEW_HEALTH_SIZE

/* If the node is not ready, writes the cause to @reason. */
bool readiness_is_ready(const struct core *core, char reason[READINESS_REASON_SIZE]);
/* Returns true, and writes the cause to @reason, if the node waits for the rebuild of a search index. */
bool readiness_awaits_index(const struct core *core, char reason[READINESS_REASON_SIZE]);
/* Likewise if the node is sick, and others can take its clients. */
bool readiness_is_sick(const struct core *core, char reason[READINESS_REASON_SIZE]);

/* Returns what this core's replica reports about itself. */
enum peer_search readiness_search(const struct core *core);
/* Counts the replicas on this node that are in @state. */
uint32_t readiness_count(const struct core *core, enum peer_search state);
/* True if all replicas on this node have caught up and have their search indexes. */
bool readiness_is_complete(const struct core *core);
/* True if this replica has a leader and has caught up since its start, so that what it lacks does not exist. */
bool readiness_is_current(const struct core *core);
/* Ends the phases that are over. Call in each event loop iteration of core 0 in a sharded cluster. */
void readiness_turn(struct core *core);

#endif

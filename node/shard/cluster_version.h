/* cluster_version.h - the feature level (raft/wire.h) that all members support, and that the log may therefore use.
 *
 * A node reports its level in every frame. A feature is used once all members have its level. The leader logs that
 * fact, so that a member that is down does not lower the cluster version. A member that returns with an older
 * release does lower it, unless the others reject that member (`level_needed` in raft/peer.h). */
#ifndef KV_SHARD_CLUSTER_VERSION_H
#define KV_SHARD_CLUSTER_VERSION_H

#include <stdbool.h>
#include <stdint.h>

struct shard;

/* The level that all members once supported, according to the log. */
uint8_t cluster_version_logged(const struct shard *shard);
/* Leader: true if all members support @level. */
bool cluster_version_has(struct shard *shard, uint8_t level);
/* Like cluster_version_has(), but ignores @leaver, which is being removed and may be permanently down. */
bool cluster_version_has_without(struct shard *shard, uint8_t level, uint64_t leaver);
/* Leader, at the end of an event loop iteration: logs a level that cluster_version_has() has newly confirmed, in the
 * entry that depends on it. */
void cluster_version_turn(struct shard *shard);

#endif

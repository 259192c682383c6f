/* cluster_version.h - the feature level (raft/wire.h) that all members support, and that the log may therefore use.
 *
 * A node reports its level in every frame, and a feature is used once all members have its level. The leader logs two
 * levels:
 *
 * - The supported level is the lowest one that the members have last reported. It stands for members that have not
 *   connected since this node started, so a quorum can use any feature. It falls again if a member is downgraded.
 * - The cluster version is the highest level that was ever used. A member with an older release could not read the
 *   log, and is rejected (`level_needed` in raft/peer.h). This alone keeps the data safe.
 *
 * A member that has never reported is assumed to run the release of the others. */
#ifndef KV_ENGINE_CLUSTER_VERSION_H
#define KV_ENGINE_CLUSTER_VERSION_H

#include <stdbool.h>
#include <stdint.h>

struct shard;

/* The cluster version according to the applied log. */
uint8_t cluster_version_logged(const struct shard *shard);
/* The level of a member that has not connected since this node started. */
uint8_t cluster_version_assumed(const struct shard *shard);
/* Leader: true if all members support @level. The cluster version is then raised to it. */
bool cluster_version_has(struct shard *shard, uint8_t level);
/* Like cluster_version_has(), but ignores @leaver, which is being removed and may be permanently down. */
bool cluster_version_has_without(struct shard *shard, uint8_t level, uint64_t leaver);
/* After one of these has returned false: true if no member is known to lack @level, so that a retry may succeed. */
bool cluster_version_is_unknown(const struct shard *shard, uint8_t level);

/* These update the supported level. Call the first when this node becomes the leader, and the second periodically. */
void cluster_version_become_leader(struct shard *shard);
void cluster_version_tick(struct shard *shard);
/* Leader, at the end of an event loop iteration: logs the levels that have changed. A new cluster version is in the
 * entry that depends on it. */
void cluster_version_turn(struct shard *shard);

#endif

/* cluster_version.h - what all members understand (raft/wire.h), so that it may be put into the log.
 *
 * A node tells its level in every frame. What rests on a level is used once all members have it; that this was so is
 * logged then, so that a member that is down does not take it back. One that comes back with an older program does,
 * unless the others refuse it (`level_needed` in raft/peer.h). */
#ifndef KV_SHARD_CLUSTER_VERSION_H
#define KV_SHARD_CLUSTER_VERSION_H

#include <stdbool.h>
#include <stdint.h>

struct shard;

/* What all members understood once, as the log says. */
uint8_t cluster_version_logged(const struct shard *shard);
/* Leader: everybody understands what came with @level. */
bool cluster_version_has(struct shard *shard, uint8_t level);
/* Likewise, but for a member that is to go: it may be gone for good, and say nothing any more. */
bool cluster_version_has_without(struct shard *shard, uint8_t level, uint64_t leaver);
/* Leader, at the end of a turn: logs what cluster_version_has() has said for the first time, in the entry that rests on
 * it. */
void cluster_version_turn(struct shard *shard);

#endif

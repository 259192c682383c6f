/* config_shards.h - the fixed cost of each shard other than shard 0. */
#ifndef KV_CONFIG_CONFIG_SHARDS_H
#define KV_CONFIG_CONFIG_SHARDS_H

#include "node/config/config.h"

/* The segment size of such a shard: segment-size, or a quarter of it if that option has its default. A shard keeps four
 * segments on disk even when it is empty, and the hints of up to two in memory. */
uint64_t config_shard_segment_size(const struct config *config);
/* What a replica of such a shard takes without any data or load. */
uint64_t config_idle_replica_memory(const struct config *config);
/* The memory that the node sets aside for each of its replicas of those shards: that, and its hints. */
uint64_t config_replica_memory(const struct config *config);
/* The memory that the node sets aside for all of those shards. Every core gets the same result. */
uint64_t config_shards_memory(const struct config *config);
/* What config_usable_memory() would be without them. */
uint64_t config_unsharded_memory(const struct config *config);
/* The heartbeat interval of such a shard while it is idle. It is at least the option heartbeat. */
uint64_t config_shard_idle_heartbeat_ms(const struct config *config);

#endif

/* shard_store.h - where the shard map is stored: in reserved keys of shard 0, and in a file on every node.
 *
 * The keys themselves hold the encoded map, so reading it needs no disk I/O:
 *
 *   SHARD_STORE_KEY                                        value: u64 version, u64 cluster id
 *   SHARD_STORE_KEY, u8 number, up to 8 KiB of the map     empty value
 *
 * The file lets a node start its replicas and route commands without a quorum of shard 0. A restore or a forced
 * recovery writes only the file. Nodes ignore the logged map of the former cluster until the leader replaces it. */
#ifndef KV_METADATA_MAP_SHARD_STORE_H
#define KV_METADATA_MAP_SHARD_STORE_H

#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/map/shard_map.h"
#include "storage/format/reserved.h"

#define SHARD_STORE_FILE "shard-map"
#define SHARD_STORE_KEY RESERVED_PREFIX "shardmap"
#define SHARD_STORE_KEY_SIZE (sizeof SHARD_STORE_KEY - 1)
#define SHARD_STORE_CHUNK_SIZE (8u * KIB)

struct keydir;

bool shard_store_is_chunk(struct slice key);
/* Reads the map from the applied @keys of shard 0. Fails with ERR_NOT_FOUND, ERR_CORRUPT or ERR_NEWER. */
enum err shard_store_read_keys(const struct keydir *keys, struct shard_map *map);
/* The same for the file. Also returns disk errors. */
enum err shard_store_read_file(struct disk *disk, struct shard_map *map);
/* Replaces the file durably. */
enum err shard_store_write_file(struct disk *disk, const struct shard_map *map);

/* Offline: gives @map to the new cluster whose shard 0 has @identity. Ends the operation and drops unfinished shards.
 * The other shards keep their slots, but have no replicas until shard_store_adopt_shard(). */
void shard_store_adopt(struct shard_map *map, const struct identity *identity);
/* Offline: makes the members of @identity, matched by name, the replicas of @shard. */
void shard_store_adopt_shard(struct shard_map *map, uint32_t shard,
                             const struct identity *identity);

#endif

/* shard_map.h - the shards of a cluster, their replicas, and the shard that each hash slot is assigned to.
 *
 * Shard 0 replicates the map. For routing it is only a hint: each shard's own log decides which slots the shard owns
 * (node/shard/ownership.h). Nodes are identified by their id in shard 0. */
#ifndef KV_SETUP_SHARD_MAP_H
#define KV_SETUP_SHARD_MAP_H

#include "client/resp/slot.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/space.h"

#define SHARDS_MAX 64u /* Shard ids are below this. */
#define SHARD_NONE 0xFFu
#define SHARD_NODES_MAX (PEERS_MAX + 1u)

/* The slots from first to last, inclusive, of a database as clients name it. */
struct slot_range {
    uint8_t database;
    uint16_t first, last;
};

enum shard_state { SHARD_ABSENT, SHARD_CREATING, SHARD_ACTIVE, SHARD_REMOVING };

struct shard_entry {
    enum shard_state state;
    uint64_t generation; /* Distinguishes shards that have used the same id. */
    uint32_t replica_count;
    uint64_t replicas[SHARD_NODES_MAX]; /* Node ids. Shard 0 has a replica on every node. */
};

struct shard_migration {
    uint64_t id; /* Increases with every attempt; 0: none is running. */
    struct slot_range range;
    uint8_t source, target;
    bool is_split; /* The database is split during this migration. */
};

struct shard_map {
    uint64_t version;
    struct shard_entry shards[SHARDS_MAX];
    bool is_split[SPACE_DATABASES]; /* The keys of a command must share a slot. */
    uint8_t owners[SPACE_DATABASES][SLOT_COUNT];
    struct shard_migration migration;
};

void shard_map_encode(const struct shard_map *map, struct buf *out);
/* Fails with ERR_CORRUPT or ERR_NEWER. */
enum err shard_map_decode(struct slice bytes, struct shard_map *map);

#endif

/* shard_map.h - the shards of a cluster, their replicas, and the shard that each hash slot is assigned to.
 *
 * Shard 0 replicates the map. For routing it is only a hint: each shard's own log decides which slots the shard owns
 * (node/engine/slots/ownership.h). Nodes are identified by their id in shard 0. */
#ifndef KV_METADATA_MAP_SHARD_MAP_H
#define KV_METADATA_MAP_SHARD_MAP_H

#include "node/resp/slot_rules.h"
#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/format/space.h"

#define SHARDS_MAX 64u /* Shard ids are below this. */
#define SHARD_NONE 0xFFu
#define SHARD_NODES_MAX (PEERS_MAX + 1u)
#define SHARD_MAP_NODES_MAX (2u * SHARD_NODES_MAX)
#define SHARD_TEXT_SIZE 256u

/* The slots from first to last, inclusive, of a database as clients name it. */
struct slot_range {
    uint8_t database;
    uint16_t first, last;
};

enum shard_state { SHARD_ABSENT, SHARD_CREATING, SHARD_ACTIVE, SHARD_REMOVING };

enum shard_replica_state {
    SHARD_REPLICA_VOTER,
    SHARD_REPLICA_PENDING,  /* Waits until its node is up. */
    SHARD_REPLICA_FOUNDING, /* Bootstraps the shard. */
    SHARD_REPLICA_JOINING,
    SHARD_REPLICA_LEAVING, /* Stays in the map until the shard has committed its removal. */
};

struct shard_replica {
    enum shard_replica_state state;
    uint64_t id; /* The Raft id within the shard; never reused. 0 while pending. */
    /* Only this run of the node's process may create the directory, and only once. */
    uint64_t run_id;
    uint64_t replaces;  /* The node whose replica leaves when this one votes, or 0. */
    uint64_t successor; /* The node that gets a replica when this one has left, or 0. */
};

struct shard_entry {
    enum shard_state state;
    uint64_t generation; /* Distinguishes shards that have used the same id. */
    uint32_t replica_count;
    uint64_t replicas[SHARD_NODES_MAX]; /* Node ids. Shard 0 has a replica on every node. */
    struct shard_replica members[SHARD_NODES_MAX]; /* Indexed like replicas. */
    uint64_t cluster_id;                           /* Of the shard's Raft group. */
};

/* A member of shard 0, or a node that is expected to replace one. */
struct shard_node {
    uint64_t id;
    bool is_draining;
    char name[NAME_SIZE_MAX + 1];
    char zone[NAME_SIZE_MAX + 1];
    char address[ADDRESS_SIZE_MAX + 1]; /* Of the peer listener. */
};

enum shard_operation_kind {
    SHARD_OPERATION_ADD,
    SHARD_OPERATION_REMOVE,
    SHARD_OPERATION_MOVE,
    SHARD_OPERATION_SPLIT,
    SHARD_OPERATION_MERGE,
    SHARD_OPERATION_REBALANCE,
    SHARD_OPERATION_GROUP,
    SHARD_OPERATION_UNGROUP,
};

/* The goal of a KV.SHARD command. The controller derives each step from the goal and the rest of the map. */
struct shard_operation {
    uint64_t id; /* 0: there has been none. */
    enum shard_operation_kind kind;
    bool is_running;
    uint8_t shard, database;
    uint64_t targets;                /* SPLIT, GROUP, UNGROUP: a bit for each shard. */
    uint64_t nodes[SHARD_NODES_MAX]; /* ADD: replicas; REBALANCE: slot moves. Then zeros. */
    char error[SHARD_TEXT_SIZE];     /* If set, the operation rolls its step back and fails. */
    /* The database first gets these rules. If it is split, it is merged into `shard` for that. */
    bool has_rules;
    struct slot_rules rules;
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
    bool is_split[SPACE_DATABASES]; /* Its slots may have different owners. */
    uint8_t owners[SPACE_DATABASES][SLOT_COUNT];
    /* They change only while the database is whole, and its shard logs them when it is split. */
    struct slot_rules rules[SPACE_DATABASES];
    uint64_t rules_versions[SPACE_DATABASES]; /* Of the map that last changed them; 0: none has. */
    struct shard_migration migration;
    struct shard_operation operation; /* The running or the last one. */
    /* Of shard 0. A map from before a restore or forced recovery has another one. */
    uint64_t cluster_id;
    uint32_t node_count;
    struct shard_node nodes[SHARD_MAP_NODES_MAX];
};

void shard_map_encode(const struct shard_map *map, struct buf *out);
/* Fails with ERR_CORRUPT or ERR_NEWER. */
enum err shard_map_decode(struct slice bytes, struct shard_map *map);

/* Returns NULL for an unknown node. */
const struct shard_node *shard_map_node(const struct shard_map *map, uint64_t id);
/* Returns the index of the replica on @node, or replica_count if there is none. */
uint32_t shard_map_replica(const struct shard_entry *entry, uint64_t node);
/* True if a new replica is about to replace the one on @node. */
bool shard_map_is_replaced(const struct shard_entry *entry, uint64_t node);
/* Counts the replicas, other than of shard 0, that @node has or is the successor for. */
uint32_t shard_map_load(const struct shard_map *map, uint64_t node);
/* Returns the last slot of the run of slots with the same owner that starts at @first. */
uint32_t shard_map_run_end(const struct shard_map *map, uint32_t database, uint32_t first);

#endif

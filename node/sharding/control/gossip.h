/* gossip.h - the status that replicas and nodes report to each other, and its encoding.
 *
 * A replica reports to core 0 of its node when its status changes. Core 0 reports to all other nodes at once, and
 * repeats that every second as a heartbeat.
 *
 *   replica   u8 flags, u64 id, u64 cluster id, u64 term; a leader adds u64 promoted id, u64 removed id
 *   node      u64 run id, u64 map version, sized zone, sized step, u64 keys copied, u64 keys total,
 *             u8 count of replicas, each {u8 shard, replica},
 *             u8 count of the shards in its map, each {u8 shard, u64 cluster id};
 *             after release 0.3: u8 flags, u8 count of the other nodes that it reaches, each {u64 id}
 *
 * Later versions may append fields to a node's report. */
#ifndef KV_SHARDING_CONTROL_GOSSIP_H
#define KV_SHARDING_CONTROL_GOSSIP_H

#include "node/metadata/map/shard_map.h"

enum gossip_flag {
    GOSSIP_UP = 1, /* See shard_status_is_up(). */
    GOSSIP_LEADER = 2,
    GOSSIP_MISSING = 4,  /* The replica's directory is lost. */
    GOSSIP_YIELDED = 8,  /* An operator transferred its leadership, which began the current term. */
    GOSSIP_NO_ROOM = 16, /* The replica is stopped, because it has outgrown its node. */
    GOSSIP_CHOSEN = 32,  /* As GOSSIP_YIELDED, and the operator named the new leader. */
    GOSSIP_NOSPACE = 64, /* The replica's disk is full. Release 0.4 does not report this. */
    GOSSIP_SHOWS_8 = 128, /* cluster_version_shows_8(). Release 0.5 does not report this. */
};

enum gossip_node_flag { GOSSIP_HAS_AUTOPILOT = 1, GOSSIP_AUTOPILOT_OFF = 2 };

struct gossip_replica {
    uint64_t id; /* 0: the node reports no replica of this shard. */
    uint64_t cluster_id, term;
    /* A replica whose promotion, and one whose removal, is committed but not yet in the map; or 0. */
    uint64_t promoted_id, removed_id;
    uint8_t flags;
};

/* Of the running operation. */
struct gossip_progress {
    char step[SHARD_TEXT_SIZE];
    uint64_t copied_count, total_count;
};

struct gossip_node {
    uint64_t run_id; /* Random for each start of the process. */
    uint64_t map_version;
    char zone[NAME_SIZE_MAX + 1];
    struct gossip_progress progress; /* Only the leader of shard 0 reports any. */
    struct gossip_replica replicas[SHARDS_MAX];
    uint64_t cluster_ids[SHARDS_MAX]; /* Of the shards in its map; 0: absent or lost. */
    uint8_t flags;                    /* enum gossip_node_flag */
    uint8_t reached_count;
    uint64_t reached[SHARD_NODES_MAX];
};

bool gossip_reaches(const struct gossip_node *node, uint64_t id);
bool gossip_replica_equal(const struct gossip_replica *a, const struct gossip_replica *b);
void gossip_encode_replica(const struct gossip_replica *replica, struct buf *out);
struct gossip_replica gossip_decode_replica(struct reader *reader);
void gossip_encode_node(const struct gossip_node *node, struct buf *out);
bool gossip_decode_node(struct reader *reader, struct gossip_node *node);

#endif

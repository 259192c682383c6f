/* restore_node.h - builds the data directory for one node of a new cluster: shard 0, and its replicas of other shards.
 *
 * Nodes are restored independently, so the placement and all ids derive from the backup, the point and the member list.
 * Shard 0 is completed last: until then, the directory counts as an interrupted restore. */
#ifndef KV_KVCTL_BACKUP_RESTORE_NODE_H
#define KV_KVCTL_BACKUP_RESTORE_NODE_H

#include "client/kvctl/backup/source_set.h"
#include "node/metadata/bootstrap/identity.h"

struct restore_node {
    struct ctl_files *files;     /* The new data directory. */
    const struct config *config; /* See restore_begin(). */
    bool resumes_ttls;
    /* The results: the new node, and the point that shard 0 has reached. */
    struct identity *identity;
    uint64_t revision, wall_ms, state_hash;
    uint64_t shards, local_shards; /* A bit for each; 0: the cluster is not sharded. */
};

enum err restore_node_run(struct restore_node *node, struct source_set *set, char *message);

#endif

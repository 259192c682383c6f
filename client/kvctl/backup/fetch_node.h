/* fetch_node.h - chooses the node of a running cluster that serves KV.BACKUP, and connects to it.
 *
 * These functions, and those of fetch_snapshot.h and fetch_log.h, describe an error in @message (ERR_MESSAGE_SIZE):
 *   ERR_AGAIN       no answer; a retry may succeed      ERR_FOREIGN  another cluster, or another history
 *   FETCH_NODE_SHARDED  the cluster is sharded, and no shard is selected
 *   ERR_PERMISSION  the user may not read backups       others: this node cannot serve the request */
#ifndef KV_KVCTL_BACKUP_FETCH_NODE_H
#define KV_KVCTL_BACKUP_FETCH_NODE_H

#include "client/kvctl/ctl.h"
#include "node/metadata/map/cut.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"

#define FETCH_NODE_COUNT_MAX 64u
#define FETCH_NODE_CUT_MS 20000 /* Outlasts a leader election. */
#define FETCH_NODE_SHARDED ERR_IN_USE

/* Initialize ctl, and optionally wanted and cluster_id. */
struct fetch_node {
    struct ctl *ctl;     /* Connected; keeps. */
    const char *wanted;  /* The option --node, or NULL. */
    uint64_t cluster_id; /* 0: the first reply sets it. */
    bool prefers_leader; /* List the leader first. */
    bool is_sharded;
    uint8_t shard;
    char shard_text[4];
    struct {
        char name[NAME_SIZE_MAX + 1];
        char client[ADDRESS_SIZE_MAX + 1];
    } candidates[FETCH_NODE_COUNT_MAX];
    uint32_t count;
    uint32_t current;
    struct kv *kv; /* To the current candidate, or NULL. */
};

void fetch_node_select_shard(struct fetch_node *node, const struct cut_shard *shard);
/* Lists the reachable nodes: healthy followers, the leader, then the others. ERR_NOT_FOUND: there is none. */
enum err fetch_node_list(struct fetch_node *node, char *message);
const char *fetch_node_name(const struct fetch_node *node);
/* Moves to the next candidate, or from the last to the first. */
void fetch_node_next(struct fetch_node *node);
void fetch_node_disconnect(struct fetch_node *node);

/* Connects to the current candidate if necessary, and sets the timeout of its calls. */
enum err fetch_node_connect(struct fetch_node *node, int64_t timeout_ms, char *message);
/* Appends "SHARD id" to the @count @args of KV.BACKUP if the cluster is sharded. Returns the new count. */
size_t fetch_node_add_shard(const struct fetch_node *node, struct kv_bytes *args, size_t count);
/* Translates the failure of a call on node->kv. */
enum err fetch_node_error(const struct fetch_node *node, enum kv_err err, char *message);
/* Reads a field of 16 hexadecimal digits. */
bool fetch_node_hex_field(const struct kv_reply *reply, const char *name, uint64_t *number);
enum err fetch_node_check_cluster(struct fetch_node *node, const struct kv_reply *reply,
                                  char *message);

/* Requests from the leader an index that covers all acknowledged writes. */
enum err fetch_node_leader_index(const struct fetch_node *node, int64_t timeout_ms, uint64_t *index,
                                 char *message);
/* Takes a cut of a sharded cluster. Retries for @patience_ms. */
enum err fetch_node_cut(struct ctl *ctl, int64_t patience_ms, struct cut *cut, char *message);
/* Sends KV.BACKUPDONE with @kind, SAVE or STREAM. It only feeds monitoring, so errors are ignored. */
void fetch_node_report(struct ctl *ctl, const char *kind, uint64_t index);

#endif

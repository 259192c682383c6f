/* kv_cluster.h - libkvclient: cluster membership and node status. client/kv.h includes this header. The handle owns the
 * results of these calls, as in kv.h. */
#ifndef KV_CLIENT_KV_CLUSTER_H
#define KV_CLIENT_KV_CLUSTER_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

struct kv_node {
    const char *name;
    const char *id;     /* 16 hexadecimal digits */
    const char *peer;   /* address for other nodes */
    const char *client; /* address for clients */
    /* From kv_members(): "voter" or "learner". From kv_status(): "leader", "follower", "candidate", "learner",
     * "down" or "unknown". */
    const char *role;
    /* Only kv_status() sets the remaining fields. For a node that is down, all but health are zero or empty. */
    uint64_t term;
    uint64_t committed; /* commit index known to this node */
    uint64_t applied;   /* last log index that this node has applied */
    /* Entries that the leader had committed and that this node had not applied 150 ms later. */
    uint64_t lag;
    uint64_t keys;       /* number of keys */
    uint64_t disk_bytes; /* size of the data directory */
    const char *version;
    const char *health; /* "ok", or a description of the problem */
};

struct kv_cluster {
    const char *cluster; /* cluster token; only kv_status() sets it */
    const char *leader;  /* name; empty if there is no leader */
    const struct kv_node *nodes;
    size_t node_count;
};

/* Queries the status of every node. Each gets at least 50 ms, even beyond the deadline. A node that does not reply
 * has the role "down". A node that is running but rejects the connection (authentication, TLS, too many clients) has
 * the role that the other nodes report, or "unknown" if they are not connected to it. Its version is empty, its
 * numbers are zero, and its health is the error. */
KV_API enum kv_err kv_status(struct kv *kv, struct kv_cluster *cluster);
/* After kv_status(), returns warning number @at (from 0) of cluster->nodes[@node], or NULL after the last one. A
 * certificate that expires soon is one such warning. The result of kv_status() stays valid. */
KV_API const char *kv_status_warning(const struct kv *kv, size_t node, size_t at);
/* Lists the members known to the connected node. */
KV_API enum kv_err kv_members(struct kv *kv, struct kv_cluster *cluster);
/* Returns the name and client address of the leader, or KV_ERR_NOT_FOUND if there is no leader. */
KV_API enum kv_err kv_leader(struct kv *kv, const char **name, const char **client);
/* Starts a transfer of leadership to the member @name. KV_OK means only that the leader has accepted the request;
 * poll kv_leader() for the outcome. KV_ERR_FAILED: there is no such member, or it is a learner. */
KV_API enum kv_err kv_leader_transfer(struct kv *kv, const char *name);

#ifdef __cplusplus
}
#endif

#endif

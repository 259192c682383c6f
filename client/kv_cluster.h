/* kv_cluster.h - libkvclient: the nodes of the cluster and how they are. client/kv.h includes it. What these calls give
 * belongs to the handle, as with those of kv.h. */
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
    const char *
        role; /* of a member: "voter" or "learner"; of a status: "leader", "follower", "learner", "down" */
    /* Of a status only; zero or empty for a node that is down. */
    uint64_t term;
    uint64_t committed; /* log index up to which the cluster has agreed, as this node knows it */
    uint64_t applied;   /* log index up to which this node's state is */
    uint64_t
        lag; /* entries that the leader had committed and this node had not applied 150 ms later */
    uint64_t keys;       /* count */
    uint64_t disk_bytes; /* bytes of the data directory */
    const char *version;
    const char *health; /* "ok", or what is wrong */
};

struct kv_cluster {
    const char *cluster; /* its token */
    const char *leader;  /* name; empty when there is none */
    const struct kv_node *nodes;
    size_t node_count;
};

/* Asks every node for its status; those that do not answer are "down". A node that runs but rejects the connection
 * (authentication, TLS, too many clients) has the role that the others know, or "unknown" if they are not connected to
 * it. Its version is empty, its numbers are zero, and its health is the error. */
KV_API enum kv_err kv_status(struct kv *kv, struct kv_cluster *cluster);
/* After kv_status(): warning @at (from 0) of cluster->nodes[@node], such as of a certificate that ends soon; NULL
 * behind the last one. What kv_status() gave stays valid. */
KV_API const char *kv_status_warning(const struct kv *kv, size_t node, size_t at);
/* The members as the node knows them that the handle talks to. */
KV_API enum kv_err kv_members(struct kv *kv, struct kv_cluster *cluster);
/* Name and client address of the leader; KV_ERR_NOT_FOUND when there is none. */
KV_API enum kv_err kv_leader(struct kv *kv, const char **name, const char **client);
/* Hands the leadership over to the member @name. */
KV_API enum kv_err kv_leader_transfer(struct kv *kv, const char *name);

#ifdef __cplusplus
}
#endif

#endif

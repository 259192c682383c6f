/* host_shards.h - starts, stops and deletes the replicas other than shard 0. All functions run on the main thread.
 *
 * Each shard has at most one thread, which either runs its core or deletes its directory. */
#ifndef KV_SERVER_HOST_HOST_SHARDS_H
#define KV_SERVER_HOST_HOST_SHARDS_H

#include "node/server/host/host_shard.h"

struct host_shards_slot {
    uint8_t id;
    const char *data;         /* The node's data directory. */
    struct host_shard *shard; /* NULL: the thread deletes the directory. */
    uv_thread_t thread;
    bool is_delete_pending; /* The directory is deleted once the core has ended. */
    bool is_deleted;        /* The result of the thread. */
    _Atomic bool is_done;   /* The thread can be joined. */
};

struct host_shards {
    struct host_core *first; /* Core 0. */
    uint64_t folders;        /* A bit for each shard that has a directory. */
    uint64_t threads;        /* A bit for each slot that has a thread. */
    uint64_t certs_count;    /* The host_certs.taken_count that the shards know. */
    bool is_starting;        /* Shards were started since the last tick, and wait for it to load. */
    bool is_stopping;
    struct host_shards_slot slots[SHARDS_MAX];
};

/* Call when the disk of @first (keeps) is open. Returns disk errors, with @message. */
enum err host_shards_open(struct host_shards *shards, struct host_core *first, char *message);
/* These implement shard_start, shard_delete, shard_stop and shard_state of struct net. A shard that is
 * NET_SHARD_RUNNING is not started again, and nothing is started once the node stops. */
void host_shards_start(struct host_shards *shards, const struct net_shard *replica);
void host_shards_delete(struct host_shards *shards, uint8_t id);
void host_shards_stop_one(struct host_shards *shards, uint8_t id);
enum net_shard_state host_shards_state(const struct host_shards *shards, uint8_t id);
/* Call regularly, and at once if is_starting. Joins the threads that have ended, and passes on new certificates. */
void host_shards_tick(struct host_shards *shards);
/* The node begins to stop: every shard transfers its leadership and keeps serving. */
void host_shards_hand_over(struct host_shards *shards);
/* Core 0 has drained the clients: every shard stops. May be called repeatedly. */
void host_shards_stop(struct host_shards *shards);
/* Stops all shards and waits for them. Returns false if a thread is still loading an index, resolving a name or
 * deleting files. The process must then end with _exit(). */
bool host_shards_close(struct host_shards *shards);

#endif

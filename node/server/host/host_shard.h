/* host_shard.h - the core of one replica other than shard 0, from its start to its end on its own thread.
 *
 * It has no listeners. The main thread passes it peer connections and certificates through its mailbox. A core that
 * lacks memory, threads or descriptors ends alone (node/engine/memory/ceiling.h). After any other failure, the process
 * exits with the core's exit code, as for core 0. */
#ifndef KV_SERVER_HOST_HOST_SHARD_H
#define KV_SERVER_HOST_HOST_SHARD_H

#include "node/server/host/host_core.h"

struct host_shard {
    struct host_core host; /* Must be the first field. */
    struct config config;
    const char *data; /* The node's data directory. */
    struct net_shard replica;
    struct host_shrinkage shrinkage;
    struct buf setup;          /* Owns replica.setup. */
    _Atomic bool is_serving;   /* The core has started and not stopped yet. */
    _Atomic bool is_cancelled; /* Set by the main thread: the core need not start any more. */
};

/* Runs on the main thread, whose core is @first. Gives the shard, with its mailbox open; NULL: no descriptors. */
struct host_shard *host_shard_create(const struct host_core *first,
                                     const struct net_shard *replica);
/* Runs the core on the calling thread until it stops, and closes everything. Afterwards, call mem_free(). */
void host_shard_run(struct host_shard *shard);
/* Closes a shard instead of running it. Afterwards, call mem_free(). */
void host_shard_close(struct host_shard *shard);

#endif

/* sim_host.h - runs the cores of the shards other than shard 0, as node/server/host/ does with threads.
 *
 * Each core is a struct sim_node with its own disk, events and peer connections. The cores of a node share its clocks,
 * and they crash together. */
#ifndef KV_TESTS_SIM_SIM_HOST_H
#define KV_TESTS_SIM_SIM_HOST_H

#include "node/engine/memory/ceiling.h"
#include "node/runtime/net.h"
#include "storage/base/bytes.h"

struct sim;
struct sim_node;

struct sim_host {
    bool has_directory;
    bool own_has_directory, copy_has_directory; /* The same for sim_node.own_disk and .copy. */
    bool is_running;                            /* Includes starting and being deleted. */
    bool is_deleting;
    bool is_stopping;     /* core_stop() was called. */
    uint32_t lost_types;  /* For scenarios: a bit for each enum bus_type that does not arrive. */
    uint32_t held_types;  /* Likewise for those that wait in `held`. */
    uint64_t held_router; /* Not 0: only the messages from core 0 of this node wait. */
    struct buf held;
    uint64_t node_id;
    struct sim_handoff *handoffs;
    struct ceiling *ceiling; /* Owned by core 0. */
    struct buf setup;
    struct buf inbox; /* From the other cores of the node. */
};

/* Sets the functions of @net that concern shards. */
void sim_host_bind(struct sim_node *node, struct net *net);
/* Starts or deletes @node, as core 0 has requested. */
void sim_host_step(struct sim *sim, struct sim_node *node);
/* Call it before each event loop iteration. Passes its inbox to @node, and continues a shutdown. */
void sim_host_turn(struct sim *sim, struct sim_node *node);
/* Begins the graceful shutdown of all cores of a node. */
void sim_host_stop(struct sim *sim, uint32_t number);
/* Call it when the thread of @node has ended, or will not start. */
void sim_host_ended(struct sim *sim, struct sim_node *node);
/* Deletes the shard directories of a node that is down. */
void sim_host_wipe(struct sim *sim, uint32_t number);
void sim_host_close(struct sim_host *host);

/* Ends the effect of held_types. The core finds the messages in its next iteration. */
void sim_host_deliver_held(struct sim_host *host);

#endif

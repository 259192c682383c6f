/* bus.h - the cluster bus: messages between the cores of a cluster.
 *
 * The host carries messages between the cores of one node. Those for other nodes pass through core 0 and travel on
 * the peer connections of shard 0, of which every node is a member. Messages from one core to another arrive in
 * order. They are lost if a connection breaks or the receiver is not running.
 *
 *   0 u8 type   1 u8 source shard   2 u8 destination shard   3 u64 source node   11 u64 destination node   19 body */
#ifndef KV_REPLICATION_BUS_BUS_H
#define KV_REPLICATION_BUS_BUS_H

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define BUS_BODY_SIZE_MAX (256u * KIB) /* Applies only between nodes. */

struct core;

/* A core: the replica of a shard on a node. */
struct bus_address {
    uint64_t node; /* The node's id in shard 0. */
    uint8_t shard;
};

/* The module that receives the message. BUS_UNREACHABLE appears to come from the unreachable core. Its body is the
 * start of a BUS_CHANNEL message that was not delivered, or empty if a connection with that node broke. */
enum bus_type {
    BUS_UNREACHABLE = 1,
    BUS_CHANNEL,
    BUS_CONTROL,
    BUS_GLOBAL,
    BUS_REPORT,
    BUS_PUBSUB,
    BUS_RECALL,
    BUS_TWOPC,
    BUS_TOPOLOGY,
    BUS_HISTORY,
    BUS_POISON = 15,
    BUS_HEALTH = 16,
    BUS_PROBE = 17,
    BUS_NODE_CALL = 18
};

struct bus_message {
    enum bus_type type;
    struct bus_address from, to;
    struct slice body; /* Borrowed. */
};

struct bus_address bus_self(const struct core *core);
/* The replica of this core's shard on @node, or NULL. Outside shard 0, only voters count. */
struct peer *bus_peer_on(struct core *core, uint64_t node);
/* Queues a copy of @body, which is sent at the end of the event loop iteration. @to may be this core. */
void bus_send(struct core *core, struct bus_address to, enum bus_type type, struct slice body);

/* BUS_TWOPC messages may bypass core 0 on both nodes: the replica of the sender's shard on the other node relays them.
 * True if @node has such a replica, and its connection is live and not congested. */
bool bus_has_direct_route(struct core *core, uint64_t node);
/* Returns false if nothing was queued. These messages stay in order, but may overtake those of bus_send(). */
bool bus_send_direct(struct core *core, struct bus_address to, struct slice body);

/* ---- for the event loop ---- */

/* Delivers or relays the messages of another local core, each preceded by its u32 size. */
void bus_receive_local(struct core *core, struct slice bytes);
/* Delivers or relays the body of a WIRE_BUS frame from @node. Returns false if it is malformed. */
bool bus_receive_peer(struct core *core, uint64_t node, struct slice bytes);
/* Core 0: reports to all local cores that messages to or from @node may have been lost. */
void bus_peer_lost(struct core *core, uint64_t node);
/* Returns the messages delivered since the last call, for bus_next(). They are valid until the next call. */
struct reader bus_take(struct core *core);
bool bus_next(struct reader *messages, struct bus_message *message);
/* Reports to the sender that @message was not delivered. */
void bus_reject(struct core *core, const struct bus_message *message);
void bus_flush(struct core *core);
void bus_close(struct core *core);

#endif

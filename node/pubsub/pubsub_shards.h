/* pubsub_shards.h - carries what other shards publish to core 0, which has all subscribers.
 *
 * A script's messages go to core 0 of the same node, with flow control. For keyspace notifications, each node with
 * subscribers requests the events of one replica of each shard. The first byte of a BUS_PUBSUB message is its kind:
 *
 *   1 MESSAGE    u8 1 for SPUBLISH, sized channel, sized text
 *   2 ACK        u64 bytes of messages delivered since the last ACK
 *   3 SUBSCRIBE  u32 event classes (0: none), valid for a few seconds
 *   4 EVENTS     {u32 class (bit 31: the sender wrote the entry), u8 database, sized event name, sized key}...
 *   5 BARRIER    u32 outbox.taken_count: confirm the messages so far
 *   6 CONFIRMED  u32 the same number: all nodes have them
 *
 * pubsub_order.h describes the barrier, and pubsub_mirror.h the other kinds. */
#ifndef KV_PUBSUB_PUBSUB_SHARDS_H
#define KV_PUBSUB_PUBSUB_SHARDS_H

#include "node/replication/bus/bus.h"

struct pubsub_message;

struct pubsub_event {
    uint32_t class; /* enum config_event */
    uint8_t database;
    /* This node led the shard when the change was made, so the key was in its share (slot_share.h). The current
     * share would not do, because nodes learn of a new leader at different positions in the log. */
    bool is_own;
    struct slice name, key;
};

/* In cores other than core 0. */
bool pubsub_shards_is_full(struct core *core);
void pubsub_shards_publish(struct core *core, const struct pubsub_message *message);
uint32_t pubsub_shards_classes(struct core *core); /* Those that any node has requested. */
void pubsub_shards_add_event(struct core *core, const struct pubsub_event *event);
void pubsub_shards_send_events(struct core *core);

/* In any core. Call after taking messages from the outbox. Their replies are released when all nodes have them. */
void pubsub_shards_request_barrier(struct core *core);

void pubsub_shards_turn(struct core *core);
void pubsub_shards_receive(struct core *core, const struct bus_message *message);
void pubsub_shards_close(struct core *core);

/* pubsub_notify.c: the event classes that this core must produce, and the delivery of one event in core 0. */
uint32_t pubsub_notify_classes(struct core *core);
void pubsub_notify_event(struct core *core, const struct pubsub_event *event);

#endif

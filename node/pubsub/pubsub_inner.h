/* pubsub_inner.h - the inside of channels and messages, shared by the pubsub_*.c files only. */
#ifndef KV_PUBSUB_PUBSUB_INNER_H
#define KV_PUBSUB_PUBSUB_INNER_H

#include "node/pubsub/pubsub.h"

/* A channel or a pattern with subscribers on some node, or whose last local one the peers still count. */
struct channel {
    struct hashtable_node link;
    struct list of_kind; /* In pubsub.all. */
    struct list change;  /* In pubsub.changes, if it has or recently had local subscribers. */
    uint64_t sequence;   /* Of the last change to `count`. */
    struct span *span;   /* A pattern: in pubsub.patterns, channels that begin as it does. */
    struct list subscribers;
    uint32_t count;
    uint32_t remote[PUBSUB_PLACE_COUNT]; /* Subscribers on other nodes, by place in peers.list. */
    uint64_t epoch; /* pubsub.epoch when void counts were last cleared from `remote`. */
    enum pubsub_kind kind;
    struct slice name; /* Stored behind the struct. */
};

struct pattern_span {
    struct span span;
    struct channel *channel;
};

static inline struct channel *pubsub_pattern_of(const struct span *span)
{
    return LIST_ITEM(span, struct pattern_span, span)->channel;
}

/* The subscriptions of one connection. They outlive it while they are removed in slices. */
struct subscriber {
    struct push *push; /* NULL: the connection is closed or reset. */
    struct list closed;
    struct list subscriptions[PUBSUB_KINDS];
};

struct subscription {
    struct list of_channel;
    struct list of_session;
    struct channel *channel;
    struct subscriber *subscriber;
    uint64_t serial; /* Grows with each: what was published before is not for it. */
};

/* The kind of a message that is a fence (pubsub_order.h). */
#define PUBSUB_FENCE PUBSUB_KINDS

/* The first byte of a BUS_PUBSUB message (pubsub_shards.h, pubsub_mirror.h). */
enum pubsub_bus_kind {
    PUBSUB_BUS_MESSAGE = 1,
    PUBSUB_BUS_ACK,
    PUBSUB_BUS_SUBSCRIBE,
    PUBSUB_BUS_EVENTS,
    PUBSUB_BUS_BARRIER,
    PUBSUB_BUS_CONFIRMED,
    PUBSUB_BUS_FOLLOW,
    PUBSUB_BUS_COUNTS,
    PUBSUB_BUS_COUNTED,
};

static inline uint64_t pubsub_cost_of(const struct pubsub_message *message)
{
    return PUBSUB_MESSAGE_COST + message->channel.size + message->text.size;
}

/* ---- pubsub.c ---- */

struct pubsub *pubsub_of(const struct core *core);
/* NULL: nobody listens to it. */
struct channel *pubsub_find(const struct pubsub *pubsub, struct slice name, enum pubsub_kind kind);
struct channel *pubsub_make(struct pubsub *pubsub, struct slice name, enum pubsub_kind kind);
/* Clears void remote counts, and frees @channel if nothing refers to it any more. */
void pubsub_prune(struct pubsub *pubsub, struct channel *channel);
/* Removes a slice of the subscriptions of closed connections. */
void pubsub_reap(struct core *core);
/* Releases the replies that wait for changes up to pubsub.confirmed_sequence. */
void pubsub_release_replies(struct core *core);

/* ---- pubsub_queue.c ---- */

/* Before one of them goes: whoever is just telling a message goes on behind it. */
void pubsub_pass_channel(struct pubsub *pubsub, const struct channel *channel);
void pubsub_pass_subscription(struct pubsub *pubsub, const struct subscription *one);
void pubsub_drop_queue(struct core *core);
/* Delivers a peer's message. Takes the memory of @owner, which holds the message, if it is not NULL. */
void pubsub_deliver(struct core *core, const struct pubsub_message *received, struct buf *owner);
/* Publishes a script's message, for which its reply waits if it @is_held. */
void pubsub_publish_scripted(struct core *core, const struct pubsub_message *message, bool is_held);

/* ---- pubsub_peer.c ---- */

/* Copies the channel and the text to @bytes, which must have room for both. */
struct pubsub_message pubsub_copy_message(const struct pubsub_message *message, uint8_t *bytes);
/* Sends to one peer, unless that is disconnected or of an older release. */
void pubsub_send_to(struct core *core, uint32_t place, const struct pubsub_message *message);
void pubsub_send(struct core *core, const struct pubsub_message *message);
/* True if publishers must wait for a peer. */
bool pubsub_has_backlog(const struct core *core);
/* Returns the buffer for a frame's body, or NULL if the peer's queue is too long for now. */
struct buf *pubsub_frame_begin(struct core *core, uint32_t place, uint8_t type, uint64_t *start);
void pubsub_acknowledge(struct core *core, uint32_t place);
/* Sends what is pending. Returns true if anything remains. */
bool pubsub_peers_turn(struct core *core);
void pubsub_peers_close(struct pubsub *pubsub);

/* ---- pubsub_sync.c ---- */

/* Returns a new sequence number, which the peers acknowledge while pubsub.is_due is set. */
uint64_t pubsub_sync_next_sequence(struct pubsub *pubsub);
/* Call after the number of local subscribers of @channel has changed. May free @channel. */
void pubsub_sync_note(struct pubsub *pubsub, struct channel *channel);
/* Sends changed counts and releases replies. Returns true if anything remains. */
bool pubsub_sync_turn(struct core *core);
enum err pubsub_sync_receive(struct core *core, uint32_t place, struct reader *reader);
/* Voids all counts of the peer at @place. */
void pubsub_sync_forget(struct pubsub *pubsub, uint32_t place);
void pubsub_sync_clear_void(const struct pubsub *pubsub, struct channel *channel);
/* Subscribers on the peer at @place, and on all other nodes. */
uint32_t pubsub_sync_count_at(const struct pubsub *pubsub, const struct channel *channel,
                              uint32_t place);
uint64_t pubsub_sync_count(const struct pubsub *pubsub, const struct channel *channel);

/* ---- pubsub_mirror.c ---- */

/* Call after any count of @channel has changed, and before it is freed. */
void pubsub_mirror_note(struct pubsub *pubsub, const struct channel *channel);
void pubsub_mirror_pass_channel(struct pubsub *pubsub, const struct channel *channel);
/* Ends and begins rounds. Returns true while one is pending. */
bool pubsub_mirror_serve(struct core *core);
/* All mirrors have the changes up to this pubsub.sequence. */
uint64_t pubsub_mirror_sequence(const struct pubsub *pubsub);
/* Handles a message from the core of @shard on this node. */
void pubsub_mirror_receive(struct core *core, uint8_t shard, enum pubsub_bus_kind kind,
                           struct reader *reader);
/* Call in each iteration of a sharded cluster. */
void pubsub_mirror_turn(struct core *core);
void pubsub_mirror_close(struct pubsub *pubsub);

/* ---- pubsub_order.c ---- */

/* Call for each message that starts at this node. */
void pubsub_order_note_plain(struct core *core, struct session *session,
                             const struct pubsub_message *message);
void pubsub_order_note_scripted(struct core *core, const struct pubsub_message *message,
                                bool is_held);
/* Requests a barrier, which releases the replies in @shard that wait for its outbox.taken_count @count. */
void pubsub_order_request(struct core *core, uint8_t shard, uint32_t count);
/* Advances the barrier, and returns true while one is pending. */
bool pubsub_order_serve(struct core *core);

/* ---- pubsub_fence.c ---- */

bool pubsub_fence_is_valid(const struct pubsub_message *message);
/* Has the other peers order their later messages behind the first @cost of this node's stream to @stalled_place. */
void pubsub_fence_send(struct core *core, uint32_t stalled_place, uint64_t cost);
/* Delivers or holds a valid message or fence from the peer at @place. @owner is as for pubsub_deliver(). */
void pubsub_fence_receive(struct core *core, uint32_t place, const struct pubsub_message *message,
                          struct buf *owner);
/* Delivers the held messages that need not wait any more. Returns true if any remain. */
bool pubsub_fence_serve(struct core *core, uint32_t place);
/* Call when the stream from that peer ends. */
void pubsub_fence_close(struct pubsub *pubsub, uint32_t place);

/* ---- pubsub_shards.c ---- */

/* Tells another core that all nodes have its messages up to outbox.taken_count @count. */
void pubsub_shards_confirm(struct core *core, uint8_t shard, uint32_t count);

#endif

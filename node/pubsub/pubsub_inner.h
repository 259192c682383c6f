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
    uint32_t remote[PEERS_MAX]; /* Subscribers on other nodes, by place in peers.list. */
    uint64_t epoch;             /* pubsub.epoch when void counts were last cleared from `remote`. */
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

/* ---- pubsub_peer.c ---- */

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
/* Subscribers on the other nodes. */
uint64_t pubsub_sync_count(const struct pubsub *pubsub, const struct channel *channel);

#endif

/* push.h - messages to a client that no command asked for: change feeds (feed.h), subscriptions (pubsub.h) and
 * invalidations (tracking.h).
 *
 * They leave between replies, in RESP3 as pushes, in RESP2 as arrays; a RESP2 connection that gets any takes only the
 * commands about them, as in Redis, or nobody could tell a message from a reply.
 *
 * While its socket takes no more, or a reply leaves in slices (query.h), messages are held; one that is for many is
 * held once for all of them.
 *
 * An invalidation in RESP3 is urgent. Until the replies ahead of it may be sent, a copy of it follows each part of the
 * output that leaves. Otherwise a slow command would keep stale values in its client's cache. */
#ifndef KV_PUBSUB_PUSH_H
#define KV_PUBSUB_PUSH_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/list.h"

struct command;
struct core;
struct session;
struct subscriber;
struct user;

/* The separate namespaces of SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE. */
enum pubsub_kind { PUBSUB_CHANNEL, PUBSUB_PATTERN, PUBSUB_SHARD, PUBSUB_KINDS };

/* A message as it leaves, for as many as wait for it. */
struct push_text {
    uint32_t references;
    bool is_large; /* See push_send_large(). */
    bool is_invalidation, is_urgent;
    uint64_t size;
    uint8_t bytes[];
};

/* The urgent messages in a session's output that may wait behind replies. */
struct push_urgent {
    struct buf records;   /* Each is the u64 output position of its end, and the sized message. */
    uint64_t position;    /* Up to where the output could last be sent. */
    uint64_t new_size;    /* Of all invalidations since the output was last sent. */
    uint64_t copied_size; /* Of the records that were copied to that position. */
};

/* What a client wants to be told. */
struct push {
    struct session *session;
    struct list watches; /* struct feed, by own */
    uint32_t watch_count;
    uint64_t last_watch;           /* id of the newest */
    struct subscriber *subscriber; /* NULL: it has never subscribed. */
    uint32_t counts[PUBSUB_KINDS]; /* Subscriptions. */
    struct tracker *tracker;       /* NULL: it caches nothing. */
    struct buf message;            /* One that is being made while others are held. */
    struct push_text **held;       /* A ring, */
    uint32_t held_capacity;
    uint32_t held_first;
    uint32_t held_count;
    uint64_t held_size; /* and its bytes. */
    struct push_urgent urgent;
    struct list monitor; /* In monitors.clients after MONITOR. */
    /* In sessions.holding when the held messages are ready to send, or is_over is set. */
    struct list holding;
    bool is_over;            /* They are too many: the connection is closed. */
    uint16_t tracking_peers; /* A bit for the place of each peer that sends it invalidations. */
};

/* Makes it when the session has none. */
struct push *push_of(struct session *session);
/* The client is told something. */
bool push_is_used(const struct session *session);
/* It has said MONITOR (node/monitoring/monitors.h). NULL is allowed. */
static inline bool push_is_monitor(const struct push *push)
{
    return push != NULL && !list_empty(&push->monitor);
}
/* Channels and patterns, as Redis counts them. */
uint32_t push_subscriptions(const struct session *session);
/* The error that @command is refused with on this connection now; NULL: none. @text has 192 bytes. */
const char *push_refusal(const struct session *session, const struct command *command, char *text);
/* To send one message to many clients, create it, send it to each client, and then release it. */
struct push_text *push_make(struct core *core, struct slice bytes);
struct push_text *push_join(struct core *core, const struct slice *parts, uint32_t count);
void push_send(struct core *core, struct push *push, struct push_text *text);
/* Sends an urgent message to a closing session, ahead of the replies that keep it open, if any. Nothing may follow its
 * last reply, which can be truncated. */
void push_send_ahead(struct core *core, struct push *push, const struct push_text *text);
/* Holds @text until the client has read its output and there is space for a copy, as for a large value
 * (output_limit.h). Many copies at once would exceed max-output. */
void push_send_large(struct core *core, struct push *push, struct push_text *text);
void push_release(struct core *core, struct push_text *text); /* NULL is allowed */
/* One message for one client: begin, append it to the result, end. */
struct buf *push_begin(struct push *push);
void push_end(struct core *core, struct push *push);
/* This node stops, and forwards until then: clients that know the message, which are those of libkvclient, go to the
 * leader before their connection ends. */
void push_leaving(struct core *core);
/* Once a turn: what was held leaves, as far as it can. */
void push_turn(struct core *core);
/* Its socket takes something again. */
void push_resume(struct core *core, struct session *session);
/* What is held goes in front of what the next command replies. */
void push_settle(struct core *core, struct session *session);
/* Bytes of the messages held for it; NULL: none. */
static inline uint64_t push_held_size(const struct push *push)
{
    return push != NULL ? push->held_size : 0;
}
/* Records that the output ends with the urgent @message. */
void push_urgent_add(struct push *push, struct slice message);
/* Call before the output is sent up to @position, if there are records. Returns the number of bytes inserted there. */
uint64_t push_urgent_insert(struct push *push, uint64_t position, bool is_between_replies);
/* Reorders sessions.dirty, so that invalidations are sent before the replies on other connections. */
void push_urgent_sort(struct list *dirty);
/* True while the output may end inside a reply. */
bool push_is_inside_reply(const struct session *session);
/* Nobody is told anything any more. */
void push_drop(struct core *core, struct session *session);

#endif

/* reply_holds.h - replies to writes that are complete, but wait for their invalidations
 * (node/pubsub/tracking/tracking.h). */
#ifndef KV_SESSION_REPLY_HOLDS_H
#define KV_SESSION_REPLY_HOLDS_H

#include "storage/base/hashtable.h"
#include "storage/base/list.h"

struct session;

/* Consecutive writes of one session, which are released together. */
struct held_writes {
    uint64_t begin;    /* Output position of the first reply; 0: there are no writes. */
    uint64_t batch;    /* The newest batch of the writes that this node executed; 0: none. */
    uint64_t ticket;   /* A read index that covers the forwarded writes; 0: none. */
    uint64_t reported; /* A log index that covers the writes without a batch or ticket; 0: none. */
    uint64_t index;    /* No write has a later log index; 0: not known yet. */
    uint64_t since_ms; /* When the wait for invalidations began; 0: not yet. */
};

/* Later writes gather in `next`, so that an endless pipeline cannot postpone the release of `first`. */
struct reply_hold {
    struct hashtable_node link; /* Its hash is the id of the session, which may be closed. */
    struct list all;
    uint64_t limit; /* Output from this position on is held. */
    struct held_writes first, next;
};

/* A second bound on a session's output, which its owner advances (node/sharding/router/router_fence.h). */
struct reply_limit {
    struct hashtable_node link;
    uint64_t position;
    bool is_inside_reply; /* The position may be. */
};

/* At most one hold and one limit per session. The list has only the holds. */
struct reply_holds {
    struct hashtable table;
    struct list list;
};

void reply_holds_init(struct reply_holds *holds);
/* Holds the output of @session for @write, which has its begin and one of batch, ticket and reported. */
void reply_holds_add(struct reply_holds *holds, const struct session *session,
                     struct held_writes write);
/* Returns NULL if nothing is held. */
struct reply_hold *reply_holds_find(const struct reply_holds *holds, const struct session *session);
/* Returns how many of the released bytes of @session may be sent. */
uint64_t reply_holds_sendable(const struct reply_holds *holds, const struct session *session);
/* Returns whether some output of @session is held or not yet released. */
bool reply_holds_delays(const struct reply_holds *holds, const struct session *session);
/* True if @end, up to which the output may be sent, cannot be inside a reply. More output must follow it. */
bool reply_holds_is_between_replies(const struct reply_holds *holds, const struct session *session,
                                    uint64_t end);
/* Call before the replies that are not released are replaced, which changes their positions. */
void reply_holds_rewind(const struct reply_holds *holds, const struct session *session);
/* Frees @hold. */
void reply_holds_drop(struct reply_holds *holds, struct reply_hold *hold);

/* Keeps @limit until it is dropped, and sets it to the end of the output that is released. */
void reply_holds_add_limit(struct reply_holds *holds, const struct session *session,
                           struct reply_limit *limit);
struct reply_limit *reply_holds_find_limit(const struct reply_holds *holds,
                                           const struct session *session);
void reply_holds_drop_limit(struct reply_holds *holds, struct reply_limit *limit);

#endif

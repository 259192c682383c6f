/* output_limit.h - what clients have not taken yet, replies and messages: how much of it one may leave, and all
 * together.
 *
 * A client that reads costs little: its commands stop while OUTPUT_PAUSE_SIZE bytes wait for it. Many clients write a
 * whole pipeline before they read, though, and would wait for us as we for them. So whoever takes nothing while its
 * own commands wait is given more room, up to the option output-limit, and gives it back once it has taken all.
 *
 *   half of max-output   room beyond OUTPUT_PAUSE_SIZE, of all clients together; who finds none waits for the others,
 *                        and the oldest connection that waits gets all its room, one after the other
 *   max-output           all that waits for clients; beyond it those are closed that took nothing for the longest time,
 *                        but for those whose part is no more than an equal share
 *
 * A large value is read for a client only while the replies of all others leave room for it in that half, or of all
 * clients of the node that asks; else its command waits a while, and who holds the room without taking anything goes.
 * The last eighth of the half is kept for clients that have taken what they were sent.
 *
 * Who cannot be given more and takes nothing is closed after a while, with a line in the log: both sides would wait
 * for ever. max-output counts as twice output-limit when it is less. */
#ifndef KV_SESSION_OUTPUT_LIMIT_H
#define KV_SESSION_OUTPUT_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/limits.h"
#include "storage/base/list.h"

#define OUTPUT_PAUSE_SIZE (1u * MIB)

struct core;
struct session;

/* Of one client. */
struct unread {
    struct list all;   /* In unreads.clients while something waits for it. */
    uint64_t beside;   /* What messages held for it cost beside themselves. */
    uint64_t counted;  /* Bytes that it has in unreads.size. */
    uint64_t room;     /* Bytes of replies at which its commands stop. */
    uint64_t taken_ms; /* When its socket took something last, or nothing waited. */
    uint64_t admitted; /* Bytes of a large value that its command is about to reply; 0: none. */
    uint64_t asked_ms; /* Since when such a command waits for room; 0: not. */
    uint64_t bulky_ms; /* Until then a proxy counts as one that has large replies. */
    /* A proxy that may have replies on their way: these are first in core.proxies. */
    bool is_measured;
};

/* Of all clients. */
struct output_limits {
    struct list clients; /* Who took nothing for the longest time comes first. */
    uint32_t count;
    uint64_t size;     /* Bytes that wait, but for */
    uint64_t messages; /* those of messages that are held, each counted once. */
    uint64_t admitted;
    uint64_t wanted_ms;   /* When a command found no room last; 0: never. */
    uint64_t wanted_size; /* It would have, had only so many bytes waited. */
    uint64_t reserved;    /* Room beyond OUTPUT_PAUSE_SIZE. */
    /* The one that has room whether there is any or not; NULL: none. */
    const struct unread *favoured;
};

void output_limit_init(struct unread *unread);
/* The client goes. */
void output_limit_drop(struct core *core, struct session *session);
/* Something was added to what waits for it, or its socket took @taken bytes. */
void output_limit_count(struct core *core, struct session *session, uint64_t taken);
#define OUTPUT_LIMIT_LARGE_SIZE (256u * KIB)
/* The command of @session, which may be a proxy, is to reply a value of @size bytes, at least OUTPUT_LIMIT_LARGE_SIZE.
 * False: not now. */
bool output_limit_admits(struct core *core, struct session *session, uint64_t size);
/* That command is over. */
void output_limit_replied(struct core *core, struct session *session);
/* All that waits, each message once, and how much it may be. */
uint64_t output_limit_all(const struct core *core);
uint64_t output_limit_max(const struct core *core);
/* Its commands stop at so many bytes of replies. */
void output_limit_set_room(struct core *core, struct unread *unread, uint64_t room);
/* Half of what all may leave waits: what can be made later is not made now. */
bool output_limit_is_much(const struct core *core);
#endif

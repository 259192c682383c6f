/* output_limit.h - limits on client output buffers (replies and push messages), per client and in total.
 *
 * A client that reads its replies uses little memory: its commands pause while OUTPUT_PAUSE_SIZE bytes are pending.
 * Many clients write a whole pipeline before they read, however, and would deadlock with the server. A client that
 * reads nothing while its commands are paused therefore gets a larger allowance (`room`), up to output-limit. It
 * returns the allowance once it has read everything.
 *
 *   half of max-output   total allowance above OUTPUT_PAUSE_SIZE. When it is used up, clients wait, and the oldest
 *                        waiting connection gets its full allowance, one connection at a time
 *   max-output           total pending output. Above it, the longest-stalled clients are disconnected, except
 *                        for clients that use no more than an equal share. Replies in the queue (replies.h) count too,
 *                        but their clients are not at fault: they pause instead
 *
 * A large value is read for a client only if it fits in that half together with the replies of all other clients, or
 * of all clients of the forwarding node. Otherwise the command waits for a while, and clients that occupy the space
 * without reading are disconnected. The last eighth of the half is reserved for clients that have read their output.
 *
 * A client that reads nothing and whose allowance cannot grow is logged and disconnected after a while, because both
 * sides would wait forever. max-output is treated as at least twice output-limit. */
#ifndef KV_SESSION_OUTPUT_LIMIT_H
#define KV_SESSION_OUTPUT_LIMIT_H

#include <stdint.h>

#include "storage/base/limits.h"
#include "storage/base/list.h"

#define OUTPUT_PAUSE_SIZE (1u * MIB)
/* A shorter reply is sent only when it is complete, so that its command can restart, or fail as a whole. */
#define OUTPUT_STREAM_SIZE_MIN (64u * KIB)
/* Less output never pauses a client. While it awaits a quorum, it is counted only by the next tick, because counting
 * each reply would slow down GET and SET. */
#define OUTPUT_SMALL_SIZE (16u * KIB)

struct core;
struct session;

/* Output accounting of one client. */
struct unread {
    struct list all;   /* Linked in output_limits.clients while output is pending. */
    uint64_t counted;  /* The client's share of output_limits.size. */
    uint64_t room;     /* Bytes of replies at which the client's commands pause. */
    uint64_t taken_ms; /* When the socket last accepted data, or no output was pending. */
    uint64_t admitted; /* Size of the large value that the command is about to return; 0: none. */
    /* When the command began to wait for space for a large value; 0: not waiting. */
    uint64_t asked_ms;
    uint64_t bulky_ms; /* A proxy counts as having large replies until this time. */
    /* A proxy that may have replies in transit. Such proxies come first in core.proxies. */
    bool is_measured;
    bool is_throttled; /* Its replies await a quorum while max-output is exceeded. */
};

/* Output accounting of all clients. */
struct output_limits {
    struct list clients; /* The longest-stalled client comes first. */
    uint32_t count;
    uint64_t size;     /* Pending bytes, excluding held messages. */
    uint64_t messages; /* Bytes of held messages, each counted once. */
    uint64_t admitted;
    uint64_t wanted_ms;   /* When a command last found no space; 0: never. */
    uint64_t wanted_size; /* Pending bytes at which that command would have fit. */
    uint64_t reserved;    /* Total allowance above OUTPUT_PAUSE_SIZE. */
    /* The client that gets its allowance even if none is left; NULL: none. */
    const struct unread *favoured;
};

void output_limit_init(struct unread *unread);
/* Call when the client disconnects. */
void output_limit_drop(struct core *core, struct session *session);
/* Call after output was added for @session, or its socket accepted @taken bytes. */
void output_limit_count(struct core *core, struct session *session, uint64_t taken);
#define OUTPUT_LIMIT_LARGE_SIZE (256u * KIB)
/* Asks whether the command of @session, which may be a proxy, may return a value of @size bytes (at least
 * OUTPUT_LIMIT_LARGE_SIZE). False: the command must wait. */
bool output_limit_admits(struct core *core, struct session *session, uint64_t size);
/* Call when the admitted command has completed. */
void output_limit_replied(struct core *core, struct session *session);
/* Total pending output, with each message counted once, and its limit. */
uint64_t output_limit_all(const struct core *core);
uint64_t output_limit_max(const struct core *core);
/* Sets the bytes of replies at which the client's commands pause. */
void output_limit_set_room(struct core *core, struct unread *unread, uint64_t room);
/* Keeps the allowance of @session ahead of a reply that is held until it is complete. False: there is no space. */
bool output_limit_extend(struct core *core, struct session *session);
/* True if half of the total limit is in use. Output that can be produced later should then be deferred. */
bool output_limit_is_half_full(const struct core *core);
#endif

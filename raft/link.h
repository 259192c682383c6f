/* link.h - the receiving half of peer.h: frames that another node sends over the connection that it opened. */
#ifndef KV_RAFT_LINK_H
#define KV_RAFT_LINK_H

#include "raft/peer.h"

/* An incoming connection. */
struct link {
    struct buf in;
    uint64_t in_start;
    struct buf out;        /* the WELCOME or REFUSE to send; the owner sends and empties it */
    uint64_t from;         /* node id, 0 until the handshake is done */
    const char *certified; /* see handshake.h */
    bool refused;          /* close once out is sent */
    bool is_welcomed;
    struct fragment_part parts[FRAGMENT_CLASS_COUNT];
};
void link_init(struct link *link);
void link_close(struct link *link);
void link_feed(struct link *link, struct slice bytes); /* copies */
/* Queues the WELCOME ahead of the handshake, which may still end with a REFUSE. */
void link_welcome(const struct peers *peers, struct link *link, uint64_t to);
/* Like link_next(), but consumes only the HELLO, and returns OK if it is accepted. */
enum err link_greet(struct peers *peers, struct link *link, struct wire_frame *frame,
                    char *message);
/* Returns the next valid frame; the handshake is handled internally. The frame is borrowed until the next
 * link_feed() or link_next(). A fragmented frame is returned when complete. Until then each fragment is returned as
 * a sign of life: WIRE_FRAGMENT, with the frame's type in @part and the body received so far.
 *
 * ERR_MORE: no frame yet. ERR_CORRUPT, ERR_NEWER, ERR_FOREIGN: send `out`, then close; @message (256 bytes) has the
 * reason. A frame whose cluster, from, to or shard does not match the link is also an error. */
enum err link_next(struct peers *peers, struct link *link, uint64_t now_ms,
                   struct wire_frame *frame, char *message);

#endif

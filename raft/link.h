/* link.h - the incoming half of peer.h: what another node sends over the connection that it dialled. */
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
    struct fragment_part parts[FRAGMENT_CLASS_COUNT];
};
void link_init(struct link *link);
void link_close(struct link *link);
void link_feed(struct link *link, struct slice bytes); /* copies */
/* The next valid frame after the handshake (which it handles itself). The frame borrows until
 * the next link_feed or link_next. A frame that comes in fragments is given when it is complete; before that each
 * fragment is given as WIRE_FRAGMENT, with the frame's type in @part and what is here of its body: a sign of
 * life. ERR_MORE: none now. ERR_CORRUPT ERR_NEWER ERR_FOREIGN: send out, then close;
 * @message (256 bytes) says why. Frames whose cluster, from, to or shard do not fit the
 * link are an error too. */
enum err link_next(struct peers *peers, struct link *link, uint64_t now_ms,
                   struct wire_frame *frame, char *message);

#endif

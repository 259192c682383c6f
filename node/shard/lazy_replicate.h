/* lazy_replicate.h - a leader that is short of processors gives small entries to the slower followers several at a
 * time.
 *
 * A commit needs the leader and its quickest followers. For each further follower an entry costs the leader a packet,
 * an answer and a turn, and the follower two turns and a sync. So while commit_delay_is_short() says so, the queue of
 * such a follower waits for the next multiple of LAZY_REPLICATE_MS. That also bounds what a quick follower costs when
 * it fails or slows down: the other one answers first then, and takes its place.
 *
 * Only the moment changes at which bytes are given to a socket, which Raft allows for any message. Nothing waits
 * together with any other frame than entries, nor while the leader's own disk is behind the majority. */
#ifndef KV_SHARD_LAZY_REPLICATE_H
#define KV_SHARD_LAZY_REPLICATE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/peer.h"

#define LAZY_REPLICATE_MS 4u
#define LAZY_REPLICATE_SIZE_MAX (128u * KIB) /* More share what a packet and a sync cost. */

struct shard;

struct lazy_replicate_peer {
    uint64_t match;    /* what it has acknowledged, */
    uint64_t turn;     /* since this turn */
    uint64_t until_ms; /* Its queue waits until then; 0: it does not. */
};

/* All zero to begin with. */
struct lazy_replicate {
    uint64_t until_ms; /* of the queues that wait */
    uint64_t held_count;
    struct lazy_replicate_peer peers[PEERS_MAX]; /* by their place in struct peers */
};

/* In each turn in which the node is short of processors, when the replica has had its own: notes who has answered. */
void lazy_replicate_turn(struct shard *shard);
/* Something is queued for @peer. False: the caller offers it to the socket. */
bool lazy_replicate_holds(struct shard *shard, struct peer *peer);

static inline uint64_t lazy_replicate_deadline(const struct lazy_replicate *lazy_replicate,
                                               uint64_t now_ms)
{
    return lazy_replicate->until_ms > now_ms ? lazy_replicate->until_ms : UINT64_MAX;
}

#endif

/* lazy_replicate.h - a leader that is short of CPU sends small entries to its slower followers in batches.
 *
 * A commit needs only the leader and its fastest followers. For each additional follower, an entry costs the leader
 * a packet, a response and an event loop iteration, and the follower two iterations and an fsync. While
 * commit_delay_is_cpu_starved() is true, the send queue of such a follower therefore waits for the next multiple of
 * LAZY_REPLICATE_MS. This also bounds the delay when a fast follower fails or slows down: the other follower then
 * responds first and takes its place.
 *
 * Only the time at which bytes reach the socket changes, which Raft allows for any message. A queue is not delayed
 * if it holds any frame other than entries, or while the leader's own disk lags behind the quorum. */
#ifndef KV_SHARD_LAZY_REPLICATE_H
#define KV_SHARD_LAZY_REPLICATE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/peer.h"

#define LAZY_REPLICATE_MS 4u
/* Larger queues already amortize the cost of a packet and an fsync. */
#define LAZY_REPLICATE_SIZE_MAX (128u * KIB)

struct shard;

struct lazy_replicate_peer {
    uint64_t match;    /* Index that the peer has acknowledged. */
    uint64_t turn;     /* Event loop iteration of that acknowledgement. */
    uint64_t until_ms; /* The peer's queue is delayed until this time; 0: not delayed. */
};

/* Zero-initialized. */
struct lazy_replicate {
    uint64_t until_ms; /* Deadline of the delayed queues. */
    uint64_t held_count;
    struct lazy_replicate_peer peers[PEERS_MAX]; /* Indexed like struct peers. */
};

/* Records which peers have responded. Call after the replica has run, in each iteration in which the node is short
 * of CPU. */
void lazy_replicate_turn(struct shard *shard);
/* Call when data is queued for @peer. False: the caller should write it to the socket now. */
bool lazy_replicate_holds(struct shard *shard, struct peer *peer);

static inline uint64_t lazy_replicate_deadline(const struct lazy_replicate *lazy_replicate,
                                               uint64_t now_ms)
{
    return lazy_replicate->until_ms > now_ms ? lazy_replicate->until_ms : UINT64_MAX;
}

#endif

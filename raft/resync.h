/* resync.h - sends a peer the entries that it missed from the resync log (storage/store_resync.h), when
 * libraft would send a snapshot. Private to the replica, except for resync_is_receiving().
 *
 * The peer receives ordinary appends of committed entries. libraft assumes meanwhile that its snapshot is in transit,
 * and only sends heartbeats. It takes over when the peer has all sealed entries. If a transfer fails, libraft asks
 * again, and the peer gets another transfer or the snapshot.
 *
 * A peer of release 0.5 or older always gets the snapshot. It would not recognize the transfer, and would serve local
 * reads from its outdated state. */
#ifndef KV_RAFT_RESYNC_H
#define KV_RAFT_RESYNC_H

#include "raft/message.h"
#include "raft/peer.h"

struct resync_transfer;
struct replica;

/* A leader's knowledge of one peer. */
struct resync_peer {
    struct resync_transfer *transfer; /* NULL: none. */
    bool is_parked; /* libraft may still wait for a snapshot that was never sent. */
    /* The end of the snapshot that is replaced. Later entries are exempt from ship-rate, as they are after a snapshot,
     * or the peer could never catch up with faster clients. 0 until it acknowledges an entry: it may be unreachable. */
    uint64_t snapshot_index;
    uint64_t ended_ms; /* Of the last transfer. One that follows soon continues it. */
    /* From the peer's last rejection. */
    uint64_t term, node_id;
    uint64_t last_index, held_index;
    uint64_t match_index;    /* What it had acknowledged by then. */
    uint64_t conflict_index; /* Its log differs from the leader's at this entry; 0: unknown. */
};

/* Zero-initialized. */
struct resync {
    uint32_t transfer_count;
    uint64_t commit_index;               /* Follower: the highest that a leader has sent, */
    uint64_t target_index;               /* and its value at the last append from a resync log. */
    struct resync_peer peers[PEERS_MAX]; /* As in struct peers. */
};

/* libraft wants to send @peer a snapshot. True: the peer gets the resync log instead. */
bool resync_replaces_snapshot(struct replica *replica, const struct peer *peer);
/* Leader: call for every rejection of this term, and for every acknowledgment while there are transfers. Changes
 * @result to what libraft is to see. True: libraft must be told that the peer has rejected its snapshot. */
bool resync_receive(struct replica *replica, uint64_t from, struct message *result);
/* Call in each iteration while there are transfers. The leader's heartbeats drive their timeouts. */
void resync_turn(struct replica *replica);
void resync_close(struct replica *replica);

/* Follower: call for every append of a current leader, before it is clipped. A transfer's appends commit only their own
 * entries, while the heartbeats between them have the leader's commit index. */
static inline void resync_note_append(struct resync *resync, const struct message *append)
{
    if (append->commit >= resync->commit_index) {
        resync->commit_index = append->commit;
    } else if (append->count > 0 && append->commit == append->prev_index + append->count) {
        resync->target_index = resync->commit_index;
    }
}
/* True while this follower catches up from a resync log. Its state is as outdated as during a snapshot transfer. */
bool resync_is_receiving(const struct replica *replica);

#endif

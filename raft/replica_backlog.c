/* Replication to a follower whose entries cannot be sent at once, because they are on disk, its connection is busy, or
 * a sole voter has yet to fsync them.
 *
 * libraft assumes that an append leaves immediately. The follower's backlog holds the rest of such an append, and all
 * later ones, as a range of indexes. Heartbeats meanwhile refer to the last entry that has left, so the follower
 * accepts them unless a frame was lost. A rejection ends the backlog, and libraft then says where to resume. */
#include "raft/replica_inner.h"

#define WINDOW_SIZE (16u * MIB) /* Unacknowledged bytes per follower. */
#define TURN_SIZE MIB           /* Sent to one follower at a time. */

static struct replica_backlog *backlog_of(struct replica *replica, const struct peer *peer)
{
    return &replica->backlogs[peer - replica->peers->list];
}

bool replica_backlog_is_awaited(const struct replica *replica, const struct peer *peer)
{
    struct guard_configuration members;
    const uint64_t id = peer->identity.node_id;
    uint32_t voter_count = 0;
    uint32_t current_count = 1;
    if (replica->transfer_to == id) return true;
    replica_newest_members(replica, &members);
    if (guard_role(&members, id) != GUARD_VOTER) return false;

    for (uint32_t i = 0; i < members.count; i++) {
        if (members.members[i].role != GUARD_VOTER) continue;
        voter_count++;
        const struct peer *other = peers_find(replica->peers, members.members[i].id);
        if (other == peer || !replica_is_in_reach(replica, other)) continue;
        current_count += replica_match(replica, members.members[i].id) >= replica->committed &&
                         !replica->backlogs[other - replica->peers->list].is_active;
    }
    return current_count <= voter_count / 2;
}

static struct message next_message(const struct replica *replica,
                                   const struct replica_backlog *backlog)
{
    return (struct message){
        .type = WIRE_APPEND,
        .version = backlog->version,
        .term = backlog->term,
        .prev_index = backlog->sent_index,
        .prev_term = store_term_at(replica->store, backlog->sent_index),
        .commit = replica->raft.commit_index,
    };
}

/* Counts the follower's acknowledgments, and ends a backlog that is obsolete. */
static void refresh(struct replica *replica, const struct peer *peer)
{
    struct replica_backlog *backlog = backlog_of(replica, peer);
    const uint64_t match = replica_match(replica, peer->identity.node_id);
    if (match >= backlog->sent_index) {
        backlog->sent_index = backlog->acked_index = match;
        backlog->unacked_size = 0;
    }
    while (backlog->acked_index < match)
        backlog->unacked_size -= store_entry_size(replica->store, ++backlog->acked_index);

    const bool is_retained = backlog->sent_index + 1 >= store_first_index(replica->store) &&
                             (backlog->sent_index == 0 ||
                              store_term_at(replica->store, backlog->sent_index) != 0);
    const bool is_current = replica_role(replica) == REPLICA_LEADER &&
                            backlog->term == replica->raft.current_term && peer->is_connected &&
                            backlog->link == peer->link_count;
    /* Until the delayed entries are acknowledged, libraft may repeat them with each heartbeat. */
    if (match >= backlog->delayed_index || !is_retained || !is_current) backlog->is_active = false;
}

static bool can_send(const struct replica *replica, struct peer *peer)
{
    const struct replica_backlog *backlog = &replica->backlogs[peer - replica->peers->list];
    const uint64_t *buffer_size = replica->config.buffer_size;
    if (!backlog->is_active || backlog->sent_index >= backlog->last_index) return false;
    /* A follower discards the appends that exceed its buffer. */
    if (backlog->unacked_size > WINDOW_SIZE ||
        (buffer_size != NULL && backlog->unacked_size > *buffer_size / 2))
        return false;
    return !store_stream_waits(&backlog->stream) && !replica_is_stalled(replica) &&
           replica_may_send_entry(replica, peer, backlog->sent_index + 1);
}

static void drain(struct replica *replica, struct peer *peer)
{
    struct replica_backlog *backlog = backlog_of(replica, peer);
    const uint64_t size_max = backlog->unacked_size + TURN_SIZE;
    backlog->stream.is_background = !replica_backlog_is_awaited(replica, peer);
    while (backlog->unacked_size < size_max && can_send(replica, peer)) {
        struct message message = next_message(replica, backlog);
        const uint64_t last_max = backlog->sent_index + APPEND_ENTRIES_MAX;
        const enum err err = replica_send_entries(
            replica, peer, &message,
            backlog->last_index < last_max ? backlog->last_index : last_max);
        while (backlog->sent_index < message.prev_index)
            backlog->unacked_size += store_entry_size(replica->store, ++backlog->sent_index);
        if (err != OK && err != ERR_AGAIN) backlog->is_active = false;
    }
    if (backlog->sent_index < backlog->last_index) backlog->delayed_index = backlog->last_index;
    backlog->used_ms = replica->now_ms;
}

COLD void replica_backlog_begin(struct replica *replica, struct peer *peer,
                                const struct message *message, uint64_t last)
{
    struct replica_backlog *backlog = backlog_of(replica, peer);
    CHECK(!backlog->is_active);
    backlog->is_active = replica->has_backlogs = true;
    backlog->term = message->term;
    backlog->version = message->version;
    backlog->link = peer->link_count;
    backlog->sent_index = backlog->acked_index = message->prev_index;
    backlog->last_index = backlog->delayed_index = last;
    backlog->unacked_size = 0;
    (void)replica_backlog_extend(replica, peer, last); /* Otherwise libraft repeats the append. */
}

NOINLINE bool replica_backlog_extend(struct replica *replica, struct peer *peer, uint64_t last)
{
    struct replica_backlog *backlog = backlog_of(replica, peer);
    refresh(replica, peer);
    if (!backlog->is_active) return false;
    if (last > backlog->last_index) backlog->last_index = last;
    drain(replica, peer);

    const struct message heartbeat = next_message(replica, backlog);
    replica_send_heartbeat(replica, peer, &heartbeat);
    return true;
}

/* The fragments of a big entry stand in for the heartbeats behind it. While the disk delays them, a heartbeat for the
 * entry before it passes the lane. */
static void keep_alive(struct replica *replica, struct peer *peer)
{
    struct replica_big *big = &replica->bigs[peer - replica->peers->list];
    if (replica->now_ms - big->ms < replica->config.heartbeat_ms || replica_is_stalled(replica))
        return;
    CHECK(replica_role(replica) == REPLICA_LEADER);
    const uint64_t index = fragment_token(peer_lane(peer, WIRE_APPEND)) - 1;
    const struct message heartbeat = {
        .type = WIRE_APPEND,
        .version = replica->sent[peer - replica->peers->list].version,
        .term = replica->raft.current_term,
        .prev_index = index,
        .prev_term = store_term_at(replica->store, index),
        .commit = replica->raft.commit_index,
    };
    if (heartbeat.prev_term == 0) {
        peer_lane_drop(replica->peers, peer, WIRE_APPEND); /* The log has been compacted since. */
        return;
    }

    big->ms = replica->now_ms;
    replica->scratch.size = 0;
    message_encode(&heartbeat, &replica->scratch);
    peer_send_ahead(replica->peers, peer, WIRE_APPEND, buf_slice(&replica->scratch));
}

NOINLINE void replica_backlog_turn(struct replica *replica)
{
    replica->has_backlogs = false;
    for (uint32_t i = 0; i < replica->peers->count && replica->ended == OK; i++) {
        struct peer *peer = &replica->peers->list[i];
        struct replica_backlog *backlog = &replica->backlogs[i];
        struct fragment_lane *lane = peer_lane(peer, WIRE_APPEND);
        if (backlog->is_active) refresh(replica, peer);
        if (backlog->is_active) drain(replica, peer);
        if (!store_stream_waits(&backlog->stream)) lane->is_paused = false;
        if (lane->is_paused) keep_alive(replica, peer);

        /* The read-ahead outlasts a rejection, after which libraft usually asks for the same entries. */
        if (!backlog->is_active && !lane->is_paused &&
            replica->now_ms - backlog->used_ms >= replica->config.election_timeout_ms)
            replica_backlog_close(backlog);
        replica->has_backlogs |= backlog->is_active || store_stream_is_open(&backlog->stream);
    }
}

NOINLINE bool replica_backlog_is_due(const struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peers->count; i++) {
        if (can_send(replica, &replica->peers->list[i])) return true;
    }
    return false;
}

void replica_backlog_close(struct replica_backlog *backlog)
{
    store_stream_close(&backlog->stream);
    *backlog = (struct replica_backlog){0};
}

#include "raft/resync.h"

#include "raft/replica_inner.h"
#include "storage/base/mem.h"
#include "storage/store_resync.h"
#include "storage/store_replay.h"

#define WINDOW_SIZE (4u * MIB) /* Of the records that await an acknowledgment. */
#define RESEND_HEARTBEATS 4u   /* The first timeout, which doubles with each attempt. */
#define RESENDS_MAX 5u

/* A position between two records of store_replay.records. */
struct position {
    uint64_t offset;
    uint64_t index, term; /* Of the entry before it. */
};

struct resync_transfer {
    uint64_t term, node_id;
    uint32_t link;
    struct store_replay replay;
    uint64_t start_index; /* The peer is assumed to have the entries up to this one, */
    uint64_t match_index; /* and has acknowledged these. */
    struct position acknowledged, sent;
    uint64_t waiting_ms; /* Since when an acknowledgment is due. */
    uint32_t resend_count;
    bool is_probing; /* Only one entry may be unacknowledged. */
    bool is_read;    /* No further records follow. */
    bool is_over;    /* The next resync_turn() frees it. */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static struct resync_peer *state_of(struct replica *replica, const struct peer *peer)
{
    struct resync_peer *state = &replica->resync.peers[peer - replica->peers->list];
    if (state->term != replica->raft.current_term || state->node_id != peer->identity.node_id)
        *state = (struct resync_peer){.transfer = state->transfer,
                                      .term = replica->raft.current_term,
                                      .node_id = peer->identity.node_id};
    return state;
}

static bool is_running(const struct replica *replica, const struct peer *peer,
                       const struct resync_transfer *transfer)
{
    return transfer != NULL && !transfer->is_over && replica->raft.state == RAFT_LEADER &&
           transfer->term == replica->raft.current_term &&
           transfer->node_id == peer->identity.node_id && transfer->link == peer->link_count &&
           peer->is_connected && !peer->quarantined;
}

/* ---- starting -------------------------------------------------------------------------------- */

/* Returns the entry after which to start, or 0 if the peer needs a snapshot. The peer verifies the choice, as for any
 * append. */
static uint64_t choose_start(struct replica *replica, const struct resync_peer *state)
{
    const uint64_t match = replica_match(replica, state->node_id);
    const uint64_t first = store_resync_first_index(replica->store);
    const uint64_t base = store_base(replica->store).index;
    if (match == 0 || match >= base) return 0;
    if (match > state->match_index) return match >= first ? match : 0;

    /* The peer is receiving a snapshot, or has lost entries. */
    if (state->held_index == 0 || state->last_index < match) return 0;
    if (state->last_index < first) return 0;
    if (state->conflict_index == 0 && state->last_index < base) return state->last_index;

    /* A former leader may have uncommitted entries. */
    const uint64_t index = larger(match, first);
    return index < (state->conflict_index != 0 ? state->conflict_index : base) ? index : 0;
}

COLD bool resync_replaces_snapshot(struct replica *replica, const struct peer *peer)
{
    struct resync_peer *state = state_of(replica, peer);
    state->is_parked = state->transfer != NULL;
    if (state->transfer != NULL) return true;
    if (!peer->is_connected || peer->quarantined || peer->level < WIRE_LEVEL_FINALIZE) return false;
    const uint64_t index = choose_start(replica, state);
    if (index == 0) return false;

    if (replica->now_ms - state->ended_ms > replica->config.election_timeout_ms)
        state->snapshot_index = 0;
    state->transfer = mem_alloc(sizeof *state->transfer);
    *state->transfer = (struct resync_transfer){
        .term = state->term,
        .node_id = state->node_id,
        .link = peer->link_count,
        .replay.next_index = index, /* The first append needs the term of this entry. */
        .start_index = index,
        .is_probing = true,
    };
    state->is_parked = true;
    replica->resync.transfer_count++;
    return true;
}

/* ---- results --------------------------------------------------------------------------------- */

static void resend(struct resync_transfer *transfer)
{
    transfer->sent = transfer->acknowledged;
    transfer->is_probing = true;
}

static void note_rejection(struct resync_peer *state, const struct message *result)
{
    struct resync_transfer *transfer = state->transfer;
    if (result->rejected >= transfer->sent.index) return; /* That was a heartbeat. */
    if (result->rejected == transfer->start_index && transfer->match_index < result->rejected) {
        state->conflict_index = result->rejected;
        transfer->is_over = true;
    } else if (!transfer->is_probing && result->rejected > transfer->match_index) {
        resend(transfer);
    }
}

COLD bool resync_receive(struct replica *replica, uint64_t from, struct message *result)
{
    const struct peer *peer = peers_find(replica->peers, from);
    CHECK(peer != NULL);
    struct resync_peer *state = state_of(replica, peer);
    struct resync_transfer *transfer = state->transfer;
    const bool is_rejection = result->rejected > 0;
    /* As in guard_held_counts(): no follower can have committed more than this log has. */
    if (is_rejection && result->held_index > store_last_index(replica->store)) return false;
    if (is_rejection) {
        state->last_index = result->last_index;
        state->held_index = result->held_index;
        state->match_index = larger(replica_match(replica, from), result->held_index);
        if (state->match_index >= state->conflict_index) state->conflict_index = 0;
    }
    if (!is_running(replica, peer, transfer)) {
        const bool must_resume = is_rejection && state->is_parked;
        if (must_resume) state->is_parked = false;
        return must_resume;
    }

    const uint64_t index = is_rejection ? result->held_index : result->last_index;
    if (index > larger(transfer->match_index, transfer->start_index)) {
        if (state->snapshot_index == 0) state->snapshot_index = store_base(replica->store).index;
        transfer->match_index = index;
        transfer->waiting_ms = replica->now_ms;
        transfer->resend_count = 0;
        transfer->is_probing = false;
    }
    if (is_rejection) note_rejection(state, result);
    if (transfer->is_read && index + 1 >= transfer->replay.next_index) transfer->is_over = true;
    if (index >= store_base(replica->store).index) transfer->is_over = true;

    /* If libraft saw the peer within its own log, it would send the same entries again. */
    const uint64_t index_max = larger(replica->raft.trail.offset, 1) - 1;
    result->rejected = 0;
    result->last_index = transfer->is_over || index < index_max ? index : index_max;
    return false;
}

/* ---- sending --------------------------------------------------------------------------------- */

static struct position next_position(const struct buf *records, struct position at)
{
    struct record record;
    uint64_t size = 0;
    const struct slice rest = slice_of(records->data + at.offset, records->size - at.offset);
    CHECK(record_decode_trusted(rest, &record, &size) == OK);
    return (struct position){
        .offset = at.offset + size, .index = record.index, .term = record.term};
}

static void drop_acknowledged(struct resync_transfer *transfer)
{
    struct buf *records = &transfer->replay.records;
    struct position *at = &transfer->acknowledged;
    const uint64_t index = larger(transfer->match_index, transfer->start_index);
    while (at->index < index && at->offset < records->size) *at = next_position(records, *at);
    if (transfer->sent.offset < at->offset) transfer->sent = *at;

    /* Each byte is moved only a few times. */
    if (at->offset == 0 || at->offset < records->size / 4) return;
    buf_shift(records, at->offset);
    if (records->size == 0) buf_trim(records, 2 * WINDOW_SIZE);
    transfer->sent.offset -= at->offset;
    at->offset = 0;
}

static bool send_frame(struct replica *replica, struct peer *peer, struct resync_transfer *transfer)
{
    const struct buf *records = &transfer->replay.records;
    const struct position begin = transfer->sent;
    const uint32_t place = (uint32_t)(peer - replica->peers->list);
    const bool is_limited = begin.index < replica->resync.peers[place].snapshot_index;
    if (is_limited && replica->snapshot_out.list[place].debt_size > 0) return false;

    struct position end = next_position(records, begin);
    while (end.offset < records->size && end.index - begin.index < APPEND_ENTRIES_MAX) {
        const struct position next = next_position(records, end);
        if (transfer->is_probing || next.offset - begin.offset > APPEND_SIZE_MAX) break;
        end = next;
    }
    CHECK(begin.term != 0);
    CHECK(end.index <= store_base(replica->store).index);

    const struct message message = {
        .type = WIRE_APPEND,
        .version = replica->sent[place].version,
        .term = transfer->term,
        .prev_index = begin.index,
        .prev_term = begin.term,
        .commit = end.index, /* See resync_note_append(). */
        .count = (uint32_t)(end.index - begin.index),
        .records = slice_of(records->data + begin.offset, end.offset - begin.offset),
    };
    uint64_t start = 0;
    struct buf *out = peer_frame_begin(replica->peers, peer, WIRE_APPEND, &start);
    if (out == NULL) return false;
    message_encode(&message, out);
    if (!peer_frame_end(peer, start)) return false;
    transfer->sent = end;
    if (is_limited) snapshot_charge(&replica->snapshot_out, place, (uint32_t)message.records.size);
    replica->stats.append_sent++;
    replica->stats.resync_sent_size += message.records.size;
    return true;
}

static void check_timeout(const struct replica *replica, struct peer *peer,
                          struct resync_transfer *transfer)
{
    const uint64_t size = transfer->sent.offset - transfer->acknowledged.offset;
    if (size == 0 || peer_is_sending_big(peer, WIRE_APPEND)) transfer->waiting_ms = replica->now_ms;
    const uint64_t timeout_ms = RESEND_HEARTBEATS * replica->config.heartbeat_ms +
                                size / REPLICA_STALL_SIZE_PER_MS;
    if (replica->now_ms - transfer->waiting_ms < timeout_ms << transfer->resend_count) return;

    transfer->waiting_ms = replica->now_ms;
    transfer->is_over = ++transfer->resend_count > RESENDS_MAX;
    resend(transfer);
}

static void read_records(struct replica *replica, struct resync_transfer *transfer, uint64_t size)
{
    if (!transfer->is_read)
        transfer->is_read = store_replay_turn(replica->store, &transfer->replay,
                                              transfer->acknowledged.offset + size) != OK;
    drop_acknowledged(transfer);
}

static void advance(struct replica *replica, struct peer *peer, struct resync_transfer *transfer)
{
    const struct buf *records = &transfer->replay.records;
    const uint64_t *limit = replica->config.buffer_size;
    const uint64_t window = limit != NULL && *limit < WINDOW_SIZE ? *limit : WINDOW_SIZE;
    transfer->replay.piece.is_awaited = replica_backlog_is_awaited(replica, peer);
    /* The second call reads into the room that acknowledgments have made. */
    read_records(replica, transfer, 0);
    read_records(replica, transfer, window);
    check_timeout(replica, peer, transfer);
    if (transfer->is_read && records->size == 0) transfer->is_over = true;
    if (transfer->is_over || replica_is_stalled(replica)) return;

    while (transfer->sent.offset < records->size) {
        const uint64_t size = transfer->sent.offset - transfer->acknowledged.offset;
        if (size >= (transfer->is_probing ? 1 : window)) return;
        if (!send_frame(replica, peer, transfer)) return;
    }
}

static void free_transfer(struct replica *replica, struct resync_peer *state)
{
    store_replay_close(&state->transfer->replay);
    mem_free(state->transfer);
    state->transfer = NULL;
    state->ended_ms = replica->now_ms;
    replica->resync.transfer_count--;
}

COLD void resync_turn(struct replica *replica)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        struct resync_transfer *transfer = replica->resync.peers[i].transfer;
        struct peer *peer = &replica->peers->list[i];
        if (transfer == NULL) continue;
        transfer->is_over = !is_running(replica, peer, transfer);
        if (!transfer->is_over) advance(replica, peer, transfer);
        if (transfer->is_over) free_transfer(replica, &replica->resync.peers[i]);
    }
}

bool resync_is_receiving(const struct replica *replica)
{
    return replica->committed < replica->resync.target_index &&
           replica->raft.state == RAFT_FOLLOWER && replica_leader(replica) != 0;
}

void resync_close(struct replica *replica)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        if (replica->resync.peers[i].transfer != NULL)
            free_transfer(replica, &replica->resync.peers[i]);
    }
}

#include "raft/peer.h"

#include <stdio.h>

#include "raft/guard.h"
#include "raft/handshake.h"
#include "storage/base/hash.h"

#define MESSAGE_SIZE 256u
/* Bytes that were taken are dropped from the front of the queue in big steps, not at each frame. */
#define QUEUE_SHIFT_SIZE MIB
#define QUEUE_KEEP_SIZE (256u * KIB)
/* What waits behind a big frame of Raft's: small frames of a few seconds, and bodies that are to be cut. */
#define BEHIND_SIZE_MAX (24u * MIB)
/* Lanes move on while less than this waits for the socket: what comes then waits for little more than a fragment. */
#define PUMP_SIZE FRAGMENT_SIZE

void peers_init(struct peers *peers, const struct peer_identity *self, uint64_t cluster_id,
                uint64_t token_hash)
{
    CHECK(self->node_id != 0);
    memset(peers, 0, sizeof *peers);
    peers->self = *self;
    peers->cluster_id = cluster_id;
    peers->token_hash = token_hash;
    peers->self_level = WIRE_LEVEL;
}

uint8_t peers_level(const struct peers *peers, uint8_t unknown, uint64_t leaver)
{
    uint8_t level = peers->self_level;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        if (!peer_exists(peer) || peer->identity.node_id == leaver) continue;
        const uint8_t its = peer->is_known ? peer->level : unknown;
        if (its < level) level = its;
    }
    return level;
}

void peers_remove(struct peers *peers, struct peer *peer)
{
    CHECK(peer >= peers->list);
    CHECK(peer < peers->list + peers->count);
    if (peer_exists(peer)) peers->others--;
    buf_close(&peer->in);
    buf_close(&peer->out);
    for (uint32_t lane = 0; lane < FRAGMENT_CLASS_COUNT; lane++) {
        fragment_lane_close(&peer->lanes[lane]);
    }
    memset(peer, 0, sizeof *peer);
}

void peers_close(struct peers *peers)
{
    for (uint32_t i = 0; i < peers->count; i++) peers_remove(peers, &peers->list[i]);
    buf_close(&peers->self_change.payload);
    buf_close(&peers->heard.payload);
    memset(peers, 0, sizeof *peers);
}

enum err peers_add(struct peers *peers, uint64_t node_id, const char *name,
                   const char *peer_address)
{
    CHECK(node_id != 0);
    if (node_id == peers->self.node_id) return ERR_EXISTS;
    if (peers_find(peers, node_id) != NULL) return ERR_EXISTS;
    uint32_t place = 0;
    while (place < peers->count && peer_exists(&peers->list[place])) place++;
    if (place == PEERS_MAX) return ERR_FULL;
    if (place == peers->count) peers->count++;
    peers->others++;
    struct peer *peer = &peers->list[place];
    memset(peer, 0, sizeof *peer);
    peer->identity.node_id = node_id;
    snprintf(peer->identity.name, sizeof peer->identity.name, "%s", name);
    snprintf(peer->identity.peer_address, sizeof peer->identity.peer_address, "%s", peer_address);
    snprintf(peer->listed_address, sizeof peer->listed_address, "%s", peer_address);
    return OK;
}

/* ---- how many, and who votes ------------------------------------------------------------------------- */

static uint8_t votes_of(uint64_t node_id, const struct guard_configuration *newest,
                        const struct guard_configuration *committed)
{
    uint8_t votes = 0;
    if (guard_role(newest, node_id) == GUARD_VOTER) votes |= PEER_VOTES_NEWEST;
    if (guard_role(committed, node_id) == GUARD_VOTER) votes |= PEER_VOTES_COMMITTED;
    return votes;
}

void peers_set_votes(struct peers *peers, const struct guard_configuration *newest,
                     const struct guard_configuration *committed)
{
    peers->self_votes = votes_of(peers->self.node_id, newest, committed);
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = &peers->list[i];
        if (peer_exists(peer)) peer->votes = votes_of(peer->identity.node_id, newest, committed);
    }
}

uint32_t peers_others(const struct peers *peers)
{
    return peers->others;
}

uint32_t peers_other_voters(const struct peers *peers)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < peers->count; i++) count += peers->list[i].votes == PEER_VOTES_BOTH;
    return count;
}

uint64_t peers_pair(const struct peers *peers)
{
    uint64_t other = 0;
    if (peers->self_votes != PEER_VOTES_BOTH) return 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        if (peer->votes == 0) continue;
        if (peer->votes != PEER_VOTES_BOTH || other != 0) return 0;
        other = peer->identity.node_id;
    }
    return other;
}

/* By one configuration: @which is its bit. */
static uint32_t voters_by(const struct peers *peers, uint8_t which)
{
    uint32_t count = (peers->self_votes & which) != 0 ? 1 : 0;
    for (uint32_t i = 0; i < peers->count; i++) count += (peers->list[i].votes & which) != 0;
    return count;
}

uint32_t peers_voters(const struct peers *peers)
{
    return voters_by(peers, PEER_VOTES_NEWEST);
}

static bool suffice_by(const struct peers *peers, uint32_t places, uint8_t which)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        count += (places >> i & 1u) != 0 && (peers->list[i].votes & which) != 0;
    }
    return 2 * count > voters_by(peers, which);
}

bool peers_suffice(const struct peers *peers, uint32_t places)
{
    return suffice_by(peers, places, PEER_VOTES_NEWEST) &&
           suffice_by(peers, places, PEER_VOTES_COMMITTED);
}

/* ---- finding ------------------------------------------------------------------------------------------ */

struct peer *peers_find(struct peers *peers, uint64_t node_id)
{
    if (node_id == 0) return NULL;
    for (uint32_t i = 0; i < peers->count; i++) {
        if (peers->list[i].identity.node_id == node_id) return &peers->list[i];
    }
    return NULL;
}

const char *peers_name(const struct peers *peers, uint64_t node_id)
{
    if (node_id == peers->self.node_id) return peers->self.name;
    for (uint32_t i = 0; i < peers->count; i++) {
        if (peers->list[i].identity.node_id == node_id) return peers->list[i].identity.name;
    }
    return "";
}

uint64_t peer_queued(const struct peer *peer)
{
    CHECK(peer->out_start <= peer->out.size);
    return peer->out.size - peer->out_start;
}

static void queue_shift(struct peer *peer)
{
    const bool is_empty = peer->out_start == peer->out.size;
    if (!is_empty && peer->out_start < QUEUE_SHIFT_SIZE) return;
    buf_shift(&peer->out, peer->out_start);
    peer->out_start = 0;
    buf_trim(&peer->out, QUEUE_KEEP_SIZE);
}

struct fragment_lane *peer_lane(struct peer *peer, uint8_t type)
{
    const enum fragment_class class = fragment_class(type);
    CHECK(class != FRAGMENT_CLASS_COUNT);
    return &peer->lanes[class];
}

static bool may_queue(struct peer *peer)
{
    if (peer->is_connected && peer_queued(peer) <= PEER_QUEUE_SIZE_MAX) return true;
    peer->dropped_count++;
    return false;
}

static uint64_t item_begin(struct peer *peer, struct fragment_lane *lane, uint64_t token)
{
    peer->uses_lanes = true;
    return fragment_item_begin(lane, token);
}

struct buf *peer_frame_begin(struct peers *peers, struct peer *peer, uint8_t type, uint64_t *start)
{
    if (!may_queue(peer)) return NULL;
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, type);
    peer->open_lane = NULL;
    if (fragment_class(type) == FRAGMENT_RAFT) {
        struct fragment_lane *lane = peer_lane(peer, type);
        if (fragment_lane_busy(lane)) { /* Nothing may overtake what is there. */
            if (lane->queue.size - lane->start > BEHIND_SIZE_MAX) {
                peer->dropped_count++;
                return NULL;
            }
            peer->open_lane = lane;
            *start = item_begin(peer, lane, 0);
            (void)wire_begin(&lane->queue, &frame);
            return &lane->queue;
        }
    }
    queue_shift(peer);
    *start = wire_begin(&peer->out, &frame);
    return &peer->out;
}

/* The frame in the queue from @start on is too big for it. */
static bool move_to_lane(struct peer *peer, uint64_t start)
{
    struct fragment_lane *lane = peer_lane(peer, wire_type(peer->out.data + start));
    if (fragment_lane_busy(lane)) {
        peer_frame_cancel(peer, start);
        peer->dropped_count++;
        return false;
    }
    const uint64_t place = item_begin(peer, lane, 0);
    buf_append(&lane->queue, peer->out.data + start, peer->out.size - start);
    fragment_item_end(lane, place, false, 0);
    peer->out.size = start;
    return true;
}

bool peer_frame_end(struct peer *peer, uint64_t start)
{
    struct fragment_lane *lane = peer->open_lane;
    struct buf *out = lane != NULL ? &lane->queue : &peer->out;
    const bool is_whole = out->size - start <= PEER_WHOLE_SIZE_MAX;
    CHECK(out->size - start <= PEER_FRAME_SIZE_MAX);
    peer->open_lane = NULL;
    if (is_whole) wire_end(out, start);
    if (lane != NULL) {
        fragment_item_end(lane, start, is_whole, 0);
    } else if (!is_whole && !move_to_lane(peer, start)) {
        return false;
    }
    peer->sent_count++;
    return true;
}

void peer_frame_cancel(struct peer *peer, uint64_t start)
{
    if (peer->open_lane != NULL) {
        fragment_item_cancel(peer->open_lane, start);
        peer->open_lane = NULL;
        return;
    }
    CHECK(start >= peer->out_start);
    CHECK(start <= peer->out.size);
    peer->out.size = start;
}

/* ---- big frames ----------------------------------------------------------------------------------------- */

struct buf *peer_big_begin(struct peers *peers, struct peer *peer, uint8_t type, uint64_t token,
                           uint64_t *start)
{
    struct fragment_lane *lane = peer_lane(peer, type);
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, type);
    CHECK(!fragment_lane_busy(lane));
    if (!may_queue(peer)) return NULL;
    peer->open_lane = lane;
    *start = item_begin(peer, lane, token);
    (void)wire_begin(&lane->queue, &frame);
    return &lane->queue;
}

bool peer_send_asked(struct peers *peers, struct peer *peer, uint8_t type, struct slice head,
                     uint64_t rest, uint64_t token)
{
    struct fragment_lane *lane = peer_lane(peer, type);
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, type);
    if (!may_queue(peer)) return false;
    const uint64_t start = item_begin(peer, lane, token);
    (void)wire_begin(&lane->queue, &frame);
    buf_append(&lane->queue, head.data, head.size);
    fragment_item_end(lane, start, false, rest);
    peer->sent_count++;
    return true;
}

void peer_send_ahead(struct peers *peers, struct peer *peer, uint8_t type, struct slice body)
{
    CHECK(WIRE_HEADER_SIZE + body.size <= PEER_WHOLE_SIZE_MAX);
    if (!may_queue(peer)) return;
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, type);
    const uint64_t start = wire_begin(&peer->out, &frame);
    buf_append(&peer->out, body.data, body.size);
    wire_end(&peer->out, start);
}

void peer_lane_drop(struct peers *peers, struct peer *peer, uint8_t type)
{
    struct fragment_lane *lane = peer_lane(peer, type);
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, WIRE_FRAGMENT);
    const uint64_t start = wire_begin(&peer->out, &frame);
    lane->is_paused = false; /* A paused lane hides the frame that the peer must discard. */
    if (fragment_lane_drop(lane, &peer->out)) {
        wire_end(&peer->out, start);
    } else {
        peer->out.size = start;
    }
}

void peer_give(struct peers *peers, struct peer *peer, const struct fragment_piece *piece,
               struct slice data)
{
    struct fragment_lane *lane = peer_lane(peer, piece->type);
    const struct wire_frame frame = handshake_frame(peers, peer->identity.node_id, WIRE_FRAGMENT);
    queue_shift(peer);
    const uint64_t start = wire_begin(&peer->out, &frame);
    fragment_write(lane, piece, data, &peer->out);
    wire_end(&peer->out, start);
    fragment_taken(lane, piece);
}

bool peer_pump(struct peers *peers, struct peer *peer, struct fragment_piece *piece)
{
    uint32_t idle = 0;
    peer->uses_lanes = peer_lanes_busy(peer) || peer->open_lane != NULL;
    if (!peer->uses_lanes) return false;
    while (idle < FRAGMENT_CLASS_COUNT && peer_queued(peer) < PUMP_SIZE) {
        struct fragment_lane *lane = &peer->lanes[peer->lane_next];
        peer->lane_next = (peer->lane_next + 1) % FRAGMENT_CLASS_COUNT;
        if (!fragment_next(lane, piece)) {
            idle++;
            continue;
        }
        idle = 0;
        if (piece->is_asked) return true;
        if (piece->is_whole) {
            queue_shift(peer);
            buf_append(&peer->out, piece->data.data, piece->data.size);
            fragment_taken(lane, piece);
        } else {
            peer_give(peers, peer, piece, piece->data);
        }
    }
    return false;
}

bool peer_is_sending_big(struct peer *peer, uint8_t type)
{
    return fragment_lane_busy(peer_lane(peer, type));
}

bool peer_lanes_busy(const struct peer *peer)
{
    if (!peer->uses_lanes) return false;
    for (uint32_t i = 0; i < FRAGMENT_CLASS_COUNT; i++) {
        if (fragment_lane_busy(&peer->lanes[i])) return true;
    }
    return false;
}

bool peer_send(struct peers *peers, struct peer *peer, uint8_t type, struct slice body)
{
    uint64_t start = 0;
    const bool is_big = WIRE_HEADER_SIZE + body.size > PEER_WHOLE_SIZE_MAX;
    if (is_big && peer_is_sending_big(peer, type)) {
        peer->dropped_count++;
        return false;
    }
    struct buf *out = is_big ? peer_big_begin(peers, peer, type, 0, &start)
                             : peer_frame_begin(peers, peer, type, &start);
    if (out == NULL) return false;
    buf_append(out, body.data, body.size);
    return peer_frame_end(peer, start);
}

const char *peer_client_address(const struct peer_identity *node, bool is_cluster, bool is_tls)
{
    if (is_tls) return is_cluster ? node->tls_cluster_address : node->tls_client_address;
    return is_cluster ? node->cluster_client_address : node->client_address;
}

/* Copies of a directory share a start id if no peer had accepted that start. The address then tells them apart. */
uint64_t peer_process(const struct peer_identity *node)
{
    const uint64_t start = (node->directory_id * 31 + node->incarnation) * 31 + node->start_id;
    return hash64_seeded(node->client_address, strlen(node->client_address), start) >> 1 | 1;
}

void peer_up(struct peers *peers, struct peer *peer)
{
    peer_down(peer);
    peer->link_count++;
    peer->is_dialed = true;
    peer->hello_change_index = peers->self_change.index;
    handshake_write(peers, peer->identity.node_id, WIRE_HELLO, &peer->out);
}

void peer_down(struct peer *peer)
{
    peer->is_connected = false;
    peer->is_dialed = false;
    peer->certified = NULL;
    peer->in.size = 0;
    peer->out.size = 0;
    peer->out_start = 0;
    buf_trim(&peer->in, 0);
    buf_trim(&peer->out, QUEUE_KEEP_SIZE);
    for (uint32_t i = 0; i < FRAGMENT_CLASS_COUNT; i++) fragment_lane_close(&peer->lanes[i]);
}

static void note_refusal(struct peers *peers, struct peer *peer, const char *text,
                         enum handshake_refusal kind)
{
    (void)snprintf(peer->refusal, sizeof peer->refusal, "%s", text);
    peer->offer_received = (struct peer_offer){0};
    peer->refuses = kind == HANDSHAKE_OUTDATED;
    /* A later WELCOME may only mean that the peer has forgotten. See node/replication/rejoin.h. */
    if (kind == HANDSHAKE_OUTDATED) peers->self_refused = true;
    if (kind == HANDSHAKE_REMOVED) peers->self_removed = true;
}

/* The one frame that an acceptor sends: WELCOME or REFUSE. */
static enum err answer_read(struct peers *peers, struct peer *peer, const struct wire_frame *frame,
                            char *message)
{
    if (frame->type == WIRE_REFUSE) {
        /* What another cluster's node at this address says of our directory means nothing. */
        const bool is_member = frame->from == peer->identity.node_id &&
                               frame->cluster_id == peers->cluster_id;
        struct peer_offer offer;
        const enum handshake_refusal kind = handshake_refusal(frame, message, &offer);
        note_refusal(peers, peer, message, is_member ? kind : HANDSHAKE_OTHER);
        if (peer->refuses) peer->offer_received = offer;
        return ERR_FOREIGN;
    }
    if (frame->type != WIRE_WELCOME || peer->is_connected) {
        snprintf(message, MESSAGE_SIZE, "%s sent a frame of type %u instead of a welcome",
                 peer->identity.name, frame->type);
        return ERR_CORRUPT;
    }
    if (frame->from != peer->identity.node_id) {
        snprintf(message, MESSAGE_SIZE, "the node at %.100s has the id %016llx, not %016llx of %s",
                 peer->identity.peer_address, (unsigned long long)frame->from,
                 (unsigned long long)peer->identity.node_id, peer->identity.name);
        return ERR_FOREIGN;
    }
    enum handshake_refusal kind; /* We do not talk to it then; it hears why when it dials us. */
    const enum err err = handshake_read(peers, frame, peer->certified, message, &kind);
    if (err != OK) return err;
    peer->is_connected = true;
    note_refusal(peers, peer, "", HANDSHAKE_OTHER);
    return OK;
}

enum err peer_feed(struct peers *peers, struct peer *peer, struct slice bytes, char *message)
{
    message[0] = 0;
    buf_append(&peer->in, bytes.data, bytes.size);
    for (;;) {
        struct wire_frame frame = {0};
        uint64_t size = 0;
        enum err err = wire_decode(buf_slice(&peer->in), &frame, &size);
        if (err == ERR_MORE && peer->in.size > HANDSHAKE_FRAME_SIZE_MAX) err = ERR_CORRUPT;
        if (err == ERR_MORE) return OK;
        if (err != OK) {
            snprintf(message, MESSAGE_SIZE,
                     "the answer of %s at %.100s violates the peer protocol: %s",
                     peer->identity.name, peer->identity.peer_address, err_name(err));
            return err;
        }
        err = answer_read(peers, peer, &frame, message);
        if (err != OK) return err;
        buf_shift(&peer->in, size);
    }
}

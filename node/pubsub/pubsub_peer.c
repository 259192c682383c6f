/* pubsub_peer.c - sends messages to the peers and receives theirs, with flow control. */
#include "node/pubsub/pubsub_inner.h"

#include "node/config/config.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define ACK_SIZE 24u
#define ACK_COST (PUBSUB_WINDOW_SIZE / 16) /* Accepted cost that triggers an acknowledgement. */
#define QUEUED_SIZE_MAX (512u * KIB)       /* Raft messages wait behind little more than this. */

STATIC_CHECK(FRAGMENT_SIZE + PUBSUB_CHANNEL_SIZE_MAX + 4096 <= PEER_WHOLE_SIZE_MAX,
             "a small message travels whole");
STATIC_CHECK(VALUE_SIZE_MAX + PUBSUB_CHANNEL_SIZE_MAX + 4096 <= PEER_FRAME_SIZE_MAX,
             "any message fits in a frame");

/* A message in the backlog of one or more peers. */
struct outgoing {
    uint32_t references;
    struct pubsub_message message; /* Its bytes are stored behind the struct. */
};

static struct peer *peer_at(const struct core *core, uint32_t place)
{
    return &core->peers->list[place];
}

static bool is_current(const struct core *core, const struct peer *peer)
{
    return peer->level >= WIRE_LEVEL_LARGE && core->peers->self_level >= WIRE_LEVEL_LARGE;
}

/* ---- connections ------------------------------------------------------------------------------------------- */

static void pop(struct pubsub *pubsub, struct pubsub_sender *sender)
{
    struct outgoing *outgoing = sender->backlog[sender->first];
    const uint64_t cost = pubsub_cost_of(&outgoing->message);
    sender->first = (sender->first + 1) & (sender->capacity - 1);
    sender->backlog_size -= cost;
    sender->is_fragmenting = false;
    if (--outgoing->references == 0) {
        pubsub->backlog_size -= cost;
        mem_free(outgoing);
    }
    if (--sender->count > 0) return;
    mem_free(sender->backlog);
    sender->backlog = NULL;
    sender->capacity = sender->first = 0;
    sender->is_stalled = false;
}

static void close_sender(struct pubsub *pubsub, struct pubsub_sender *sender)
{
    pubsub->dropped += sender->count;
    while (sender->backlog != NULL) pop(pubsub, sender);
    *sender = (struct pubsub_sender){0};
    pubsub->is_due = true;
}

void pubsub_peers_close(struct pubsub *pubsub)
{
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        close_sender(pubsub, &pubsub->senders[place]);
        pubsub_fence_close(pubsub, place);
    }
}

/* Returns the sender for @place, or NULL if its connection is gone. */
static struct pubsub_sender *sender_at(struct core *core, uint32_t place)
{
    struct pubsub_sender *sender = &pubsub_of(core)->senders[place];
    const struct peer *peer = peer_at(core, place);
    if (sender->stream == 0) return NULL;
    if (peer->is_connected && peer->identity.node_id == sender->node_id &&
        peer->link_count == sender->link_count && is_current(core, peer))
        return sender;
    close_sender(pubsub_of(core), sender);
    core->more = true;
    return NULL;
}

void pubsub_peer_up(struct core *core, struct peer *peer)
{
    struct pubsub *pubsub = pubsub_of(core);
    const struct peers *peers = core->peers;
    const uint32_t place = (uint32_t)(peer - peers->list);
    struct pubsub_sender *sender = &pubsub->senders[place];
    close_sender(pubsub, sender);
    if (!is_current(core, peer)) return;
    pubsub->stream_count++;
    sender->stream = hash64_seeded(&pubsub->stream_count, 8, peers->self.start_id) | 1;
    sender->node_id = peer->identity.node_id;
    sender->link_count = peer->link_count;
    sender->next_change = pubsub->changes.next;
    if (list_empty(&pubsub->changes))
        sender->sent_sequence = sender->acked_sequence = pubsub->sequence;
    /* The last acknowledgement may have been lost with the previous connection. */
    if (pubsub->receivers[place].stream != 0) pubsub_acknowledge(core, place);
}

static void close_receiver(struct pubsub *pubsub, uint32_t place)
{
    if (pubsub->receivers[place].stream == 0) return;
    pubsub_fence_close(pubsub, place);
    pubsub->receivers[place] = (struct pubsub_receiver){0};
    pubsub->live_places &= ~(1u << place);
    pubsub_sync_forget(pubsub, place);
}

void pubsub_peer_lost(struct core *core, uint64_t node_id)
{
    struct peers *peers = core->peers;
    const struct peer *peer = peers_find(peers, node_id);
    if (peer != NULL) close_receiver(pubsub_of(core), (uint32_t)(peer - peers->list));
}

void pubsub_tick(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    const uint64_t now_ms = core->now_ms;
    for (uint32_t place = 0; place < core->peers->count; place++) {
        struct pubsub_receiver *receiver = &pubsub->receivers[place];
        const struct peer *peer = peer_at(core, place);
        (void)sender_at(core, place); /* It closes a stale sender. */
        if (peer->identity.node_id != receiver->node_id) close_receiver(pubsub, place);
        if (receiver->stream == 0) continue;
        if (receiver->frame_count != peer->received_count) {
            receiver->frame_count = peer->received_count;
            receiver->heard_ms = now_ms;
            pubsub->live_places |= 1u << place;
        } else if (now_ms - receiver->heard_ms >= PUBSUB_SILENT_MS) {
            pubsub->live_places &= ~(1u << place);
        }
    }
}

/* ---- sending ----------------------------------------------------------------------------------------------- */

struct buf *pubsub_frame_begin(struct core *core, uint32_t place, uint8_t type, uint64_t *start)
{
    struct peer *peer = peer_at(core, place);
    if (peer_queued(peer) >= QUEUED_SIZE_MAX) return NULL;
    struct buf *body = peer_frame_begin(core->peers, peer, type, start);
    if (body != NULL) buf_u64(body, pubsub_of(core)->senders[place].stream);
    return body;
}

static void put_address(struct buf *body, const struct pubsub_message *message)
{
    buf_u8(body, (uint8_t)message->kind);
    buf_sized(body, message->channel);
}

static bool is_large(const struct pubsub_message *message)
{
    return message->text.size > FRAGMENT_SIZE;
}

static bool has_credit(const struct pubsub_sender *sender)
{
    return sender->sent_cost - sender->acked_cost < PUBSUB_WINDOW_SIZE;
}

static bool send_whole(struct core *core, uint32_t place, const struct pubsub_message *message)
{
    uint64_t start = 0;
    struct buf *body = pubsub_frame_begin(core, place, WIRE_MESSAGE, &start);
    if (body == NULL) return false;
    put_address(body, message);
    buf_append(body, message->text.data, message->text.size);
    (void)peer_frame_end(peer_at(core, place), start); /* It is small. */
    pubsub_of(core)->senders[place].sent_cost += pubsub_cost_of(message);
    return true;
}

static void begin_fragments(struct core *core, uint32_t place, const struct pubsub_message *message)
{
    struct pubsub_sender *sender = &pubsub_of(core)->senders[place];
    struct buf head = {0};
    buf_u64(&head, sender->stream);
    put_address(&head, message);
    sender->is_fragmenting = peer_send_asked(core->peers, peer_at(core, place), WIRE_MESSAGE,
                                             buf_slice(&head), message->text.size, sender->stream);
    if (sender->is_fragmenting) sender->sent_cost += pubsub_cost_of(message);
    buf_close(&head);
}

static void note_progress(const struct core *core, struct pubsub_sender *sender)
{
    sender->progress_ms = core->now_ms;
    sender->is_stalled = false;
}

void pubsub_supply_fragment(struct core *core, struct peer *peer,
                            const struct fragment_piece *piece)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct peers *peers = core->peers;
    struct pubsub_sender *sender = &pubsub->senders[peer - peers->list];
    if (sender->stream != piece->token) {
        peer_lane_drop(peers, peer, WIRE_MESSAGE);
        return;
    }
    CHECK(sender->is_fragmenting);
    const struct slice text = sender->backlog[sender->first]->message.text;
    const bool is_last = piece->rest_offset + piece->size == text.size;
    peer_give(peers, peer, piece, slice_of(text.data + piece->rest_offset, piece->size));
    note_progress(core, sender);
    if (!is_last) return;
    pop(pubsub, sender);
    core->more = true; /* The next message may follow, and publishers may continue. */
}

static void send_backlog(struct core *core, uint32_t place)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_sender *sender = &pubsub->senders[place];
    while (sender->count > 0 && !sender->is_fragmenting && has_credit(sender)) {
        const struct pubsub_message *message = &sender->backlog[sender->first]->message;
        if (is_large(message)) {
            begin_fragments(core, place, message);
            break;
        }
        if (!send_whole(core, place, message)) break;
        pop(pubsub, sender);
        note_progress(core, sender);
        core->more = true;
    }
    if (sender->count == 0 || sender->is_stalled) return;
    sender->is_stalled = core->now_ms - sender->progress_ms >= PUBSUB_STALL_MS;
    if (sender->is_stalled) core->more = true;
}

struct pubsub_message pubsub_copy_message(const struct pubsub_message *message, uint8_t *bytes)
{
    const uint64_t channel_size = message->channel.size;
    if (channel_size > 0) memcpy(bytes, message->channel.data, channel_size);
    if (message->text.size > 0)
        memcpy(bytes + channel_size, message->text.data, message->text.size);
    return (struct pubsub_message){.kind = message->kind,
                                   .channel = slice_of(bytes, channel_size),
                                   .text = slice_of(bytes + channel_size, message->text.size)};
}

static struct outgoing *copy_message(struct pubsub *pubsub, const struct pubsub_message *message)
{
    struct outgoing *outgoing = mem_alloc(sizeof *outgoing + message->channel.size +
                                          message->text.size);
    *outgoing = (struct outgoing){
        .message = pubsub_copy_message(message, (uint8_t *)(outgoing + 1))};
    pubsub->backlog_size += pubsub_cost_of(message);
    return outgoing;
}

static void enqueue(struct core *core, struct pubsub_sender *sender, struct outgoing *outgoing)
{
    if (sender->count == 0) note_progress(core, sender);
    if (sender->count == sender->capacity) {
        sender->backlog = mem_ring_grow(sender->backlog, &sender->capacity, &sender->first,
                                        sizeof(struct outgoing *));
    }
    sender->backlog[(sender->first + sender->count++) & (sender->capacity - 1)] = outgoing;
    sender->backlog_size += pubsub_cost_of(&outgoing->message);
    outgoing->references++;
    pubsub_of(core)->is_due = true;
}

/* Sends to a peer of an older release, which has no flow control. Returns false if the message is dropped. */
static bool send_legacy(struct core *core, struct peer *peer, const struct pubsub_message *message)
{
    uint64_t start = 0;
    if (!peer->is_connected) return false;
    if (message->kind == PUBSUB_SHARD) return true; /* It has no such subscribers. */
    if (message->channel.size + message->text.size > PUBLISH_LEGACY_SIZE_MAX) return false;
    if (peer_queued(peer) >= PUBLISH_QUEUE_SIZE) return false;
    struct buf *body = peer_frame_begin(core->peers, peer, WIRE_PUBLISH, &start);
    if (body == NULL) return false;
    buf_u32(body, (uint32_t)message->channel.size);
    buf_u32(body, (uint32_t)message->text.size);
    buf_append(body, message->channel.data, message->channel.size);
    buf_append(body, message->text.data, message->text.size);
    return peer_frame_end(peer, start);
}

/* *@outgoing is the copy that the backlogs share, or NULL. Returns false if the peer has no sender. */
static bool send_or_enqueue(struct core *core, uint32_t place, const struct pubsub_message *message,
                            struct outgoing **outgoing)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_sender *sender = sender_at(core, place);
    if (sender == NULL) return false;
    if (sender->is_stalled && sender->backlog_size >= core->config->max_inflight_size) {
        pubsub->dropped++;
        return true;
    }
    sender->queued_cost += pubsub_cost_of(message);
    if (sender->count > 0 || is_large(message) || !has_credit(sender) ||
        !send_whole(core, place, message)) {
        if (*outgoing == NULL) *outgoing = copy_message(pubsub, message);
        enqueue(core, sender, *outgoing);
    }
    return true;
}

void pubsub_send_to(struct core *core, uint32_t place, const struct pubsub_message *message)
{
    struct outgoing *outgoing = NULL;
    (void)send_or_enqueue(core, place, message, &outgoing);
}

void pubsub_send(struct core *core, const struct pubsub_message *message)
{
    struct peers *peers = core->peers;
    struct outgoing *outgoing = NULL;
    for (uint32_t place = 0; place < peers->count; place++) {
        if (peer_exists(&peers->list[place]) && !send_or_enqueue(core, place, message, &outgoing) &&
            !send_legacy(core, &peers->list[place], message))
            pubsub_of(core)->dropped++;
    }
}

bool pubsub_has_backlog(const struct core *core)
{
    const struct pubsub *pubsub = pubsub_of(core);
    if (pubsub->backlog_size == 0) return false;
    const uint64_t size_max = core->config->max_inflight_size / 2;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        const struct pubsub_sender *sender = &pubsub->senders[place];
        if (!sender->is_stalled && sender->backlog_size >= size_max) return true;
    }
    return false;
}

/* ---- receiving --------------------------------------------------------------------------------------------- */

void pubsub_acknowledge(struct core *core, uint32_t place)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    uint8_t body[ACK_SIZE];
    const bool accepts = pubsub->queue_size < PUBLISH_QUEUE_SIZE;
    const uint64_t cost = accepts ? receiver->cost : receiver->acked_cost;
    if (receiver->held == NULL) receiver->acked_sequence = receiver->mirrored_sequence;
    put_u64(body, receiver->stream);
    put_u64(body + 8, receiver->acked_sequence);
    put_u64(body + 16, cost);
    struct peer *peer = peer_at(core, place);
    /* If there is no connection, pubsub_peer_up() sends it. */
    if (!peer->is_connected ||
        peer_send(core->peers, peer, WIRE_PUBSUB_ACK, slice_of(body, sizeof body)))
        receiver->acked_cost = cost;
}

static enum err receive_ack(struct core *core, uint32_t place, uint64_t stream,
                            struct reader *reader)
{
    struct pubsub_sender *sender = sender_at(core, place);
    const uint64_t sequence = reader_u64(reader);
    const uint64_t cost = reader_u64(reader);
    if (reader->bad || reader->at != reader->end) return ERR_CORRUPT;
    if (sender == NULL || sender->stream != stream) return OK;
    if (sequence > pubsub_of(core)->sequence || cost > sender->sent_cost) return ERR_CORRUPT;
    if (sequence > sender->acked_sequence) sender->acked_sequence = sequence;
    if (cost > sender->acked_cost) sender->acked_cost = cost;
    pubsub_of(core)->is_due = true;
    return OK;
}

static enum err receive_message(struct core *core, uint32_t place, struct reader *reader,
                                struct buf *owner)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    const uint8_t kind = reader_u8(reader);
    const struct slice channel = reader_sized(reader);
    if (reader->bad || (kind != PUBSUB_CHANNEL && kind != PUBSUB_SHARD && kind != PUBSUB_FENCE))
        return ERR_CORRUPT;
    const struct pubsub_message message = {
        .kind = kind,
        .channel = channel,
        .text = slice_of(reader->at, (uint64_t)(reader->end - reader->at))};
    if (channel.size > PUBSUB_CHANNEL_SIZE_MAX || message.text.size > VALUE_SIZE_MAX)
        return ERR_CORRUPT;
    if (kind == PUBSUB_FENCE && !pubsub_fence_is_valid(&message)) return ERR_CORRUPT;
    if (receiver->cost + receiver->held_cost - receiver->acked_cost >= PUBSUB_WINDOW_SIZE)
        return ERR_CORRUPT;
    pubsub_fence_receive(core, place, &message, owner);
    if (receiver->cost - receiver->acked_cost >= ACK_COST) pubsub->is_due = true;
    return OK;
}

static enum err receive_legacy(struct core *core, struct reader *reader)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_message message = {.kind = PUBSUB_CHANNEL};
    const uint64_t channel_size = reader_u32(reader);
    const uint64_t text_size = reader_u32(reader);
    message.channel = reader_bytes(reader, channel_size);
    message.text = reader_bytes(reader, text_size);
    if (reader->bad || reader->at != reader->end) return ERR_CORRUPT;
    if (channel_size > PUBSUB_CHANNEL_SIZE_MAX) return ERR_CORRUPT;
    if (channel_size + text_size > PUBLISH_LEGACY_SIZE_MAX) return ERR_CORRUPT;
    if (pubsub->queue_size >= PUBLISH_QUEUE_SIZE) {
        pubsub->dropped++;
    } else {
        pubsub_deliver(core, &message, NULL);
    }
    return OK;
}

enum err pubsub_receive(struct core *core, const struct wire_frame *frame)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct peers *peers = core->peers;
    struct reader reader = reader_of(frame->body);
    if (core->shard->id != 0) return OK; /* The counts in this core are its mirror. */
    if (frame->type == WIRE_PUBLISH) return receive_legacy(core, &reader);
    const struct peer *peer = peers_find(peers, frame->from);
    const uint64_t stream = reader_u64(&reader);
    if (peer == NULL || stream == 0) return ERR_CORRUPT;
    const uint32_t place = (uint32_t)(peer - peers->list);
    if (frame->type == WIRE_PUBSUB_ACK) return receive_ack(core, place, stream, &reader);
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    if (receiver->stream != stream) close_receiver(pubsub, place);
    receiver->stream = stream;
    receiver->node_id = frame->from;
    receiver->heard_ms = core->now_ms;
    pubsub->live_places |= 1u << place;
    if (frame->type == WIRE_MESSAGE) return receive_message(core, place, &reader, frame->owner);
    return pubsub_sync_receive(core, place, &reader);
}

bool pubsub_peers_turn(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    bool owes_ack = false;
    for (uint32_t place = 0; place < core->peers->count; place++) {
        const struct pubsub_receiver *receiver = &pubsub->receivers[place];
        owes_ack |= pubsub_fence_serve(core, place);
        if (sender_at(core, place) != NULL) send_backlog(core, place);
        if (receiver->cost - receiver->acked_cost < ACK_COST) continue;
        if (pubsub->queue_size < PUBLISH_QUEUE_SIZE) pubsub_acknowledge(core, place);
        owes_ack |= receiver->cost != receiver->acked_cost;
    }
    return owes_ack || pubsub->backlog_size > 0;
}

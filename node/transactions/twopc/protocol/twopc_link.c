#include "node/transactions/twopc/protocol/twopc_link.h"

#include "node/engine/shard.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"

#define HEADER_SIZE 43u
#define CHUNK_SIZE (128u * KIB)
#define WINDOW_SIZE (512u * KIB)
#define KEPT_SIZE                                                                                  \
    (2u * MIB) /* A larger buffer is freed after use, and does not grow by doubling. */
#define HEARTBEAT_MS 100u
#define MISSED_HEARTBEATS 3u /* Beyond an election timeout. */

bool twopc_link_decode(const struct bus_message *raw, struct twopc_message *message)
{
    const uint8_t *at = raw->body.data;
    if (raw->body.size < HEADER_SIZE || at[0] < TWOPC_REQUEST || at[0] > TWOPC_CLOCK) return false;
    *message = (struct twopc_message){
        .peer = raw->from,
        .type = (enum twopc_type)at[0],
        .code = at[1],
        .offset = get_u64(at + 27),
        .received = get_u64(at + 35),
        .data = slice_of(at + HEADER_SIZE, raw->body.size - HEADER_SIZE)};
    memcpy(message->id.bytes, at + 2, INTENT_ID_SIZE);
    return true;
}

/* True if @message took the direct route. */
static bool transmit(struct core *core, const struct twopc_message *message, bool is_direct)
{
    uint8_t small[KIB];
    struct buf large = {0};
    const uint64_t size = HEADER_SIZE + message->data.size;
    if (message->peer.node == 0) return false;
    uint8_t *at = size <= sizeof small ? small : buf_extend(&large, size);
    at[0] = (uint8_t)message->type;
    at[1] = message->code;
    memcpy(at + 2, message->id.bytes, INTENT_ID_SIZE);
    put_u64(at + 27, message->offset);
    put_u64(at + 35, message->received);
    if (message->data.size > 0) memcpy(at + HEADER_SIZE, message->data.data, message->data.size);
    is_direct = is_direct && bus_send_direct(core, message->peer, slice_of(at, size));
    if (!is_direct) bus_send(core, message->peer, BUS_TWOPC, slice_of(at, size));
    buf_close(&large);
    return is_direct;
}

void twopc_link_send(struct core *core, const struct twopc_message *message)
{
    (void)transmit(core, message, bus_has_direct_route(core, message->peer.node));
}

void twopc_link_notify(struct core *core, struct bus_address to, enum twopc_type type,
                       const struct intent_id *id)
{
    twopc_link_send(core, &(struct twopc_message){.peer = to, .type = type, .id = *id});
}

/* ---- streams --------------------------------------------------------------------------------- */

void twopc_link_init(struct twopc_link *link, struct core *core, const struct intent_id *id,
                     struct bus_address peer, enum twopc_type type)
{
    *link = (struct twopc_link){.core = core,
                                .id = id,
                                .peer = peer,
                                .leader = shard_status_leader(core, peer.shard),
                                .type = type,
                                .last_type = type,
                                .is_direct = bus_has_direct_route(core, peer.node),
                                .heard_ms = core->now_ms,
                                .sent_ms = core->now_ms};
}

void twopc_link_close(struct twopc_link *link)
{
    buf_close(&link->in);
    buf_close(&link->out);
    buf_close(&link->frame);
}

static bool is_unused(const struct twopc_link *link)
{
    return link->sent == 0 && link->received == 0;
}

static void send_chunk(struct twopc_link *link, uint64_t size)
{
    CHECK(link->out_start + size <= link->out.size);

    const bool is_last = link->out_start + size == link->out.size;
    struct twopc_message message = {.peer = link->peer,
                                    .type = is_last ? link->last_type : link->type,
                                    .id = *link->id,
                                    .offset = link->sent,
                                    .received = link->received};
    if (size > 0) message.data = slice_of(link->out.data + link->out_start, size);
    link->has_reported_wait = link->is_waiting && size == 0;
    if (message.type == TWOPC_RESULTS)
        message.code = link->has_reported_wait ? TWOPC_WAITS : TWOPC_RUNS;
    link->is_direct = transmit(link->core, &message, link->is_direct);
    link->sent_ms = link->core->now_ms;
    if (is_unused(link)) link->heard_ms = link->first_sent_ms = link->sent_ms;
    link->reported = link->received;
    link->sent += size;
    link->out_start += size;
    if (!is_last) return;
    link->out.size = link->out_start = 0;
    buf_trim(&link->out, KEPT_SIZE);
}

void twopc_link_flush(struct twopc_link *link)
{
    while (link->sent - link->acknowledged < WINDOW_SIZE) {
        const uint64_t left = link->out.size - link->out_start;
        if (left < (link->is_corked ? CHUNK_SIZE : 1)) break;
        send_chunk(link, left < CHUNK_SIZE ? left : CHUNK_SIZE);
    }
    if (link->received - link->reported >= WINDOW_SIZE / 2 ||
        (link->has_reported_wait && !link->is_waiting) ||
        (link->core->now_ms - link->sent_ms >= HEARTBEAT_MS && !is_unused(link)))
        send_chunk(link, 0);
}

void twopc_link_finish(struct twopc_link *link, enum twopc_type type)
{
    CHECK(link->last_type == link->type); /* A participant votes once. */
    CHECK(type != link->type);

    link->last_type = type;
    link->is_corked = false;
    if (link->out.size == 0) send_chunk(link, 0);
    twopc_link_flush(link);
}

void twopc_link_abort(const struct twopc_link *link)
{
    const struct twopc_message message = {.peer = link->peer, .type = TWOPC_ABORT, .id = *link->id};
    (void)transmit(link->core, &message, link->is_direct);
}

bool twopc_link_accept(struct twopc_link *link, const struct twopc_message *message)
{
    if (message->peer.node != link->peer.node || message->offset != link->received ||
        message->received > link->sent)
        return false;
    if (link->in.size >= KEPT_SIZE && link->in.size + message->data.size > link->in.capacity)
        (void)buf_reserve_exact(&link->in, message->data.size + link->in.size / 4);
    buf_append(&link->in, message->data.data, message->data.size);
    link->received += message->data.size;
    link->acknowledged = message->received;
    link->heard_ms = link->core->now_ms;
    twopc_link_flush(link);
    return true;
}

bool twopc_link_read(struct twopc_link *link, struct slice *frame)
{
    if (link->in.size == 0) return false;
    struct reader reader = reader_of(
        slice_of(link->in.data + link->in_start, link->in.size - link->in_start));
    *frame = reader_sized(&reader);
    if (reader.bad) return false;
    /* More input may move link.in while a job uses the frame. */
    twopc_link_release(link);
    if (reader.at == reader.end) {
        const struct buf empty = link->frame;
        link->frame = link->in;
        link->in = empty;
        link->in_start = 0;
    } else {
        link->in_start = (uint64_t)(reader.at - link->in.data);
        buf_sized(&link->frame, *frame);
        frame->data = link->frame.data + sizeof(uint32_t);
    }
    return true;
}

void twopc_link_release(struct twopc_link *link)
{
    link->frame.size = 0;
    buf_trim(&link->frame, KEPT_SIZE);
}

bool twopc_link_has_frame(const struct twopc_link *link, uint64_t offset)
{
    CHECK(offset <= link->received);
    const uint64_t size = link->received - offset;
    return size >= sizeof(uint32_t) &&
           size - sizeof(uint32_t) >= get_u32(link->in.data + link->in.size - size);
}

bool twopc_link_is_lost(const struct twopc_link *link, uint64_t lost_node)
{
    const uint64_t leader = shard_status_leader(link->core, link->peer.shard);
    const uint64_t silence_ms = link->core->config->election_timeout_ms +
                                MISSED_HEARTBEATS * HEARTBEAT_MS;
    if (link->peer.node == lost_node || (leader != link->leader && leader != link->peer.node))
        return true;
    return !is_unused(link) && link->core->now_ms - link->heard_ms > silence_ms;
}

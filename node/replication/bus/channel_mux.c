/* channel_mux.c - the numbered, flow-controlled message stream that carries the channels between two cores. */
#include "node/engine/shard.h"
#include "node/replication/bus/channel_inner.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "storage/base/mem.h"

#define HEADER_SIZE 25u
#define MESSAGE_SIZE (64u * KIB) /* A message takes no further channel beyond this size. */
#define WINDOW_SIZE (1u * MIB)   /* Unacknowledged bytes. */
#define TICK_MS 1000u
#define TIMEOUT_ELECTIONS 2u
#define TIMEOUT_TICKS 3u

enum flag { FLAG_FROM_DIALER = 1, FLAG_PING = 2, FLAG_RESET = 4, FLAG_READS_WAITS = 8 };

static struct channels *channels_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->channels == NULL) {
        sharding->channels = mem_zero(sizeof *sharding->channels);
        list_init(&sharding->channels->muxes);
        list_init(&sharding->channels->pending);
        core->shard->is_sharded = true;
    }
    return sharding->channels;
}

struct channel_mux *channel_mux_find(struct core *core, struct bus_address peer, bool is_dialer)
{
    const struct channels *channels = channels_of(core);
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) {
        if (mux->peer.node == peer.node && mux->peer.shard == peer.shard &&
            mux->is_dialer == is_dialer)
            return mux;
    }
    return NULL;
}

static struct channel_mux *create(struct core *core, struct bus_address peer, bool is_dialer,
                                  uint64_t id)
{
    struct channel_mux *mux = mem_alloc(sizeof *mux);
    *mux = (struct channel_mux){
        .peer = peer, .id = id, .is_dialer = is_dialer, .heard_ms = core->now_ms};
    list_init(&mux->channels);
    list_init(&mux->dirty);
    list_append(&channels_of(core)->muxes, &mux->all);
    return mux;
}

struct channel_mux *channel_mux_dial(struct core *core, struct bus_address to)
{
    struct channel_mux *mux = channel_mux_find(core, to, true);
    return mux != NULL ? mux : create(core, to, true, shard_random(core->shard));
}

/* The peer is known not to process the messages from number @undelivered on. */
static void destroy(struct channel_mux *mux, uint64_t undelivered)
{
    LIST_EACH(struct channel, channel, &mux->channels, all) {
        channel_end(channel,
                    channel->open_sequence >= undelivered ? CHANNEL_REFUSED : CHANNEL_LOST);
    }
    list_remove(&mux->all);
    mem_free(mux);
}

static struct buf *begin_message(struct core *core, const struct channel_mux *mux, uint8_t flags)
{
    struct buf *message = &channels_of(core)->message;
    message->size = 0;
    uint8_t *header = buf_extend(message, HEADER_SIZE);
    put_u64(header, mux->id);
    put_u64(header + 8, mux->sent_count);
    header[16] = (uint8_t)(flags | (mux->is_dialer ? FLAG_FROM_DIALER | FLAG_READS_WAITS : 0));
    put_u64(header + 17, mux->received_size);
    return message;
}

static void send_message(struct core *core, struct channel_mux *mux, const struct buf *message)
{
    mux->sent_count++;
    mux->sent_size += message->size;
    mux->reported_size = mux->received_size;
    mux->owes_message = false;
    bus_send(core, mux->peer, BUS_CHANNEL, buf_slice(message));
}

static void reset(struct core *core, struct channel_mux *mux, uint64_t undelivered)
{
    send_message(core, mux, begin_message(core, mux, FLAG_RESET));
    destroy(mux, undelivered);
}

static void reset_node(struct core *core, uint64_t node)
{
    const struct channels *channels = channels_of(core);
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) {
        if (mux->peer.node == node) reset(core, mux, UINT64_MAX);
    }
}

static bool receive_records(struct core *core, struct channel_mux *mux, struct reader *records)
{
    while (records->at != records->end) {
        if (!channel_decode(core, mux, records)) return false;
    }
    return true;
}

void channel_receive(struct core *core, const struct bus_message *message)
{
    const bool is_returned = message->type == BUS_UNREACHABLE;
    if (is_returned && message->body.size == 0) reset_node(core, message->from.node);
    struct reader reader = reader_of(message->body);
    const uint64_t id = reader_u64(&reader);
    const uint64_t sequence = reader_u64(&reader);
    const uint8_t flags = reader_u8(&reader);
    const uint64_t acknowledged_size = reader_u64(&reader);
    if (reader.bad) return;
    const bool is_dialer = ((flags & FLAG_FROM_DIALER) != 0) == is_returned;
    struct channel_mux *mux = channel_mux_find(core, message->from, is_dialer);
    if (is_returned || (flags & FLAG_RESET) != 0) {
        if (mux == NULL || mux->id != id) return;
        if (is_returned) {
            reset(core, mux, sequence);
        } else {
            destroy(mux, UINT64_MAX);
        }
        return;
    }
    if (!is_dialer && sequence == 0) {
        if (mux != NULL) destroy(mux, UINT64_MAX);
        mux = create(core, message->from, false, id);
    }
    if (mux == NULL || mux->id != id) {
        bus_reject(core, message);
        return;
    }
    if (sequence != mux->received_count || acknowledged_size > mux->sent_size ||
        !receive_records(core, mux, &reader)) {
        reset(core, mux, UINT64_MAX);
        return;
    }
    mux->received_count++;
    mux->received_size += message->body.size;
    mux->acknowledged_size = acknowledged_size;
    mux->reads_waits = (flags & FLAG_READS_WAITS) != 0;
    mux->heard_ms = core->now_ms;
    if ((flags & FLAG_PING) != 0 || mux->received_size - mux->reported_size >= WINDOW_SIZE / 4)
        mux->owes_message = true;
}

static void flush(struct core *core, struct channel_mux *mux)
{
    while (!list_empty(&mux->dirty) && mux->sent_size - mux->acknowledged_size < WINDOW_SIZE) {
        struct buf *message = begin_message(core, mux, 0);
        while (!list_empty(&mux->dirty) && message->size < MESSAGE_SIZE)
            channel_encode(LIST_ITEM(mux->dirty.next, struct channel, dirty), message);
        if (message->size > HEADER_SIZE) send_message(core, mux, message);
    }
    if (mux->owes_message) send_message(core, mux, begin_message(core, mux, 0));
}

/* A local core cannot be partitioned away: if it has stopped, the bus returns the ping. */
static void tick(struct core *core, struct channel_mux *mux)
{
    const uint64_t silent_ms = core->now_ms - mux->heard_ms;
    const uint64_t timeout_ms = TIMEOUT_ELECTIONS * core->config->election_timeout_ms +
                                TIMEOUT_TICKS * TICK_MS;
    const bool is_remote = mux->peer.node != bus_self(core).node;
    if ((mux->is_dialer && list_empty(&mux->channels)) || (is_remote && silent_ms >= timeout_ms)) {
        reset(core, mux, UINT64_MAX);
        return;
    }
    LIST_EACH(struct channel, channel, &mux->channels, all) channel_trim(channel);
    if (silent_ms >= TICK_MS) send_message(core, mux, begin_message(core, mux, FLAG_PING));
}

void channel_refresh_logins(struct core *core)
{
    const struct channels *channels = core->sharding->channels;
    if (channels == NULL) return;
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) {
        LIST_EACH(struct channel, channel, &mux->channels, all) channel_refresh_login(channel);
    }
}

uint64_t channel_flush(struct core *core)
{
    struct channels *channels = core->sharding->channels;
    if (channels == NULL || list_empty(&channels->muxes)) return UINT64_MAX;
    if (core->now_ms >= channels->tick_ms) {
        channels->tick_ms = core->now_ms + TICK_MS;
        LIST_EACH(struct channel_mux, mux, &channels->muxes, all) tick(core, mux);
    }
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) flush(core, mux);
    return channels->tick_ms;
}

void channel_reset_all(struct core *core)
{
    const struct channels *channels = channels_of(core);
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) reset(core, mux, UINT64_MAX);
}

void channel_close_all(struct core *core)
{
    struct channels *channels = core->sharding->channels;
    if (channels == NULL) return;
    LIST_EACH(struct channel_mux, mux, &channels->muxes, all) destroy(mux, UINT64_MAX);
    buf_close(&channels->message);
    mem_free(channels);
    core->sharding->channels = NULL;
}

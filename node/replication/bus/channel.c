#include "node/replication/bus/channel.h"

#include "node/acl/login.h"
#include "node/replication/bus/channel_inner.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/format/space.h"

#define RECORD_HEADER_SIZE 13u
#define OPTIONS_SIZE 4u
#define DATA_SIZE_MAX (64u * KIB)         /* Channels take turns in pieces of this size. */
#define INVALID_KEYS_SIZE_MAX (60u * KIB) /* Beyond this, all keys are invalidated. */
#define CREDIT_SIZE (CHANNEL_WINDOW_SIZE / 4u)
/* An empty buffer keeps room for a pipeline until channel_trim(). */
#define BUSY_KEPT_SIZE (16u * KIB)
#define KEPT_SIZE (2u * KIB)

static struct channel *create(struct core *core, struct channel_mux *mux, uint64_t id)
{
    struct channel *channel = mem_zero(sizeof *channel);
    channel->core = core;
    channel->mux = mux;
    channel->id = id;
    channel->is_accepted = !mux->is_dialer;
    /* Credit is returned in steps, and must not run out before a full window is unconsumed. */
    channel->credit = CHANNEL_WINDOW_SIZE + CREDIT_SIZE;
    list_init(&channel->dirty);
    list_init(&channel->pending);
    list_append(&mux->channels, &channel->all);
    hashtable_insert(&mux->table, &channel->link, id);
    return channel;
}

static void detach(struct channel *channel)
{
    if (channel->mux == NULL) return;
    hashtable_remove(&channel->mux->table, &channel->link);
    list_remove(&channel->all);
    list_remove(&channel->dirty);
    buf_close(&channel->out);
    channel->out_start = 0;
    channel->mux = NULL;
}

static void destroy(struct channel *channel)
{
    detach(channel);
    list_remove(&channel->pending);
    buf_close(&channel->login);
    buf_close(&channel->wait);
    buf_close(&channel->invalid_keys);
    buf_close(&channel->in);
    mem_free(channel);
}

static void mark_dirty(struct channel *channel)
{
    if (channel->mux != NULL && list_empty(&channel->dirty))
        list_append(&channel->mux->dirty, &channel->dirty);
}

/* The caller runs before upstream sessions and clients are served, so no further iteration is needed. */
static void mark_pending(struct channel *channel)
{
    if (channel->last_record != 0) return;
    if (!channel->is_accepted) {
        if (channel->session != NULL) sessions_mark_ready(channel->core, channel->session);
    } else if (list_empty(&channel->pending)) {
        list_append(&channel->core->sharding->channels->pending, &channel->pending);
    }
}

void channel_notify(struct channel *channel)
{
    mark_pending(channel);
    channel->core->more = true;
}

/* Drops @size more bytes from the front of @buf. */
static void advance(struct buf *buf, uint64_t *start, uint64_t size)
{
    *start += size;
    CHECK(*start <= buf->size);
    if (*start == buf->size) {
        buf->size = 0;
        *start = 0;
        buf_trim(buf, BUSY_KEPT_SIZE);
    } else if (*start >= DATA_SIZE_MAX && *start >= buf->size / 2) {
        buf_shift(buf, *start);
        *start = 0;
    }
}

void channel_trim(struct channel *channel)
{
    if (channel->in.size == 0) buf_trim(&channel->in, KEPT_SIZE);
    if (channel->out.size == 0) buf_trim(&channel->out, KEPT_SIZE);
}

struct channel *channel_open(struct core *core, struct bus_address to, struct session *client)
{
    struct channel_mux *mux = channel_mux_dial(core, to);
    struct channel *channel = create(core, mux, mux->next_channel_id++);
    channel->session = client;
    channel->open_sequence = UINT64_MAX;
    channel->options.protocol = 2;
    if (client != NULL) {
        channel->options = (struct channel_options){.face = client->mode,
                                                    .protocol = client->protocol,
                                                    .database = client->database,
                                                    .is_tls = client->is_tls};
    }
    channel_update_login(channel);
    return channel;
}

void channel_forget_client(struct channel *channel)
{
    channel->session = NULL;
}

void channel_update_login(struct channel *channel)
{
    channel->login.size = 0;
    login_encode_upstream(channel->core, channel->session, &channel->login);
    if (channel->session != NULL) channel->rules_hash = channel->session->login->rules_hash;
    mark_dirty(channel);
}

void channel_refresh_login(struct channel *channel)
{
    if (!channel->is_accepted && channel->session != NULL &&
        channel->rules_hash != channel->session->login->rules_hash)
        channel_update_login(channel);
}

static void release(struct channel *channel, enum channel_record last_record)
{
    if (channel->mux == NULL || channel->open_sequence == UINT64_MAX) {
        destroy(channel);
        return;
    }
    if (!channel->is_accepted)
        advance(&channel->out, &channel->out_start, channel_backlog(channel));
    channel->session = NULL;
    channel->last_record = (uint8_t)last_record;
    list_remove(&channel->pending);
    mark_dirty(channel);
}

void channel_close(struct channel *channel)
{
    release(channel, CHANNEL_RECORD_CLOSE);
}

void channel_refuse(struct channel *channel)
{
    release(channel, CHANNEL_RECORD_REFUSE);
}

void channel_accept(struct channel *channel, struct session *session)
{
    channel->session = session;
}

void channel_end(struct channel *channel, enum channel_state state)
{
    if (channel->last_record != 0 || (channel->is_accepted && channel->session == NULL)) {
        destroy(channel);
        return;
    }
    detach(channel);
    channel->state = state;
    channel_notify(channel);
}

enum channel_state channel_state(const struct channel *channel)
{
    return channel->state;
}

uint64_t channel_peer_node(const struct channel *channel)
{
    return channel->mux != NULL ? channel->mux->peer.node : 0;
}

void channel_write(struct channel *channel, struct slice bytes)
{
    if (channel->mux == NULL) return;
    buf_append(&channel->out, bytes.data, bytes.size);
    mark_dirty(channel);
}

uint64_t channel_offer(struct channel *channel, struct slice bytes)
{
    if (channel_backlog(channel) >= CHANNEL_WINDOW_SIZE) return 0;
    const uint64_t room = CHANNEL_WINDOW_SIZE - channel_backlog(channel);
    if (bytes.size > room) bytes.size = room;
    channel_write(channel, bytes);
    return bytes.size;
}

uint64_t channel_backlog(const struct channel *channel)
{
    return channel->out.size - channel->out_start;
}

void channel_shutdown(struct channel *channel)
{
    channel->is_eof = true;
    mark_dirty(channel);
}

void channel_cancel(struct channel *channel, uint8_t kind)
{
    channel->cancel = kind;
    mark_dirty(channel);
}

void channel_report_wait(struct channel *channel, struct slice report)
{
    if (channel->mux == NULL || !channel->mux->reads_waits) return;
    channel->wait.size = 0;
    buf_append(&channel->wait, report.data, report.size);
    mark_dirty(channel);
}

bool channel_can_invalidate(const struct channel *channel)
{
    return channel->mux != NULL && channel->mux->reads_waits;
}

bool channel_would_delay(const struct channel *channel, uint64_t ahead_size, uint64_t size)
{
    ahead_size += channel_backlog(channel);
    return ahead_size >= DATA_SIZE_MAX || ahead_size + size > channel->credit;
}

/* Flow control does not cover invalidations, so both ends bound them by merging. */
static void merge_invalidation(struct channel *channel, struct slice keys)
{
    struct buf *merged = &channel->invalid_keys;
    const bool was_all = channel->has_invalidation && merged->size == 0;
    channel->has_invalidation = true;
    if (was_all || keys.size == 0 || merged->size + keys.size > INVALID_KEYS_SIZE_MAX) {
        buf_close(merged);
    } else {
        buf_append(merged, keys.data, keys.size);
    }
}

void channel_invalidate(struct channel *channel, struct slice keys)
{
    CHECK(channel_can_invalidate(channel));
    merge_invalidation(channel, keys);
    mark_dirty(channel);
}

bool channel_take_invalidation(struct channel *channel, struct buf *keys)
{
    if (!channel->has_invalidation) return false;
    *keys = channel->invalid_keys;
    channel->invalid_keys = (struct buf){0};
    channel->has_invalidation = false;
    return true;
}

struct slice channel_input(const struct channel *channel)
{
    if (channel->in.size == 0) return slice_of("", 0);
    return slice_of(channel->in.data + channel->in_start, channel->in.size - channel->in_start);
}

void channel_consume(struct channel *channel, uint64_t size)
{
    advance(&channel->in, &channel->in_start, size);
    channel->consumed_size += size;
    if (channel->consumed_size >= CREDIT_SIZE) mark_dirty(channel);
}

bool channel_next_event(struct core *core, struct channel_event *event)
{
    const struct channels *channels = core->sharding->channels;
    if (channels == NULL || list_empty(&channels->pending)) return false;
    struct channel *channel = LIST_ITEM(channels->pending.next, struct channel, pending);
    list_remove(&channel->pending);
    *event = (struct channel_event){.channel = channel,
                                    .session = channel->session,
                                    .options = channel->options,
                                    .login = channel->login,
                                    .is_eof = channel->is_eof,
                                    .cancel = channel->cancel};
    channel->cancel = DEPARTURE_NONE;
    channel->login = (struct buf){0};
    return true;
}

/* ---- records ---------------------------------------------------------------------------------- */

static void put_record(const struct channel *channel, uint8_t kind, struct slice payload,
                       struct buf *out)
{
    uint8_t *header = buf_extend(out, RECORD_HEADER_SIZE + payload.size);
    header[0] = kind;
    put_u64(header + 1, channel->id);
    put_u32(header + 9, (uint32_t)payload.size);
    if (payload.size > 0) memcpy(header + RECORD_HEADER_SIZE, payload.data, payload.size);
}

static void encode_session(struct channel *channel, struct buf *out)
{
    if (channel->open_sequence == UINT64_MAX) {
        const struct channel_options *options = &channel->options;
        const uint8_t bytes[OPTIONS_SIZE] = {options->face, options->protocol, options->database,
                                             options->is_tls};
        channel->open_sequence = channel->mux->sent_count;
        put_record(channel, CHANNEL_RECORD_OPEN, slice_of(bytes, sizeof bytes), out);
    }
    if (channel->cancel != DEPARTURE_NONE) {
        put_record(channel, CHANNEL_RECORD_CANCEL, slice_of(&channel->cancel, 1), out);
        channel->cancel = DEPARTURE_NONE;
    }
    channel_refresh_login(channel);
    if (channel->login.size == 0) return;
    put_record(channel, CHANNEL_RECORD_LOGIN, buf_slice(&channel->login), out);
    buf_close(&channel->login);
}

static void encode_data(struct channel *channel, struct buf *out)
{
    const uint64_t backlog = channel_backlog(channel);
    uint64_t size = backlog < DATA_SIZE_MAX ? backlog : DATA_SIZE_MAX;
    if (size > channel->credit) size = channel->credit;
    if (size == 0) return;
    put_record(channel, CHANNEL_RECORD_DATA, slice_of(channel->out.data + channel->out_start, size),
               out);
    channel->credit -= size;
    advance(&channel->out, &channel->out_start, size);
    if (size < backlog) mark_dirty(channel);
    /* No writer waits for a small backlog. */
    if (backlog >= CHANNEL_BACKLOG_MIN) channel_notify(channel);
}

void channel_encode(struct channel *channel, struct buf *out)
{
    if (!channel->is_accepted) encode_session(channel, out);
    list_remove(&channel->dirty);
    if (channel->consumed_size >= CREDIT_SIZE) {
        uint8_t credit[4];
        put_u32(credit, (uint32_t)channel->consumed_size);
        put_record(channel, CHANNEL_RECORD_CREDIT, slice_of(credit, sizeof credit), out);
        channel->consumed_size = 0;
    }
    if (channel->wait.size > 0) {
        put_record(channel, CHANNEL_RECORD_WAIT, buf_slice(&channel->wait), out);
        buf_close(&channel->wait);
    }
    if (channel->has_invalidation && channel->is_accepted) {
        put_record(channel, CHANNEL_RECORD_INVALIDATE, buf_slice(&channel->invalid_keys), out);
        buf_close(&channel->invalid_keys);
        channel->has_invalidation = false;
    }
    encode_data(channel, out);
    if (channel_backlog(channel) > 0) return;
    if (channel->last_record != 0) {
        put_record(channel, channel->last_record, (struct slice){0}, out);
        destroy(channel);
    } else if (channel->is_eof && !channel->is_accepted) {
        put_record(channel, CHANNEL_RECORD_EOF, (struct slice){0}, out);
        channel->is_eof = false;
    }
}

static struct channel *find(const struct channel_mux *mux, uint64_t id)
{
    HASHTABLE_EACH(struct channel, channel, &mux->table, id, link) return channel;
    return NULL;
}

bool channel_ticket(struct channel *channel, uint64_t *ticket)
{
    if (channel->mux == NULL) return false;
    channel_refresh_login(channel);
    *ticket = channel->mux->id + channel->id; /* Mux ids are random. */
    return channel->login.size + channel_backlog(channel) + channel_input(channel).size == 0;
}

struct session *channel_session_of(struct core *core, uint64_t ticket)
{
    const struct bus_address first = {.node = bus_self(core).node};
    const struct channel_mux *mux = channel_mux_find(core, first, false);
    const struct channel *channel = mux != NULL ? find(mux, ticket - mux->id) : NULL;
    return channel != NULL ? channel->session : NULL;
}

static bool decode_open(struct core *core, struct channel_mux *mux, uint64_t id,
                        struct slice payload)
{
    if (mux->is_dialer || payload.size != OPTIONS_SIZE) return false;
    const struct channel_options options = {.face = payload.data[0],
                                            .protocol = payload.data[1],
                                            .database = payload.data[2],
                                            .is_tls = payload.data[3] != 0};
    if (options.face > CLIENT_MODE_CLUSTER || options.database >= SPACE_DATABASES) return false;
    if (options.protocol != 2 && options.protocol != 3) return false;
    struct channel *channel = create(core, mux, id);
    channel->options = options;
    mark_pending(channel);
    return true;
}

bool channel_decode(struct core *core, struct channel_mux *mux, struct reader *records)
{
    const uint8_t kind = reader_u8(records);
    const uint64_t id = reader_u64(records);
    const struct slice payload = reader_sized(records);
    if (records->bad) return false;
    struct channel *channel = find(mux, id);
    /* Records may cross a CLOSE. */
    if (channel == NULL) return kind != CHANNEL_RECORD_OPEN || decode_open(core, mux, id, payload);
    switch (kind) {
    case CHANNEL_RECORD_DATA:
        if (channel_input(channel).size + payload.size > CHANNEL_WINDOW_SIZE + CREDIT_SIZE)
            return false;
        buf_append(&channel->in, payload.data, payload.size);
        break;
    case CHANNEL_RECORD_LOGIN:
        if (!channel->is_accepted) return false;
        channel->login.size = 0;
        buf_append(&channel->login, payload.data, payload.size);
        break;
    case CHANNEL_RECORD_EOF:
        if (!channel->is_accepted) return false;
        channel->is_eof = true;
        break;
    case CHANNEL_RECORD_CANCEL:
        if (!channel->is_accepted || payload.size != 1 || !departure_cancels(payload.data[0]))
            return false;
        channel->cancel = payload.data[0];
        break;
    case CHANNEL_RECORD_WAIT:
        return !channel->is_accepted && wait_state_receive(channel->session, payload, core->now_ms);
    case CHANNEL_RECORD_INVALIDATE:
        if (channel->is_accepted) return false;
        merge_invalidation(channel, payload);
        break;
    case CHANNEL_RECORD_CREDIT:
        if (payload.size != 4) return false;
        channel->credit += get_u32(payload.data);
        mark_dirty(channel);
        return true;
    case CHANNEL_RECORD_CLOSE: channel_end(channel, CHANNEL_CLOSED); return true;
    case CHANNEL_RECORD_REFUSE: channel_end(channel, CHANNEL_REFUSED); return true;
    default: return false;
    }
    mark_pending(channel);
    return true;
}

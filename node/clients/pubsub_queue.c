/* pubsub_queue.c - messages on their way to the clients of this node.
 *
 * A message is told at once when that is little work. Otherwise (thousands of subscribers, patterns that are slow to
 * compare) it waits in a queue, in the order in which messages came, and so much of it is told in each turn. Whoever
 * published it waits for its answer, what other nodes publish is dropped when the queue is full, and notifications are
 * not made before it is empty: so neither a turn nor the queue is ever long. */
#include "node/clients/pubsub_inner.h"
#include "node/core_inner.h"

#include "node/util/glob.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define HEAD_SIZE 8u
#define TURN_WORK_MIN 512u /* deliveries in a turn however much it has done already */

struct message {
    struct list all; /* In pubsub.queue; alone: it is told at once. */
    uint64_t number;
    uint64_t session; /* Who waits for its answer; 0: nobody. */
    uint64_t serial;  /* Of the newest subscription that it is for. */
    uint64_t count;   /* Clients that got it. */
    bool is_begun;
    enum pubsub_audience audience;
    struct slice channel;
    struct slice text;
    struct buf bytes; /* Both, when it had to wait. */
    /* As the channel or pattern that is being told gets it, in RESP2 and RESP3; NULL: nobody needed that yet. */
    struct push_text *texts[2];
};

/* ---- where the first message is ---------------------------------------------------------------------------- */

static void tell_channel(struct pubsub *pubsub, struct channel *channel)
{
    pubsub->telling = channel;
    pubsub->next_subscriber = channel != NULL ? channel->subscribers.next : NULL;
}

static void begin(struct pubsub *pubsub, struct message *message)
{
    message->is_begun = true;
    pubsub->next_pattern = spans_first(&pubsub->patterns, message->channel);
    tell_channel(pubsub, pubsub_find(pubsub, message->channel, false));
}

void pubsub_pass_channel(struct pubsub *pubsub, const struct channel *channel)
{
    if (pubsub->telling == channel) tell_channel(pubsub, NULL);
    if (channel->is_pattern && pubsub->next_pattern == &channel->span) {
        const struct message *message = LIST_ITEM(pubsub->queue.next, struct message, all);
        pubsub->next_pattern = spans_next(&channel->span, message->channel);
    }
}

void pubsub_pass_subscription(struct pubsub *pubsub, const struct subscription *one)
{
    if (pubsub->next_subscriber == &one->of_channel) {
        pubsub->next_subscriber = one->of_channel.next;
    }
}

/* ---- telling ------------------------------------------------------------------------------------------------- */

static struct push_text *make_text(struct core *core, const struct message *message, int protocol)
{
    const struct channel *channel = core->pubsub.telling;
    struct buf out = {0};
    resp_put_push(&out, channel->is_pattern ? 4 : 3, protocol);
    resp_put_text(&out, channel->is_pattern ? "pmessage" : "message");
    if (channel->is_pattern) resp_put_bulk(&out, buf_slice(&channel->name));
    resp_put_bulk(&out, message->channel);
    resp_put_bulk(&out, message->text);
    struct push_text *text = push_make(core, buf_slice(&out));
    buf_close(&out);
    return text;
}

enum pubsub_audience pubsub_audience_of(bool is_internal, bool is_tls)
{
    if (is_tls) return is_internal ? PUBSUB_INTERNAL_TLS : PUBSUB_EXTERNAL_TLS;
    return is_internal ? PUBSUB_INTERNAL : PUBSUB_EXTERNAL;
}

static bool is_for(const struct message *message, const struct session *session, uint64_t *steps)
{
    if (message->audience == PUBSUB_KEYEVENT)
        return user_sees_key(session->user, message->text, steps);
    if (message->audience == PUBSUB_KEYSPACE) {
        const uint8_t *colon = memchr(message->channel.data, ':', message->channel.size);
        const uint64_t before = (uint64_t)(colon - message->channel.data) + 1;
        return user_sees_key(
            session->user, slice_of(message->channel.data + before, message->channel.size - before),
            steps);
    }
    return message->audience == PUBSUB_ALL ||
           message->audience == pubsub_audience_of(session->is_internal, session->is_tls);
}

static void tell_one(struct core *core, struct push *push, struct message *message)
{
    const int protocol = push->session->protocol;
    struct push_text **text = &message->texts[protocol - 2];
    if (*text == NULL) *text = make_text(core, message, protocol);
    push_send(core, push, *text);
}

/* The next channel or pattern gets another text. */
static void drop_texts(struct core *core, struct message *message)
{
    for (uint32_t i = 0; i < 2; i++) {
        push_release(core, message->texts[i]);
        message->texts[i] = NULL;
    }
}

/* Goes on with the subscribers of one channel or pattern. False: @left is used up. */
static bool deliver(struct core *core, struct message *message, int64_t *left)
{
    struct pubsub *pubsub = &core->pubsub;
    while (pubsub->next_subscriber != &pubsub->telling->subscribers) {
        const struct subscription *one = LIST_ITEM(pubsub->next_subscriber, struct subscription,
                                                   of_channel);
        if (*left <= 0) return false;
        pubsub->next_subscriber = one->of_channel.next;
        --*left;
        if (one->push->session->closing || one->serial > message->serial) continue;
        uint64_t steps = 0;
        const bool is_told = is_for(message, one->push->session, &steps);
        *left -= (int64_t)(steps / BUDGET_STEPS_PER_UNIT);
        if (!is_told) continue;
        tell_one(core, one->push, message);
        *left -= (int64_t)(message->text.size / KIB);
        message->count++;
        pubsub->delivered++;
    }
    return true;
}

/* Goes on with @message. False: @left is used up. */
static bool tell_some(struct core *core, struct message *message, int64_t *left)
{
    struct pubsub *pubsub = &core->pubsub;
    uint64_t steps = 0;
    if (!message->is_begun) begin(pubsub, message);
    for (;;) {
        if (pubsub->telling != NULL) {
            if (!deliver(core, message, left)) return false;
            tell_channel(pubsub, NULL);
        }
        drop_texts(core, message);
        if (pubsub->next_pattern == NULL) return true;
        if (*left <= 0) return false;
        struct channel *pattern = LIST_ITEM(pubsub->next_pattern, struct channel, span);
        pubsub->next_pattern = spans_next(&pattern->span, message->channel);
        if (glob_match_counting(buf_slice(&pattern->name), message->channel, &steps)) {
            tell_channel(pubsub, pattern);
        }
        *left -= (int64_t)(steps / BUDGET_STEPS_PER_UNIT);
        steps %= BUDGET_STEPS_PER_UNIT;
    }
}

static void append(struct pubsub *pubsub, const struct message *message)
{
    struct message *copy = mem_alloc(sizeof *copy);
    *copy = *message;
    list_init(&copy->all);
    (void)buf_reserve(&copy->bytes, message->channel.size + message->text.size + 1);
    buf_append(&copy->bytes, message->channel.data, message->channel.size);
    buf_append(&copy->bytes, message->text.data, message->text.size);
    copy->channel = slice_of(copy->bytes.data, message->channel.size);
    copy->text = slice_of(copy->bytes.data + message->channel.size, message->text.size);
    list_append(&pubsub->queue, &copy->all);
    pubsub->queue_size += sizeof *copy + copy->bytes.size;
}

static void forget(struct core *core, struct message *message)
{
    struct pubsub *pubsub = &core->pubsub;
    drop_texts(core, message);
    list_remove(&message->all);
    pubsub->queue_size -= sizeof *message + message->bytes.size;
    buf_close(&message->bytes);
    mem_free(message);
}

void pubsub_drop_queue(struct core *core)
{
    const struct pubsub *pubsub = &core->pubsub;
    while (!list_empty(&pubsub->queue)) {
        forget(core, LIST_ITEM(pubsub->queue.next, struct message, all));
    }
}

/* True: all was told. False: the rest follows. */
static bool tell(struct core *core, struct message *message)
{
    struct pubsub *pubsub = &core->pubsub;
    if (pubsub->subscription_count == 0 && list_empty(&pubsub->queue)) return true;
    message->number = ++pubsub->last_number;
    message->serial = pubsub->serial;
    if (list_empty(&pubsub->queue)) {
        int64_t left = budget_pubsub_left(&core->shard.budget);
        const int64_t given = left;
        const bool is_told = tell_some(core, message, &left);
        budget_charge_pubsub(&core->shard.budget, (uint64_t)(given - left));
        if (is_told) return true;
    }
    append(pubsub, message);
    core->more = true;
    return false;
}

void pubsub_tell_some(struct core *core, struct slice channel, struct slice text,
                      enum pubsub_audience audience)
{
    struct message message = {.channel = channel, .text = text, .audience = audience};
    (void)tell(core, &message); /* Nobody waits for it. */
}

void pubsub_tell(struct core *core, struct slice channel, struct slice text)
{
    pubsub_tell_some(core, channel, text, PUBSUB_ALL);
}

static void answer(struct core *core, const struct message *message)
{
    struct session *session = message->session == 0 ? NULL : sessions_find(core, message->session);
    if (session == NULL || session->head.publish.number != message->number) return;
    session->head.publish.is_told = true;
    session->head.publish.count = message->count;
    sessions_mark_ready(core, session);
}

/* What scripts have published goes out with their replies. */
static void take_outbox(struct core *core)
{
    struct shard *shard = &core->shard;
    struct slice channel;
    struct slice text;
    uint64_t count = 0;
    while (!pubsub_is_full(core) && outbox_pop(&shard->outbox, shard->retired_seen,
                                               shard->confirmed_seen, &channel, &text)) {
        (void)pubsub_publish(core, NULL, channel, text, &count); /* In its time. */
        if (budget_pubsub_left(&core->shard.budget) > 0) continue;
        core->more = true;
        return;
    }
}

void pubsub_work(struct core *core)
{
    struct pubsub *pubsub = &core->pubsub;
    if (core->shard.outbox.sealed > 0) take_outbox(core);
    int64_t left = budget_pubsub_left(&core->shard.budget);
    if (list_empty(&pubsub->queue)) return;
    if (left < TURN_WORK_MIN) left = TURN_WORK_MIN;
    const int64_t given = left;
    while (!list_empty(&pubsub->queue)) {
        struct message *message = LIST_ITEM(pubsub->queue.next, struct message, all);
        if (left <= 0 || !tell_some(core, message, &left)) break;
        answer(core, message);
        forget(core, message);
    }
    budget_charge_pubsub(&core->shard.budget, (uint64_t)(given - left));
    core->more = true; /* The rest, or who waited for an answer. */
}

/* ---- across nodes --------------------------------------------------------------------------------------------- */

uint64_t pubsub_receivers(const struct core *core, struct slice channel, uint64_t steps_max,
                          uint64_t *steps)
{
    const struct pubsub *pubsub = &core->pubsub;
    const struct span *at = spans_first(&pubsub->patterns, channel);
    uint64_t count = pubsub_listeners(core, channel);
    for (; at != NULL && *steps < steps_max; at = spans_next(at, channel)) {
        const struct channel *pattern = LIST_ITEM(at, const struct channel, span);
        if (glob_match_counting(buf_slice(&pattern->name), channel, steps)) {
            count += pattern->count;
        }
    }
    return count;
}

bool pubsub_is_full(const struct core *core)
{
    return core->pubsub.queue_size >= PUBLISH_QUEUE_SIZE;
}

static void send_to_others(struct core *core, struct slice channel, struct slice text)
{
    for (uint32_t i = 0; i < core->peers.count; i++) {
        struct peer *peer = &core->peers.list[i];
        if (!peer_exists(peer)) continue;
        uint64_t start = 0;
        struct buf *body = NULL;
        /* What the nodes have to agree on goes first. */
        if (peer->is_connected && peer_queued(peer) < PUBLISH_QUEUE_SIZE) {
            body = peer_frame_begin(&core->peers, peer, WIRE_PUBLISH, &start);
        }
        if (body == NULL) {
            core->pubsub.dropped++;
            continue;
        }
        buf_u32(body, (uint32_t)channel.size);
        buf_u32(body, (uint32_t)text.size);
        buf_append(body, channel.data, channel.size);
        buf_append(body, text.data, text.size);
        (void)peer_frame_end(peer, start); /* It is small: it is not dropped any more. */
    }
}

bool pubsub_publish(struct core *core, struct session *session, struct slice channel,
                    struct slice text, uint64_t *count)
{
    struct message message = {
        .channel = channel, .text = text, .session = session != NULL ? session->id : 0};
    CHECK(channel.size + text.size <= PUBLISH_SIZE_MAX);
    core->pubsub.published++;
    budget_charge_pubsub(&core->shard.budget, 1 + text.size / KIB);
    send_to_others(core, channel, text);
    const bool is_told = tell(core, &message);
    *count = message.count;
    if (!is_told && session != NULL) session->head.publish.number = message.number;
    return is_told;
}

enum err pubsub_receive(struct core *core, const struct wire_frame *frame)
{
    const struct slice body = frame->body;
    if (body.size < HEAD_SIZE || body.size > HEAD_SIZE + PUBLISH_SIZE_MAX) return ERR_CORRUPT;
    const uint64_t channel_size = get_u32(body.data);
    const uint64_t text_size = get_u32(body.data + 4);
    if (channel_size > PUBSUB_CHANNEL_SIZE_MAX) return ERR_CORRUPT;
    if (channel_size + text_size != body.size - HEAD_SIZE) return ERR_CORRUPT;
    const uint8_t *at = body.data + HEAD_SIZE;
    if (pubsub_is_full(core)) {
        core->pubsub.dropped++; /* This node tells its clients more slowly than others publish. */
        return OK;
    }
    core->pubsub.taken++;
    pubsub_tell(core, slice_of(at, channel_size), slice_of(at + channel_size, text_size));
    return OK;
}

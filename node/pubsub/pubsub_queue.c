/* pubsub_queue.c - messages on their way to the clients of this node.
 *
 * A message is told at once when that is little work. Otherwise (thousands of subscribers, patterns that are slow to
 * compare) it waits in a queue, in the order in which messages came, and so much of it is told in each turn. Whoever
 * published it waits for its answer, other nodes get no credit while the queue is full, and notifications are
 * not made before it is empty: so neither a turn nor the queue is ever long. */
#include "node/pubsub/pubsub_inner.h"
#include "node/runtime/context.h"

#include "node/engine/shard.h"
#include "node/pubsub/pubsub_shards.h"
#include "node/runtime/glob.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/session/user.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define TURN_WORK_MIN 512u /* deliveries in a turn however much it has done already */
#define PACED_SIZE_MIN (4u * KIB)
#define SKIP_STEPS 32u /* for skipping a pattern that only other nodes use */

struct message {
    struct list all; /* In pubsub.queue; alone: it is told at once. */
    uint64_t number;
    uint64_t session; /* Who waits for its answer; 0: nobody. */
    uint64_t serial;  /* Of the newest subscription that it is for. */
    uint64_t count;   /* Clients that got it. */
    bool is_begun;
    bool skips_cluster_port;
    bool counts_remote; /* `count` includes the subscribers of other nodes. */
    enum pubsub_kind kind;
    enum pubsub_audience audience;
    struct slice channel;
    struct slice text;
    struct buf bytes; /* Both, when it had to wait. */
    /* The message as encoded for the current channel or pattern, in RESP2 and RESP3. Each is NULL until first used. */
    struct push_text *texts[2];
};

/* ---- where the first message is ---------------------------------------------------------------------------- */

static void tell_channel(struct pubsub *pubsub, struct channel *channel)
{
    pubsub->telling = channel;
    pubsub->next_subscriber = channel != NULL ? channel->subscribers.next : NULL;
}

static void visit(struct pubsub *pubsub, struct message *message, struct channel *channel)
{
    tell_channel(pubsub, channel);
    if (channel != NULL && message->counts_remote)
        message->count += pubsub_sync_count(pubsub, channel);
}

static void begin(struct pubsub *pubsub, struct message *message)
{
    message->is_begun = true;
    if (message->kind == PUBSUB_CHANNEL)
        pubsub->next_pattern = spans_first(&pubsub->patterns, message->channel);
    visit(pubsub, message, pubsub_find(pubsub, message->channel, message->kind));
}

void pubsub_pass_channel(struct pubsub *pubsub, const struct channel *channel)
{
    if (pubsub->telling == channel) tell_channel(pubsub, NULL);
    if (channel->span != NULL && pubsub->next_pattern == channel->span) {
        const struct message *message = LIST_ITEM(pubsub->queue.next, struct message, all);
        pubsub->next_pattern = spans_next(channel->span, message->channel);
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
    static const char *const names[] = {
        [PUBSUB_CHANNEL] = "message", [PUBSUB_PATTERN] = "pmessage", [PUBSUB_SHARD] = "smessage"};
    const struct channel *channel = core->pubsub->telling;
    struct buf head = {0};
    resp_put_push(&head, channel->kind == PUBSUB_PATTERN ? 4 : 3, protocol);
    resp_put_text(&head, names[channel->kind]);
    if (channel->kind == PUBSUB_PATTERN) resp_put_bulk(&head, channel->name);
    resp_put_bulk(&head, message->channel);
    buf_u8(&head, '$');
    char digits[20];
    uint32_t at = sizeof digits;
    for (uint64_t rest = message->text.size; rest > 0 || at == sizeof digits; rest /= 10)
        digits[--at] = (char)('0' + rest % 10);
    buf_append(&head, digits + at, sizeof digits - at);
    buf_text(&head, "\r\n");
    const struct slice parts[] = {buf_slice(&head), message->text, slice_text("\r\n")};
    struct push_text *text = push_join(core, parts, 3);
    buf_close(&head);
    return text;
}

enum pubsub_audience pubsub_audience_of(bool is_internal, bool is_tls)
{
    if (is_tls) return is_internal ? PUBSUB_INTERNAL_TLS : PUBSUB_EXTERNAL_TLS;
    return is_internal ? PUBSUB_INTERNAL : PUBSUB_EXTERNAL;
}

/* Returns the database in the channel of a keyspace notification. */
static uint32_t database_of(const struct message *message)
{
    const uint8_t *at = message->channel.data + sizeof "__keyspace@" - 1;
    uint32_t database = 0;
    for (; *at != '_'; at++) database = database * 10 + (uint32_t)(*at - '0');
    return database;
}

static bool is_for(const struct message *message, const struct session *session, uint64_t *steps)
{
    if (message->skips_cluster_port && session->mode == CLIENT_MODE_CLUSTER) return false;
    if (message->audience == PUBSUB_KEYEVENT)
        return user_sees_key(session->user, database_of(message), message->text, steps);
    if (message->audience == PUBSUB_KEYSPACE) {
        const uint8_t *colon = memchr(message->channel.data, ':', message->channel.size);
        const uint64_t before = (uint64_t)(colon - message->channel.data) + 1;
        return user_sees_key(
            session->user, database_of(message),
            slice_of(message->channel.data + before, message->channel.size - before), steps);
    }
    return message->audience == PUBSUB_ALL ||
           message->audience == pubsub_audience_of(session->is_internal, session->is_tls);
}

static void tell_one(struct core *core, struct push *push, struct message *message)
{
    const int protocol = push->session->protocol;
    struct push_text **text = &message->texts[protocol - 2];
    if (*text == NULL) *text = make_text(core, message, protocol);
    /* A copy for each subscriber at once could exceed max-output, although all of them read. */
    const uint64_t size = (*text)->size;
    if (size > OUTPUT_LIMIT_LARGE_SIZE ||
        (size > PACED_SIZE_MIN &&
         size * core->pubsub->telling->count > output_limit_max(core) / 2)) {
        push_send_large(core, push, *text);
    } else {
        push_send(core, push, *text);
    }
}

/* The next channel or pattern gets another text. */
static void drop_texts(struct core *core, struct message *message)
{
    for (uint32_t i = 0; i < 2; i++) {
        replies_unref(core, message->texts[i]);
        message->texts[i] = NULL;
    }
}

/* Goes on with the subscribers of one channel or pattern. False: @left is used up. */
static bool deliver(struct core *core, struct message *message, int64_t *left)
{
    struct pubsub *pubsub = core->pubsub;
    while (pubsub->next_subscriber != &pubsub->telling->subscribers) {
        const struct subscription *one = LIST_ITEM(pubsub->next_subscriber, struct subscription,
                                                   of_channel);
        if (*left <= 0) return false;
        pubsub->next_subscriber = one->of_channel.next;
        --*left;
        struct push *push = one->subscriber->push;
        if (push == NULL || push->session->closing || one->serial > message->serial) continue;
        uint64_t steps = 0;
        const bool is_known = is_for(message, push->session, &steps);
        *left -= (int64_t)(steps / WORK_STEPS_PER_UNIT);
        if (!is_known) continue;
        tell_one(core, push, message);
        *left -= (int64_t)(message->text.size / KIB);
        message->count++;
        pubsub->delivered++;
    }
    return true;
}

/* Goes on with @message. False: @left is used up. */
static bool tell_some(struct core *core, struct message *message, int64_t *left)
{
    struct pubsub *pubsub = core->pubsub;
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
        struct channel *pattern = pubsub_pattern_of(pubsub->next_pattern);
        pubsub->next_pattern = spans_next(pattern->span, message->channel);
        if (pattern->count == 0 && !message->counts_remote) {
            steps += SKIP_STEPS;
        } else if (glob_match_counting(pattern->name, message->channel, &steps)) {
            visit(pubsub, message, pattern);
        }
        *left -= (int64_t)(steps / WORK_STEPS_PER_UNIT);
        steps %= WORK_STEPS_PER_UNIT;
    }
}

/* Takes the memory of @owner, which holds the message, or makes a copy if it is NULL. */
static void append(struct pubsub *pubsub, const struct message *message, struct buf *owner)
{
    struct message *copy = mem_alloc(sizeof *copy);
    *copy = *message;
    list_init(&copy->all);
    if (owner != NULL) {
        copy->bytes = *owner;
        *owner = (struct buf){0};
    } else {
        (void)buf_reserve(&copy->bytes, message->channel.size + message->text.size + 1);
        buf_append(&copy->bytes, message->channel.data, message->channel.size);
        buf_append(&copy->bytes, message->text.data, message->text.size);
        copy->channel = slice_of(copy->bytes.data, message->channel.size);
        copy->text = slice_of(copy->bytes.data + message->channel.size, message->text.size);
    }
    list_append(&pubsub->queue, &copy->all);
    pubsub->queue_size += sizeof *copy + copy->bytes.size;
}

static void forget(struct core *core, struct message *message)
{
    struct pubsub *pubsub = core->pubsub;
    drop_texts(core, message);
    list_remove(&message->all);
    pubsub->queue_size -= sizeof *message + message->bytes.size;
    buf_close(&message->bytes);
    mem_free(message);
}

void pubsub_drop_queue(struct core *core)
{
    struct pubsub *pubsub = core->pubsub;
    pubsub->next_pattern = NULL;
    tell_channel(pubsub, NULL);
    while (!list_empty(&pubsub->queue)) {
        forget(core, LIST_ITEM(pubsub->queue.next, struct message, all));
    }
}

/* True: all was told. False: the rest follows. */
static bool tell(struct core *core, struct message *message, struct buf *owner)
{
    struct pubsub *pubsub = core->pubsub;
    const uint64_t count = message->counts_remote ? pubsub->channels.count
                                                  : pubsub->subscription_count;
    if (count == 0 && list_empty(&pubsub->queue)) return true;
    message->number = ++pubsub->last_number;
    message->serial = pubsub->serial;
    if (list_empty(&pubsub->queue)) {
        int64_t left = work_pubsub_left(&core->shard->work);
        const int64_t given = left;
        const bool is_known = tell_some(core, message, &left);
        work_charge_pubsub(&core->shard->work, (uint64_t)(given - left));
        if (is_known) return true;
    }
    append(pubsub, message, owner);
    core->more = true;
    return false;
}

void pubsub_deliver_event(struct core *core, struct slice channel, struct slice text,
                          enum pubsub_audience audience, bool is_in_share)
{
    struct message message = {
        .channel = channel, .text = text, .audience = audience, .skips_cluster_port = !is_in_share};
    (void)tell(core, &message, NULL); /* Nobody waits for it. */
}

void pubsub_deliver_to(struct core *core, struct slice channel, struct slice text,
                       enum pubsub_audience audience)
{
    pubsub_deliver_event(core, channel, text, audience, true);
}

void pubsub_tell(struct core *core, struct slice channel, struct slice text)
{
    pubsub_deliver_to(core, channel, text, PUBSUB_ALL);
}

static void answer(struct core *core, const struct message *message)
{
    struct session *session = message->session == 0 ? NULL : sessions_find(core, message->session);
    if (session == NULL || session->head.publish.number != message->number) return;
    session->head.publish.is_delivered = true;
    session->head.publish.count = message->count;
    sessions_mark_ready(core, session);
}

static bool is_full(struct core *core)
{
    if (core->shard->id != 0) return pubsub_shards_is_full(core);
    return core->pubsub->queue_size >= PUBLISH_QUEUE_SIZE || pubsub_has_backlog(core);
}

/* What scripts have published goes out with their replies. Returns false if some of that is left. */
static bool take_outbox(struct core *core)
{
    struct shard *shard = core->shard;
    const uint32_t held_count = shard->outbox.held_count;
    struct outbox_message next;
    bool is_done = false;
    while (!is_full(core)) {
        const bool is_held = shard->outbox.held_count > 0;
        is_done = !outbox_pop(&shard->outbox, shard->retired_seen, shard->confirmed_seen, &next);
        if (is_done) break;
        const struct pubsub_message message = {.kind = next.is_sharded ? PUBSUB_SHARD
                                                                       : PUBSUB_CHANNEL,
                                               .channel = next.channel,
                                               .text = next.text};
        pubsub_publish_scripted(core, &message, is_held);
        if (work_pubsub_left(&shard->work) > 0) continue;
        core->more = true;
        break;
    }
    if (shard->outbox.held_count != held_count) pubsub_shards_request_barrier(core);
    return is_done;
}

static void take_queue(struct core *core)
{
    struct pubsub *pubsub = core->pubsub;
    int64_t left = work_pubsub_left(&core->shard->work);
    if (left < TURN_WORK_MIN) left = TURN_WORK_MIN;
    const int64_t given = left;
    while (!list_empty(&pubsub->queue)) {
        struct message *message = LIST_ITEM(pubsub->queue.next, struct message, all);
        if (left <= 0 || !tell_some(core, message, &left)) break;
        answer(core, message);
        forget(core, message);
    }
    work_charge_pubsub(&core->shard->work, (uint64_t)(given - left));
    core->more = true; /* The rest, or who waited for an answer. */
}

NOINLINE void pubsub_work(struct core *core)
{
    struct pubsub *pubsub = core->pubsub;
    if (core->shard->outbox.sealed > 0) (void)take_outbox(core); /* The rest follows later. */
    if (!list_empty(&pubsub->queue)) take_queue(core);
    if (!pubsub->is_due) return;
    pubsub_reap(core);
    const bool has_messages = pubsub_peers_turn(core);
    const bool has_round = pubsub_mirror_serve(core);
    const bool has_changes = pubsub_sync_turn(core);
    const bool has_barrier = pubsub_order_serve(core);
    pubsub->is_due = has_messages || has_round || has_changes || has_barrier ||
                     !list_empty(&pubsub->closed);
}

/* ---- across nodes --------------------------------------------------------------------------------------------- */

bool pubsub_must_wait(struct core *core, const struct session *session)
{
    const struct outbox *outbox = &core->shard->outbox;
    if (outbox->start == outbox->sealed) return is_full(core);
    if (!take_outbox(core)) return true;
    /* The rest is not committed, and may come from a script that this client has pipelined. */
    return outbox->start < outbox->sealed && session->wait_count > 0;
}

/* @session waits for the count, unless it is NULL. */
static bool publish(struct core *core, struct session *session,
                    const struct pubsub_message *published, uint64_t *count)
{
    struct message message = {.kind = published->kind,
                              .channel = published->channel,
                              .text = published->text,
                              .session = session != NULL ? session->id : 0,
                              .counts_remote = session != NULL &&
                                               session->mode != CLIENT_MODE_CLUSTER};
    CHECK(message.text.size <= VALUE_SIZE_MAX);
    if (core->shard->id != 0) {
        pubsub_shards_publish(core, published);
        *count = 0;
        return true;
    }
    core->pubsub->published++;
    work_charge_pubsub(&core->shard->work, 1 + message.text.size / KIB);
    pubsub_send(core, published);
    const bool is_known = tell(core, &message, NULL);
    *count = message.count;
    if (!is_known && session != NULL) session->head.publish.number = message.number;
    return is_known;
}

bool pubsub_publish_counted(struct core *core, struct session *session,
                            const struct pubsub_message *published, uint64_t *count)
{
    pubsub_order_note_plain(core, session, published);
    return publish(core, session, published, count);
}

void pubsub_publish(struct core *core, struct session *session,
                    const struct pubsub_message *message)
{
    uint64_t count = 0;
    pubsub_order_note_plain(core, session, message);
    (void)publish(core, NULL, message, &count);
}

void pubsub_publish_scripted(struct core *core, const struct pubsub_message *message, bool is_held)
{
    uint64_t count = 0;
    if (core->shard->id == 0) pubsub_order_note_scripted(core, message, is_held);
    (void)publish(core, NULL, message, &count);
}

void pubsub_deliver(struct core *core, const struct pubsub_message *received, struct buf *owner)
{
    struct message message = {
        .kind = received->kind, .channel = received->channel, .text = received->text};
    core->pubsub->taken++;
    (void)tell(core, &message, owner); /* Nobody waits for it. */
}

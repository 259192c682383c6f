#include "node/pubsub/push.h"

#include <stdio.h>

#include "node/engine/shard.h"
#include "node/pubsub/feeds/feed.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define TURN_LARGE_SIZE (4u * MIB) /* bytes of large messages copied per iteration */
#define FLUSH_SIZE (128u * KIB)    /* bytes of queued messages sent per client and iteration */

struct push *push_of(struct session *session)
{
    CHECK(!session_is_proxy(session));
    if (session->push != NULL) return session->push;
    struct push *push = mem_zero(sizeof *push);
    push->session = session;
    list_init(&push->watches);
    list_init(&push->monitor);
    list_init(&push->holding);
    session->push = push;
    return push;
}

bool push_is_used(const struct session *session)
{
    const struct push *push = session->push;
    return push != NULL &&
           push->watch_count + push->counts[PUBSUB_SHARD] + push_subscriptions(session) > 0;
}

uint32_t push_subscriptions(const struct session *session)
{
    const struct push *push = session->push;
    return push == NULL ? 0 : push->counts[PUBSUB_CHANNEL] + push->counts[PUBSUB_PATTERN];
}

const char *push_refusal(const struct session *session, const struct command *command, char *text)
{
    const bool has_keys = (command->flags & (CMD_READ | CMD_WRITE)) != 0 ||
                          command->kind == COMMAND_PUBLISH;
    if (has_keys && push_is_monitor(session->push))
        return "ERR Replica can't interact with the keyspace";
    if (session->protocol != 2 || !push_is_used(session)) return NULL;
    if ((command->flags & CMD_LISTENER) != 0) return NULL;
    (void)snprintf(text, 192,
                   "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / "
                   "RESET are allowed in this context",
                   command->name);
    return text;
}

/* ---- messages ---------------------------------------------------------------------------------------------- */

struct push_text *push_join(struct core *core, const struct slice *parts, uint32_t count)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < count; i++) size += parts[i].size;
    struct push_text *text = mem_alloc(sizeof *text + size);
    *text = (struct push_text){.references = 1};
    for (uint32_t i = 0; i < count; i++) {
        if (parts[i].size > 0) memcpy(text->bytes + text->size, parts[i].data, parts[i].size);
        text->size += parts[i].size;
    }
    core->sessions->output_limits.messages += sizeof *text + text->size;
    return text;
}

struct push_text *push_make(struct core *core, struct slice bytes)
{
    return push_join(core, &bytes, 1);
}

void push_release(struct core *core, struct push_text *text)
{
    if (text == NULL || --text->references > 0) return;
    core->sessions->output_limits.messages -= sizeof *text + text->size;
    mem_free(text);
}

static bool is_streaming(const struct session *session)
{
    return session->head.query != NULL || (session->route != NULL && session->route->is_streaming);
}

bool push_is_inside_reply(const struct session *session)
{
    return (session->head.query != NULL && session->head.has_query_output) ||
           (session->route != NULL && session->route->is_streaming);
}

/* Returns true if a message must be queued: a reply is being streamed and must not be interrupted, or earlier
 * messages are queued. */
static bool is_busy(const struct push *push)
{
    return is_streaming(push->session) || push->held_count > 0;
}

static void update_output_size(struct core *core, const struct push *push)
{
    push->session->unread.beside = push->held_count * sizeof(struct push_text *);
    output_limit_count(core, push->session, 0);
}

static void enqueue(struct core *core, struct push *push, struct push_text *text)
{
    if (push->held_count == push->held_capacity) {
        push->held = mem_ring_grow(push->held, &push->held_capacity, &push->held_first,
                                   sizeof(struct push_text *));
    }
    text->references++;
    push->held[(push->held_first + push->held_count++) & (push->held_capacity - 1)] = text;
    push->held_size += text->size;
    /* One message may be as large as the limit. */
    const struct push_text *first = push->held[push->held_first];
    push->is_over = push->held_size - (first->is_large ? first->size : 0) >
                    shard_reply_limit(core->shard);
    if (push->is_over) core->more = true;
    if ((push->is_over || is_streaming(push->session)) && list_empty(&push->holding)) {
        list_append(&core->sessions->holding, &push->holding);
    }
    update_output_size(core, push);
}

/* Call after a message was appended to the output buffer. */
static void note_sent(struct core *core, struct session *session)
{
    session_add_wait(session, (struct session_wait){0});
    sessions_mark_waiting(core, session);
    sessions_mark_dirty(core, session);
    update_output_size(core, session->push);
}

static void append(const struct core *core, struct push *push, const struct push_text *text)
{
    struct session *session = push->session;
    buf_append(&session->out, text->bytes, text->size);
    if (text->is_invalidation) push->urgent.new_size += text->size;
    if (text->is_urgent && (session->wait_count > 0 || core->sessions->reply_holds.table.count > 0))
        push_urgent_add(push, slice_of(text->bytes, text->size));
}

/* Moves queued messages to the output buffer until @size bytes are reached. */
static void flush_held(struct core *core, struct push *push, uint64_t size)
{
    uint64_t flushed = 0;
    if (push->held_count == 0) return;
    while (push->held_count > 0 && flushed < size) {
        struct push_text *text = push->held[push->held_first];
        if (text->is_large && flushed > 0 && size != UINT64_MAX) break; /* See push_turn(). */
        append(core, push, text);
        flushed += text->size;
        push->held_size -= text->size;
        push->held_first = (push->held_first + 1) & (push->held_capacity - 1);
        push->held_count--;
        push_release(core, text);
    }
    if (push->held_count == 0) {
        mem_free(push->held);
        push->held = NULL;
        push->held_capacity = 0;
        push->held_first = 0;
    }
    note_sent(core, push->session);
}

void push_send(struct core *core, struct push *push, struct push_text *text)
{
    /* An urgent message need not keep its order with the held ones. */
    const bool waits = text->is_urgent ? push_is_inside_reply(push->session) : is_busy(push);
    if (waits || push->session->write_blocked) {
        enqueue(core, push, text);
        return;
    }
    append(core, push, text);
    note_sent(core, push->session);
}

void push_send_ahead(struct core *core, struct push *push, const struct push_text *text)
{
    if (!reply_holds_delays(&core->sessions->reply_holds, push->session)) return;
    push->urgent.new_size += text->size;
    push_urgent_add(push, slice_of(text->bytes, text->size));
    sessions_mark_dirty(core, push->session);
}

void push_send_large(struct core *core, struct push *push, struct push_text *text)
{
    text->is_large = true;
    enqueue(core, push, text);
    push_resume(core, push->session);
}

struct buf *push_begin(struct push *push)
{
    return is_busy(push) ? &push->message : &push->session->out;
}

void push_end(struct core *core, struct push *push)
{
    if (push->message.size == 0) {
        note_sent(core, push->session);
        return;
    }
    struct push_text *text = push_make(core, buf_slice(&push->message));
    buf_close(&push->message);
    enqueue(core, push, text);
    push_release(core, text);
}

void push_leaving(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        const bool is_ours = session->library != NULL && strcmp(session->library, "kvclient") == 0;
        if (session->protocol != 3 || !is_ours || push_is_used(session)) continue;
        struct buf *out = push_begin(push_of(session));
        resp_put_push(out, 1, session->protocol);
        resp_put_text(out, "kv.leaving");
        push_end(core, session->push);
    }
}

void push_resume(struct core *core, struct session *session)
{
    struct push *push = session->push;
    if (push == NULL || push->held_count == 0 || !list_empty(&push->holding)) return;
    list_append(&core->sessions->holding, &push->holding);
    core->more = true;
}

void push_settle(struct core *core, struct session *session)
{
    if (session->push != NULL && !is_streaming(session))
        flush_held(core, session->push, UINT64_MAX);
}

/* Flushes the large message at the front, and charges it to @left. Returns false if it must wait. */
static bool flush_large(struct core *core, struct push *push, uint64_t *left)
{
    const uint64_t size = push->held[push->held_first]->size;
    if (*left == 0) core->more = true;
    if (*left == 0 || !output_limit_admits(core, push->session, size)) return false;
    flush_held(core, push, size);
    output_limit_replied(core, push->session);
    work_drain(left, size);
    return true;
}

void push_turn(struct core *core)
{
    struct list served; /* These go last, so that one client's large messages starve no other. */
    uint64_t large_left = TURN_LARGE_SIZE;
    list_init(&served);
    LIST_EACH(struct push, push, &core->sessions->holding, holding) {
        struct session *session = push->session;
        if (is_streaming(session)) continue;
        if (!session->write_blocked && push->held_count > 0 &&
            push->held[push->held_first]->is_large) {
            if (!flush_large(core, push, &large_left)) continue;
            list_remove(&push->holding);
            list_append(&served, &push->holding);
        } else if (!session->write_blocked) {
            flush_held(core, push, FLUSH_SIZE);
        }
        if (session->write_blocked || push->held_count == 0) {
            list_remove(&push->holding); /* push_resume() adds it again. */
        } else {
            core->more = true;
        }
    }
    LIST_EACH(struct push, push, &served, holding) {
        list_remove(&push->holding);
        list_append(&core->sessions->holding, &push->holding);
    }
}

void push_drop(struct core *core, struct session *session)
{
    struct push *push = session->push;
    if (push == NULL) return;
    feed_drop_all(core, push);
    pubsub_drop_all(core, push);
    tracking_stop(core, session);
    list_remove(&push->monitor);
    list_remove(&push->holding);
    buf_close(&push->message);
    buf_close(&push->urgent.records);
    for (uint32_t i = 0; i < push->held_count; i++)
        push_release(core, push->held[(push->held_first + i) & (push->held_capacity - 1)]);
    mem_free(push->held);
    mem_free(push);
    session->push = NULL;
    session->unread.beside = 0;
}

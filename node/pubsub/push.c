#include "node/pubsub/push.h"

#include <stdio.h>

#include "node/engine/shard.h"
#include "node/pubsub/feeds/feed.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

struct push *push_of(struct session *session)
{
    CHECK(!session_is_proxy(session));
    if (session->push != NULL) return session->push;
    struct push *push = mem_zero(sizeof *push);
    push->session = session;
    list_init(&push->watches);
    list_init(&push->monitor);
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

static void enqueue(struct core *core, struct session *session, struct push_text *text)
{
    struct replies *replies = &session->replies;
    replies_add_message(core, session, text);
    /* One message may be as large as the limit. */
    const struct push_text *first = replies_message_at(replies, 0);
    replies->is_over = replies->message_size - (first->is_large ? first->size : 0) >
                       shard_reply_limit(core->shard);
    if (replies->is_over || !session->write_blocked) core->more = true;
}

/* Call after a message was appended to the output buffer. */
static void note_sent(struct core *core, struct session *session)
{
    replies_add_appended(session);
    sessions_mark_waiting(core, session);
    sessions_mark_dirty(core, session);
    output_limit_count(core, session, 0);
}

void push_send(struct core *core, struct push *push, struct push_text *text)
{
    struct session *session = push->session;
    const bool overtakes = text->is_urgent && session_entry_count(session) > 0;
    if (session->closing && text->is_invalidation && !overtakes) return;
    if (overtakes || session->write_blocked || !replies_may_append(session)) {
        enqueue(core, session, text);
        return;
    }
    buf_append(&session->out, text->bytes, text->size);
    if (text->is_invalidation) session->replies.invalidation_size += text->size;
    note_sent(core, session);
}

void push_send_large(struct core *core, struct push *push, struct push_text *text)
{
    text->is_large = true;
    enqueue(core, push->session, text);
}

struct buf *push_begin(struct push *push)
{
    return replies_may_append(push->session) ? &push->session->out : &push->message;
}

void push_end(struct core *core, struct push *push)
{
    if (push->message.size == 0) {
        note_sent(core, push->session);
        return;
    }
    struct push_text *text = push_make(core, buf_slice(&push->message));
    buf_close(&push->message);
    enqueue(core, push->session, text);
    replies_unref(core, text);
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

void push_drop(struct core *core, struct session *session)
{
    struct push *push = session->push;
    if (push == NULL) return;
    feed_drop_all(core, push);
    pubsub_drop_all(core, push);
    tracking_stop(core, session);
    list_remove(&push->monitor);
    buf_close(&push->message);
    mem_free(push);
    session->push = NULL;
}

/* replies_release.c - releases held entries, and copies queued messages into the output. See replies.h. */
#include "node/runtime/context.h"
#include "node/session/replies.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* Copying stalls the event loop, so one iteration copies about this many bytes of messages: */
#define SESSION_COPY_SIZE (128u * KIB) /* for each session, */
#define LARGE_COPY_SIZE (4u * MIB)     /* and of large ones for all sessions. */
/* Urgent messages are repeated after each release. Beyond these limits, one invalidation of all keys is cheaper. */
#define URGENT_SIZE_MAX (256u * KIB)
#define URGENT_SEARCH_MAX 16384u
#define INVALIDATE_ALL ">2\r\n$10\r\ninvalidate\r\n_\r\n"
#define INVALIDATE_ALL_RESP2 "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n"

/* ---- insertion ------------------------------------------------------------------------------- */

/* Free space in the output, which ends at `position`. */
struct gap {
    uint64_t position, size;
};

/* Makes space before the unsent output. The positions of all entries stay valid, because `sent` moves back. */
static struct gap open_gap(struct session *session, uint64_t size)
{
    struct buf *out = &session->out;
    const uint64_t sent_size = session->sent - session->out_base;
    CHECK(size <= session->sent);
    if (sent_size < size) {
        const uint64_t more = size - sent_size;
        (void)buf_extend(out, more);
        memmove(out->data + more, out->data, out->size - more);
        session->out_base -= more;
    }
    session->sent -= size;
    return (struct gap){.position = session->sent + size, .size = size};
}

/* Moves @gap behind the released output, and puts @bytes there. Many insertions thus move each byte only once. */
static void fill_gap(struct session *session, struct gap *gap, struct slice bytes)
{
    CHECK(bytes.size <= gap->size);
    CHECK(!session->replies.is_inside_reply);
    uint8_t *begin = session->out.data + (gap->position - gap->size - session->out_base);
    const uint64_t moved_size = session->released - gap->position;
    memmove(begin, begin + gap->size, moved_size);
    memcpy(begin + moved_size, bytes.data, bytes.size);
    *gap = (struct gap){.position = session->released, .size = gap->size - bytes.size};
}

static void insert_invalidations(struct session *session, struct slice bytes)
{
    struct gap gap = open_gap(session, bytes.size);
    fill_gap(session, &gap, bytes);
    session->replies.invalidation_size += bytes.size;
}

/* ---- messages -------------------------------------------------------------------------------- */

void replies_unref(struct core *core, struct push_text *text)
{
    if (text == NULL || --text->references > 0) return;
    core->sessions->output_limits.messages -= sizeof *text + text->size;
    mem_free(text);
}

static void pop_message(struct core *core, struct replies *replies)
{
    struct push_text *text = replies_message_at(replies, 0);
    replies->message_size -= text->size;
    replies->urgent_count -= text->is_urgent;
    if (replies->copied_count > 0) replies->copied_count--;
    replies->message_first = (replies->message_first + 1) & (replies->message_capacity - 1);
    replies_unref(core, text);

    if (--replies->message_count > 0) return;
    mem_free(replies->messages);
    replies->messages = NULL;
    replies->message_capacity = replies->message_first = 0;
}

void replies_drop_messages(struct core *core, struct session *session)
{
    struct replies *replies = &session->replies;
    if (replies->message_count == 0) return;
    while (replies->message_count > 0) pop_message(core, replies);
    replies->unplaced_count = 0;
    for (uint32_t i = 0; i < session_entry_count(session); i++) {
        replies_at(session, i)->message_count = 0;
        replies_clear_hold(session, replies_at(session, i), REPLY_OUTPUT_SPACE);
    }
    replies_resume(core, session);
}

/* Charges a large message of @size bytes to @large_left. False: it must wait. */
static bool admit_large(struct core *core, struct session *session, uint64_t size,
                        uint64_t *large_left)
{
    if (*large_left == 0) {
        core->more = true;
        return false;
    }
    /* The replies behind the message could occupy the very space that it waits for. */
    if (session_end(session) - session->released < OUTPUT_LIMIT_LARGE_SIZE) {
        if (!output_limit_admits(core, session, size)) return false;
        output_limit_replied(core, session);
    }
    *large_left -= size < *large_left ? size : *large_left;
    return true;
}

static bool is_reply_held(const struct session_wait *entry)
{
    return (entry->holds & ~(1u << REPLY_OUTPUT_SPACE)) != 0;
}

/* Returns the size of the oldest messages that are released in this iteration. */
static uint64_t admit_messages(struct core *core, struct session *session, uint64_t *large_left)
{
    const struct replies *replies = &session->replies;
    uint64_t size = 0;
    if (replies->message_count == 0 || session->write_blocked) return 0;
    for (uint32_t i = 0, at = 0; i < replies->held_count; i++) {
        const struct session_wait *entry = replies_at(session, i);
        if (is_reply_held(entry)) break;
        for (const uint32_t end = at + entry->message_count; at < end; at++) {
            const struct push_text *text = replies_message_at(replies, at);
            /* The reply to the write that caused an invalidation leaves in this iteration. */
            if (size >= (text->is_invalidation ? LARGE_COPY_SIZE : SESSION_COPY_SIZE)) return size;
            if (text->is_large && (size > 0 || !admit_large(core, session, text->size, large_left)))
                return size;
            size += text->size;
        }
    }
    return size;
}

/* Sends copies of the urgent messages ahead of the entries that delay them. */
static void copy_urgent(struct session *session)
{
    struct replies *replies = &session->replies;
    if (replies->urgent_count == 0 || replies->is_inside_reply || session->write_blocked ||
        session->released < session->client.protocol_position || session_entry_count(session) == 0)
        return;
    /* A backlog of nothing else leaves as fast as the client reads, so copies would only lengthen it. */
    const bool is_backlog = replies_at(session, 0)->message_count > 0 &&
                            replies->urgent_count == replies->message_count;
    if (session->released == session_end(session) && (session->closing || is_backlog)) return;

    struct buf copies = {0};
    bool is_too_much = replies->message_count - replies->copied_count > URGENT_SEARCH_MAX;
    for (uint32_t at = replies->copied_count; at < replies->message_count && !is_too_much; at++) {
        const struct push_text *text = replies_message_at(replies, at);
        if (!text->is_urgent) continue;
        is_too_much = copies.size + text->size > URGENT_SIZE_MAX;
        if (!is_too_much) buf_append(&copies, text->bytes, text->size);
    }
    replies->copied_count = replies->message_count;
    const char *all = replies->is_urgent_resp2 ? INVALIDATE_ALL_RESP2 : INVALIDATE_ALL;
    if (is_too_much || copies.size > 0)
        insert_invalidations(session, is_too_much ? slice_text(all) : buf_slice(&copies));
    buf_close(&copies);
}

/* ---- entries --------------------------------------------------------------------------------- */

/* Releases the oldest entries without holds, and @message_size bytes of messages among them. */
static void release_entries(struct core *core, struct session *session, uint64_t message_size)
{
    struct replies *replies = &session->replies;
    struct gap gap = open_gap(session, message_size);
    for (; replies->held_count > 0; replies->held_count--) {
        struct session_wait *entry = replies_at(session, 0);
        if (is_reply_held(entry)) break;
        /* The client may cache this reply, so the urgent messages must follow it again. */
        if (entry->end > session->released) replies->copied_count = 0;
        session->released = entry->end;
        replies->is_inside_reply = entry->is_partial;

        for (; entry->message_count > 0 && gap.size > 0; entry->message_count--) {
            CHECK(replies->message_count > 0);
            const struct push_text *text = replies_message_at(replies, 0);
            fill_gap(session, &gap, slice_of(text->bytes, text->size));
            if (text->is_invalidation) replies->invalidation_size += text->size;
            pop_message(core, replies);
        }
        if (entry->message_count > 0) break;
        replies_clear_hold(session, entry, REPLY_OUTPUT_SPACE);
    }
    CHECK(gap.size == 0);
}

/* The producer of a long reply pauses at the client's allowance. If that cannot grow, the reply must be streamed. A
 * client with earlier output to read makes space by itself. */
static void release_incomplete(struct core *core, struct session *session)
{
    if (session->replies.held_count == 0 || session->sent < session->released) return;
    struct session_wait *entry = replies_at(session, 0);
    if (entry->holds != 1u << REPLY_INCOMPLETE || output_limit_extend(core, session)) return;

    insert_invalidations(session, slice_text(INVALIDATE_ALL));
    replies_clear_hold(session, entry, REPLY_INCOMPLETE);
    release_entries(core, session, 0);
}

/* A closing session runs no command that could clear these holds. Only a router still completes its reply. */
static void clear_command_holds(struct session *session)
{
    for (uint32_t i = 0; i < session->replies.held_count; i++) {
        struct session_wait *entry = replies_at(session, i);
        replies_clear_hold(session, entry, REPLY_APPLY);
        if (!replies_has_hold(entry, REPLY_INCOMPLETE) || session_is_routing(session)) continue;
        replies_clear_hold(session, entry, REPLY_INCOMPLETE);
        session_drop_replies(session, replies_begin(session, i), 0);
    }
}

static void advance(struct core *core, struct session *session, uint64_t *large_left)
{
    const uint64_t old_size = session->released - session->sent;
    const uint32_t old_count = session->replies.held_count;
    /* Without a socket, messages would wait forever, and so would the replies behind them. */
    if (session->departure.is_reset) replies_drop_messages(core, session);
    if (session->closing) clear_command_holds(session);
    const uint64_t message_size = admit_messages(core, session, large_left);
    release_entries(core, session, message_size);
    release_incomplete(core, session);
    copy_urgent(session);

    if (message_size > 0) core->more = true; /* More messages or a paused feed may follow. */
    if (session->released - session->sent != old_size || session->replies.held_count != old_count)
        sessions_mark_dirty(core, session);
    output_limit_count(core, session, 0);
}

/* Removes @session from sessions.holding if the next iteration can do nothing for it. */
static void unlink_if_idle(struct session *session)
{
    struct replies *replies = &session->replies;
    if (replies->fence_shards != 0 || replies->is_over || replies->blocks_redirect) return;
    for (uint32_t hold = 0; hold < REPLY_HOLDS_END; hold++) {
        if (hold != REPLY_OUTPUT_SPACE && replies->hold_counts[hold] > 0) return;
    }

    if (replies->message_count > 0) {
        if (session->write_blocked) list_remove(&replies->holding);
    } else if (!replies->is_open || session->wait_count == 0) {
        CHECK(replies->held_count == 0);
        replies->mode = REPLIES_DIRECT;
        list_remove(&replies->holding);
    }
}

void replies_resume(struct core *core, struct session *session)
{
    if (session->replies.mode != REPLIES_HOLDING || !list_empty(&session->replies.holding)) return;
    replies_start_holding(core, session);
    core->more = true;
}

NOINLINE void replies_turn(struct core *core)
{
    struct list served; /* These go last, so that one client's large messages starve no other. */
    uint64_t large_left = LARGE_COPY_SIZE;
    list_init(&served);
    LIST_EACH(struct session, session, &core->sessions->holding, replies.holding) {
        const uint64_t old_left = large_left;
        advance(core, session, &large_left);
        if (large_left != old_left) {
            list_remove(&session->replies.holding);
            list_append(&served, &session->replies.holding);
        }
        unlink_if_idle(session);
    }
    LIST_EACH(struct replies, replies, &served, holding) {
        list_remove(&replies->holding);
        list_append(&core->sessions->holding, &replies->holding);
    }
}

/* Sessions that have only invalidations come first, and then those that also have replies. */
NOINLINE void replies_sort(struct list *dirty)
{
    struct list *others = NULL; /* The first session without invalidations. */
    LIST_EACH(struct session, session, dirty, dirty) {
        if (session->replies.invalidation_size == 0) {
            if (others == NULL) others = &session->dirty;
            continue;
        }
        const bool has_replies = session->released - session->sent >
                                 session->replies.invalidation_size;
        session->replies.invalidation_size = 0;
        if (has_replies && others == NULL) continue;
        list_remove(&session->dirty);
        list_append(has_replies ? others : dirty->next, &session->dirty);
    }
}

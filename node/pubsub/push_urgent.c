/* push_urgent.c - sends invalidations ahead of the replies that would delay them. See push.h. */
#include "node/pubsub/push.h"
#include "node/session/session.h"
#include "storage/base/check.h"

/* Longer copies are replaced by one invalidation of all keys. */
#define URGENT_SIZE_MAX (256u * KIB)
#define INVALIDATE_ALL ">2\r\n$10\r\ninvalidate\r\n_\r\n"

STATIC_CHECK(2 * URGENT_SIZE_MAX <= SESSION_OUT_START, "insert_output() has room for the copies");

void push_urgent_add(struct push *push, struct slice message)
{
    struct push_urgent *urgent = &push->urgent;
    if (urgent->records.size + message.size > URGENT_SIZE_MAX) {
        urgent->records.size = urgent->copied_size = 0;
        message = slice_text(INVALIDATE_ALL);
    }
    buf_u64(&urgent->records, session_end(push->session));
    buf_sized(&urgent->records, message);
}

/* Drops the records of the messages that end at or before @position. */
static void forget_before(struct buf *records, uint64_t position)
{
    struct reader reader = reader_of(buf_slice(records));
    while (reader.at != reader.end && get_u64(reader.at) <= position) {
        (void)reader_u64(&reader);
        (void)reader_sized(&reader);
    }
    buf_shift(records, (uint64_t)(reader.at - records->data));
}

/* Inserts @bytes into the released output at @position. Later positions stay valid, because `sent` moves back. */
static void insert_output(struct session *session, uint64_t position, struct slice bytes)
{
    CHECK(bytes.size <= session->sent);
    CHECK(session->sent <= position && position <= session->released);

    struct buf *out = &session->out;
    const uint64_t done = session->sent - session->out_base;
    /* The space of what was sent is used first. */
    if (done < bytes.size) {
        const uint64_t gap = bytes.size - done;
        (void)buf_extend(out, gap);
        memmove(out->data + gap, out->data, out->size - gap);
        session->out_base -= gap;
    }
    const uint64_t size = position - session->sent;
    session->sent -= bytes.size;
    uint8_t *first = out->data + (session->sent - session->out_base);
    memmove(first, first + bytes.size, size);
    memcpy(first + size, bytes.data, bytes.size);
}

uint64_t push_urgent_insert(struct push *push, uint64_t position, bool is_between_replies)
{
    struct push_urgent *urgent = &push->urgent;
    struct session *session = push->session;
    struct buf copies = {0};
    /* The client may cache each new reply, so all messages are repeated after it. */
    if (position != urgent->position) {
        forget_before(&urgent->records, position == session_end(session) ? UINT64_MAX : position);
        urgent->position = position;
        urgent->copied_size = 0;
    }
    if (urgent->records.size == 0) buf_close(&urgent->records);
    if (urgent->copied_size == urgent->records.size || !is_between_replies ||
        position < session->client.protocol_position || session->sent < SESSION_OUT_START)
        return 0;

    struct reader reader = reader_of(buf_slice(&urgent->records));
    for (reader.at += urgent->copied_size; reader.at != reader.end;) {
        (void)reader_u64(&reader);
        const struct slice message = reader_sized(&reader);
        buf_append(&copies, message.data, message.size);
    }
    urgent->copied_size = urgent->records.size;
    const uint64_t size = copies.size;
    insert_output(session, position, buf_slice(&copies));
    buf_close(&copies);
    return size;
}

/* Sessions that have only invalidations come first, and then those that also have replies. */
void push_urgent_sort(struct list *dirty)
{
    struct list *others = NULL; /* The first session without invalidations. */
    LIST_EACH(struct session, session, dirty, dirty) {
        if (session->push == NULL || session->push->urgent.new_size == 0) {
            if (others == NULL) others = &session->dirty;
            continue;
        }
        const bool has_replies = session->released - session->sent > session->push->urgent.new_size;
        session->push->urgent.new_size = 0;
        if (has_replies && others == NULL) continue;
        list_remove(&session->dirty);
        list_append(has_replies ? others : dirty->next, &session->dirty);
    }
}

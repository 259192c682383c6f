#include "node/session/local_replies.h"

#include "node/session/buffers.h"
#include "storage/base/check.h"

struct record {
    bool is_publish;
    struct slice bytes;
};

static void push(struct session *session, struct record record)
{
    struct session_local_replies *local = &session->local_replies;
    const struct pending_queue *queue = local_replies_queue(session);
    CHECK(queue->count > 0);
    CHECK(local->count < UINT16_MAX);
    pending_last(queue)->local_count++;
    local->count++;
    local->publish_count += record.is_publish;
    buf_u8(&local->records, record.is_publish);
    buf_sized(&local->records, record.bytes);
}

/* The result is borrowed until trim(). */
static struct record pop(struct session_local_replies *local, struct pending_request *first)
{
    struct reader reader = reader_of(
        slice_of(local->records.data + local->start, local->records.size - local->start));
    struct record record = {.is_publish = reader_u8(&reader) != 0};
    record.bytes = reader_sized(&reader);
    CHECK(!reader.bad);
    local->start = (uint64_t)(reader.at - local->records.data);
    local->count--;
    local->publish_count -= record.is_publish;
    first->local_count--;
    return record;
}

static void trim(struct session_local_replies *local)
{
    if (2 * local->start <= local->records.size) return;
    buffers_shift(&local->records, local->start);
    local->start = 0;
    if (local->count == 0) buf_close(&local->records);
}

NOINLINE void local_replies_hold(struct session *session, uint64_t begin)
{
    const uint64_t size = session_end(session) - begin;
    CHECK(session->released <= begin);
    session->out.size -= size;
    push(session,
         (struct record){.bytes = size > 0 ? slice_of(session->out.data + session->out.size, size)
                                           : slice_text("")});
}

void local_replies_hold_publish(struct session *session, struct slice request,
                                void (*publish)(struct core *core, struct session *session,
                                                struct slice request))
{
    session->local_replies.publish = publish;
    push(session, (struct record){.is_publish = true, .bytes = request});
}

NOINLINE void local_replies_release(struct core *core, struct session *session,
                                    struct pending_request *first)
{
    struct session_local_replies *local = &session->local_replies;
    while (first->local_count > 0) {
        const struct record record = pop(local, first);
        if (record.is_publish) {
            local->publish(core, session, record.bytes);
        } else {
            buf_append(&session->out, record.bytes.data, record.bytes.size);
        }
        if (record.bytes.size > 0) session_add_wait(session, (struct session_wait){0});
    }
    trim(local);
}

void local_replies_return(struct session *session, struct pending_request *first, struct buf *input)
{
    session->returned_count += first->local_count;
    while (first->local_count > 0) {
        const struct record record = pop(&session->local_replies, first);
        const struct slice args[] = {slice_text(LOCAL_REPLIES_PLACEHOLDER), record.bytes};
        if (record.is_publish) {
            buf_append(input, record.bytes.data, record.bytes.size);
        } else {
            resp_put_command(input, args, 2);
        }
    }
    trim(&session->local_replies);
}

void local_replies_drop(struct session *session, struct pending_request *first)
{
    while (first->local_count > 0) (void)pop(&session->local_replies, first); /* Unanswered. */
    trim(&session->local_replies);
}

static uint64_t attached_count(const struct pending_queue *queue)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < queue->count; i++) count += pending_at(queue, i)->local_count;
    return count;
}

void local_replies_check(const struct session *session)
{
    const struct session_local_replies *local = &session->local_replies;
    const uint64_t routed_count = session->route != NULL ? attached_count(&session->route->queue)
                                                         : 0;
    CHECK(local->count == attached_count(&session->forward.queue) + routed_count);
    CHECK(local->publish_count <= local->count);
    CHECK((local->count == 0) == (local->records.size == 0));
}

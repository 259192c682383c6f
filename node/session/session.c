#include "node/session/session.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/session/buffers.h"
#include "node/session/local_replies.h"
#include "node/session/session_unsaved.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define OUTPUT_LIMIT_COPY_SIZE_MAX (16u * KIB)
#define UNCERTAIN_TEXT "UNCERTAIN leadership was lost, the write may or may not have happened"
#define UNWRITTEN_TEXT "UNCERTAIN the disk is full, the write may still happen once there is space"
#define UNPUBLISHED_TEXT "UNCERTAIN the disk is full, the messages may still be published"
#define LOST_TEXT                                                                                  \
    "CLUSTERDOWN leadership was lost before the command was executed, nothing happened"

struct session *session_create(enum session_kind kind, uint64_t id, void *connection,
                               uint64_t now_ms)
{
    struct session *session = mem_zero(sizeof *session);
    session->kind = (uint8_t)kind;
    session->id = id;
    session->connection = connection;
    session->protocol = 2;
    session->out_base = SESSION_OUT_START;
    session->sent = SESSION_OUT_START;
    session->released = SESSION_OUT_START;
    session->opened_ms = now_ms;
    session->active_ms = now_ms;
    list_init(&session->all);
    list_init(&session->ready);
    list_init(&session->dirty);
    list_init(&session->auditing);
    list_init(&session->waiting);
    list_init(&session->large_input);
    list_init(&session->replies.holding);
    session->replies.mode = kind == SESSION_PROXY ? REPLIES_PROXY : REPLIES_DIRECT;
    output_limit_init(&session->unread);
    resp_parser_init(&session->parser);
    return session;
}

bool session_take_bulk(struct session *session, struct buf *bytes, uint64_t offset, uint64_t size)
{
    char head[32];
    struct buf *out = &session->out;
    const int head_size = snprintf(head, sizeof head, "$%" PRIu64 "\r\n", size);
    CHECK(head_size > 0);
    CHECK(offset + size <= bytes->size);
    const uint64_t front = (uint64_t)head_size + out->size;
    if (front > offset || offset > session->out_base) return false;
    const uint64_t pad = offset - front;
    if (out->size > 0) memcpy(bytes->data + pad, out->data, out->size);
    memcpy(bytes->data + pad + out->size, head, (uint64_t)head_size);
    bytes->size = offset + size;
    buf_append(bytes, "\r\n", 2);
    buf_close(out);
    *out = *bytes;
    *bytes = (struct buf){0};
    session->out_base -= pad;
    return true;
}

NOINLINE void session_note_exec(struct session *session, struct slice reply,
                                const struct session_wait *wait)
{
    static const char down[] = "-CLUSTERDOWN ";
    const bool is_array = reply.size > 1 && reply.data[0] == '*' && reply.data[1] != '-';
    const bool is_error = reply.size == 0 || reply.data[0] == '-';
    session->exec = (struct session_exec){
        .is_done = is_array,
        .is_aborted = !is_array && !is_error,
        .is_unavailable = reply.size >= sizeof down - 1 &&
                          memcmp(reply.data, down, sizeof down - 1) == 0};
    if (wait != NULL) session->exec.wait = *wait;
}

struct session_wait *session_wait_at(const struct session *session, uint32_t at)
{
    return &session->waits[(session->wait_first + at) & (session->wait_capacity - 1)];
}

const struct session_wait *session_last_wait(const struct session *session)
{
    return session->wait_count > 0 ? session_wait_at(session, session->wait_count - 1) : NULL;
}

void session_add_wait(struct session *session, struct session_wait wait)
{
    const uint64_t end = session_end(session);
    if (session->wait_count == 0 && wait.batch == 0 && wait.read == 0 && wait.change == 0 &&
        session->replies.mode == REPLIES_DIRECT) {
        session->released = end; /* Nothing to wait for, and nothing waits before it. */
        return;
    }
    if (session->wait_count == session->wait_capacity) {
        session->waits = mem_ring_grow(session->waits, &session->wait_capacity,
                                       &session->wait_first, sizeof *session->waits);
    }
    wait.end = end;
    *session_wait_at(session, session->wait_count++) = wait;
    if (session->replies.mode == REPLIES_HOLDING) replies_note_added(session);
}

NOINLINE void session_drop_replies(struct session *session, uint64_t end, uint32_t wait_count)
{
    CHECK(end >= session->sent);
    CHECK(end <= session_end(session));
    session->out.size = end - session->out_base;
    while (session->wait_count > wait_count && session_last_wait(session)->holds == 0)
        session->wait_count--;
    for (uint32_t i = session_entry_count(session); i > 0 && replies_begin(session, i) > end; i--)
        replies_at(session, i - 1)->end = end;

    /* Muted replies have no bytes that would pause their client, so they must not pile up. */
    while (session->wait_count == 0 && session->replies.held_count > 0) {
        const uint32_t last = session->replies.held_count - 1;
        const struct session_wait *entry = replies_at(session, last);
        if (entry->holds != 0 || entry->end > replies_begin(session, last)) break;
        session->replies.held_count--;
        session->wait_first = (session->wait_first - 1) & (session->wait_capacity - 1);
    }
    if (session->released > end) session->released = end;
}

static bool wait_holds(const struct session_wait *wait, uint64_t retired_batch,
                       uint64_t confirmed_read)
{
    return wait->batch <= retired_batch && wait->read <= confirmed_read;
}

static NOINLINE bool decide_waits(struct session *session, uint64_t retired_batch,
                                  uint64_t confirmed_read)
{
    CHECK(!session_is_proxy(session)); /* proxy_release() takes a proxy's waits one by one. */
    const uint32_t count = session->wait_count;
    while (session->wait_count > 0) {
        const struct session_wait *wait = session_wait_at(session, 0);
        if (!wait_holds(wait, retired_batch, confirmed_read) || wait->change != 0) break;
        replies_note_decided(session);
    }
    return session->wait_count < count;
}

bool session_release(struct session *session, uint64_t retired_batch, uint64_t confirmed_read)
{
    if (session->replies.mode != REPLIES_DIRECT)
        return decide_waits(session, retired_batch, confirmed_read);
    bool any = false;
    while (session->wait_count > 0) {
        const struct session_wait *wait = session_wait_at(session, 0);
        if (!wait_holds(wait, retired_batch, confirmed_read) || wait->change != 0) break;
        session->released = wait->end;
        session->wait_first = (session->wait_first + 1) & (session->wait_capacity - 1);
        session->wait_count--;
        any = true;
    }
    return any;
}

/* How many of the first waits may not be moved: the last of them stands for a write that was proposed. */
static uint32_t waits_to_keep(struct session *session, uint64_t open_batch)
{
    uint32_t count = session->wait_count;
    while (count > 0) {
        const struct session_wait *wait = session_wait_at(session, count - 1);
        if (wait->wrote && wait->batch < open_batch) break;
        count--;
    }
    return count;
}

/* Puts @tail (closed afterwards) in place of the output from position @from on. */
static void replace_tail(struct session *session, uint64_t from, struct buf *tail)
{
    session->out.size = from - session->out_base;
    buf_append(&session->out, tail->data, tail->size);
    buf_close(tail);
    if (session->client.protocol_position > from)
        session->client.protocol_position = session_end(session);
}

struct session_failures session_fail_waits(struct session *session, uint64_t retired_batch,
                                           uint64_t confirmed_read, uint64_t open_batch)
{
    struct session_failures failures = {0};
    if (session->wait_count == 0) return failures;
    struct buf tail = {0};
    const uint64_t decided = replies_begin(session, session->replies.held_count);
    uint64_t begin = decided;
    const uint32_t kept = waits_to_keep(session, open_batch);
    for (uint32_t i = 0; i < session->wait_count; i++) {
        struct session_wait *wait = session_wait_at(session, i);
        const uint64_t old_end = wait->end;
        const bool is_dropped = old_end == begin && !session_is_proxy(session);
        if (is_dropped || wait->moved || wait_holds(wait, retired_batch, confirmed_read)) {
            if (old_end > begin) {
                buf_append(&tail, session->out.data + (begin - session->out_base), old_end - begin);
            }
        } else if (wait->wrote && wait->batch < open_batch) {
            resp_put_error(&tail, UNCERTAIN_TEXT);
            failures.uncertain_count++;
        } else if (session_is_proxy(session) && i >= kept) {
            /* Never proposed, and nothing behind it was, so that its origin may give all that to the next leader. */
            wait->moved = true;
            session->proxy.moved = true;
        } else {
            resp_put_error(&tail, LOST_TEXT);
            failures.down_count++;
        }
        begin = old_end;
        wait->end = decided + tail.size;
        wait->batch = 0;
        wait->read = 0;
    }
    replace_tail(session, decided, &tail);
    return failures;
}

static bool is_unsaved(const struct session_wait *wait, struct session_unsaved unsaved)
{
    return wait->batch > unsaved.last_batch ||
           (wait->needs_floor && wait->read > unsaved.confirmed_read &&
            wait->read <= unsaved.missed_read);
}

COLD struct session_failures session_fail_unsaved(struct session *session,
                                                  struct session_unsaved unsaved)
{
    struct session_failures failures = {0};
    if (is_unsaved(&session->exec.wait, unsaved)) session->exec = (struct session_exec){0};

    uint32_t first = 0;
    while (first < session->wait_count && !is_unsaved(session_wait_at(session, first), unsaved))
        first++;
    if (first == session->wait_count) return failures;

    struct buf tail = {0};
    const uint64_t kept = replies_begin(session, session->replies.held_count + first);
    uint64_t begin = kept;
    for (uint32_t i = first; i < session->wait_count; i++) {
        struct session_wait *wait = session_wait_at(session, i);
        const uint64_t size = wait->end - begin;
        const bool fails = is_unsaved(wait, unsaved);
        if (size > 0 && !fails) {
            buf_append(&tail, session->out.data + (begin - session->out_base), size);
        } else if (size > 0 && (wait->wrote || wait->publishes)) {
            resp_put_error(&tail, wait->wrote ? UNWRITTEN_TEXT : UNPUBLISHED_TEXT);
            failures.uncertain_count++;
        } else if (size > 0) {
            resp_put_error(&tail, wait->batch > unsaved.last_batch ? SESSION_UNLOGGED_TEXT
                                                                   : SESSION_UNTIMED_TEXT);
            failures.down_count++;
        }
        begin = wait->end;
        wait->end = kept + tail.size;
        if (fails) wait->batch = wait->read = 0;
        if (fails && wait->publishes) wait->change = 0;
    }
    replace_tail(session, kept, &tail);
    return failures;
}

/* Each EXEC comes here, so a copy of all the input would make a long pipeline of transactions quadratic. */
static void prepend_in_place(struct session *session, struct slice requests)
{
    if (requests.size > session->in_start) {
        const uint64_t left = session_input(session);
        const uint64_t gap = requests.size + left / 8;
        (void)buf_extend(&session->in, gap - session->in_start);
        memmove(session->in.data + gap, session->in.data + session->in_start, left);
        session->in_start = gap;
    }
    session->in_start -= requests.size;
    if (requests.size > 0)
        memcpy(session->in.data + session->in_start, requests.data, requests.size);
}

NOINLINE void session_unread(struct session *session, struct buf *requests)
{
    const struct slice left = session_input_bytes(session);
    resp_parser_next(&session->parser);
    session->trusted_size += requests->size;
    session->head.wait = WAIT_NONE;
    session->head.task.is_overdue = false;
    if (left.size <= OUTPUT_LIMIT_COPY_SIZE_MAX) {
        buf_append(requests, left.data, left.size);
        buf_close(&session->in);
        session->in = *requests;
        session->in_start = 0;
        *requests = (struct buf){0};
    } else {
        prepend_in_place(session, buf_slice(requests));
        buf_close(requests);
    }
    preparse_forget(&session->preparse);
    session->indexed_size = 0;
}

void session_sent(struct session *session, uint64_t size)
{
    session->sent += size;
    CHECK(session->sent <= session->released);
    const uint64_t done = session->sent - session->out_base;
    if (done * 2 <= session->out.size) return;
    buf_shift(&session->out, done);
    session->out_base = session->sent;
    buf_trim(&session->out, 64 * KIB);
}

void session_check(const struct session *session)
{
    if (session->audit_number != 0) CHECK(session->write_blocked);
    CHECK(session->out_base <= session->sent);
    CHECK(session->sent <= session->released);
    replies_check(session);
    pending_check(&session->forward.queue);
    CHECK(session->forward.unsent <= session->forward.queue.count);
    CHECK(session->in_start <= session->in.size);
    local_replies_check(session);
    CHECK(session->trusted_size <= session_input(session));
    if (session_is_forwarding(session)) CHECK(session->wait_count == 0);
}

void session_free(struct session *session)
{
    list_remove(&session->auditing);
    list_remove(&session->all);
    list_remove(&session->ready);
    session->is_parked = false;
    list_remove(&session->dirty);
    list_remove(&session->waiting);
    list_remove(&session->large_input);
    list_remove(&session->replies.holding);
    resp_parser_close(&session->parser);
    buf_close(&session->in);
    buf_close(&session->preparse.words);
    buf_close(&session->out);
    pending_close(&session->forward.queue);
    buf_close(&session->local_replies.records);
    buf_close(&session->client.retained.request);
    CHECK(session->forward.suspended_txn == NULL);
    CHECK(session->txn == NULL);
    CHECK(session->push == NULL);
    CHECK(session->replies.message_count == 0);
    mem_free(session->wait.report);
    mem_free(session->certified);
    mem_free(session->name);
    mem_free(session->trace);
    mem_free(session->library);
    mem_free(session->library_version);
    mem_free(session->waits);
    mem_free(session);
}

void session_set_text(char **text, struct slice value)
{
    mem_free(*text);
    *text = NULL;
    if (value.size == 0) return;
    *text = mem_alloc(value.size + 1);
    memcpy(*text, value.data, value.size);
    (*text)[value.size] = 0;
}

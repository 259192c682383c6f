#include "node/session/pending.h"

#include "node/config/config.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "node/runtime/errors.h"
#include "node/session/buffers.h"
#include "node/session/probe.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define UNCERTAIN_TEXT                                                                             \
    "UNCERTAIN the connection to the leader was lost, the write may or may not have happened"
#define TRY_AGAIN_PREFIX "TRYAGAIN the connection to the leader was lost"
#define TRY_AGAIN_TEXT                                                                             \
    TRY_AGAIN_PREFIX ": this read was not retried, because a write after it may have happened"

STATIC_CHECK(COMMAND_ARGS_MAX == 2097152 && REQUEST_SIZE_MAX == 80 * MIB,
             "known_answers name them");

/* The placeholders begin with CRLF, so that no client means them. */
static const struct known {
    const char *name;
    const char *text;
} known_answers[] = {
    [SESSION_ASK] = {"", ""},
    [SESSION_UNCERTAIN] = {"\r\nUNCERTAIN", UNCERTAIN_TEXT},
    [SESSION_TRY_AGAIN] = {"\r\nTRYAGAIN", TRY_AGAIN_TEXT},
    [SESSION_LONG_ARG] = {"\r\nTOOBIG",
                          "TOOBIG an argument exceeds 65 MiB: the command was not executed"},
    [SESSION_MANY_ARGS] =
        {"\r\nTOOMANY",
         "TOOBIG the command exceeds 2097152 arguments, or 131072 "
         "if it is not a data command, or one per 512 bytes of memory-limit: it was not executed"},
    [SESSION_LONG_REQUEST] =
        {"\r\nTOOLONG",
         "TOOBIG the command exceeds 80 MiB or a sixteenth of memory-limit: it was not executed"},
};
#define KNOWN_COUNT ((uint32_t)(sizeof known_answers / sizeof known_answers[0]))

/* ---- the queue -------------------------------------------------------------------------------- */

struct pending_request *pending_push(struct pending_queue *pending, struct slice bytes)
{
    if (pending->count == pending->capacity) {
        pending->requests = mem_ring_grow(pending->requests, &pending->capacity, &pending->first,
                                          sizeof *pending->requests);
    }
    buf_append(&pending->bytes, bytes.data, bytes.size);
    struct pending_request *request = pending_at(pending, pending->count++);
    *request = (struct pending_request){.size = (uint32_t)bytes.size};
    return request;
}

struct slice pending_bytes(const struct pending_queue *pending, uint32_t at)
{
    uint64_t offset = pending->start;
    for (uint32_t i = 0; i < at; i++) offset += pending_at(pending, i)->size;
    return slice_of(pending->bytes.data + offset, pending_at(pending, at)->size);
}

bool pending_has_write(const struct pending_queue *pending)
{
    for (uint32_t i = 0; i < pending->count; i++) {
        if (pending_at(pending, i)->is_write) return true;
    }
    return false;
}

void pending_pop(struct pending_queue *pending)
{
    CHECK(pending->count > 0);
    pending->start += pending->requests[pending->first].size;
    if (pending->start * 2 > pending->bytes.size) {
        buffers_shift(&pending->bytes, pending->start);
        pending->start = 0;
    }
    pending->first = (pending->first + 1) & (pending->capacity - 1);
    pending->count--;
}

void pending_close(struct pending_queue *pending)
{
    buf_close(&pending->bytes);
    mem_free(pending->requests);
    *pending = (struct pending_queue){0};
}

void pending_check(const struct pending_queue *pending)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < pending->count; i++) size += pending_at(pending, i)->size;
    CHECK(size == pending_size(pending));
}

/* ---- failures --------------------------------------------------------------------------------- */

enum session_retry pending_retry_of(const struct command *command)
{
    if (command->kind == COMMAND_SCRIPT && (command->flags & CMD_WRITE) == 0)
        return SESSION_RETRY_SCRIPTS;
    if (command->routing == ROUTING_CURSOR) return SESSION_RETRY_NEVER;
    if ((command->flags & CMD_RETRYABLE) == 0) return SESSION_RETRY_READS;
    return command->key_first != 0 ? SESSION_RETRY_KEYED : SESSION_RETRY_SCRIPTS;
}

bool pending_lose(struct pending_queue *pending, uint32_t count,
                  const struct router_upstream *upstream)
{
    /* These describe the requests after the current one. */
    bool has_write = false;
    bool has_key_write = false;
    bool has_uncertain = false;
    bool has_failed = false;
    for (uint32_t i = count; i > 0; i--) {
        struct pending_request *request = pending_at(pending, i - 1);
        if (request->upstream != upstream || request->answer != SESSION_ASK) continue;
        if (request->is_select) continue; /* The requests that are retried depend on it. */
        if (request->is_write) {
            request->may_have_run = has_write = true;
            has_key_write |= request->retry != SESSION_RETRY_SCRIPTS;
            has_uncertain |= request->retry == SESSION_RETRY_READS;
            if (has_uncertain) request->answer = SESSION_UNCERTAIN;
        } else if (request->retry == SESSION_RETRY_NEVER) {
            request->answer = SESSION_UNCERTAIN;
        } else if (request->retry == SESSION_RETRY_SCRIPTS ? has_write : has_key_write) {
            request->answer = SESSION_TRY_AGAIN;
        }
        has_failed |= request->answer != SESSION_ASK;
    }
    return has_failed;
}

uint64_t pending_timeout_ms(const struct core *core, const struct session *session)
{
    /* A worker that has timed out may send the command again on another connection. */
    const bool waits_longer = session->client.is_worker && !session->is_eof;
    return core->config->park_ms * (waits_longer ? PENDING_WORKER_FACTOR : 1);
}

COLD bool pending_fail(struct core *core, struct session *session,
                       const struct pending_request *request, const char *error)
{
    const uint64_t begin = session_end(session);
    const enum session_answer answer = request->may_have_run ? SESSION_UNCERTAIN : request->answer;
    if (answer != SESSION_ASK) error = pending_answer_text(answer);
    if (answer == SESSION_UNCERTAIN) core->stats.uncertain_total++;
    resp_put_error(&session->out, error);
    if (pending_withhold_output(core, session, begin)) return false;
    if (request->is_mute) session_drop_replies(session, begin, session->wait_count);
    session_add_wait(session, (struct session_wait){0});
    sessions_mark_dirty(core, session);
    if (!probe_owns(session)) errors_count(core, slice_text(error));
    return true;
}

const char *pending_answer_text(enum session_answer answer)
{
    return known_answers[answer].text;
}

const char *pending_placeholder(enum session_answer answer)
{
    return known_answers[answer].name;
}

const char *pending_placeholder_text(struct slice name)
{
    if (name.size == 0 || name.data[0] != '\r') return NULL;
    for (uint32_t i = SESSION_ASK + 1; i < KNOWN_COUNT; i++) {
        if (slice_equal(name, slice_text(known_answers[i].name))) return known_answers[i].text;
    }
    return NULL;
}

/* ---- workers ---------------------------------------------------------------------------------- */

bool pending_withhold(struct core *core, struct session *session, struct slice reply)
{
    static const char *const outages[] = {"-CLUSTERDOWN ", "-UNCERTAIN ", ("-" TRY_AGAIN_PREFIX)};
    for (uint32_t i = 0; i < sizeof outages / sizeof outages[0] && session->client.is_worker; i++) {
        const uint64_t size = strlen(outages[i]);
        if (reply.size < size || memcmp(reply.data, outages[i], size) != 0) continue;
        pending_disconnect(core, session);
        return true;
    }
    return false;
}

NOINLINE bool pending_withhold_output(struct core *core, struct session *session, uint64_t begin)
{
    const uint64_t size = session_end(session) - begin;
    uint32_t wait_count = session->wait_count;
    if (size == 0 ||
        !pending_withhold(core, session,
                          slice_of(session->out.data + (begin - session->out_base), size)))
        return false;
    while (wait_count > 0 && session_wait_at(session, wait_count - 1)->end > begin) wait_count--;
    session_drop_replies(session, begin, wait_count);
    return true;
}

void pending_disconnect(struct core *core, struct session *session)
{
    session->closing = true;
    sessions_mark_dirty(core, session);
}

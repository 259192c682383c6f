#include "node/session/wait_state.h"

#include "node/session/session_route.h"
#include "storage/base/mem.h"

/* A report outlasts one lost repetition, but not its sender. */
#define REPORT_LIFE_MS (5u * WAIT_REPORT_INTERVAL_MS / 2u)
#define AGE_MS_MAX (UINT64_C(1) << 48)

NOINLINE void wait_state_record(struct session *session, uint64_t now_ms)
{
    struct head *head = &session->head;
    head->wait = head->next_wait != WAIT_NONE ? head->next_wait : WAIT_UNKNOWN;
    head->next_wait = WAIT_NONE;
    if (head->begun_ms == 0) head->begun_ms = now_ms;
}

/* A held entry may stand for any number of replies and messages, so only its position identifies it. */
static uint64_t held_progress_of(const struct session *session)
{
    return ~session->released;
}

/* Changes when a command is answered, but not when it is executed or returned, or another is pipelined behind it. */
static uint64_t progress_of(const struct session *session)
{
    if (session_has_queued_reply(session) && session_entry_count(session) > session->wait_count)
        return held_progress_of(session);
    return session_completed_count(session) - session->returned_count - session->wait_count;
}

/* A command keeps its age from one delay to the next, so that one which restarts forever is seen to starve. */
static bool continues(const struct session *session, enum wait_reason reason)
{
    const struct wait_state *state = &session->wait;
    const uint64_t progress = progress_of(session);
    if (reason == WAIT_NONE || (progress != state->progress && progress != state->held_progress))
        return false;
    return reason == state->sampled || (wait_is_delay(reason) && wait_is_delay(state->sampled));
}

uint64_t wait_state_age_ms(const struct session *session, enum wait_reason reason, uint64_t now_ms)
{
    return continues(session, reason) ? now_ms - session->wait.since_ms : 0;
}

void wait_state_sample(struct session *session, enum wait_reason reason, uint64_t now_ms,
                       uint64_t elapsed_ms)
{
    struct wait_state *state = &session->wait;
    if (!continues(session, reason)) {
        state->since_ms = now_ms;
        state->queued_ms = 0;
    } else if (wait_rule_of(reason)->deadline == WAIT_DEADLINE_QUEUE) {
        state->queued_ms += elapsed_ms;
    }
    state->progress = progress_of(session);
    state->held_progress = held_progress_of(session);
    state->sampled = (uint8_t)reason;
}

void wait_state_encode(const struct wait_event *event, struct buf *out)
{
    buf_u8(out, (uint8_t)event->reason);
    buf_u64(out, event->age_ms);
    buf_append(out, event->blocker, strlen(event->blocker));
}

bool wait_state_receive(struct session *session, struct slice report, uint64_t now_ms)
{
    struct reader reader = reader_of(report);
    const uint8_t reason = reader_u8(&reader);
    /* A later release may know more reasons. */
    struct wait_event event = {.reason = reason < WAIT_REASON_COUNT ? reason : WAIT_NONE,
                               .age_ms = reader_u64(&reader)};
    for (uint32_t i = 0; i + 1 < WAIT_ADDRESS_SIZE && !reader.bad && reader.at != reader.end; i++)
        event.blocker[i] = (char)reader_u8(&reader);
    if (reader.bad || reader.at != reader.end || event.age_ms > AGE_MS_MAX) return false;
    if (session == NULL) return true;

    if (session->wait.report == NULL) session->wait.report = mem_alloc(sizeof(struct wait_report));
    *session->wait.report = (struct wait_report){
        .wait = event, .received_ms = now_ms, .progress = progress_of(session)};
    return true;
}

bool wait_state_reported(const struct session *session, uint64_t now_ms, struct wait_event *event)
{
    const struct wait_report *report = session->wait.report;
    if (report == NULL || report->wait.reason <= WAIT_UNKNOWN ||
        report->progress != progress_of(session) || now_ms - report->received_ms > REPORT_LIFE_MS)
        return false;

    *event = report->wait;
    event->age_ms += now_ms - report->received_ms;
    return true;
}

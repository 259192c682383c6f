#include "node/session/departure.h"

#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"

/* Completed commands count besides bytes, because replies may be turned off. */
static uint64_t progress_of(const struct session *session)
{
    return session->received_size + replies_progress(session) + session_completed_count(session);
}

void departure_observe(struct session *session, struct departure_sample sample)
{
    struct departure *departure = &session->departure;
    const uint64_t progress = progress_of(session) + sample.moved_size;
    /* A client that is slow to read its replies does not wait for the server. */
    if (progress != departure->progress || (session->write_blocked && !departure->is_reset)) {
        departure->progress = progress;
        departure->stalled_ms = 0;
    } else if (departure->stalled_ms < DEPARTURE_PATIENCE_MS) {
        departure->stalled_ms += sample.elapsed_ms;
    }
    if (!sample.has_hung_up || departure->kind != DEPARTURE_NONE) return;
    departure->kind = departure->stalled_ms >= DEPARTURE_STALL_MS ? DEPARTURE_TIMED_OUT
                                                                  : DEPARTURE_HALF_CLOSED;
}

void departure_detach(struct session *session)
{
    /* Staying blocked keeps its output away from the host. */
    session->connection = NULL;
    session->departure.is_reset = session->write_blocked = true;
}

void departure_adopt(struct session *session, enum departure_kind kind, uint32_t stalled_ms)
{
    session->departure = (struct departure){.progress = progress_of(session),
                                            .stalled_ms = stalled_ms,
                                            .kind = (uint8_t)kind,
                                            .is_reset = session->departure.is_reset};
}

bool departure_is_stalled(const struct departure *departure)
{
    return departure_cancels(departure->kind) && departure->stalled_ms >= DEPARTURE_STALL_MS;
}

bool departure_check_abandoned(struct departure *departure, uint32_t stalled_count)
{
    if (!departure_is_stalled(departure)) return false;
    if (departure->kind == DEPARTURE_TIMED_OUT) return true;
    /* A cancellation takes until a later tick. By then, shedding may have reduced the count. */
    if (stalled_count >= DEPARTURE_OVERLOAD_COUNT &&
        departure->stalled_ms >= DEPARTURE_OVERLOAD_PATIENCE_MS)
        departure->stalled_ms = DEPARTURE_PATIENCE_MS;
    return departure->stalled_ms >= DEPARTURE_PATIENCE_MS;
}

/* A command that waits for memory, a job or its turn stays in the ready list, which keeps its order. Returns how long
 * it has done so, or 0 if it cannot be demoted. */
static uint64_t demotable_age_ms(const struct core *core, const struct session *session)
{
    const struct head *head = &session->head;
    if (list_empty(&session->ready) || session_input(session) == 0 || head->is_demoted) return 0;
    if (head->task.job != NULL || head->task.restart != NULL || head->blocked != NULL) return 0;
    return core->now_ms - session->active_ms;
}

NOINLINE void departure_demote_others(struct core *core, const struct session *session)
{
    const uint64_t limit_ms = demotable_age_ms(core, session);
    if (limit_ms < DEPARTURE_STALL_MS) return;
    LIST_EACH(struct session, other, &core->sessions->ready, ready) {
        if (!departure_is_near(demotable_age_ms(core, other), limit_ms)) continue;
        other->head.is_demoted = true;
        list_remove(&other->ready);
        list_append(&core->sessions->ready, &other->ready);
    }
}

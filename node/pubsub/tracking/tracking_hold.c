/* tracking_hold.c - holds the reply to a write until this node has queued the invalidations that the write causes. */
#include "node/engine/shard.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"

NOINLINE void tracking_executed(struct core *core, struct session *session)
{
    if (session_is_proxy(session) || session->wait_count == 0 || !session_last_wait(session)->wrote)
        return;
    const struct session_wait *wait = replies_hold_last(core, session, REPLY_INVALIDATION);
    struct tracker *tracker = tracking_of(session);
    if (tracker != NULL && session->replies.hold_counts[REPLY_INVALIDATION] == 1)
        tracker->write_batch = wait->batch;
}

bool tracking_delays(struct core *core, struct tracker *tracker, bool is_write)
{
    if (tracker->write_number == 0) return false;
    if (tracker->session->replies.hold_counts[REPLY_INVALIDATION] > 0)
        return !is_write || tracker->write_batch != core->shard->batches.open->number;
    if (session_is_forwarding(tracker->session)) return !is_write;
    if (tracker->write_number < tracking_number(tracker->session)) tracker->write_number = 0;
    return false;
}

void tracking_hold_until_current(struct core *core, struct session *session)
{
    CHECK(session->wait_count == 0);
    if (core->sessions->tracking_count == 0) {
        session_add_wait(session, (struct session_wait){0});
        return;
    }
    struct session_wait *entry = replies_add_held(core, session, REPLY_INVALIDATION);
    entry->has_ticket = true;
    entry->index = readindex_want(core);
}

void tracking_reset(struct core *core)
{
    if (!core->tracking->is_all_invalidated) core->tracking->doubts_total++;
    tracking_changed_all(core);
}

/* Starts the timeout of a held @entry, and finds a log index that covers its write. */
static void resolve_index(const struct core *core, struct session_wait *entry)
{
    uint64_t index = 0;
    if (entry->since_ms == 0) entry->since_ms = (uint32_t)core->now_ms;
    if (entry->has_ticket && readindex_get(core, entry->index, &index) == READINDEX_OK) {
        entry->has_ticket = false;
        entry->index = index;
    }
    if (entry->index == 0) entry->index = store_applied_index(core->shard->store);
}

static bool is_processed(const struct core *core, const struct session_wait *entry)
{
    return core->sessions->tracking_count == 0 ||
           (!entry->has_ticket && entry->index < core->tracking->queued_next);
}

/* After @timeout_ms, an invalidation of all keys replaces the wait. */
static void advance(struct core *core, struct session *session, uint64_t timeout_ms)
{
    const struct replies *replies = &session->replies;
    uint32_t processed_count = 0;
    bool is_late = false;
    for (uint32_t i = 0; i < replies->held_count; i++) {
        struct session_wait *entry = replies_at(session, i);
        if (!replies_has_hold(entry, REPLY_INVALIDATION)) continue;
        resolve_index(core, entry);
        if (is_processed(core, entry)) {
            processed_count++;
        } else if ((uint32_t)core->now_ms - entry->since_ms >= timeout_ms) {
            is_late = true;
        }
    }

    /* A client's own invalidations lie behind all of its replies, so these are released together. */
    const struct tracker *tracker = tracking_of(session);
    const bool is_ordered = tracker != NULL && tracker->write_number != 0;
    if (!is_late && processed_count < (is_ordered ? replies->hold_counts[REPLY_INVALIDATION] : 1))
        return;
    if (is_late) tracking_reset(core);
    for (uint32_t i = 0; i < replies->held_count; i++) {
        struct session_wait *entry = replies_at(session, i);
        if (is_late || is_processed(core, entry))
            replies_clear_hold(session, entry, REPLY_INVALIDATION);
    }
    if (is_ordered && session_input(session) > 0) core->more = true; /* See tracking_delays(). */
}

void tracking_hold_turn(struct core *core, uint64_t timeout_ms)
{
    LIST_EACH(struct session, session, &core->sessions->holding, replies.holding) {
        if (session->replies.hold_counts[REPLY_INVALIDATION] > 0)
            advance(core, session, timeout_ms);
    }
}

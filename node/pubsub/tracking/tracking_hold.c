/* tracking_hold.c - holds the reply to a write until this node has queued the invalidations that the write causes. */
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"

bool tracking_hold_delays(const struct core *core, struct tracker *tracker, bool is_write,
                          uint64_t open_batch)
{
    const struct reply_hold *hold = reply_holds_find(&core->sessions->reply_holds,
                                                     tracker->session);
    if (hold != NULL) return !is_write || hold->first.batch != open_batch;
    if (session_is_forwarding(tracker->session)) return !is_write;
    if (tracker->write_number < tracking_number(tracker->session)) tracker->write_number = 0;
    return false;
}

void tracking_hold_until_current(struct core *core, const struct session *session)
{
    if (core->sessions->tracking_count == 0) return;
    reply_holds_add(
        &core->sessions->reply_holds, session,
        (struct held_writes){.begin = session_end(session), .ticket = readindex_want(core)});
}

void tracking_reset(struct core *core)
{
    if (!core->tracking->is_all_invalidated) core->tracking->doubts_total++;
    tracking_changed_all(core);
}

/* Returns true once the log was processed up to the last of @writes. */
static bool is_processed(struct core *core, const struct tracking *tracking,
                         struct held_writes *writes)
{
    const struct shard *shard = core->shard;
    if (writes->batch > shard->batches.retired_number) return false;
    if (writes->since_ms == 0) writes->since_ms = core->now_ms;
    if (writes->index == 0) {
        uint64_t index = 0;
        if (writes->ticket != 0 && readindex_get(core, writes->ticket, &index) != READINDEX_OK)
            return false;
        if (writes->reported > index) index = writes->reported;
        const uint64_t applied = store_applied_index(shard->store);
        writes->index = index > applied ? index : applied;
    }
    return writes->index < tracking->queued_next;
}

/* Returns true if the replies to @writes may be sent. After @timeout_ms, a full invalidation replaces the wait. */
static bool settle(struct core *core, struct tracking *tracking, struct held_writes *writes,
                   uint64_t timeout_ms)
{
    if (core->sessions->tracking_count == 0 || is_processed(core, tracking, writes)) return true;
    if (writes->since_ms == 0 || core->now_ms - writes->since_ms < timeout_ms) return false;
    tracking_reset(core);
    return true;
}

static void advance(struct core *core, struct tracking *tracking, struct reply_hold *hold,
                    struct session *session, uint64_t timeout_ms)
{
    const struct tracker *tracker = tracking_of(session);
    /* Its own invalidations lie behind all of its replies, so these are released at once. */
    const bool is_ordered = tracker != NULL && tracker->write_number != 0;
    while (settle(core, tracking, &hold->first, timeout_ms)) {
        sessions_mark_dirty(core, session);
        if (hold->next.begin == 0) {
            reply_holds_drop(&core->sessions->reply_holds, hold);
            if (!is_ordered) return;
            if (session->head.query == NULL) push_settle(core, session);
            if (session_input(session) > 0) core->more = true;
            return;
        }
        hold->first = hold->next;
        hold->next = (struct held_writes){0};
        if (!is_ordered) hold->limit = hold->first.begin;
    }
}

void tracking_hold_turn(struct core *core, struct tracking *tracking, uint64_t timeout_ms)
{
    LIST_EACH(struct reply_hold, hold, &core->sessions->reply_holds.list, all) {
        struct session *session = sessions_find(core, hold->link.hash);
        if (session == NULL) {
            reply_holds_drop(&core->sessions->reply_holds, hold);
        } else {
            advance(core, tracking, hold, session, timeout_ms);
        }
    }
}

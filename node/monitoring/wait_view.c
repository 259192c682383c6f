#include "node/monitoring/wait_view.h"

#include <stdio.h>

#include "node/engine/blocking.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "storage/base/json.h"

#define OVERVIEW_AGE_MS 1000u

static enum wait_reason reason_of_reply(const struct shard *shard, const struct session *session)
{
    static const enum wait_reason reasons[] = {
        [REPLY_READY] = WAIT_RUNNING,
        [REPLY_APPLY] = WAIT_APPLY,
        [REPLY_INVALIDATION] = WAIT_INVALIDATION,
        [REPLY_FENCE] = WAIT_INVALIDATION,
        [REPLY_INCOMPLETE] = WAIT_RUNNING,
        [REPLY_OUTPUT_SPACE] = WAIT_CLIENT_OUTPUT,
        [REPLY_COMMIT] = WAIT_COMMIT,
        [REPLY_READ_INDEX] = WAIT_READ_INDEX,
        [REPLY_ROLL_FORWARD] = WAIT_ROLL_FORWARD,
        [REPLY_PEERS] = WAIT_PEERS,
    };
    return reasons[replies_oldest_condition(session, shard->retired_seen, shard->confirmed_seen)];
}

/* For a command in another core that has not reported. Waits that the client has asked for are never reported. */
static enum wait_reason reason_of_pending(const struct session *session)
{
    static const enum wait_reason routed[] = {[ROUTE_RUNS] = WAIT_SHARD,
                                              [ROUTE_POPS] = WAIT_BLOCKED,
                                              [ROUTE_LOCKS] = WAIT_KV_LOCK,
                                              [ROUTE_REPLICATES] = WAIT_REPLICAS};
    if (session_is_routing(session))
        return session->route->is_pipe ? WAIT_NONE : routed[session->route->wait];

    if (!blocking_is_blocked(session)) return WAIT_FORWARDED;
    if (session->head.blocked != NULL) return WAIT_BLOCKED;
    return pending_at(&session->forward.queue, 0)->is_write ? WAIT_KV_LOCK : WAIT_REPLICAS;
}

static enum wait_reason reason_of_input(const struct session *session)
{
    if (session->closing || session_input(session) == 0) return WAIT_NONE;
    if (session_is_output_full(session)) return WAIT_CLIENT_OUTPUT;
    if (session->head.wait != WAIT_NONE) return session->head.wait;
    if (session->begun_ms != 0) return session->paused ? WAIT_BACKPRESSURE : WAIT_CLIENT_INPUT;
    /* Nothing would ever dispatch the command of a session that is not ready. */
    return list_empty(&session->ready) ? WAIT_UNKNOWN : WAIT_RUNNING;
}

struct wait_event wait_view_current(const struct core *core, const struct session *session)
{
    struct wait_event event = {.reason = WAIT_NONE};
    if (session->audit_number != 0) {
        event.reason = WAIT_AUDIT;
    } else if (session->write_blocked && !session->departure.is_reset) {
        event.reason = WAIT_CLIENT_OUTPUT;
    } else if (session_has_queued_reply(session)) {
        event.reason = reason_of_reply(core->shard, session);
    } else if (!session_awaits_replies(session)) {
        event.reason = reason_of_input(session);
    } else if (!wait_state_reported(session, core->now_ms, &event)) {
        event.reason = reason_of_pending(session);
    }

    /* During a handoff, this core does not see one command end and the next begin. */
    if (session->route == NULL || !session->route->is_pipe)
        event.age_ms = wait_state_age_ms(session, event.reason, core->now_ms);
    return event;
}

struct wait_event wait_view_describe(const struct core *core, const struct session *session)
{
    struct wait_event event = wait_view_current(core, session);
    const struct session *blocker = event.reason == WAIT_LOCK ? lock_waiter_blocker(session) : NULL;
    if (blocker != NULL)
        (void)snprintf(event.blocker, sizeof event.blocker, "%.*s", (int)sizeof event.blocker - 1,
                       sessions_address(core->shard->core, blocker));
    for (char *at = event.blocker; *at != 0; at++) {
        if (*at <= ' ' || *at > '~') *at = '?';
    }
    return event;
}

uint64_t wait_view_longest(const struct core *core, uint64_t age_ms, const struct session **longest,
                           uint32_t capacity)
{
    uint64_t ages[WAIT_VIEW_MAX] = {0};
    uint64_t count = 0;
    CHECK(capacity <= WAIT_VIEW_MAX);
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (session->kind != SESSION_CLIENT || session->wait.sampled == WAIT_NONE) continue;
        const struct wait_event event = wait_view_current(core, session);
        if (!wait_is_delay(event.reason) || event.age_ms < age_ms) continue;

        uint64_t at = count < capacity ? count : capacity;
        count++;
        for (; at > 0 && ages[at - 1] < event.age_ms; at--) {
            if (at == capacity) continue;
            ages[at] = ages[at - 1];
            longest[at] = longest[at - 1];
        }
        if (at == capacity) continue;
        ages[at] = event.age_ms;
        longest[at] = session;
    }
    return count;
}

void wait_view_json(const struct core *core, bool sees_clients, struct json *json)
{
    const struct session *longest[WAIT_VIEW_MAX];
    const uint64_t count = wait_view_longest(core, OVERVIEW_AGE_MS, longest, WAIT_VIEW_MAX);
    json_list(json, "waits");
    for (uint64_t i = 0; sees_clients && i < count && i < WAIT_VIEW_MAX; i++) {
        const struct wait_event event = wait_view_describe(core, longest[i]);
        json_map(json, NULL);
        json_text(json, "client", longest[i]->address);
        json_text(json, "reason", wait_rule_of(event.reason)->name);
        json_number(json, "wait_ms", event.age_ms);
        json_text(json, "blocked_by", event.blocker[0] != 0 ? event.blocker : NULL);
        json_end(json);
    }
    json_end(json);
    json_number(json, "wait_count", count);
}

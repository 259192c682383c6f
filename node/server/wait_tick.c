#include "node/server/wait_tick.h"

#include "node/config/config.h"
#include "node/monitoring/wait_view.h"
#include "node/replication/bus/channel.h"
#include "node/replication/forwarding/proxy.h"
#include "node/runtime/context.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"

#define FRAME_HEADER_SIZE 12u
#define ELAPSED_MS_MAX 1000u /* A pause of the process must not make all commands overdue. */

static void send_report(struct core *core, struct session *session, const struct wait_event *event)
{
    struct buf body = {0};
    if (session_is_upstream(session)) {
        wait_state_encode(event, &body);
        channel_report_wait(session->connection, buf_slice(&body));
    } else {
        struct peer *peer = peers_find(core->peers, session->proxy.origin_node);
        buf_u64(&body, session->proxy.origin_session);
        buf_u32(&body, session->proxy.origin_epoch);
        wait_state_encode(event, &body);
        /* A report that is lost is repeated, or expires. */
        if (peer != NULL && peer->level >= WIRE_LEVEL_FINALIZE)
            (void)peer_send(core->peers, peer, WIRE_FORWARD_WAIT, buf_slice(&body));
    }
    buf_close(&body);
    core->more = true;
}

/* Thousands of blocked clients must cost no messages, so only delays are reported. */
static void report(struct core *core, struct session *session, const struct wait_event *current)
{
    struct wait_state *state = &session->wait;
    const bool is_long = current->age_ms >= WAIT_REPORT_AFTER_MS && wait_is_delay(current->reason);
    const enum wait_reason reason = is_long ? current->reason : WAIT_NONE;
    const bool is_due = is_long && core->now_ms - state->reported_ms >= WAIT_REPORT_INTERVAL_MS;
    if (reason == state->reported && !is_due) return;

    const struct wait_event event = is_long ? wait_view_describe(core, session)
                                            : (struct wait_event){.reason = WAIT_NONE};
    state->reported = (uint8_t)reason;
    state->reported_ms = core->now_ms;
    send_report(core, session, &event);
}

/* The dispatcher rejects the command, so that the error takes the path of any other reply. */
static void check_deadline(struct core *core, struct session *session)
{
    const uint64_t timeout_ms = core->config->queue_timeout_ms;
    if (timeout_ms == 0 || session->wait.queued_ms < timeout_ms ||
        session_awaits_replies(session) ||
        wait_rule_of(session->head.wait)->deadline != WAIT_DEADLINE_QUEUE)
        return;
    session->head.task.is_overdue = true;
    sessions_mark_ready(core, session);
    core->more = true;
}

/* Most connections of a pool have no command, now or at the last sample. */
static bool is_idle(const struct session *session)
{
    return session->wait.sampled == WAIT_NONE && session_input(session) == 0 &&
           session->sent == session_end(session) && !session_awaits_replies(session);
}

static void sample(struct core *core, struct session *session, uint64_t elapsed_ms)
{
    const struct wait_event event = wait_view_current(core, session);
    wait_state_sample(session, event.reason, core->now_ms, elapsed_ms);
    check_deadline(core, session);
    if (session->kind != SESSION_CLIENT) {
        report(core, session, &event);
        return;
    }

    struct wait_total *total = &core->sessions->waits[event.reason];
    total->count++;
    total->sum_ms += elapsed_ms;
    if (event.age_ms > total->longest_ms) total->longest_ms = event.age_ms;
}

void wait_tick(struct core *core)
{
    const uint64_t gap_ms = core->now_ms - core->sessions->sampled_ms;
    const uint64_t elapsed_ms = gap_ms < ELAPSED_MS_MAX ? gap_ms : ELAPSED_MS_MAX;
    bool has_keepalive[PEERS_MAX] = {false};
    core->sessions->sampled_ms = core->now_ms;
    for (uint32_t i = 0; i < WAIT_REASON_COUNT; i++)
        core->sessions->waits[i].count = core->sessions->waits[i].longest_ms = 0;

    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (!is_idle(session)) sample(core, session, elapsed_ms);
    }
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (is_idle(proxy)) continue;
        sample(core, proxy, elapsed_ms);
        if (proxy->wait.since_ms == core->now_ms) continue; /* The wait has only just begun. */
        if (wait_rule_of(proxy->wait.sampled)->needs_keepalive ||
            wait_rule_of(proxy->head.wait)->needs_keepalive)
            proxy_send_keepalive(core, proxy, has_keepalive);
    }
}

COLD enum err wait_tick_receive(struct core *core, const struct wire_frame *frame)
{
    const struct slice body = frame->body;
    if (body.size < FRAME_HEADER_SIZE) return ERR_CORRUPT;
    struct session *session = sessions_find(core, get_u64(body.data));
    if (session != NULL &&
        (session->forward.node != frame->from || session->forward.epoch != get_u32(body.data + 8)))
        session = NULL;

    const struct slice rest = slice_of(body.data + FRAME_HEADER_SIZE,
                                       body.size - FRAME_HEADER_SIZE);
    return wait_state_receive(session, rest, core->now_ms) ? OK : ERR_CORRUPT;
}

static void check_all(const struct core *core, struct list *sessions)
{
    LIST_EACH(const struct session, session, sessions, all) {
        CHECK(session->head.wait != WAIT_UNKNOWN);
        CHECK(wait_view_current(core, session).reason != WAIT_UNKNOWN);
    }
}

void wait_tick_check(const struct core *core)
{
    check_all(core, &core->sessions->all);
    check_all(core, &core->proxies->all);
}

#include "node/server/drain.h"

#include "node/commands/barrier.h"
#include "node/commands/multi/txn.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/server/core_inner.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/routed.h"
#include "node/sharding/router/router.h"

static bool has_all_replies(const struct session *session)
{
    return session->wait_count == 0 && !session_awaits_replies(session);
}

/* After HELLO, AUTH, SELECT or a health check, and within a transaction, a client sends its next command without
 * checking the connection. */
static bool is_between_operations(const struct session *session)
{
    if (session_input(session) > 0 || session->guess == NULL) return false;
    if (session->txn != NULL && (txn_is_open(session) || txn_watches(session) > 0)) return false;
    return (session->guess->flags & CMD_LOCAL) == 0;
}

void drain_with_replies(struct core *core)
{
    const struct net *net = core->net;
    LIST_EACH(struct session, session, &core->sessions->dirty, dirty) {
        if (session->closing || session_is_upstream(session) || session->sent == session->released)
            continue;
        if (!has_all_replies(session) || !is_between_operations(session)) continue;
        /* The invalidations that a held reply waits for must still be appended. */
        if (session->released < session_end(session)) continue;
        session->closing = true;
        if (net->client_cork != NULL && !session->departure.is_reset)
            net->client_cork(net->context, session->connection);
    }
}

bool drain_expects_requests(const struct core *core)
{
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (core->now_ms - session->active_ms < DRAIN_MS) return true;
    }
    return false;
}

/* Tells the router that the unanswered commands were not executed, so that it can send them to another replica. */
static void return_commands(struct core *core, struct session *session)
{
    const struct blocked *blocked = session->head.blocked;
    if (session->client.handoff != NULL) {
        handoff_end(core, session);
        return;
    }
    if (session->closing) return;
    /* The router retries a lock that is awaited at the leader, and WAIT. */
    const bool is_waiting = blocked == NULL && blocking_is_blocked(session) &&
                            session_is_forwarding(session);
    if (is_waiting && session->sent == session_end(session)) {
        cmd_client_close(core, session);
        return;
    }
    if (!has_all_replies(session)) return;
    const bool is_in_doubt = blocked != NULL && (blocked->away.fate == BLOCKING_IN_DOUBT ||
                                                 blocked->away.fate == BLOCKING_EXECUTED);
    if (!is_in_doubt && !query_has_begun(session) && session->head.task.job == NULL)
        routed_return(session, ROUTED_STOPPING);
    session->closing = true;
    sessions_mark_dirty(core, session);
    core->more = true;
}

void drain_idle(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        /* The reply's barrier would never be executed. */
        if (session->replies.hold_counts[REPLY_APPLY] > 0) {
            barrier_release(session);
            sessions_mark_dirty(core, session);
            core->more = true;
        }
        if (session->route != NULL) router_drain(session);
        if (session->client.is_routed) {
            return_commands(core, session);
            continue;
        }
        /* A subscriber may still be sent what the last writes publish. */
        if (session->push != NULL || !has_all_replies(session)) continue;
        if (session->sent == session_end(session)) cmd_client_close(core, session);
    }
}

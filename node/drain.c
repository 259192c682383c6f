#include "node/drain.h"

#include "node/commands/barrier.h"
#include "node/commands/server/cmd_face.h"
#include "node/commands/txn.h"
#include "node/core_inner.h"

static bool has_all_replies(const struct session *session)
{
    return session->wait_count == 0 && session->forward_count == 0 &&
           session->released == session_end(session);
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
    LIST_EACH(struct session, session, &core->dirty, dirty) {
        if (session->closing || session->sent == session->released) continue;
        if (!has_all_replies(session) || !is_between_operations(session)) continue;
        session->closing = true;
        if (net->client_cork != NULL && !session->is_upstream)
            net->client_cork(net->context, session->connection);
    }
}

bool drain_expects_requests(const struct core *core)
{
    LIST_EACH(const struct session, session, &core->sessions, all) {
        if (core->now_ms - session->active_ms < DRAIN_MS) return true;
    }
    return false;
}

void drain_idle(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions, all) {
        if (session->login->held_reply.size >
            0) { /* The reply's barrier would never be executed. */
            barrier_release(session);
            sessions_mark_dirty(core, session);
            core->more = true;
        }
        /* A subscriber may still be sent what the last writes publish. */
        if (session->push != NULL || !has_all_replies(session)) continue;
        if (session->sent == session->released) cmd_client_close(core, session);
    }
}

#include "node/commands/barrier.h"

#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/engine/shard.h"
#include "node/replication/leader.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/runtime/errors.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"

#define NOT_APPLIED_TEXT                                                                           \
    "UNCERTAIN the change is committed, but may not be in force on this node yet: check "          \
    "kvctl status, then send the command again"

bool barrier_login(struct core *core, struct session *session)
{
    const struct config *config = core->config;
    const struct head *head = &session->head;
    const uint64_t shortest_ms = 2 * config->heartbeat_ms;
    const uint64_t half_ms = config->election_timeout_ms / 2;
    const uint64_t limit_ms = half_ms > shortest_ms ? half_ms : shortest_ms;
    if (head->access.is_asking && core->now_ms - head->read.since_ms >= limit_ms) return true;
    if (core->shard->replica == NULL) return true; /* HTTP is served during a repair. */
    /* A snapshot takes longer than the limit, and operators must be able to see its progress. */
    return replica_installing(core->shard->replica) || access_catch_up(core, session);
}

void barrier_add(struct session *session, struct buf *requests)
{
    const struct slice name = slice_text(BARRIER_NAME);
    resp_put_command(requests, &name, 1);
    session->login->has_barrier = true;
}

void barrier_delay_certificate(struct core *core, struct session *session)
{
    struct buf request = {0};
    if (core->shard->replica == NULL || leader_peer(core) == NULL) return;
    session->login->is_delayed = true;
    barrier_add(session, &request);
    session_unread(session, &request);
    sessions_mark_ready(core, session);
}

bool barrier_hold_reply(struct core *core, struct session *session, struct slice request,
                        struct slice reply, struct buf *out)
{
    (void)request;
    const bool is_error = reply.size == 0 || reply.data[0] == '-';
    /* The reply is OK or a count. If an error replaces it, the output must not shrink under a running command. */
    const bool is_held = session->login->has_barrier && !is_error &&
                         reply.size < sizeof NOT_APPLIED_TEXT && !session->closing &&
                         !pending_at(&session->forward.queue, 0)->is_mute;
    buf_append(out, reply.data, reply.size);
    if (is_held) (void)replies_add_held(core, session, REPLY_APPLY); /* It needs no more state. */
    return true;
}

void barrier_release(struct session *session)
{
    for (uint32_t i = 0; i < session->replies.held_count; i++)
        replies_clear_hold(session, replies_at(session, i), REPLY_APPLY);
}

static void fail_reply(struct core *core, struct session *session)
{
    uint32_t at = 0;
    while (!replies_has_hold(replies_at(session, at), REPLY_APPLY)) at++;
    CHECK(replies_at(session, at)->end == session_end(session));
    session_drop_replies(session, replies_begin(session, at), 0);
    resp_put_error(&session->out, NOT_APPLIED_TEXT);
    session_add_wait(session, (struct session_wait){0});
    errors_count(core, slice_text(NOT_APPLIED_TEXT));
}

bool barrier_is_next(const struct session *session, struct slice name)
{
    return session->login->has_barrier && slice_equal(name, slice_text(BARRIER_NAME));
}

bool barrier_run(struct core *core, struct session *session)
{
    struct login *login = session->login;
    if (session_is_forwarding(session)) return false;
    if (login->is_delayed) {
        if (!barrier_login(core, session)) return false;
        login->is_delayed = false;
        /* The session has no user yet that could have been deleted. */
        (void)login_resolve(core, session);
    } else if (users_are_saving(core->users)) {
        /* On the leader, this keeps a pipeline of changes from holding the other replies forever. */
        return false;
    } else if (session->replies.hold_counts[REPLY_APPLY] > 0) {
        const enum readindex_state state = readindex_ready(core, &session->head.read);
        if (state == READINDEX_WAITS) return false;
        if (state == READINDEX_FAILED) fail_reply(core, session);
        barrier_release(session);
    }
    login->has_barrier = false;
    return true;
}

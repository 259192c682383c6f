/* core_forward.c - what a follower does with a command for the leader: forwards, redirects or holds it. */
#include <stdio.h>

#include "node/commands/barrier.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/getkeys.h"
#include "node/commands/multi/txn.h"
#include "node/engine/databases.h"
#include "node/replication/forwarding/forward.h"
#include "node/server/commands/cmd_acl.h"
#include "node/server/commands/cmd_member_parked.h"
#include "node/server/core_inner.h"
#include "node/server/run_ahead.h"
#include "node/session/probe.h"
#include "node/session/session_route.h"
#include "node/sharding/router/merge.h"
#include "node/sharding/router/routed.h"
#include "node/transactions/cmd_search_drop.h"
#include "node/engine/jobs/uploads.h"

#define FORWARD_COUNT_MAX 2048u
#define RELAYED_WRITE_SIZE_MAX (256u * KIB)

COLD enum core_result core_fail(struct session *session, const char *text)
{
    if (session_awaits_replies(session)) return core_defer(session, WAIT_PIPELINE);
    const uint64_t begin = session->out.size;
    core_reply_error(session, text);
    /* The probe of a transaction's watched keys has no other result. */
    if (txn_large_is_running(session))
        session_note_exec(session, slice_of(session->out.data + begin, session->out.size - begin),
                          NULL);
    return CORE_DONE;
}

NOINLINE enum core_result core_check_deadline(struct core *core, struct session *session,
                                              const struct command *command)
{
    const struct head *head = &session->head;
    const struct wait_rule *rule = wait_rule_of(head->next_wait);
    char text[192];
    if (!head->task.is_overdue || rule->deadline != WAIT_DEADLINE_QUEUE) return CORE_LATER;
    if (traits_has(command, TRAIT_OWN_TIMEOUT)) return CORE_LATER;
    /* A job that is only held back between two slices may have begun to commit. */
    if (head->task.job != NULL && !wait_is_queued(job_wait(head->task.job))) return CORE_LATER;

    job_drop(head->task.job);
    if (core->shard->jobs.uploads != NULL) uploads_drop(&core->shard->jobs, session->id);
    sessions_mark_ready(core, session); /* This takes it out of the admission queue. */
    core->stats.queue_timeouts++;
    (void)snprintf(text, sizeof text,
                   "TRYAGAIN the command waited longer than queue-timeout (wait=%s): nothing was "
                   "changed, try again later",
                   rule->name);
    return core_fail(session, text);
}

COLD enum core_result core_park(struct core *core, struct session *session, const struct call *call)
{
    session->head.applied_batch = 0;
    if (session->parked_ms == 0) {
        session->parked_ms = core->now_ms;
        core->stats.parked_total += !probe_owns(session);
    }
    if (call->command->routing == ROUTING_MEMBERSHIP &&
        cmd_member_parked_run(core, session, call->args, call->count))
        return CORE_DONE;
    /* The pop's timeout runs from now on, and nothing is popped if its client leaves meanwhile. */
    if (!session_is_forwarding(session) && call_is_blocking_pop(call))
        blocking_begin(core, session)->has_waited = true;
    const uint64_t waited_ms = core->now_ms - session->parked_ms;
    if (waited_ms < core->config->park_ms) return core_defer(session, WAIT_LEADER);
    if ((call->command->flags & CMD_TOPOLOGY) != 0 ||
        !workers_include(&core->relay->workers, session)) {
        if (call->command->routing != ROUTING_MEMBERSHIP)
            return core_fail(session, FORWARD_NO_LEADER_TEXT);
        return core_fail(session, cmd_member_parked_error(core, session, call->args, call->count));
    }
    if (waited_ms >= pending_timeout_ms(core, session)) pending_disconnect(core, session);
    return core_defer(session, WAIT_LEADER);
}

/* Returns true for a worker's write whose outcome the log can establish (relay.h) without holding up a pipeline. */
static NOINLINE bool is_relayed_write(struct core *core, struct session *session,
                                      const struct call *call)
{
    const struct command *command = call->command;
    const bool is_exec = command->kind == COMMAND_TRANSACTION;
    if (session->head.blocked != NULL) return session->head.blocked->is_ordinary;
    if (session_is_forwarding(session) || call->request.size > RELAYED_WRITE_SIZE_MAX) return false;
    if (txn_large_is_running(session)) return false; /* It handles the leader's replies itself. */
    if (session_is_upstream(session) && merge_kind_of(command) != MERGE_NONE) return false;
    if (!is_exec) {
        if (command->kind != COMMAND_ORDINARY && command->kind != COMMAND_SCRIPT) return false;
        if ((command->flags & (CMD_ALONE | CMD_BLOCKS | CMD_APPLIED | CMD_RETRYABLE)) != 0 &&
            !blocking_is_pop(command))
            return false;
        if (session_input(session) > call->request.size) return false;
    }
    return cmd_kv_txn_may_write(command, call->args, call->count) &&
           workers_include(&core->relay->workers, session);
}

static enum core_result relay(struct core *core, struct session *session, const struct call *call,
                              const struct peer *leader, bool is_ordinary)
{
    if (session_is_forwarding(session)) return core_defer(session, WAIT_PIPELINE);
    struct blocked *blocked = blocking_begin(core, session);
    blocked->is_read = !is_ordinary && (call->command->flags & CMD_WRITE) == 0;
    blocked->is_ordinary = is_ordinary;
    blocked->is_exec = call->command->kind == COMMAND_TRANSACTION;
    relay_forward(core, session, leader->identity.node_id, call->args, call->count);
    return core_defer(session, WAIT_FORWARDED);
}

static bool take_drop_reply(struct core *core, struct session *session, struct slice request,
                            struct slice reply, struct buf *out)
{
    (void)core;
    (void)request;
    reply = cmd_search_drop_adapt(session, reply);
    buf_append(out, reply.data, reply.size);
    return true;
}

NOINLINE enum core_result core_forward_or_redirect(struct core *core, struct session *session,
                                                   const struct call *call, bool is_redirect)
{
    const struct peer *leader = leader_peer(core);
    struct slice request = call->request;
    session->head.applied_batch = 0;
    if (session->wait_count > 0)
        return core_defer(session, WAIT_PIPELINE); /* Local commands complete first. */
    session->parked_ms = 0;
    if (is_redirect) {
        if (session_is_forwarding(session)) return core_defer(session, WAIT_PIPELINE);
        core_reply_elsewhere(core, session, call->command, call->args, call->count, leader);
        return CORE_DONE;
    }
    /* A leader without ACL support would run the command as the unrestricted user default. */
    if (leader->level < WIRE_LEVEL_USERS &&
        (!session->is_unrestricted || session->login->name != NULL)) {
        return core_fail(session, ACL_TOO_OLD_TEXT);
    }
    if (!forward_knows_database(leader, session)) return core_fail(session, DATABASES_TOO_OLD_TEXT);
    if (session->forward.queue.count >= FORWARD_COUNT_MAX)
        return core_defer(session, WAIT_PIPELINE);
    if (run_ahead_delays_script(core, session, call)) return CORE_LATER;
    if (request.size > FORWARD_SIZE_MAX) {
        return core_fail(
            session,
            "TOOBIG the command is too long to forward to the leader: it was not executed");
    }
    if (pending_size(&session->forward.queue) + request.size > FORWARD_QUEUE_SIZE_MAX) {
        return core_defer(session, WAIT_PIPELINE);
    }
    if (leader->level >= WIRE_LEVEL_TYPES) {
        if (call_is_blocking_pop(call)) return relay(core, session, call, leader, false);
        if (session->client.may_be_worker && is_relayed_write(core, session, call))
            return relay(core, session, call, leader, true);
    }
    struct buf encoded = {0};
    if (routed_is_pipe(session) && merge_kind_of(call->command) != MERGE_NONE &&
        !routed_is_gather(session)) {
        routed_put_gather(slice_text(""), call, &encoded); /* KV.ROUTE wants this shard's keys. */
        request = buf_slice(&encoded);
    } else if (request.data[0] != '*') { /* An inline command is forwarded as an array. */
        resp_put_command(&encoded, call->args, call->count);
        request = buf_slice(&encoded);
    }
    const bool is_write = cmd_kv_txn_may_write(call->command, call->args, call->count);
    const bool is_sent = forward_send(core, session, leader->identity.node_id, request,
                                      call->command, is_write);
    buf_close(&encoded);
    /* A command that cannot block still owes its reply to a client that half-closes. */
    if (is_sent && (call->command->flags & CMD_BLOCKS) != 0 &&
        !getkeys_may_block(call->command, call->args, call->count))
        pending_last(&session->forward.queue)->may_block = false;
    if (is_sent && call->command->plan == PLAN_SEARCH_DROP && cmd_search_drop_is_kvctl(session))
        pending_last(&session->forward.queue)->take = take_drop_reply;
    if (is_sent && call->command->kind != COMMAND_ORDINARY) {
        struct pending_request *forward = pending_last(&session->forward.queue);
        if (call->command->kind == COMMAND_WATCH && !session->client.is_routed)
            forward->take = txn_watched;
        if (call->command->kind == COMMAND_ACL_CHANGE) forward->take = barrier_hold_reply;
    }
    return is_sent ? CORE_DONE : core_defer(session, WAIT_PIPELINE);
}

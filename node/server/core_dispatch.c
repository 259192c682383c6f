/* core_dispatch.c - dispatches one client command: rejects it, queues it, or executes it where node/server/where.h
 * decides. */
#include <stdio.h>

#include "node/acl/helper_login.h"
#include "node/commands/access.h"
#include "node/commands/audited.h"
#include "node/commands/barrier.h"
#include "node/commands/cmd_monitor.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/cmd_tracking.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/index_admission.h"
#include "node/commands/multi/txn.h"
#include "node/commands/ranges/query.h"
#include "node/commands/renamed.h"
#include "node/commands/subcommand.h"
#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/overdue.h"
#include "node/engine/run/shard_run.h"
#include "node/engine/slots/ownership.h"
#include "node/pubsub/push.h"
#include "node/replication/bus/topology.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/role.h"
#include "node/runtime/sharding.h"
#include "node/server/commands/cmd_acl.h"
#include "node/server/core_inner.h"
#include "node/server/full_shard.h"
#include "node/server/run_ahead.h"
#include "node/server/where.h"
#include "node/session/local_replies.h"
#include "node/sharding/global/global.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/merge.h"
#include "node/sharding/router/routed.h"
#include "node/sharding/router/router.h"
#include "node/sharding/router/router_fence.h"
#include "node/transactions/cmd_txn.h"
#include "node/transactions/scripting/cmd_script.h"
#include "storage/base/limits.h"

#define REFUSAL_SIZE_MAX 192u
#define SEARCH_LAG_MS 250u

/* Returns the Raft group of this core. Commands for other ones go through node/sharding/router/router.h. */
static struct shard *group_of(struct core *core)
{
    return core->shard;
}

/* For a callee that gives its own reason if it is not done. */
static enum core_result done_if(bool is_done)
{
    return is_done ? CORE_DONE : CORE_LATER;
}

static enum core_result done_or(bool is_done, struct session *session, enum wait_reason reason)
{
    return is_done ? CORE_DONE : core_defer(session, reason);
}

/* Like core_fail(), and also aborts an open transaction. */
static COLD enum core_result fail_txn(struct session *session, const char *text)
{
    txn_break(session);
    return core_fail(session, text);
}

/* ---- replies that wait behind pending requests ------------------------------------------------------------ */

/* Between these two calls, a reply bypasses the session's reply queue. run_with_stats() counts it and then moves it. */
struct ahead {
    uint64_t released;
    uint8_t mode;
};

static struct ahead begin_ahead(struct session *session)
{
    const struct ahead ahead = {.released = session->released, .mode = session->replies.mode};
    session->replies.mode = REPLIES_DIRECT;
    return ahead;
}

static void end_ahead(struct core *core, struct session *session, struct ahead ahead)
{
    CHECK(session->wait_count == 0);
    session->released = ahead.released;
    session->replies.mode = ahead.mode;
    core->outcome |= OUTCOME_AHEAD;
}

/* Like fail_txn(), for an error that does not depend on earlier commands. */
static COLD enum core_result reject_invalid(struct core *core, struct session *session,
                                            const char *text)
{
    if (!run_ahead_is_possible(core, session)) return fail_txn(session, text);
    txn_break(session);
    resp_put_error(&session->out, text);
    core->outcome |= OUTCOME_AHEAD;
    return CORE_DONE;
}

static enum core_result run_ahead(struct core *core, struct session *session,
                                  const struct call *call);

/* ---- where a command runs ---------------------------------------------------------------------------- */

/* Returns true if the command requests the cluster topology, and this node cannot tell it. */
static bool lacks_topology(struct core *core, const struct session *session,
                           const struct call *call)
{
    if ((call->command->flags & CMD_TOPOLOGY) == 0 || call->count < 2) return false;
    /* CLUSTER is rejected on other ports. */
    if (call->command->query == QUERY_SLOT && session->mode != CLIENT_MODE_CLUSTER) return false;
    return (subcommand_find(call->command, call->args[1])->flags & SUBCOMMAND_MAP) != 0 &&
           (!leader_in_reach(core) ||
            (session->mode == CLIENT_MODE_CLUSTER && topology_is_incomplete(core)));
}

/* A replica that lags leaves a search to the leader. Without a leader, the search is parked like any command. */
static bool can_search(struct core *core, const struct head *head)
{
    if (head->task.needs_leader) return false;
    /* A leader that is handing over is about to drop its jobs. */
    if (head->task.job != NULL) return !core->shard->was_ready;
    return leader_peer(core) != NULL && readindex_can_apply(core) &&
           (head->read.ticket == 0 || core->now_ms - head->read.since_ms < SEARCH_LAG_MS);
}

/* A Redis replica serves such a command, so it is never redirected. If it needs the leader, it is forwarded. */
static bool is_replica_read(const struct session *session, const struct command *command)
{
    return session->is_readonly && (command->flags & CMD_READ) != 0;
}

/* Completes @state with the fields that matter only on a follower. */
static NOINLINE enum where where_follower(struct core *core, const struct session *session,
                                          const struct command *command, struct where_state state)
{
    const struct peer *leader = leader_peer(core);
    state.reads_old = readindex_is_spared(core);
    state.reads_here = session->is_readonly && !session->head.task.needs_leader &&
                       (session->mode == CLIENT_MODE_CLUSTER || session->redirects);
    if (session->head.task.is_long) state.reads_old = state.reads_here = false;
    state.searches_here = command->plan == PLAN_SEARCH && can_search(core, &session->head);
    state.is_lagging = session->head.is_lagging && session->head.query == NULL &&
                       readindex_has_serving_leader(core);
    state.has_leader = leader != NULL;
    state.redirects = leader != NULL && !is_replica_read(session, command) &&
                      core_sends_away(core, session, leader);
    return where_runs(command, &state);
}

static enum where where_of(struct core *core, const struct shard *shard,
                           const struct session *session, const struct call *call)
{
    const struct where_state state = {
        .leads = shard_ready(shard),
        .is_proxy = session_is_proxy(session),
        .is_sliced = query_takes(session, call->command, call->args, call->count),
        .is_lost = lacks_topology(core, session, call)};
    return state.leads ? where_runs(call->command, &state)
                       : where_follower(core, session, call->command, state);
}

/* A client that wraps its pops in KV.ONCE retries after an error, so only plain ones mark a worker. */
static NOINLINE void note_worker(struct core *core, struct session *session,
                                 const struct call *call)
{
    if (call->command->kind != COMMAND_KV_ONCE && call_is_blocking_pop(call))
        workers_add(&core->relay->workers, session);
}

/* False while INFO waits for the leader: for this node's role, or for what the client may have just changed through
 * another node. Monitoring requests all sections, and usually does not wait. */
static bool may_report(struct core *core, struct session *session, const struct call *call)
{
    if (role_needs_probe(core, session)) {
        if (!session_awaits_replies(session)) role_probe(core, session);
        return false;
    }
    const bool counts_keys = call->count == 2 && slice_equal_fold(call->args[1], "keyspace");
    if (!counts_keys && core->now_ms >= core->options->catch_up_until_ms) return true;
    if (session_awaits_replies(session)) return false;
    return session->kind != SESSION_CLIENT || barrier_login(core, session);
}

static NOINLINE enum core_result run_local(struct shard *shard, struct session *session,
                                           const struct call *call)
{
    if (traits_has(call->command, TRAIT_REPORTS_ROLE) && !may_report(shard->core, session, call))
        return core_defer(session, WAIT_READ_INDEX);
    struct eval eval = eval_begin(shard, session, call->command, call->args, call->count);
    call->command->function(&eval);
    if (eval.is_later) return CORE_LATER;
    shard->core->outcome |= OUTCOME_RAN;
    workers_note_names(&shard->core->relay->workers, session);
    if (shard->core->successor.size > 0) return CORE_EXEC;
    session_add_wait(session, (struct session_wait){0});
    return CORE_DONE;
}

/* Returns whether the applied state is recent enough for a linearizable read. */
static enum readindex_state read_state(struct core *core, const struct shard *shard,
                                       struct session *session)
{
    const uint64_t applied = store_applied_index(shard->store);
    const bool is_begun = session->head.read.ticket != 0;
    /* Pipelined reads that arrived before the read index was requested share that index, and a read that
     * continues has it too. A fetch or a job proves nothing: it may have begun while this node was the leader. */
    if (!is_begun && session->indexed_size > 0 && applied >= session->indexed) return READINDEX_OK;
    if (!is_begun) session->indexed_size = session_input(session);
    session->indexed = UINT64_MAX;
    const enum readindex_state state = readindex_ready(core, &session->head.read);
    if (state == READINDEX_OK) session->indexed = applied;
    if (state == READINDEX_FAILED) session->indexed_size = 0;
    return state;
}

/* A search examines only the keys of its index, in search_acquire(). */
static bool may_meet_overdue(struct shard *shard, const struct session *session,
                             const struct call *call)
{
    const struct overdue_scope scope = {
        .database = store_databases(shard->store)[session->database]};
    return !traits_is_search(call->command) &&
           overdue_exists(shard, shard->expiry.overdue_ms, &scope);
}

/* Queries and the leader know the keys that a command reads, and wait only for those. */
static COLD enum core_result avoid_overdue(struct shard *shard, struct session *session,
                                           const struct call *call)
{
    if (call->command->query == QUERY_POINT)
        return done_if(query_run(shard, session, call->command, call->args, call->count));
    session->head.task.needs_leader = shard->core->more = true;
    return core_defer(session, WAIT_RUNNING);
}

/* Reads the applied state. With @is_indexed, waits for the read index first. */
static NOINLINE enum core_result run_applied(struct shard *shard, struct session *session,
                                             const struct call *call, bool is_indexed)
{
    if (is_indexed) {
        if (session->wait_count > 0) return core_defer(session, WAIT_PIPELINE);
        const enum readindex_state state = read_state(shard->core, shard, session);
        if (state == READINDEX_WAITS)
            return core_defer(session, readindex_defer_to_leader(shard->core, session)
                                           ? WAIT_RUNNING
                                           : WAIT_READ_INDEX);
        if (state == READINDEX_FAILED && session->client.is_worker &&
            leader_peer(shard->core) == NULL)
            return core_park(shard->core, session, call);
        if (state == READINDEX_FAILED) return core_fail(session, READINDEX_FAILED_TEXT);
        if (may_meet_overdue(shard, session, call)) return avoid_overdue(shard, session, call);
    }
    if (shard_evaluate_local(shard, session, call->command, call->args, call->count, is_indexed))
        return CORE_DONE;
    /* Only a leader can complete the large transaction that the command waits for. */
    const bool is_stuck = shard->jobs.roll_forward != NULL && !leader_in_reach(shard->core);
    return is_stuck ? core_park(shard->core, session, call) : CORE_LATER;
}

static enum core_result defer_write(struct shard *shard, struct session *session,
                                    const struct command *command, enum wait_reason reason)
{
    session_defer(session, reason);
    return core_check_deadline(shard->core, session, command);
}

static enum core_result run_on_leader(struct shard *shard, struct session *session,
                                      const struct call *call)
{
    const struct command *command = call->command;
    if (call->request.size > PREPARE_ABOVE && !core_prepare_values(shard, session, call))
        return core_defer(session, WAIT_RUNNING);
    if (__builtin_expect(session->head.estimate != NULL, 0) &&
        !index_admission_advance(shard->core, session))
        return core_defer(session, WAIT_INDEXER);
    if ((command->flags & CMD_WRITE) != 0) {
        if (command->key_first == 0 && shard->ownership != NULL &&
            full_shard_redirects(shard, session, call))
            return core_check_deadline(shard->core, session, command);
        if (shard_holds_back(shard, session))
            return defer_write(shard, session, command, WAIT_BACKPRESSURE);
        if (shard->eviction.is_enabled &&
            eviction_delays(shard, session, command, call->count, call->request.size))
            return defer_write(shard, session, command, WAIT_EVICTION);
    }
    const uint64_t end = session_end(session);
    const uint64_t batch = shard->batches.open->number;
    const uint32_t effect_count = shard->batches.open->effect_count;
    if (!shard_evaluate(shard, session, command, call->args, call->count)) {
        if (session->head.blocked != NULL && relay_answer_marks(session->head.blocked))
            return CORE_DONE;
        return core_check_deadline(shard->core, session, command);
    }
    if (shard->core->sessions->tracking_count > 0) {
        tracking_wrote(shard->core, session, batch, effect_count);
        tracking_executed(shard->core, session);
    }
    if (session->head.blocked != NULL) relay_add_receipt(session->head.blocked, end);
    if (session->client.may_be_worker && !txn_large_is_running(session))
        relay_retain(shard->core, session, command, call->request, end);
    if (command->kind == COMMAND_TRANSACTION) {
        const struct buf *out = &session->out;
        const uint64_t begin = end - session->out_base;
        session_note_exec(session, slice_of(out->data + begin, out->size - begin),
                          session_last_wait(session));
    }
    if (session->head.task.is_long) roll_forward_hold_reply(shard, session);
    session->parked_ms = 0;
    session->indexed_size = 0;
    return CORE_DONE;
}

/* Returns a forwarded request that this node cannot execute to its origin, along with all later requests. */
static COLD enum core_result return_to_origin(struct session *session)
{
    if (session_is_forwarding(session)) return core_defer(session, WAIT_PIPELINE);
    routed_return(session, session->head.is_wrong_shard ? ROUTED_WRONG_SHARD : ROUTED_CANCELLED);
    return CORE_DONE;
}

static enum core_result result_of(struct session *session, enum blocking_step step)
{
    const struct blocked *blocked = session->head.blocked;
    if (step == BLOCKING_RETURNS) return return_to_origin(session);
    if (blocked == NULL) return done_or(step == BLOCKING_DONE, session, WAIT_APPLY); /* A recall. */
    return done_or(step == BLOCKING_DONE, session, blocked->is_asleep ? WAIT_BLOCKED : WAIT_LEADER);
}

/* Local execution waits for forwarded commands, which drains the pipeline. Some commands can follow them instead. */
static NOINLINE enum core_result follow_forwarded(struct core *core, struct session *session,
                                                  const struct call *call)
{
    /* Behind a command that blocks, the input is better kept here (node/server/backlog.h). */
    if (pending_at(&session->forward.queue, 0)->may_block ||
        pending_last(&session->forward.queue)->may_block)
        return core_defer(session, WAIT_PIPELINE);
    /* After a pending SELECT, which may be denied, the current database is not certain. */
    if (call->command->scope == SCOPE_DATABASE &&
        (session->forward.select_count > 0 || !call_is_same_on_leader(session, call)))
        return done_or(run_ahead_select(core, session, call), session, WAIT_PIPELINE);
    if (!call_is_same_on_leader(session, call) || leader_peer(core) == NULL ||
        call->request.size > FORWARD_FRAME_SIZE_MAX)
        return run_ahead(core, session, call);
    return core_forward_or_redirect(core, session, call, false);
}

/* Such a read fails while the node has no leader or lags, which a worker must not see. */
static NOINLINE enum core_result read_locally(struct shard *shard, struct session *session,
                                              const struct call *call, enum where where)
{
    const uint64_t end = session_end(session);
    enum core_result result;
    if (where == WHERE_LOCAL) {
        result = run_local(shard, session, call);
    } else if (where == WHERE_SLICES) {
        result = done_if(query_run(shard, session, call->command, call->args, call->count));
    } else {
        result = run_applied(shard, session, call, where == WHERE_INDEXED);
    }
    if (result == CORE_DONE && session->client.is_worker && session->kind == SESSION_CLIENT)
        (void)pending_withhold_output(shard->core, session, end); /* The command is over anyway. */
    return result;
}

static enum core_result execute(struct core *core, struct session *session, const struct call *call)
{
    struct shard *shard = group_of(core);
    if (shard->is_sharded && global_change_matches(core, session, call))
        return done_or(global_change_run(core, session, call), session, WAIT_PEERS);
    const enum where where = where_of(core, shard, session, call);
    if (where <= WHERE_INDEXED && session_is_forwarding(session))
        return follow_forwarded(core, session, call);
    switch (where) {
    case WHERE_LOCAL:
        return call->command->routing == ROUTING_FEED ? read_locally(shard, session, call, where)
                                                      : run_local(shard, session, call);
    case WHERE_LEADER: return run_on_leader(shard, session, call);
    case WHERE_SLICES:
    case WHERE_APPLIED:
    case WHERE_INDEXED: return read_locally(shard, session, call, where);
    case WHERE_FORWARDED: return core_forward_or_redirect(core, session, call, false);
    case WHERE_REDIRECTED: return core_forward_or_redirect(core, session, call, true);
    case WHERE_RETURNED: return return_to_origin(session);
    case WHERE_PARKED: break;
    }
    return core_park(core, session, call);
}

/* ---- transactions --------------------------------------------------------------------------------------- */

/* Returns true for EXEC and WATCH, and for every command while a transaction is open. */
static bool is_for_transaction(const struct session *session, const struct command *command)
{
    if (session_is_proxy(session)) return false;
    return (session->txn != NULL && txn_is_open(session)) || command->kind == COMMAND_EXEC ||
           command->kind == COMMAND_WATCH;
}

static enum core_result queue(struct core *core, struct session *session, const struct call *call)
{
    char text[REFUSAL_SIZE_MAX];
    const struct command *command = call->command;
    const bool is_local = (command->flags & CMD_LOCAL) != 0;
    /* The command will run where EXEC does, so report routing errors for EXEC now. */
    const struct call exec = {.command = command_find_trusted(slice_text(TXN_EXEC_WRITE))};
    const enum where where = where_of(core, group_of(core), session, &exec);
    if (!is_local && where == WHERE_REDIRECTED && !is_replica_read(session, command)) {
        txn_break(session);
        core_reply_elsewhere(core, session, command, call->args, call->count, leader_peer(core));
        return CORE_DONE;
    }
    if ((command->flags & CMD_ALONE) != 0) {
        (void)snprintf(text, sizeof text, "ERR '%s' is not allowed inside a transaction",
                       command->name);
        return reject_invalid(core, session, text);
    }
    const char *refusal = NULL;
    if (!is_local && where == WHERE_LEADER)
        refusal = full_shard_queue_refusal(group_of(core), session, command);
    if (refusal == NULL) refusal = txn_queue(core, session, command, call->args, call->count);
    if (refusal != NULL) return reject_invalid(core, session, refusal);
    resp_put_simple(&session->out, "QUEUED");
    session_add_wait(session, (struct session_wait){0});
    return CORE_DONE;
}

static enum core_result exec(struct core *core, struct session *session)
{
    core->outcome |= OUTCOME_RAN;
    if (!txn_is_open(session)) return core_fail(session, "ERR EXEC without MULTI");
    session->forward.is_txn_ahead = false;
    char text[ACCESS_TEXT_SIZE];
    const char *denial = txn_denial(core, session, text);
    if (denial == NULL && !txn_is_broken(session) && txn_count(session) + txn_watches(session) > 0)
        return CORE_EXEC;
    if (denial != NULL) {
        char error[2 * ACCESS_TEXT_SIZE];
        (void)snprintf(error, sizeof error, "EXECABORT Transaction discarded because of: %s",
                       denial);
        core_reply_error(session, error);
    } else if (txn_is_broken(session)) {
        core_reply_error(session, "EXECABORT Transaction discarded because of previous errors.");
    } else {
        resp_put_array(&session->out, 0);
        session_add_wait(session, (struct session_wait){0});
    }
    txn_drop(core, session);
    return CORE_DONE;
}

/* Runs a local command, or queues one in a transaction, although earlier requests are pending. */
static NOINLINE enum core_result run_ahead(struct core *core, struct session *session,
                                           const struct call *call)
{
    const struct command *command = call->command;
    const enum wait_reason reason = session_is_routing(session) ? WAIT_ROUTING : WAIT_PIPELINE;
    const bool is_queued = txn_is_open(session) && (command->flags & CMD_NOT_QUEUED) == 0;
    if (command->kind == COMMAND_PUBLISH && !is_queued)
        return done_or(run_ahead_publish(core, session, call), session, reason);
    if (!run_ahead_admits(core, session, call)) return core_defer(session, reason);

    const struct ahead ahead = begin_ahead(session);
    enum core_result result;
    if (command->kind == COMMAND_EXEC) {
        result = exec(core, session);
    } else {
        result = is_queued ? queue(core, session, call) : run_local(group_of(core), session, call);
    }
    end_ahead(core, session, ahead);
    if (cmd_txn_begins(command)) session->forward.is_txn_ahead = true;
    if (session->route != NULL && !is_queued)
        router_note_local(core, session, call, session_end(session));
    return result;
}

static NOINLINE enum core_result in_transaction(struct core *core, struct session *session,
                                                const struct call *call)
{
    const struct command *command = call->command;
    if (session_is_forwarding(session)) return run_ahead(core, session, call);
    if (command->kind == COMMAND_EXEC) return exec(core, session);
    if (command->kind == COMMAND_WATCH) {
        const char *refusal = txn_watch_refusal(core, session, call->args, call->count);
        return refusal != NULL ? core_fail(session, refusal) : execute(core, session, call);
    }
    if ((command->flags & CMD_NOT_QUEUED) != 0) return run_local(group_of(core), session, call);
    return queue(core, session, call);
}

/* Commands after a transaction with a SELECT must wait for its outcome. Returns false while that is unknown. */
static COLD bool settle_select(const struct shard *shard, struct session *session,
                               const struct command *command)
{
    if (command->kind == COMMAND_TRANSACTION) return true;
    if (session_awaits_replies(session) || session->exec.wait.batch > shard->retired_seen ||
        session->exec.wait.read > shard->confirmed_seen)
        return false;
    session->database = session_database(session);
    session->exec_selects = false;
    return true;
}

/* ---- any command ------------------------------------------------------------------------------------------ */

/* A web page can make a browser POST commands to this port. Nothing after such a request line or a Host header is
 * read. */
static bool is_http(struct slice name)
{
    return slice_equal_fold(name, "post") || slice_equal_fold(name, "host:");
}

static COLD enum core_result reject_unknown(struct core *core, struct session *session,
                                            const struct call *call)
{
    if (session_awaits_replies(session)) {
        if (is_http(call->args[0]) || !run_ahead_is_possible(core, session))
            return core_defer(session, WAIT_PIPELINE);
        const struct ahead ahead = begin_ahead(session);
        txn_break(session);
        core_unknown_command(session, call->args, call->count);
        end_ahead(core, session, ahead);
        return CORE_DONE;
    }
    if (is_http(call->args[0])) {
        core->stats.protocol_errors_total++;
        session->closing = true;
        return core_fail(session, "ERR this port serves the Redis protocol, not HTTP");
    }
    txn_break(session);
    core_unknown_command(session, call->args, call->count);
    return CORE_DONE;
}

static enum core_result repeat_reply(struct core *core, struct session *session, struct slice reply)
{
    const bool is_ahead = session_awaits_replies(session);
    if (is_ahead && !run_ahead_is_possible(core, session))
        return core_defer(session, WAIT_PIPELINE);
    buf_append(&session->out, reply.data, reply.size);
    if (is_ahead) core->outcome |= OUTCOME_AHEAD;
    if (!is_ahead && reply.size > 0) session_add_wait(session, (struct session_wait){0});
    return CORE_DONE;
}

/* Handles a request without a row in the command table. Nodes use such requests as placeholders and messages. */
static COLD enum core_result run_unlisted(struct core *core, struct session *session,
                                          const struct call *call)
{
    if (!session_is_trusted(session)) return reject_unknown(core, session, call);

    const char *known = pending_placeholder_text(call->args[0]);
    if (known != NULL) return core_fail(session, known);
    if (session->kind == SESSION_CLIENT && call->count == 2 &&
        slice_equal(call->args[0], slice_text(LOCAL_REPLIES_PLACEHOLDER)))
        return repeat_reply(core, session, call->args[1]);
    if (session->forward.suspended_txn != NULL &&
        slice_equal(call->args[0], slice_text(LOCAL_REPLIES_RESUME))) {
        const enum core_result result = repeat_reply(core, session, slice_text(""));
        if (result == CORE_DONE) txn_resume(session);
        return result;
    }
    if (barrier_is_next(session, call->args[0]))
        return done_or(barrier_run(core, session), session, WAIT_READ_INDEX);
    if (relay_is_recall(session, call->args[0]))
        return result_of(session, relay_answer_recall(core, session));
    if (role_is_probe(session, call->args, call->count))
        return done_or(role_answer_probe(core, &core->sessions->all, session, call->args[1]),
                       session, WAIT_PEERS);
    if (!routed_is_message(session, call)) return reject_unknown(core, session, call);

    if (session_awaits_replies(session)) return core_defer(session, WAIT_PIPELINE);
    routed_receive(core, session, call->args[1]);
    return CORE_DONE;
}

static COLD enum core_result reject_arity(struct core *core, struct session *session,
                                          const struct command *command)
{
    char text[REFUSAL_SIZE_MAX];
    const bool is_exec = command->kind == COMMAND_EXEC;
    (void)snprintf(text, sizeof text, "%s wrong number of arguments for '%s' command",
                   is_exec ? "EXECABORT Transaction discarded because of:" : "ERR", command->name);
    const enum core_result result = reject_invalid(core, session, text);
    if (is_exec && result == CORE_DONE) txn_drop(core, session);
    return result;
}

/* Rejects a command that the locally known ACL rules deny. */
static COLD enum core_result deny(struct core *core, struct session *session,
                                  const struct call *call, struct access_verdict verdict)
{
    char text[ACCESS_TEXT_SIZE];
    const bool is_behind = users_are_unknown(core->users);
    const bool is_partly_sent = query_has_begun(session);
    if (session->client.handoff != NULL) { /* Core 0 keeps the ACL log. */
        handoff_end(core, session);
        return core_defer(session, WAIT_ROUTING);
    }
    query_drop(session);
    if (is_partly_sent) {
        access_disconnect(core, session);
        return CORE_DONE;
    }
    if (session_is_proxy(session)) {
        if (!shard_ready(group_of(core))) return return_to_origin(session);
        /* A follower may apply an entry before the leader does. */
        if (group_of(core)->batches.retired_number < group_of(core)->own_number)
            return core_defer(session, WAIT_APPLY);
    } else if (session_awaits_replies(session) ||
               ((session->user != NULL || session->login->is_chosen || session->certified != NULL ||
                 is_behind) &&
                !access_catch_up(core, session))) {
        return core_defer(session, WAIT_READ_INDEX);
    }
    if (call->command->kind == COMMAND_EXEC) txn_drop(core, session);
    return fail_txn(session, access_deny(core, session, verdict,
                                         txn_is_open(session) ? "multi" : "toplevel", text));
}

/* A queued command may follow a queued SELECT, so EXEC checks its database. */
static uint32_t checked_database(const struct session *session)
{
    return session->txn != NULL && txn_is_open(session) ? USER_ANY_DATABASE : session->database;
}

/* With a shard map, a router has brought FT.CURSOR to its core. Without one, the leader has all cursors. */
static bool is_local_subcommand(const struct core *core, const struct command *command,
                                const struct subcommand *subcommand)
{
    return (subcommand->flags & SUBCOMMAND_LOCAL) != 0 ||
           (command->routing == ROUTING_CURSOR && core->sharding->map != NULL);
}

/* Queues or executes a valid command in this core's shard. */
static enum core_result run_direct(struct core *core, struct session *session,
                                   const struct call *call, const struct subcommand *subcommand)
{
    char text[REFUSAL_SIZE_MAX];
    const struct command *command = call->command;
    if (session->push != NULL) {
        const char *refusal = push_refusal(session, command, text);
        if (refusal != NULL) return core_fail(session, refusal);
        if (session->push->tracker != NULL) {
            const bool is_forwarded = where_of(core, group_of(core), session, call) ==
                                      WHERE_FORWARDED;
            if (!cmd_tracking_note(core, session, command, call->args, call->count, is_forwarded))
                return core_defer(session, WAIT_INVALIDATION);
        }
    }
    if (session->debugs && command->kind == COMMAND_SCRIPT)
        return fail_txn(session, CMD_SCRIPT_DEBUGGER_TEXT);
    if (is_for_transaction(session, command)) return in_transaction(core, session, call);
    if ((command->flags & CMD_BLOCKS) != 0) note_worker(core, session, call);
    if (subcommand == NULL || !is_local_subcommand(core, command, subcommand))
        return execute(core, session, call);
    return session_is_forwarding(session) ? core_defer(session, WAIT_PIPELINE)
                                          : run_local(group_of(core), session, call);
}

static enum router_result route(struct core *core, struct session *session, const struct call *call)
{
    if (!txn_is_open(session) && run_ahead_delays_script(core, session, call)) return ROUTER_LATER;
    if ((call->command->flags & CMD_BLOCKS) != 0 && !txn_is_open(session))
        note_worker(core, session, call);
    (void)workers_include(&core->relay->workers, session); /* The router reads client.is_worker. */
    if (core->sessions->tracking_count > 0) router_fence_command(core, session, call);
    return router_dispatch(core, session, call);
}

/* A command that has just found a key of another shard starts its job without waiting for the next iteration. */
static NOINLINE enum core_result start_distributed(struct core *core, struct session *session,
                                                   const struct call *call,
                                                   const struct subcommand *subcommand)
{
    const struct head *head = &session->head;
    if (head->is_wrong_shard || !distributed_is_promoted(head) ||
        head->task.restart->attempt_count > 0)
        return CORE_LATER;
    return run_direct(core, session, call, subcommand);
}

static COLD enum core_result reject_routed(struct session *session, const char *text, bool closes)
{
    const enum core_result result = fail_txn(session, text);
    if (closes && result == CORE_DONE) session->closing = true;
    return result;
}

/* A command that turns out to belong to another shard comes here again, with head.is_wrong_shard. */
static FLATTEN NOINLINE enum core_result run_sharded(struct core *core, struct session *session,
                                                     const struct call *call,
                                                     const struct subcommand *subcommand)
{
    const struct command *command = call->command;
    const bool is_client = !session_is_upstream(session) && !session_is_proxy(session);
    const enum router_result routing = is_client ? route(core, session, call) : ROUTER_DIRECT;
    struct head *head = &session->head;
    struct ownership_redirect redirect;
    enum routed_step step = ROUTED_RUNS;
    if (routing == ROUTER_DONE) return CORE_DONE;
    if (routing == ROUTER_BEHIND) return run_ahead(core, session, call);
    if (routing == ROUTER_LATER)
        return head->next_wait != WAIT_NONE ? CORE_LATER : core_defer(session, WAIT_ROUTING);
    if (!is_client && command->key_first == 0) {
        routed_note_copy(core, session, call);
        bool closes = false;
        const char *refusal = routed_refusal(core, session, call, &closes);
        if (refusal != NULL) return reject_routed(session, refusal, closes);
        if (command->kind == COMMAND_SCRIPT || command->kind == COMMAND_TRANSACTION)
            routed_limit_script(session);
        head->slots.is_global = core->shard->id == 0 && global_is_transaction(core, call);
    }
    if (head->is_wrong_shard)
        return is_client ? core_park(core, session, call) : return_to_origin(session);
    if (merge_kind_of(command) != MERGE_NONE && !txn_is_open(session))
        step = routed_admit(core, session, command);
    if (step == ROUTED_ANSWERED) return CORE_DONE;
    const uint64_t end = session_end(session);
    enum core_result result = head->is_wrong_shard ? CORE_LATER
                                                   : run_direct(core, session, call, subcommand);
    if (result == CORE_LATER) result = start_distributed(core, session, call, subcommand);
    if (step == ROUTED_PROVES) routed_prove(core, session, end);
    if (result != CORE_LATER) {
        const bool is_local = (command->flags & CMD_LOCAL) != 0;
        if (is_client && is_local) router_note_local(core, session, call, end);
        if (session->client.is_worker && !is_local &&
            (is_client || session->client.handoff != NULL))
            (void)pending_withhold_output(core, session, end); /* The command is over anyway. */
    } else if (ownership_take_redirect(session, &redirect)) {
        head->is_wrong_shard = true;
        head->shard_hint = redirect.hint;
    }
    if (!head->is_wrong_shard) return result;
    query_drop(session);
    core->more = true;
    return core_defer(session, WAIT_ROUTING);
}

/* A command that has begun here is left to finish: it may have written, or sent a part of its reply. */
static COLD bool is_poison(struct core *core, const struct session *session,
                           const struct call *call)
{
    const struct head *head = &session->head;
    if (head->task.job != NULL || head->query != NULL || head->lock != NULL) return false;
    return poison_blocks(core, call->command, call->args, call->count);
}

static enum core_result dispatch(struct core *core, struct session *session,
                                 const struct call *call)
{
    char text[REFUSAL_SIZE_MAX];
    const struct command *command = call->command;
    const struct subcommand *subcommand = NULL;
    if (session->proxy.moved) return return_to_origin(session);
    if (session->head.blocked != NULL) {
        const enum blocking_step step = relay_resume(session->head.blocked);
        if (step == BLOCKING_DONE && core->successor.size > 0) return CORE_EXEC;
        if (step != BLOCKING_RUNS) return result_of(session, step);
    }
    if (command == NULL) return run_unlisted(core, session, call);
    if (session->exec_selects && !settle_select(group_of(core), session, command))
        return core_defer(session, WAIT_PIPELINE);
    if (!command_arity_fits(command, call->count)) return reject_arity(core, session, command);
    if (!traits_is_internal(command)) {
        session->last_command = command->name;
        session->last_part = NULL;
    } else if (!call_may_be_internal(session, call)) {
        return reject_unknown(core, session, call);
    }
    if ((command->flags & CMD_SUBCOMMANDS) != 0) {
        const char *error = subcommand_refusal(command, call->args, call->count, text, sizeof text);
        if (error != NULL) return reject_invalid(core, session, error);
        if (call->count > 1) subcommand = subcommand_find(command, call->args[1]);
        if (subcommand != NULL) session->last_part = subcommand->name;
    }
    /* A change that is being copied to the shards may have revoked its own permission. */
    if (!session->is_unrestricted && !session->login->has_global_change) {
        uint64_t steps = 0;
        struct access_verdict verdict = {.reason = DENIAL_NONE};
        /* A job is restarted if the rules change. */
        if (session->head.task.job == NULL || call->count <= SHARD_MANY_ARGS)
            verdict = access_check(core->catalog, session->user, checked_database(session), command,
                                   call->args, call->count, &steps);
        work_charge(&core->shard->work, steps / WORK_STEPS_PER_COMMAND);
        if (verdict.reason != DENIAL_NONE) return deny(core, session, call, verdict);
    }
    if (core->filters != 0) {
        if ((core->filters & FILTER_PAUSE) != 0 &&
            cmd_pause_delays(core, session, command, call->args, call->count))
            return core_defer(session, WAIT_CLIENT_PAUSE);
        if (is_poison(core, session, call)) return fail_txn(session, POISON_TEXT);
    }
    return core->shard->is_sharded ? run_sharded(core, session, call, subcommand)
                                   : run_direct(core, session, call, subcommand);
}

/* Writes the audit record of a finished command whose reply starts at @end. */
static NOINLINE void note_audited(struct core *core, struct session *session,
                                  const struct call *call, uint64_t end, enum core_result result)
{
    const uint64_t size = session_end(session) - end;
    const struct slice reply = size > 0
                                   ? slice_of(session->out.data + (end - session->out_base), size)
                                   : slice_text("");
    if (result == CORE_DONE && !session->proxy.moved)
        audited_note(core, session, call->args, call->count, reply);
    audited_wipe(call->args, call->count);
}

/* Executes a command and records its statistics and latency. */
static FLATTEN NOINLINE enum core_result run_with_stats(struct core *core, struct session *session,
                                                        const struct slice *args, uint32_t count,
                                                        struct slice request)
{
    struct commandstats *commandstats = core->commandstats;
    const struct command *command = call_find_command(session, args[0]);
    STATIC_CHECK(RELAY_WRAP_COUNT == ROUTED_WRAP_COUNT, "both wrappers are removed alike");
    if (command == NULL && session_is_trusted(session) &&
        (relay_unwrap(core, session, args, count) || routed_is_gather(session))) {
        args += RELAY_WRAP_COUNT;
        count -= RELAY_WRAP_COUNT;
        command = call_find_command(session, args[0]);
    }
    if (core->config->renames.size > 0 && !session_is_trusted(session) &&
        !login_is_helper(session) &&
        renamed_translate(core->config->renames, args, count, &command, &core->successor))
        return CORE_EXEC;
    const struct call call = {.command = command, .args = args, .count = count, .request = request};
    const uint64_t end = session_end(session);
    struct commandstats_row *row = commandstats_row(commandstats, call.command);
    session->guess = call.command;
    core->outcome = 0;
    const bool is_timed = commandstats_begin(row, session, count, request.size);
    const uint64_t begun_ns = is_timed ? commandstats_now(core) : 0;
    const enum core_result result = dispatch(core, session, &call);
    if (core->monitors != NULL && result != CORE_EXEC)
        cmd_monitor_note(core, session, command, args, count, result == CORE_DONE);
    if (!is_timed && core->outcome == OUTCOME_RAN && (call.command->flags & CMD_AUDITED) == 0) {
        row->calls++;
        return result;
    }
    /* A forwarded or routed command is counted where it executes. */
    if (!is_timed && core->outcome == 0 && result == CORE_DONE && command != NULL &&
        (command->flags & CMD_AUDITED) == 0 && session_end(session) == end &&
        !session_is_proxy(session))
        return result;
    const struct commandstats_call stats = {.command = call.command,
                                            .args = args,
                                            .count = count,
                                            .size = request.size,
                                            .end = end,
                                            .begun_ns = begun_ns,
                                            .is_done = result == CORE_DONE};
    commandstats_end(core, session, &stats);
    if (result != CORE_LATER && call.command != NULL && (call.command->flags & CMD_AUDITED) != 0)
        note_audited(core, session, &call, end, result);
    if ((core->outcome & OUTCOME_AHEAD) != 0 && result != CORE_LATER)
        local_replies_hold(session, end);
    return result;
}

void core_drop_replies(struct session *session, uint64_t end, uint32_t waits, uint32_t forwards)
{
    session_drop_replies(session, end, waits);
    if (session->forward.queue.count > forwards)
        pending_last(&session->forward.queue)->is_mute = true;
}

static bool has_flag(struct slice name, enum command_flag flag)
{
    const struct command *command = command_find(name);
    return command != NULL && (command->flags & flag) != 0;
}

static NOINLINE enum core_result run_muted(struct core *core, struct session *session,
                                           const struct slice *args, uint32_t count,
                                           struct slice request)
{
    const uint64_t end = session_end(session);
    const uint32_t waits = session->wait_count;
    const uint32_t forwards = session->forward.queue.count;
    const bool skips = session->mute == SESSION_SKIPS_NEXT;
    if (skips) session->mute = SESSION_SKIPS_THIS;
    const enum core_result result = run_with_stats(core, session, args, count, request);
    if (session->mute == SESSION_REPLIES) return result; /* CLIENT REPLY ON gets its reply. */
    if (!has_flag(args[0], CMD_MESSAGES)) core_drop_replies(session, end, waits, forwards);
    if (skips && session->mute == SESSION_SKIPS_THIS) {
        session->mute = result == CORE_DONE ? SESSION_REPLIES : SESSION_SKIPS_NEXT;
    }
    return result;
}

enum core_result core_run(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count, struct slice request)
{
    if (session->mute != SESSION_REPLIES) return run_muted(core, session, args, count, request);
    return run_with_stats(core, session, args, count, request);
}

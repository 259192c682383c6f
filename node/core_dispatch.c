/* core_dispatch.c - dispatches one client command: rejects it, queues it, or executes it where node/where.h decides. */
#include <stdio.h>

#include "node/clients/push.h"
#include "node/clients/query.h"
#include "node/cluster/forward.h"
#include "node/commands/access.h"
#include "node/commands/audited.h"
#include "node/commands/barrier.h"
#include "node/commands/cmd_txn.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/server/cmd_acl.h"
#include "node/commands/server/cmd_monitor.h"
#include "node/commands/server/cmd_tracking.h"
#include "node/commands/subcommand.h"
#include "node/commands/txn.h"
#include "node/core_inner.h"
#include "node/scripting/cmd_script.h"
#include "node/shard/databases.h"
#include "node/shard/eval.h"
#include "node/where.h"
#include "storage/base/limits.h"

#define FORWARD_COUNT_MAX 2048u
#define REFUSAL_SIZE_MAX 192u

/* What a client sent. */
struct ask {
    const struct command *command; /* NULL: there is none of that name */
    const struct slice *args;
    uint32_t count;
    struct slice request; /* its bytes */
};

/* The group that serves a command. There is one; when there are several, its keys decide, here and nowhere else. */
static struct shard *group_of(struct core *core)
{
    return &core->shard;
}

static enum core_result done_if(bool is_done)
{
    return is_done ? CORE_DONE : CORE_LATER;
}

/* The reply is one error, once all before it is answered. */
static COLD enum core_result fail(struct session *session, const char *text)
{
    if (session->forward_count > 0) return CORE_LATER;
    core_reply_error(session, text);
    return CORE_DONE;
}

/* Likewise; a transaction that is open fails with it. */
static COLD enum core_result fail_all(struct session *session, const char *text)
{
    txn_break(session);
    return fail(session, text);
}

/* ---- where a command runs ---------------------------------------------------------------------------- */

/* A map of the cluster is asked for, and no leader is known that it could show. */
static bool is_lost(struct core *core, const struct session *session, const struct ask *ask)
{
    if ((ask->command->flags & CMD_TOPOLOGY) == 0 || ask->count < 2) return false;
    /* CLUSTER is refused at the other port. */
    if (ask->command->query == QUERY_SLOT && session->face != CORE_FACE_CLUSTER) return false;
    return (subcommand_find(ask->command, ask->args[1])->flags & SUBCOMMAND_MAP) != 0 &&
           !leader_in_reach(core);
}

/* @state says so far what holds on any node. */
static NOINLINE enum where where_follower(struct core *core, const struct session *session,
                                          const struct command *command, struct where_state state)
{
    const struct peer *leader = leader_peer(core);
    state.reads_old = readindex_is_spared(core);
    state.reads_here = session->is_readonly &&
                       (session->face == CORE_FACE_CLUSTER || session->redirects);
    if (session->head.task.is_long) state.reads_old = state.reads_here = false;
    state.has_leader = leader != NULL;
    state.redirects = leader != NULL && core_sends_away(core, session, leader);
    return where_runs(command, &state);
}

static enum where where_of(struct core *core, const struct shard *shard,
                           const struct session *session, const struct ask *ask)
{
    const struct where_state state = {
        .leads = shard_ready(shard),
        .is_proxy = session_is_proxy(session),
        .is_sliced = query_takes(session, ask->command, ask->args, ask->count),
        .is_lost = is_lost(core, session, ask)};
    return state.leads ? where_runs(ask->command, &state)
                       : where_follower(core, session, ask->command, state);
}

/* There is no leader to ask: the command waits, up to the option park. */
static COLD enum core_result park(struct core *core, struct session *session)
{
    session->head.applied_batch = 0;
    if (session->parked_ms == 0) {
        session->parked_ms = core->now_ms;
        core->stats.parked_total++;
    }
    if (core->now_ms - session->parked_ms < core->config->park_ms) return CORE_LATER;
    return fail(session, FORWARD_NO_LEADER_TEXT);
}

static bool is_blocking_pop(const struct ask *ask)
{
    const uint32_t skip = ask->command->kind == COMMAND_KV_ONCE ? 3 : 0;
    const struct command *command = skip > 0 ? command_find(ask->args[skip]) : ask->command;
    return blocking_is_pop(command) &&
           getkeys_may_block(command, ask->args + skip, ask->count - skip);
}

/* To the leader, or the client is told to go there. */
static NOINLINE enum core_result go_away(struct core *core, struct session *session,
                                         const struct ask *ask, bool is_elsewhere)
{
    const struct peer *leader = leader_peer(core);
    struct slice request = ask->request;
    session->head.applied_batch = 0;
    if (session->wait_count > 0) return CORE_LATER; /* First what was begun here. */
    session->parked_ms = 0;
    if (is_elsewhere) {
        if (session->forward_count > 0) return CORE_LATER;
        core_reply_elsewhere(core, session, ask->command, ask->args, ask->count, leader);
        return CORE_DONE;
    }
    /* Such a leader would take it for a command of default, which may do everything there. */
    if (leader->level < WIRE_LEVEL_USERS &&
        (!session->is_unrestricted || session->login->name != NULL)) {
        return fail(session, ACL_TOO_OLD_TEXT);
    }
    if (!forward_knows_database(leader, session)) return fail(session, DATABASES_TOO_OLD_TEXT);
    if (session->forward_count >= FORWARD_COUNT_MAX) return CORE_LATER;
    if (request.size > FORWARD_SIZE_MAX) {
        return fail(session,
                    "TOOBIG the command is too long to forward to the leader: it was not executed");
    }
    if (session->forwarded.size - session->forwarded_start + request.size >
        FORWARD_QUEUE_SIZE_MAX) {
        return CORE_LATER;
    }
    if (is_blocking_pop(ask) && leader->level >= WIRE_LEVEL_TYPES) {
        if (session->forward_count > 0) return CORE_LATER;
        relay_ask(core, session, leader->identity.node_id, ask->args, ask->count);
        session->head.blocked->is_read = (ask->command->flags & CMD_WRITE) == 0;
        return CORE_LATER;
    }
    struct buf encoded = {0};
    if (request.data[0] != '*') { /* An inline command travels as an array. */
        resp_put_command(&encoded, ask->args, ask->count);
        request = buf_slice(&encoded);
    }
    const bool is_write = cmd_kv_txn_may_write(ask->command, ask->args, ask->count);
    const bool is_taken = forward_send(core, session, leader->identity.node_id, request,
                                       ask->command, is_write);
    buf_close(&encoded);
    /* A command that cannot block still owes its reply to a client that half-closes. */
    if (is_taken && (ask->command->flags & CMD_BLOCKS) != 0 &&
        !getkeys_may_block(ask->command, ask->args, ask->count))
        session_last_forward(session)->is_patient = false;
    if (is_taken && ask->command->kind != COMMAND_ORDINARY) {
        struct session_forward *forward = session_last_forward(session);
        if (ask->command->kind == COMMAND_WATCH) forward->take = txn_watched;
        if (ask->command->kind == COMMAND_ACL_CHANGE) forward->take = barrier_hold_reply;
    }
    return done_if(is_taken);
}

static NOINLINE enum core_result run_local(struct shard *shard, struct session *session,
                                           const struct ask *ask)
{
    struct eval eval = eval_begin(shard, session, ask->command, ask->args, ask->count);
    ask->command->function(&eval);
    if (eval.is_later) return CORE_LATER;
    shard->core->commandstats.seen |= COMMANDSTATS_RAN;
    if (shard->core->successor.size > 0) return CORE_EXEC;
    session_add_wait(session, (struct session_wait){0});
    return CORE_DONE;
}

/* Whether what is applied here is new enough for a read. */
static enum readindex_state read_state(struct core *core, const struct shard *shard,
                                       struct session *session)
{
    const uint64_t applied = store_applied_index(shard->store);
    const bool is_begun = session->head.read.ticket != 0;
    if (session->head.fetch != NULL)
        return READINDEX_OK; /* It waited for that before its values. */
    /* Reads in one pipeline, which had all arrived before the index was asked for, share it. */
    if (!is_begun && session->indexed_size > 0 && applied >= session->indexed) return READINDEX_OK;
    if (!is_begun) session->indexed_size = session_input(session);
    session->indexed = UINT64_MAX;
    const enum readindex_state state = readindex_ready(core, &session->head.read);
    if (state == READINDEX_OK) session->indexed = applied;
    if (state == READINDEX_FAILED) session->indexed_size = 0;
    return state;
}

/* From the applied keys; @is_indexed: once they are new enough. */
static NOINLINE enum core_result run_applied(struct shard *shard, struct session *session,
                                             const struct ask *ask, bool is_indexed)
{
    if (is_indexed) {
        if (session->wait_count > 0) return CORE_LATER;
        const enum readindex_state state = read_state(shard->core, shard, session);
        if (state == READINDEX_WAITS) return CORE_LATER;
        if (state == READINDEX_FAILED) return fail(session, READINDEX_FAILED_TEXT);
    }
    return done_if(
        shard_evaluate_local(shard, session, ask->command, ask->args, ask->count, is_indexed));
}

/* Large values that it sets are packed before it is evaluated (prepare.h). False: more of that in the next turn. */
static NOINLINE bool is_prepared(struct shard *shard, struct session *session,
                                 const struct ask *ask)
{
    struct core *core = shard->core;
    const struct command *command = ask->command;
    const uint64_t max = core->config->max_value_size;
    const bool is_one = command->key_last == command->key_first; /* MSET sets several. */
    const struct prepare_rules rules = {.pack_above = core->config->compress_above_size,
                                        .value_arg = is_one ? command->value_arg : 0};
    if (command->value_arg == 0) return true; /* What it is given does not become a value. */
    if (ask->args[1].size > KEY_SIZE_MAX) return true; /* It is refused anyway. */
    for (uint32_t i = 1; i < ask->count; i++) {
        const uint64_t size = ask->args[i].size;
        if (size > max || (size > PREPARE_ABOVE && is_one && i != rules.value_arg)) return true;
    }
    if (prepare_values(&session->head.prepare, &rules, ask->args, ask->count,
                       &shard->budget.prepare_left)) {
        return true;
    }
    core->more = true;
    return false;
}

static enum core_result run_leading(struct shard *shard, struct session *session,
                                    const struct ask *ask)
{
    const struct command *command = ask->command;
    if (ask->request.size > PREPARE_ABOVE && !is_prepared(shard, session, ask)) return CORE_LATER;
    if ((command->flags & CMD_WRITE) != 0 && shard_is_full(shard)) return CORE_LATER;
    const uint64_t end = session_end(session);
    const uint64_t batch = shard->batches.open->number;
    const uint32_t effect_count = shard->batches.open->effect_count;
    if (!shard_evaluate(shard, session, command, ask->args, ask->count))
        return done_if(session->head.blocked != NULL && relay_answer_marks(session->head.blocked));
    if (session->push != NULL) tracking_wrote(shard->core, session, batch, effect_count);
    if (session->head.blocked != NULL) relay_add_receipt(session->head.blocked, end);
    if (command->kind == COMMAND_TRANSACTION) {
        const struct buf *out = &session->out;
        const uint64_t begin = end - session->out_base;
        session_note_exec(session, slice_of(out->data + begin, out->size - begin),
                          session_last_wait(session));
    }
    session->parked_ms = 0;
    session->indexed_size = 0;
    return CORE_DONE;
}

/* A request of another node that we cannot carry out: it goes back, and so does everything behind it. */
static COLD enum core_result send_back(struct session *proxy)
{
    proxy->moved = true;
    session_add_wait(proxy, (struct session_wait){.moved = true});
    return CORE_DONE;
}

static enum core_result result_of(struct session *session, enum blocking_step step)
{
    return step == BLOCKING_RETURNS ? send_back(session) : done_if(step == BLOCKING_DONE);
}

static enum core_result carry_out(struct core *core, struct session *session, const struct ask *ask)
{
    struct shard *shard = group_of(core);
    const enum where where = where_of(core, shard, session, ask);
    /* What runs here waits for what is still elsewhere. */
    if (where <= WHERE_INDEXED && session->forward_count > 0) return CORE_LATER;
    switch (where) {
    case WHERE_LOCAL: return run_local(shard, session, ask);
    case WHERE_SLICES:
        return done_if(query_run(shard, session, ask->command, ask->args, ask->count));
    case WHERE_LEADER: return run_leading(shard, session, ask);
    case WHERE_APPLIED: return run_applied(shard, session, ask, false);
    case WHERE_INDEXED: return run_applied(shard, session, ask, true);
    case WHERE_FORWARDED: return go_away(core, session, ask, false);
    case WHERE_ELSEWHERE: return go_away(core, session, ask, true);
    case WHERE_RETURNED: return send_back(session);
    case WHERE_PARKED: break;
    }
    return park(core, session);
}

/* ---- transactions --------------------------------------------------------------------------------------- */

/* Commands that a transaction of the client concerns: all while one is open, and EXEC and WATCH. */
static bool is_for_transaction(const struct session *session, const struct command *command)
{
    if (session_is_proxy(session)) return false;
    return (session->txn != NULL && txn_is_open(session)) || command->kind == COMMAND_EXEC ||
           command->kind == COMMAND_WATCH;
}

static enum core_result queue(struct core *core, struct session *session, const struct ask *ask)
{
    char text[REFUSAL_SIZE_MAX];
    const struct command *command = ask->command;
    const bool is_local = (command->flags & CMD_LOCAL) != 0;
    /* It will run where EXEC does. What is wrong with that is said at once. */
    const struct ask exec = {.command = command_find(slice_text(TXN_EXEC_WRITE))};
    const enum where where = where_of(core, group_of(core), session, &exec);
    if (!is_local && where == WHERE_ELSEWHERE) {
        txn_break(session);
        core_reply_elsewhere(core, session, command, ask->args, ask->count, leader_peer(core));
        return CORE_DONE;
    }
    if ((command->flags & CMD_ALONE) != 0) {
        (void)snprintf(text, sizeof text, "ERR '%s' is not allowed inside a transaction",
                       command->name);
        return fail_all(session, text);
    }
    const char *refusal = NULL;
    if (!is_local && where == WHERE_LEADER) {
        refusal = shard_refusal(group_of(core), command->flags);
    }
    if (refusal == NULL) refusal = txn_queue(core, session, command, ask->args, ask->count);
    if (refusal != NULL) return fail_all(session, refusal);
    resp_put_simple(&session->out, "QUEUED");
    session_add_wait(session, (struct session_wait){0});
    return CORE_DONE;
}

static enum core_result exec(struct core *core, struct session *session)
{
    core->commandstats.seen |= COMMANDSTATS_RAN;
    if (!txn_is_open(session)) return fail(session, "ERR EXEC without MULTI");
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

static NOINLINE enum core_result in_transaction(struct core *core, struct session *session,
                                                const struct ask *ask)
{
    const struct command *command = ask->command;
    /* Whether a key is watched, or a transaction open, is known once what came before is answered. */
    if (session->forward_count > 0) return CORE_LATER;
    if (command->kind == COMMAND_EXEC) return exec(core, session);
    if (command->kind == COMMAND_WATCH) {
        const char *refusal = txn_watch_refusal(core, session, ask->args, ask->count);
        return refusal != NULL ? fail(session, refusal) : carry_out(core, session, ask);
    }
    if ((command->flags & CMD_AT_ONCE) != 0) return run_local(group_of(core), session, ask);
    return queue(core, session, ask);
}

/* What follows a transaction with a SELECT waits to learn whether that took place. False: not known yet. */
static COLD bool settle_select(const struct shard *shard, struct session *session,
                               const struct command *command)
{
    if (command->kind == COMMAND_TRANSACTION) return true;
    if (session->forward_count > 0 || session->exec.batch > shard->retired_seen ||
        session->exec.read > shard->confirmed_seen)
        return false;
    session->database = session_database(session);
    session->exec_selects = false;
    return true;
}

/* ---- any command ------------------------------------------------------------------------------------------ */

/* A web page can make a browser send POST requests to this port, with commands in their body: nothing behind such a
 * request line, or behind a Host header, is read. */
static bool is_http(struct slice name)
{
    return slice_equal_fold(name, "post") || slice_equal_fold(name, "host:");
}

/* No such command, unless its name stands for an answer that is known already. */
static COLD enum core_result refuse_unknown(struct core *core, struct session *session,
                                            const struct ask *ask)
{
    const char *known = forward_known_answer(ask->args[0]);
    if (known != NULL) return fail(session, known);
    if (barrier_is_next(session, ask->args[0])) return done_if(barrier_run(core, session));
    if (relay_is_recall(session, ask->args[0]))
        return result_of(session, relay_answer_recall(core, session));
    if (session->forward_count > 0) return CORE_LATER;
    if (is_http(ask->args[0])) {
        core->stats.protocol_errors_total++;
        session->closing = true;
        return fail(session, "ERR this port serves the Redis protocol, not HTTP");
    }
    txn_break(session);
    core_unknown_command(session, ask->args, ask->count);
    return CORE_DONE;
}

/* Too few arguments, or too many. */
static COLD enum core_result refuse_count(struct core *core, struct session *session,
                                          const struct command *command)
{
    char text[REFUSAL_SIZE_MAX];
    const bool is_exec = command->kind == COMMAND_EXEC;
    (void)snprintf(text, sizeof text, "%s wrong number of arguments for '%s' command",
                   is_exec ? "EXECABORT Transaction discarded because of:" : "ERR", command->name);
    const enum core_result result = fail_all(session, text);
    if (is_exec && result == CORE_DONE) txn_drop(core, session);
    return result;
}

/* Its user may not, as far as this node knows. */
static COLD enum core_result deny(struct core *core, struct session *session, const struct ask *ask,
                                  struct access_verdict verdict)
{
    char text[ACCESS_TEXT_SIZE];
    const bool is_behind = users_are_behind(&core->users);
    const bool is_half_told = query_has_begun(session);
    query_drop(session);
    if (is_half_told) {
        access_dismiss(core, session);
        return CORE_DONE;
    }
    if (session_is_proxy(session)) {
        if (!shard_ready(group_of(core))) return send_back(session);
        /* A follower may apply an entry before the leader does. */
        if (group_of(core)->batches.retired_number < group_of(core)->own_number) return CORE_LATER;
    } else if (session->forward_count > 0 || ((session->user != NULL || session->login->is_chosen ||
                                               session->certified != NULL || is_behind) &&
                                              !access_catch_up(core, session))) {
        return CORE_LATER;
    }
    if (ask->command->kind == COMMAND_EXEC) txn_drop(core, session);
    return fail_all(session, access_refuse(core, session, verdict,
                                           txn_is_open(session) ? "multi" : "toplevel", text));
}

static enum core_result dispatch(struct core *core, struct session *session, const struct ask *ask)
{
    char text[REFUSAL_SIZE_MAX];
    const struct command *command = ask->command;
    const struct subcommand *part = NULL;
    if (session_is_proxy(session) && session->moved) return send_back(session);
    if (session->head.blocked != NULL) {
        const enum blocking_step step = relay_resume(session->head.blocked);
        if (step != BLOCKING_RUNS) return result_of(session, step);
    }
    if (command == NULL) return refuse_unknown(core, session, ask);
    if (session->exec_selects && !settle_select(group_of(core), session, command))
        return CORE_LATER;
    if (!command_arity_fits(command, ask->count)) return refuse_count(core, session, command);
    if (command->name[0] != '\r') {
        session->last_command = command->name;
        session->last_part = NULL;
    }
    if ((command->flags & CMD_SUBCOMMANDS) != 0) {
        const char *unfit = subcommand_refusal(command, ask->args, ask->count, text, sizeof text);
        if (unfit != NULL) return fail_all(session, unfit);
        if (ask->count > 1) part = subcommand_find(command, ask->args[1]);
        if (part != NULL) session->last_part = part->name;
    }
    if (!session->is_unrestricted) {
        uint64_t steps = 0;
        const struct access_verdict verdict = access_check(&core->catalog, session->user, command,
                                                           ask->args, ask->count, &steps);
        budget_charge(&core->shard.budget, steps / BUDGET_STEPS_PER_COMMAND);
        if (verdict.reason != DENIAL_NONE) return deny(core, session, ask, verdict);
    }
    if (core->pause.until_ms != 0 && cmd_pause_holds(core, session, command, ask->args, ask->count))
        return CORE_LATER;
    if (session->push != NULL) {
        const char *refusal = push_refusal(session, command, text);
        if (refusal != NULL) return fail(session, refusal);
        if (session->push->tracker != NULL) {
            const bool is_away = where_of(core, group_of(core), session, ask) == WHERE_FORWARDED;
            cmd_tracking_note(core, session, command, ask->args, ask->count, is_away);
        }
    }
    if (session->debugs && command->kind == COMMAND_SCRIPT)
        return fail_all(session, CMD_SCRIPT_DEBUGGER_TEXT);
    if (is_for_transaction(session, command)) return in_transaction(core, session, ask);
    if (part == NULL || (part->flags & SUBCOMMAND_LOCAL) == 0) return carry_out(core, session, ask);
    return session->forward_count > 0 ? CORE_LATER : run_local(group_of(core), session, ask);
}

/* It is over, and its reply begins at @end. */
static NOINLINE void note_audited(struct core *core, struct session *session, const struct ask *ask,
                                  uint64_t end, enum core_result result)
{
    const uint64_t size = session_end(session) - end;
    const struct slice reply = size > 0
                                   ? slice_of(session->out.data + (end - session->out_base), size)
                                   : slice_text("");
    if (result == CORE_DONE && !session->moved)
        audited_note(core, session, ask->args, ask->count, reply);
    audited_wipe(ask->args, ask->count);
}

/* Carries out a command, and notes that and how long it took. */
static FLATTEN NOINLINE enum core_result run_noted(struct core *core, struct session *session,
                                                   const struct slice *args, uint32_t count,
                                                   struct slice request)
{
    struct commandstats *commandstats = &core->commandstats;
    const struct command *command = command_find_again(args[0], session->guess);
    if (command == NULL && relay_unwrap(core, session, args, count)) {
        args += RELAY_WRAP_COUNT;
        count -= RELAY_WRAP_COUNT;
        command = command_find_again(args[0], session->guess);
    }
    const struct ask ask = {.command = command, .args = args, .count = count, .request = request};
    const uint64_t end = session_end(session);
    struct commandstats_row *row = commandstats_row(commandstats, ask.command);
    session->guess = ask.command;
    const bool is_timed = commandstats_begin(commandstats, row, session, count, request.size);
    const uint64_t begun_ns = is_timed ? commandstats_now(core) : 0;
    const enum core_result result = dispatch(core, session, &ask);
    if (core->monitors != NULL && result != CORE_EXEC)
        cmd_monitor_note(core, session, command, args, count, result == CORE_DONE);
    if (!is_timed && commandstats->seen == COMMANDSTATS_RAN &&
        (ask.command->flags & CMD_AUDITED) == 0) {
        row->calls++;
        return result;
    }
    const struct commandstats_call call = {.command = ask.command,
                                           .args = args,
                                           .count = count,
                                           .size = request.size,
                                           .end = end,
                                           .begun_ns = begun_ns,
                                           .is_done = result == CORE_DONE};
    commandstats_end(core, session, &call);
    if (result != CORE_LATER && ask.command != NULL && (ask.command->flags & CMD_AUDITED) != 0)
        note_audited(core, session, &ask, end, result);
    return result;
}

/* What was replied since is for nobody: CLIENT REPLY. */
static void drop_replies(struct session *session, uint64_t end, uint32_t waits, uint32_t forwards)
{
    session_drop_replies(session, end, waits);
    if (session->forward_count > forwards) session_last_forward(session)->is_mute = true;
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
    const uint32_t forwards = session->forward_count;
    const bool skips = session->mute == SESSION_SKIPS_NEXT;
    if (skips) session->mute = SESSION_SKIPS_THIS;
    const enum core_result result = run_noted(core, session, args, count, request);
    if (session->mute == SESSION_REPLIES) return result; /* CLIENT REPLY ON says so itself. */
    if (!has_flag(args[0], CMD_MESSAGES)) drop_replies(session, end, waits, forwards);
    if (skips && session->mute == SESSION_SKIPS_THIS) {
        session->mute = result == CORE_DONE ? SESSION_REPLIES : SESSION_SKIPS_NEXT;
    }
    return result;
}

enum core_result core_run(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count, struct slice request)
{
    if (push_held_size(session->push) > 0 && has_flag(args[0], CMD_SETTLES))
        push_settle(core, session);
    if (session->mute != SESSION_REPLIES) return run_muted(core, session, args, count, request);
    return run_noted(core, session, args, count, request);
}

COLD void core_refuse_big(struct core *core, struct session *session)
{
    static const enum session_answer answers[] = {[RESP_FITS] = SESSION_ASK,
                                                  [RESP_LONG_ARG] = SESSION_LONG_ARG,
                                                  [RESP_MANY_ARGS] = SESSION_MANY_ARGS,
                                                  [RESP_LONG_REQUEST] = SESSION_LONG_REQUEST};
    const enum session_answer answer = answers[session->parser.too_big];
    const uint64_t end = session_end(session);
    const uint32_t waits = session->wait_count;
    const uint32_t forwards = session->forward_count;
    txn_break(session);
    if (session->forward_count > 0) {
        (void)session_add_forward(session, (struct slice){0}, false, answer);
    } else if (session->user == NULL) {
        core_reply_error(session,
                         users_are_behind(&core->users) ? ACCESS_BEHIND_TEXT : ACCESS_NOAUTH_TEXT);
    } else {
        core_reply_error(session, forward_answer(answer));
        errors_count(core, slice_text(forward_answer(answer)));
    }
    if (session->mute != SESSION_REPLIES) drop_replies(session, end, waits, forwards);
    if (session->mute == SESSION_SKIPS_NEXT) session->mute = SESSION_REPLIES;
}

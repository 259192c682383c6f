#include "node/server/commands/cmd_pause.h"

#include "node/acl/helper_login.h"
#include "node/commands/cmd_parts.h"
#include "node/commands/manual.h"
#include "node/commands/multi/txn.h"
#include "node/commands/subcommand.h"
#include "node/commands/within.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_client_peers.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router.h"
#include "node/transactions/scripting/cmd_script.h"

static void pause_here(struct core *core, uint64_t ms, bool is_all)
{
    struct cmd_pause *pause = core->pause;
    /* Round up: the current millisecond has already begun. */
    const uint64_t until_ms = core->now_ms + ms + 1;
    if (until_ms > pause->until_ms) pause->until_ms = until_ms;
    core->filters |= FILTER_PAUSE;
    pause->is_all = pause->is_all || is_all;
}

static void begin_pause(struct eval *eval, uint64_t ms, bool is_all)
{
    struct cmd_pause *pause = eval->core->pause;
    const struct fanout_reply *others = NULL;
    if (cmd_client_disrupts_all_nodes(eval)) {
        uint8_t body[9] = {[8] = is_all};
        put_u64(body, ms);
        others = fanout_call(eval, FANOUT_PAUSE, slice_of(body, sizeof body));
        if (others == NULL) return;
    }
    pause_here(eval->core, ms, is_all);
    pause->session = eval->session->id;
    pause->command_count = eval->session->command_count;
    if (others == NULL || cmd_client_all_replied(eval, others)) eval_ok(eval);
}

void cmd_client_serve_pause(struct core *core, struct reader *body)
{
    const uint64_t ms = reader_u64(body);
    const bool is_all = reader_u8(body) != 0;
    if (!body->bad && ms <= INT64_MAX) pause_here(core, ms, is_all);
}

void cmd_client_pause(struct eval *eval)
{
    const bool is_all = eval->count == 3 || slice_equal_fold(eval->args[3], "all");
    int64_t ms = 0;
    if (eval->count > 4) {
        eval_syntax_error(eval);
    } else if (!is_all && !slice_equal_fold(eval->args[3], "write")) {
        eval_error(eval, "ERR CLIENT PAUSE mode must be WRITE or ALL");
    } else if (!slice_int64(eval->args[2], &ms)) {
        eval_error(eval, "ERR timeout is not an integer or out of range");
    } else if (ms < 0) {
        eval_error(eval, "ERR timeout is negative");
    } else {
        begin_pause(eval, (uint64_t)ms, is_all);
    }
}

static void end_pause(struct core *core)
{
    if (core->pause->is_final) return;
    *core->pause = (struct cmd_pause){0};
    core->filters &= (uint8_t)~FILTER_PAUSE;
    core->more = true;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (session->head.wait != WAIT_CLIENT_PAUSE) continue;
        session->head.wait = WAIT_RUNNING;
        session->active_ms = core->now_ms; /* Paused time is not idle time. */
        sessions_mark_ready(core, session);
    }
}

void cmd_client_unpause(struct eval *eval)
{
    if (!fanout_has_begun(eval)) end_pause(eval->core);
    if (!cmd_client_sees_one_server(eval) ||
        fanout_call(eval, FANOUT_UNPAUSE, slice_text("")) != NULL)
        eval_ok(eval);
}

void cmd_client_serve_unpause(struct core *core)
{
    end_pause(core);
}

void cmd_pause_turn(struct core *core)
{
    if (core->pause->until_ms == 0) return;
    if (core->now_ms >= core->pause->until_ms || core->stage != CORE_RUNNING) end_pause(core);
}

/* A command in progress is never paused: others may be waiting for it or its resources. */
static bool has_begun(const struct head *head)
{
    return head->blocked != NULL || head->lock != NULL || head->query != NULL ||
           head->task.job != NULL || head->fetch != NULL || head->prepare != NULL ||
           head->acks.is_begun || head->acks.fanout != 0 || head->read.ticket != 0 ||
           head->publish.number != 0 || head->publish.is_delivered || head->publish.next > 0 ||
           head->access.since_ms != 0;
}

static bool writes(struct core *core, struct session *session, const struct command *command,
                   const struct getkeys_part *part)
{
    if (traits_has(command, TRAIT_PAUSED_AS_WRITE)) return true;
    if (traits_has(command, TRAIT_MANAGES_SCRIPTS))
        return (subcommand_flags(command, part->args, part->count) & SUBCOMMAND_WRITES) != 0;
    if (!cmd_kv_txn_may_write(command, part->args, part->count)) return false;
    if (command->kind != COMMAND_SCRIPT) return true;
    struct eval eval = eval_begin(core->shard, session, command, part->args, part->count);
    eval.is_local = true;
    return !cmd_script_has_no_writes(&eval);
}

static bool any_writes(struct core *core, struct session *session, const struct command *command,
                       const struct slice *args, uint32_t count)
{
    struct within within;
    struct getkeys_part part;
    bool found = false;
    within_init(&within, command, args, count);
    while (!found && (command = within_next(&within, &part)) != NULL) {
        found = writes(core, session, command, &part);
    }
    within_close(&within);
    return found;
}

/* The node's helper process, and its health probes, which have the same login. */
static bool is_internal(const struct session *session)
{
    return login_is_helper(session);
}

bool cmd_pause_delays(struct core *core, struct session *session, const struct command *command,
                      const struct slice *args, uint32_t count)
{
    const struct cmd_pause *pause = core->pause;
    if (session_is_proxy(session) || session_is_upstream(session) || has_begun(&session->head))
        return false;
    if (is_internal(session)) return false;
    if (core->stage != CORE_RUNNING || command->kind == COMMAND_ACL_CHANGE) return false;
    /* Exempt the internal commands for the pausing transaction: its EXEC and its publishes. */
    if (traits_is_internal(command) && session->id == pause->session &&
        session->command_count <= pause->command_count + 1)
        return false;
    if (pause->is_all) {
        /* An operator must be able to authenticate, and to end the pause. */
        return (command->open != OPEN_TO_ALL || traits_is_internal(command)) &&
               (subcommand_flags(command, args, count) & SUBCOMMAND_UNPAUSES) == 0;
    }
    return !txn_is_open(session) && any_writes(core, session, command, args, count);
}

/* ---- before a stop ---------------------------------------------------------------------------------------------- */

void cmd_pause_writes(struct core *core)
{
    pause_here(core, INT64_MAX, false);
    core->pause->is_final = true;
    router_recall(core);
}

static bool is_in_progress(const struct session *session)
{
    return session->kind == SESSION_CLIENT && !is_internal(session) &&
           (session->wait_count > 0 || session_awaits_replies(session) ||
            has_begun(&session->head));
}

bool cmd_pause_drain(struct core *core, bool is_overdue)
{
    CHECK(core->pause->is_final);
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (!is_overdue && is_in_progress(session) && session->head.blocked == NULL) return false;
    }
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        /* Another shard may have the socket of a routed client. */
        const bool is_routed = session->route != NULL && !session->closing && !is_internal(session);
        if (is_in_progress(session) || is_routed) cmd_client_close(core, session);
    }
    return true;
}

void cmd_pause_close_clients(struct core *core)
{
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (session->head.wait != WAIT_CLIENT_PAUSE) continue;
        session->closing = true;
        sessions_mark_dirty(core, session);
    }
}

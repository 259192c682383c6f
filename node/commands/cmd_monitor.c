#include "node/commands/cmd_monitor.h"

#include "node/commands/audited.h"
#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/engine/blocking.h"
#include "node/engine/eval.h"
#include "node/pubsub/push.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"

void cmd_monitor(struct eval *eval)
{
    if (session_is_proxy(eval->session)) {
        eval_error(eval, "ERR MONITOR is not forwarded");
    } else if (!push_is_monitor(eval->session->push)) { /* Redis ignores a second MONITOR. */
        monitors_add(eval->core, eval->session);
        eval_ok(eval);
    }
}

static bool is_hidden(const struct core *core, const struct slice *args, uint32_t count)
{
    const struct command *command = command_find(args[0]);
    if (command == NULL) return true;
    const struct subcommand *part = count > 1 ? subcommand_find(command, args[1]) : NULL;
    const uint32_t categories = core->catalog->words.list[catalog_index(command, part)].categories;
    return (categories & rules_category_bit(slice_text("admin"))) != 0;
}

void cmd_monitor_part(struct core *core, struct monitors_lines *lines,
                      const struct session *session, uint8_t database, const struct slice *args,
                      uint32_t count)
{
    const uint64_t start = lines->text.size;
    const char *client = session != NULL ? sessions_address(core, session) : "lua";
    if (is_hidden(core, args, count) || !monitors_begin(lines, database, client)) return;
    const uint32_t tail = audited_secret_tail(args, count);
    for (uint32_t i = 0; i < count; i++) {
        const bool is_secret = i >= tail || audited_is_secret(args, i);
        const struct slice arg = is_secret ? slice_text(AUDITED_REDACTED) : args[i];
        if (!monitors_put(lines, start, arg, count - i - 1)) break;
    }
    monitors_end(lines);
}

/* A command that blocks on an element or a lock is shown when it starts to wait, by the node where it waits. */
static bool is_due(const struct core *core, const struct head *head, bool is_over)
{
    if (head->is_shown) return false;
    if (!is_over) return head->lock != NULL || (head->blocked != NULL && head->blocked->is_asleep);
    if (head->blocked != NULL && blocking_is_cancelled(head->blocked)) return false;
    return (core->outcome & OUTCOME_RAN) != 0;
}

/* The client's spelling of EXEC is not forwarded, so its case follows the transaction's first command. */
static struct slice exec_of(const struct monitors_lines *within)
{
    const uint8_t *quote = within->text.size > 0 ? memchr(within->text.data, '"', within->text.size)
                                                 : NULL;
    return slice_text(quote != NULL && quote[1] >= 'a' ? "exec" : "EXEC");
}

void cmd_monitor_note(struct core *core, struct session *session, const struct command *command,
                      const struct slice *args, uint32_t count, bool is_over)
{
    struct monitors_lines *within = &core->monitors->within;
    struct monitors_lines lines = {0};
    if (command != NULL && is_due(core, &session->head, is_over)) {
        const struct slice exec = exec_of(within);
        const bool is_exec = command->kind == COMMAND_TRANSACTION;
        session->head.is_shown = true;
        if (is_exec) monitors_publish(core, within);
        if (!traits_has(command, TRAIT_BATCH))
            cmd_monitor_part(core, &lines, session, session->database, is_exec ? &exec : args,
                             is_exec ? 1 : count);
        monitors_move(&lines, within);
        monitors_publish(core, &lines);
    }
    /* Any remaining lines belong to commands that were rolled back and will run again. */
    within->text.size = 0;
    within->lost_count = 0;
}

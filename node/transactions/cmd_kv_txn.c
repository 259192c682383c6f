/* cmd_kv_txn.c - KV.TXN: if all conditions hold these commands, else those, all at one moment.
 *
 *   KV.TXN [IF count condition...] [THEN count operation...] [ELSE count operation...]
 *   condition    VALUE key = | != | < | > value      REVISION key = | != | < | > revision     EXISTS key     ABSENT key
 *   operation    count of its arguments, the arguments: 3 SET key value
 *
 * The counts leave no doubt where anything ends, whatever keys and values hold. The reply is an array of two: 1 or 0,
 * whether the conditions held, and the array of the replies. */

#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/transactions/cmd_txn.h"
#include "node/transactions/eval_job.h"
#include "node/transactions/eval_nested.h"
#include "node/transactions/planner/planner.h"
#include "storage/base/check.h"

#define ARGS_PER_PART 4u /* An estimate, from 3 SET key value. */

/* ---- conditions --------------------------------------------------------------------------------------- */

static bool holds_for(char sign, int order)
{
    if (sign == '=') return order == 0;
    if (sign == '!') return order != 0;
    return sign == '<' ? order < 0 : order > 0;
}

/* A change whose entry has no index yet is newer than any revision that somebody can know. */
static uint64_t revision_of_item(const struct eval *eval, struct slice key, const struct item *item)
{
    if (!item->exists) return 0;
    const uint64_t revision = item->revision != 0 ? item->revision : item->flight_revision;
    return revision != 0 ? ownership_show_key(eval, key, revision) : UINT64_MAX;
}

/* The condition at @at. *@ok: false when its value could not be had (eval->waits, or an error was replied). */
static bool condition_holds(struct eval *eval, uint32_t at, bool *ok)
{
    struct slice value;
    int64_t number = 0;
    const enum kv_txn_target target = cmd_kv_txn_target(eval->args[at]);
    if (planner_is_active(eval) &&
        ownership_is_foreign(eval->shard, eval->database, eval->args[at + 1])) {
        bool holds = false;
        *ok = planner_check_condition(eval, eval->args + at, cmd_kv_txn_arg_count(target), &holds);
        return holds;
    }
    struct item item = eval_find(eval, eval->args[at + 1]);
    if (target == KV_TXN_EXISTS) return item.exists;
    if (target == KV_TXN_ABSENT) return !item.exists;
    const char sign = cmd_kv_txn_operator(eval->args[at + 2]);
    if (target == KV_TXN_REVISION) {
        const uint64_t revision = revision_of_item(eval, eval->args[at + 1], &item);
        const uint64_t wanted = slice_int64(eval->args[at + 3], &number) ? (uint64_t)number : 0;
        return holds_for(sign, (revision > wanted) - (revision < wanted));
    }
    if (!item.exists) return false; /* It has no value that anything could be said of. */
    *ok = eval_value_prefix(eval, &item, eval->args[at + 3].size + 1, &value);
    return *ok && holds_for(sign, slice_compare(value, eval->args[at + 3]));
}

/* All are looked at, so that all values are asked for together. */
static bool conditions_hold(struct eval *eval, const struct cmd_parts *conditions, bool *ok)
{
    bool hold = true;
    for (uint32_t at = conditions->first; at < conditions->end;) {
        hold = condition_holds(eval, at, ok) && hold;
        if (!*ok && !(eval->waits && eval_wants_more(eval))) return false;
        at += cmd_kv_txn_arg_count(cmd_kv_txn_target(eval->args[at]));
    }
    return hold;
}

void cmd_kv_txn(struct eval *eval)
{
    struct kv_txn txn;
    bool ok = true;
    const uint64_t begin = eval->out->size;
    if (eval_job_resume(eval) || !cmd_parts_fit(eval, eval->count / ARGS_PER_PART)) return;
    if (!cmd_kv_txn_parse(eval, &txn)) return;
    const bool hold = conditions_hold(eval, &txn.conditions, &ok);
    if (!ok || eval->waits) return;
    const struct cmd_parts *parts = hold ? &txn.then : &txn.otherwise;
    const char *refusal = cmd_parts_refusal(eval, parts);
    if (refusal != NULL) {
        eval_error(eval, refusal);
        return;
    }
    resp_put_array(eval->out, 2);
    resp_put_int(eval->out, hold ? 1 : 0);
    cmd_parts_run(eval, parts, begin);
}

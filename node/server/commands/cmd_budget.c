/* cmd_budget.c - KV.BUDGET and KV.DATABASES (node/engine/memory/budget.h). */
#include "node/commands/command.h"
#include "node/engine/databases.h"
#include "node/engine/eval.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/monitoring/overview.h"

static struct budget applied(const struct eval *eval, uint32_t scope)
{
    struct budgets budgets;
    (void)budget_load(eval->shard, &budgets); /* The defaults are valid settings. */
    return budgets.scopes[scope];
}

static void change(struct eval *eval, uint32_t scope, struct budget budget)
{
    if (budget_equal(applied(eval, scope), budget)) {
        eval_ok(eval);
    } else if (eval_requires_level(eval, budget_level(budget),
                                   budget_is_lrm(budget.policy) ? "ERR " BUDGET_LRM_TEXT
                                                                : "ERR " BUDGET_TOO_OLD_TEXT)) {
        budget_store(eval, scope, budget);
        eviction_note_change(eval->shard);
        eval_ok(eval);
    }
}

static bool read_setting(struct eval *eval, uint32_t at, struct budget *budget)
{
    if (at + 1 == eval->count) return eval_syntax_error(eval);
    const struct slice value = eval->args[at + 1];
    if (slice_equal_fold(eval->args[at], "maxbytes"))
        return budget_parse_size(value, &budget->size_max) ||
               eval_error(eval, "ERR MAXBYTES " BUDGET_SIZE_TEXT);
    if (!slice_equal_fold(eval->args[at], "policy")) return eval_syntax_error(eval);
    return budget_parse_policy(value, &budget->policy) ||
           eval_error(eval, "ERR POLICY " BUDGET_POLICY_TEXT ", default");
}

void cmd_kv_budget(struct eval *eval)
{
    uint8_t name = 0;
    if (!databases_read_name(eval, 1, "A database other than 0", &name)) return;
    struct budget budget = applied(eval, name);
    for (uint32_t at = 2; at < eval->count; at += 2) {
        if (!read_setting(eval, at, &budget)) return;
    }
    change(eval, name, budget);
}

void cmd_kv_databases(struct eval *eval)
{
    struct json json = {.out = eval->out,
                        .form = eval->protocol == 3 ? JSON_AS_RESP3 : JSON_AS_RESP2};
    json_map(&json, NULL);
    overview_put_databases(eval->shard, &json);
    json_end(&json);
}

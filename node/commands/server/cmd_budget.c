#include "node/commands/server/cmd_budget.h"

#include "node/commands/audited.h"
#include "node/commands/barrier.h"
#include "node/commands/command.h"
#include "node/engine/cluster_version.h"
#include "node/engine/databases.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/monitoring/overview.h"
#include "node/replication/leader.h"
#include "node/transactions/multi/txn.h"
#include "node/engine/cluster_options.h"

#define TOO_OLD_TEXT                                                                               \
    "budgets and eviction require that all members run a version that supports them: see kvctl "   \
    "status"
#define HNSW_TOO_OLD_TEXT                                                                          \
    "hnsw requires that all members run release 0.5 or later: see kvctl status"
#define SIZE_TEXT "argument must be a memory value"
#define POLICY_TEXT                                                                                \
    "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "      \
    "volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction"

static struct budget applied(const struct eval *eval, uint32_t scope)
{
    struct budgets budgets;
    (void)budget_load(eval->shard, &budgets); /* The defaults are valid settings. */
    return budgets.scopes[scope];
}

static bool is_applied(const struct eval *eval, uint32_t scope, struct budget budget)
{
    const struct budget before = applied(eval, scope);
    return before.policy == budget.policy && before.size_max == budget.size_max;
}

static void change(struct eval *eval, uint32_t scope, struct budget budget)
{
    if (is_applied(eval, scope, budget)) {
        eval_ok(eval);
    } else if (eval_requires_level(eval, WIRE_LEVEL_LARGE, "ERR " TOO_OLD_TEXT)) {
        budget_store(eval, scope, budget);
        eviction_note_change(eval->shard);
        eval_ok(eval);
    }
}

/* ---- CONFIG SET ------------------------------------------------------------------------------ */

/* In Redis, k, m and g without a b are powers of 1000. */
static bool parse_maxmemory(struct slice text, uint64_t *size)
{
    int64_t number = 0;
    if (!budget_parse_size(text, size)) return false;
    if (!slice_int64(slice_of(text.data, text.size - 1), &number)) return true;
    const int unit = text.data[text.size - 1] | 0x20;
    if (unit == 'k') *size = (uint64_t)number * 1000;
    if (unit == 'm') *size = (uint64_t)number * 1000000;
    if (unit == 'g') *size = (uint64_t)number * 1000000000;
    return true;
}

struct options {
    struct budget budget;
    bool is_hnsw_approximate;
};

static struct options applied_options(const struct eval *eval)
{
    return (struct options){applied(eval, BUDGET_CLUSTER),
                            cluster_options_is_hnsw_approximate(eval->shard)};
}

static bool changes_hnsw(const struct eval *eval, const struct options *options)
{
    return options->is_hnsw_approximate != cluster_options_is_hnsw_approximate(eval->shard);
}

static const char *parse_option(struct slice name, struct slice value, struct options *options)
{
    struct budget *budget = &options->budget;
    if (slice_equal_fold(name, "hnsw")) {
        options->is_hnsw_approximate = slice_equal_fold(value, "approximate");
        return options->is_hnsw_approximate || slice_equal_fold(value, "exact")
                   ? NULL
                   : "argument(s) must be one of the following: exact, approximate";
    }
    if (slice_equal_fold(name, "maxmemory"))
        return parse_maxmemory(value, &budget->size_max) ? NULL : SIZE_TEXT;
    if (!budget_parse_policy(value, &budget->policy) || budget->policy == BUDGET_DEFAULT)
        return POLICY_TEXT;
    if (budget->policy == BUDGET_NOEVICTION) budget->policy = BUDGET_DEFAULT;
    return NULL;
}

/* Returns why this command cannot continue on the leader, or NULL. */
static const char *forward_error(const struct eval *eval)
{
    if (txn_is_open(eval->session) || session_is_proxy(eval->session))
        return "a replicated option cannot change inside a transaction";
    const struct peer *leader = leader_peer(eval->core);
    return leader != NULL && leader->level < WIRE_LEVEL_LARGE ? TOO_OLD_TEXT : NULL;
}

static bool leader_knows(const struct eval *eval, struct slice name)
{
    const struct peer *leader = leader_peer(eval->core);
    return leader == NULL || leader->level >= WIRE_LEVEL_CHUNKS || !slice_equal_fold(name, "hnsw");
}

const char *cmd_budget_check_option(const struct eval *eval, struct slice name, struct slice value)
{
    struct options options = applied_options(eval);
    const char *error = parse_option(name, value, &options);
    if (error != NULL) return error;
    if (changes_hnsw(eval, &options))
        return leader_knows(eval, name) ? forward_error(eval) : HNSW_TOO_OLD_TEXT;
    return is_applied(eval, BUDGET_CLUSTER, options.budget) ? NULL : forward_error(eval);
}

bool cmd_budget_forward(struct eval *eval, struct buf *successor)
{
    struct slice args[2 + 2 * CLUSTER_OPTIONS_COUNT] = {slice_text(CONFIG_CHANGE),
                                                        slice_text("SET")};
    uint32_t count = 2;
    for (uint32_t at = 2; at < eval->count && count < sizeof args / sizeof args[0]; at += 2) {
        if (!cluster_options_has(eval->args[at]) || !leader_knows(eval, eval->args[at])) continue;
        args[count++] = eval->args[at];
        args[count++] = eval->args[at + 1];
    }
    if (count == 2 || forward_error(eval) != NULL) return false;
    /* The audit record of the internal command lacks the local options. */
    if (count < eval->count)
        audited_note(eval->core, eval->session, eval->args, eval->count, slice_text(""));
    resp_put_command(successor, args, count);
    barrier_add(eval->session, successor);
    return true;
}

void cmd_budget_change(struct eval *eval)
{
    struct options options = applied_options(eval);
    bool is_valid = eval->count % 2 == 0 && slice_equal_fold(eval->args[1], "set");
    for (uint32_t at = 2; is_valid && at < eval->count; at += 2) {
        is_valid = cluster_options_has(eval->args[at]) &&
                   parse_option(eval->args[at], eval->args[at + 1], &options) == NULL;
    }
    if (!is_valid) {
        eval_syntax_error(eval);
        return;
    }
    if (changes_hnsw(eval, &options)) {
        if (!eval_requires_level(eval, WIRE_LEVEL_CHUNKS, "ERR " HNSW_TOO_OLD_TEXT)) return;
        cluster_options_store_hnsw(eval, options.is_hnsw_approximate);
    }
    change(eval, BUDGET_CLUSTER, options.budget);
}

/* ---- KV.BUDGET and KV.DATABASES -------------------------------------------------------------- */

static bool read_setting(struct eval *eval, uint32_t at, struct budget *budget)
{
    if (at + 1 == eval->count) return eval_syntax_error(eval);
    const struct slice value = eval->args[at + 1];
    if (slice_equal_fold(eval->args[at], "maxbytes"))
        return budget_parse_size(value, &budget->size_max) ||
               eval_error(eval, "ERR MAXBYTES " SIZE_TEXT);
    if (!slice_equal_fold(eval->args[at], "policy")) return eval_syntax_error(eval);
    return budget_parse_policy(value, &budget->policy) ||
           eval_error(eval, "ERR POLICY " POLICY_TEXT ", default");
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

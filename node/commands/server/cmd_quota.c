#include "node/commands/server/cmd_quota.h"

#include "node/cluster/leader.h"
#include "node/commands/audited.h"
#include "node/commands/barrier.h"
#include "node/commands/command.h"
#include "node/commands/txn.h"
#include "node/monitoring/overview.h"
#include "node/shard/cluster_version.h"
#include "node/shard/databases.h"
#include "node/shard/shard.h"

#define TOO_OLD_TEXT                                                                               \
    "budgets and eviction require that all members run a version that supports them: see kvctl "   \
    "status"
#define SIZE_TEXT "argument must be a memory value"
#define POLICY_TEXT                                                                                \
    "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "      \
    "volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction"

static struct quota applied(const struct eval *eval, uint32_t scope)
{
    struct quotas quotas;
    (void)quota_load(eval->shard, &quotas); /* The defaults are valid settings. */
    return quotas.scopes[scope];
}

static bool is_applied(const struct eval *eval, uint32_t scope, struct quota quota)
{
    const struct quota before = applied(eval, scope);
    return before.policy == quota.policy && before.size_max == quota.size_max;
}

static void change(struct eval *eval, uint32_t scope, struct quota quota)
{
    if (is_applied(eval, scope, quota)) {
        eval_ok(eval);
    } else if (!cluster_version_has(eval->shard, WIRE_LEVEL_LARGE)) {
        eval_error(eval, "ERR " TOO_OLD_TEXT);
    } else {
        quota_store(eval, scope, quota);
        eviction_note_change(eval->shard);
        eval_ok(eval);
    }
}

/* ---- CONFIG SET ------------------------------------------------------------------------------ */

bool cmd_quota_is_option(struct slice name)
{
    return slice_equal_fold(name, "maxmemory") || slice_equal_fold(name, "maxmemory-policy");
}

/* In Redis, k, m and g without a b are powers of 1000. */
static bool parse_maxmemory(struct slice text, uint64_t *size)
{
    int64_t number = 0;
    if (!quota_parse_size(text, size)) return false;
    if (!slice_int64(slice_of(text.data, text.size - 1), &number)) return true;
    const int unit = text.data[text.size - 1] | 0x20;
    if (unit == 'k') *size = (uint64_t)number * 1000;
    if (unit == 'm') *size = (uint64_t)number * 1000000;
    if (unit == 'g') *size = (uint64_t)number * 1000000000;
    return true;
}

static const char *parse_option(struct slice name, struct slice value, struct quota *quota)
{
    if (slice_equal_fold(name, "maxmemory"))
        return parse_maxmemory(value, &quota->size_max) ? NULL : SIZE_TEXT;
    if (!quota_parse_policy(value, &quota->policy) || quota->policy == QUOTA_DEFAULT)
        return POLICY_TEXT;
    if (quota->policy == QUOTA_NOEVICTION) quota->policy = QUOTA_DEFAULT;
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

const char *cmd_quota_check_option(const struct eval *eval, struct slice name, struct slice value)
{
    struct quota quota = applied(eval, QUOTA_CLUSTER);
    const char *error = parse_option(name, value, &quota);
    return error != NULL || is_applied(eval, QUOTA_CLUSTER, quota) ? error : forward_error(eval);
}

bool cmd_quota_forward(struct eval *eval, struct buf *successor)
{
    struct slice args[6] = {slice_text(CONFIG_CHANGE), slice_text("SET")};
    uint32_t count = 2;
    for (uint32_t at = 2; at < eval->count && count < sizeof args / sizeof args[0]; at += 2) {
        if (!cmd_quota_is_option(eval->args[at])) continue;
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

void cmd_quota_change(struct eval *eval)
{
    struct quota quota = applied(eval, QUOTA_CLUSTER);
    bool is_valid = eval->count % 2 == 0 && slice_equal_fold(eval->args[1], "set");
    for (uint32_t at = 2; is_valid && at < eval->count; at += 2) {
        is_valid = cmd_quota_is_option(eval->args[at]) &&
                   parse_option(eval->args[at], eval->args[at + 1], &quota) == NULL;
    }
    if (is_valid) {
        change(eval, QUOTA_CLUSTER, quota);
    } else {
        eval_syntax_error(eval);
    }
}

/* ---- KV.BUDGET and KV.DATABASES -------------------------------------------------------------- */

static bool read_setting(struct eval *eval, uint32_t at, struct quota *quota)
{
    if (at + 1 == eval->count) return eval_syntax_error(eval);
    const struct slice value = eval->args[at + 1];
    if (slice_equal_fold(eval->args[at], "maxbytes"))
        return quota_parse_size(value, &quota->size_max) ||
               eval_error(eval, "ERR MAXBYTES " SIZE_TEXT);
    if (!slice_equal_fold(eval->args[at], "policy")) return eval_syntax_error(eval);
    return quota_parse_policy(value, &quota->policy) ||
           eval_error(eval, "ERR POLICY " POLICY_TEXT ", default");
}

void cmd_kv_budget(struct eval *eval)
{
    uint8_t name = 0;
    if (!databases_read_name(eval, 1, "A database other than 0", &name)) return;
    struct quota quota = applied(eval, name);
    for (uint32_t at = 2; at < eval->count; at += 2) {
        if (!read_setting(eval, at, &quota)) return;
    }
    change(eval, name, quota);
}

void cmd_kv_databases(struct eval *eval)
{
    struct json json = {.out = eval->out,
                        .form = eval->protocol == 3 ? JSON_AS_RESP3 : JSON_AS_RESP2};
    json_map(&json, NULL);
    overview_put_databases(eval->shard, &json);
    json_end(&json);
}

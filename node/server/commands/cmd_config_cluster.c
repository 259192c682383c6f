#include "node/server/commands/cmd_config_cluster.h"

#include <stdio.h>

#include "node/commands/audited.h"
#include "node/commands/barrier.h"
#include "node/commands/command.h"
#include "node/commands/multi/txn.h"
#include "node/config/redis_parameters.h"
#include "node/engine/cluster_options.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/replication/fanout.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/sharding/global/global_options.h"

#define TOO_OLD_TEXT                                                                               \
    "hnsw requires that all members run release 0.5 or later: " CLUSTER_VERSION_ADVICE
#define UNFINALIZED_TEXT                                                                           \
    "data-layout and search-default-dialect require cluster version 9: " CLUSTER_VERSION_ADVICE
#define START_TIMEOUT_MS 2000u
#define STORE_TIMEOUT_MS 5000u

bool cmd_config_reject(struct eval *eval, struct slice name, const char *why)
{
    return eval_errorf(eval, "ERR CONFIG SET failed (possibly related to argument '%.*s') - %s",
                       name.size < 64 ? (int)name.size : 64, (const char *)name.data, why);
}

struct slice cmd_config_name(const struct eval *eval, uint32_t at)
{
    char room[24];
    struct slice value = eval->args[at + 1];
    return redis_parameters_translate(eval->args[at], &value, room);
}

bool cmd_config_reject_value(struct eval *eval, struct slice name,
                             const struct cluster_option *option)
{
    char text[128];
    if (option->kind == CLUSTER_OPTION_MAXMEMORY)
        return cmd_config_reject(eval, name, BUDGET_SIZE_TEXT);
    if (option->kind == CLUSTER_OPTION_POLICY)
        return cmd_config_reject(eval, name, BUDGET_POLICY_TEXT);
    (void)snprintf(text, sizeof text, "argument(s) must be one of the following: %s, %s",
                   option->choices[0], option->choices[1]);
    return cmd_config_reject(eval, name, text);
}

bool cmd_config_catch_up(struct eval *eval)
{
    struct core *core = eval->core;
    if (fanout_may_wait(eval)) {
        /* After a start, only a leader can tell how much of the log is committed. */
        const bool is_starting = core->now_ms < core->started_ms + START_TIMEOUT_MS &&
                                 !leader_in_reach(core);
        eval_defer_local(eval, is_starting || !barrier_login(core, eval->session), WAIT_READ_INDEX);
    }
    if (!eval->is_later) global_options_load(core);
    return !eval->is_later;
}

bool cmd_config_collect(struct eval *eval)
{
    if (!fanout_has_begun(eval) && !cmd_config_catch_up(eval)) return false;
    if (!fanout_may_wait(eval)) return true;
    const struct fanout_reply *others = fanout_call(eval, FANOUT_GET_OPTIONS, slice_text(""));
    if (others == NULL) return false;
    if (others->text.size > 0) {
        struct reader list = reader_of(buf_slice(&others->text));
        global_options_merge(eval->core, &list);
    }
    fanout_end(eval);
    return true;
}

/* ---- committed options ----------------------------------------------------------------------- */

/* Returns why the committed option @name cannot be sent to the leader, or NULL. */
static const char *forward_error(const struct eval *eval, struct slice name)
{
    const uint8_t level = cluster_options_row(cluster_options_find(name))->level;
    const struct peer *leader = leader_peer(eval->core);
    if (txn_is_open(eval->session) || session_is_proxy(eval->session))
        return "a replicated option cannot change inside a transaction";
    if (leader == NULL || leader->level >= level) return NULL;
    if (level == WIRE_LEVEL_FINALIZE) return UNFINALIZED_TEXT;
    return level == WIRE_LEVEL_LARGE ? BUDGET_TOO_OLD_TEXT : TOO_OLD_TEXT;
}

bool cmd_config_check_committed(struct eval *eval, struct slice name, struct slice value)
{
    const uint32_t at = cluster_options_find(name);
    struct cluster_committed values = cluster_options_applied(eval->shard);
    if (!cluster_options_parse(at, value, &values))
        return cmd_config_reject_value(eval, name, cluster_options_row(at));
    /* An older leader would only report a syntax error. */
    const struct peer *leader = leader_peer(eval->core);
    if (budget_is_lrm(values.budget.policy) && leader != NULL &&
        leader->level < budget_level(values.budget))
        return cmd_config_reject(eval, name, BUDGET_LRM_TEXT);
    const char *error = forward_error(eval, name);
    return error == NULL || cluster_options_level(eval->shard, &values) == 0 ||
           cmd_config_reject(eval, name, error);
}

static bool has_committed(const struct eval *eval)
{
    for (uint32_t at = 2; at < eval->count; at += 2) {
        if (cluster_options_is_committed(eval->args[at])) return true;
    }
    return false;
}

/* Continues on the leader, or replies if there is nothing to commit. */
static void forward_committed(struct eval *eval)
{
    struct slice args[2 + 2 * CLUSTER_OPTIONS_COUNT] = {slice_text(CONFIG_CHANGE),
                                                        slice_text("SET")};
    uint32_t count = 2;
    for (uint32_t at = 2; at < eval->count && count < sizeof args / sizeof args[0]; at += 2) {
        if (!cluster_options_is_committed(eval->args[at])) continue;
        /* The leader may have changed while the command waited. */
        if (!cmd_config_check_committed(eval, eval->args[at], eval->args[at + 1])) return;
        if (forward_error(eval, eval->args[at]) != NULL) continue;
        args[count++] = eval->args[at];
        args[count++] = eval->args[at + 1];
    }
    if (count == 2) {
        eval_ok(eval);
        return;
    }
    /* The audit record of the internal command lacks the other options. */
    if (count < eval->count)
        audited_note(eval->core, eval->session, eval->args, eval->count, slice_text(""));
    resp_put_command(&eval->core->successor, args, count);
    barrier_add(eval->session, &eval->core->successor);
}

void cmd_config_change(struct eval *eval)
{
    struct cluster_committed values = cluster_options_applied(eval->shard);
    bool is_valid = eval->count % 2 == 0 && slice_equal_fold(eval->args[1], "set");
    for (uint32_t at = 2; is_valid && at < eval->count; at += 2) {
        is_valid = cluster_options_is_committed(eval->args[at]) &&
                   cluster_options_parse(cluster_options_find(eval->args[at]), eval->args[at + 1],
                                         &values);
    }
    if (!is_valid) {
        eval_syntax_error(eval);
        return;
    }
    const uint8_t level = cluster_options_level(eval->shard, &values);
    if (level != 0) {
        const char *error = level == WIRE_LEVEL_LARGE             ? "ERR " BUDGET_TOO_OLD_TEXT
                            : level == WIRE_LEVEL_CHUNKS          ? "ERR " TOO_OLD_TEXT
                            : budget_is_lrm(values.budget.policy) ? "ERR " BUDGET_LRM_TEXT
                                                                  : "ERR " UNFINALIZED_TEXT;
        if (!eval_requires_level(eval, level, error)) return;
        cluster_options_commit(eval, &values);
        eviction_note_change(eval->shard);
    }
    eval_ok(eval);
}

/* ---- shared options -------------------------------------------------------------------------- */

/* True once the log has the command's values, or later ones. head.acks.index is the highest of their versions. */
static bool is_stored(const struct eval *eval)
{
    for (uint32_t i = 2; i < eval->count; i += 2) {
        const uint32_t at = cluster_options_find(cmd_config_name(eval, i));
        if (at < CLUSTER_OPTIONS_COUNT && (eval->core->options->unstored >> at & 1) != 0 &&
            cluster_options_stored(eval->shard, at).version < eval->session->head.acks.index)
            return false;
    }
    return true;
}

static void begin_wait(const struct core *core, struct head_acks *wait)
{
    const struct cluster_options *options = core->options;
    wait->until_ms = core->now_ms + STORE_TIMEOUT_MS;
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if ((options->unstored >> at & 1) != 0 && options->values[at].version > wait->index)
            wait->index = options->values[at].version;
    }
}

bool cmd_config_is_replicating(const struct eval *eval)
{
    return eval->session->head.acks.until_ms != 0;
}

static void encode_parameters(const struct eval *eval, struct buf *body)
{
    for (uint32_t at = 2; at < eval->count; at += 2) {
        const struct slice name = eval->args[at], value = eval->args[at + 1];
        const bool is_hidden = redis_parameters_is_secret(name) && value.size > 0;
        if (redis_parameters_has(name))
            cluster_options_encode_parameter(name, is_hidden ? slice_text(CONFIG_HIDDEN) : value,
                                             body);
    }
}

void cmd_config_replicate(struct eval *eval)
{
    struct core *core = eval->core;
    struct head_acks *wait = &eval->session->head.acks;
    struct buf body = {0};
    if (!fanout_has_begun(eval)) {
        global_options_encode(core, has_committed(eval), &body);
        encode_parameters(eval, &body);
        if (fanout_may_wait(eval)) begin_wait(core, wait);
    }
    /* A node that does not reply gets the values from the log. */
    const bool is_sent = fanout_call(eval, FANOUT_OPTIONS, buf_slice(&body)) != NULL;
    buf_close(&body);
    if (!is_sent) return;

    if (fanout_may_wait(eval) && !is_stored(eval)) {
        eval_defer_local(eval, core->now_ms < wait->until_ms && global_options_can_store(core),
                         WAIT_COMMIT);
        if (eval->is_later) return;
        logger_write(core, CONFIG_INFO, "options_changed",
                     "the change is in force, but no leader has stored it yet: until one does, it "
                     "is lost if all nodes stop");
    }
    forward_committed(eval);
}

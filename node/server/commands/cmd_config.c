/* cmd_config.c - CONFIG: the options of this node and what else bounds its clients. */
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "node/acl/users.h"
#include "node/commands/multi/txn.h"
#include "node/config/config.h"
#include "node/config/redis_parameters.h"
#include "node/engine/cluster_options.h"
#include "node/engine/eval.h"
#include "node/metrics/shard_reports.h"
#include "node/monitoring/stalls.h"
#include "node/runtime/context.h"
#include "node/runtime/glob.h"
#include "node/runtime/logger.h"
#include "node/server/commands/cmd_acl.h"
#include "node/server/commands/cmd_config_cluster.h"
#include "node/session/sessions.h"
#include "node/sharding/global/global.h"
#include "node/sharding/global/global_options.h"
#include "node/sharding/global/option_overrides.h"
#include "storage/base/check.h"
#include "storage/base/input.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/store_space.h"

#define VALUE_SIZE 32u
#define PAIRS_MAX 512u /* More than there are parameters. */

/* What is no option but bounds clients: shown beside the options, so that errors are no surprise. */
static const struct {
    const char *name;
    uint64_t value;
} limits[] = {{"limit-arguments", COMMAND_ARGS_MAX},
              {"limit-channel-bytes", PUBSUB_CHANNEL_SIZE_MAX},
              {"limit-changes", COMMAND_EFFECTS_MAX},
              {"limit-changes-bytes", COMMAND_SIZE_MAX},
              {"limit-command-bytes", REQUEST_SIZE_MAX},
              {"limit-key-bytes", KEY_SIZE_MAX},
              {"limit-message-bytes", VALUE_SIZE_MAX},
              {"limit-pattern-bytes", PATTERN_SIZE_MAX},
              {"limit-pipeline", SESSION_PIPELINE_MAX},
              {"limit-subscriptions", PUBSUB_SIZE_MAX / PUBSUB_SUBSCRIPTION_SIZE},
              {"limit-transaction-bytes", TXN_SIZE_MAX},
              {"limit-transaction-commands", TXN_COMMANDS_MAX},
              {"limit-transaction-words", TXN_ARGS_MAX},
              {"limit-value-bytes", VALUE_SIZE_MAX},
              {"limit-watched-keys", TXN_WATCHES_MAX}};
#define LIMITS ((uint32_t)(sizeof limits / sizeof limits[0]))

/* ---- GET ---------------------------------------------------------------------------------------------------- */

static bool is_wanted(const struct eval *eval, const char *name)
{
    for (uint32_t i = 2; i < eval->count; i++) {
        if (glob_match_fold(eval->args[i], name)) return true;
    }
    return false;
}

static uint32_t get_text(const struct eval *eval, struct buf *pairs, const char *name,
                         struct slice value)
{
    if (!is_wanted(eval, name)) return 0;
    resp_put_text(pairs, name);
    resp_put_bulk(pairs, value);
    return 1;
}

static uint32_t get_number(const struct eval *eval, struct buf *pairs, const char *name,
                           uint64_t value)
{
    char text[VALUE_SIZE];
    (void)snprintf(text, sizeof text, "%" PRIu64, value);
    return get_text(eval, pairs, name, slice_text(text));
}

static uint32_t get_parameters(const struct eval *eval, struct buf *pairs)
{
    const struct core *core = eval->core;
    struct buf names = {0};
    uint32_t count = 0;
    redis_parameters_list(&core->options->reported, &names);
    for (uint64_t at = 0; at < names.size; at += strlen((const char *)names.data + at) + 1) {
        const char *name = (const char *)names.data + at;
        struct buf value = {0};
        if (!is_wanted(eval, name)) continue;
        if (strcmp(name, "cluster-enabled") == 0 && eval->session->mode == CLIENT_MODE_CLUSTER) {
            buf_text(&value, "yes");
        } else {
            redis_parameters_get(core->config, &core->options->reported, slice_text(name), &value);
        }
        count += get_text(eval, pairs, name, buf_slice(&value));
        buf_close(&value);
    }
    buf_close(&names);
    return count;
}

static void get_option(const struct core *core, const char *name, struct buf *value)
{
    config_get(core->config, name, value);
    if (value->size > 0 || strcmp(name, "requirepass") != 0 || core->users->is_single) return;
    /* In a cluster, CONFIG SET requirepass changes the replicated user. */
    const struct user *user = users_find_replicated(core->users, slice_text(USER_DEFAULT));
    if (user != NULL && user->password_count > 0) buf_text(value, CONFIG_HIDDEN);
}

static bool wants_cluster_option(const struct eval *eval)
{
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if (is_wanted(eval, cluster_options_row(at)->name)) return true;
    }
    return false;
}

void cmd_config_get(struct eval *eval)
{
    const struct core *core = eval->core;
    struct buf pairs = {0};
    uint64_t count = 0;
    for (uint32_t i = 2; i < eval->count; i++) {
        if (!eval_pattern_fits(eval, eval->args[i])) return;
    }
    if (!eval_names_fit(eval, 2)) return;
    if (wants_cluster_option(eval) && !cmd_config_catch_up(eval)) return;

    count += get_parameters(eval, &pairs);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        struct buf value = {0};
        if (cluster_options_row(at)->node_option != NULL) continue;
        cluster_options_get(eval->shard, eval->selected, at, &value);
        count += get_text(eval, &pairs, cluster_options_row(at)->name, buf_slice(&value));
        buf_close(&value);
    }
    count += get_number(eval, &pairs, "maxclients", sessions_max(core));
    count += get_number(eval, &pairs, "timeout", core->config->idle_timeout_ms / 1000);
    count += get_text(eval, &pairs, CONFIG_PREZERO_ALIAS,
                      slice_text(core->config->prezero ? "yes" : "no"));
    for (uint32_t i = 0; i < LIMITS; i++) {
        count += get_number(eval, &pairs, limits[i].name, limits[i].value);
    }
    for (uint32_t i = 0; config_option(i) != NULL; i++) {
        struct buf value = {0};
        if (cluster_options_is_committed(slice_text(config_option(i)->name))) continue;
        get_option(core, config_option(i)->name, &value);
        count += get_text(eval, &pairs, config_option(i)->name, buf_slice(&value));
        buf_close(&value);
    }
    resp_put_map(eval->out, count, eval->protocol);
    buf_append(eval->out, pairs.data, pairs.size);
    buf_close(&pairs);
}

/* ---- SET ---------------------------------------------------------------------------------------------------- */

/* What CONFIG SET was asked for, until all of it is known to be right. */
struct settings {
    struct config config;
    bool is_set[CONFIG_OPTIONS_MAX];
    struct buf values; /* redis_parameters.h */
    bool has_parameters;
    struct user *user; /* The user default with `password`; NULL: requirepass is not set. */
    struct slice password;
    uint32_t shared_mask;
    struct cluster_value shared[CLUSTER_OPTIONS_COUNT];
};

/* 300s or 5m, which is the same under both names; a plain number is not. */
static bool is_time(struct slice value)
{
    int64_t number = 0;
    uint64_t ms = 0;
    return !slice_int64(value, &number) && input_ms(value, &ms) == NULL;
}

/* What is no option of ours, or none that changes. */
static void refuse_fixed(struct eval *eval, struct slice name, bool is_limit)
{
    cmd_config_reject(
        eval, name,
        is_limit ? "can't set immutable config: it is the same on every node"
                 : "can't set immutable config: set it in the options of the node, which are "
                   "read when it starts");
}

/* True: it is a limit, and was dealt with; an error sets *@ok to false. */
static bool is_constant(struct eval *eval, struct slice name, struct slice value, bool *ok)
{
    for (uint32_t i = 0; i < LIMITS; i++) {
        if (!slice_equal_fold(name, limits[i].name)) continue;
        int64_t number = 0;
        *ok = slice_int64(value, &number) && (uint64_t)number == limits[i].value;
        if (!*ok) refuse_fixed(eval, name, true);
        return true;
    }
    return false;
}

/* Returns whether @value equals what CONFIG GET reports. The placeholder for a secret never matches. */
static bool is_as_it_is(const struct eval *eval, uint32_t at, struct slice value)
{
    struct buf now = {0};
    config_get(eval->core->config, config_option(at)->name, &now);
    const bool is_same = slice_equal(value, buf_slice(&now));
    buf_close(&now);
    return is_same && !slice_equal(value, slice_text(CONFIG_HIDDEN));
}

static bool set_option(struct eval *eval, struct slice name, struct slice value,
                       struct settings *settings)
{
    char text[CONFIG_MESSAGE_SIZE];
    const uint32_t at = config_find(name);
    CHECK(at < CONFIG_OPTIONS_MAX);
    if (!config_option(at)->is_live) {
        if (is_as_it_is(eval, at, value)) return true; /* Tools send all that they have read. */
        /* As in Redis, this has no effect without TLS. */
        if (strcmp(config_option(at)->name, "tls-auth-clients") == 0 &&
            eval->core->config->tls_cert_file[0] == 0) {
            struct config *config = &settings->config;
            const enum err err = config_set_slice(config, name, value, text);
            config->tls_auth_clients = eval->core->config->tls_auth_clients;
            return err == OK || cmd_config_reject(eval, name, text);
        }
        refuse_fixed(eval, name, false);
        return false;
    }
    if (settings->is_set[at]) {
        cmd_config_reject(eval, name, "duplicate parameter");
        return false;
    }
    settings->is_set[at] = true;
    if (config_change(&settings->config, at, value, text) != OK) {
        const bool is_events = slice_equal(slice_text(config_option(at)->name),
                                           slice_text("notify-keyspace-events"));
        cmd_config_reject(
            eval, name, is_events ? "Invalid event class character. Use 'Ag$lshzxeKEtmdn'." : text);
        return false;
    }
    return true;
}

/* Sets the node option that @option overrides, whose name and unit may differ from those in Redis. */
static bool set_overridden(struct eval *eval, const struct cluster_option *option,
                           struct slice name, struct slice value, struct settings *settings)
{
    char text[VALUE_SIZE];
    int64_t number = 0;
    if (option->unit == 0) return set_option(eval, name, value, settings);
    if (option->unit != 1000 || !is_time(value)) {
        if (!slice_int64(value, &number) || number < 0 || number > INT32_MAX)
            return cmd_config_reject(eval, name, "argument must be a number that is not negative");
        (void)snprintf(text, sizeof text, "%" PRIu64, (uint64_t)number * option->unit);
        value = slice_text(text);
    }
    return set_option(eval, slice_text(option->node_option), value, settings);
}

static bool set_shared(struct eval *eval, struct slice name, struct slice value,
                       struct settings *settings)
{
    const uint32_t at = cluster_options_find(name);
    const struct cluster_option *option = cluster_options_row(at);
    struct cluster_value *shared = &settings->shared[at];
    settings->shared_mask |= 1u << at;
    if (slice_equal_fold(value, CLUSTER_OPTIONS_DEFAULT)) {
        *shared = (struct cluster_value){.text = CLUSTER_OPTIONS_DEFAULT};
        return true;
    }
    if (option->node_option != NULL) {
        if (!set_overridden(eval, option, name, value, settings)) return false;
        *shared = cluster_options_read(&settings->config, at);
        return true;
    }
    const int choice = cluster_options_choice(option, value);
    if (choice < 0) return cmd_config_reject_value(eval, name, option);
    (void)snprintf(shared->text, sizeof shared->text, "%s", option->choices[choice]);
    return true;
}

static bool set_parameter(struct eval *eval, struct slice name, struct slice value,
                          struct settings *settings)
{
    char text[CONFIG_MESSAGE_SIZE];
    settings->has_parameters = true;
    return redis_parameters_set(&settings->config, &settings->values, name, value, text) == OK ||
           cmd_config_reject(eval, name, text);
}

static bool is_requirepass(struct slice name)
{
    return config_find(name) == config_find(slice_text("requirepass"));
}

/* A tool that writes back what it has read must not make the placeholder the password. */
static bool is_password(struct eval *eval, struct slice name, struct slice value)
{
    return !slice_equal(value, slice_text(CONFIG_HIDDEN)) ||
           cmd_config_reject(eval, name, "that is the placeholder of CONFIG GET, not a password");
}

static bool set_password(struct eval *eval, struct slice name, struct slice value,
                         struct settings *settings)
{
    struct buf now = {0};
    if (!is_password(eval, name, value)) return false;
    get_option(eval->core, "requirepass", &now);
    const bool is_same = value.size == 0 && now.size == 0;
    buf_close(&now);
    if (is_same && eval->count > 4) return true;
    if (!eval->core->users->is_single)
        return cmd_config_reject(eval, name, "in a cluster, set it in a command of its own");
    if (settings->user != NULL) return cmd_config_reject(eval, name, "duplicate parameter");

    settings->user = cmd_acl_prepare_requirepass(eval, value);
    settings->password = value;
    return settings->user != NULL;
}

/* One pair; false: an error was replied, or the command will be retried. */
static bool set_one(struct eval *eval, struct slice name, struct slice value,
                    struct settings *settings)
{
    char room[24];
    bool ok = true;
    name = redis_parameters_translate(name, &value, room);
    if (is_requirepass(name)) return set_password(eval, name, value, settings);
    if (cluster_options_is_committed(name)) return cmd_config_check_committed(eval, name, value);
    if (cluster_options_find(name) < CLUSTER_OPTIONS_COUNT)
        return set_shared(eval, name, value, settings);
    if (is_constant(eval, name, value, &ok)) return ok;
    if (config_option(config_find(name)) != NULL) return set_option(eval, name, value, settings);
    if (redis_parameters_has(name)) return set_parameter(eval, name, value, settings);
    const char *here = config_foreign(name, false);
    if (here == NULL) here = config_foreign(name, true);
    return eval_errorf(eval,
                       "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'%s%s%s",
                       name.size < 64 ? (int)name.size : 64, (const char *)name.data,
                       here != NULL ? " (" : "", here != NULL ? here : "", here != NULL ? ")" : "");
}

/* Whether the machine lets us have so many connections; false: an error was replied. */
static bool has_room(struct eval *eval, const struct config *config)
{
    char text[160];
    const struct core *core = eval->core;
    if (config->max_connections <= core->sessions->connection_room) return true;
    if (config->max_connections <= core->config->max_connections) return true;
    (void)snprintf(text, sizeof text, "the open file limit allows %" PRIu64 " connections",
                   core->sessions->connection_room);
    cmd_config_reject(eval, slice_text("max-connections"), text);
    return false;
}

void cmd_config_resetstat(struct eval *eval)
{
    global_options_reset_stats(eval->core);
    global_reset_stats(eval->core);
    eval_ok(eval);
}

static void log_names(const struct eval *eval)
{
    struct buf names = {0};
    for (uint32_t i = 2; i < eval->count; i += 2) {
        const bool is_ignored = redis_parameters_is_ignored(eval->core->config, eval->args[i]);
        buf_printf(&names, "%s%.*s%s", i > 2 ? ", " : "", (int)eval->args[i].size,
                   (const char *)eval->args[i].data, is_ignored ? " (no effect)" : "");
    }
    logger_write(eval->core, CONFIG_INFO, "options_changed", "options changed by a client: %.*s",
                 (int)names.size, (const char *)names.data);
    buf_close(&names);
}

/* False: an option is named twice (an error was replied). */
static bool are_different(struct eval *eval)
{
    for (uint32_t i = 4; i < eval->count; i += 2) {
        const struct slice name = eval->args[i];
        for (uint32_t j = 2; j < i && name.size < 64; j += 2) {
            if (eval->args[j].size != name.size ||
                strncasecmp((const char *)eval->args[j].data, (const char *)name.data, name.size) !=
                    0)
                continue;
            cmd_config_reject(eval, name, "duplicate parameter");
            return false;
        }
    }
    return true;
}

/* False: the pairs ask for persistence that the host cannot give (an error was replied). */
static bool keeps_data(struct eval *eval, const struct settings *settings)
{
    char text[ERR_MESSAGE_SIZE];
    const struct net *net = eval->core->net;
    if (!redis_parameters_is_temporary(&eval->core->options->reported) ||
        redis_parameters_is_temporary(&settings->values))
        return true;
    return net->save(net->context, text) || cmd_config_reject(eval, eval->args[2], text);
}

/* Applies all of the pairs on this node, or none. False: an error was replied. */
static bool set_here(struct eval *eval, struct settings *settings)
{
    struct core *core = eval->core;
    char text[CONFIG_MESSAGE_SIZE];
    if (!are_different(eval)) return false;
    for (uint32_t i = 2; i < eval->count; i += 2) {
        if (!set_one(eval, eval->args[i], eval->args[i + 1], settings)) return false;
    }
    if (!has_room(eval, &settings->config)) return false;
    if (config_related(&settings->config, text) != OK)
        return cmd_config_reject(eval, eval->args[2], text);
    if (!keeps_data(eval, settings)) return false;

    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if ((settings->shared_mask >> at & 1) == 0) continue;
        global_options_set(core, at, settings->shared[at].text);
        cluster_options_override(core->options, at, &settings->config);
    }
    for (uint32_t at = 0; at < CONFIG_OPTIONS_MAX; at++)
        if (settings->is_set[at]) option_overrides_note(core, at);
    for (uint32_t i = 2; i < eval->count; i += 2) {
        if (redis_parameters_has(eval->args[i]))
            global_options_commit_parameter(core, &settings->config, eval->args[i],
                                            eval->args[i + 1]);
    }
    core->options->reported.size = 0;
    buf_append(&core->options->reported, settings->values.data, settings->values.size);
    global_options_apply(core, &settings->config);
    if (settings->user != NULL) cmd_acl_put_requirepass(eval, settings->user, settings->password);
    settings->user = NULL;
    log_names(eval);
    return true;
}

static bool sets_cluster_option(const struct eval *eval)
{
    for (uint32_t i = 2; i < eval->count; i += 2) {
        if (cluster_options_find(cmd_config_name(eval, i)) < CLUSTER_OPTIONS_COUNT) return true;
    }
    return false;
}

void cmd_config_set(struct eval *eval)
{
    if (cmd_config_is_replicating(eval)) {
        cmd_config_replicate(eval);
        return;
    }
    if (eval->count % 2 != 0) {
        eval_error(eval, "ERR wrong number of arguments for 'config|set' command");
        return;
    }
    if (eval->count > 2 + 2 * PAIRS_MAX) {
        cmd_config_reject(eval, eval->args[2], "too many parameters");
        return;
    }
    if (eval->count == 4 && is_requirepass(eval->args[2]) && !eval->core->users->is_single) {
        if (is_password(eval, eval->args[2], eval->args[3]))
            cmd_acl_set_requirepass(eval, eval->args[3]);
        return;
    }
    /* A new version must exceed the existing ones, whatever the clocks show. */
    const bool is_for_cluster = sets_cluster_option(eval);
    if (is_for_cluster && !cmd_config_collect(eval)) return;

    struct settings *settings = mem_zero(sizeof *settings);
    settings->config = *eval->core->config;
    const struct buf *values = &eval->core->options->reported;
    buf_append(&settings->values, values->data, values->size);
    const bool is_set = set_here(eval, settings);
    const bool is_for_peers = settings->has_parameters && !eval->core->config->is_redis_server;
    buf_close(&settings->values);
    user_destroy(settings->user);
    mem_free(settings);
    if (is_set && (is_for_cluster || is_for_peers)) {
        cmd_config_replicate(eval);
    } else if (is_set) {
        eval_ok(eval);
    }
}

/* ---- FT.CONFIG ---------------------------------------------------------------------------------------------- */

void cmd_ft_config_get(struct eval *eval)
{
    const bool is_known = slice_equal_fold(eval->args[2], CLUSTER_OPTIONS_DIALECT_ALIAS) ||
                          slice_equal_fold(eval->args[2], "*");
    if (is_known && !cmd_config_catch_up(eval)) return;
    if (eval->protocol == 2) {
        resp_put_array(eval->out, is_known);
        if (is_known) resp_put_array(eval->out, 2);
    } else {
        resp_put_map(eval->out, is_known, eval->protocol);
    }
    if (!is_known) return;
    resp_put_simple(eval->out, CLUSTER_OPTIONS_DIALECT_ALIAS);
    resp_put_text(eval->out, cluster_options_dialect(eval->shard) == 2 ? "2" : "1");
}

void cmd_ft_config_set(struct eval *eval)
{
    if (slice_equal_fold(eval->args[2], CLUSTER_OPTIONS_DIALECT_ALIAS)) {
        cmd_config_set(eval);
    } else {
        eval_error(eval, "ERR Invalid option: FT.CONFIG has only DEFAULT_DIALECT. For TIMEOUT, use "
                         "CONFIG SET search-timeout");
    }
}

#include "client/kvctl/ctl_database.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_problems.h"
#include "client/kvctl/ctl_rules.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_util.h"
#include "node/engine/memory/budget_reach.h"

static void put_list_json(const struct ctl *ctl, const struct kv_reply *reply, const json_t *list)
{
    static const char *const numbers[] = {"db", "keys", "bytes", "max_bytes"};
    const struct kv_reply *databases = ctl_field(reply, "databases");
    ctl_json_begin();
    ctl_json_list_begin("databases");
    for (size_t i = 0; i < databases->count; i++) {
        ctl_json_begin();
        for (size_t at = 0; at < sizeof numbers / sizeof numbers[0]; at++)
            ctl_json_uint(numbers[at], ctl_field_number(&databases->items[i], numbers[at]));
        ctl_json_text("policy", ctl_field_text(&databases->items[i], "policy"));
        ctl_json_end();
    }
    ctl_json_end();
    ctl_json_uint("maxmemory", ctl_field_number(reply, "maxmemory"));
    if (json_array_size(json_object_get(list, "rules")) > 0) ctl_rules_put(ctl, list);
    ctl_json_end_line();
}

static void put_list_text(const struct kv_reply *reply, bool colour)
{
    static const char *const names[] = {"DB", "KEYS", "SIZE", "BUDGET", "POLICY"};
    static struct ctl_table table;
    char text[CTL_SIZE_TEXT];
    const struct kv_reply *databases = ctl_field(reply, "databases");
    const uint64_t maxmemory = ctl_field_number(reply, "maxmemory");
    table.right = 0xF;
    ctl_table_head(&table, names, sizeof names / sizeof names[0]);
    for (size_t i = 0; i < databases->count; i++) {
        const struct kv_reply *database = &databases->items[i];
        const uint64_t budget = ctl_field_number(database, "max_bytes");
        ctl_table_row(&table);
        ctl_table_cell(&table, 0, CTL_PLAIN, "%" PRIu64, ctl_field_number(database, "db"));
        ctl_table_cell(&table, 1, CTL_PLAIN, "%" PRIu64, ctl_field_number(database, "keys"));
        ctl_table_cell(&table, 2, CTL_PLAIN, "%s",
                       ctl_size_text(ctl_field_number(database, "bytes"), text));
        ctl_table_cell(&table, 3, CTL_PLAIN, "%s",
                       budget != 0 ? ctl_size_text(budget, text) : "none");
        ctl_table_cell(&table, 4, CTL_PLAIN, "%s", ctl_field_text(database, "policy"));
    }
    ctl_table_print(&table, colour);
    if (maxmemory != 0)
        (void)printf("maxmemory: %s for all databases\n", ctl_size_text(maxmemory, text));
}

enum ctl_exit ctl_database_list(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_reply *reply = NULL;
    json_t *list = NULL;
    (void)args;
    /* The user may lack the permission for the rules. A cluster that does not answer is not waited for twice. */
    enum kv_err err = ctl_shard_fetch(ctl, &list);
    if (err == KV_OK || err == KV_ERR_FAILED)
        err = ctl_query(ctl->kv, "KV.DATABASES", NULL, &reply);
    if (err == KV_OK && ctl->json) {
        put_list_json(ctl, reply, list);
    } else if (err == KV_OK) {
        put_list_text(reply, ctl->colour);
        ctl_rules_put(ctl, list);
    }
    json_decref(list);
    return err == KV_OK ? CTL_DONE : ctl_failed(ctl, err);
}

/* Applies the arguments of "database set" to @budget. Returns why they are invalid, or NULL. */
static const char *read_settings(const struct ctl_args *args, struct budget *budget)
{
    const struct kv_bytes size = args->options[CTL_MAX_BYTES];
    const struct kv_bytes policy = args->options[CTL_POLICY];
    int64_t number = 0;
    if (!ctl_number(args->words[0], 0, SPACE_DATABASES - 1, &number))
        return "DB must be a number from 0 to 15";
    if (size.data == NULL && policy.data == NULL)
        return "database set needs --max-bytes, --policy or both";
    if (size.data != NULL && !budget_parse_size(slice_of(size.data, size.size), &budget->size_max))
        return "--max-bytes takes a size such as 512mb, or 0 for no budget";
    if (policy.data != NULL &&
        !budget_parse_policy(slice_of(policy.data, policy.size), &budget->policy))
        return "--policy takes noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, "
               "volatile-lfu, volatile-random, volatile-ttl, allkeys-lrm, volatile-lrm or default";
    return NULL;
}

static enum kv_err apply(struct ctl *ctl, const struct kv_bytes *words, size_t count)
{
    /* Each node answers INFO and CONFIG GET from its own copy of the settings. */
    struct ctl_sync sync;
    const struct kv_reply *reply = NULL;
    ctl_sync_open(ctl, &sync);
    const enum kv_err err = kv_command(ctl->kv, KV_WRITE, words, count, &reply);
    if (err == KV_OK) ctl_sync_wait(ctl, &sync);
    ctl_sync_close(&sync);
    return err;
}

static void put_set(const struct ctl *ctl, const json_t *problems, bool is_dry_run)
{
    if (!ctl->json) {
        (void)puts(is_dry_run ? "dry run: nothing was changed" : "OK");
        return;
    }
    ctl_json_begin();
    ctl_json_bool("ok", true);
    ctl_json_bool("dry_run", is_dry_run);
    ctl_problems_put_json(problems);
    ctl_json_end_line();
}

static void add_problem(json_t *problems, const char *severity, const char *message)
{
    /* This fails only without memory. */
    (void)json_array_append_new(problems, json_pack("{ssssss}", "severity", severity, "code",
                                                    "budget", "message", message));
}

/* True if the settings in @args may evict keys, by the @reply to KV.DATABASES. That does not say which keys expire, or
 * how they are spread over the shards. */
static bool may_evict(const struct ctl_args *args, const struct kv_reply *reply)
{
    const struct kv_reply *databases = ctl_field(reply, "databases");
    const struct kv_reply *database = NULL;
    uint64_t total_size = 0;
    int64_t number = 0;
    (void)ctl_number(args->words[0], 0, SPACE_DATABASES - 1, &number); /* It is valid. */
    for (size_t i = 0; i < ctl_count_of(databases, SPACE_DATABASES); i++) {
        total_size += ctl_field_number(&databases->items[i], "bytes");
        if (ctl_field_number(&databases->items[i], "db") == (uint64_t)number)
            database = &databases->items[i];
    }
    if (database == NULL || ctl_field_number(database, "keys") == 0) return false;

    struct budget before = {.size_max = ctl_field_number(database, "max_bytes")};
    if (!budget_parse_policy(slice_text(ctl_field_text(database, "policy")), &before.policy))
        return true;
    struct budget after = before;
    (void)read_settings(args, &after); /* They are valid. */
    if (after.policy == BUDGET_NOEVICTION) return false;

    const uint64_t maxmemory = ctl_field_number(reply, "maxmemory");
    const bool exceeds = after.size_max != 0 &&
                         ctl_field_number(database, "bytes") > after.size_max;
    if (budget_reach_of(after.policy) > budget_reach_of(before.policy))
        return exceeds || (maxmemory != 0 && total_size > maxmemory);
    return exceeds && budget_is_lower(after.size_max, before.size_max);
}

/* True if the command has failed because the user may not run it, or the leader is too old. */
static bool is_unavailable(const struct ctl *ctl, enum kv_err err)
{
    const char *message = kv_message(ctl->kv);
    return err == KV_ERR_FAILED &&
           (strncmp(message, "NOPERM", 6) == 0 || strncmp(message, "ERR", 3) == 0);
}

/* Adds the problems of the plan in @words to @problems. Leaders up to release 0.5 do not say whether keys are lost, and
 * not every user may run KV.SHARD, so kvctl then estimates that. */
static enum kv_err check(struct ctl *ctl, const struct ctl_args *args, const struct kv_bytes *words,
                         size_t count, json_t *problems)
{
    const struct kv_reply *reply = NULL;
    char code[CTL_CODE_SIZE];
    enum kv_err err = kv_command(ctl->kv, KV_READ, words, count, &reply);
    if (ctl_problems_need_confirmation(ctl, err)) {
        add_problem(problems, "harmful", ctl_parse_rejection(kv_message(ctl->kv), code));
        return KV_OK;
    }
    if (err != KV_OK && (ctl_is_given(args, CTL_DRY_RUN) || !is_unavailable(ctl, err))) return err;

    json_t *plan = err == KV_OK ? ctl_shard_parse(reply) : NULL;
    const bool is_judged = json_object_get(plan, "evicts") != NULL;
    (void)json_array_extend(problems, json_object_get(plan, "problems")); /* There may be none. */
    json_decref(plan);
    if (is_judged) return KV_OK;

    err = ctl_query(ctl->kv, "KV.DATABASES", NULL, &reply);
    if (err == KV_OK && may_evict(args, reply))
        add_problem(problems, "harmful",
                    "the data exceeds the budget or maxmemory, so these settings can evict keys");
    if (!is_unavailable(ctl, err)) return err;
    add_problem(problems, "warning",
                "it is unknown whether these settings evict keys: the check needs KV.SHARD PLAN or "
                "KV.DATABASES");
    return KV_OK;
}

enum ctl_exit ctl_database_set(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_bytes size = args->options[CTL_MAX_BYTES];
    const struct kv_bytes policy = args->options[CTL_POLICY];
    const bool is_dry_run = ctl_is_given(args, CTL_DRY_RUN);
    const char *error = read_settings(args, &(struct budget){0});
    if (error != NULL) return ctl_complain(ctl, CTL_USAGE, "usage", "%s", error);
    struct kv_bytes words[8] = {kv_text("KV.SHARD"), kv_text("PLAN"), kv_text("BUDGET"),
                                args->words[0]};
    size_t count = 4;
    if (size.data != NULL) {
        words[count++] = kv_text("MAXBYTES");
        words[count++] = size;
    }
    if (policy.data != NULL) {
        words[count++] = kv_text("POLICY");
        words[count++] = policy;
    }

    json_t *problems = json_array();
    enum ctl_exit exit = CTL_DONE;
    enum kv_err err = check(ctl, args, words, count, problems);
    if (is_dry_run && err == KV_ERR_FAILED && strncmp(kv_message(ctl->kv), "ERR syntax", 10) == 0) {
        exit = ctl_complain(ctl, CTL_REFUSED, "too_old",
                            "the leader's version cannot check these settings: upgrade it");
    } else if (err != KV_OK) {
        exit = ctl_failed(ctl, err);
    } else if (!is_dry_run && ctl_problems_are_harmful(problems)) {
        exit = ctl_problems_confirm(ctl, ctl_is_given(args, CTL_YES), problems);
    }

    if (exit == CTL_DONE) {
        ctl_problems_warn(ctl, problems);
        words[2] = kv_text("KV.BUDGET");
        if (!is_dry_run) err = apply(ctl, words + 2, count - 2);
        if (err != KV_OK) exit = ctl_failed(ctl, err);
    }
    if (exit == CTL_DONE) put_set(ctl, problems, is_dry_run);
    json_decref(problems);
    return exit;
}

#include "client/kvctl/ctl_shard.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <strings.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_rules.h"
#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_util.h"
#include "node/metadata/map/shard_loss.h"

#define POLL_MS 100

/* ---- KV.SHARD LIST --------------------------------------------------------------------------- */

json_t *ctl_shard_parse(const struct kv_reply *reply)
{
    json_t *value = reply->type == KV_STRING ? json_loadb(reply->data, reply->size, 0, NULL) : NULL;
    if (json_is_object(value)) return value;
    json_decref(value);
    return NULL;
}

enum kv_err ctl_shard_fetch(const struct ctl *ctl, json_t **list)
{
    const struct kv_reply *reply = NULL;
    const enum kv_err err = ctl_query(ctl->kv, "KV.SHARD", "LIST", &reply);
    *list = err == KV_OK ? ctl_shard_parse(reply) : NULL;
    return err;
}

uint64_t ctl_shard_number(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static const char *text_of(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

const char *ctl_shard_text(const json_t *object, const char *name)
{
    return text_of(json_object_get(object, name));
}

enum ctl_exit ctl_shard_too_old(const struct ctl *ctl)
{
    return ctl_complain(ctl, CTL_REFUSED, "too_old",
                        "a member runs a version without this command: upgrade all members");
}

enum ctl_exit ctl_shard_failed(const struct ctl *ctl, enum kv_err err)
{
    char code[CTL_CODE_SIZE];
    if (err == KV_OK)
        return ctl_complain(ctl, CTL_UNKNOWN, "unknown", "malformed reply to KV.SHARD");
    const char *text = ctl_parse_rejection(kv_message(ctl->kv), code);
    if (text != NULL)
        return ctl_complain(ctl, streq(code, "no_leader") ? CTL_NO_ANSWER : CTL_REFUSED, code, "%s",
                            text);
    if (strstr(kv_message(ctl->kv), "unknown subcommand") != NULL) return ctl_shard_too_old(ctl);
    if (strstr(kv_message(ctl->kv), "unknown command") == NULL) return ctl_failed(ctl, err);
    return ctl_complain(ctl, CTL_REFUSED, "too_old",
                        "%s runs a version without shards: upgrade all members",
                        kv_address(ctl->kv));
}

/* ---- output ---------------------------------------------------------------------------------- */

static void describe_replicas(const json_t *list, const json_t *replicas, const char *suffix,
                              struct buf *text)
{
    const json_t *nodes = json_object_get(list, "nodes");
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const char *name = text_of(json_array_get(replicas, i));
        buf_printf(text, "%s%s%s", text->size > 0 ? "," : "", name, suffix);
        for (size_t at = 0; at < json_array_size(nodes); at++) {
            const json_t *node = json_array_get(nodes, at);
            if (streq(ctl_shard_text(node, "name"), name) &&
                json_is_false(json_object_get(node, "up")))
                buf_text(text, "(down)");
        }
    }
}

/* Writes "db 0 (5461 slots), db 2-15". A split database has a slot count even if one shard has all its slots. */
static void describe_data(const json_t *list, const json_t *shard, struct buf *text)
{
    const json_t *ranges = json_object_get(shard, "slots");
    uint64_t counts[SPACE_DATABASES + 1] = {0};
    for (size_t i = 0; i < json_array_size(ranges); i++) {
        const json_t *range = json_array_get(ranges, i);
        const uint64_t database = ctl_shard_number(range, "database");
        if (database < SPACE_DATABASES)
            counts[database] += ctl_shard_number(range, "last") - ctl_shard_number(range, "first") +
                                1;
    }
    const json_t *split = json_object_get(list, "split");
    bool is_whole[SPACE_DATABASES + 1] = {false};
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) is_whole[i] = counts[i] == SLOT_COUNT;
    for (size_t i = 0; i < json_array_size(split); i++) {
        const uint64_t database = (uint64_t)json_integer_value(json_array_get(split, i));
        if (database < SPACE_DATABASES) is_whole[database] = false;
    }
    for (uint32_t first = 0, last = 0; first < SPACE_DATABASES; first = ++last) {
        if (counts[first] == 0) continue;
        while (is_whole[last] && is_whole[last + 1]) last++;
        buf_printf(text, "%sdb %u", text->size > 0 ? ", " : "", first);
        if (last > first) buf_printf(text, "-%u", last);
        if (!is_whole[first])
            buf_printf(text, " (%s%" PRIu64 " slots)",
                       counts[first] == SLOT_COUNT ? "split, all " : "", counts[first]);
    }
    if (text->size == 0) buf_text(text, "none");
    buf_u8(text, 0);
}

static void put_row(struct ctl_table *table, const json_t *list, const json_t *shard)
{
    const char *leader = ctl_shard_text(shard, "leader");
    char size[CTL_SIZE_TEXT];
    struct buf text = {0};
    ctl_table_row(table);
    ctl_table_cell(table, 0, CTL_PLAIN, "%" PRIu64, ctl_shard_number(shard, "id"));
    ctl_table_cell(table, 1, CTL_PLAIN, "%s", ctl_shard_text(shard, "state"));
    ctl_table_cell(table, 2, leader[0] != 0 ? CTL_GREEN : CTL_RED, "%s",
                   leader[0] != 0 ? leader : "none");
    describe_replicas(list, json_object_get(shard, "replicas"), "", &text);
    describe_replicas(list, json_object_get(shard, "joining"), "(joining)", &text);
    describe_replicas(list, json_object_get(shard, "leaving"), "(leaving)", &text);
    buf_u8(&text, 0);
    ctl_table_cell(table, 3, CTL_PLAIN, "%s", (const char *)text.data);
    ctl_table_cell(table, 4, CTL_PLAIN, "%" PRIu64, ctl_shard_number(shard, "keys"));
    ctl_table_cell(table, 5, CTL_PLAIN, "%s",
                   ctl_size_text(ctl_shard_number(shard, "bytes"), size));
    text.size = 0;
    describe_data(list, shard, &text);
    ctl_table_cell(table, 6, CTL_PLAIN, "%s", (const char *)text.data);
    buf_close(&text);
}

static void put_json(const json_t *shard)
{
    const json_t *replicas = json_object_get(shard, "replicas");
    ctl_json_begin();
    ctl_json_uint("id", ctl_shard_number(shard, "id"));
    ctl_json_text("leader", json_string_value(json_object_get(shard, "leader")));
    ctl_json_list_begin("replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++)
        ctl_json_text(NULL, text_of(json_array_get(replicas, i)));
    ctl_json_end();
    ctl_json_uint("keys", ctl_shard_number(shard, "keys"));
    ctl_json_end();
}

void ctl_shard_put(const struct ctl *ctl, const json_t *list)
{
    static const char *const names[] = {"SHARD", "STATE", "LEADER", "REPLICAS",
                                        "KEYS",  "SIZE",  "DATA"};
    static struct ctl_table table;
    const json_t *shards = json_object_get(list, "shards");
    if (ctl->json) {
        ctl_json_list_begin("shards");
        for (size_t i = 0; i < json_array_size(shards); i++) put_json(json_array_get(shards, i));
        ctl_json_end();
        return;
    }
    table.right = 0x31;
    ctl_table_head(&table, names, sizeof names / sizeof names[0]);
    for (size_t i = 0; i < json_array_size(shards); i++)
        put_row(&table, list, json_array_get(shards, i));
    ctl_table_print(&table, ctl->colour);
    ctl_rules_put(ctl, list);
    const json_t *operation = json_object_get(list, "operation");
    const bool is_running = streq(ctl_shard_text(operation, "state"), "running");
    if (!is_running && !streq(ctl_shard_text(operation, "state"), "failed")) return;
    ctl_put_text(kv_text(ctl_shard_text(operation, "kind")), true);
    (void)fputs(is_running ? " is running: " : " failed: ", stdout);
    ctl_put_text(kv_text(ctl_shard_text(operation, is_running ? "step" : "error")), true);
    (void)fputc('\n', stdout);
}

enum ctl_exit ctl_shard_list(struct ctl *ctl, const struct ctl_args *args)
{
    json_t *list = NULL;
    (void)args;
    const enum kv_err barrier = ctl_sync_barrier(ctl);
    const enum kv_err err = ctl_shard_fetch(ctl, &list);
    if (list == NULL) return ctl_shard_failed(ctl, err);
    if (ctl->json) {
        if (barrier != KV_OK) (void)json_object_set_new(list, "stale", json_true());
        (void)json_dumpf(list, stdout, JSON_COMPACT); /* ctl_flush() reports a failure. */
        (void)fputc('\n', stdout);
    } else {
        ctl_shard_put(ctl, list);
    }
    json_decref(list);
    return barrier == KV_OK ? CTL_DONE : ctl_sync_report_stale(ctl, barrier, "shard list");
}

/* ---- status ---------------------------------------------------------------------------------- */

static bool is_active(const json_t *shard)
{
    return streq(ctl_shard_text(shard, "state"), "active");
}

/* Skips shard 0, whose quorum kvctl status checks itself. */
static const json_t *find_leaderless(const json_t *list)
{
    const json_t *shards = json_object_get(list, "shards");
    for (size_t i = 1; i < json_array_size(shards); i++) {
        const json_t *shard = json_array_get(shards, i);
        if (is_active(shard) && ctl_shard_text(shard, "leader")[0] == 0) return shard;
    }
    return NULL;
}

json_t *ctl_shard_status(const struct ctl *ctl, int64_t until_ms)
{
    json_t *list = NULL;
    while (ctl->shard == NULL && ctl_shard_fetch(ctl, &list) == KV_OK &&
           find_leaderless(list) != NULL && ctl_now_ms() < until_ms) {
        json_decref(list);
        ctl_sleep_ms(POLL_MS);
    }
    if (json_array_size(json_object_get(list, "shards")) > 1) return list;
    json_decref(list);
    return NULL;
}

enum ctl_exit ctl_shard_verdict(const struct ctl *ctl, json_t *list)
{
    const uint64_t id = ctl_shard_number(find_leaderless(list), "id");
    json_decref(list);
    if (id == 0) return CTL_DONE;
    return ctl_complain(ctl, CTL_NO_ANSWER, "no_leader",
                        "shard %" PRIu64 " has no leader: " SHARD_LOSS_ADVICE, id);
}

/* ---- commands for each shard ----------------------------------------------------------------- */

enum ctl_exit ctl_shard_run(struct ctl *ctl, const struct ctl_args *args, struct kv_bytes id,
                            enum ctl_exit (*run)(struct ctl *, const struct ctl_args *))
{
    int64_t number = 0;
    if (!ctl_number(id, 0, INT32_MAX, &number))
        return ctl_complain(ctl, CTL_USAGE, "usage", "a shard is a number: see `kvctl shard list`");
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRId64, number);
    struct ctl routed = *ctl;
    routed.shard = digits;
    if (number == 0) return run(&routed, args);
    const char *address = kv_address(ctl->kv);
    const enum kv_err err = ctl_access_connect(&routed, address[0] != 0 ? address : ctl_nodes(ctl),
                                               &routed.kv);
    const bool is_missing = err == KV_ERR_FAILED && strncmp(kv_message(routed.kv), "ERR", 3) == 0;
    const enum ctl_exit exit = err == KV_OK ? run(&routed, args)
                               : is_missing
                                   ? ctl_complain(ctl, CTL_REFUSED, "not_found",
                                                  "there is no shard %s: see `kvctl shard list`",
                                                  digits)
                                   : ctl_complain(ctl, ctl_exit_of(err), kv_err_name(err),
                                                  "shard %s: %s", digits, kv_message(routed.kv));
    kv_close(routed.kv);
    return exit;
}

void ctl_shard_json_id(const struct ctl *ctl)
{
    if (ctl->shard != NULL) ctl_json_uint("shard", strtoull(ctl->shard, NULL, 10));
}

static bool is_listed(const json_t *shard, const char *field, const char *name)
{
    const json_t *replicas = json_object_get(shard, field);
    for (size_t i = 0; i < json_array_size(replicas); i++)
        if (strcasecmp(text_of(json_array_get(replicas, i)), name) == 0) return true;
    return false;
}

bool ctl_shard_is_changing(struct ctl *ctl, const char *name)
{
    json_t *list = NULL;
    const enum kv_err err = ctl_shard_fetch(ctl, &list);
    const json_t *shards = json_object_get(list, "shards");
    bool is_changing = err != KV_OK && err != KV_ERR_FAILED; /* An old node has no shards. */
    for (size_t i = 1; i < json_array_size(shards); i++) {
        const json_t *shard = json_array_get(shards, i);
        is_changing |= is_listed(shard, "joining", name) || is_listed(shard, "leaving", name);
    }
    json_decref(list);
    return is_changing;
}

/* Gives the list if the command must be repeated for several shards, otherwise NULL. */
static enum ctl_exit find_shards(const struct ctl *ctl, json_t **list)
{
    const struct kv_reply *leader = NULL;
    *list = NULL;
    if (ctl->shard != NULL) return CTL_DONE;
    const enum kv_err err = ctl_shard_fetch(ctl, list);
    if (json_array_size(json_object_get(*list, "shards")) > 1) return CTL_DONE;
    json_decref(*list);
    *list = NULL;
    if (err != KV_ERR_FAILED) return err == KV_OK ? CTL_DONE : ctl_failed(ctl, err);
    /* The node is old, or the user lacks the permission. Only a sharded cluster adds a slot table to this reply. */
    if (ctl_query(ctl->kv, "KV.LEADER", NULL, &leader) != KV_OK || leader->count < 3)
        return CTL_DONE;
    return ctl_complain(ctl, CTL_REFUSED, "failed",
                        "cannot list the shards: give this user the rules +kv.shard +kv.route");
}

/* Takes @list. Skips the shards without a replica on the member that @args names, if any. */
static enum ctl_exit run_each(struct ctl *ctl, const struct ctl_args *args, json_t *list,
                              enum ctl_exit (*run)(struct ctl *, const struct ctl_args *))
{
    const json_t *shards = json_object_get(list, "shards");
    enum ctl_exit exit = list == NULL ? run(ctl, args) : CTL_DONE;
    for (size_t i = 0; i < json_array_size(shards); i++) {
        const json_t *shard = json_array_get(shards, i);
        if (i > 0 && args->count > 0 && !is_listed(shard, "replicas", args->words[0].data))
            continue;
        if (!is_active(shard) && json_array_size(json_object_get(shard, "slots")) == 0) continue;
        char id[24];
        (void)snprintf(id, sizeof id, "%" PRIu64, ctl_shard_number(shard, "id"));
        if (!ctl->json) (void)printf("%sshard %s\n", i > 0 ? "\n" : "", id);
        const enum ctl_exit result = ctl_shard_run(ctl, args, kv_text(id), run);
        if (exit == CTL_DONE || result == CTL_REFUSED) exit = result;
    }
    json_decref(list);
    return exit;
}

enum ctl_exit ctl_shard_check(struct ctl *ctl, const struct ctl_args *args)
{
    json_t *list = NULL;
    enum ctl_exit exit = find_shards(ctl, &list);
    if (exit != CTL_DONE) return exit;
    if (list == NULL || !ctl->json) return run_each(ctl, args, list, ctl_check);
    ctl_json_begin();
    ctl_json_list_begin("shards");
    exit = run_each(ctl, args, list, ctl_check);
    ctl_json_end();
    ctl_json_text("result", exit == CTL_DONE      ? "equal"
                            : exit == CTL_REFUSED ? "failed"
                                                  : "incomplete");
    ctl_json_end_line();
    return exit;
}

enum ctl_exit ctl_shard_compact(struct ctl *ctl, const struct ctl_args *args)
{
    json_t *list = NULL;
    const enum ctl_exit exit = find_shards(ctl, &list);
    return exit == CTL_DONE ? run_each(ctl, args, list, ctl_compact) : exit;
}

enum ctl_exit ctl_shard_disk(struct ctl *ctl, const struct ctl_args *args)
{
    json_t *list = NULL;
    const enum ctl_exit exit = find_shards(ctl, &list);
    return exit == CTL_DONE ? run_each(ctl, args, list, ctl_disk) : exit;
}

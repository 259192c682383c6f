#include "client/kvctl/ctl_advice.h"

#include <inttypes.h>
#include <jansson.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_util.h"
#include "node/metrics/key_samples.h"
#include "storage/base/mem.h"

#define REPLICA_TIMEOUT_MS 3000
#define WARNING_PERCENT 5u /* Of the writes. */
#define DOCTOR_PERCENT 1u
#define SAMPLES_MIN 20u /* Fewer are probably health checks, and not the application. */

/* ---- collecting ------------------------------------------------------------------------------ */

struct survey {
    struct advice_layout layout;
    struct advice_samples samples;
    uint32_t hidden;       /* A bit for each database whose keys the user may not list. */
    uint32_t silent_count; /* Replicas that have not returned their samples. */
};

static void read_layout(const json_t *list, struct advice_layout *layout)
{
    const json_t *split = json_object_get(list, "split");
    const json_t *rules = json_object_get(list, "rules");
    const json_t *shards = json_object_get(list, "shards");
    for (size_t i = 0; i < json_array_size(split); i++)
        layout->is_split[(uint64_t)json_integer_value(json_array_get(split, i)) % SPACE_DATABASES] =
            true;
    for (size_t i = 0; i < json_array_size(rules); i++) {
        const json_t *rule = json_array_get(rules, i);
        /* A rule that this version does not understand is skipped. */
        (void)slot_rules_add(&layout->rules[ctl_shard_number(rule, "db") % SPACE_DATABASES],
                             slice_text(ctl_shard_text(rule, "pattern")),
                             slice_text(ctl_shard_text(rule, "name")),
                             json_is_true(json_object_get(rule, "spread")));
    }
    for (size_t i = 0; i < json_array_size(shards); i++) {
        const json_t *shard = json_array_get(shards, i);
        const json_t *ranges = json_object_get(shard, "slots");
        for (size_t at = 0; at < json_array_size(ranges); at++) {
            const json_t *range = json_array_get(ranges, at);
            const uint64_t first = ctl_shard_number(range, "first");
            const uint64_t last = ctl_shard_number(range, "last");
            if (first > last || last >= SLOT_COUNT) continue;
            memset(layout->owners[ctl_shard_number(range, "database") % SPACE_DATABASES] + first,
                   (int)(ctl_shard_number(shard, "id") % SHARDS_MAX), last + 1 - first);
        }
    }
}

static void read_samples(const struct kv_reply *reply, struct survey *survey)
{
    const struct kv_reply *hidden = ctl_field(reply, "hidden_databases");
    const struct kv_reply *list = ctl_field(reply, "samples");
    for (size_t i = 0; i < ctl_count_of(hidden, SPACE_DATABASES); i++)
        survey->hidden |= 1u << (uint64_t)hidden->items[i].integer % SPACE_DATABASES;
    for (size_t i = 0; i < ctl_count_of(list, (size_t)KEY_SAMPLES_SIZE_MAX); i++) {
        const struct kv_reply *fields = &list->items[i];
        const struct kv_reply *names = ctl_field(fields, "keys");
        const double age_ms = (double)ctl_field_number(fields, "age_ms");
        struct slice keys[KEY_SAMPLES_KEYS_MAX];
        struct advice_sample sample = {
            .database = (uint8_t)(ctl_field_number(fields, "db") % SPACE_DATABASES),
            .is_write = ctl_field(fields, "write")->integer != 0,
            .calls = ctl_field_number(fields, "calls"),
            .keys = keys};
        sample.weight = (double)sample.calls * exp2(-age_ms / KEY_SAMPLES_HALF_LIFE_MS);
        for (size_t at = 0; at < ctl_count_of(names, KEY_SAMPLES_KEYS_MAX); at++)
            if (names->items[at].type == KV_STRING)
                keys[sample.key_count++] = slice_of(names->items[at].data, names->items[at].size);
        advice_add(&survey->samples, sample);
    }
}

/* A node without a replica of @shard passes the request on to one. */
static enum kv_err ask_replica(const struct ctl *ctl, const char *address, uint64_t shard,
                               struct survey *survey)
{
    struct kv_options options = ctl_access_options(ctl, address);
    const struct kv_reply *reply = NULL;
    struct kv *kv = NULL;
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRIu64, shard);
    options.database = 0;
    if (!ctl->has_timeout) options.timeout_ms = options.connect_timeout_ms = REPLICA_TIMEOUT_MS;
    enum kv_err err = kv_connect(&options, &kv);
    if (err == KV_OK) err = kv_stay(kv, address);
    if (err == KV_OK && shard != 0) err = ctl_query(kv, "KV.ROUTE", digits, NULL);
    if (err == KV_OK) err = ctl_query(kv, "KV.OVERVIEW", "SAMPLES", &reply);
    if (err == KV_OK) read_samples(reply, survey);
    if (err == KV_ERR_FAILED && strstr(kv_message(kv), "NOPERM") != NULL)
        survey->hidden = UINT32_MAX;
    kv_close(kv);
    return err;
}

static bool has_replica(const json_t *shard, const char *name)
{
    const json_t *replicas = json_object_get(shard, "replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const char *replica = json_string_value(json_array_get(replicas, i));
        if (replica != NULL && streq(replica, name)) return true;
    }
    return false;
}

/* Any replica may have led its shard recently, or serve reads. */
static void ask_replicas(const struct ctl *ctl, const json_t *list, struct survey *survey)
{
    const json_t *nodes = json_object_get(list, "nodes");
    const json_t *shards = json_object_get(list, "shards");
    bool has_replied[SHARDS_MAX] = {false};
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        bool is_reachable = json_is_true(json_object_get(node, "up"));
        for (size_t at = 0; at < json_array_size(shards) && survey->hidden != UINT32_MAX; at++) {
            const json_t *shard = json_array_get(shards, at);
            const uint64_t id = ctl_shard_number(shard, "id") % SHARDS_MAX;
            if (!has_replica(shard, ctl_shard_text(node, "name"))) continue;
            const enum kv_err err = is_reachable ? ask_replica(ctl, ctl_shard_text(node, "client"),
                                                               id, survey)
                                                 : KV_ERR_TIMEOUT;
            is_reachable = err == KV_OK || err == KV_ERR_FAILED;
            has_replied[id] |= is_reachable;
            survey->silent_count += err != KV_OK;
        }
    }
    /* The advertised addresses may be of no use from here, as behind a forwarded port. */
    for (size_t at = 0; at < json_array_size(shards) && survey->hidden != UINT32_MAX; at++) {
        const json_t *shard = json_array_get(shards, at);
        const uint64_t id = ctl_shard_number(shard, "id") % SHARDS_MAX;
        if (!has_replied[id] && ctl_shard_text(shard, "leader")[0] != 0)
            survey->silent_count -= ask_replica(ctl, kv_address(ctl->kv), id, survey) == KV_OK &&
                                    survey->silent_count > 0;
    }
}

/* Gives NULL, and the result of KV.SHARD LIST in *@err, if there is no such list. */
static struct survey *survey_create(const struct ctl *ctl, bool needs_split, enum kv_err *err)
{
    json_t *list = NULL;
    *err = ctl_shard_fetch(ctl, &list);
    if (list == NULL) return NULL;
    struct survey *survey = mem_zero(sizeof *survey);
    read_layout(list, &survey->layout);
    if (!needs_split || json_array_size(json_object_get(list, "split")) > 0)
        ask_replicas(ctl, list, survey);
    json_decref(list);
    return survey;
}

static void survey_destroy(struct survey *survey)
{
    if (survey != NULL) advice_close(&survey->samples);
    mem_free(survey);
}

/* ---- presenting ------------------------------------------------------------------------------ */

static uint32_t percent_of(double part, double whole)
{
    return part > 0 && whole > 0 ? (uint32_t)(100 * fmin(part / whole, 1) + 0.5) : 0;
}

/* Prints a line, or adds it to the list @field of the JSON output. */
__attribute__((format(printf, 4, 5))) static void
say(const struct ctl *ctl, struct ctl_advice *advice, const char *field, const char *format, ...)
{
    char text[SLOT_RULES_MAX * (SLOT_RULES_PATTERN_SIZE_MAX + 8)];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (ctl->json) {
        (void)json_array_append_new(json_object_get(advice->json, field), json_string(text));
    } else {
        (void)printf("%s%s\n",
                     streq(field, "warnings")   ? "warning: "
                     : streq(field, "commands") ? "    "
                                                : "",
                     text);
    }
}

static void begin_advice(struct ctl_advice *advice)
{
    advice->json = json_pack("{s[]s[]s[]}", "notes", "warnings", "commands");
}

static void put_number(struct ctl_advice *advice, const char *name, uint32_t number)
{
    (void)json_object_set_new(advice->json, name, json_integer(number));
}

static void warn_of_silence(const struct ctl *ctl, const struct survey *survey,
                            struct ctl_advice *advice)
{
    if (survey->silent_count > 0)
        say(ctl, advice, "warnings",
            "the samples of %u replica%s are missing: a node is down, or runs an older release",
            survey->silent_count, survey->silent_count == 1 ? "" : "s");
}

static enum ctl_exit reject_hidden(const struct ctl *ctl, uint32_t database)
{
    return ctl_complain(ctl, CTL_REFUSED, "denied",
                        "the samples contain key names: use a user who may run KV.OVERVIEW, "
                        "KV.ROUTE and SCAN, and read all keys of database %u",
                        database);
}

/* Turns advice.text, whose words each end with a zero byte, into advice.words. */
static void find_words(struct ctl_advice *advice)
{
    for (uint64_t at = 0; at < advice->text.size; advice->word_count++) {
        advice->words[advice->word_count] = kv_text((const char *)advice->text.data + at);
        at += advice->words[advice->word_count].size + 1;
    }
}

void ctl_advice_close(struct ctl_advice *advice)
{
    buf_close(&advice->text);
    json_decref(advice->json);
}

/* ---- rules ----------------------------------------------------------------------------------- */

static void put_patterns(const struct advice_group *group, struct buf *text)
{
    for (uint32_t i = 0; i < group->pattern_count; i++)
        buf_printf(text, " '%s'", group->patterns[i]);
}

/* Appends command lines, each with a zero byte. Groups without a name share one, since each may move all data. */
static void list_commands(const struct advice_rules *rules, uint32_t database, struct buf *text)
{
    const uint64_t begin = text->size;
    for (uint32_t i = 0; i < rules->group_count; i++) {
        if (rules->groups[i].name[0] != 0) continue;
        if (text->size == begin) buf_printf(text, "kvctl database group %u", database);
        put_patterns(&rules->groups[i], text);
    }
    if (text->size > begin) buf_u8(text, 0);
    for (uint32_t i = 0; i < rules->group_count; i++) {
        if (rules->groups[i].name[0] == 0) continue;
        buf_printf(text, "kvctl database group %u --as '%s'", database, rules->groups[i].name);
        put_patterns(&rules->groups[i], text);
        buf_u8(text, 0);
    }
}

static uint32_t removed_percent(const struct advice_rules *rules)
{
    return percent_of(rules->before.weight - rules->after.weight, rules->before.weight);
}

static void propose(const struct ctl *ctl, const struct advice_rules *rules, uint32_t database,
                    bool is_auto, struct ctl_advice *advice)
{
    struct buf commands = {0};
    list_commands(rules, database, &commands);
    say(ctl, advice, "notes",
        "%s these rules, which keep %u %% of the commands with several hash slots in one:",
        is_auto ? "using" : "`--group auto` adds", removed_percent(rules));
    for (uint64_t at = 0; at < commands.size; at += strlen((const char *)commands.data + at) + 1)
        say(ctl, advice, "commands", "%s", (const char *)commands.data + at);
    buf_close(&commands);
    for (uint32_t i = 0; is_auto && i < rules->group_count; i++) {
        const struct advice_group *group = &rules->groups[i];
        buf_printf(&advice->text, "GROUP%c%u%c", 0, group->pattern_count, 0);
        for (uint32_t at = 0; at < group->pattern_count; at++)
            buf_printf(&advice->text, "%s%c", group->patterns[at], 0);
        if (group->name[0] != 0) buf_printf(&advice->text, "AS%c%s%c", 0, group->name, 0);
    }
    find_words(advice);
}

/* Returns false if there is a reason to doubt that the split is a good idea. */
static bool advise_split(const struct ctl *ctl, const struct ctl_args *args, bool is_auto,
                         const struct survey *survey, uint32_t database, struct ctl_advice *advice)
{
    const bool is_wanted = is_auto || ctl_is_given(args, CTL_DRY_RUN);
    struct advice_rules *rules = mem_alloc(sizeof *rules);
    advice_rules_propose(&survey->samples, database, &survey->layout.rules[database], rules);
    const uint32_t before = percent_of(rules->before.write_weight, rules->write_weight);
    const uint32_t after = percent_of(rules->after.write_weight, rules->write_weight);
    const bool has_samples = rules->sample_count >= SAMPLES_MIN || rules->group_count > 0;
    const bool is_slow = has_samples && (is_auto ? after : before) > WARNING_PERCENT;
    put_number(advice, "samples", rules->sample_count);
    put_number(advice, "crossing_writes_percent", before);
    put_number(advice, "crossing_writes_percent_with_rules", after);
    put_number(advice, "removed_percent", removed_percent(rules));
    if (is_wanted) warn_of_silence(ctl, survey, advice);
    if (is_wanted && !has_samples) {
        say(ctl, advice, "notes",
            "no rules can be proposed, because there are no samples of commands on database %u, "
            "or too few: run the application first",
            database);
    } else if (rules->group_count > 0 && (is_wanted || is_slow)) {
        propose(ctl, rules, database, is_auto, advice);
    } else if (is_wanted) {
        say(ctl, advice, "notes", "no rules are proposed: %s",
            rules->before.sample_count == 0
                ? "no sampled command uses several hash slots"
                : "the sampled commands with several hash slots have no keys that recur");
    }
    if (is_slow)
        say(ctl, advice, "warnings",
            "%u %% of the sampled writes %suse several hash slots, and are much slower if those "
            "are in several shards",
            is_auto ? after : before, is_auto && rules->group_count > 0 ? "still " : "");
    mem_free(rules);
    return has_samples && !is_slow;
}

/* True only if it is certain that no key begins with @prefix. */
static bool lacks_prefix(struct kv *kv, struct slice prefix)
{
    const struct kv_reply *keys = NULL;
    const struct kv_bytes words[] = {kv_text("KV.RANGE"), {prefix.data, prefix.size},
                                     kv_text(""),         kv_text("LIMIT"),
                                     kv_text("1"),        kv_text("KEYS")};
    if (kv_command(kv, KV_READ, words, sizeof words / sizeof words[0], &keys) != KV_OK)
        return false;
    return ctl_count_of(keys, 1) == 0 ||
           !slice_has_prefix(slice_of(keys->items[0].data, keys->items[0].size), prefix);
}

static void check_pattern(const struct ctl *ctl, struct kv *kv, struct kv_bytes pattern,
                          struct ctl_advice *advice)
{
    const size_t size = strcspn(pattern.data, "*");
    if (lacks_prefix(kv, slice_of(pattern.data, size)))
        say(ctl, advice, "warnings", "no key begins with '%.*s' yet: check its spelling", (int)size,
            (const char *)pattern.data);
}

/* A misspelled prefix leaves its keys in one shard. */
static void advise_only(const struct ctl *ctl, const struct ctl_args *args, uint32_t database,
                        struct ctl_advice *advice)
{
    struct kv_options options = ctl_access_options(ctl, kv_address(ctl->kv));
    struct kv_bytes pattern;
    struct kv *kv = NULL;
    options.database = (int)database;
    begin_advice(advice);
    if (kv_connect(&options, &kv) == KV_OK && !lacks_prefix(kv, slice_text(""))) {
        for (size_t at = 0; ctl_next_value(args, CTL_ONLY, &at, &pattern);)
            check_pattern(ctl, kv, pattern, advice);
        for (size_t i = 1; i < args->count; i++) check_pattern(ctl, kv, args->words[i], advice);
    }
    kv_close(kv);
}

/* Adds the proposed rules if @is_auto. An operator who has asked for that also gets a question or an error if it does
 * not work out. */
static enum ctl_exit advise_rules(const struct ctl *ctl, const struct ctl_args *args, bool is_auto,
                                  uint32_t database, struct ctl_advice *advice)
{
    const bool is_asked = is_auto && ctl_is_given(args, CTL_GROUP);
    const bool is_dry_run = ctl_is_given(args, CTL_DRY_RUN);
    enum ctl_exit exit = CTL_DONE;
    enum kv_err err = KV_OK;
    struct survey *survey = survey_create(ctl, false, &err);
    if (survey == NULL) return is_auto ? ctl_shard_failed(ctl, err) : CTL_DONE;

    begin_advice(advice);
    put_number(advice, "db", database);
    if ((survey->hidden >> database & 1) == 0) {
        if (!advise_split(ctl, args, is_auto, survey, database, advice) && is_asked && !is_dry_run)
            exit = ctl_confirm(ctl, ctl_is_given(args, CTL_YES), "Split the database anyway?");
    } else if (is_asked) {
        exit = reject_hidden(ctl, database);
    } else if (is_auto || is_dry_run) {
        say(ctl, advice, is_auto ? "warnings" : "notes",
            "no rules can be proposed, because this user may not see the keys of database %u",
            database);
    }
    survey_destroy(survey);
    return exit;
}

enum ctl_exit ctl_advice_grow(const struct ctl *ctl, const struct ctl_args *args, uint32_t database,
                              struct ctl_advice *advice)
{
    const char *group = args->options[CTL_GROUP].data;
    return advise_rules(ctl, args, group == NULL || streq(group, "auto"), database, advice);
}

enum ctl_exit ctl_advice_split(const struct ctl *ctl, const struct ctl_args *args,
                               struct ctl_advice *advice)
{
    const bool is_auto = ctl_is_given(args, CTL_GROUP);
    int64_t number = 0;
    if (is_auto && !streq(args->options[CTL_GROUP].data, "auto"))
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--group takes only auto: add rules with `kvctl database group`");
    if (is_auto && ctl_is_given(args, CTL_ONLY))
        return ctl_complain(ctl, CTL_USAGE, "usage", "use either --only or --group auto");
    if (!ctl_number(args->words[0], 0, SPACE_DATABASES - 1, &number)) return CTL_DONE;
    const uint32_t database = (uint32_t)number;
    if (ctl_is_given(args, CTL_ONLY)) {
        advise_only(ctl, args, database, advice);
        return CTL_DONE;
    }
    return advise_rules(ctl, args, is_auto, database, advice);
}

/* ---- load ------------------------------------------------------------------------------------ */

static void describe_slot(const struct advice_slot *slot, char text[FINDING_TEXT_SIZE])
{
    (void)snprintf(text, FINDING_TEXT_SIZE, "%s in slot %u of database %u has %u %% of the load",
                   slot->label, slot->slot, slot->database, percent_of(slot->share, 1));
}

static void advise_load(const struct ctl *ctl, const struct survey *survey,
                        struct ctl_advice *advice)
{
    struct advice_slot moves[ADVICE_MOVES_MAX];
    char text[FINDING_TEXT_SIZE];
    const uint32_t count = advice_load_plan(&survey->samples, &survey->layout, moves);
    put_number(advice, "samples", survey->samples.count);
    warn_of_silence(ctl, survey, advice);
    if (memchr(survey->layout.is_split, true, SPACE_DATABASES) == NULL) {
        say(ctl, advice, "notes", "no database is split: see `kvctl database split`");
    } else if (count == 0 && survey->samples.count < SAMPLES_MIN) {
        say(ctl, advice, "notes",
            "there are no samples of commands, or too few: run the application first");
    } else if (count == 0) {
        say(ctl, advice, "notes", "no move of a busy slot would even out the load of the shards");
    }
    for (uint32_t i = 0; i < count; i++) {
        describe_slot(&moves[i], text);
        say(ctl, advice, "notes", "%s", text);
        if (i == 0) buf_printf(&advice->text, "SLOTS%c", 0);
        buf_printf(&advice->text, "%u:%u:%u%c", moves[i].database, moves[i].slot, moves[i].to,
                   i + 1 < count ? ',' : 0);
    }
    find_words(advice);
    if (!advice_load_dominant(&survey->samples, &survey->layout, moves)) return;
    describe_slot(moves, text);
    say(ctl, advice, "warnings", "%s, which no placement can divide", text);
}

enum ctl_exit ctl_advice_load(const struct ctl *ctl, struct ctl_advice *advice)
{
    enum kv_err err = KV_OK;
    struct survey *survey = survey_create(ctl, true, &err);
    if (survey == NULL) return ctl_shard_failed(ctl, err);
    uint32_t hidden = 0;
    while (hidden < SPACE_DATABASES &&
           !(survey->layout.is_split[hidden] && (survey->hidden >> hidden & 1) != 0))
        hidden++;
    begin_advice(advice);
    if (hidden == SPACE_DATABASES) advise_load(ctl, survey, advice);
    survey_destroy(survey);
    return hidden == SPACE_DATABASES ? CTL_DONE : reject_hidden(ctl, hidden);
}

/* ---- doctor ---------------------------------------------------------------------------------- */

/* Appends a sentence if all of it fits. */
__attribute__((format(printf, 2, 3))) static void append(char text[FINDING_TEXT_SIZE],
                                                         const char *format, ...)
{
    const size_t size = strlen(text);
    const size_t begin = size + (size > 0);
    va_list arguments;
    va_start(arguments, format);
    const int added = vsnprintf(text + begin, FINDING_TEXT_SIZE - begin, format, arguments);
    va_end(arguments);
    const bool fits = added >= 0 && begin + (size_t)added < FINDING_TEXT_SIZE - 1;
    if (size > 0 || !fits) text[size] = fits ? ' ' : 0;
}

static void diagnose_database(const struct survey *survey, uint32_t database,
                              struct ctl_advice_findings *findings)
{
    struct advice_rules *rules = mem_alloc(sizeof *rules);
    struct buf commands = {0};
    advice_rules_propose(&survey->samples, database, &survey->layout.rules[database], rules);
    if (percent_of(rules->before.write_weight - rules->after.write_weight, rules->write_weight) >=
        DOCTOR_PERCENT) {
        append(findings->crossing,
               "%u %% of the writes to database %u use several hash slots. Placement rules would "
               "keep %u %% of such commands in one.",
               percent_of(rules->before.write_weight, rules->write_weight), database,
               removed_percent(rules));
        list_commands(rules, database, &commands);
    }
    for (uint64_t at = 0; at < commands.size; at += strlen((const char *)commands.data + at) + 1)
        append(findings->commands, "Run `%s`.", (const char *)commands.data + at);
    if (commands.size > 0 && findings->commands[0] == 0)
        append(findings->commands, "Run `kvctl database split %u --dry-run`.", database);
    buf_close(&commands);
    mem_free(rules);
}

void ctl_advice_diagnose(const struct ctl *ctl, struct ctl_advice_findings *findings)
{
    enum kv_err err = KV_OK;
    struct advice_slot slot;
    struct survey *survey = survey_create(ctl, true, &err);
    memset(findings, 0, sizeof *findings);
    if (survey == NULL) return;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        if (survey->layout.is_split[database]) diagnose_database(survey, database, findings);
    if (survey->silent_count == 0 && advice_load_dominant(&survey->samples, &survey->layout, &slot))
        describe_slot(&slot, findings->dominant);
    survey_destroy(survey);
}

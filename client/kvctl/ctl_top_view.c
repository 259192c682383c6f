/* kvctl top: converts replies into the data model. */
#include "client/kvctl/ctl_top.h"

#include <stdlib.h>

#include "client/kvctl/ctl_util.h"
#include "storage/base/json.h"

#define NESTING_MAX 4u /* deeper maps and lists are printed as null */
#define COPY(to, map, name) ctl_top_copy(to, sizeof(to), ctl_field_text(map, name))

void ctl_top_copy(char *to, size_t size, const char *text)
{
    size_t count = 0;
    for (const uint8_t *at = (const uint8_t *)text; *at != 0 && count + 1 < size; at++) {
        if ((*at & 0xc0) == 0x80 && at > (const uint8_t *)text && at[-1] >= 0x80) continue;
        to[count++] = (char)(*at >= ' ' && *at <= '~' ? *at : '?');
    }
    to[count] = 0;
}

static uint64_t number_of(const struct kv_reply *value)
{
    const bool is_known = value->type == KV_INTEGER && value->integer >= 0;
    return is_known ? (uint64_t)value->integer : CTL_TOP_UNKNOWN;
}

static void parse_metrics(uint64_t *metrics, const struct kv_reply *map)
{
    static const char *const names[CTL_TOP_METRICS] = {
        [CTL_TOP_LAG] = "lag_entries",
        [CTL_TOP_COMMANDS] = "commands_s",
        [CTL_TOP_READS] = "reads_s",
        [CTL_TOP_WRITES] = "writes_s",
        [CTL_TOP_ERRORS] = "errors_s",
        [CTL_TOP_P50] = "p50_us",
        [CTL_TOP_P99] = "p99_us",
        [CTL_TOP_SYNC] = "sync_p99_us",
        [CTL_TOP_ROUND_TRIP] = "round_trip_us",
        [CTL_TOP_CLIENTS] = "clients",
        [CTL_TOP_CPU] = "cpu_percent",
        [CTL_TOP_MEMORY] = "memory_bytes",
        [CTL_TOP_INDEX] = "index_bytes",
        [CTL_TOP_KEYS] = "keys",
        [CTL_TOP_DISK] = "disk_bytes",
        [CTL_TOP_FREE] = "disk_free_bytes",
        [CTL_TOP_UPTIME] = "uptime_s",
    };
    for (size_t i = 0; i < CTL_TOP_METRICS; i++) metrics[i] = number_of(ctl_field(map, names[i]));
}

static size_t parse_notes(struct ctl_top_note *notes, const struct kv_reply *list, const char *kind,
                          const char *text, const char *time)
{
    const size_t count = ctl_count_of(list, CTL_TOP_NOTES_MAX);
    for (size_t i = 0; i < count; i++) {
        COPY(notes[i].kind, &list->items[i], kind);
        COPY(notes[i].member, &list->items[i], "member");
        COPY(notes[i].text, &list->items[i], text);
        notes[i].time_ms = ctl_field_number(&list->items[i], time);
    }
    return count;
}

static void parse_shards(struct ctl_top_view *view, const struct kv_reply *list)
{
    view->shard_count = ctl_count_of(list, CTL_TOP_SHARDS_MAX);
    for (size_t i = 0; i < view->shard_count; i++) {
        const struct kv_reply *item = &list->items[i];
        view->shards[i] = (struct ctl_top_shard){
            .id = number_of(ctl_field(item, "id")),
            .voters = number_of(ctl_field(item, "voters")),
            .in_sync = number_of(ctl_field(item, "in_sync")),
            .keys = number_of(ctl_field(item, "keys")),
            .size = number_of(ctl_field(item, "bytes")),
            .reads_s = number_of(ctl_field(item, "reads_s")),
            .writes_s = number_of(ctl_field(item, "writes_s"))};
        COPY(view->shards[i].leader, item, "leader");
    }
}

bool ctl_top_load_overview(struct ctl_top_view *view, const struct kv_reply *reply)
{
    const struct kv_reply *members = ctl_field(reply, "members");
    if (ctl_count_of(members, 1) == 0) return false;
    COPY(view->node, reply, "node");
    COPY(view->cluster, reply, "cluster");
    COPY(view->leader, reply, "leader");
    view->term = number_of(ctl_field(reply, "term"));
    view->time_ms = ctl_field_number(reply, "time_ms");
    parse_metrics(view->total, ctl_field(reply, "total"));
    parse_shards(view, ctl_field(reply, "shards"));
    COPY(view->migration, reply, "migration");
    view->member_count = ctl_count_of(members, CTL_TOP_MEMBERS_MAX);
    for (size_t i = 0; i < view->member_count; i++) {
        const struct kv_reply *item = &members->items[i];
        struct ctl_top_member *member = &view->members[i];
        COPY(member->name, item, "name");
        COPY(member->role, item, "role");
        COPY(member->state, item, "state");
        COPY(member->version, item, "version");
        COPY(member->health, item, "health");
        COPY(member->client, item, "client");
        member->state_ms = ctl_field_number(item, "state_ms");
        /* A hung node was silent for some time before it counted as unreachable. */
        const uint64_t heard_ms = ctl_field_number(item, "heard_ms");
        if (heard_ms > member->state_ms) member->state_ms = heard_ms;
        parse_metrics(member->metrics, item);
    }
    view->finding_count = parse_notes(view->findings, ctl_field(reply, "findings"), "severity",
                                      "what", "since_ms");
    view->event_count = parse_notes(view->events, ctl_field(reply, "events"), "kind", "text",
                                    "time_ms");
    return true;
}

static void parse_points(struct ctl_top_points *points, const struct kv_reply *list)
{
    points->count = ctl_count_of(list, CTL_TOP_POINTS_MAX);
    for (size_t i = 0; i < points->count; i++) {
        points->values[i] = number_of(&list->items[list->count - 1 - i]);
    }
}

void ctl_top_load_history(struct ctl_top_view *view, const struct kv_reply *reply)
{
    view->step_ms = ctl_field_number(reply, "step_ms");
    parse_points(&view->throughput, ctl_field(reply, "commands_s"));
    parse_points(&view->latency, ctl_field(reply, "p99_us"));
}

/* ---- the busiest commands -------------------------------------------------------------------- */

static int compare_commands(const void *a, const void *b)
{
    const struct ctl_top_command *first = a;
    const struct ctl_top_command *second = b;
    if (first->calls_s != second->calls_s) return first->calls_s > second->calls_s ? -1 : 1;
    return strcmp(first->name, second->name);
}

/* Returns NULL if the table is full. */
static struct ctl_top_command *command_named(struct ctl_top_view *view, const char *name)
{
    for (size_t i = 0; i < view->command_count; i++) {
        if (strcmp(view->commands[i].name, name) == 0) return &view->commands[i];
    }
    if (view->command_count == CTL_TOP_COMMANDS_MAX) return NULL;
    struct ctl_top_command *command = &view->commands[view->command_count++];
    *command = (struct ctl_top_command){.calls = 0};
    ctl_top_copy(command->name, sizeof command->name, name);
    return command;
}

/* Parses @line, such as "get:calls=5,usec=20,…". @passed_ms is 0 for the first sample. */
static void parse_command(struct ctl_top_view *view, const char *line, uint64_t passed_ms)
{
    char name[sizeof view->commands[0].name];
    char *end = NULL;
    const size_t size = strcspn(line, ":\n");
    if (size >= sizeof name || strncmp(line + size, ":calls=", 7) != 0) return;
    ctl_top_copy(name, size + 1, line);
    const uint64_t calls = strtoull(line + size + 7, &end, 10);
    struct ctl_top_command *command = command_named(view, name);
    if (command == NULL || strncmp(end, ",usec=", 6) != 0) return;
    const uint64_t us = strtoull(end + 6, NULL, 10);
    if (passed_ms > 0 && calls > command->calls) {
        const uint64_t more = calls - command->calls;
        command->calls_s = (more * 1000 + passed_ms / 2) / passed_ms;
        command->each_us = us >= command->us ? (us - command->us) / more : CTL_TOP_UNKNOWN;
    }
    command->calls = calls;
    command->us = us;
}

void ctl_top_load_commands(struct ctl_top_view *view, const char *node, const char *info,
                           int64_t now_ms)
{
    static const char head[] = "\ncmdstat_";
    const bool is_next = strcmp(view->commands_node, node) == 0 && now_ms > view->commands_ms;
    if (!is_next) view->command_count = 0;
    for (size_t i = 0; i < view->command_count; i++) view->commands[i].calls_s = 0;
    for (const char *at = strstr(info, head); at != NULL; at = strstr(at + 1, head)) {
        parse_command(view, at + sizeof head - 1,
                      is_next ? (uint64_t)(now_ms - view->commands_ms) : 0);
    }
    qsort(view->commands, view->command_count, sizeof view->commands[0], compare_commands);
    ctl_top_copy(view->commands_node, sizeof view->commands_node, node);
    view->commands_ms = now_ms;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

/* Returns true if @value opened a map or a list, whose items must follow. */
static bool put_value(struct json *json, const char *name, const struct kv_reply *value)
{
    const bool may_nest = json->depth < NESTING_MAX;
    const bool opens = may_nest && (value->type == KV_MAP || value->type == KV_ARRAY);
    if (opens) {
        (value->type == KV_MAP ? json_map : json_list)(json, name);
    } else if (value->type == KV_BOOL) {
        json_bool(json, name, value->integer != 0);
    } else if (value->type == KV_STRING) {
        json_text(json, name, value->data);
    } else {
        json_number(json, name, number_of(value));
    }
    return opens;
}

void ctl_top_json(const struct kv_reply *reply, struct buf *out)
{
    struct json json = {.out = out, .form = JSON_AS_TEXT};
    const struct kv_reply *open[NESTING_MAX] = {reply};
    if (!put_value(&json, NULL, reply)) buf_u8(out, '\n');
    while (json.depth > 0) {
        const struct kv_reply *whole = open[json.depth - 1];
        const size_t width = whole->type == KV_MAP ? 2 : 1;
        const size_t at = json.levels[json.depth - 1].count * width;
        if (at + width > whole->count) {
            json_end(&json);
            continue;
        }
        const struct kv_reply *key = &whole->items[at];
        const struct kv_reply *value = key + width - 1;
        const char *name = width == 1 ? NULL : key->type == KV_STRING ? key->data : "";
        if (put_value(&json, name, value)) open[json.depth - 1] = value;
    }
}

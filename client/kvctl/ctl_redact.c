#include "client/kvctl/ctl_redact.h"

#include "client/kvctl/ctl_util.h"
#include "node/config/config.h"
#include "node/runtime/exit_history.h"

#define ERROR_PREFIX "errorstat_"

/* Lists of words. */
static const char harmless_fields[] =
    "name node member id role leader version kind state code severity write_amplification "
    "zone_tolerance flashkv_git_sha1 redis_mode os socket_io disk_io maxmemory_policy raft_role "
    "raft_leader maxmemory-policy reads pipeline-order ttl-downtime data-layout client-scope hnsw "
    "appendfsync log-level log-format notify-keyspace-events";
/* Names and paths that an operator chooses. They may look like numbers or switches. */
static const char private_fields[] = "zone availability-zone availability_zone sentinel-master "
                                     "data dir audit config config_file aclfile unixsocket";
/* The text of a flush names its user and client. */
static const char harmless_events[] = "leader member link repair snapshot start stall disk";
static const char switches[] = "yes no on off auto";
/* A script can make up other codes. */
static const char error_codes[] = "ERR WRONGTYPE CLUSTERDOWN UNCERTAIN TRYAGAIN OOM NOSPACE TOOBIG "
                                  "CRASHED NOAUTH NOPERM LOADING MOVED EXECABORT";

/* Removes the text up to the next @separator from @rest, and returns it. */
static struct slice cut(struct slice *rest, char separator)
{
    uint64_t size = 0;
    while (size < rest->size && rest->data[size] != (uint8_t)separator) size++;
    const struct slice first = slice_of(rest->data, size);
    size += size < rest->size;
    *rest = slice_of(rest->data + size, rest->size - size);
    return first;
}

static bool lists(const char *words, struct slice word)
{
    for (struct slice rest = slice_text(words); rest.size > 0;) {
        if (slice_equal(cut(&rest, ' '), word)) return true;
    }
    return false;
}

static bool contains(struct slice text, const char *part)
{
    return memmem(text.data, text.size, part, strlen(part)) != NULL;
}

/* A number with an optional unit, or a version, but no IP address. */
static bool is_quantity(struct slice text)
{
    uint32_t dot_count = 0;
    if (text.size > 2 && text.data[text.size - 1] == 'b') text.size--; /* As in "512mb". */
    for (uint64_t i = 0; i < text.size; i++) {
        const char *allowed = i > 0 && i + 1 == text.size ? "0123456789kmgtBKMGT%" : "0123456789.-";
        if (strchr(allowed, text.data[i]) == NULL) return false;
        dot_count += text.data[i] == '.';
    }
    return dot_count < 3;
}

/* Also true for "calls=1,usec=8". */
static bool are_quantities(struct slice text)
{
    if (!contains(text, "=")) return is_quantity(text);
    while (text.size > 0) {
        struct slice value = cut(&text, ',');
        (void)cut(&value, '='); /* The name. */
        if (value.size == 0 || !is_quantity(value)) return false;
    }
    return true;
}

static struct slice text_of(const struct kv_reply *reply)
{
    return reply->type == KV_STRING && reply->size > 0 ? slice_of(reply->data, reply->size)
                                                       : slice_text("");
}

static json_t *string_if(bool is_harmless, struct slice text)
{
    if (!is_harmless && text.size > 0) return json_string("(redacted)");
    return json_stringn((const char *)text.data, text.size);
}

/* Takes @value. The field is left out if @value is NULL, or if either is not UTF-8. */
static void set(json_t *object, struct slice name, json_t *value)
{
    (void)json_object_setn_new(object, (const char *)name.data, name.size, value);
}

static size_t field_count(const struct kv_reply *map)
{
    return map->type == KV_MAP || map->type == KV_ARRAY ? map->count / 2 : 0;
}

static json_t *scalars_of(const struct kv_reply *map)
{
    json_t *object = json_object();
    for (size_t i = 0; i < field_count(map); i++) {
        const struct slice name = text_of(&map->items[2 * i]);
        const struct kv_reply *value = &map->items[2 * i + 1];
        if (value->type == KV_INTEGER || value->type == KV_BOOL)
            set(object, name, json_integer(value->integer));
        if (value->type == KV_STRING && lists(harmless_fields, name))
            set(object, name, string_if(true, text_of(value)));
    }
    return object;
}

json_t *ctl_redact_map(const struct kv_reply *reply)
{
    json_t *object = scalars_of(reply);
    for (size_t i = 0; i < field_count(reply); i++) {
        const struct slice name = text_of(&reply->items[2 * i]);
        const struct kv_reply *rows = &reply->items[2 * i + 1];
        if (!lists("findings consequences files", name)) continue;
        json_t *list = json_array();
        for (size_t k = 0; k < ctl_count_of(rows, SIZE_MAX); k++)
            json_array_append_new(list, scalars_of(&rows->items[k]));
        set(object, name, list);
    }
    return object;
}

json_t *ctl_redact_info(const struct kv_reply *reply)
{
    json_t *object = json_object();
    for (struct slice rest = text_of(reply); rest.size > 0;) {
        struct slice line = cut(&rest, '\n');
        struct slice value = cut(&line, '\r');
        const struct slice name = cut(&value, ':');
        struct slice code = name;
        (void)cut(&code, '_'); /* The prefix. */
        if (value.size == 0 || (contains(name, ERROR_PREFIX) && !lists(error_codes, code)))
            continue;
        if (lists(private_fields, name)) continue;
        if (are_quantities(value) || lists(harmless_fields, name))
            set(object, name, string_if(true, value));
    }
    return object;
}

json_t *ctl_redact_options(const struct kv_reply *reply)
{
    json_t *object = json_object();
    for (size_t i = 0; i < field_count(reply); i++) {
        const struct slice name = text_of(&reply->items[2 * i]);
        const struct slice value = text_of(&reply->items[2 * i + 1]);
        /* A secret may look like a number. */
        const bool is_secret = config_is_secret(name) || contains(name, "pass") ||
                               contains(name, "token") || contains(name, "user") ||
                               lists("masterauth primaryauth", name);
        const bool is_private = lists(private_fields, name) || contains(name, "-file");
        const bool is_plain = is_quantity(value) || lists(switches, value) ||
                              lists(harmless_fields, name);
        set(object, name, string_if(is_plain && !is_secret && !is_private, value));
    }
    return object;
}

json_t *ctl_redact_exits(const struct kv_reply *reply)
{
    json_t *list = json_array();
    for (size_t i = 0; i < ctl_count_of(reply, SIZE_MAX); i++) {
        json_t *record = scalars_of(&reply->items[i]);
        json_t *lines = json_array();
        for (struct slice rest = text_of(ctl_field(&reply->items[i], "report")); rest.size > 0;) {
            const struct slice line = cut(&rest, '\n');
            const bool is_cause = json_array_size(lines) == 0;
            if (is_cause || !contains(line, EXIT_REPORT_CLIENT))
                json_array_append_new(lines, string_if(true, line));
        }
        json_object_set_new(record, "report", lines);
        json_array_append_new(list, record);
    }
    return list;
}

json_t *ctl_redact_events(const struct kv_reply *reply)
{
    const struct kv_reply *events = ctl_field(reply, "events");
    json_t *list = json_array();
    for (size_t i = 0; i < ctl_count_of(events, SIZE_MAX); i++) {
        const struct kv_reply *event = &events->items[i];
        const bool is_harmless = lists(harmless_events, text_of(ctl_field(event, "kind")));
        json_t *record = scalars_of(event);
        set(record, slice_text("text"), string_if(is_harmless, text_of(ctl_field(event, "text"))));
        json_array_append_new(list, record);
    }
    return list;
}

json_t *ctl_redact_shards(const struct kv_reply *reply)
{
    static const char *const fields[] = {"id",      "state", "leader", "replicas", "joining",
                                         "leaving", "slots", "keys",   "bytes"};
    const struct slice text = text_of(reply);
    json_t *listing = json_loadb((const char *)text.data, text.size, 0, NULL);
    const json_t *shards = json_object_get(listing, "shards");
    json_t *list = json_array();
    for (size_t i = 0; i < json_array_size(shards); i++) {
        json_t *shard = json_object();
        for (size_t k = 0; k < sizeof fields / sizeof fields[0]; k++)
            json_object_set(shard, fields[k],
                            json_object_get(json_array_get(shards, i), fields[k]));
        json_array_append_new(list, shard);
    }
    json_decref(listing);
    return list;
}

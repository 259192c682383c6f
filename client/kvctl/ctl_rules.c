#include "client/kvctl/ctl_rules.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "client/kvctl/ctl_shard.h"
#include "storage/base/mem.h"
#include "storage/format/space.h"

static bool is_split(const json_t *list, uint64_t database)
{
    const json_t *split = json_object_get(list, "split");
    for (size_t i = 0; i < json_array_size(split); i++)
        if ((uint64_t)json_integer_value(json_array_get(split, i)) == database) return true;
    return false;
}

static bool is_spread(const json_t *rule)
{
    return json_is_true(json_object_get(rule, "spread"));
}

struct slot_rules *ctl_rules_load(const struct ctl *ctl)
{
    struct slot_rules *all = mem_zero(SPACE_DATABASES * sizeof *all);
    json_t *list = NULL;
    (void)ctl_shard_fetch(ctl, &list); /* The user may lack the permission. */
    const json_t *rules = json_object_get(list, "rules");
    for (size_t i = 0; i < json_array_size(rules); i++) {
        const json_t *rule = json_array_get(rules, i);
        const uint64_t database = ctl_shard_number(rule, "db");
        if (database >= SPACE_DATABASES || !is_split(list, database)) continue;
        /* A rule that this version does not understand is skipped. */
        (void)slot_rules_add(&all[database], slice_text(ctl_shard_text(rule, "pattern")),
                             slice_text(ctl_shard_text(rule, "name")), is_spread(rule));
    }
    json_decref(list);
    return all;
}

static void put_json(const json_t *rule)
{
    ctl_json_begin();
    ctl_json_uint("db", ctl_shard_number(rule, "db"));
    ctl_json_text("pattern", ctl_shard_text(rule, "pattern"));
    ctl_json_text("name", ctl_shard_text(rule, "name"));
    ctl_json_bool("spread", is_spread(rule));
    ctl_json_end();
}

static void put_line(const json_t *rule)
{
    const char *pattern = ctl_shard_text(rule, "pattern");
    const char *name = ctl_shard_text(rule, "name");
    (void)printf("db %" PRIu64 ": %s '", ctl_shard_number(rule, "db"),
                 is_spread(rule) ? "spread" : "group");
    ctl_put_text(kv_text(pattern), true);
    (void)fputs(name[0] != 0 ? "' as " : "'", stdout);
    ctl_put_text(kv_text(name), true);
    (void)puts(pattern[0] == 0 ? " (all other keys)" : "");
}

void ctl_rules_put(const struct ctl *ctl, const json_t *list)
{
    const json_t *rules = json_object_get(list, "rules");
    if (ctl->json) ctl_json_list_begin("rules");
    for (size_t i = 0; i < json_array_size(rules); i++)
        (ctl->json ? put_json : put_line)(json_array_get(rules, i));
    if (ctl->json) ctl_json_end();
}

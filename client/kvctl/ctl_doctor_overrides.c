/* kvctl doctor: lists the options that CONFIG SET has made differ from the members' configurations. */
#include "client/kvctl/ctl_doctor.h"

#include <jansson.h>
#include <stdio.h>

#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_util.h"

#define OVERRIDES_MAX 256u /* Of one member. */

static const char *const fields[] = {"option", "value", "configured", "scope", "parameter"};
#define FIELD_COUNT (sizeof fields / sizeof fields[0])

void ctl_doctor_read_overrides(struct ctl_doctor_probe *probe, const struct kv_reply *reply)
{
    const struct kv_reply *list = ctl_field(reply, "overrides");
    json_decref(probe->overrides);
    probe->overrides = list->type == KV_ARRAY ? json_array() : NULL;
    for (size_t i = 0; i < ctl_count_of(list, OVERRIDES_MAX); i++) {
        json_t *entry = json_object();
        for (size_t at = 0; at < FIELD_COUNT; at++) {
            char text[FINDING_TEXT_SIZE];
            finding_copy(text, sizeof text,
                         slice_text(ctl_field_text(&list->items[i], fields[at])));
            (void)json_object_set_new(entry, fields[at], json_string(text)); /* It is ASCII. */
        }
        (void)json_array_append_new(probe->overrides, entry); /* Fails only without memory. */
    }
}

static const json_t *overrides_of(const struct ctl_doctor_member *member)
{
    return member->answer != NULL ? member->answer->overrides : NULL;
}

/* Returns a bit for each member that has this @entry. */
static uint32_t members_with(const struct ctl_doctor *doctor, const json_t *entry)
{
    uint32_t members = 0;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const json_t *list = overrides_of(&doctor->members[i]);
        for (size_t at = 0; at < json_array_size(list); at++)
            if (json_equal(json_array_get(list, at), entry)) members |= 1u << i;
    }
    return members;
}

/* A member that has not caught up may lack the cluster's values. */
static bool is_known(const struct ctl_doctor_member *member)
{
    return overrides_of(member) != NULL && member->answer->backups.is_current;
}

static void append_names(const struct ctl_doctor *doctor, uint32_t members, struct buf *line)
{
    for (uint32_t left = members; left != 0; left &= left - 1)
        buf_printf(line, "%s%s", left != members ? ", " : "",
                   doctor->members[__builtin_ctz(left)].row.name);
}

static void put_entry(const struct ctl_doctor *doctor, const json_t *entry, uint32_t members,
                      size_t width)
{
    struct buf line = {0};
    buf_printf(&line, "override: %s is '%s' instead of the configured '%s' on ",
               ctl_shard_text(entry, "option"), ctl_shard_text(entry, "value"),
               ctl_shard_text(entry, "configured"));
    append_names(doctor, members, &line);
    if (streq(ctl_shard_text(entry, "scope"), "cluster")) {
        buf_printf(&line, ", until `CONFIG SET %s default`", ctl_shard_text(entry, "parameter"));
    } else {
        buf_text(&line, ", until a restart or SIGHUP");
    }
    ctl_doctor_put_line(&line, width);
}

void ctl_doctor_put_overrides(const struct ctl_doctor *doctor, size_t width)
{
    uint32_t unknown = 0;
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const json_t *list = overrides_of(&doctor->members[i]);
        if (!is_known(&doctor->members[i])) unknown |= 1u << i;
        for (size_t at = 0; at < json_array_size(list); at++) {
            const uint32_t members = members_with(doctor, json_array_get(list, at));
            if ((members & ((1u << i) - 1)) == 0)
                put_entry(doctor, json_array_get(list, at), members, width);
        }
    }
    if (unknown == 0) return;

    struct buf line = {0};
    buf_text(&line, "overrides: unknown on ");
    append_names(doctor, unknown, &line);
    ctl_doctor_put_line(&line, width);
}

void ctl_doctor_json_overrides(const struct ctl_doctor *doctor)
{
    bool are_known = doctor->member_count > 0;
    ctl_json_list_begin("overrides");
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const json_t *list = overrides_of(&doctor->members[i]);
        are_known &= is_known(&doctor->members[i]);
        for (size_t at = 0; at < json_array_size(list); at++) {
            ctl_json_begin();
            ctl_json_text("member", doctor->members[i].row.name);
            for (size_t k = 0; k < FIELD_COUNT; k++)
                ctl_json_text(fields[k], ctl_shard_text(json_array_get(list, at), fields[k]));
            ctl_json_end();
        }
    }
    ctl_json_end();
    ctl_json_bool("overrides_known", are_known);
}

#include "client/kvctl/ctl_debug.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_doctor.h"
#include "client/kvctl/ctl_redact.h"
#include "client/kvctl/ctl_util.h"
#include "node/config/version.h"
#include "storage/base/mem.h"

#define WORDS_MAX 3u

static const struct section {
    const char *name;
    const char *words[WORDS_MAX];
    json_t *(*redact)(const struct kv_reply *reply);
} sections[] = {
    {"status", {"KV.STATUS"}, ctl_redact_map},
    {"exits", {"KV.CRASHES"}, ctl_redact_exits},
    {"doctor", {"KV.DOCTOR"}, ctl_redact_map},
    {"disk", {"KV.DISK"}, ctl_redact_map},
    {"info", {"INFO", "everything"}, ctl_redact_info},
    {"options", {"CONFIG", "GET", "*"}, ctl_redact_options},
    {"shards", {"KV.SHARD", "LIST"}, ctl_redact_shards},
};

static enum ctl_exit report_no_members(struct ctl *ctl, const struct ctl_doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        const struct ctl_doctor_probe *probe = &doctor->visits[i];
        if (probe->outcome == CTL_DOCTOR_DENIED)
            return ctl_complain(ctl, CTL_REFUSED, kv_err_name(KV_ERR_FAILED),
                                "no node accepts kvctl: %s%s", probe->why,
                                ctl_access_hint(probe->why));
    }
    return ctl_complain(ctl, CTL_NO_ANSWER, "unreachable",
                        "no node answers (%s); each node's log has its crash reports",
                        doctor->visits[0].why);
}

/* Prints why @member has no answer, with @advice if it may be down. */
static enum ctl_exit report_missing(const struct ctl *ctl, const struct ctl_doctor_member *member,
                                    const char *advice)
{
    if (member->attempt != NULL && member->attempt->outcome == CTL_DOCTOR_DENIED) {
        ctl_note(ctl, &(struct ctl_progress){0}, "%s rejects kvctl: %s", member->row.name,
                 member->attempt->why);
        return CTL_REFUSED;
    }
    ctl_note(ctl, &(struct ctl_progress){0}, "%s does not answer: %s", member->row.name, advice);
    return CTL_NO_ANSWER;
}

/* Finds the members as doctor does, which needs no leader, and runs @action on them. */
static enum ctl_exit with_members(struct ctl *ctl, const struct ctl_args *args,
                                  enum ctl_exit (*action)(struct ctl *ctl,
                                                          const struct ctl_args *args,
                                                          const struct ctl_doctor *doctor))
{
    struct ctl_doctor *doctor = mem_zero(sizeof *doctor);
    enum ctl_exit exit = ctl_doctor_ask(ctl, doctor);
    if (exit == CTL_DONE && doctor->member_count == 0) exit = report_no_members(ctl, doctor);
    if (exit == CTL_DONE) exit = action(ctl, args, doctor);
    ctl_doctor_close(doctor);
    mem_free(doctor);
    return exit;
}

/* ---- the bundle ------------------------------------------------------------------------------- */

/* Sets @exit if anything is missing. */
static json_t *collect_member(const struct ctl *ctl, const struct ctl_doctor_member *member,
                              enum ctl_exit *exit)
{
    json_t *node = json_pack("{s:s, s:b, s:b}", "name", member->row.name, "voter",
                             member->row.is_voter, "reachable", member->answer != NULL);
    if (member->answer == NULL) {
        *exit = report_missing(ctl, member, "look for a crash report in its log");
        return node;
    }
    for (size_t i = 0; i < sizeof sections / sizeof sections[0]; i++) {
        const struct section *section = &sections[i];
        const struct kv_reply *reply = NULL;
        struct kv_bytes words[WORDS_MAX];
        size_t count = 0;
        for (; count < WORDS_MAX && section->words[count] != NULL; count++)
            words[count] = kv_text(section->words[count]);

        /* The text of an error may name the user, so it stays out of the file. */
        const enum kv_err err = kv_command(member->answer->kv, KV_READ, words, count, &reply);
        json_object_set_new(node, section->name,
                            err == KV_OK ? section->redact(reply) : json_null());
        if (err == KV_OK) continue;
        /* An older release has nothing to collect for a command that it lacks. */
        if (strstr(kv_message(member->answer->kv), "unknown command") == NULL)
            *exit = ctl_exit_of(err);
        ctl_note(ctl, &(struct ctl_progress){0}, "%s: '%s' is left out: %s", member->row.name,
                 section->name, kv_message(member->answer->kv));
    }
    return node;
}

/* Returns 0 or an errno value. */
static int write_new_file(const char *path, const json_t *bundle)
{
    FILE *file = fopen(path, "wxe");
    if (file == NULL) return errno;
    const bool is_written = json_dumpf(bundle, file, JSON_INDENT(1)) == 0 &&
                            fputc('\n', file) != EOF;
    if (fclose(file) == 0 && is_written) return 0;

    const int code = errno != 0 ? errno : EIO;
    (void)unlink(path); /* The first error is the one to report. */
    return code;
}

static enum ctl_exit write_bundle(struct ctl *ctl, const struct ctl_args *args,
                                  const struct ctl_doctor *doctor)
{
    const char *path = args->words[0].data;
    enum ctl_exit exit = CTL_DONE;
    json_t *nodes = json_array();
    for (uint32_t i = 0; i < doctor->member_count; i++)
        json_array_append_new(nodes, collect_member(ctl, &doctor->members[i], &exit));
    json_t *bundle = json_pack("{s:I, s:s, s:s, s:o}", "time_ms", (json_int_t)ctl_wall_ms(),
                               "kvctl_version", KV_VERSION, "kvctl_commit", version_commit, "nodes",
                               nodes);
    const int code = write_new_file(path, bundle);
    json_decref(bundle);
    if (code != 0)
        return ctl_complain(ctl, CTL_REFUSED, "file", "cannot write %s: %s; choose another file",
                            path, strerror(code));
    if (exit != CTL_DONE)
        return ctl_complain(ctl, exit, "incomplete",
                            "wrote %s, but it is incomplete: a full bundle needs every member and "
                            "an administrator's permissions",
                            path);

    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bool("ok", true);
        ctl_json_bytes("file", args->words[0]);
        ctl_json_end_line();
    } else {
        printf("wrote %s; it names the members, but has no keys, values or secrets\n", path);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_debug_bundle(struct ctl *ctl, const struct ctl_args *args)
{
    return with_members(ctl, args, write_bundle);
}

/* ---- blocked requests ------------------------------------------------------------------------- */

static enum ctl_exit unblock(struct ctl *ctl, const struct ctl_args *args,
                             const struct ctl_doctor *doctor)
{
    enum ctl_exit exit = ctl_confirm(ctl, args->options[CTL_YES].data != NULL,
                                     "A blocked request may crash another node. Unblock all?");
    if (exit != CTL_DONE) return exit;

    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_member *member = &doctor->members[i];
        if (member->answer == NULL) {
            exit = report_missing(ctl, member, "repeat this once it is back");
            continue;
        }
        struct kv *kv = member->answer->kv;
        const enum kv_err err = ctl_query(kv, "KV.CRASHES", "UNBLOCK", NULL);
        /* Nodes up to release 0.5 block nothing. */
        if (err == KV_OK || strstr(kv_message(kv), "unknown command") != NULL) continue;
        return ctl_complain(ctl, ctl_exit_of(err), kv_err_name(err), "%s: %s", member->row.name,
                            kv_message(kv));
    }
    if (exit != CTL_DONE)
        return ctl_complain(ctl, exit, "incomplete",
                            "requests are unblocked only on the members that answered");

    if (ctl->json) {
        ctl_json_begin();
        ctl_json_bool("ok", true);
        ctl_json_end_line();
    } else {
        puts("OK");
    }
    return CTL_DONE;
}

enum ctl_exit ctl_debug_unblock(struct ctl *ctl, const struct ctl_args *args)
{
    return with_members(ctl, args, unblock);
}

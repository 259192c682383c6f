#include "client/kvctl/ctl_upgrade.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_util.h"
#include "raft/wire.h"

#define CLIENT_LINE_SIZE 2048u

enum kv_err ctl_version_ask(struct kv *kv, struct ctl_version *version)
{
    const struct kv_reply *reply = NULL;
    const enum kv_err err = ctl_query(kv, "KV.STATUS", NULL, &reply);
    *version = (struct ctl_version){0};
    if (err != KV_OK) return err;
    version->level = ctl_field_number(reply, "level");
    version->active = ctl_field_number(reply, "active_version");
    version->supported = ctl_field_number(reply, "supported_version");
    version->can_roll_back = ctl_field_number(reply, "can_roll_back") != 0;
    return KV_OK;
}

void ctl_version_put_json(const struct ctl_version *version)
{
    ctl_json_uint("active_version", version->active);
    ctl_json_uint("supported_version", version->supported);
    ctl_json_bool("can_roll_back", version->can_roll_back);
}

/* Returns the level of a release such as "0.5.0"; WIRE_LEVEL for this one and for later ones. */
static uint64_t level_of_release(const char *release)
{
    for (uint8_t level = WIRE_LEVEL; level-- > 0;) {
        const char *name = wire_level_release(level);
        if (strncmp(release, name, strlen(name)) == 0 && release[strlen(name)] == '.') return level;
    }
    return WIRE_LEVEL;
}

/* ---- status ---------------------------------------------------------------------------------- */

/* Release 0.4 reports itself as 0.3.0, but knows the JSON commands. An arity error needs no permission. */
static bool knows_json(struct kv *kv)
{
    const struct kv_reply *reply = NULL;
    return ctl_query(kv, "JSON.TYPE", NULL, &reply) != KV_OK &&
           strstr(kv_message(kv), "wrong number of arguments") != NULL;
}

/* For a cluster whose node at hand is too old to report its version. */
static void derive_version(const struct kv_cluster *cluster, bool has_json,
                           struct ctl_version *version)
{
    version->active = WIRE_LEVEL;
    version->can_roll_back = true;
    for (size_t i = 0; i < cluster->node_count; i++) {
        if (cluster->nodes[i].version[0] == 0) continue;
        uint64_t level = level_of_release(cluster->nodes[i].version);
        if (level == WIRE_LEVEL_LARGE && has_json) level = WIRE_LEVEL_JSON;
        if (level < version->active) version->active = level;
        if (level > version->supported) version->supported = level;
    }
}

static void put_status_json(const struct kv_cluster *cluster, const struct ctl_version *version)
{
    ctl_json_begin();
    ctl_version_put_json(version);
    if (version->can_roll_back)
        ctl_json_text("rollback_release", wire_level_release(version->active));
    ctl_json_list_begin("nodes");
    for (size_t i = 0; i < cluster->node_count; i++) {
        ctl_json_begin();
        ctl_json_text("name", cluster->nodes[i].name);
        ctl_json_text("version", cluster->nodes[i].version);
        ctl_json_end();
    }
    ctl_json_end();
    ctl_json_end_line();
}

static void put_status_text(const struct kv_cluster *cluster, const struct ctl_version *version)
{
    bool is_upgraded = true;
    (void)printf("active version: %" PRIu64 "\nsupported version: %" PRIu64 "\n", version->active,
                 version->supported);
    for (size_t i = 0; i < cluster->node_count; i++) {
        const char *release = cluster->nodes[i].version;
        is_upgraded &= release[0] != 0 && level_of_release(release) == WIRE_LEVEL;
        (void)fputs(i == 0 ? "nodes: " : ", ", stdout);
        ctl_put_text(kv_text(cluster->nodes[i].name), true);
        (void)fputc(' ', stdout);
        ctl_put_text(kv_text(release[0] != 0 ? release : "unknown"), true);
    }
    if (!version->can_roll_back) {
        (void)puts("\nrollback: not possible; the version is finalized");
        return;
    }
    (void)printf("\nrollback: possible, to release %s\nnext: %s kvctl upgrade finalize\n",
                 wire_level_release(version->active),
                 is_upgraded ? "when you no longer need a rollback, run"
                             : "start all nodes with the new release, then run");
}

enum ctl_exit ctl_upgrade_status(struct ctl *ctl, const struct ctl_args *args)
{
    struct kv_cluster cluster;
    struct ctl_version version;
    (void)args;
    const enum kv_err barrier = ctl_sync_barrier(ctl);
    enum kv_err err = ctl_version_ask(ctl->kv, &version);
    const bool has_json = err == KV_OK && version.supported == 0 && knows_json(ctl->kv);
    if (err == KV_OK) err = kv_status(ctl->kv, &cluster);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (version.supported == 0) derive_version(&cluster, has_json, &version);

    if (ctl->json) {
        put_status_json(&cluster, &version);
    } else {
        put_status_text(&cluster, &version);
    }
    return barrier == KV_OK ? CTL_DONE : ctl_sync_report_stale(ctl, barrier, "status");
}

/* ---- finalize -------------------------------------------------------------------------------- */

/* The leader checks this too, but one of an older release does not know the command. */
static enum ctl_exit check_releases(struct ctl *ctl)
{
    struct kv_cluster cluster;
    const enum kv_err err = kv_status(ctl->kv, &cluster);
    if (err != KV_OK) return ctl_failed(ctl, err);
    for (size_t i = 0; i < cluster.node_count; i++) {
        const struct kv_node *node = &cluster.nodes[i];
        if (level_of_release(node->version) < WIRE_LEVEL)
            return ctl_complain(ctl, CTL_REFUSED, "too_old",
                                "nothing was changed: %s runs release %s; upgrade it first",
                                node->name, node->version);
    }
    return CTL_DONE;
}

/* @line is from CLIENT LIST. */
static enum ctl_exit check_client(const struct ctl *ctl, const char *line)
{
    static const char library[] = " lib-name=kvclient lib-ver=";
    const char *release = strstr(line, library);
    const char *address = strstr(line, " addr=");
    if (release == NULL || address == NULL || strstr(line, " cmd=kv.backup") == NULL)
        return CTL_DONE;
    release += strlen(library);
    address += strlen(" addr=");
    if (level_of_release(release) == WIRE_LEVEL) return CTL_DONE;
    return ctl_complain(ctl, CTL_REFUSED, "old_kvctl",
                        "nothing was changed: kvctl %.*s at %.*s is reading backup data, and may "
                        "fail on the new formats; upgrade that archiver or standby first, or add "
                        "--force",
                        (int)strcspn(release, " "), release, (int)strcspn(address, " "), address);
}

static enum ctl_exit check_backup_readers(const struct ctl *ctl,
                                          const struct ctl_sync_member *member)
{
    const struct kv_reply *list = NULL;
    enum ctl_exit exit = CTL_DONE;
    if (ctl_query(member->kv, "CLIENT", "LIST", &list) != KV_OK || list->data == NULL)
        return ctl_complain(ctl, CTL_REFUSED, "unchecked",
                            "nothing was changed: cannot look for older archivers on %s (%s); "
                            "--force skips this check",
                            member->name, kv_message(member->kv));
    for (const char *at = list->data; exit == CTL_DONE && *at != 0; at += *at == '\n') {
        char line[CLIENT_LINE_SIZE];
        const size_t size = strcspn(at, "\n");
        (void)snprintf(line, sizeof line, "%.*s", (int)size, at);
        exit = check_client(ctl, line);
        at += size;
    }
    return exit;
}

static enum ctl_exit check_all_backup_readers(const struct ctl *ctl, const struct ctl_sync *sync)
{
    enum ctl_exit exit = CTL_DONE;
    if (sync->count == 0)
        return check_backup_readers(ctl, &(struct ctl_sync_member){"the node", ctl->kv});
    for (size_t i = 0; exit == CTL_DONE && i < sync->count; i++)
        exit = check_backup_readers(ctl, &sync->members[i]);
    return exit;
}

/* *@is_needed is false if the version had been finalized before. */
static enum ctl_exit send_finalize(struct ctl *ctl, bool is_forced, bool is_dry_run,
                                   bool *is_needed)
{
    char version[8];
    const struct kv_reply *reply = NULL;
    (void)snprintf(version, sizeof version, "%u", WIRE_LEVEL);
    struct kv_bytes words[4] = {kv_text("KV.FINALIZE"), kv_text(version)};
    size_t count = 2;
    if (is_forced) words[count++] = kv_text("FORCE");
    if (is_dry_run) words[count++] = kv_text("DRYRUN");
    const enum kv_err err = kv_command(ctl->kv, KV_WRITE, words, count, &reply);
    if (err == KV_ERR_UNKNOWN)
        return ctl_complain(
            ctl, is_dry_run ? CTL_NO_ANSWER : CTL_UNKNOWN, is_dry_run ? "unavailable" : "unknown",
            "%s, because not all shards answered in time: run kvctl doctor, then repeat this "
            "command",
            is_dry_run ? "nothing was changed" : "the upgrade may not be finalized");
    if (err != KV_OK) return ctl_failed(ctl, err);
    *is_needed = reply->integer != 0;
    return CTL_DONE;
}

static void note_compact_layout(const struct ctl *ctl)
{
    const struct kv_bytes words[] = {kv_text("CONFIG"), kv_text("GET"), kv_text("data-layout")};
    const struct kv_reply *reply = NULL;
    if (kv_command(ctl->kv, KV_READ, words, 3, &reply) == KV_OK &&
        streq(ctl_field_text(reply, "data-layout"), "compact"))
        ctl_note(ctl, &(struct ctl_progress){0},
                 "data-layout is compact, so that data which may be from release 0.4 keeps its "
                 "size; for faster partial writes to strings, see docs/reference/strings.md");
}

static void put_outcome(const struct ctl *ctl, bool is_needed, bool is_dry_run)
{
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_uint("version", WIRE_LEVEL);
        ctl_json_bool("finalized", !is_needed || !is_dry_run);
        ctl_json_bool("changed", is_needed && !is_dry_run);
        ctl_json_end_line();
    } else if (!is_needed) {
        (void)printf("cluster version %u is active already\n", WIRE_LEVEL);
    } else if (is_dry_run) {
        (void)printf("cluster version %u can be finalized; nothing was changed\n", WIRE_LEVEL);
    } else {
        (void)printf("cluster version %u is active; a rollback is no longer possible\n",
                     WIRE_LEVEL);
    }
}

enum ctl_exit ctl_upgrade_finalize(struct ctl *ctl, const struct ctl_args *args)
{
    const bool is_forced = args->options[CTL_FORCE].data != NULL;
    const bool is_dry_run = args->options[CTL_DRY_RUN].data != NULL;
    struct ctl_sync sync;
    bool is_needed = false;
    enum ctl_exit exit = check_releases(ctl);
    /* Even a dry run replies only when all shards have the version, so it completes an interrupted run. */
    if (exit == CTL_DONE) exit = send_finalize(ctl, is_forced, true, &is_needed);
    if (exit != CTL_DONE) return exit;

    ctl_sync_open(ctl, &sync);
    if (is_needed && !is_forced) exit = check_all_backup_readers(ctl, &sync);
    if (exit == CTL_DONE && is_needed && !is_dry_run) {
        exit = ctl_confirm(ctl, args->options[CTL_YES].data != NULL,
                           "No node can return to an earlier release after this. Finalize?");
        if (exit == CTL_DONE) exit = send_finalize(ctl, is_forced, false, &is_needed);
        if (exit == CTL_DONE) ctl->effect = "the upgrade was finalized";
    }
    if (exit == CTL_DONE) {
        ctl_sync_wait(ctl, &sync);
        if (is_needed && !is_dry_run) note_compact_layout(ctl);
        put_outcome(ctl, is_needed, is_dry_run);
    }
    ctl_sync_close(&sync);
    return exit;
}

/* kvctl doctor: states what protects the cluster: its backup, its zones, and the reach of an undo. */
#include "client/kvctl/ctl_doctor.h"

#include <stdio.h>

#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"

#define INDENT_SIZE 4u

/* The leader knows best, and a member without a leader least. */
static int rank_of(const struct ctl_doctor *doctor, const struct ctl_doctor_probe *answer)
{
    return streq(answer->name, doctor->leader) ? 2 : answer->leader[0] != 0;
}

/* Returns the best reply that has the zones, or else the backups; or an empty one. */
static const struct ctl_doctor_probe *best_answer(const struct ctl_doctor *doctor, bool of_zones)
{
    static const struct ctl_doctor_probe unknown;
    const struct ctl_doctor_probe *best = &unknown;
    if (of_zones && doctor->is_leader_unknown) return best; /* It counts the others as down. */
    for (uint32_t i = 0; i < doctor->member_count; i++) {
        const struct ctl_doctor_probe *answer = doctor->members[i].answer;
        if (answer == NULL || !(of_zones ? answer->has_zones : answer->backups.is_reported))
            continue;
        if (best == &unknown || rank_of(doctor, answer) > rank_of(doctor, best)) best = answer;
    }
    return best;
}

const struct ctl_doctor_backups *ctl_doctor_backups(const struct ctl_doctor *doctor)
{
    return &best_answer(doctor, false)->backups;
}

static bool has_backup(const struct ctl_doctor_backups *backups)
{
    return backups->is_reported && backups->age_ms >= 0;
}

/* For a cluster with no known backup and no known keys. */
static const char *absence_text(const struct ctl_doctor_backups *backups)
{
    if (!backups->is_reported || !backups->is_current) return "unknown";
    return backups->is_complete ? "never, and the cluster has no keys"
                                : "never; unknown whether the cluster has keys";
}

/* ---- text ------------------------------------------------------------------------------------ */

void ctl_doctor_put_line(struct buf *line, size_t width)
{
    buf_u8(line, 0);
    ctl_put_words((const char *)line->data, 0, INDENT_SIZE, width, false);
    buf_close(line);
}

static void describe_zones(const struct ctl_doctor_probe *answer, struct buf *line)
{
    const struct zone_verdict *zones = &answer->zones;
    buf_text(line, "survives the loss of a zone: ");
    if (zones->tolerance == ZONE_TOLERANCE_UNCONFIGURED) {
        buf_text(line, "no zones are configured");
        return;
    }
    buf_text(line, doctor_zones_name(zones->tolerance));
    if (zones->member[0] != 0) buf_printf(line, "; %s reports no zone", zones->member);
    if (zones->failure_count > 0) buf_text(line, "; ");
    doctor_zones_describe(zones, answer->has_shards, line);
}

static void describe_reach(uint64_t since_ms, struct buf *line)
{
    char date[TIMESTAMP_SIZE];
    char age[FINDING_SIZE_TEXT];
    const uint64_t now_ms = (uint64_t)ctl_wall_ms();
    if (since_ms == 0) {
        buf_text(line, "undo reach: unknown");
        return;
    }
    buf_printf(line, "undo reach: every change since %s (%s ago)", timestamp_format(since_ms, date),
               finding_time_text(now_ms > since_ms ? now_ms - since_ms : 0, age));
}

static void describe_flush(struct undo_flush_status flush, struct buf *line)
{
    static const char *const texts[] = {
        [UNDO_FLUSH_GONE] = "can only be undone from an earlier backup or an archive (--source)",
        [UNDO_FLUSH_UNKNOWN] = "unknown whether it can be undone",
        [UNDO_FLUSH_UNPROTECTED] = "no grace period; its data is kept only within retention",
        [UNDO_FLUSH_PROTECTED] = "can be undone until "};
    char date[TIMESTAMP_SIZE];
    buf_printf(line, "last flush: %s%s", texts[flush.state],
               flush.state == UNDO_FLUSH_PROTECTED ? timestamp_format(flush.until_ms, date) : "");
}

/* Scripts rely on the lines of release 0.4, up to the flushes, so all others come after them. */
void ctl_doctor_put_protection(const struct ctl_doctor *doctor, size_t width)
{
    const struct ctl_doctor_backups *backups = ctl_doctor_backups(doctor);
    struct buf line = {0};
    char age[FINDING_SIZE_TEXT];
    if (has_backup(backups)) {
        (void)printf("last backup: %s ago\n", finding_time_text((uint64_t)backups->age_ms, age));
    } else if (backups->is_missing) {
        buf_text(&line, "last backup: none; run `kvctl backup stream` or `kvctl backup save`");
        ctl_doctor_put_line(&line, width);
    }
    ctl_doctor_put_flushes(backups, width);

    if (backups->flush_count > 0) {
        describe_flush(backups->flushes[0].undo, &line);
        ctl_doctor_put_line(&line, width);
    }
    if (!has_backup(backups) && !backups->is_missing) {
        buf_printf(&line, "last backup: %s", absence_text(backups));
        ctl_doctor_put_line(&line, width);
    }
    describe_reach(backups->undo_since_ms, &line);
    ctl_doctor_put_line(&line, width);
    describe_zones(best_answer(doctor, true), &line);
    ctl_doctor_put_line(&line, width);
    if (backups->is_complete || !backups->is_reported) return;
    buf_printf(&line, "unknown whether there are further %s",
               has_backup(backups) && !backups->is_current ? "backups or flushes" : "flushes");
    ctl_doctor_put_line(&line, width);
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void json_zones(const struct zone_verdict *zones)
{
    ctl_json_text("zone_tolerance", doctor_zones_name(zones->tolerance));
    ctl_json_list_begin("zone_failures");
    for (uint32_t i = 0; i < zones->failure_count; i++) {
        ctl_json_begin();
        ctl_json_text("zone", zones->failures[i].zone);
        ctl_json_list_begin("shards");
        for (uint64_t left = zones->failures[i].shards; left != 0; left &= left - 1)
            ctl_json_int(NULL, __builtin_ctzll(left));
        ctl_json_end();
        ctl_json_end();
    }
    ctl_json_end();
}

void ctl_doctor_json_protection(const struct ctl_doctor *doctor)
{
    const struct ctl_doctor_backups *backups = ctl_doctor_backups(doctor);
    if (has_backup(backups)) ctl_json_int("backup_age_ms", backups->age_ms);
    ctl_doctor_json_flushes(backups);
    ctl_json_bool("flushes_known", backups->is_reported && backups->is_complete);
    ctl_json_text("backup", has_backup(backups)                           ? "present"
                            : backups->is_reported && backups->is_current ? "none"
                                                                          : "unknown");
    if (backups->undo_since_ms != 0) ctl_json_uint("undo_since_ms", backups->undo_since_ms);
    if (backups->flush_count > 0) {
        const struct undo_flush_status flush = backups->flushes[0].undo;
        ctl_json_text("last_flush", undo_status_flush_name(flush.state));
        if (flush.until_ms != 0) ctl_json_uint("last_flush_until_ms", flush.until_ms);
    }
    json_zones(&best_answer(doctor, true)->zones);
}

/* doctor_backup.c - findings about missing and stale backups. deploy/monitoring/alerts.yml has the same age limits. */
#include "node/monitoring/doctor_inner.h"

#include "node/engine/shard.h"
#include "node/monitoring/backup_status.h"
#include "node/runtime/context.h"

#define MINUTE_MS UINT64_C(60000)
#define STREAM_AGE_MAX_MS (5 * MINUTE_MS)
#define SAVE_AGE_MAX_MS (MINUTE_MS * 60 * 26) /* A daily backup may take two hours. */
#define MISSING_GRACE_MS (60 * MINUTE_MS)     /* Time to set up backups for a new cluster. */

static void check_missing(struct core *core, uint64_t missing_ms)
{
    if (missing_ms < MISSING_GRACE_MS) return;
    doctor_observe(core, DOCTOR_NO_BACKUP, FINDING_NOTE, "", missing_ms, finding_advice_no_backup,
                   "%s", finding_no_backup);
}

static void check_age(struct core *core)
{
    const uint64_t stream_ms = backup_status_get(core, BACKUP_KIND_STREAM).age_ms;
    const uint64_t age_ms = backup_status_age_ms(core);
    char text[FINDING_SIZE_TEXT];
    if (stream_ms != BACKUP_STATUS_NONE && stream_ms > STREAM_AGE_MAX_MS) {
        doctor_observe(core, DOCTOR_ARCHIVE_STALE, FINDING_WARNING, "",
                       stream_ms - STREAM_AGE_MAX_MS,
                       "Check that `kvctl backup stream` is running, and read its log. If you "
                       "retired the archiver, run `redis-cli KV.BACKUPDONE CLEAR STREAM`.",
                       "The archive was last up to date %s ago. Later writes may not be archived.",
                       finding_time_text(stream_ms, text));
    } else if (age_ms != BACKUP_STATUS_NONE && age_ms > SAVE_AGE_MAX_MS) {
        doctor_observe(core, DOCTOR_BACKUP_STALE, FINDING_WARNING, "", age_ms - SAVE_AGE_MAX_MS,
                       "Run `kvctl backup save`, and check the job that schedules it. If you "
                       "take no regular backups, run `redis-cli KV.BACKUPDONE CLEAR SAVE`.",
                       "The last backup was saved %s ago.", finding_time_text(age_ms, text));
    }
}

void doctor_check_backups(struct core *core, struct doctor *doctor)
{
    const struct shard *shard = core->shard;
    doctor->no_backup_ms = backup_status_is_missing(core)
                               ? doctor->no_backup_ms + doctor->elapsed_ms
                               : 0;
    /* A follower's status may be out of date, and a leader without disk space cannot record backups. */
    if (!shard_ready(shard) || !shard_may_delete_elements(shard)) return;
    check_missing(core, doctor->no_backup_ms);
    check_age(core);
}

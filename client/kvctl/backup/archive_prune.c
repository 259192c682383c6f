#include "client/kvctl/backup/archive_prune.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/timestamp.h"

#define GRACE_MS_MAX (6u * 3600000u)
#define NOTICE_MS 86400000u /* Before a shorter --keep takes effect. */

enum err archive_prune_mark(struct archive *archive, const struct archive_catalog *catalog,
                            uint64_t keep_ms, uint64_t wall_ms, uint64_t *expired_index,
                            char *message)
{
    const uint64_t grace_ms = keep_ms < GRACE_MS_MAX ? keep_ms : GRACE_MS_MAX;
    struct archive_object floor = {
        .kind = ARCHIVE_FLOOR, .cluster_id = archive->cluster_id, .wall_ms = wall_ms};
    *expired_index = 0;
    /* If the newer snapshots were lost, the hidden ones are the last. */
    if (catalog->snapshots.count == 0) return OK;
    for (uint64_t i = 0; i < catalog->floors.count; i++) {
        if (catalog->floors.items[i].wall_ms + grace_ms <= wall_ms)
            *expired_index = catalog->floors.items[i].index;
    }
    /* One clock that jumps ahead must not expire the archive. */
    const struct archive_objects *newest = catalog->logs.count > 0 ? &catalog->logs
                                                                   : &catalog->snapshots;
    const uint64_t cluster_ms = newest->items[newest->count - 1].wall_ms;
    const uint64_t now_ms = cluster_ms < wall_ms ? cluster_ms : wall_ms;
    for (uint64_t i = 1; i < catalog->snapshots.count; i++) {
        if (catalog->snapshots.items[i].wall_ms + keep_ms > now_ms) break;
        floor.index = catalog->snapshots.items[i].index;
    }
    return floor.index > catalog->floor_index ? archive_put_marker(archive, &floor, message) : OK;
}

static bool uses_generation(const struct archive_objects *objects, uint64_t generation)
{
    for (uint64_t i = 0; i < objects->count; i++) {
        if (objects->items[i].generation == generation) return true;
    }
    return false;
}

/* An upload writes its marker, its parts and its snapshot, and then deletes the marker. With listings in the order
 * below, each of its parts is therefore seen together with the marker or the snapshot. */
static enum err delete_parts(struct archive *archive, uint64_t expired_index,
                             const atomic_bool *is_cancelled, char *message)
{
    struct archive_objects parts = {0};
    struct archive_objects uploads = {0};
    struct archive_objects snapshots = {0};
    enum err err = archive_find(archive, ARCHIVE_PART, 0, &parts, message);
    if (err == OK) err = archive_find(archive, ARCHIVE_UPLOAD, expired_index, &uploads, message);
    if (err == OK)
        err = archive_find(archive, ARCHIVE_SNAPSHOT, expired_index, &snapshots, message);
    for (uint64_t i = 0; i < parts.count && snapshots.count > 0 && err == OK && !*is_cancelled;
         i++) {
        const uint64_t generation = parts.items[i].generation;
        if (!uses_generation(&uploads, generation) && !uses_generation(&snapshots, generation))
            err = archive_delete(archive, &parts.items[i], message);
    }
    archive_objects_close(&parts);
    archive_objects_close(&uploads);
    archive_objects_close(&snapshots);
    return err;
}

enum err archive_prune_expired(struct archive *archive, uint64_t expired_index,
                               const atomic_bool *is_cancelled, char *message)
{
    static const enum archive_kind kinds[] = {ARCHIVE_SNAPSHOT, ARCHIVE_UPLOAD, ARCHIVE_LOG,
                                              ARCHIVE_GAP, ARCHIVE_FLOOR};
    struct archive_objects objects = {0};
    enum err err = OK;
    for (size_t k = 0; k < sizeof kinds / sizeof kinds[0] && err == OK; k++) {
        err = archive_find(archive, kinds[k], 0, &objects, message);
        for (uint64_t i = 0; i < objects.count && err == OK && !*is_cancelled; i++) {
            if (objects.items[i].index < expired_index)
                err = archive_delete(archive, &objects.items[i], message);
        }
    }
    archive_objects_close(&objects);
    return err == OK ? delete_parts(archive, expired_index, is_cancelled, message) : err;
}

/* The head and the cluster marker come last, so an interrupted deletion is found again. */
static enum err delete_history(struct archive *archive, const atomic_bool *is_cancelled,
                               char *message)
{
    struct archive_objects objects = {0};
    enum err err = OK;
    for (enum archive_kind kind = ARCHIVE_LOG; kind <= ARCHIVE_CLUSTER && err == OK; kind++) {
        err = archive_find(archive, kind, 0, &objects, message);
        for (uint64_t i = 0; i < objects.count && err == OK && !*is_cancelled; i++)
            err = archive_delete(archive, &objects.items[i], message);
    }
    archive_objects_close(&objects);
    return err;
}

static bool has_history(const struct cut *cut, uint64_t cluster_id)
{
    for (uint32_t i = 0; i < cut->count; i++) {
        if (cut->shards[i].cluster_id == cluster_id) return true;
    }
    return false;
}

static enum err delete_removed_shards(struct archive *archive, const struct cut *newest,
                                      uint64_t wall_ms, const atomic_bool *is_cancelled,
                                      char *message)
{
    const uint64_t cluster_id = archive->cluster_id;
    struct archive_objects shards = {0};
    archive_select(archive, cluster_id, 0);
    enum err err = archive_find_clusters(archive, NULL, &shards, message);
    for (uint64_t i = 0; i < shards.count && (err == OK || err == ERR_NOT_FOUND); i++) {
        struct archive_head head;
        archive->cluster_id = shards.items[i].cluster_id;
        if (has_history(newest, archive->cluster_id)) continue;
        err = archive_get_head(archive, &head, message);
        const uint64_t end_ms = head.wall_ms > head.log.wall_ms ? head.wall_ms : head.log.wall_ms;
        /* A shard that is newer than the cut may have no time yet. */
        if (end_ms != 0 && end_ms < wall_ms) err = delete_history(archive, is_cancelled, message);
    }
    archive_select(archive, 0, cluster_id);
    archive_objects_close(&shards);
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err archive_prune_shards(struct archive *archive, const struct cut *newest, uint64_t wall_ms,
                              const atomic_bool *is_cancelled, char *message)
{
    struct archive_objects cuts = {0};
    enum err err = archive_find(archive, ARCHIVE_CUTS, 0, &cuts, message);
    for (uint64_t i = 0; i + 1 < cuts.count && err == OK && !*is_cancelled; i++) {
        if (cuts.items[i + 1].wall_ms + ARCHIVE_CUTS_SPAN_MS > wall_ms) break;
        err = archive_delete(archive, &cuts.items[i], message);
    }
    archive_objects_close(&cuts);
    /* A remaining cut is at most two spans older than @wall_ms, and must keep its shards. */
    if (err != OK || wall_ms < 3 * ARCHIVE_CUTS_SPAN_MS) return err;
    return delete_removed_shards(archive, newest, wall_ms - 3 * ARCHIVE_CUTS_SPAN_MS, is_cancelled,
                                 message);
}

/* ---- changes of --keep ----------------------------------------------------------------------- */

uint64_t archive_prune_keep_ms(const struct archive_object *keep)
{
    return (uint64_t)ctl_wall_ms() < keep->wall_ms ? keep->previous_keep_ms : keep->keep_ms;
}

/* What a floor at a time hides of all shards' present snapshots. */
struct loss {
    uint64_t snapshot_count;
    uint64_t oldest_ms; /* Of any snapshot; UINT64_MAX: there is none. */
};

static enum err find_loss(struct archive *archive, uint64_t wall_ms, struct loss *loss,
                          char *message)
{
    const uint64_t cluster_id = archive->cluster_id;
    struct archive_objects shards = {0};
    struct archive_objects objects = {0};
    *loss = (struct loss){.oldest_ms = UINT64_MAX};
    archive_select(archive, cluster_id, 0);
    enum err err = archive_find_clusters(archive, NULL, &shards, message);
    if (err == ERR_NOT_FOUND) err = OK;
    for (uint64_t at = 0; at <= shards.count && err == OK; at++) {
        archive_select(archive, at > 0 ? cluster_id : 0,
                       at > 0 ? shards.items[at - 1].cluster_id : cluster_id);
        err = archive_find(archive, ARCHIVE_FLOOR, 0, &objects, message);
        if (err == OK)
            err = archive_find(archive, ARCHIVE_SNAPSHOT, archive_objects_last_index(&objects),
                               &objects, message);
        for (uint64_t i = 0; i < objects.count; i++) {
            if (objects.items[i].wall_ms < loss->oldest_ms)
                loss->oldest_ms = objects.items[i].wall_ms;
            /* The newest one is lost too if a later one is taken in time. */
            loss->snapshot_count += objects.items[i + 1 < objects.count ? i + 1 : i].wall_ms <=
                                    wall_ms;
        }
    }
    archive_select(archive, 0, cluster_id);
    archive_objects_close(&shards);
    archive_objects_close(&objects);
    return err;
}

static void warn(const struct ctl *ctl, const struct archive_object *keep, const struct loss *loss,
                 uint64_t end_ms, bool is_confirmed)
{
    char times[3][TIMESTAMP_SIZE];
    ctl_note(ctl, &(struct ctl_progress){0},
             "warning: --keep is shorter than this archive's retention so far: from %s on, it "
             "deletes up to %" PRIu64 " of the present snapshots and their log, and the points "
             "from %s to %s can no longer be restored%s",
             timestamp_format(keep->wall_ms, times[0]), loss->snapshot_count,
             timestamp_format(loss->oldest_ms, times[1]), timestamp_format(end_ms, times[2]),
             is_confirmed ? ""
                          : "; to keep them, restart the archiver with a longer --keep before "
                            "then; to delete them now, add --yes");
}

enum err archive_prune_configure(struct archive *archive, const struct ctl *ctl, uint64_t keep_ms,
                                 bool is_confirmed, struct archive_object *keep, char *message)
{
    const uint64_t now_ms = (uint64_t)ctl_wall_ms();
    struct archive_objects records = {0};
    struct loss loss = {.oldest_ms = UINT64_MAX};
    enum err err = archive_find(archive, ARCHIVE_KEEP, 0, &records, message);
    const struct archive_object last = records.count > 0 ? records.items[records.count - 1]
                                                         : (struct archive_object){0};
    archive_objects_close(&records);
    const uint64_t before_ms = archive_prune_keep_ms(&last);
    bool is_shorter = keep_ms != 0 && (before_ms == 0 || keep_ms < before_ms);
    /* Release 0.3 did not record the option, so it counts as shorter if the archive reaches further back than that. */
    if (err == OK && is_shorter && last.index == 0) {
        err = find_loss(archive, 0, &loss, message);
        is_shorter = loss.oldest_ms < now_ms && now_ms - loss.oldest_ms > keep_ms;
    }
    const bool waits = is_shorter && !is_confirmed;
    const bool is_recorded = last.index > 0 && last.keep_ms == keep_ms && waits == is_shorter;
    *keep = is_recorded ? last
                        : (struct archive_object){.kind = ARCHIVE_KEEP,
                                                  .cluster_id = archive->cluster_id,
                                                  .index = last.index + 1,
                                                  .keep_ms = keep_ms,
                                                  .previous_keep_ms = waits ? before_ms : keep_ms,
                                                  .wall_ms = now_ms + (waits ? NOTICE_MS : 0)};
    const uint64_t end_ms = keep->wall_ms > keep_ms ? keep->wall_ms - keep_ms : 0;
    if (err == OK && is_shorter) err = find_loss(archive, end_ms, &loss, message);
    if (err == OK && is_shorter && loss.oldest_ms < end_ms)
        warn(ctl, keep, &loss, end_ms, is_confirmed);
    return err == OK && !is_recorded ? archive_put_marker(archive, keep, message) : err;
}

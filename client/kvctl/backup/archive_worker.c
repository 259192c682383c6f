/* The archiver's threads for snapshots, pruning and compaction, so that none of these delays the log. */
#include "client/kvctl/backup/archive_stream_inner.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_prune.h"
#include "client/kvctl/backup/archive_snapshot.h"
#include "client/kvctl/ctl_util.h"

#define FINAL_ATTEMPTS 3u
#define CHECK_MS 60000u /* Between listings, whichever shard they are for. */

/* The decision rests on a listing, so it covers another archiver's snapshots, and objects that were lost. */
static enum err ensure_snapshot(struct archive_shard *shard, struct archive_catalog *catalog,
                                bool may_renew, char *message)
{
    struct archiver *archiver = shard->archiver;
    struct archive *archive = &archiver->worker_archive;
    uint64_t index = shard->leader_index;
    archiver_select(archive, shard);
    enum err err = archive_catalog_load(archive, ARCHIVE_CATALOG_RECENT, catalog, message);
    const struct archive_object *newest = archive_snapshot_newest(catalog, archive->key_id);
    if (err == OK && newest != NULL && newest->index < catalog->from_index) {
        err = archive_catalog_load(archive, newest->index, catalog, message);
        newest = archive_snapshot_newest(catalog, archive->key_id);
    }
    if (err != OK) return err;
    const bool is_usable = newest != NULL && newest->index >= shard->gap_index &&
                           archive_catalog_range(catalog, newest).index >= catalog->log_index;
    const bool is_lost = !is_usable && archiver_has_snapshot(shard) &&
                         archive_objects_last_index(&catalog->gaps) <= shard->snapshot_index;
    if (is_lost) {
        ctl_note(&archiver->worker_ctl, &(struct ctl_progress){0},
                 "warning: objects have disappeared from %s, and earlier points may be lost; "
                 "taking a new snapshot; check the store and run backup verify",
                 archive->url);
    }
    /* An archiver of release 0.3 that still runs rewrites its head. */
    if (is_lost || (shard->id.id == 0 && archiver->is_fenced))
        err = archive_register(archive, shard->id.id == 0 && !archiver->is_legacy, message);
    if (err != OK && err != ERR_EXISTS) return err;
    shard->snapshot_index = is_usable ? newest->index : 0;
    if (is_usable &&
        !archive_snapshot_is_due(catalog, newest, archiver->options->snapshot_interval_ms))
        return OK;
    if (is_usable && !may_renew) return ERR_MORE;
    err = archive_snapshot_upload(
        archive, &archiver->worker_ctl, archiver->is_sharded ? &shard->id : NULL,
        archiver->options->keep_ms, &archiver->is_preempted, &index, message);
    if (err == OK) shard->snapshot_index = index;
    return err;
}

/* No point before shard 0's expired floor @index can be restored, so nothing needs the other shards' state there. */
static enum err prune_shards(struct archiver *archiver, uint64_t index, char *message)
{
    struct archive *archive = &archiver->worker_archive;
    struct archive_objects snapshots = {0};
    struct cut newest;
    enum err err = archive_cuts_newest(archive, &newest, message);
    if (err == OK) err = archive_find(archive, ARCHIVE_SNAPSHOT, index, &snapshots, message);
    if (err == OK && newest.count > 0 && snapshots.count > 0)
        err = archive_prune_shards(archive, &newest, snapshots.items[0].wall_ms,
                                   &archiver->is_preempted, message);
    archive_objects_close(&snapshots);
    return err;
}

static enum err prune(struct archive_shard *shard, const struct archive_catalog *catalog,
                      uint64_t keep_ms, char *message)
{
    struct archiver *archiver = shard->archiver;
    struct archive *archive = &archiver->worker_archive;
    uint64_t index = 0;
    /* While another shard is down, the newest cut can become older than --keep. */
    if (archiver->is_sharded && shard->cut_index < archive_objects_last_index(&catalog->snapshots))
        return OK;
    const enum err marked = archive_prune_mark(archive, catalog, keep_ms, (uint64_t)ctl_wall_ms(),
                                               &index, message);
    if (index <= shard->pruned_index) return marked;
    /* This runs even if the marker could not be written, because the store may be full. */
    enum err err = archive_prune_expired(archive, index, &archiver->is_preempted, message);
    if (err == OK && archiver->is_sharded && shard->id.id == 0)
        err = prune_shards(archiver, index, message);
    if (err != OK || archiver->is_preempted) return err;
    shard->pruned_index = index;
    ctl_note(&archiver->worker_ctl, &(struct ctl_progress){0},
             "pruned the archive before index %" PRIu64, index);
    return marked;
}

/* Takes the shard that has waited longest. Those without a snapshot come first, because they prevent cuts. */
static struct archive_shard *dequeue(struct archiver *archiver)
{
    int64_t earliest_ms = ctl_now_ms();
    archiver_lock(archiver);
    archiver->working = NULL;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        struct archive_shard *shard = archiver->shards[id];
        if (shard == NULL || !shard->is_resumed || shard->is_cancelled ||
            ctl_now_ms() < shard->uploading.next_ms)
            continue;
        int64_t due_ms = shard->unchecked_size >= ARCHIVE_SNAPSHOT_LOG_SIZE / 4 ? 0
                                                                                : shard->check_ms;
        if (!archiver_has_snapshot(shard)) due_ms = -1;
        if (due_ms >= earliest_ms) continue;
        earliest_ms = due_ms;
        archiver->working = shard;
    }
    archiver->is_preempted = archiver->is_ending;
    struct archive_shard *shard = archiver->working;
    archiver_unlock(archiver);
    return shard;
}

void *archive_worker_run(void *argument)
{
    struct archiver *archiver = argument;
    while (!archiver->is_ending) {
        struct archive_shard *shard = dequeue(archiver);
        struct archive_catalog catalog = {0};
        if (shard == NULL) {
            ctl_sleep_ms(ARCHIVE_STREAM_POLL_MS);
            continue;
        }
        shard->unchecked_size = 0;
        const enum err err = ensure_snapshot(shard, &catalog, archiver_has_snapshot(shard),
                                             shard->uploading.message);
        const uint64_t keep_ms = archive_prune_keep_ms(&archiver->keep);
        const uint64_t quarter_ms = archiver->options->snapshot_interval_ms / 4;
        const uint64_t round_ms = (uint64_t)archiver->shard_count * CHECK_MS;
        if (err != ERR_MORE && !archiver->is_preempted) {
            archive_retry_note(&shard->uploading, &archiver->worker_ctl, err);
            if (keep_ms > 0 && ctl_now_ms() >= shard->pruning.next_ms)
                archive_retry_note(&shard->pruning, &archiver->worker_ctl,
                                   prune(shard, &catalog, keep_ms, shard->pruning.message));
            shard->check_ms = ctl_now_ms() +
                              (int64_t)(quarter_ms < round_ms ? quarter_ms : round_ms);
        }
        archive_catalog_close(&catalog);
    }
    return NULL;
}

enum err archive_worker_finish(struct archive_shard *shard, char *message)
{
    enum err err = ERR_AGAIN;
    shard->archiver->is_preempted = false;
    for (uint32_t i = 0; i < FINAL_ATTEMPTS && err != OK && err != ERR_MORE; i++) {
        struct archive_catalog catalog = {0};
        err = ensure_snapshot(shard, &catalog, false, message);
        archive_catalog_close(&catalog);
    }
    return err == ERR_MORE ? OK : err;
}

void *archive_worker_compact(void *argument)
{
    struct archiver *archiver = argument;
    struct archive *archive = &archiver->compactor_archive;
    struct archive_compact *compact = &archiver->compact;
    struct archive_retry compacting = {.activity = "compacting the journal", .delay_max_ms = 30000};
    struct archive_retry deleting = {.activity = "deleting obsolete journal objects",
                                     .delay_max_ms = 600000};
    archive_select(archive, 0, archiver->cluster_id);
    do {
        const uint64_t keep_ms = archive_prune_keep_ms(&archiver->keep);
        compact->size_max = archiver_journal_size(archiver);
        compact->age_ms = keep_ms > 0 && keep_ms < ARCHIVE_COMPACT_AGE_MS ? keep_ms
                                                                          : ARCHIVE_COMPACT_AGE_MS;
        /* A reader of release 0.3 that does not see the new head must soon meet another object that it rejects. Its
         * follower of a sharded archive polls only cuts/. */
        if (archiver->is_sharded ? !compact->has_moved[ARCHIVE_CUTS]
                                 : !archiver->is_fenced && !compact->has_moved[ARCHIVE_LOG])
            compact->age_ms = 0;
        if (ctl_now_ms() >= compacting.next_ms)
            archive_retry_note(&compacting, archiver->ctl,
                               archive_compact_step(archive, compact, compacting.message));
        if (ctl_now_ms() >= deleting.next_ms)
            archive_retry_note(&deleting, archiver->ctl,
                               archive_compact_delete(archive, compact, deleting.message));
        if (!archiver->is_ending) ctl_sleep_ms(2L * ARCHIVE_STREAM_POLL_MS);
    } while (!archiver->is_ending);
    return NULL;
}

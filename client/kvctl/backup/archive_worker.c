#include "client/kvctl/backup/archive_worker.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_prune.h"
#include "client/kvctl/backup/archive_retry.h"
#include "client/kvctl/backup/archive_snapshot.h"
#include "client/kvctl/ctl_util.h"

#define POLL_MS 100
#define FINAL_ATTEMPTS 3u
#define CHECK_MS_MAX 60000u

void archive_worker_note_merge(struct archive_worker *worker, uint64_t index)
{
    uint64_t old = worker->merged_index;
    while (old == 0 || index < old) {
        if (atomic_compare_exchange_weak(&worker->merged_index, &old, index)) break;
    }
}

bool archive_worker_has_snapshot(const struct archive_worker *worker)
{
    const uint64_t index = worker->snapshot_index;
    return index > 0 && index >= worker->gap_index;
}

/* The decision rests on a listing, so it covers another archiver's snapshots, and objects that were lost. */
static enum err ensure_snapshot(struct archive_worker *worker, struct archive_catalog *catalog,
                                bool is_final, char *message)
{
    struct archive *archive = &worker->archive;
    uint64_t index = worker->leader_index;
    enum err err = archive_catalog_load(archive, ARCHIVE_CATALOG_RECENT, catalog, message);
    const struct archive_object *newest = archive_snapshot_newest(catalog, archive->key_id);
    if (err == OK && newest != NULL && newest->index < catalog->from_index) {
        err = archive_catalog_load(archive, newest->index, catalog, message);
        newest = archive_snapshot_newest(catalog, archive->key_id);
    }
    if (err != OK) return err;
    const bool is_usable = newest != NULL && newest->index >= worker->gap_index &&
                           archive_catalog_range(catalog, newest).index >= catalog->log_index;
    if (!is_usable && archive_worker_has_snapshot(worker) &&
        archive_objects_last_index(&catalog->gaps) <= worker->snapshot_index) {
        const struct archive_object cluster = {.kind = ARCHIVE_CLUSTER,
                                               .cluster_id = archive->cluster_id};
        ctl_note(&worker->ctl, &(struct ctl_progress){0},
                 "warning: objects have disappeared from %s, and earlier points may be lost; "
                 "taking a new snapshot; check the store and run backup verify",
                 archive->url);
        err = archive_put_marker(archive, &cluster, message);
        if (err != OK) return err;
    }
    worker->snapshot_index = is_usable ? newest->index : 0;
    if (is_usable &&
        (is_final || !archive_snapshot_is_due(catalog, newest, worker->snapshot_interval_ms)))
        return OK;
    err = archive_snapshot_upload(archive, &worker->ctl, worker->shard, worker->keep_ms,
                                  &worker->is_cancelled, &index, message);
    if (err == OK) worker->snapshot_index = index;
    return err;
}

/* No point before shard 0's expired floor @index can be restored, so nothing needs the other shards' state there. */
static enum err prune_shards(struct archive_worker *worker, uint64_t index, char *message)
{
    struct archive *archive = &worker->archive;
    struct archive_objects snapshots = {0};
    struct cut newest;
    enum err err = archive_cuts_newest(archive, &newest, message);
    if (err == OK) err = archive_find(archive, ARCHIVE_SNAPSHOT, index, &snapshots, message);
    if (err == OK && newest.count > 0 && snapshots.count > 0)
        err = archive_prune_shards(archive, &newest, snapshots.items[0].wall_ms,
                                   &worker->is_cancelled, message);
    archive_objects_close(&snapshots);
    return err;
}

static enum err prune(struct archive_worker *worker, const struct archive_catalog *catalog,
                      char *message)
{
    uint64_t index = 0;
    /* While another shard is down, the newest cut can become older than --keep. */
    if (worker->shard != NULL &&
        worker->cut_index < archive_objects_last_index(&catalog->snapshots))
        return OK;
    const enum err marked = archive_prune_mark(&worker->archive, catalog, worker->keep_ms,
                                               (uint64_t)ctl_wall_ms(), &index, message);
    if (index <= worker->pruned_index) return marked;
    /* This runs even if the marker could not be written, because the store may be full. */
    enum err err = archive_prune_expired(&worker->archive, index, &worker->is_cancelled, message);
    if (err == OK && worker->shard != NULL && worker->shard->id == 0)
        err = prune_shards(worker, index, message);
    if (err != OK || worker->is_cancelled) return err;
    worker->pruned_index = index;
    ctl_note(&worker->ctl, &(struct ctl_progress){0}, "pruned the archive before index %" PRIu64,
             index);
    return marked;
}

static enum err delete_merged(struct archive_worker *worker, char *message)
{
    const uint64_t index = atomic_exchange(&worker->merged_index, 0);
    const enum err err = archive_prune_merged(&worker->archive, index, &worker->is_cancelled,
                                              message);
    if (err != OK) archive_worker_note_merge(worker, index);
    return err;
}

void *archive_worker_run(void *argument)
{
    struct archive_worker *worker = argument;
    struct archive_retry snapshots = {.activity = "archiving a snapshot", .delay_max_ms = 30000};
    struct archive_retry pruning = {.activity = "pruning"};
    struct archive_retry merging = {.activity = "deleting merged objects", .delay_max_ms = 600000};
    const uint64_t quarter_ms = worker->snapshot_interval_ms / 4;
    int64_t check_ms = 0;
    for (; !worker->is_cancelled; ctl_sleep_ms(POLL_MS)) {
        const int64_t now_ms = ctl_now_ms();
        if (now_ms >= snapshots.next_ms &&
            (now_ms >= check_ms || !archive_worker_has_snapshot(worker))) {
            struct archive_catalog catalog = {0};
            const enum err err = ensure_snapshot(worker, &catalog, false, snapshots.message);
            worker->is_failing = err != OK;
            if (!worker->is_cancelled) archive_retry_note(&snapshots, &worker->ctl, err);
            if (!worker->is_cancelled && worker->keep_ms > 0)
                archive_retry_note(&pruning, &worker->ctl,
                                   prune(worker, &catalog, pruning.message));
            archive_catalog_close(&catalog);
            check_ms = ctl_now_ms() +
                       (int64_t)(quarter_ms < CHECK_MS_MAX ? quarter_ms : CHECK_MS_MAX);
        }
        if (!worker->is_cancelled && worker->merged_index != 0 && now_ms >= merging.next_ms)
            archive_retry_note(&merging, &worker->ctl, delete_merged(worker, merging.message));
    }
    return NULL;
}

enum err archive_worker_finish(struct archive_worker *worker, char *message)
{
    enum err err = ERR_AGAIN;
    worker->is_cancelled = false;
    for (uint32_t i = 0; i < FINAL_ATTEMPTS && err != OK; i++) {
        struct archive_catalog catalog = {0};
        err = ensure_snapshot(worker, &catalog, true, message);
        archive_catalog_close(&catalog);
    }
    return err;
}

#include "client/kvctl/backup/archive_prune.h"

#include <stdlib.h>

#include "client/kvctl/backup/archive_cuts.h"

#define GRACE_MS_MAX (6u * 3600000u)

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

/* Sorts an object before those that it contains. */
static int compare_ranges(const void *left, const void *right)
{
    const struct archive_object *a = left;
    const struct archive_object *b = right;
    if (a->first_index != b->first_index) return a->first_index < b->first_index ? -1 : 1;
    return (a->index < b->index) - (a->index > b->index);
}

enum err archive_prune_merged(struct archive *archive, uint64_t index,
                              const atomic_bool *is_cancelled, char *message)
{
    struct archive_objects logs = {0};
    const struct archive_object *cover = NULL;
    enum err err = archive_find(archive, ARCHIVE_LOG, index, &logs, message);
    if (logs.count > 0) qsort(logs.items, logs.count, sizeof *logs.items, compare_ranges);
    for (uint64_t i = 0; i < logs.count && err == OK && !*is_cancelled; i++) {
        const struct archive_object *log = &logs.items[i];
        if (log->key_id != archive->key_id) continue;
        if (cover == NULL || log->index > cover->index) cover = log;
        /* Equal ranges both stay, or two archivers could each delete one. */
        if (compare_ranges(cover, log) != 0) err = archive_delete(archive, log, message);
    }
    archive_objects_close(&logs);
    return err;
}

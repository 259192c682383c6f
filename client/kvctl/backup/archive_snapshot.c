#include "client/kvctl/backup/archive_snapshot.h"

#include <inttypes.h>

#include "client/kvctl/backup/fetch_snapshot.h"
#include "storage/base/mem.h"

#define GENERATION_MS_MAX (7u * 86400000u)

struct upload {
    struct archive *archive;
    const atomic_bool *is_cancelled;
    uint64_t generation_ms; /* The age at which a generation ends. */
    struct fetch_snapshot fetch;
    bool has_fetch_failed;
    struct archive_object snapshot;
    struct archive_objects parts; /* Those that the generation already has. */
    struct archive_objects listing;
    struct buf payload;
    uint64_t uploaded_size;
    struct ctl_progress progress;
};

static const struct archive_object *newest_of(const struct archive_objects *objects,
                                              uint64_t key_id)
{
    for (uint64_t i = objects->count; i > 0; i--) {
        if (objects->items[i - 1].key_id == key_id) return &objects->items[i - 1];
    }
    return NULL;
}

const struct archive_object *archive_snapshot_newest(const struct archive_catalog *catalog,
                                                     uint64_t key_id)
{
    return newest_of(&catalog->snapshots, key_id);
}

bool archive_snapshot_is_due(const struct archive_catalog *catalog,
                             const struct archive_object *snapshot, uint64_t interval_ms)
{
    uint64_t size = 0;
    uint64_t counted_index = snapshot->index;
    for (uint64_t i = 0; i < catalog->logs.count; i++) {
        const struct archive_object *log = &catalog->logs.items[i];
        if (log->index <= counted_index) continue;
        if (log->wall_ms >= snapshot->wall_ms + interval_ms) return true;
        if (log->wall_ms + interval_ms <= snapshot->wall_ms)
            return true; /* The clock stepped back. */
        /* Objects may overlap, so each counts in proportion to its new entries. */
        size += log->size / (log->index - log->first_index + 1) * (log->index - counted_index);
        counted_index = log->index;
    }
    return size >= ARCHIVE_SNAPSHOT_LOG_SIZE && size >= snapshot->size;
}

static enum err put_marker(struct upload *upload, char *message)
{
    struct archive_object marker = upload->snapshot;
    marker.kind = ARCHIVE_UPLOAD;
    return archive_put_marker(upload->archive, &marker, message);
}

/* Parts are deleted only with their whole generation, so a generation ends once it is old or mostly garbage. */
static bool is_worth_extending(const struct upload *upload)
{
    const struct manifest *manifest = &upload->fetch.manifest;
    uint64_t reused = 0;
    if ((uint64_t)ctl_wall_ms() - upload->snapshot.generation >= upload->generation_ms)
        return false;
    for (uint32_t i = 0; i < manifest->file_count; i++) {
        reused += align_up(manifest->files[i].used, ARCHIVE_PART_SIZE) / ARCHIVE_PART_SIZE;
        reused -= archive_objects_missing_parts(&upload->parts, &upload->snapshot,
                                                &manifest->files[i]);
    }
    return 2 * reused >= upload->parts.count;
}

/* Finds the newest snapshot or interrupted upload. Its index is 0 if there is none. */
static enum err find_parent(struct upload *upload, struct archive_object *parent, char *message)
{
    static const enum archive_kind kinds[] = {ARCHIVE_SNAPSHOT, ARCHIVE_UPLOAD};
    for (size_t k = 0; k < sizeof kinds / sizeof kinds[0]; k++) {
        const enum err err = archive_find(upload->archive, kinds[k], parent->index,
                                          &upload->listing, message);
        if (err != OK) return err;
        const struct archive_object *newest = newest_of(&upload->listing, upload->archive->key_id);
        if (newest != NULL) *parent = *newest;
    }
    return OK;
}

static enum err choose_generation(struct upload *upload, char *message)
{
    struct archive *archive = upload->archive;
    struct archive_object parent = {0};
    enum err err = find_parent(upload, &parent, message);
    upload->snapshot.generation = parent.generation;
    if (err == OK && parent.index > 0)
        err = archive_find(archive, ARCHIVE_PART, parent.generation, &upload->parts, message);
    if (err != OK) return err;
    if (parent.index > 0 && is_worth_extending(upload)) {
        const bool has_marker = parent.kind == ARCHIVE_UPLOAD &&
                                parent.index == upload->snapshot.index;
        /* Pruning writes its floor and then lists the markers. Either it sees this marker, or this sees its floor. */
        if (!has_marker) err = put_marker(upload, message);
        if (err == OK)
            err = archive_find(archive, ARCHIVE_FLOOR, parent.index + 1, &upload->listing, message);
        if (err != OK || upload->listing.count == 0) return err;
    }
    upload->snapshot.generation = (uint64_t)ctl_wall_ms();
    upload->parts.count = 0;
    return put_marker(upload, message);
}

/* A part is written only once it is verified, because a resumed upload keeps it. @done_size shows the progress. */
static enum err upload_file(struct upload *upload, const struct log_file *file, uint64_t done_size,
                            char *message)
{
    struct fetch_snapshot *fetch = &upload->fetch;
    struct buf *payload = &upload->payload;
    bool is_last = false;
    payload->size = 0;
    for (uint64_t offset = 0; offset < file->used; offset += ARCHIVE_PART_SIZE) {
        const struct archive_object part = archive_format_part(&upload->snapshot, file, offset);
        while (!is_last && (payload->size < ARCHIVE_PART_SIZE ||
                            fetch->verifier.offset < offset + ARCHIVE_PART_SIZE)) {
            if (*upload->is_cancelled)
                return err_say(ERR_CLOSED, message, "the upload was cancelled");
            const enum err err = fetch_snapshot_next(fetch, file, &is_last, message);
            upload->has_fetch_failed = err != OK;
            if (err != OK) return err;
            buf_append(payload, fetch->chunk.data, fetch->chunk.size);
        }
        const uint64_t size = payload->size < ARCHIVE_PART_SIZE ? payload->size : ARCHIVE_PART_SIZE;
        if (archive_objects_find_part(&upload->parts, &part) == NULL) {
            const enum err err = archive_put(upload->archive, &part, slice_of(payload->data, size),
                                             0, message);
            if (err != OK) return err;
            upload->uploaded_size += size;
        }
        buf_shift(payload, size);
        ctl_progress_show(&upload->progress, done_size + offset + size, upload->snapshot.size);
    }
    return OK;
}

static enum err commit(struct upload *upload, char *message)
{
    struct archive *archive = upload->archive;
    struct archive_object *snapshot = &upload->snapshot;
    struct archive_objects *listing = &upload->listing;
    char ignored[ERR_MESSAGE_SIZE];
    enum err err = archive_find(archive, ARCHIVE_SNAPSHOT, 0, listing, message);
    for (uint64_t i = 0; i < listing->count && listing->items[i].index < snapshot->index; i++)
        snapshot->previous_index = listing->items[i].index;
    upload->payload.size = 0;
    manifest_encode(&upload->fetch.manifest, &upload->payload);
    if (err == OK)
        err = archive_put(archive, snapshot, buf_slice(&upload->payload),
                          upload->fetch.manifest.state_hash, message);
    if (err != OK) return err;
    /* The snapshot now protects its generation. A marker that cannot be deleted is harmless. */
    err = archive_find(archive, ARCHIVE_UPLOAD, 0, listing, ignored);
    for (uint64_t i = 0; i < listing->count && err == OK; i++) {
        const struct archive_object *marker = &listing->items[i];
        if (marker->generation == snapshot->generation && marker->index <= snapshot->index)
            err = archive_delete(archive, marker, ignored);
    }
    return OK;
}

static enum err attempt(struct upload *upload, char *message)
{
    const struct manifest *manifest = &upload->fetch.manifest;
    uint64_t done_size = 0;
    upload->has_fetch_failed = false;
    upload->snapshot = (struct archive_object){.kind = ARCHIVE_SNAPSHOT,
                                               .cluster_id = upload->archive->cluster_id,
                                               .key_id = upload->archive->key_id,
                                               .index = manifest->base_index,
                                               .wall_ms = upload->fetch.wall_ms,
                                               .size = manifest_files_size(manifest)};
    fetch_snapshot_rewind(
        &upload->fetch); /* An interrupted file's parts may be in another generation. */
    enum err err = choose_generation(upload, message);
    for (uint32_t i = 0; i < manifest->file_count && err == OK; i++) {
        const struct log_file *file = &manifest->files[i];
        if (archive_objects_missing_parts(&upload->parts, &upload->snapshot, file) > 0)
            err = upload_file(upload, file, done_size, message);
        done_size += file->used;
    }
    return err == OK ? commit(upload, message) : err;
}

enum err archive_snapshot_upload(struct archive *archive, struct ctl *ctl,
                                 const struct cut_shard *shard, uint64_t keep_ms,
                                 const atomic_bool *is_cancelled, uint64_t *index, char *message)
{
    struct upload *upload = mem_zero(sizeof *upload);
    char sizes[2][CTL_SIZE_TEXT];
    upload->archive = archive;
    upload->is_cancelled = is_cancelled;
    upload->generation_ms = keep_ms > 0 && keep_ms < GENERATION_MS_MAX ? keep_ms
                                                                       : GENERATION_MS_MAX;
    upload->fetch.node.ctl = ctl;
    upload->fetch.node.cluster_id = archive->cluster_id;
    if (shard != NULL) fetch_node_select_shard(&upload->fetch.node, shard);
    upload->fetch.is_cancelled = is_cancelled;
    ctl_progress_begin(&upload->progress, ctl, "uploading a snapshot");
    enum err err = fetch_snapshot_begin(&upload->fetch, message);
    while (err == OK) {
        if (upload->fetch.manifest.base_index < *index) {
            err = err_say(ERR_FOREIGN, message,
                          "the cluster's log now ends before index %" PRIu64
                          ": it was restored or created again; use a new URL for it",
                          *index);
            break;
        }
        err = attempt(upload, message);
        if (!upload->has_fetch_failed) break;
        err = fetch_snapshot_retry(&upload->fetch, err, message);
    }
    ctl_progress_end(&upload->progress);
    if (err == OK) {
        *index = upload->snapshot.index;
        ctl_note(ctl, &upload->progress,
                 "archived a snapshot%s%s at index %" PRIu64 " from %s: %s, of which %s is new",
                 shard != NULL ? " of shard " : "", upload->fetch.node.shard_text, *index,
                 fetch_node_name(&upload->fetch.node),
                 ctl_size_text(upload->snapshot.size, sizes[0]),
                 ctl_size_text(upload->uploaded_size, sizes[1]));
    }
    fetch_snapshot_close(&upload->fetch);
    archive_objects_close(&upload->parts);
    archive_objects_close(&upload->listing);
    buf_close(&upload->payload);
    mem_free(upload);
    return err;
}

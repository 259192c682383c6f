/* source_archive.c - an archive as a source. An archiver may write, merge and prune it meanwhile. */
#include "client/kvctl/backup/source_archive.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_catalog.h"
#include "client/kvctl/backup/archive_journal.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

#define ATTEMPTS_MAX 3u
#define RANGES_SHOWN_MAX 2u
#define POLL_MS 200
#define LIVE_MS (ARCHIVE_HEARTBEAT_MS + 4000) /* An older head means that no archiver keeps up. */
/* A clock that was further ahead than this does not hide the times that follow its correction. */
#define CLOCK_STEP_MS_MAX 86400000u

struct archive_source {
    struct source source;
    struct archive archive;
    struct archive_catalog catalog;
    struct archive_object snapshot;
    struct buf part; /* The part that was read last. */
    uint64_t part_file_id;
    uint64_t part_offset;
    int64_t listed_ms;         /* Or when the head last changed. */
    const struct ctl *patient; /* See object_store_set_patient(). */
};

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    struct archive_source *self = (struct archive_source *)source;
    const struct log_file *file = manifest_find(&source->manifest, file_id);
    if (file == NULL || offset > file->used || size > file->used - offset)
        return err_say(ERR_CORRUPT, message, "read beyond the snapshot's file %016" PRIx64,
                       file_id);
    for (uint64_t done = 0; done < size;) {
        const uint64_t skip = (offset + done) % ARCHIVE_PART_SIZE;
        const uint64_t start = offset + done - skip;
        if (self->part.size == 0 || self->part_file_id != file_id || self->part_offset != start) {
            const enum err err = archive_get_part(&self->archive, &self->snapshot, file, start,
                                                  &self->part, message);
            if (err != OK) return archive_is_transient(err) ? ERR_AGAIN : err;
            self->part_file_id = file_id;
            self->part_offset = start;
        }
        const uint64_t left = self->part.size - skip;
        const uint64_t taken = left < size - done ? left : size - done;
        memcpy((uint8_t *)data + done, self->part.data + skip, taken);
        done += taken;
    }
    return OK;
}

/* ---- the log --------------------------------------------------------------------------------- */

static enum err list_from(struct archive_source *self, uint64_t index, char *message)
{
    self->listed_ms = ctl_now_ms();
    return archive_catalog_load(&self->archive, index, &self->catalog, message);
}

/* Reading the head is cheap, but only a listing finds what an archiver wrote just before it crashed. */
static enum err update(struct source *source, bool should_list, char *message)
{
    struct archive_source *self = (struct archive_source *)source;
    struct archive_catalog *catalog = &self->catalog;
    const uint64_t wall_ms = catalog->head.wall_ms;
    /* The caller reports an outage, and decides how long to wait. */
    object_store_set_patient(self->archive.store, NULL);
    const enum err err = should_list ? list_from(self, source->last_index, message)
                                     : archive_get_head(&self->archive, &catalog->head, message);
    object_store_set_patient(self->archive.store, self->patient);
    /* The archive was readable when it was opened, so even rejected credentials may be temporary. */
    if (err != OK) return err == ERR_NEWER ? err : ERR_AGAIN;
    if (catalog->head.wall_ms != wall_ms) self->listed_ms = ctl_now_ms();
    if (!should_list && catalog->head.log_index > source->last_index) {
        catalog->logs.count = 0;
        if (catalog->head.log.index > 0) archive_objects_add(&catalog->logs, &catalog->head.log);
        archive_journal_add_items(&self->archive, ARCHIVE_LOG, source->last_index + 1,
                                  &catalog->logs);
    }
    if (catalog->head.log_index > source->last_index) source->last_index = catalog->head.log_index;
    if (catalog->log_index > source->last_index) source->last_index = catalog->log_index;
    return OK;
}

static enum err refresh(struct source *source, char *message)
{
    return update(source, true, message);
}

uint64_t source_archive_current_ms(const struct source *source)
{
    if (source->refresh != refresh) return 0;
    const struct archive_head *head = &((const struct archive_source *)source)->catalog.head;
    return source->last_index >= head->log_index ? head->wall_ms : 0;
}

/* Tries each listed object that contains the entry. */
static enum err read_listed(struct archive_source *self, uint64_t index, struct buf *records,
                            char *message)
{
    const struct archive_objects *logs = &self->catalog.logs;
    uint64_t low = 0;
    for (uint64_t high = logs->count; low < high;) {
        const uint64_t middle = low + (high - low) / 2;
        if (logs->items[middle].index < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    enum err err = err_say(
        ERR_NOT_FOUND, message,
        "the archive lacks the log entry %" PRIu64
        ": it is in a gap, was pruned, or its object is missing; see kvctl backup list",
        index);
    for (uint64_t i = low; i < logs->count; i++) {
        if (logs->items[i].first_index > index) continue;
        err = archive_get(&self->archive, &logs->items[i], records, message);
        self->source.state_hash = self->archive.state_hash;
        if (archive_is_transient(err)) break;
        if (err != OK) continue;
        uint64_t skip = 0;
        for (uint64_t at = logs->items[i].first_index, size = 0; at < index; at++, skip += size) {
            struct record record;
            err = record_decode_trusted(slice_of(records->data + skip, records->size - skip),
                                        &record, &size);
            CHECK(err == OK);
        }
        if (skip > 0) buf_shift(records, skip);
        break;
    }
    return err;
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    struct archive_source *self = (struct archive_source *)source;
    buf_close(&self->part);
    records->size = 0;
    const bool should_list = ctl_now_ms() - self->listed_ms >= LIVE_MS;
    if (index > source->last_index) self->patient = NULL; /* This is a follower. */
    enum err err = index > source->last_index ? update(source, should_list, message) : OK;
    if (err != OK || index > source->last_index) return err;
    err = read_listed(self, index, records, message);
    /* The object may be new, or merged into another. */
    for (uint32_t i = 0; i < ATTEMPTS_MAX && err == ERR_NOT_FOUND; i++) {
        err = list_from(self, index, message);
        if (err == OK) err = read_listed(self, index, records, message);
    }
    return archive_is_transient(err) ? ERR_AGAIN : err;
}

/* ---- opening --------------------------------------------------------------------------------- */

/* Waits for a running archiver to pass @wall_ms. The listing that follows reports any error. */
static void await_time(struct archive *archive, uint64_t wall_ms)
{
    const int64_t deadline_ms = ctl_now_ms() + 2 * LIVE_MS;
    char ignored[ERR_MESSAGE_SIZE];
    struct archive_head head;
    while (ctl_now_ms() < deadline_ms && archive_get_head(archive, &head, ignored) == OK) {
        const uint64_t end_ms = head.wall_ms > head.log.wall_ms ? head.wall_ms : head.log.wall_ms;
        if (wall_ms <= end_ms || wall_ms > end_ms + LIVE_MS) return;
        if ((uint64_t)ctl_wall_ms() > end_ms + LIVE_MS) return;
        ctl_sleep_ms(POLL_MS);
    }
}

/* Only a time can choose among several clusters, because a restored cluster repeats revisions. */
static enum err choose_cluster(struct archive_source *self, const struct source_options *options,
                               char *message)
{
    const struct archive_objects *snapshots = &self->catalog.snapshots;
    const uint64_t wall_ms = options->point.wall_ms;
    struct archive_objects clusters = {0};
    struct buf ids = {0};
    uint64_t chosen = 0;
    uint64_t match_count = 0;
    enum err err = archive_find_clusters(&self->archive, options->cluster, &clusters, message);
    for (uint64_t i = 0; i < clusters.count && err == OK; i++) {
        self->archive.cluster_id = clusters.items[i].cluster_id;
        buf_printf(&ids, " %016" PRIx64, self->archive.cluster_id);
        if (wall_ms != 0) await_time(&self->archive, wall_ms);
        if (clusters.count > 1 && wall_ms != 0) {
            err = list_from(self, ARCHIVE_CATALOG_RECENT, message);
            if (err != OK || snapshots->count == 0 || wall_ms < snapshots->items[0].wall_ms)
                continue;
            const struct archive_object range = archive_catalog_range(
                &self->catalog, &snapshots->items[snapshots->count - 1]);
            if (wall_ms > range.wall_ms && wall_ms > self->catalog.head.wall_ms) continue;
        }
        chosen = self->archive.cluster_id;
        match_count++;
    }
    if (err == OK && match_count != 1) {
        err = err_say(ERR_NOT_FOUND, message,
                      "the archive has several clusters%s: see kvctl backup list, and give "
                      "--source-cluster with one of%.*s",
                      match_count == 0 ? ", and none covers that time" : "", (int)ids.size,
                      (const char *)ids.data);
    }
    self->archive.cluster_id = chosen;
    archive_objects_close(&clusters);
    buf_close(&ids);
    return err;
}

static bool precedes(const struct archive_object *snapshot, struct source_point point)
{
    if (point.revision != 0)
        return revision_of(snapshot->index, BATCH_EFFECTS_MAX) <= point.revision;
    return point.wall_ms == 0 || snapshot->wall_ms <= point.wall_ms;
}

static bool reaches(const struct archive_catalog *catalog, const struct archive_object *range,
                    struct source_point point)
{
    if (point.revision != 0) return revision_index(point.revision) <= range->index;
    if (point.wall_ms != 0) return point.wall_ms <= range->wall_ms;
    return catalog->has_head && range->index >= catalog->last_index;
}

static void suggest_ranges(const struct archive_objects *ranges, struct buf *text)
{
    for (uint64_t i = 0; i < ranges->count && i < RANGES_SHOWN_MAX; i++) {
        buf_text(text, i == 0 ? "; choose --at or --rev from " : ", or from ");
        archive_catalog_describe(&ranges->items[ranges->count - 1 - i], text);
    }
    if (ranges->count > RANGES_SHOWN_MAX) buf_text(text, ", or see kvctl backup list");
}

static enum err reject_point(struct archive_source *self, struct source_point point, char *message)
{
    struct archive_objects ranges = {0};
    struct buf text = {0};
    char problem[ERR_MESSAGE_SIZE];
    enum err err = list_from(self, 0, message);
    if (err != OK) return err;
    const bool is_newest = point.revision == 0 && point.wall_ms == 0;
    buf_printf(&text, "the archive cannot restore %s",
               is_newest ? "its newest state" : "that point");
    err = archive_catalog_check(&self->catalog, problem);
    if (err != OK) buf_printf(&text, ": %s", problem);
    archive_catalog_ranges(&self->catalog, &ranges);
    if (ranges.count == 0) buf_text(&text, "; it has no complete snapshot");
    if (err == OK && ranges.count > 0 && point.wall_ms > ranges.items[ranges.count - 1].wall_ms) {
        char times[2][TIMESTAMP_SIZE];
        buf_printf(&text,
                   ": %s is after its end, and later writes may not be archived; for its newest "
                   "state, omit --at or give --at %s",
                   timestamp_format(point.wall_ms, times[0]),
                   timestamp_format(ranges.items[ranges.count - 1].wall_ms, times[1]));
    } else if (ranges.count > 0) {
        suggest_ranges(&ranges, &text);
        if (err == OK && !is_newest) buf_text(&text, "; omit both for the newest state");
    }
    err = err_say(err != OK ? err : ERR_NOT_FOUND, message, "%.*s", (int)text.size,
                  (const char *)text.data);
    archive_objects_close(&ranges);
    buf_close(&text);
    return err;
}

static enum err load_snapshot(struct archive_source *self, char *message)
{
    struct manifest *manifest = &self->source.manifest;
    struct archive_objects parts = {0};
    enum err err = archive_get_manifest(&self->archive, &self->snapshot, manifest, message);
    if (err == OK)
        err = archive_find(&self->archive, ARCHIVE_PART, self->snapshot.generation, &parts,
                           message);
    for (uint32_t i = 0; err == OK && i < manifest->file_count; i++) {
        if (archive_objects_missing_parts(&parts, &self->snapshot, &manifest->files[i]) > 0)
            err = err_say(ERR_CORRUPT, message,
                          "a file of the snapshot at index %" PRIu64
                          " is missing: run kvctl backup verify",
                          self->snapshot.index);
    }
    archive_objects_close(&parts);
    return err;
}

/* Chooses the newest usable snapshot from which the log reaches @point. */
static enum err choose_snapshot(struct archive_source *self, const struct ctl *ctl,
                                struct source_point point, char *message)
{
    struct archive_catalog *catalog = &self->catalog;
    char reason[ERR_MESSAGE_SIZE];
    enum err failure = OK;
    enum err err = list_from(self, ARCHIVE_CATALOG_RECENT, message);
    struct archive_objects snapshots =
        catalog->snapshots; /* Taken: later listings must not change it. */
    catalog->snapshots = (struct archive_objects){0};
    for (uint64_t i = snapshots.count; i > 0 && err == OK && self->source.last_index == 0; i--) {
        self->snapshot = snapshots.items[i - 1];
        if (!precedes(&self->snapshot, point)) continue;
        if (self->snapshot.index < catalog->from_index)
            err = list_from(self, self->snapshot.index, message);
        const struct archive_object range = archive_catalog_range(catalog, &self->snapshot);
        if (err != OK || !reaches(catalog, &range, point)) break;
        const enum err result = load_snapshot(self, message);
        if (result == OK) self->source.last_index = range.index;
        if (result != OK && failure == OK) failure = err_say(result, reason, "%s", message);
        if (archive_is_transient(result) ||
            (result == ERR_PERMISSION && self->archive.identities.count == 0))
            err = result;
    }
    archive_objects_close(&snapshots);
    if (err != OK) return err;
    if (self->source.last_index == 0)
        return failure != OK ? err_say(failure, message, "%s", reason)
                             : reject_point(self, point, message);
    if (failure != OK)
        ctl_note(ctl, &(struct ctl_progress){0}, "using an earlier snapshot, because %s", reason);
    return OK;
}

/* Returns a snapshot from before the log first passed @wall_ms, or NULL. */
static const struct archive_object *find_before_time(const struct archive_catalog *catalog,
                                                     uint64_t wall_ms)
{
    const struct archive_object *log = NULL;
    const struct archive_object *found = NULL;
    for (uint64_t i = 0; i < catalog->logs.count && log == NULL; i++) {
        if (catalog->logs.items[i].wall_ms > wall_ms) log = &catalog->logs.items[i];
    }
    if (log == NULL || log->wall_ms - wall_ms > CLOCK_STEP_MS_MAX) return NULL;
    for (uint64_t i = 0; i < catalog->snapshots.count; i++) {
        const struct archive_object *snapshot = &catalog->snapshots.items[i];
        /* The clock may step within the object, so a snapshot within it is the last resort. */
        if (snapshot->index >= (found != NULL ? log->first_index : log->index)) break;
        if (snapshot->wall_ms <= wall_ms && snapshot->key_id == log->key_id &&
            archive_catalog_range(catalog, snapshot).index >= log->index)
            found = snapshot;
    }
    return found;
}

/* After the clock steps back, a snapshot with an earlier time than @wall_ms can contain later writes. This chooses one
 * that does not, or leaves the choice to choose_snapshot(). */
static enum err choose_first_occurrence(struct archive_source *self, uint64_t wall_ms,
                                        char *message)
{
    struct archive_catalog *catalog = &self->catalog;
    uint64_t from_index = 0;
    enum err err = archive_find(&self->archive, ARCHIVE_SNAPSHOT, 0, &catalog->snapshots, message);
    for (uint64_t i = catalog->snapshots.count; i > 0; i--) {
        from_index = catalog->snapshots.items[i - 1].index;
        if (catalog->snapshots.items[i - 1].wall_ms + CLOCK_STEP_MS_MAX <= wall_ms) break;
    }
    if (err == OK) err = list_from(self, from_index, message);
    const struct archive_object *snapshot = err == OK ? find_before_time(catalog, wall_ms) : NULL;
    if (snapshot == NULL) return err;
    self->snapshot = *snapshot;
    err = load_snapshot(self, message);
    if (err == OK) self->source.last_index = archive_catalog_range(catalog, snapshot).index;
    return archive_is_transient(err) ? err : OK;
}

/* True if the wall clock passed @wall_ms and then stepped back over it. */
static bool is_ambiguous(const struct archive_objects *logs, uint64_t wall_ms)
{
    uint64_t passed_index = UINT64_MAX;
    for (uint64_t i = 0; i < logs->count; i++) {
        const struct archive_object *log = &logs->items[i];
        if (log->first_index > passed_index && log->wall_min_ms <= wall_ms) return true;
        if (log->wall_ms > wall_ms && log->index < passed_index) passed_index = log->index;
    }
    return false;
}

static void close_source(struct source *source)
{
    struct archive_source *self = (struct archive_source *)source;
    archive_catalog_close(&self->catalog);
    archive_close(&self->archive);
    manifest_close(&source->manifest);
    buf_close(&self->part);
    mem_free(self);
}

enum err source_archive_choose(const struct ctl *ctl, const struct source_options *options,
                               struct archive *archive, char *message)
{
    struct archive_source *self = mem_zero(sizeof *self);
    enum err err = archive_open(&self->archive, options, message);
    object_store_set_patient(self->archive.store, ctl);
    if (err == OK) err = choose_cluster(self, options, message);
    *archive = self->archive;
    self->archive = (struct archive){0};
    close_source(&self->source);
    return err;
}

enum err source_archive_open(struct ctl *ctl, const struct source_options *options,
                             struct source **source, char *message)
{
    struct archive_source *self = mem_zero(sizeof *self);
    self->source = (struct source){
        .read_file = read_file, .read_log = read_log, .refresh = refresh, .close = close_source};
    enum err err = archive_open(&self->archive, options, message);
    self->patient = ctl;
    object_store_set_patient(self->archive.store, ctl);
    archive_select(&self->archive, options->parent_id, options->history_id);
    if (err == OK && options->history_id == 0) err = choose_cluster(self, options, message);
    if (err == OK && options->parent_id != 0 && options->point.wall_ms != 0)
        await_time(&self->archive, options->point.wall_ms);
    if (err == OK && options->point.wall_ms != 0)
        err = choose_first_occurrence(self, options->point.wall_ms, message);
    if (err == OK && self->source.last_index == 0) {
        err = choose_snapshot(self, ctl, options->point, message);
        /* The revision may be that of a snapshot's last write. The replay checks this. */
        const struct source_point rounded = {.revision = options->point.revision |
                                                         BATCH_EFFECTS_MAX};
        if (err == ERR_NOT_FOUND && options->point.revision != 0)
            err = choose_snapshot(self, ctl, rounded, message);
    }
    if (err != OK) {
        close_source(&self->source);
        return err;
    }
    if (options->point.wall_ms != 0 && is_ambiguous(&self->catalog.logs, options->point.wall_ms)) {
        ctl_note(ctl, &(struct ctl_progress){0},
                 "the cluster's clock stepped back, so that time occurred twice: using the first; "
                 "give --rev for another point");
    }
    self->source.cluster_id = self->archive.cluster_id;
    self->source.snapshot_ms = self->snapshot.wall_ms;
    *source = &self->source;
    return OK;
}

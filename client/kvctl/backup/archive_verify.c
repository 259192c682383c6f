#include "client/kvctl/backup/archive_verify.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/backup/archive_journal.h"
#include "client/kvctl/backup/archive_list.h"
#include "storage/base/mem.h"
#include "storage/hint_build.h"

#define LOG_PASSES_MAX 5u

struct verify {
    struct ctl *ctl;
    struct archive archive;
    struct archive_catalog catalog;
    struct archive_objects parts;
    bool *is_part_read; /* For each of them: snapshots share parts. */
    struct buf payload;
    uint64_t object_count;
    uint64_t size;
    uint64_t problem_count;
    char problem[ERR_MESSAGE_SIZE]; /* The first one. */
    struct ctl_progress progress;
};

/* Counts a missing or corrupt object and returns OK, so that one run finds them all. Returns other errors. */
static enum err tolerate(struct verify *verify, enum err err, const char *message)
{
    if (err != ERR_CORRUPT && err != ERR_NOT_FOUND) return err;
    if (verify->problem_count++ == 0) {
        (void)err_say(err, verify->problem, "cluster %016" PRIx64 ": %s",
                      verify->archive.cluster_id, message);
    } else if (!verify->ctl->json) {
        ctl_note(verify->ctl, &verify->progress, "%s", message);
    }
    return OK;
}

static void count_object(struct verify *verify, uint64_t size)
{
    char bytes[CTL_SIZE_TEXT];
    char text[80];
    verify->object_count++;
    verify->size += size;
    (void)snprintf(text, sizeof text, "%" PRIu64 " objects, %s", verify->object_count,
                   ctl_size_text(verify->size, bytes));
    ctl_progress_say(&verify->progress, text);
}

/* Returns ERR_NOT_FOUND if the object was deleted since it was listed. */
static enum err verify_object(struct verify *verify, const struct archive_object *object,
                              char *message)
{
    const enum err err = archive_get(&verify->archive, object, &verify->payload, message);
    if (err == OK) count_object(verify, verify->payload.size);
    return err == ERR_NOT_FOUND ? err : tolerate(verify, err, message);
}

/* Marks a part as read, and returns whether it already was. */
static bool mark_part(struct verify *verify, struct archive_object part)
{
    const struct archive_object *found = archive_objects_find_part(&verify->parts, &part);
    if (found == NULL) return false;
    const bool was_read = verify->is_part_read[found - verify->parts.items];
    verify->is_part_read[found - verify->parts.items] = true;
    return was_read;
}

static enum err verify_file(struct verify *verify, const struct archive_object *snapshot,
                            const struct hint_source *source, char *message)
{
    const struct log_file *file = source->file;
    struct hint_build build;
    enum err err = OK;
    hint_build_open(&build, source);
    for (uint64_t offset = 0; offset < file->used && err == OK; offset += ARCHIVE_PART_SIZE) {
        const struct archive_object part = archive_format_part(snapshot, file, offset);
        char name[OBJECT_NAME_SIZE];
        if (mark_part(verify, part)) break;
        err = archive_get_part(&verify->archive, snapshot, file, offset, &verify->payload, message);
        if (err != OK) break;
        count_object(verify, verify->payload.size);
        err = hint_build_feed(&build, buf_slice(&verify->payload));
        if (err == OK && offset + verify->payload.size == file->used)
            err = hint_build_finish(&build);
        if (err != OK)
            err = err_say(ERR_CORRUPT, message, "the object %s is corrupt: %s",
                          archive_format_name(&part, name), build.wrong);
    }
    hint_build_close(&build);
    return err;
}

static bool has_expired(struct verify *verify, const struct archive_object *snapshot)
{
    char ignored[ERR_MESSAGE_SIZE];
    struct archive_objects *floors = &verify->catalog.floors;
    return archive_find(&verify->archive, ARCHIVE_FLOOR, snapshot->index + 1, floors, ignored) ==
               OK &&
           floors->count > 0;
}

static enum err verify_snapshot(struct verify *verify, const struct archive_object *snapshot,
                                char *message)
{
    struct manifest manifest = {0};
    enum err err = archive_get_manifest(&verify->archive, snapshot, &manifest, message);
    if (err == OK) count_object(verify, 0);
    for (uint32_t i = 0; i < manifest.file_count && err == OK; i++) {
        const struct hint_source source = {
            .cluster_id = manifest.cluster_id, .shard = manifest.shard, .file = &manifest.files[i]};
        err = verify_file(verify, snapshot, &source, message);
    }
    manifest_close(&manifest);
    if (err == ERR_NOT_FOUND && has_expired(verify, snapshot)) return OK;
    return tolerate(verify, err, message);
}

static enum err verify_snapshots(struct verify *verify, char *message)
{
    const struct archive_objects *snapshots = &verify->catalog.snapshots;
    enum err err = archive_find(&verify->archive, ARCHIVE_PART, 0, &verify->parts, message);
    verify->is_part_read = mem_zero((verify->parts.count + 1) * sizeof(bool));
    for (uint64_t i = snapshots->count; i > 0 && err == OK; i--)
        err = verify_snapshot(verify, &snapshots->items[i - 1], message);
    /* A later snapshot may reuse the remaining parts. */
    for (uint64_t i = 0; i < verify->parts.count && err == OK; i++) {
        if (!verify->is_part_read[i]) err = verify_object(verify, &verify->parts.items[i], message);
        if (err == ERR_NOT_FOUND) err = OK;
    }
    mem_free(verify->is_part_read);
    return err;
}

/* If a log object disappears, another pass reads the one that it was merged into. */
static enum err verify_kind(struct verify *verify, enum archive_kind kind, char *message)
{
    struct archive_objects objects = {0};
    uint64_t from_index = kind == ARCHIVE_JOURNAL ? archive_journal_state(&verify->archive).mark
                                                  : 0;
    enum err err = OK;
    for (uint32_t pass = 0; pass < LOG_PASSES_MAX && from_index != UINT64_MAX && err == OK;
         pass++) {
        if (pass > 0) err = archive_journal_refresh(&verify->archive, message);
        if (err == OK)
            err = archive_journal_find(&verify->archive, kind, from_index, &objects, message);
        from_index = UINT64_MAX;
        for (uint64_t i = 0; i < objects.count && err == OK; i++) {
            err = verify_object(verify, &objects.items[i], message);
            if (err != ERR_NOT_FOUND) continue;
            if (from_index == UINT64_MAX) from_index = objects.items[i].index;
            err = pass + 1 == LOG_PASSES_MAX ? tolerate(verify, err, message) : OK;
        }
    }
    archive_objects_close(&objects);
    return err;
}

static enum err verify_history(struct verify *verify, char *message)
{
    static const enum archive_kind kinds[] = {ARCHIVE_LOG,   ARCHIVE_GAP,     ARCHIVE_UPLOAD,
                                              ARCHIVE_FLOOR, ARCHIVE_JOURNAL, ARCHIVE_MARK,
                                              ARCHIVE_KEEP};
    struct archive_object marker = {.kind = ARCHIVE_CLUSTER,
                                    .cluster_id = verify->archive.cluster_id};
    struct archive_catalog *catalog = &verify->catalog;
    enum err err = archive_catalog_load(&verify->archive, ARCHIVE_CATALOG_RECENT, catalog, message);
    const bool has_snapshot = catalog->snapshots.count > 0;
    if (err == OK) err = verify_snapshots(verify, message);
    if (err == OK) err = tolerate(verify, verify_object(verify, &marker, message), message);
    marker.kind = ARCHIVE_HEAD;
    if (err == OK && verify->archive.parent_id == 0)
        err = tolerate(verify, verify_object(verify, &marker, message), message);
    for (size_t k = 0; k < sizeof kinds / sizeof kinds[0] && err == OK; k++)
        err = verify_kind(verify, kinds[k], message);
    /* A new listing shows whether any object that disappeared meanwhile was needed. */
    if (err == OK) err = archive_catalog_load(&verify->archive, 0, catalog, message);
    if (err != OK) return err;
    err = archive_catalog_check(catalog, message);
    if (err == OK && !has_snapshot)
        err = err_say(ERR_CORRUPT, message, "there is no complete snapshot yet");
    return tolerate(verify, err, message);
}

/* Adds the shards other than 0 that the cuts in @payload name from @wall_ms on. */
static void collect_shards(struct slice payload, uint64_t wall_ms, struct archive_objects *shards)
{
    struct cut cut;
    for (struct reader reader = reader_of(payload); cut_decode(&reader, &cut);) {
        for (uint32_t i = 1; i < cut.count && cut.wall_ms >= wall_ms; i++) {
            const struct archive_object shard = {.cluster_id = cut.shards[i].cluster_id};
            uint64_t at = 0;
            while (at < shards->count && shards->items[at].cluster_id != shard.cluster_id) at++;
            if (at == shards->count) archive_objects_add(shards, &shard);
        }
    }
}

static enum err verify_cuts(struct verify *verify, struct archive_objects *shards, char *message)
{
    struct archive *archive = &verify->archive;
    const struct archive_catalog *catalog = &verify->catalog;
    const bool is_pruned = catalog->floor_index > 0 && catalog->snapshots.count > 0;
    struct archive_objects cuts = {0};
    struct cut newest;
    enum err err = archive_cuts_newest(archive, &newest, message);
    if (err == OK) err = archive_cuts_check(archive, &newest, message);
    err = tolerate(verify, err, message);
    if (err == OK) err = archive_journal_find(archive, ARCHIVE_CUTS, 0, &cuts, message);
    for (uint64_t i = 0; i < cuts.count && err == OK; i++) {
        err = archive_cuts_get(archive, &cuts.items[i], &verify->payload, message);
        if (err == OK) {
            count_object(verify, verify->payload.size);
            const bool may_be_expired = is_pruned && i + 1 < cuts.count;
            collect_shards(buf_slice(&verify->payload),
                           may_be_expired ? catalog->snapshots.items[0].wall_ms : 0, shards);
        }
        err = err == ERR_NOT_FOUND ? OK : tolerate(verify, err, message);
    }
    archive_objects_close(&cuts);
    return err;
}

static enum err verify_cluster(struct verify *verify, uint64_t cluster_id, char *message)
{
    struct archive_objects shards = {0};
    archive_select(&verify->archive, 0, cluster_id);
    enum err err = verify_history(verify, message);
    if (err == OK && verify->catalog.head.is_sharded) err = verify_cuts(verify, &shards, message);
    for (uint64_t i = 0; i < shards.count && err == OK; i++) {
        archive_select(&verify->archive, cluster_id, shards.items[i].cluster_id);
        err = verify_history(verify, message);
    }
    archive_objects_close(&shards);
    return err;
}

enum ctl_exit archive_verify(struct ctl *ctl, const struct ctl_args *args)
{
    const struct source_options options = {.location = args->words[0].data,
                                           .endpoint = args->options[CTL_ENDPOINT].data,
                                           .identity = args->options[CTL_IDENTITY].data};
    struct verify verify = {.ctl = ctl};
    struct archive_objects clusters = {0};
    char message[ERR_MESSAGE_SIZE];
    char size[CTL_SIZE_TEXT];
    ctl_progress_begin(&verify.progress, ctl, "verifying");
    enum err err = archive_open(&verify.archive, &options, message);
    object_store_set_patient(verify.archive.store, ctl);
    if (err == OK)
        err = archive_find_clusters(&verify.archive, args->options[CTL_SOURCE_CLUSTER].data,
                                    &clusters, message);
    for (uint64_t i = 0; i < clusters.count && err == OK; i++)
        err = verify_cluster(&verify, clusters.items[i].cluster_id, message);
    ctl_progress_end(&verify.progress);
    archive_catalog_close(&verify.catalog);
    if (verify.problem_count > 0) {
        err = err_say(
            ERR_CORRUPT, message,
            "%s (%s%" PRIu64
            " problem%s in all); see \"A damaged archive\" in docs/operating/continuous-backup.md",
            verify.problem, err != OK ? "at least " : "", verify.problem_count,
            verify.problem_count == 1 ? "" : "s");
    }
    if (err == OK) err = archive_list_print(ctl, &verify.archive, &clusters, message);
    if (err == OK && ctl->json) {
        ctl_json_uint("objects", verify.object_count);
        ctl_json_uint("bytes", verify.size);
        ctl_json_end_line();
    } else if (err == OK) {
        (void)printf("%s: verified %" PRIu64 " objects, %s\n", options.location,
                     verify.object_count, ctl_size_text(verify.size, size));
    }
    archive_objects_close(&clusters);
    archive_objects_close(&verify.parts);
    archive_close(&verify.archive);
    buf_close(&verify.payload);
    return err == OK ? CTL_DONE : archive_complain(ctl, err, message);
}

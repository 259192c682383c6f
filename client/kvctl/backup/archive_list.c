#include "client/kvctl/backup/archive_list.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/backup/timestamp.h"
#include "storage/base/mem.h"
#include "storage/effect.h"

static void print_point(const char *name, uint64_t index, uint64_t wall_ms)
{
    char time[TIMESTAMP_SIZE];
    char field[32];
    (void)snprintf(field, sizeof field, "%sindex", name);
    ctl_json_uint(field, index);
    (void)snprintf(field, sizeof field, "%srevision", name);
    ctl_json_uint(field, revision_of(index, BATCH_EFFECTS_MAX));
    (void)snprintf(field, sizeof field, "%stime", name);
    ctl_json_text(field, timestamp_format(wall_ms, time));
    (void)snprintf(field, sizeof field, "%stime_ms", name);
    ctl_json_uint(field, wall_ms);
}

static void print_json(const char *id, const struct archive_catalog *catalog,
                       const struct archive_objects *ranges)
{
    char problem[ERR_MESSAGE_SIZE];
    ctl_json_begin();
    ctl_json_text("cluster", id);
    ctl_json_list_begin("ranges");
    for (uint64_t i = 0; i < ranges->count; i++) {
        ctl_json_begin();
        print_point("first_", ranges->items[i].first_index, ranges->items[i].wall_min_ms);
        print_point("last_", ranges->items[i].index, ranges->items[i].wall_ms);
        ctl_json_end();
    }
    ctl_json_end();
    ctl_json_list_begin("gaps");
    for (uint64_t i = 0; i < catalog->gaps.count; i++) {
        if (!archive_catalog_is_open_gap(catalog, &catalog->gaps.items[i])) continue;
        ctl_json_begin();
        ctl_json_uint("first_index", catalog->gaps.items[i].first_index);
        ctl_json_uint("last_index", catalog->gaps.items[i].index);
        ctl_json_end();
    }
    ctl_json_end();
    ctl_json_list_begin("snapshots");
    for (uint64_t i = 0; i < catalog->snapshots.count; i++) {
        const struct archive_object *snapshot = &catalog->snapshots.items[i];
        ctl_json_begin();
        print_point("", snapshot->index, snapshot->wall_ms);
        ctl_json_uint("bytes", snapshot->size);
        ctl_json_bool("encrypted", snapshot->key_id != 0);
        ctl_json_end();
    }
    ctl_json_end();
    if (archive_catalog_check(catalog, problem) != OK) ctl_json_text("problem", problem);
    ctl_json_end();
}

static void print_text(const char *id, const struct archive_catalog *catalog,
                       const struct archive_objects *ranges)
{
    char problem[ERR_MESSAGE_SIZE];
    char time[TIMESTAMP_SIZE];
    char size[CTL_SIZE_TEXT];
    (void)printf("cluster %s\n", id);
    if (ranges->count == 0)
        (void)printf("  nothing is restorable: there is no complete snapshot\n");
    for (uint64_t i = 0; i < ranges->count; i++) {
        struct buf text = {0};
        archive_catalog_describe(&ranges->items[i], &text);
        (void)printf("  restorable  %.*s\n", (int)text.size, (const char *)text.data);
        buf_close(&text);
    }
    for (uint64_t i = 0; i < catalog->gaps.count; i++) {
        const struct archive_object *gap = &catalog->gaps.items[i];
        if (!archive_catalog_is_open_gap(catalog, gap)) continue;
        (void)printf("  gap         revisions %" PRIu64 " to %" PRIu64
                     ": the archiver fell behind\n",
                     revision_of(gap->first_index, 0), revision_of(gap->index, BATCH_EFFECTS_MAX));
    }
    if (catalog->snapshots.count > 0) {
        const struct archive_object *last = &catalog->snapshots.items[catalog->snapshots.count - 1];
        (void)printf("  snapshots   %" PRIu64 ", newest %s (%s%s)\n", catalog->snapshots.count,
                     timestamp_format(last->wall_ms, time), ctl_size_text(last->size, size),
                     last->key_id != 0 ? ", encrypted" : "");
    }
    if (archive_catalog_check(catalog, problem) != OK) (void)printf("  problem     %s\n", problem);
}

enum err archive_list_print(const struct ctl *ctl, struct archive *archive,
                            const struct archive_objects *clusters, char *message)
{
    struct archive_catalog *catalogs = mem_zero(clusters->count * sizeof *catalogs);
    struct archive_objects ranges = {0};
    enum err err = OK;
    for (uint64_t i = 0; i < clusters->count && err == OK; i++) {
        archive->cluster_id = clusters->items[i].cluster_id;
        err = archive_catalog_load(archive, 0, &catalogs[i], message);
    }
    if (err == OK && ctl->json) {
        ctl_json_begin();
        ctl_json_text("archive", archive->url);
        ctl_json_list_begin("clusters");
    }
    for (uint64_t i = 0; i < clusters->count; i++) {
        char id[20];
        (void)snprintf(id, sizeof id, "%016" PRIx64, clusters->items[i].cluster_id);
        archive_catalog_ranges(&catalogs[i], &ranges);
        if (err == OK && ctl->json) print_json(id, &catalogs[i], &ranges);
        if (err == OK && !ctl->json) print_text(id, &catalogs[i], &ranges);
        archive_catalog_close(&catalogs[i]);
    }
    if (err == OK && ctl->json) ctl_json_end();
    archive_objects_close(&ranges);
    mem_free(catalogs);
    return err;
}

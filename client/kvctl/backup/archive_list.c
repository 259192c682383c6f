#include "client/kvctl/backup/archive_list.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_cuts.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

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

static void print_json(const struct archive_catalog *catalog, const struct archive_objects *ranges)
{
    char problem[ERR_MESSAGE_SIZE];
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
}

static void print_text(const struct archive_catalog *catalog, const struct archive_objects *ranges)
{
    char problem[ERR_MESSAGE_SIZE];
    char time[TIMESTAMP_SIZE];
    char size[CTL_SIZE_TEXT];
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

/* One cluster: the histories of its current shards, in the order of the cut. */
struct listing {
    struct cut cut;
    char problem[ERR_MESSAGE_SIZE]; /* With the cut; empty: none. */
    struct archive_catalog catalogs[SHARDS_MAX];
};

static enum err load(struct archive *archive, uint64_t cluster_id, struct listing *listing,
                     char *message)
{
    archive_select(archive, 0, cluster_id);
    enum err err = archive_catalog_load(archive, 0, &listing->catalogs[0], message);
    if (err != OK || (listing->catalogs[0].has_head && !listing->catalogs[0].head.is_sharded))
        return err;
    err = archive_cuts_newest(archive, &listing->cut, message);
    if (err == OK && listing->catalogs[0].has_head)
        err = archive_cuts_check(archive, &listing->cut, message);
    if (err == ERR_CORRUPT) err = err_say(OK, listing->problem, "%s", message);
    for (uint32_t i = 1; i < listing->cut.count && err == OK; i++) {
        archive_select(archive, cluster_id, listing->cut.shards[i].cluster_id);
        err = archive_catalog_load(archive, 0, &listing->catalogs[i], message);
    }
    archive_select(archive, 0, cluster_id);
    return err;
}

static void print_history(const struct ctl *ctl, const struct archive_catalog *catalog)
{
    struct archive_objects ranges = {0};
    archive_catalog_ranges(catalog, &ranges);
    (ctl->json ? print_json : print_text)(catalog, &ranges);
    archive_objects_close(&ranges);
}

static void print_cluster_json(const struct ctl *ctl, const char *id, const struct listing *listing)
{
    const struct cut *cut = &listing->cut;
    ctl_json_begin();
    ctl_json_text("cluster", id);
    print_history(ctl, &listing->catalogs[0]);
    if (listing->problem[0] != 0) ctl_json_text("cut_problem", listing->problem);
    if (cut->count > 0) {
        print_point("cut_", cut->shards[0].index, cut->wall_ms);
        ctl_json_list_begin("shards");
        for (uint32_t i = 0; i < cut->count; i++) {
            ctl_json_begin();
            ctl_json_uint("id", cut->shards[i].id);
            print_history(ctl, &listing->catalogs[i]);
            ctl_json_end();
        }
        ctl_json_end();
    }
    ctl_json_end();
}

static void print_cluster_text(const struct ctl *ctl, const char *id, const struct listing *listing)
{
    const struct cut *cut = &listing->cut;
    char time[TIMESTAMP_SIZE];
    (void)printf("cluster %s\n", id);
    if (listing->problem[0] != 0) (void)printf("  problem     %s\n", listing->problem);
    if (cut->count == 0) print_history(ctl, &listing->catalogs[0]);
    if (cut->count > 0) (void)printf("  newest cut  %s\n", timestamp_format(cut->wall_ms, time));
    for (uint32_t i = 0; i < cut->count; i++) {
        (void)printf(" shard %u%s\n", cut->shards[i].id,
                     i == 0 ? ", and the whole cluster before its first `shard add`" : "");
        print_history(ctl, &listing->catalogs[i]);
    }
}

enum err archive_list_print(const struct ctl *ctl, struct archive *archive,
                            const struct archive_objects *clusters, char *message)
{
    struct listing *listings = mem_zero(clusters->count * sizeof *listings);
    enum err err = OK;
    for (uint64_t i = 0; i < clusters->count && err == OK; i++)
        err = load(archive, clusters->items[i].cluster_id, &listings[i], message);
    if (err == OK && ctl->json) {
        ctl_json_begin();
        ctl_json_text("archive", archive->url);
        ctl_json_list_begin("clusters");
    }
    for (uint64_t i = 0; i < clusters->count; i++) {
        char id[20];
        (void)snprintf(id, sizeof id, "%016" PRIx64, clusters->items[i].cluster_id);
        if (err == OK) (ctl->json ? print_cluster_json : print_cluster_text)(ctl, id, &listings[i]);
        for (uint32_t at = 0; at < SHARDS_MAX; at++)
            archive_catalog_close(&listings[i].catalogs[at]);
    }
    if (err == OK && ctl->json) ctl_json_end();
    mem_free(listings);
    return err;
}

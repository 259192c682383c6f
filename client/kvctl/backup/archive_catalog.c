#include "client/kvctl/backup/archive_catalog.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_journal.h"
#include "client/kvctl/timestamp.h"
#include "storage/format/effect.h"

#define LISTINGS_MAX 3u

static uint64_t max_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Adds @span, whose index is the highest so far, and joins it with the spans that it touches. */
static void add_span(struct archive_objects *spans, struct archive_object span)
{
    while (spans->count > 0 && archive_objects_last_index(spans) + 1 >= span.first_index) {
        const struct archive_object *last = &spans->items[--spans->count];
        if (last->first_index < span.first_index) span.first_index = last->first_index;
        span.wall_ms = max_of(span.wall_ms, last->wall_ms);
    }
    archive_objects_add(spans, &span);
}

static void find_missing(struct archive_catalog *catalog)
{
    const struct archive_objects *spans = &catalog->spans;
    const struct archive_objects *gaps = &catalog->gaps;
    struct archive_objects known = {0};
    catalog->spans.count = 0;
    for (uint64_t i = 0; i < catalog->logs.count; i++)
        add_span(&catalog->spans, catalog->logs.items[i]);
    for (uint64_t s = 0, g = 0; s < spans->count || g < gaps->count;) {
        const bool is_gap = s >= spans->count ||
                            (g < gaps->count && gaps->items[g].index < spans->items[s].index);
        add_span(&known, is_gap ? gaps->items[g++] : spans->items[s++]);
    }
    catalog->log_index = max_of(catalog->head.log_index, archive_objects_last_index(&known));
    catalog->missing.count = 0;
    uint64_t next = max_of(1, max_of(catalog->from_index, catalog->floor_index));
    for (uint64_t i = 0; i <= known.count; i++) {
        const struct archive_object hole = {
            .first_index = next,
            .index = i < known.count ? known.items[i].first_index - 1 : catalog->log_index};
        if (hole.first_index <= hole.index) archive_objects_add(&catalog->missing, &hole);
        if (i < known.count) next = max_of(next, known.items[i].index + 1);
    }
    archive_objects_close(&known);
}

static enum err load_once(struct archive *archive, uint64_t from_index,
                          struct archive_catalog *catalog, char *message)
{
    /* The head is written last and read first, so everything that it counts is listed. */
    enum err err = archive_journal_refresh(archive, message);
    if (err != OK) return err;
    err = archive_get_head(archive, &catalog->head, message);
    catalog->has_head = err == OK;
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT) return err;
    err = archive_find(archive, ARCHIVE_FLOOR, 0, &catalog->floors, message);
    catalog->floor_index = archive_objects_last_index(&catalog->floors);
    if (err == OK)
        err = archive_find(archive, ARCHIVE_SNAPSHOT, catalog->floor_index, &catalog->snapshots,
                           message);
    const uint64_t snapshot_index = archive_objects_last_index(&catalog->snapshots);
    catalog->from_index = from_index == ARCHIVE_CATALOG_RECENT ? snapshot_index : from_index;
    if (err == OK)
        err = archive_journal_find(archive, ARCHIVE_LOG, catalog->from_index, &catalog->logs,
                                   message);
    if (err == OK) err = archive_find(archive, ARCHIVE_GAP, 0, &catalog->gaps, message);
    if (err != OK) return err;
    find_missing(catalog);
    /* A large object that was written during the listing may follow items that the journal did not have yet. */
    if (catalog->missing.count > 0) {
        err = archive_journal_refresh(archive, message);
        if (err != OK) return err;
        archive_journal_add_items(archive, ARCHIVE_LOG, catalog->missing.items[0].first_index,
                                  &catalog->logs);
        while (archive_objects_last_index(&catalog->logs) > catalog->log_index)
            catalog->logs.count--;
        find_missing(catalog);
    }
    catalog->last_index = max_of(catalog->log_index,
                                 max_of(snapshot_index, catalog->head.snapshot_index));
    return OK;
}

enum err archive_catalog_load(struct archive *archive, uint64_t from_index,
                              struct archive_catalog *catalog, char *message)
{
    for (uint32_t i = 0; i < LISTINGS_MAX; i++) {
        char problem[ERR_MESSAGE_SIZE];
        const enum err err = load_once(archive, from_index, catalog, message);
        if (err != OK) return err;
        if (!catalog->has_head && catalog->last_index == 0) break;
        if (archive_catalog_check(catalog, problem) == OK) break;
    }
    return OK;
}

void archive_catalog_close(struct archive_catalog *catalog)
{
    archive_objects_close(&catalog->snapshots);
    archive_objects_close(&catalog->logs);
    archive_objects_close(&catalog->gaps);
    archive_objects_close(&catalog->floors);
    archive_objects_close(&catalog->spans);
    archive_objects_close(&catalog->missing);
}

struct archive_object archive_catalog_range(const struct archive_catalog *catalog,
                                            const struct archive_object *snapshot)
{
    struct archive_object range = {.first_index = snapshot->index,
                                   .index = snapshot->index,
                                   .wall_min_ms = snapshot->wall_ms,
                                   .wall_ms = snapshot->wall_ms};
    for (uint64_t i = 0; i < catalog->spans.count; i++) {
        const struct archive_object *span = &catalog->spans.items[i];
        if (span->first_index > snapshot->index + 1 || span->index <= snapshot->index) continue;
        range.index = span->index;
        range.wall_ms = max_of(range.wall_ms, span->wall_ms);
    }
    if (range.index >= catalog->head.log_index)
        range.wall_ms = max_of(range.wall_ms, catalog->head.wall_ms);
    return range;
}

void archive_catalog_ranges(const struct archive_catalog *catalog, struct archive_objects *ranges)
{
    ranges->count = 0;
    for (uint64_t i = 0; i < catalog->snapshots.count; i++) {
        const struct archive_object *snapshot = &catalog->snapshots.items[i];
        if (snapshot->index <= archive_objects_last_index(ranges)) continue;
        const struct archive_object range = archive_catalog_range(catalog, snapshot);
        archive_objects_add(ranges, &range);
    }
}

bool archive_catalog_is_open_gap(const struct archive_catalog *catalog,
                                 const struct archive_object *gap)
{
    const struct archive_object before = {.index = gap->first_index - 1};
    if (catalog->snapshots.count == 0 || gap->first_index == 1) return false;
    return gap->index > catalog->snapshots.items[0].index &&
           archive_catalog_range(catalog, &before).index < gap->index;
}

/* Searches the first @count snapshots, newest first. */
static bool lacks_snapshot(const struct archive_catalog *catalog, uint64_t count, uint64_t index)
{
    if (index == 0 || index < catalog->floor_index) return false;
    while (count > 0 && catalog->snapshots.items[count - 1].index != index) count--;
    return count == 0;
}

enum err archive_catalog_check(const struct archive_catalog *catalog, char *message)
{
    const uint64_t count = catalog->snapshots.count;
    if (!catalog->has_head)
        return err_say(ERR_CORRUPT, message,
                       "the head, in " ARCHIVE_CLUSTERS_PREFIX
                       " or the newest object in journal/, is missing or corrupt, so the end of "
                       "the archive is unknown");
    if (catalog->missing.count > 0)
        return err_say(ERR_CORRUPT, message,
                       "an object for the log entries %" PRIu64 " to %" PRIu64 " is missing",
                       catalog->missing.items[0].first_index, catalog->missing.items[0].index);
    uint64_t lost = lacks_snapshot(catalog, count, catalog->floor_index) ? catalog->floor_index : 0;
    for (uint64_t i = 0; i <= count && lost == 0; i++) {
        const uint64_t index = i < count ? catalog->snapshots.items[i].previous_index
                                         : catalog->head.snapshot_index;
        if (lacks_snapshot(catalog, i, index)) lost = index;
    }
    if (lost == 0) return OK;
    return err_say(ERR_CORRUPT, message, "the snapshot at index %" PRIu64 " is missing", lost);
}

void archive_catalog_describe(const struct archive_object *range, struct buf *text)
{
    char from[TIMESTAMP_SIZE];
    char to[TIMESTAMP_SIZE];
    buf_printf(text, "%s to %s (revisions %" PRIu64 " to %" PRIu64 ")",
               timestamp_format(range->wall_min_ms, from), timestamp_format(range->wall_ms, to),
               revision_of(range->first_index, BATCH_EFFECTS_MAX),
               revision_of(range->index, BATCH_EFFECTS_MAX));
}

/* Reads the shards' logs around a point that is no consistent cut, and moves the point where it would tear a
 * distributed transaction (commit_steps.h). */
#include "client/kvctl/backup/source_set.h"

#include <inttypes.h>

#include "client/kvctl/backup/commit_steps.h"
#include "client/kvctl/backup/cutoff.h"
#include "client/kvctl/backup/source_archive.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"

/* The logs are read this far beyond the points. It must exceed the difference between the nodes' clocks. */
#define MARGIN_MS 60000u

struct aligner {
    struct source_set *set;
    uint64_t first_ms, last_ms; /* The times of the earliest and the latest point. */
    struct commit_steps steps;
};

/* A sequential reader of one log. */
struct scan {
    struct source *source;
    struct buf records;
    uint64_t position;
    struct record record; /* At first, only the index and the stamp of the snapshot. */
    uint64_t wall_ms;
    bool is_current; /* source.last_index is that of the running cluster. */
};

/* Starts at the snapshot for shard @at's point, or at an earlier one if that is after @from_ms. */
static enum err open_scan(struct source_set *set, uint32_t at, uint64_t from_ms, struct scan *scan,
                          char *message)
{
    *scan = (struct scan){0};
    enum err err = source_set_open_at(set, at, source_set_point(set, at), &scan->source, message);
    if (err != OK) return err;
    while (scan->source->manifest.base_index > 1 &&
           (scan->source->snapshot_ms == 0 || scan->source->snapshot_ms > from_ms)) {
        const uint64_t index = scan->source->manifest.base_index;
        const struct source_point point = {.revision = revision_of(index, 0)};
        struct source *earlier = NULL;
        err = source_set_open_at(set, at, point, &earlier, message);
        if (err != OK) break;
        scan->source->close(scan->source);
        scan->source = earlier;
        if (earlier->manifest.base_index >= index) break;
    }
    scan->record.index = scan->source->manifest.base_index;
    scan->record.stamp_ms = scan->source->manifest.stamp_ms;
    scan->wall_ms = scan->record.stamp_ms != 0 ? scan->source->snapshot_ms : 0;
    /* The restore itself does not need the earlier snapshot. */
    return err == ERR_NOT_FOUND || err == ERR_CORRUPT || err == ERR_PERMISSION ? OK : err;
}

/* ERR_MORE: the log has ended. */
static enum err next_record(struct scan *scan, char *message)
{
    const uint64_t index = scan->record.index + 1;
    const int64_t offset_ms = (int64_t)(scan->wall_ms - scan->record.stamp_ms);
    struct buf *records = &scan->records;
    struct record record;
    uint64_t size = 0;
    if (index > scan->source->last_index) return ERR_MORE;
    if (scan->position == records->size) {
        scan->position = 0;
        const enum err err = scan->source->read_log(scan->source, index, records, message);
        if (err != OK || records->size == 0) return err != OK ? err : ERR_MORE;
    }
    enum err err = record_decode_trusted(
        slice_of(records->data + scan->position, records->size - scan->position), &record, &size);
    if (err == OK && record.type == RECORD_COMMAND) err = effect_body_check(record.payload);
    if (err == ERR_NEWER)
        return err_say(err, message, "log entry %" PRIu64 " needs a newer kvctl", index);
    if (err != OK || record.index != index)
        return err_say(ERR_CORRUPT, message, "log entry %" PRIu64 " is corrupt", index);
    scan->position += size;
    scan->record = record;
    scan->wall_ms = cutoff_wall_ms(&record, offset_ms);
    return OK;
}

static void close_scan(struct scan *scan)
{
    if (scan->source != NULL) scan->source->close(scan->source);
    buf_close(&scan->records);
}

static enum err note_time(struct aligner *aligner, uint32_t at, char *message)
{
    struct source_set *set = aligner->set;
    const uint64_t revision = set->options.shard_revisions[set->cut.shards[at].id];
    const uint64_t wall_ms = set->options.point.wall_ms;
    struct scan scan = {.wall_ms = wall_ms != 0 ? wall_ms : set->cut.wall_ms};
    enum err err = revision != 0 ? open_scan(set, at, UINT64_MAX, &scan, message) : OK;
    while (err == OK && scan.source != NULL && scan.record.index < revision_index(revision))
        err = next_record(&scan, message);
    if (scan.wall_ms < aligner->first_ms) aligner->first_ms = scan.wall_ms;
    if (scan.wall_ms > aligner->last_ms) aligner->last_ms = scan.wall_ms;
    close_scan(&scan);
    return err == ERR_MORE ? OK : err;
}

/* True if a replay to @point stops before the end of the current record. */
static bool is_beyond(const struct scan *scan, struct source_point point)
{
    const uint64_t last = revision_index(point.revision);
    if (point.wall_ms != 0) return scan->wall_ms > point.wall_ms;
    return scan->record.index > last || (scan->record.index == last &&
                                         cutoff_count(&scan->record, point.revision) != CUTOFF_ALL);
}

/* Returns the time up to which a log that was read to its end is complete. */
static uint64_t end_time(const struct source_set *set, uint32_t at, const struct scan *scan)
{
    if (set->input != NULL && scan->record.index == set->cut.shards[at].index) return UINT64_MAX;
    if (scan->is_current && scan->record.index == scan->source->last_index) return UINT64_MAX;
    const uint64_t idle_ms = source_archive_current_ms(scan->source);
    return idle_ms > scan->wall_ms ? idle_ms : scan->wall_ms;
}

/* Continues into the running cluster's log, if there is one. An idle shard would otherwise seem to lack steps, and the
 * point would move back past writes that precede it. */
static enum err next_live_record(const struct source_set *set, uint32_t at, struct scan *scan,
                                 char *message)
{
    const enum err err = next_record(scan, message);
    if (err != ERR_MORE || !set->options.is_live || scan->is_current ||
        end_time(set, at, scan) == UINT64_MAX)
        return err;
    scan->is_current = scan->source->refresh(scan->source, message) == OK;
    return scan->is_current && next_record(scan, message) == OK ? OK : ERR_MORE;
}

static enum err read_steps(struct aligner *aligner, uint32_t at, char *message)
{
    struct source_set *set = aligner->set;
    const uint8_t id = set->cut.shards[at].id;
    const struct source_point point = source_set_point(set, at);
    const uint64_t from_ms = aligner->first_ms > MARGIN_MS ? aligner->first_ms - MARGIN_MS : 0;
    struct commit_steps_log *log = &aligner->steps.logs[id];
    struct scan scan;
    bool is_inside = false;
    enum err err = open_scan(set, at, from_ms, &scan, message);
    log->begin_ms = scan.wall_ms;
    log->revision = point.revision;
    while (err == OK && (log->limit == 0 || scan.wall_ms <= aligner->last_ms + MARGIN_MS)) {
        err = next_live_record(set, at, &scan, message);
        if (err != OK) break;
        if (log->limit == 0 && is_beyond(&scan, point)) {
            log->limit = scan.record.index;
            log->is_partial = log->limit == revision_index(point.revision) &&
                              cutoff_count(&scan.record, point.revision) > 0;
        }
        is_inside |= scan.wall_ms >= from_ms;
        if (is_inside && !commit_steps_add(&aligner->steps, id, &scan.record, scan.wall_ms))
            err = err_say(ERR_FULL, message,
                          "too many transactions across shards surround that point: give --at, "
                          "with the time of a consistent cut if this persists");
    }
    log->end_ms = err == ERR_MORE ? end_time(set, at, &scan) : scan.wall_ms;
    if (err == ERR_MORE && log->limit == 0) log->limit = scan.record.index + 1;
    close_scan(&scan);
    /* Corruption after the point must not prevent the restore. */
    if (log->limit != 0 && (err == ERR_MORE || err == ERR_CORRUPT || err == ERR_NOT_FOUND))
        return OK;
    return err == ERR_NOT_FOUND && scan.source != NULL ? ERR_CORRUPT : err;
}

enum err source_set_align(struct source_set *set, char *message)
{
    struct aligner *aligner = mem_zero(sizeof *aligner);
    enum err err = OK;
    aligner->set = set;
    aligner->first_ms = UINT64_MAX;
    aligner->steps.undoes_flushes = set->options.point.wall_ms == 0;
    for (uint32_t at = 0; at < set->cut.count && err == OK; at++)
        err = source_set_tolerate(set, at, note_time(aligner, at, message), message);
    for (uint32_t at = 0; at < set->cut.count && err == OK; at++)
        err = source_set_tolerate(set, at, read_steps(aligner, at, message), message);
    if (err == OK) err = commit_steps_align(&aligner->steps, message);
    for (uint32_t id = 0; id < SHARDS_MAX && err == OK; id++) {
        const struct commit_steps_log *log = &aligner->steps.logs[id];
        if (!log->is_moved) continue;
        set->options.shard_revisions[id] = revision_of(log->limit - 1, UINT16_MAX);
        ctl_note(set->ctl, &(struct ctl_progress){0}, "shard %u stops at revision %" PRIu64 ", %s",
                 id, set->options.shard_revisions[id],
                 log->omits_transaction ? "before a transaction across shards"
                                        : "so that the transactions across shards are whole");
    }
    commit_steps_close(&aligner->steps);
    mem_free(aligner);
    return err;
}

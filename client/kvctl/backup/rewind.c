#include "client/kvctl/backup/rewind.h"

#include <inttypes.h>

#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"
#include "storage/format/moment.h"
#include "storage/segment.h"

/* The state after the first files of a backup. */
struct boundary {
    uint32_t file_count;
    uint64_t index;
    uint64_t term;
    uint64_t state_hash;
    struct moment time;
};

struct plan {
    struct backup_input *input;
    const struct manifest *manifest;
    struct backup_state *states; /* After each file. */
    struct buf records;
    struct buf choices; /* The ranges that do not have the point, as text. */
};

/* Drops the records from @index on. */
static void truncate_records(struct buf *records, uint64_t index)
{
    struct record record;
    for (uint64_t at = 0, size = 0; at < records->size; at += size) {
        const struct slice rest = slice_of(records->data + at, records->size - at);
        CHECK(record_decode_trusted(rest, &record, &size) == OK);
        if (record.index >= index) records->size = at;
    }
}

enum err rewind_read(struct backup_input *input, const struct log_file *file, uint64_t index,
                     struct buf *records, char *message)
{
    struct segment_scan scan;
    struct record record;
    struct slice bytes;
    uint32_t offset = 0;
    enum err err;
    records->size = 0;
    segment_scan_open(&scan, &input->backup.inside, backup_handle(&input->backup, file->file_id),
                      file->file_id, file->used, file->used, file->seed);
    while ((err = segment_scan_next(&scan, &record, &bytes, &offset)) == OK) {
        if (record.type == RECORD_CUT) {
            truncate_records(records, record.index);
        } else if (record.index >= index && record.index <= file->last_index) {
            buf_append(records, bytes.data, bytes.size);
        }
    }
    segment_scan_close(&scan);
    if (err == ERR_NOT_FOUND && records->size > 0) return OK;
    return backup_input_corrupt(input, err, file->file_id, offset, "its log cannot be read",
                                message);
}

static enum err read_boundary(struct plan *plan, uint32_t file_count, struct boundary *boundary,
                              char *message)
{
    struct record record;
    uint64_t size = 0;
    *boundary = (struct boundary){.file_count = file_count};
    if (file_count == 0) return OK;
    const struct log_file *file = &plan->manifest->files[file_count - 1];
    const struct backup_state *state = &plan->states[file_count - 1];
    boundary->index = file->last_index;
    boundary->state_hash = state->hash;
    if (file_count == plan->manifest->file_count) {
        boundary->term = plan->manifest->base_term;
        boundary->time = moment_of(plan->manifest->stamp_ms, state->offset_ms);
        return OK;
    }
    const enum err err = rewind_read(plan->input, file, file->last_index, &plan->records, message);
    if (err != OK) return err;
    CHECK(record_decode_trusted(buf_slice(&plan->records), &record, &size) == OK);
    boundary->term = record.term;
    boundary->time = moment_of(record.stamp_ms, state->offset_ms);
    if (record.term > 0) return OK;
    return backup_input_corrupt(plan->input, ERR_CORRUPT, file->file_id, 0, "an entry has no term",
                                message);
}

/* A segment without entries has no term or time for a snapshot. */
static bool is_boundary(const struct manifest *manifest, uint32_t file_count)
{
    if (file_count == 0 || file_count == manifest->file_count) return true;
    const struct log_file *file = &manifest->files[file_count - 1];
    return file->first_index <= file->last_index && file->last_index >= 2;
}

static void describe(struct buf *text, const struct boundary *boundary)
{
    char time[TIMESTAMP_SIZE];
    if (boundary->file_count == 0) {
        buf_text(text, "the first write");
        return;
    }
    buf_printf(text, "revision %" PRIu64 " (%s)", revision_of(boundary->index, UINT16_MAX),
               timestamp_format(boundary->time.wall_ms, time));
}

static void make_snapshot(const struct manifest *manifest, const struct boundary *boundary,
                          struct manifest *snapshot)
{
    manifest_copy(snapshot, manifest);
    snapshot->file_count = boundary->file_count;
    snapshot->base_index = boundary->index;
    snapshot->base_term = boundary->term;
    snapshot->stamp_ms = boundary->time.log_ms;
    snapshot->state_hash = boundary->state_hash;
    /* The old membership may be compacted away. Any will do, because a restore replaces it. */
    if (snapshot->change_index > boundary->index) snapshot->change_index = 1;
}

/* ERR_NOT_FOUND: @point is not in @range. */
static enum err try_range(struct plan *plan, struct manifest_range range, struct source_point point,
                          struct source *source, char *message)
{
    struct boundary first;
    struct boundary last;
    while (!is_boundary(plan->manifest, range.begin)) range.begin++;
    while (!is_boundary(plan->manifest, range.end)) range.end--;
    if (range.begin > range.end || range.end == 0) return ERR_NOT_FOUND;
    enum err err = read_boundary(plan, range.begin, &first, message);
    if (err == OK) err = read_boundary(plan, range.end, &last, message);
    if (err != OK) return err;
    const uint64_t made_ms = plan->input->backup.header.made_ms;
    if (range.end < plan->manifest->file_count) {
        /* The next entry, which is gone, may have had the same time. */
        if (last.time.wall_ms > 0) last.time.wall_ms--;
    } else if (made_ms > last.time.wall_ms) {
        last.time.wall_ms = made_ms;
    }
    const uint64_t index = revision_index(point.revision);
    if (point.revision != 0
            ? index >= 2 && index >= first.index && index <= last.index
            : point.wall_ms >= first.time.wall_ms && point.wall_ms <= last.time.wall_ms) {
        make_snapshot(plan->manifest, &first, &source->manifest);
        source->snapshot_ms = first.time.wall_ms;
        source->last_index = last.index;
        return OK;
    }
    if (plan->choices.size > 0) buf_text(&plan->choices, ", and ");
    describe(&plan->choices, &first);
    buf_text(&plan->choices, " to ");
    describe(&plan->choices, &last);
    return ERR_NOT_FOUND;
}

static enum err choose_range(struct plan *plan, struct source_point point, struct source *source,
                             char *message)
{
    struct manifest_range ranges[MANIFEST_RANGES_MAX];
    const uint32_t count = manifest_ranges(plan->manifest, ranges);
    for (uint32_t i = 0; i < count; i++) {
        const enum err err = try_range(plan, ranges[i], point, source, message);
        if (err != ERR_NOT_FOUND) return err;
        source->earlier_index = manifest_index_at(plan->manifest, ranges[i].end);
    }
    return err_say(ERR_NOT_FOUND, message, "the backup cannot restore that %s: it covers %.*s",
                   point.revision != 0 ? "revision" : "time", (int)plan->choices.size,
                   (const char *)plan->choices.data);
}

static enum err verify(struct backup_input *input, uint8_t shard, const struct manifest *manifest,
                       char *message)
{
    const char *reason = NULL;
    uint64_t file_id = 0;
    uint64_t offset = 0;
    if (input->states[shard] != NULL) return OK;
    struct backup_state *states = mem_zero(manifest->file_count * sizeof *states);
    const enum err err = backup_states(&input->backup, manifest, states, &reason, &file_id,
                                       &offset);
    if (err != OK) {
        mem_free(states);
        return backup_input_corrupt(input, err, file_id, offset, reason, message);
    }
    input->states[shard] = states;
    return OK;
}

enum err rewind_plan(struct backup_input *input, uint8_t shard, const struct manifest *manifest,
                     struct source_point point, struct source *source, char *message)
{
    enum err err = verify(input, shard, manifest, message);
    struct plan plan = {.input = input, .manifest = manifest, .states = input->states[shard]};
    if (err == OK) err = choose_range(&plan, point, source, message);
    buf_close(&plan.records);
    buf_close(&plan.choices);
    return err;
}

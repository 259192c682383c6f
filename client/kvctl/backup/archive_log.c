#include "client/kvctl/backup/archive_log.h"

#include "client/kvctl/backup/cutoff.h"
#include "client/kvctl/backup/fetch_log.h"

#define MERGE_SIZE (8u * MIB) /* A run of this size is merged early. */
/* A merged object is final, and not rewritten, once it has this size or covers this time. */
#define FINAL_SIZE (1u * MIB)
#define FINAL_MS 3600000u

STATIC_CHECK(MERGE_SIZE + ARCHIVE_LOG_PENDING_SIZE_MAX + RECORD_SIZE_MAX + MIB <=
                 ARCHIVE_PAYLOAD_SIZE_MAX,
             "a run fits in an object");

static void extend(struct archive_object *object, uint64_t index, struct slice record,
                   uint64_t wall_ms)
{
    if (object->size == 0)
        *object = (struct archive_object){
            .kind = ARCHIVE_LOG, .first_index = index, .wall_min_ms = wall_ms};
    if (wall_ms < object->wall_min_ms) object->wall_min_ms = wall_ms;
    if (wall_ms > object->wall_ms) object->wall_ms = wall_ms;
    object->index = index;
    object->size += record.size;
    object->fingerprint = fetch_log_fingerprint(record.data);
}

void archive_log_appended(struct archive_log *log, int64_t clock_offset_ms, uint64_t state_hash)
{
    while (log->run.size < log->records.size) {
        struct slice bytes = slice_of(log->records.data + log->run.size,
                                      log->records.size - log->run.size);
        struct record record;
        const enum err err = record_decode_trusted(bytes, &record, &bytes.size);
        CHECK(err == OK);
        if (log->run.size > 0) CHECK(record.index == log->run.index + 1);
        const uint64_t wall_ms = cutoff_wall_ms(&record, clock_offset_ms);
        clock_offset_ms = (int64_t)(wall_ms - record.stamp_ms);
        extend(&log->run, record.index, bytes, wall_ms);
        extend(&log->pending, record.index, bytes, wall_ms);
        log->state_hash = state_hash;
    }
}

enum err archive_log_flush(struct archive_log *log, struct archive *archive,
                           struct archive_object *written, char *message)
{
    CHECK(log->pending.size > 0);
    const bool is_merge = log->object_count + 1 >= ARCHIVE_LOG_MERGE_COUNT ||
                          log->run.size >= MERGE_SIZE || log->pending.size >= FINAL_SIZE;
    struct archive_object object = is_merge ? log->run : log->pending;
    object.cluster_id = archive->cluster_id;
    object.key_id = archive->key_id;
    const struct slice payload = slice_of(log->records.data + log->run.size - object.size,
                                          object.size);
    const enum err err = archive_put(archive, &object, payload, log->state_hash, message);
    /* A write that failed may still have created its object. */
    if (log->merged_index == 0 && (err != OK || object.size > log->pending.size))
        log->merged_index = object.first_index;
    if (err != OK) return err;
    *written = object;
    log->pending.size = 0;
    log->object_count = is_merge ? 0 : log->object_count + 1;
    if (is_merge && (object.size >= FINAL_SIZE || object.wall_ms - object.wall_min_ms >= FINAL_MS))
        archive_log_reset(log);
    return OK;
}

void archive_log_reset(struct archive_log *log)
{
    CHECK(log->pending.size == 0);
    log->run.size = 0;
    log->records.size = 0;
    log->object_count = 0;
    buf_trim(&log->records, 2 * ARCHIVE_LOG_PENDING_SIZE_MAX);
}

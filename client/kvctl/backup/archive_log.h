/* archive_log.h - buffers log records and writes them to an archive.
 *
 * A writer cannot read encrypted objects back, so it merges from memory: it keeps a run of records that it has written
 * in small objects, and now and then writes the whole run as one. archive_prune_merged() deletes the small ones. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_LOG_H
#define KV_KVCTL_BACKUP_ARCHIVE_LOG_H

#include "client/kvctl/backup/archive.h"

#define ARCHIVE_LOG_MERGE_COUNT 32u
/* The caller stops appending once this much is pending. */
#define ARCHIVE_LOG_PENDING_SIZE_MAX (16u * MIB)

/* Zero-initialized: empty. Close records at the end. */
struct archive_log {
    struct buf records;            /* Those of the run. The caller appends here. */
    struct archive_object run;     /* Size 0: empty. */
    struct archive_object pending; /* The end of the run, which is not written yet. */
    uint64_t state_hash;           /* After the last record, or 0. */
    uint32_t object_count;         /* Written since the last merge. */
    uint64_t
        merged_index; /* Objects from here on may be redundant; 0: none. The caller clears it. */
};

/* Accounts for the verified records that were appended. @clock_offset_ms applies before the first of them. */
void archive_log_appended(struct archive_log *log, int64_t clock_offset_ms, uint64_t state_hash);
/* Writes the pending records, and describes the new object in @written. They stay pending after an error. */
enum err archive_log_flush(struct archive_log *log, struct archive *archive,
                           struct archive_object *written, char *message);
/* Ends the run, for example before a gap. Nothing may be pending. */
void archive_log_reset(struct archive_log *log);

#endif

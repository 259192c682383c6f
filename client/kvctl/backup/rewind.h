/* rewind.h - reads a backup file as an older snapshot, made of its first files, and the log records after it.
 *
 * Only the ranges of manifest_ranges() are offered. Elsewhere, compaction may have dropped a value. */
#ifndef KV_KVCTL_BACKUP_REWIND_H
#define KV_KVCTL_BACKUP_REWIND_H

#include "client/kvctl/backup/backup_input.h"

/* Verifies a @shard of the backup, whose manifest is @manifest, and sets the manifest and last_index of @source for a
 * replay to @point. ERR_NOT_FOUND: the point cannot be restored; @message lists those that can. */
enum err rewind_plan(struct backup_input *input, uint8_t shard, const struct manifest *manifest,
                     struct source_point point, struct source *source, char *message);
/* Replaces the contents of @records with the committed records of the segment @file, from @index on. */
enum err rewind_read(struct backup_input *input, const struct log_file *file, uint64_t index,
                     struct buf *records, char *message);

#endif

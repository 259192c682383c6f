/* cutoff.h - where a point-in-time restore stops within a log entry, which may batch several transactions.
 *
 * A payload must have passed effect_body_check(). */
#ifndef KV_KVCTL_BACKUP_CUTOFF_H
#define KV_KVCTL_BACKUP_CUTOFF_H

#include "storage/format/record.h"

#define CUTOFF_ALL UINT32_MAX

/* Returns how many effects of @record a restore to @revision keeps, or CUTOFF_ALL. A transaction is kept if its first
 * change of a key is at or before @revision, unless it has a flush after @revision. */
uint32_t cutoff_count(const struct record *record, uint64_t revision);
/* True if a restore to @revision keeps later changes of keys in @record, because they complete a transaction. */
bool cutoff_is_inside(const struct record *record, uint64_t revision);
/* Appends @record to @out with only its first @count effects. */
void cutoff_encode(const struct record *record, uint32_t count, struct buf *out);
/* Returns the wall clock time of @record. @offset_ms: the clock offset before it (storage/offsets.h). */
uint64_t cutoff_wall_ms(const struct record *record, int64_t offset_ms);

#endif

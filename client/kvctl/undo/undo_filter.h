/* undo_filter.h - keeps `undo since` with --prefix or --db from destroying data that came from an excluded key.
 *
 * After RENAME cart:7 order:7, an undo of the prefix order: would delete order:7 without restoring cart:7. A selected
 * key may have such a last copy in two cases:
 *
 *   - A transaction wrote it, and deleted or removed elements from an excluded key, or from another such key.
 *   - It has the old contents of an excluded key that was changed together with a selected one. Where the log has a
 *     gap, any excluded key that has changed counts.
 *
 * The first case ignores the contents, because a script may convert what it moves. undo_conflicts.h holds the keys. */
#ifndef KV_KVCTL_UNDO_UNDO_FILTER_H
#define KV_KVCTL_UNDO_UNDO_FILTER_H

#include "client/kvctl/undo/undo.h"

/* Records a @part of the mistake in shard @at. Without a filter, these functions do nothing. */
void undo_filter_note(struct undo *undo, uint32_t at, const struct txn_part *part);
/* Call after the last part. */
void undo_filter_trace(struct undo *undo);
/* Whether the first case applies to @key. */
bool undo_filter_is_receiver(const struct undo *undo, uint32_t database, struct slice key);
/* Like undo_plan_load(), but also loads the excluded keys whose old contents are needed. */
enum err undo_filter_load(struct undo *undo, uint64_t now_ms);
/* Sets undo_key.has_excluded_data, once the plan's keys are compared. Errors fail the import. */
void undo_filter_mark_keys(struct undo *undo);
void undo_filter_close(struct undo *undo);

#endif

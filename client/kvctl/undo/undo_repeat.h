/* undo_repeat.h - recognizes an undo that has run before, so that it does not reverse what clients have written since.
 *
 * Each transaction of an undo writes its marker. The logs thus show every earlier run, although a finished one leaves
 * no key behind. A receipt outlives the logs, but does not name the restored keys.
 *
 * The mistake of `undo since` ends when its first run began, however often it is repeated. */
#ifndef KV_KVCTL_UNDO_UNDO_REPEAT_H
#define KV_KVCTL_UNDO_UNDO_REPEAT_H

#include "client/kvctl/undo/undo.h"

/* UNDO_SINCE, before the logs are read: continues the run of the receipt, or prepares a new receipt. */
void undo_repeat_begin(struct undo *undo);
/* UNDO_SINCE, after undo_log_open(). If an earlier run had the same mistake, it becomes undo.run, whose time may be
 * earlier than the given one. Also passes the mistake's parts to undo_filter_note(). */
enum err undo_repeat_survey(struct undo *undo);
/* Once the mistake is known: sets undo.was_completed, and then marks all keys as undone. */
enum err undo_repeat_find_completion(struct undo *undo);
/* Corrects what the logs show of a compared @key, if they have a gap or do not name the mistake's keys. */
void undo_repeat_classify(struct undo *undo, uint32_t database, struct slice name,
                          struct undo_key *key);
/* Stores undo.run in the receipt, if the cluster supports that. */
void undo_repeat_record(struct undo *undo);
/* Fails the import if the user may have meant the changes after the earlier run. @given_ms is the command's time. */
void undo_repeat_check_intent(struct undo *undo, uint64_t given_ms);

#endif

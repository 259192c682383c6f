/* undo_conflicts.h - decides what happens to each key of the plan. A conflict is a key that a client has changed again
 * after the mistake. Errors fail the import.
 *
 * client/kvctl/copy/conflict.h decides which side wins. While conflicts are unresolved, a flush gets its other keys
 * back, and any other mistake is left as it is.
 *
 * The old value of a kept key may live on in another key, to which the mistake moved it. Restoring that key would
 * destroy the last copy, so it is held back, unless --save-conflicts saves the losing values. The same holds
 * for the data of a key that a filter excludes (undo_filter.h), even with --overwrite. */
#ifndef KV_KVCTL_UNDO_UNDO_CONFLICTS_H
#define KV_KVCTL_UNDO_UNDO_CONFLICTS_H

#include "client/kvctl/undo/undo.h"

/* Whether the key has changed again, so that either its old value or its newer one must lose. */
bool undo_conflicts_includes(const struct undo_key *key);
/* Call after the comparison, and after each undo_log_catch_up() from then on. Unless losing values are saved, it holds
 * back the keys that may have the last copy of what a kept key lacks, and sets undo.is_rejected if nothing may be
 * written. */
void undo_conflicts_update(struct undo *undo);
/* The only rule for which keys are restored or deleted. */
enum undo_action undo_conflicts_action(const struct undo *undo, const struct undo_walk *walk);
/* Whether a value is lost whatever happens to the key; and whether that is the one which it has now. */
bool undo_conflicts_has_loser(const struct undo_key *key);
bool undo_conflicts_loses_newer(const struct undo *undo, const struct undo_key *key);
/* Whether the key is held because it may have the last copy of an excluded key's data. */
bool undo_conflicts_is_filtered(const struct undo *undo, const struct undo_key *key);
/* Whether the key's losing value is still to be saved. */
bool undo_conflicts_saves(const struct undo *undo, const struct undo_key *key);
/* The result is valid until the next call. */
struct slice undo_conflicts_saved_name(struct undo *undo, struct slice name);
void undo_conflicts_reject_name(struct undo *undo, uint32_t database, struct slice saved_name);
/* Fails the import if conflicts remain that the user has made no choice for. */
void undo_conflicts_require_choice(struct undo *undo);

#endif

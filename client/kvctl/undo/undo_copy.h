/* undo_copy.h - compares and verifies the cluster's keys. Errors fail the import. */
#ifndef KV_KVCTL_UNDO_UNDO_COPY_H
#define KV_KVCTL_UNDO_UNDO_COPY_H

#include "client/kvctl/undo/undo.h"

/* Like mirror_is_ok(), with the datasets of the undo. */
bool undo_copy_is_ok(struct undo *undo);
void undo_copy_show_progress(struct undo *undo, const char *activity, uint64_t count,
                             uint64_t total);
/* The dataset that has the old state of a key. */
struct dataset *undo_copy_dataset(struct undo *undo, uint32_t database, struct slice name,
                                  const struct undo_key *key);
/* Returns @entry, or NULL if the key did not exist or has expired since. Check undo_copy_is_ok() before acting on NULL.
 * @key may be NULL if undo_compares_states(). */
const struct rdb_entry *undo_copy_load(struct undo *undo, uint32_t database, struct slice name,
                                       const struct undo_key *key, struct rdb_entry *entry);
/* Reads the logs to the present, and updates the conflicts. Then like target_is_ok(). */
bool undo_copy_catch_up(struct undo *undo);
/* Sets the state of each key, and adds the growth to mirror.copy.room. If undo_compares_states(), it also finds the
 * keys. */
void undo_copy_compare(struct undo *undo);
/* Sets undo_key.is_saved from the keys under the prefix, and fails if one of them has other contents. */
void undo_copy_check_saved(struct undo *undo);
/* @total is for the progress line. */
void undo_copy_verify(struct undo *undo, uint64_t total);

#endif

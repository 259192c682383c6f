/* undo_find.h - finds the transactions of the mistake, and those of earlier undos. */
#ifndef KV_KVCTL_UNDO_UNDO_FIND_H
#define KV_KVCTL_UNDO_UNDO_FIND_H

#include "client/kvctl/undo/undo.h"

/* Not if undo_compares_states(). Lists the keys that they name, and sets undo_shard.begin.
 * ERR_NOT_FOUND: the source does not reach back far enough. */
enum err undo_find(struct undo *undo);
void undo_find_add_distributed(struct undo *undo, struct slice id);
bool undo_find_includes(const struct undo *undo, const struct txn_part *part, uint8_t shard);
struct txn_name undo_find_name(const struct txn_part *part, uint8_t shard);
/* Adds the transaction to undo.batches if @part writes a marker. */
void undo_find_note_batch(struct undo *undo, uint32_t at, const struct txn_part *part);
/* Whether an undo has written @part. If so, it sets @run. */
bool undo_find_batch(const struct undo *undo, const struct txn_part *part, uint8_t shard,
                     struct undo_run *run);
bool undo_find_is_same_run(const struct undo *undo, const struct undo_run *run);
enum undo_writer { UNDO_BY_CLIENT, UNDO_BY_THIS_UNDO, UNDO_BY_OTHER_UNDO };
/* Earlier commands that reversed the same mistake count as this undo. */
enum undo_writer undo_find_writer(const struct undo *undo, const struct txn_part *part,
                                  uint8_t shard);
/* Whether @part, of shard @at, is logged after the undo began. */
bool undo_find_follows_start(const struct undo *undo, uint32_t at, const struct txn_part *part);
bool undo_find_is_swap(const struct undo *undo);
bool undo_find_is_flush(const struct undo *undo);

#endif

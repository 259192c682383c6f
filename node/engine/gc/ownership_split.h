/* ownership_split.h - the background work of ownership_prepare_split().
 *
 * Subkeys migrate with the slot in their collection's id, and RENAME keeps that id. Once a database is split, a
 * rename to another slot makes a copy. The leader scans the keys, and copies each misplaced collection to a new id.
 *
 * Clients keep using the collection. The copy is a shadow (job.h), and every subkey that changes meanwhile is copied
 * again. When none is left, one entry switches the metadata to the copy and makes the original garbage.
 *
 * The functions require shard.ownership. */
#ifndef KV_ENGINE_GC_OWNERSHIP_SPLIT_H
#define KV_ENGINE_GC_OWNERSHIP_SPLIT_H

#include "storage/format/element.h"

struct shard;

/* Leader: call after commands and other background work have run. */
void ownership_split_turn(struct shard *shard);
/* Call before the open batch is proposed. */
void ownership_split_observe(struct shard *shard);
/* Call after batches were applied. */
void ownership_split_wake(struct shard *shard);
/* True if @id is the copy that is being written. */
bool ownership_split_is_shadow(const struct shard *shard, const struct element_id *id);
/* Sets is_split, and gives each collection an id with the slot of its key. Call in every iteration until it returns
 * true; the work is abandoned when the calls stop. */
bool ownership_prepare_split(struct shard *shard, uint32_t database);
/* True, once, if that work was abandoned because a copy does not fit in memory. The partial copy is garbage. */
bool ownership_split_has_failed(struct shard *shard);
/* Abandons a split and reopens held slots when leadership is lost. */
void ownership_step_down(struct shard *shard);

#endif

/* packer.h - on the leader, packs idle collections and chunked strings into blocks
 * (docs/internals/decisions/0043-packing.md).
 *
 * Time is divided into periods of block-after. A key is idle if a whole period has passed without a write, and few
 * commands use it. A hash, set, sorted set or string that becomes hot again is unpacked. Near the index limit,
 * an urgent pass also packs keys that are not idle (node/engine/memory/packable.h).
 *
 *   packer.c          finds the keys, and keeps their progress
 *   packer_plan.c     chooses the blocks and loose subkeys to merge, from the index alone
 *   packer_rewrite.c  reads those, and writes the new blocks; unpacks a block
 *
 * The packer runs within the slices of the block writer, and like it has no durable state and leaves the metadata
 * unchanged. */
#ifndef KV_ENGINE_GC_PACKER_H
#define KV_ENGINE_GC_PACKER_H

#include "node/engine/block_writer_state.h"

/* Call when a command opens @key, which has subkeys. */
void packer_note_use(const struct eval *eval, struct slice key, const struct metadata *metadata);
/* Leader: counts every key that is not used from now on as idle, and packs those without pauses. */
void packer_force(struct shard *shard);
/* 0 unless that is in progress, and then a number that grows. */
uint64_t packer_forced_progress(const struct shard *shard);

/* Runs one slice. True: there is more to do. */
bool packer_turn(struct shard *shard, bool is_enabled, uint64_t now_ms);
void packer_destroy(struct packer *packer); /* Accepts NULL. */

#endif

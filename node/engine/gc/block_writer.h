/* block_writer.h - on the leader, moves the loose entries of long lists and streams into blocks
 * (storage/format/block.h).
 *
 * Entries move once they are older than block-after, or at once when the index is more than half full. A block's put
 * and the deletes of its entries share a log entry. The metadata is not rewritten, so no client sees a change.
 *
 * The writer has no durable state. It finds collections by scanning the keys, and under memory pressure commands also
 * report them. Like the garbage collector, it runs one slice at a time and waits until that is applied. */
#ifndef KV_ENGINE_GC_BLOCK_WRITER_H
#define KV_ENGINE_GC_BLOCK_WRITER_H

#include "node/engine/block_writer_state.h"

/* Call when the task @eval opens the list or stream @key. May end the task to wait. Returns the batch that has effects
 * on the entries without the metadata, or 0. */
uint64_t block_writer_open(struct eval *eval, struct slice key, const struct metadata *metadata);
/* Leader: call after commands have run, from next_ms on. */
void block_writer_turn(struct shard *shard, uint64_t now_ms);
/* For a writer that has work. Otherwise the periodic iterations suffice. */
uint64_t block_writer_deadline(const struct shard *shard);
void block_writer_close(struct block_writer *writer);

/* ---- block_writer_build.c -------------------------------------------------------------------- */

/* A collection that no job has locked, and that has no delta. */
struct block_writer_target {
    uint16_t space;
    enum key_type type;
    struct element_id id;
};
/* Entries at either end that stay loose. */
uint64_t block_writer_margin(const struct shard *shard);
/* Adds blocks to the open batch, and charges *@budget a unit per entry or 256 bytes. True: there may be more. */
bool block_writer_build(struct shard *shard, const struct block_writer_target *target,
                        int64_t *budget);
/* The put of a collection's marker. Its key is built in @key. */
struct effect block_writer_marker(struct buf *key, uint16_t space, const struct element_id *id);

#endif

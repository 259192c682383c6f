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
#include "storage/base/err.h"
#include "storage/index/keydir.h"

/* Call when the task @eval opens the collection @key. May end the task to wait. Returns the batch that has effects
 * on the entries without the metadata, or 0. */
uint64_t block_writer_open(struct eval *eval, struct slice key, enum key_type type,
                           const struct metadata *metadata);
/* Leader: call after commands have run, from next_ms on. */
void block_writer_turn(struct shard *shard, uint64_t now_ms);
/* For a writer that has work. Otherwise the periodic iterations suffice. */
uint64_t block_writer_deadline(const struct shard *shard);
void block_writer_close(struct block_writer *writer);

/* ---- within a slice, also for packer.h ------------------------------------------------------- */

bool block_writer_is_locked(struct shard *shard, uint32_t database, struct slice key,
                            const struct metadata *metadata);
/* Call once for each collection @id on which the slice has added effects. */
void block_writer_note_change(struct shard *shard, const struct element_id *id);
/* The batch with those effects, or 0. */
uint64_t block_writer_batch_of(const struct block_writer *writer, const struct element_id *id);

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
/* Appends the decompressed value of @entry to @out. ERR_AGAIN: *@fetch reads it. ERR_TOO_BIG: it exceeds @size_max. */
enum err block_writer_read(struct shard *shard, struct fetch **fetch,
                           const struct keydir_entry *entry, uint64_t size_max, struct buf *out);
/* Like view_change(), but compresses a large value. */
void block_writer_change(struct shard *shard, struct effect effect);
/* The put of a collection's marker. Its key is built in @key. */
struct effect block_writer_marker(struct buf *key, uint16_t space, const struct element_id *id);

#endif

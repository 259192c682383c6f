/* block_writer.h - on the leader, moves the loose entries of long lists and streams into blocks (storage/block.h).
 *
 * Entries move once they are older than block-after, or at once when the index is more than half full. A block's put
 * and the deletes of its entries share a log entry. The metadata is not rewritten, so no client sees a change.
 *
 * The writer has no durable state. It finds collections by scanning the keys, and under memory pressure commands also
 * report them. Like the garbage collector, it runs one slice at a time and waits until that is applied. */
#ifndef KV_SHARD_BLOCK_WRITER_H
#define KV_SHARD_BLOCK_WRITER_H

#include "storage/effect.h"
#include "storage/metadata.h"

#define BLOCK_WRITER_IDS_MAX 16u /* Collections in one slice. */
#define BLOCK_WRITER_BACKOFFS 64u

struct eval;
struct shard;

/* Zero-initialized. */
struct block_writer {
    bool is_active;      /* Commands must call block_writer_open(). */
    bool has_work;       /* As of the last slice. */
    bool is_pressed;     /* The age of entries does not matter. */
    bool stalls_pushes;  /* Backpressure on long lists and streams. */
    uint64_t stall_size; /* Pushes stall above this index size, while there is work. */
    uint64_t pressed_until_ms;
    uint64_t next_ms;
    /* The last slice. */
    uint64_t batch;
    struct element_id ids[BLOCK_WRITER_IDS_MAX];
    uint32_t id_count;
    /* The keys to visit, each prefixed with its database, and the one visited last. */
    struct keydir *queue;
    struct buf visited;
    struct element_id reported; /* Is in the queue. */
    /* Collections whose last visit was expensive and built nothing. */
    struct block_writer_backoff {
        struct element_id id;
        uint64_t until_ms;
    } backoffs[BLOCK_WRITER_BACKOFFS];
    /* The scan. */
    uint64_t scan_ms, scan_cursor;
    uint32_t scan_database;
    /* Entries up to old_index are old. Those up to mark_index existed at mark_ms. */
    uint64_t old_index, mark_index, mark_ms;
    struct fetch *fetch;
    struct buf key;
};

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

/* block_writer_state.h - what commands see of the block writer. See node/engine/gc/block_writer.h. */
#ifndef KV_ENGINE_BLOCK_WRITER_STATE_H
#define KV_ENGINE_BLOCK_WRITER_STATE_H

#include "node/engine/memory/packable.h"
#include "storage/format/effect.h"
#include "storage/format/metadata.h"

#define BLOCK_WRITER_IDS_MAX 32u /* Collections in one slice. */
#define BLOCK_WRITER_BACKOFFS 64u

struct eval;
struct shard;

/* Zero-initialized. */
struct block_writer {
    bool is_active;         /* Commands must call block_writer_open(). */
    bool has_work;          /* As of the last slice. */
    bool has_moved_backlog; /* The last slice has built blocks of a long list or stream. */
    bool is_pressed;        /* The age of entries does not matter. */
    bool stalls_pushes;     /* Backpressure on long lists and streams. */
    uint64_t stall_size;    /* Pushes stall above this index size, while there is work. */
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
    struct packer *packer; /* node/engine/gc/packer.h; NULL: not needed yet. */
    struct packable packable;
};

#endif

/* checkpoint.h - a local file with the documents of a search index, which shortens its rebuild after a restart.
 *
 * A checkpoint is a cache. It is written while the index changes, and may lack documents or have outdated ones. The
 * build loads what passes its checksums, and then indexes every key whose revision differs from that of its document.
 *
 *   checkpoint_write.c  writes and removes the files, one at a time
 *   checkpoint_load.c   reads one, on the indexer's fiber */
#ifndef KV_SEARCH_CHECKPOINT_H
#define KV_SEARCH_CHECKPOINT_H

#include "node/search/checkpoint_format.h"
#include "storage/disk.h"
#include "storage/store_changes.h"

#define CHECKPOINT_FOLDER "shard-0000"
#define CHECKPOINT_SUFFIX STORE_CHECKPOINT_SUFFIX
#define CHECKPOINT_NAME_SIZE 48u

struct core;
struct indexer;
struct indexer_index;

/* A file that is being read or written. */
struct checkpoint_file {
    char name[CHECKPOINT_NAME_SIZE];
    struct disk_op op;
    bool is_busy; /* The disk has the operation. */
    uint64_t offset;
    struct buf chunk;
    struct checkpoint_stream stream;
};

/* Of one index. Zero-initialized. */
struct checkpoint {
    bool exists;
    uint64_t change_count; /* Documents that have been indexed or removed since it was begun. */
    uint64_t written_ms, next_ms;
    struct checkpoint_file *loading; /* NULL: it is not being loaded. */
    struct reader rest;              /* Of the loaded chunk. */
};

enum checkpoint_stage {
    CHECKPOINT_IDLE,
    CHECKPOINT_REMOVING,
    CHECKPOINT_CREATING,
    CHECKPOINT_WRITING
};

/* Zero-initialized. */
struct checkpoint_writer {
    enum checkpoint_stage stage;
    struct indexer_index *index; /* NULL: it has been retired. */
    struct checkpoint_file file;
    uint32_t slot;     /* The next one to be written. */
    uint64_t revision; /* When it began. */
    uint64_t stop_ms;  /* Until then a stopping node waits. */
    bool is_swept;     /* No file has lost its index since the last sweep began. */
};

/* ---- checkpoint.c ---------------------------------------------------------------------------- */

void checkpoint_file_open(struct checkpoint_file *file, const struct indexer_index *index);
void checkpoint_file_submit(struct checkpoint_file *file, struct disk *disk, struct disk_op op);
/* Waits for its operation. */
void checkpoint_file_close(struct checkpoint_file *file, struct disk *disk);

/* ---- checkpoint_load.c ----------------------------------------------------------------------- */

/* Sets checkpoint.loading if the empty @index has a file. Nothing else may change its documents until that is NULL. */
void checkpoint_begin_load(const struct indexer *indexer, struct indexer_index *index);
bool checkpoint_load_waits(const struct indexer *indexer, const struct indexer_index *index);
/* Loads one document, or requests more of the file. May pause. */
void checkpoint_load_step(struct indexer *indexer, struct indexer_index *index);
void checkpoint_end_load(const struct indexer *indexer, struct indexer_index *index);

/* ---- checkpoint_write.c ---------------------------------------------------------------------- */

/* Starts what is due. checkpoint_turn() must then be called until the stage is CHECKPOINT_IDLE. */
void checkpoint_tick(struct indexer *indexer);
void checkpoint_turn(struct indexer *indexer);
/* Has the file of @index removed, unless a successor loads it. */
void checkpoint_discard(struct indexer *indexer, struct indexer_index *index);
/* True while a stopping node should wait for a checkpoint. */
bool checkpoint_delays_stop(struct core *core);
void checkpoint_close_writer(struct indexer *indexer);

#endif

/* store_chunk.h - a range of a data file that is read asynchronously. Private to the store.
 *
 * The store owns the memory, so a reader can abandon a chunk without waiting for the disk. A file is not removed while
 * it has a chunk. */
#ifndef KV_STORAGE_STORE_CHUNK_H
#define KV_STORAGE_STORE_CHUNK_H

#include "storage/base/list.h"
#include "storage/hint.h"
#include "storage/store.h"

struct store_chunk {
    struct list link; /* In store.chunks. */
    struct disk_op op;
    uint32_t number; /* Of the file. */
    char name[HINT_NAME_SIZE];
    struct buf bytes;
    bool is_done;
    struct store_chunk **owner; /* The reader's pointer to this chunk; NULL: abandoned. */
    uint64_t verified_index;    /* The entry whose checksum was verified last. */
};

struct store_range {
    uint32_t number;  /* Of the file. */
    disk_file handle; /* -1: the range is in the file's hint. */
    uint64_t offset;
    uint64_t size;
};

/* Replaces *@owner with a chunk that reads @range. Keeps @owner, and clears it when the store closes. */
void store_chunk_begin(struct store *store, struct store_chunk **owner, struct store_range range,
                       struct disk_flow flow);
/* Abandons *@owner, which may be NULL, and clears it. */
void store_chunk_end(struct store_chunk **owner);

bool store_chunks_has(const struct store *store, uint32_t number);
/* Frees the abandoned chunks that are complete. */
void store_chunks_turn(struct store *store);
/* Waits for all chunks, and frees them. */
void store_chunks_close(struct store *store);

#endif

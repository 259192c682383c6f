/* rdb_sparse.h - reads and writes an RDB string (rdb.h) without holding all of it in memory.
 *
 * The string is a sequence of extents in ascending order. The holes between them read as zeros. The writer encodes a
 * hole as LZF back-references, which take 1/88 of its size and which every Redis release reads. */
#ifndef KV_TYPES_RDB_SPARSE_H
#define KV_TYPES_RDB_SPARSE_H

#include "node/types/rdb.h"

#define RDB_SPARSE_BLOCK_SIZE 1024u /* Holes are detected in aligned blocks of this size. */

struct rdb_extent {
    uint64_t offset;
    struct slice bytes; /* Borrows. */
};

/* Consumes @rest, which begins at a block, up to the end of its first run of blocks that are not all zeros. False if it
 * has none. */
bool rdb_sparse_split(struct rdb_extent *rest, struct rdb_extent *extent);
/* Removes the zeros at both ends. */
struct rdb_extent rdb_sparse_trim(struct rdb_extent extent);

/* ---- reading -------------------------------------------------------------------------------------------- */

struct rdb_sparse_reader {
    struct rdb_reader *reader;
    uint64_t size; /* Of the string. */
    bool is_compressed;
    struct rdb_input in;
    uint64_t window_offset; /* Where rdb_scratch.value begins in the string. */
    struct rdb_extent rest; /* Decoded, but not returned yet. */
};

/* Call instead of rdb_read() if the type is KEY_STRING. Keeps @reader, whose status reports all errors. The limit for
 * RDB_TOO_LONG is that of a chunked string. */
struct rdb_sparse_reader rdb_sparse_open(struct rdb_reader *reader);
/* Returns extents as rdb_sparse_split() does, of at most 64 KiB. Each is borrowed until the next call. */
bool rdb_sparse_read(struct rdb_sparse_reader *string, struct rdb_extent *extent);
/* Whether a string of @size bytes, whose extents have @data_size bytes, is worth storing in chunks for its holes. */
static inline bool rdb_sparse_is_mostly_holes(uint64_t size, uint64_t data_size)
{
    return size > RDB_SPARSE_BLOCK_SIZE && data_size < size / 2;
}

/* ---- writing -------------------------------------------------------------------------------------------- */

/* The encoded size precedes the data, so the extents are needed twice:
 *
 *   struct rdb_sparse_writer string = {.to = writer, .size = size};
 *   while (rdb_sparse_next_pass(&string))
 *       for (each extent) rdb_sparse_write(&string, extent);
 *
 * This replaces rdb_write_begin() and rdb_write(). The caller may drain the output between calls. The result
 * depends only on the contents, so each pass may divide them into different extents. */
struct rdb_sparse_writer {
    const struct rdb_writer *to;
    uint64_t size; /* Of the string. */
    enum { RDB_SPARSE_NEW, RDB_SPARSE_MEASURING, RDB_SPARSE_RAW, RDB_SPARSE_LZF } pass;
    uint64_t offset;       /* This pass has encoded the bytes before it. */
    uint64_t encoded_size; /* Without the header. Final after the first pass. */
    uint8_t literals[32];  /* An LZF run that is not written yet. */
    uint8_t literal_count;
};

bool rdb_sparse_next_pass(struct rdb_sparse_writer *string);
void rdb_sparse_write(struct rdb_sparse_writer *string, struct rdb_extent extent);

#endif

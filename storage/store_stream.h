/* store_stream.h - reads log entries in ascending order without waiting for the disk, whether or not they are applied.
 *
 * Entries that have left memory are read in chunks of LOG_READ_SIZE, with read-ahead. A stream caches file ranges,
 * which never change, so it stays valid when the log is truncated or the reader jumps.
 *
 * The functions that read can return:
 *   ERR_AGAIN            the bytes are being read: retry once store_stream_waits() is false
 *   ERR_NOT_FOUND        the log does not have the entry
 *   ERR_CORRUPT, ERR_IO  the disk does not return what was written; the store has noted the corruption */
#ifndef KV_STORAGE_STORE_STREAM_H
#define KV_STORAGE_STORE_STREAM_H

#include "storage/store.h"

#define STORE_STREAM_DEPTH 4u

/* Zero-initialize it, and do not move it. */
struct store_stream {
    bool is_background; /* See struct disk_flow. The reader may change it at any time. */
    struct store_chunk *chunks[STORE_STREAM_DEPTH]; /* A ring of adjacent ranges of one file. */
    uint32_t first;                                 /* The slot of the lowest range. */
    uint32_t awaited;                               /* The slot that caused the last ERR_AGAIN, */
    bool is_waiting;                                /* if the last read returned that. */
    struct buf record;      /* The part of a record that store_stream_entry() has assembled, */
    struct place assembled; /* and where that record is. */
};

/* Appends @size bytes at @offset of the record of entry @index to @out. @size is at most LOG_READ_SIZE. The bytes are
 * not verified, which the caller must do unless they were @in_memory. */
enum err store_stream_piece(struct store *store, struct store_stream *stream, uint64_t index,
                            uint64_t offset, uint64_t size, struct buf *out, bool *in_memory);
/* Gives the verified record of entry @index, and its place. @bytes is borrowed until the next call of the store. */
enum err store_stream_entry(struct store *store, struct store_stream *stream, uint64_t index,
                            struct place *place, struct slice *bytes);
/* Appends the record @first to @out, and those up to @last that are available and fit into @size_max. After an error,
 * @out and @count have the records before it. */
enum err store_stream_read(struct store *store, struct store_stream *stream, uint64_t first,
                           uint64_t last, uint64_t size_max, struct buf *out, uint32_t *count);
bool store_stream_waits(const struct store_stream *stream);
/* Blocks until the stream has no read in progress. Not for a serving node. */
void store_stream_wait(struct store *store, struct store_stream *stream);
/* Whether the stream holds memory, and keeps a file from being removed. */
static inline bool store_stream_is_open(const struct store_stream *stream)
{
    return stream->chunks[stream->first] != NULL;
}
/* Does not wait, and is allowed after the store has closed. The stream can be used again. */
void store_stream_close(struct store_stream *stream);

#endif

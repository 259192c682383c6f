#include "storage/store_stream.h"

#include "storage/base/check.h"
#include "storage/log_index.h"
#include "storage/store_chunk.h"
#include "storage/store_inner.h"

STATIC_CHECK(STORE_STREAM_DEPTH >= 2, "a piece can span two chunks");

static uint32_t slot_of(const struct store_stream *stream, uint32_t position)
{
    return (stream->first + position) % STORE_STREAM_DEPTH;
}

static uint64_t end_of(const struct store_chunk *chunk)
{
    return chunk->op.offset + chunk->op.size;
}

/* Drops chunks until the first one contains @offset of @segment, and fills the ring from there. */
static void read_ahead(struct store *store, struct store_stream *stream,
                       const struct log_segment *segment, uint64_t offset)
{
    while (store_stream_is_open(stream)) {
        const struct store_chunk *chunk = stream->chunks[stream->first];
        if (chunk->number == segment->file.number && chunk->op.offset <= offset &&
            offset < end_of(chunk))
            break;
        store_chunk_end(&stream->chunks[stream->first]);
        stream->first = slot_of(stream, 1);
    }

    const struct disk_flow flow = {.id = stream, .is_background = stream->is_background};
    const uint64_t end = log_written_end(&store->log, segment);
    for (uint32_t i = 0; i < STORE_STREAM_DEPTH && offset < end; i++) {
        struct store_chunk **chunk = &stream->chunks[slot_of(stream, i)];
        const struct store_range range = {
            .number = segment->file.number,
            .handle = segment->handle,
            .offset = offset,
            .size = end - offset < LOG_READ_SIZE ? end - offset : LOG_READ_SIZE,
        };
        if (*chunk == NULL) store_chunk_begin(store, chunk, range, flow);
        offset = end_of(*chunk);
    }
}

/* Appends all @size bytes at @offset of file @number to @out, or none. */
static enum err copy_range(struct store *store, struct store_stream *stream, uint32_t number,
                           uint64_t offset, uint64_t size, struct buf *out)
{
    const struct log_segment *segment = log_segment_find(&store->log, number);
    const uint64_t start = out->size;
    const uint64_t end = offset + size;
    CHECK(size <= LOG_READ_SIZE);
    if (segment->handle < 0) return ERR_IO; /* The file was missing at startup. */
    if (end > log_written_end(&store->log, segment)) return ERR_CORRUPT;
    read_ahead(store, stream, segment, offset);

    /* A short chunk ends with a group, so no record continues after it. */
    for (uint32_t i = 0; offset < end; i++) {
        CHECK(i < 2);
        const struct store_chunk *chunk = stream->chunks[slot_of(stream, i)];
        if (!chunk->is_done || chunk->op.result != OK) {
            out->size = start;
            if (chunk->is_done) return chunk->op.result == ERR_IO ? ERR_IO : ERR_CORRUPT;
            stream->awaited = slot_of(stream, i);
            stream->is_waiting = true;
            return ERR_AGAIN;
        }
        const uint64_t part = (end < end_of(chunk) ? end : end_of(chunk)) - offset;
        buf_append(out, chunk->bytes.data + (offset - chunk->op.offset), part);
        offset += part;
    }
    return OK;
}

/* A retry after a failure reads the disk again. */
static enum err note_result(struct store *store, struct store_stream *stream, uint64_t index,
                            enum err err)
{
    if (err == OK || err == ERR_AGAIN) return err;
    store_note_entry(store, index);
    store_stream_close(stream);
    return err;
}

enum err store_stream_piece(struct store *store, struct store_stream *stream, uint64_t index,
                            uint64_t offset, uint64_t size, struct buf *out, bool *in_memory)
{
    struct place place;
    struct slice bytes;
    stream->is_waiting = false;
    enum err err = log_entry(&store->log, index, &place, &bytes);
    if (err == ERR_NOT_FOUND) return err;
    CHECK(offset + size <= bytes.size);
    *in_memory = err == OK;
    if (*in_memory) {
        buf_append(out, bytes.data + offset, size);
        return OK;
    }
    err = copy_range(store, stream, place.file, place.offset + offset, size, out);
    return note_result(store, stream, index, err);
}

/* Continues to copy the record of @bytes->size at @place into stream->record. */
static NOINLINE enum err assemble(struct store *store, struct store_stream *stream, uint64_t index,
                                  struct place place, struct slice *bytes)
{
    struct buf *record = &stream->record;
    if (!store_stream_is_open(stream) || stream->assembled.file != place.file ||
        stream->assembled.offset != place.offset) {
        stream->assembled = place;
        record->size = 0;
        buf_trim(record, LOG_READ_SIZE);
        (void)buf_reserve_exact(record, bytes->size);
    }

    enum err err = OK;
    while (err == OK && record->size < bytes->size) {
        const uint64_t left = bytes->size - record->size;
        err = copy_range(store, stream, place.file, place.offset + record->size,
                         left < LOG_READ_SIZE ? left : LOG_READ_SIZE, record);
        if (record->size == bytes->size) err = log_verify(&store->log, index, buf_slice(record));
    }
    *bytes = buf_slice(record);
    return note_result(store, stream, index, err);
}

enum err store_stream_entry(struct store *store, struct store_stream *stream, uint64_t index,
                            struct place *place, struct slice *bytes)
{
    stream->is_waiting = false;
    const enum err err = log_entry(&store->log, index, place, bytes);
    return err == ERR_AGAIN ? assemble(store, stream, index, *place, bytes) : err;
}

enum err store_stream_read(struct store *store, struct store_stream *stream, uint64_t first,
                           uint64_t last, uint64_t size_max, struct buf *out, uint32_t *count)
{
    const uint64_t end = out->size + size_max;
    *count = 0;
    for (uint64_t index = first; index <= last; index++) {
        struct place place;
        struct slice bytes;
        if (index > first && out->size + log_entry_size(&store->log, index) > end) break;
        const enum err err = store_stream_entry(store, stream, index, &place, &bytes);
        if (err != OK) return err;
        buf_append(out, bytes.data, bytes.size);
        (*count)++;
    }
    return OK;
}

bool store_stream_waits(const struct store_stream *stream)
{
    if (!stream->is_waiting) return false;
    const struct store_chunk *chunk = stream->chunks[stream->awaited];
    return chunk != NULL && !chunk->is_done;
}

void store_stream_wait(struct store *store, struct store_stream *stream)
{
    struct disk *disk = store->config.disk;
    for (uint32_t i = 0; i < STORE_STREAM_DEPTH; i++) {
        struct store_chunk *chunk = stream->chunks[slot_of(stream, i)];
        if (chunk != NULL && !chunk->is_done) disk->wait(disk->context, &chunk->op);
    }
}

NOINLINE void store_stream_close(struct store_stream *stream)
{
    for (uint32_t i = 0; i < STORE_STREAM_DEPTH; i++) store_chunk_end(&stream->chunks[i]);
    buf_close(&stream->record);
    *stream = (struct store_stream){.is_background = stream->is_background};
}

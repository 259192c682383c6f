#include "node/types/rdb_sparse.h"

#include "node/types/rdb_inner.h"
#include "storage/format/string_chunk.h"

#define LZF_MATCH_MAX 264u
#define LZF_LONG_MATCH_MIN 9u /* The shortest back-reference that takes three bytes. */
#define LZF_LONG_MATCH_TAG 0xE0u
#define LZF_WINDOW_SIZE (8u * KIB)
#define LZF_RUN_SIZE_MAX 33u /* Of its input. No run takes more than twice its output. */
#define HOLE_SIZE_MIN 16u    /* Fewer zeros are written as literals. */
/* Producing a byte of a hole is about this much cheaper than decoding a byte of input. */
#define HOLE_WORK_DIVISOR 16u

static const uint8_t zeros[RDB_SPARSE_BLOCK_SIZE];

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- extents -------------------------------------------------------------------------------------------- */

static void advance(struct rdb_extent *extent, uint64_t size)
{
    extent->offset += size;
    extent->bytes = slice_of(extent->bytes.data + size, extent->bytes.size - size);
}

/* Skips the leading blocks that are all zeros, or those that are not. */
static void skip_blocks(struct rdb_extent *rest, bool is_hole)
{
    while (rest->bytes.size > 0) {
        const uint64_t size = smaller(rest->bytes.size, sizeof zeros);
        if ((memcmp(rest->bytes.data, zeros, size) == 0) != is_hole) return;
        advance(rest, size);
    }
}

bool rdb_sparse_split(struct rdb_extent *rest, struct rdb_extent *extent)
{
    skip_blocks(rest, true);
    *extent = *rest;
    skip_blocks(rest, false);
    extent->bytes.size -= rest->bytes.size;
    return extent->bytes.size > 0;
}

struct rdb_extent rdb_sparse_trim(struct rdb_extent extent)
{
    struct slice *bytes = &extent.bytes;
    while (bytes->size >= 8 && get_u64(bytes->data) == 0) advance(&extent, 8);
    while (bytes->size > 0 && bytes->data[0] == 0) advance(&extent, 1);
    while (bytes->size >= 8 && get_u64(bytes->data + bytes->size - 8) == 0) bytes->size -= 8;
    while (bytes->size > 0 && bytes->data[bytes->size - 1] == 0) bytes->size--;
    return extent;
}

/* ---- reading -------------------------------------------------------------------------------------------- */

struct rdb_sparse_reader rdb_sparse_open(struct rdb_reader *reader)
{
    struct rdb_sparse_reader string = {.reader = reader};
    CHECK(reader->type == KEY_STRING || reader->type == KEY_BLOOM);
    if (reader->status != RDB_OK) return string;
    struct rdb_string stored = rdb_string_read(&reader->in);
    reader->left = 0;
    reader->count = 1;
    if (!rdb_is_ok(reader)) return string;

    string.is_compressed = stored.first == RDB_STRING_LZF;
    if (string.is_compressed) {
        reader->room->value->size = 0;
        if (stored.size > stored.bytes.size * RDB_LZF_RATIO_MAX) reader->status = RDB_BAD;
    } else if (rdb_string_is_number(&stored)) {
        reader->status = rdb_string_decode(&stored, reader->room, NULL, reader->digits[0]);
        stored.source = NULL;
    }
    string.size = string.is_compressed ? stored.size : stored.bytes.size;
    string.in = rdb_input_of(stored.source, stored.bytes);
    if (reader->status == RDB_OK && string.size > STRING_SIZE_MAX + STRING_OVERHANG_SIZE)
        reader->status = RDB_TOO_LONG;
    return string;
}

/* Returns the next @size bytes. The window also has the bytes that a back-reference can reach, and the part of the last
 * run that belongs to the next step. */
static struct slice decompress_step(struct rdb_sparse_reader *string, uint64_t size)
{
    struct buf *window = string->reader->room->value;
    const uint64_t kept_size = smaller(string->rest.offset, LZF_WINDOW_SIZE);
    const uint64_t dropped_size = string->rest.offset - kept_size - string->window_offset;
    if (dropped_size > 0) buf_shift(window, dropped_size);
    string->window_offset += dropped_size;

    const struct slice runs = rdb_view_prefix(string->in.source, rdb_input_rest(&string->in),
                                              2 * size + LZF_RUN_SIZE_MAX);
    struct reader in = reader_of(runs);
    (void)buf_reserve(window, size + LZF_MATCH_MAX);
    while (window->size < kept_size + size) {
        if (rdb_lzf_run(&in, window, string->size - string->window_offset)) continue;
        string->reader->status = RDB_BAD;
        return (struct slice){0};
    }
    string->in.at += runs.size - (uint64_t)(in.end - in.at);
    return slice_of(window->data + kept_size, size);
}

bool rdb_sparse_read(struct rdb_sparse_reader *string, struct rdb_extent *extent)
{
    struct rdb_reader *reader = string->reader;
    while (reader->status == RDB_OK && !rdb_sparse_split(&string->rest, extent)) {
        const uint64_t size = smaller(string->size - string->rest.offset, RDB_STEP_SIZE);
        const uint8_t *begin = string->in.at;
        if (size == 0) {
            if (begin != string->in.end) reader->status = RDB_BAD;
            return false;
        }
        string->rest.bytes = string->is_compressed
                                 ? decompress_step(string, size)
                                 : rdb_load(string->in.source, rdb_input_skip(&string->in, size),
                                            reader->room->value);
        rdb_work(reader->room, (uint64_t)(string->in.at - begin) + size / HOLE_WORK_DIVISOR);
    }
    return reader->status == RDB_OK;
}

/* ---- writing -------------------------------------------------------------------------------------------- */

static void flush_literals(struct rdb_sparse_writer *string)
{
    if (string->literal_count == 0) return;
    if (string->pass == RDB_SPARSE_MEASURING) {
        string->encoded_size += 1u + string->literal_count;
    } else {
        buf_u8(string->to->out, (uint8_t)(string->literal_count - 1));
        buf_append(string->to->out, string->literals, string->literal_count);
    }
    string->literal_count = 0;
}

static void put_literals(struct rdb_sparse_writer *string, struct slice bytes)
{
    string->offset += bytes.size;
    if (string->pass == RDB_SPARSE_RAW) {
        buf_append(string->to->out, bytes.data, bytes.size);
        return;
    }
    for (uint64_t at = 0, size = 0; at < bytes.size; at += size) {
        size = smaller(bytes.size - at, sizeof string->literals - string->literal_count);
        memcpy(string->literals + string->literal_count, bytes.data + at, size);
        string->literal_count += (uint8_t)size;
        if (string->literal_count == sizeof string->literals) flush_literals(string);
    }
}

/* Writes @count back-references, each of which repeats the previous byte @size times. */
static void put_matches(struct rdb_sparse_writer *string, uint64_t size, uint64_t count)
{
    const uint8_t match[] = {LZF_LONG_MATCH_TAG, (uint8_t)(size - LZF_LONG_MATCH_MIN), 0};
    string->offset += count * size;
    if (string->pass == RDB_SPARSE_MEASURING) {
        string->encoded_size += count * sizeof match;
        return;
    }
    rdb_work(string->to->room, count * sizeof match);
    uint8_t *to = buf_extend(string->to->out, count * sizeof match);
    for (uint64_t i = 0; i < count; i++) memcpy(to + i * sizeof match, match, sizeof match);
}

static void put_hole(struct rdb_sparse_writer *string, uint64_t end)
{
    if (string->pass != RDB_SPARSE_RAW && end - string->offset >= HOLE_SIZE_MIN) {
        put_literals(string, slice_of(zeros, 1));
        flush_literals(string);
        while (end - string->offset >= LZF_LONG_MATCH_MIN) {
            const uint64_t size = smaller(end - string->offset, LZF_MATCH_MAX);
            put_matches(string, size, smaller((end - string->offset) / size, RDB_STEP_SIZE));
        }
    }
    while (string->offset < end)
        put_literals(string, slice_of(zeros, smaller(end - string->offset, sizeof zeros)));
}

void rdb_sparse_write(struct rdb_sparse_writer *string, struct rdb_extent extent)
{
    CHECK(string->pass != RDB_SPARSE_NEW);
    CHECK(extent.offset >= string->offset);
    CHECK(extent.offset + extent.bytes.size <= string->size);
    rdb_work(string->to->room, extent.bytes.size);
    for (extent = rdb_sparse_trim(extent); extent.bytes.size > 0;
         extent = rdb_sparse_trim(extent)) {
        struct slice data = extent.bytes;
        const uint8_t *hole = memmem(data.data, data.size, zeros, HOLE_SIZE_MIN);
        if (hole != NULL) data.size = (uint64_t)(hole - data.data);
        put_hole(string, extent.offset);
        put_literals(string, data);
        advance(&extent, data.size);
    }
}

static void put_header(struct rdb_sparse_writer *string)
{
    struct buf *out = string->to->out;
    const bool is_compressed = string->size > RDB_SPARSE_BLOCK_SIZE &&
                               string->encoded_size < string->size;
    if (string->to->type != KEY_BLOOM) {
        CHECK(string->to->type == KEY_STRING);
        rdb_write_begin(string->to, 1);
    }
    if (is_compressed) {
        buf_u8(out, RDB_STRING_LZF);
        rdb_put_length(out, string->encoded_size);
    } else {
        string->encoded_size = string->size;
    }
    rdb_put_length(out, string->size);
    string->pass = is_compressed ? RDB_SPARSE_LZF : RDB_SPARSE_RAW;
}

bool rdb_sparse_next_pass(struct rdb_sparse_writer *string)
{
    if (string->pass == RDB_SPARSE_NEW) {
        string->pass = RDB_SPARSE_MEASURING;
        return true;
    }
    put_hole(string, string->size);
    flush_literals(string);
    if (string->pass != RDB_SPARSE_MEASURING) return false;
    put_header(string);
    string->offset = 0;
    return true;
}

/* fuzz_rdb.c - any bytes as an RDB file, and as code and body of a payload. What is read is written, and read again.
 * The bytes read the same from a source as from memory. */
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>

#include "node/types/rdb_function.h"
#include "node/types/rdb_bloom.h"
#include "node/types/rdb_stream.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_same(const struct rdb_value *value, struct slice payload,
                       const struct rdb_scratch *room)
{
    struct rdb_value written;
    struct rdb_reader first, second;
    struct element a, b;
    CHECK(rdb_payload_open(payload, room, &written));
    rdb_read_begin(&first, value, room);
    rdb_read_begin(&second, &written, room);
    CHECK(first.type == second.type);
    while (rdb_read(&first, &a)) {
        CHECK(rdb_read(&second, &b));
        CHECK(slice_equal(a.name, b.name));
        CHECK(slice_equal(a.value, b.value));
        CHECK(element_score_order(a.score) == element_score_order(b.score));
        CHECK(a.expiry_ms == b.expiry_ms);
    }
    CHECK(second.in.at == second.in.end);
}

/* Entries and head are written; groups stay as they came, if they are of the encoding that is written. */
static void write_stream(const struct rdb_value *value, const struct rdb_scratch *room,
                         uint64_t count, struct buf *out)
{
    struct buf bufs[2] = {0};
    struct rdb_reader reader;
    struct rdb_stream stream = {.reader = &reader, .index = &bufs[0]};
    struct rdb_stream_writer writer = {.to = {.out = out, .room = room}, .pack = &bufs[1]};
    struct rdb_stream_item item;
    rdb_read_begin(&reader, value, room);
    rdb_stream_write_begin(&writer, count, value->code == 21);
    while (rdb_stream_read(&stream, &item) && item.kind == RDB_STREAM_ENTRY)
        CHECK(rdb_stream_write_entry(&writer, item.id, item.bytes));
    CHECK(item.kind == RDB_STREAM_HEAD);
    rdb_stream_write_head(&writer, count, (struct stream_id){0}, &item);
    if (writer.has_active_times) buf_append(out, stream.groups.data, stream.groups.size);
    if (!writer.has_active_times) rdb_stream_write_count(&writer, 0);
    rdb_stream_write_end(&writer);
    buf_close(&bufs[0]);
    buf_close(&bufs[1]);
}

/* Of all items up to the head; 0: it is malformed. */
static uint64_t read_stream(const struct rdb_value *value, const struct rdb_scratch *room,
                            bool is_exact, uint64_t *count)
{
    struct buf index = {0};
    struct rdb_reader reader;
    struct rdb_stream stream = {.reader = &reader, .index = &index};
    struct rdb_stream_item item;
    uint64_t digest = 0;
    rdb_read_begin(&reader, value, room);
    while (rdb_stream_read(&stream, &item)) {
        const uint64_t parts[] = {digest,           item.id.ms,
                                  item.id.sequence, item.count,
                                  item.deleted.ms,  hash64(item.bytes.data, item.bytes.size)};
        if (item.kind <= RDB_STREAM_HEAD) digest = hash64(parts, sizeof parts) | 1;
    }
    buf_close(&index);
    *count = stream.entry_count;
    if (is_exact && reader.status == RDB_OK) CHECK(reader.in.at == reader.in.end);
    return reader.status == RDB_OK ? digest : 0;
}

static void check_stream(const struct rdb_value *value, const struct rdb_scratch *room,
                         bool is_exact)
{
    struct buf out = {0};
    struct rdb_value written;
    uint64_t count = 0;
    const uint64_t digest = read_stream(value, room, is_exact, &count);
    if (digest == 0) return;
    write_stream(value, room, count, &out);
    CHECK(rdb_payload_open(buf_slice(&out), room, &written));
    CHECK(read_stream(&written, room, false, &count) == digest);
    buf_close(&out);
}

/* Reading and writing by extents accepts the same strings as reading them whole, and preserves them. */
static void check_sparse(const struct rdb_value *value)
{
    struct buf bufs[3] = {0};
    const struct rdb_scratch whole_room = {.value = &bufs[0], .size_max = VALUE_SIZE_MAX};
    const struct rdb_scratch room = {.value = &bufs[1], .size_max = VALUE_SIZE_MAX};
    const struct rdb_writer writer = {.out = &bufs[2], .room = &room};
    struct rdb_reader whole, reader;
    struct element expected, found;
    struct rdb_value written;
    rdb_read_begin(&whole, value, &whole_room);
    const bool is_valid = rdb_read(&whole, &expected);
    struct rdb_sparse_writer out = {.to = &writer, .size = expected.value.size};
    while (whole.status != RDB_TOO_LONG && rdb_sparse_next_pass(&out)) {
        rdb_read_begin(&reader, value, &room);
        struct rdb_sparse_reader in = rdb_sparse_open(&reader);
        for (struct rdb_extent extent; rdb_sparse_read(&in, &extent);) {
            if (is_valid) rdb_sparse_write(&out, extent);
        }
        CHECK(reader.status == whole.status);
    }

    if (is_valid) {
        rdb_write_end(&writer);
        CHECK(rdb_payload_open(buf_slice(writer.out), &room, &written));
        rdb_read_begin(&reader, &written, &room);
        CHECK(rdb_read(&reader, &found));
        CHECK(slice_equal(expected.value, found.value));
    }
    for (uint32_t i = 0; i < 3; i++) buf_close(&bufs[i]);
}

static void check_value(const struct rdb_value *value, const struct rdb_scratch *room,
                        bool is_exact)
{
    struct buf out = {0};
    struct rdb_reader reader;
    struct element element;
    rdb_read_begin(&reader, value, room);
    if (reader.type == KEY_STREAM) {
        check_stream(value, room, is_exact);
        return;
    }
    if (reader.type == KEY_BLOOM) return; /* fuzz_bloom.c writes those again. */
    if (reader.type == KEY_STRING) check_sparse(value);
    struct rdb_writer writer = {.out = &out, .room = room, .type = reader.type};
    while (rdb_read(&reader, &element)) {
        /* Less one, "never" is the latest. */
        if (element.expiry_ms - 1 < writer.due_ms - 1) writer.due_ms = element.expiry_ms;
    }
    if (reader.status != RDB_OK) return;
    if (is_exact) CHECK(reader.in.at == reader.in.end);
    rdb_write_begin(&writer, reader.count);
    rdb_read_begin(&reader, value, room);
    while (rdb_read(&reader, &element)) rdb_write(&writer, &element);
    rdb_write_end(&writer);
    check_same(value, buf_slice(&out), room);
    buf_close(&out);
}

static struct rdb_value value_of(struct rdb_source *source, struct slice range)
{
    struct rdb_input in = rdb_input_of(source, range);
    const uint8_t first = rdb_input_u8(&in);
    return (struct rdb_value){first & 0x7F, first < 0x80 ? 6 : RDB_VERSION_VALKEY,
                              rdb_input_rest(&in), source};
}

/* Its addresses are inaccessible, and each view destroys the previous one. */
struct strict_source {
    struct rdb_source source;
    const uint8_t *data;
    uint8_t *addresses;
    struct buf view;
};

static const uint8_t *strict_view(struct rdb_source *source, struct slice range)
{
    struct strict_source *strict = LIST_ITEM(source, struct strict_source, source);
    buf_close(&strict->view);
    return memcpy(buf_reserve_exact(&strict->view, range.size),
                  strict->data + (range.data - strict->addresses), range.size);
}

static void trace_bytes(struct buf *trace, struct slice bytes)
{
    buf_u64(trace, hash64(bytes.data, bytes.size));
}

static void trace_stream(struct buf *trace, struct rdb_reader *reader)
{
    struct rdb_stream stream = {.reader = reader, .index = &(struct buf){0}, .is_copy = true};
    for (struct rdb_stream_item item; rdb_stream_read(&stream, &item);) {
        const uint64_t parts[] = {item.kind, item.id.ms, item.id.sequence, item.count,
                                  (uint64_t)item.time_ms};
        buf_append(trace, parts, sizeof parts);
        trace_bytes(trace, item.bytes);
    }
    if (reader->status == RDB_OK) rdb_stream_put_groups(reader, stream.groups, trace);
    buf_close(stream.index);
}

static void trace_filter(struct buf *trace, struct rdb_reader *reader)
{
    struct buf layers = {0};
    struct rdb_bloom filter = rdb_bloom_open(reader, &layers);
    trace_bytes(trace, buf_slice(&layers));
    for (struct rdb_extent extent; rdb_bloom_read(&filter, &extent);)
        trace_bytes(trace, extent.bytes);
    buf_close(&layers);
}

static void trace_value(struct buf *trace, struct rdb_value value, const struct rdb_scratch *room)
{
    struct rdb_reader reader;
    rdb_read_begin(&reader, &value, room);
    if (reader.type == KEY_STREAM) trace_stream(trace, &reader);
    if (reader.type == KEY_BLOOM) trace_filter(trace, &reader);
    for (struct element element; reader.type != KEY_STREAM && rdb_read(&reader, &element);) {
        trace_bytes(trace, element.name);
        trace_bytes(trace, element.value);
        buf_u64(trace, element_score_order(element.score) ^ element.expiry_ms);
    }
    buf_u32(trace, reader.status);
    if (reader.type != KEY_STRING) return;

    rdb_read_begin(&reader, &value, room);
    struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    for (struct rdb_extent extent; rdb_sparse_read(&string, &extent);)
        trace_bytes(trace, extent.bytes);
    buf_u32(trace, reader.status);
}

/* Records what the readers return for @range, as a file and as a value. */
static struct buf trace_all(struct rdb_source *source, struct slice range,
                            const struct rdb_scratch *room)
{
    struct buf trace = {0};
    struct rdb_file file;
    rdb_file_begin_range(&file, source, range);
    file.functions = &trace;
    for (struct rdb_entry entry; rdb_file_next(&file, room, &entry);) {
        trace_bytes(&trace, entry.key);
        buf_u64(&trace, entry.expiry_ms);
        trace_value(&trace, entry.value, room);
    }
    if (file.wrong != NULL) buf_text(&trace, file.wrong);
    buf_u64(&trace, rdb_checksum_range(source, range, room));
    trace_value(&trace, value_of(source, range), room);
    return trace;
}

static void check_source(struct slice bytes, const struct rdb_scratch *room)
{
    struct strict_source strict = {.source.view = strict_view, .data = bytes.data};
    strict.addresses = mmap(NULL, bytes.size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    CHECK(strict.addresses != MAP_FAILED);
    struct buf expected = trace_all(NULL, bytes, room);
    struct buf found = trace_all(&strict.source, slice_of(strict.addresses, bytes.size), room);
    CHECK(slice_equal(buf_slice(&expected), buf_slice(&found)));
    CHECK(munmap(strict.addresses, bytes.size) == 0);
    buf_close(&strict.view);
    buf_close(&expected);
    buf_close(&found);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf bufs[2] = {0};
    const struct rdb_scratch room = {.name = &bufs[0], .value = &bufs[1], .size_max = 64 * KIB};
    struct rdb_file file;
    struct rdb_entry entry;
    rdb_file_begin(&file, slice_of(data, size));
    struct buf collected = {0};
    file.functions = &collected;
    while (rdb_file_next(&file, &room, &entry)) check_value(&entry.value, &room, true);
    struct rdb_functions functions = {.in = rdb_input_of(NULL, buf_slice(&collected))};
    for (struct slice code; rdb_function_next(&functions, &room, &code);)
        CHECK(rdb_function_name(code).size <= code.size);
    buf_close(&collected);
    if (file.is_aof) CHECK(file.wrong != NULL);
    /* Only the EOF mark of replication may follow. */
    if (file.wrong == NULL && file.in.at != file.in.end) CHECK(file.in.end - file.in.at == 40);
    if (size > 0) {
        const struct rdb_value value = value_of(NULL, slice_of(data, size));
        check_source(slice_of(data, size), &room);
        check_value(&value, &room, false);
    }
    buf_close(&bufs[0]);
    buf_close(&bufs[1]);
    return 0;
}

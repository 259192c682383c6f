/* fuzz_rdb.c - any bytes as an RDB file, and as code and body of a payload. What is read is written, and read again. */
#include <stddef.h>
#include <stdint.h>

#include "node/types/rdb_function.h"
#include "node/types/rdb_sparse.h"
#include "node/types/rdb_stream.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"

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
    struct rdb_functions functions = {.in = reader_of(buf_slice(&collected))};
    for (struct slice code; rdb_function_next(&functions, &room, &code);)
        CHECK(rdb_function_name(code).size <= code.size);
    buf_close(&collected);
    if (file.is_aof) CHECK(file.wrong != NULL);
    /* Only the EOF mark of replication may follow. */
    if (file.wrong == NULL && file.in.at != file.in.end) CHECK(file.in.end - file.in.at == 40);
    if (size > 0) {
        const struct rdb_value value = {.code = data[0] & 0x7F,
                                        .version = data[0] < 0x80 ? 6 : RDB_VERSION_VALKEY,
                                        .body = slice_of(data + 1, size - 1)};
        check_value(&value, &room, false);
    }
    buf_close(&bufs[0]);
    buf_close(&bufs[1]);
    return 0;
}

#include "node/types/rdb_stream.h"

#include "node/types/rdb_inner.h"
#include "storage/base/check.h"

enum { FLAG_DELETED = 1, FLAG_SAME_FIELDS = 2 };
enum { CODE_PLAIN = 19, VERSION_PLAIN = 10 };     /* Redis 7.0 */
enum { CODE_GROUPED = 21, VERSION_GROUPED = 11 }; /* Redis 7.2 */
enum { CODE_EXTENDED = 27 };                      /* Redis 8.8 */

#define PACK_COUNT 100u
/* Limits how much a pack may expand. Each entry gets a copy of its pack's field names. Redis puts 100 entries in a
 * pack, but a forged pack could fill the disk. */
#define GROWTH_MAX 256u

/* An item of rdb_stream.index. */
struct pending_entry {
    struct stream_id id;
    int64_t time_ms;
    uint64_t count;
    uint64_t is_owned;
};

static bool fail(struct rdb_stream *stream, enum rdb_status status)
{
    if (rdb_is_ok(stream->reader)) stream->reader->status = status;
    return false;
}

bool rdb_stream_is_old(const struct rdb_reader *reader)
{
    return reader->format->stream_encoding == RDB_STREAM_5_0;
}

static struct stream_id read_id(struct rdb_input *in)
{
    const uint64_t ms = rdb_length(in);
    return (struct stream_id){ms, rdb_length(in)};
}

static struct stream_id read_raw_id(struct rdb_input *in)
{
    const uint64_t ms = __builtin_bswap64(rdb_input_u64(in));
    return (struct stream_id){ms, __builtin_bswap64(rdb_input_u64(in))};
}

static struct slice read_name(struct rdb_reader *reader)
{
    return rdb_read_string(reader, reader->room->name, reader->digits[0]);
}

/* ---- entries --------------------------------------------------------------------------------------------- */

static uint64_t pack_number(struct rdb_reader *reader)
{
    int64_t number = 0;
    if (!slice_int64(rdb_pack_next(&reader->pack, reader->digits[1]), &number))
        reader->pack.in.bad = true;
    return (uint64_t)number;
}

static void begin_pack(struct rdb_stream *stream)
{
    struct rdb_reader *reader = stream->reader;
    struct rdb_input base = rdb_input_of(NULL, read_name(reader));
    reader->left--;
    if (!rdb_is_ok(reader)) return;
    stream->base = read_raw_id(&base);
    if (base.bad || base.at != base.end) reader->in.bad = true;
    const struct slice bytes = rdb_read_string(reader, reader->room->value, reader->digits[0]);
    if (!rdb_is_ok(reader)) return;
    reader->pack = rdb_pack_of(RDB_LISTPACK, bytes);
    stream->size_left = bytes.size * GROWTH_MAX;
    stream->live_left = pack_number(reader);
    (void)pack_number(reader); /* Deleted count; each entry has its own flag. */
    stream->field_count = pack_number(reader);
    stream->fields = reader->pack;
    for (uint64_t i = 0; i < stream->field_count && rdb_is_ok(reader); i++)
        rdb_work(reader->room, rdb_pack_next(&reader->pack, reader->digits[1]).size);
    if (pack_number(reader) != 0) reader->in.bad = true;
    rdb_work(reader->room, 0);
}

/* Encodes the entry's fields and values into room.name. */
static bool read_fields(struct rdb_stream *stream, bool has_own_fields)
{
    struct rdb_reader *reader = stream->reader;
    struct buf *value = reader->room->name;
    struct rdb_pack fields = stream->fields;
    const uint64_t count = has_own_fields ? pack_number(reader) : stream->field_count;
    if (count == 0 || count > UINT32_MAX) return fail(stream, RDB_BAD);
    value->size = 0;
    stream_put_count(value, 2 * count);
    for (uint64_t i = 0; i < 2 * count && rdb_is_ok(reader); i++) {
        const struct slice string = rdb_pack_next(
            has_own_fields || i % 2 == 1 ? &reader->pack : &fields, reader->digits[1]);
        if (value->size + string.size > reader->room->size_max) return fail(stream, RDB_TOO_LONG);
        rdb_work(reader->room, string.size);
        stream_put_string(value, string);
    }
    if (value->size > stream->size_left ||
        pack_number(reader) != (has_own_fields ? 2 * count + 4 : count + 3))
        return fail(stream, RDB_BAD);
    stream->size_left -= value->size;
    return rdb_is_ok(reader);
}

/* Returns false if the entry is deleted or malformed. */
static bool read_entry(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_reader *reader = stream->reader;
    const uint64_t flags = pack_number(reader);
    struct stream_id id = stream->base;
    id.ms += pack_number(reader);
    id.sequence += pack_number(reader);
    if (!read_fields(stream, (flags & FLAG_SAME_FIELDS) == 0) || (flags & FLAG_DELETED) != 0)
        return false;
    if (stream->live_left == 0 || stream_id_compare(id, stream->top) <= 0)
        return fail(stream, RDB_BAD);
    stream->live_left--;
    stream->entry_count++;
    stream->top = id;
    *item = (struct rdb_stream_item){.id = id, .bytes = buf_slice(reader->room->name)};
    return true;
}

static bool read_head(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_input *in = &stream->reader->in;
    const uint64_t count = rdb_length(in);
    *item = (struct rdb_stream_item){.kind = RDB_STREAM_HEAD, .id = read_id(in), .count = count};
    if (stream->reader->format->stream_encoding >= RDB_STREAM_7_0) {
        (void)read_id(in); /* The id of the first entry. */
        item->deleted = read_id(in);
        item->count = rdb_length(in);
    }
    stream->has_head = true;
    stream->groups = rdb_input_rest(in);
    stream->groups_left = rdb_length(in);
    if (count != stream->entry_count || item->count > INT64_MAX ||
        stream_id_compare(item->id, stream->top) < 0)
        return fail(stream, RDB_BAD);
    return true;
}

/* ---- groups ---------------------------------------------------------------------------------------------- */

static bool read_group(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_reader *reader = stream->reader;
    struct rdb_input *in = &reader->in;
    struct stream_id before = {0};
    *item = (struct rdb_stream_item){.kind = RDB_STREAM_GROUP, .bytes = read_name(reader)};
    item->id = read_id(in);
    item->count = stream->reader->format->stream_encoding >= RDB_STREAM_7_0
                      ? rdb_length(in)
                      : (uint64_t)STREAM_READ_UNKNOWN;
    stream->groups_left--;
    stream->is_in_group = true;
    stream->index->size = 0;
    stream->unowned_count = rdb_length(in);
    for (uint64_t i = 0; i < stream->unowned_count && rdb_is_ok(reader); i++) {
        struct pending_entry pending = {.id = read_raw_id(in)};
        pending.time_ms = (int64_t)rdb_input_u64(in);
        pending.count = rdb_length(in);
        if (i > 0 && stream_id_compare(pending.id, before) <= 0) return fail(stream, RDB_BAD);
        before = pending.id;
        buf_append(stream->index, &pending, sizeof pending);
        rdb_work(reader->room, sizeof pending);
    }
    stream->consumers_left = rdb_length(in);
    return true;
}

static bool read_consumer(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_input *in = &stream->reader->in;
    *item = (struct rdb_stream_item){.kind = RDB_STREAM_CONSUMER,
                                     .bytes = read_name(stream->reader)};
    item->time_ms = (int64_t)rdb_input_u64(in);
    item->active_ms = stream->reader->format->stream_encoding >= RDB_STREAM_7_2
                          ? (int64_t)rdb_input_u64(in)
                          : item->time_ms;
    stream->consumers_left--;
    stream->owned_left = rdb_length(in);
    return true;
}

static bool read_pending(struct rdb_stream *stream, enum rdb_stream_kind kind,
                         struct rdb_stream_item *item)
{
    const struct stream_id id = read_raw_id(&stream->reader->in);
    struct pending_entry pending;
    --*(kind == RDB_STREAM_PENDING ? &stream->owned_left : &stream->released_left);
    for (uint64_t low = 0, end = stream->index->size / sizeof pending; low < end;) {
        const uint64_t middle = low + (end - low) / 2;
        uint8_t *at = stream->index->data + middle * sizeof pending;
        memcpy(&pending, at, sizeof pending);
        const int order = stream_id_compare(id, pending.id);
        if (order < 0) end = middle;
        if (order > 0) low = middle + 1;
        if (order != 0) continue;
        if (pending.is_owned) break;
        pending.is_owned = true;
        memcpy(at, &pending, sizeof pending);
        stream->unowned_count--;
        *item = (struct rdb_stream_item){
            .kind = kind, .id = id, .count = pending.count, .time_ms = pending.time_ms};
        return true;
    }
    return fail(stream, RDB_BAD);
}

/* Redis 8.8 lists the pending entries that were released to the group. */
static void end_group(struct rdb_stream *stream)
{
    stream->is_in_group = false;
    if (stream->reader->format->stream_encoding >= RDB_STREAM_8_8)
        stream->released_left = rdb_length(&stream->reader->in);
    if (stream->unowned_count != stream->released_left) (void)fail(stream, RDB_BAD);
}

/* ---- idempotent producers -------------------------------------------------------------------------------- */

static bool read_settings(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_input *in = &stream->reader->in;
    struct stream_settings settings = {.duration_s = rdb_length(in)};
    settings.record_max = rdb_length(in);
    stream->has_settings = true;
    stream->producers_left = rdb_length(in);
    if (settings.duration_s == 0 || settings.duration_s > STREAM_DURATION_MAX ||
        settings.record_max == 0 || settings.record_max > STREAM_RECORDS_MAX)
        return fail(stream, RDB_BAD);
    *item = (struct rdb_stream_item){.kind = RDB_STREAM_SETTINGS, .settings = settings};
    return true;
}

static bool read_producer_item(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_reader *reader = stream->reader;
    if (!stream->has_settings) return read_settings(stream, item);
    if (stream->records_left > 0) {
        *item = (struct rdb_stream_item){.kind = RDB_STREAM_RECORD, .bytes = read_name(reader)};
        item->id = read_id(&reader->in);
        stream->records_left--;
    } else if (stream->producers_left > 0) {
        *item = (struct rdb_stream_item){.kind = RDB_STREAM_PRODUCER, .bytes = read_name(reader)};
        item->count = stream->records_left = rdb_length(&reader->in);
        stream->producers_left--;
    } else {
        *item = (struct rdb_stream_item){.kind = RDB_STREAM_COUNTERS};
        item->counters.added_count = rdb_length(&reader->in);
        item->counters.duplicate_count = rdb_length(&reader->in);
        stream->has_counters = true;
    }
    return true;
}

/* ---- delivery indexes ------------------------------------------------------------------------------------ */

static bool read_index_item(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_reader *reader = stream->reader;
    if (stream->deliveries_left > 0) {
        *item = (struct rdb_stream_item){.kind = RDB_STREAM_DELIVERY,
                                         .id = read_raw_id(&reader->in)};
        stream->deliveries_left--;
    } else if (stream->is_copy && reader->in.at != reader->in.end) {
        *item = (struct rdb_stream_item){.kind = RDB_STREAM_INDEX, .bytes = read_name(reader)};
        item->count = stream->deliveries_left = rdb_length(&reader->in);
    } else {
        stream->is_over = true;
    }
    return !stream->is_over;
}

/* ---- all items ------------------------------------------------------------------------------------------- */

/* Returns false if this step produced no item. */
static bool step(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    struct rdb_reader *reader = stream->reader;
    if (!stream->has_head) {
        if (rdb_pack_has_more(&reader->pack)) return read_entry(stream, item);
        if (stream->live_left != 0) return fail(stream, RDB_BAD);
        if (reader->left == 0) return read_head(stream, item);
        begin_pack(stream);
        return false;
    }
    if (stream->owned_left > 0) return read_pending(stream, RDB_STREAM_PENDING, item);
    if (stream->released_left > 0) return read_pending(stream, RDB_STREAM_RELEASED, item);
    if (stream->consumers_left > 0) return read_consumer(stream, item);
    if (stream->is_in_group) {
        end_group(stream);
        return false;
    }
    if (stream->groups_left > 0) return read_group(stream, item);
    if (reader->format->stream_encoding >= RDB_STREAM_8_6 && !stream->has_counters)
        return read_producer_item(stream, item);
    return read_index_item(stream, item);
}

bool rdb_stream_read(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    while (rdb_is_ok(stream->reader) && !stream->is_over) {
        if (!step(stream, item)) continue;
        stream->reader->count++;
        return rdb_is_ok(stream->reader);
    }
    return false;
}

void rdb_stream_put_groups(const struct rdb_reader *reader, struct slice groups, struct buf *out)
{
    const uint64_t zeros = rdb_stream_is_old(reader) ? 4 : 9;
    memset(buf_extend(out, zeros), 0, zeros);
    rdb_append(out, reader->in.source, groups);
}

/* ---- writing --------------------------------------------------------------------------------------------- */

/* Appends the backlen of the listpack item that starts at @begin, as rdb_pack.c reads it. */
static void end_item(struct rdb_stream_writer *writer, uint64_t begin)
{
    const uint64_t size = writer->pack->size - begin;
    uint32_t count = size <= 127 ? 1 : 2;
    while (count > 1 && count < 5 &&
           size >= (UINT64_C(1) << 7 * count) - !writer->has_short_backlen)
        count++;
    for (uint32_t i = count; i-- > 0;)
        buf_u8(writer->pack, (uint8_t)((size >> 7 * i & 0x7F) | (i + 1 < count ? 0x80 : 0)));
    writer->item_count++;
}

static void put_number(struct rdb_stream_writer *writer, uint64_t number)
{
    const uint64_t begin = writer->pack->size;
    if (number < 0x80) {
        buf_u8(writer->pack, (uint8_t)number);
    } else if (number <= INT16_MAX) {
        buf_u8(writer->pack, 0xF1);
        buf_u16(writer->pack, (uint16_t)number);
    } else {
        buf_u8(writer->pack, 0xF4);
        buf_u64(writer->pack, number);
    }
    end_item(writer, begin);
}

/* Uses the shortest encoding, which Redis assumes when it skips an item. */
static void put_text(struct rdb_stream_writer *writer, struct slice text)
{
    const uint64_t begin = writer->pack->size;
    if (text.size < 1u << 6) {
        buf_u8(writer->pack, (uint8_t)(0x80 | text.size));
    } else if (text.size < 1u << 12) {
        buf_u16(writer->pack, __builtin_bswap16((uint16_t)(0xE000 | text.size)));
    } else {
        buf_u8(writer->pack, 0xF0);
        buf_u32(writer->pack, (uint32_t)text.size);
    }
    rdb_work(writer->to.room, text.size);
    buf_append(writer->pack, text.data, text.size);
    end_item(writer, begin);
}

/* Starts a pack without master fields: each entry lists its own. */
static void open_pack(struct rdb_stream_writer *writer, struct stream_id id)
{
    writer->pack_left = writer->left < PACK_COUNT ? writer->left : PACK_COUNT;
    writer->left -= writer->pack_left;
    writer->base = id;
    writer->item_count = writer->pack->size = 0;
    (void)buf_extend(writer->pack, 6);
    put_number(writer, writer->pack_left);
    for (uint32_t i = 0; i < 3; i++) put_number(writer, 0);
}

static void close_pack(struct rdb_stream_writer *writer)
{
    struct buf *pack = writer->pack;
    buf_u8(pack, 0xFF);
    put_u32(pack->data, (uint32_t)pack->size);
    put_u16(pack->data + 4,
            writer->item_count < UINT16_MAX ? (uint16_t)writer->item_count : UINT16_MAX);
    rdb_put_length(writer->to.out, STREAM_ID_SIZE);
    rdb_stream_write_id(writer, writer->base);
    rdb_put_string(&writer->to, buf_slice(pack));
    pack->size = 0;
}

void rdb_stream_write_begin(struct rdb_stream_writer *writer, uint64_t entry_count,
                            bool has_active_times)
{
    const uint8_t code = has_active_times ? CODE_GROUPED : CODE_PLAIN;
    writer->has_active_times = has_active_times || writer->is_extended;
    writer->has_short_backlen |= writer->is_extended;
    writer->left = entry_count;
    rdb_put_code(&writer->to, writer->is_extended ? CODE_EXTENDED : code);
    rdb_put_length(writer->to.out, (entry_count + PACK_COUNT - 1) / PACK_COUNT);
}

bool rdb_stream_write_entry(struct rdb_stream_writer *writer, struct stream_id id,
                            struct slice value)
{
    struct slice string;
    uint64_t count = 0;
    if (!stream_read_count(&value, &count)) return false;
    if (writer->pack_left == 0) open_pack(writer, id);
    put_number(writer, 0);
    put_number(writer, id.ms - writer->base.ms);
    put_number(writer, id.sequence - writer->base.sequence);
    put_number(writer, count / 2);
    for (uint64_t i = 0; i < count; i++) {
        if (!stream_read_string(&value, &string)) return false;
        put_text(writer, string);
    }
    put_number(writer, count + 4);
    if (--writer->pack_left == 0) close_pack(writer);
    return true;
}

static void put_id(struct buf *out, struct stream_id id)
{
    rdb_put_length(out, id.ms);
    rdb_put_length(out, id.sequence);
}

void rdb_stream_write_head(const struct rdb_stream_writer *writer, uint64_t entry_count,
                           struct stream_id first, const struct rdb_stream_item *head)
{
    struct buf *out = writer->to.out;
    rdb_put_length(out, entry_count);
    put_id(out, head->id);
    put_id(out, first);
    put_id(out, head->deleted);
    rdb_put_length(out, head->count);
}

void rdb_stream_write_count(const struct rdb_stream_writer *writer, uint64_t count)
{
    rdb_put_length(writer->to.out, count);
}

void rdb_stream_write(const struct rdb_stream_writer *writer, const struct rdb_stream_item *item)
{
    struct buf *out = writer->to.out;
    switch (item->kind) {
    case RDB_STREAM_GROUP:
        rdb_put_string(&writer->to, item->bytes);
        put_id(out, item->id);
        rdb_put_length(out, item->count);
        break;
    case RDB_STREAM_CONSUMER:
        rdb_put_string(&writer->to, item->bytes);
        buf_u64(out, (uint64_t)item->time_ms);
        if (writer->has_active_times) buf_u64(out, (uint64_t)item->active_ms);
        break;
    case RDB_STREAM_PENDING:
        rdb_stream_write_id(writer, item->id);
        buf_u64(out, item->time_ms > 0 ? (uint64_t)item->time_ms : 0); /* A released entry has 0. */
        rdb_put_length(out, item->count);
        break;
    case RDB_STREAM_SETTINGS:
        rdb_put_length(out, item->settings.duration_s);
        rdb_put_length(out, item->settings.record_max);
        break;
    case RDB_STREAM_PRODUCER:
    case RDB_STREAM_INDEX:
        rdb_put_string(&writer->to, item->bytes);
        rdb_put_length(out, item->count);
        break;
    case RDB_STREAM_RECORD:
        rdb_put_string(&writer->to, item->bytes);
        put_id(out, item->id);
        break;
    default:
        CHECK(item->kind == RDB_STREAM_COUNTERS);
        rdb_put_length(out, item->counters.added_count);
        rdb_put_length(out, item->counters.duplicate_count);
    }
}

void rdb_stream_write_id(const struct rdb_stream_writer *writer, struct stream_id id)
{
    stream_id_put(buf_extend(writer->to.out, STREAM_ID_SIZE), id);
}

void rdb_stream_write_end(const struct rdb_stream_writer *writer)
{
    const uint16_t version = writer->has_active_times ? VERSION_GROUPED : VERSION_PLAIN;
    rdb_payload_seal(writer->to.out, writer->is_extended ? RDB_VERSION_REDIS : version,
                     writer->to.room);
}

#include "client/kvctl/copy/encoder.h"

#include <errno.h>

#include "client/kvctl/copy/ctl_import.h"
#include "client/kvctl/copy/dataset_bloom.h"
#include "client/kvctl/copy/entries.h"
#include "client/kvctl/copy/stream_state.h"
#include "node/types/rdb_bloom.h"

#define BUFFER_SIZE (4u * MIB)
#define OPCODE_EXPIRY 252u
#define BAD_STREAM "a stream is malformed"

static const struct rdb_scratch no_scratch;

void encoder_flush(struct encoder *encoder)
{
    const struct slice bytes = buf_slice(&encoder->out);
    encoder->out.size = 0;
    if (encoder->error != 0 || bytes.size == 0) return;
    if (encoder->file == NULL) {
        if (!spill_append(&encoder->spill, bytes)) encoder->error = errno;
    } else {
        if (fwrite(bytes.data, 1, bytes.size, encoder->file) != bytes.size ||
            fflush(encoder->file) != 0)
            encoder->error = errno;
        encoder->checksum = rdb_checksum_update(encoder->checksum, bytes);
    }
    encoder->flushed_size += bytes.size;
}

static void flush_if_full(struct encoder *encoder)
{
    if (encoder->out.size >= BUFFER_SIZE) encoder_flush(encoder);
}

/* ---- streams --------------------------------------------------------------------------------- */

struct stream {
    struct encoder *encoder;
    const struct dataset_collection *collection;
    struct rdb_stream_writer writer;
};

static bool next_id(struct dataset_cursor *cursor, struct dataset_item *item, struct stream_id *id)
{
    if (!dataset_next(cursor, item)) return false;
    const struct slice suffix = dataset_suffix(cursor, item);
    if (!dataset_require(cursor->dataset, suffix.size == STREAM_ID_SIZE, BAD_STREAM)) return false;
    *id = stream_id_at(suffix.data);
    return true;
}

static bool inspect_entry(struct encoder *encoder, struct slice value)
{
    uint64_t count = 0;
    if (!stream_read_count(&value, &count) || count == 0 || count % 2 != 0) return false;
    for (struct slice string; stream_read_string(&value, &string);)
        encoder->is_ambiguous |= string.size == 16378 || string.size == 2097146;
    return true;
}

/* Writes the length of a list of subkeys, and returns their cursor. */
static struct dataset_cursor begin_list(struct stream *stream, uint8_t section,
                                        const uint64_t *number)
{
    const struct dataset_cursor cursor = dataset_subkeys(stream->collection, section, number);
    rdb_stream_write_count(&stream->writer, dataset_count(cursor));
    flush_if_full(stream->encoder);
    return cursor;
}

static void write_pending(struct stream *stream, uint64_t group)
{
    struct dataset *dataset = stream->encoder->dataset;
    struct dataset_cursor cursor = begin_list(stream, ELEMENT_PENDING, &group);
    struct rdb_stream_item out = {.kind = RDB_STREAM_PENDING};
    struct stream_pending pending;
    struct dataset_item item;
    while (next_id(&cursor, &item, &out.id) &&
           stream_state_read(dataset, &item, &pending, sizeof pending, NULL)) {
        out.count = pending.delivery_count;
        out.time_ms = dataset_stream_time(dataset, pending.delivered_ms);
        rdb_stream_write(&stream->writer, &out);
        flush_if_full(stream->encoder);
    }
}

static struct dataset_cursor owned_by(const struct stream *stream, uint64_t number)
{
    return dataset_subkeys(stream->collection, ELEMENT_OWNED, &number);
}

/* Writes the ids with which the next @count subkeys end. */
static void write_ids(struct stream *stream, struct dataset_cursor cursor, uint64_t count)
{
    for (struct dataset_item item; count > 0; count--, flush_if_full(stream->encoder)) {
        const bool exists = dataset_next(&cursor, &item) &&
                            dataset_suffix(&cursor, &item).size >= STREAM_ID_SIZE;
        if (!dataset_require(cursor.dataset, exists, BAD_STREAM)) return;
        rdb_stream_write_id(&stream->writer,
                            stream_id_at(item.key.data + item.key.size - STREAM_ID_SIZE));
    }
}

/* A stream that was exported and imported again may already have the placeholder. */
static bool has_placeholder(struct dataset_cursor consumers)
{
    for (struct dataset_item item; dataset_next(&consumers, &item);) {
        if (slice_equal(dataset_suffix(&consumers, &item), slice_text(STREAM_STATE_PLACEHOLDER)))
            return true;
    }
    return false;
}

/* The placeholder receives the @released_count released entries. */
static void write_consumers(struct stream *stream, uint64_t group, uint64_t released_count)
{
    struct dataset *dataset = stream->encoder->dataset;
    struct dataset_cursor cursor = dataset_subkeys(stream->collection, ELEMENT_CONSUMER, &group);
    const struct rdb_stream_item placeholder = {.kind = RDB_STREAM_CONSUMER,
                                                .bytes = slice_text(STREAM_STATE_PLACEHOLDER)};
    const bool adds_placeholder = released_count > 0 && !has_placeholder(cursor);
    rdb_stream_write_count(&stream->writer, dataset_count(cursor) + adds_placeholder);
    if (adds_placeholder) {
        rdb_stream_write(&stream->writer, &placeholder);
        rdb_stream_write_count(&stream->writer, released_count);
        write_ids(stream, owned_by(stream, group), released_count);
    }

    struct stream_consumer consumer;
    struct dataset_item item;
    while (dataset_next(&cursor, &item) &&
           dataset_record(dataset, &item, &consumer, sizeof consumer)) {
        const struct rdb_stream_item out = {
            .kind = RDB_STREAM_CONSUMER,
            .bytes = dataset_suffix(&cursor, &item),
            .time_ms = dataset_stream_time(dataset, consumer.seen_ms),
            .active_ms = dataset_stream_time(dataset, consumer.active_ms)};
        rdb_stream_write(&stream->writer, &out);
        const uint64_t count = dataset_count(owned_by(stream, consumer.number));
        const uint64_t extra_count = slice_equal(out.bytes, placeholder.bytes) ? released_count : 0;
        rdb_stream_write_count(&stream->writer, count + extra_count);
        write_ids(stream, owned_by(stream, consumer.number), count);
        if (extra_count > 0) write_ids(stream, owned_by(stream, group), extra_count);
        flush_if_full(stream->encoder);
    }
}

static void write_groups(struct stream *stream)
{
    struct dataset_cursor cursor = begin_list(stream, ELEMENT_GROUP, NULL);
    struct stream_group group;
    struct dataset_item item;
    while (dataset_next(&cursor, &item) &&
           stream_state_read(cursor.dataset, &item, &group, sizeof group, NULL)) {
        const struct rdb_stream_item out = {.kind = RDB_STREAM_GROUP,
                                            .bytes = dataset_suffix(&cursor, &item),
                                            .id = group.last,
                                            .count = (uint64_t)group.read_count};
        rdb_stream_write(&stream->writer, &out);
        write_pending(stream, group.number);
        const uint64_t released_count = dataset_count(owned_by(stream, group.number));
        write_consumers(stream, group.number, stream->writer.is_extended ? 0 : released_count);
        if (!stream->writer.is_extended) continue;
        rdb_stream_write_count(&stream->writer, released_count);
        write_ids(stream, stream_state_notes(stream->collection, group.number), released_count);
    }
}

/* Appends the number of live records of each producer to @counts. */
static void count_records(struct dataset_cursor cursor, uint64_t duration_s, struct buf *counts)
{
    uint64_t producer = 0;
    for (struct stream_state_record record;
         stream_state_next_record(&cursor, duration_s, &record);) {
        if (counts->size == 0 || record.producer_number != producer) buf_u64(counts, 0);
        uint8_t *count = counts->data + counts->size - sizeof(uint64_t);
        put_u64(count, get_u64(count) + 1);
        producer = record.producer_number;
    }
}

static void write_producers(struct stream *stream)
{
    const struct rdb_stream_writer *writer = &stream->writer;
    struct rdb_stream_item out = {.kind = RDB_STREAM_SETTINGS,
                                  .settings = stream_state_settings(stream->collection),
                                  .counters = stream_state_counters(stream->collection)};
    const uint64_t duration_s = out.settings.duration_s;
    struct dataset_cursor cursor = stream_state_notes(stream->collection, STREAM_TAG_QUEUE);
    struct stream_state_record record;
    struct buf counts = {0};
    count_records(cursor, duration_s, &counts);
    rdb_stream_write(writer, &out);
    rdb_stream_write_count(writer, counts.size / sizeof(uint64_t));

    for (uint64_t at = 0; at < counts.size; at += sizeof(uint64_t)) {
        const uint64_t count = get_u64(counts.data + at);
        for (uint64_t i = 0; i < count && stream_state_next_record(&cursor, duration_s, &record);
             i++) {
            const struct rdb_stream_item head = {
                .kind = RDB_STREAM_PRODUCER, .bytes = record.producer, .count = count};
            const struct rdb_stream_item item = {
                .kind = RDB_STREAM_RECORD, .bytes = record.idempotent_id, .id = record.id};
            if (i == 0) rdb_stream_write(writer, &head);
            rdb_stream_write(writer, &item);
            flush_if_full(stream->encoder);
        }
    }
    out.kind = RDB_STREAM_COUNTERS;
    rdb_stream_write(writer, &out);
    buf_close(&counts);
}

static void write_stream(struct encoder *encoder, const struct dataset_collection *collection,
                         const struct rdb_writer *to)
{
    struct dataset *dataset = encoder->dataset;
    const struct metadata *metadata = &collection->metadata;
    struct stream stream = {encoder, collection, {.to = *to, .pack = &encoder->pack}};
    struct entries_cursor cursor = entries_all(collection);
    const struct rdb_stream_item head = {.id = metadata->last,
                                         .count = metadata->added_count,
                                         .deleted = dataset_deleted_id(collection)};
    struct stream_id first = {0};
    encoder->is_extended = stream_state_is_extended(collection);
    stream.writer.is_extended = encoder->version == RDB_VERSION_REDIS;
    stream.writer.has_short_backlen = encoder->version >= RDB_VERSION_REDIS;
    rdb_stream_write_begin(&stream.writer, metadata->count, encoder->version >= RDB_VERSION_7_2);
    for (struct element entry; entries_next(&cursor, &entry); flush_if_full(encoder)) {
        if (!dataset_require(dataset, entry.name.size == STREAM_ID_SIZE, BAD_STREAM)) return;
        const struct stream_id id = stream_id_at(entry.name.data);
        const bool is_valid = inspect_entry(encoder, entry.value) &&
                              rdb_stream_write_entry(&stream.writer, id, entry.value);
        if (!dataset_require(dataset, is_valid, BAD_STREAM) ||
            !dataset_require(dataset, encoder->pack.size < INT32_MAX,
                             "100 consecutive stream entries exceed 2 GiB"))
            return;
        if (stream_id_is_zero(first)) first = id;
    }
    if (dataset->error != NULL) return;
    rdb_stream_write_head(&stream.writer, metadata->count, first, &head);
    write_groups(&stream);
    if (stream.writer.is_extended) write_producers(&stream);
}

/* ---- keys ------------------------------------------------------------------------------------ */

static void write_chunks(struct encoder *encoder, const struct dataset_collection *collection,
                         const struct rdb_writer *to)
{
    struct rdb_sparse_writer string = {.to = to, .size = collection->metadata.string_size};
    struct dataset_item item;
    struct rdb_extent chunk;
    while (encoder->dataset->error == NULL && rdb_sparse_next_pass(&string)) {
        struct dataset_cursor cursor = dataset_subkeys(collection, ELEMENT_POSITION, NULL);
        while (dataset_next(&cursor, &item) && dataset_chunk(collection, &item, &chunk)) {
            rdb_sparse_write(&string, chunk);
            flush_if_full(encoder);
        }
    }
}

static void write_layer(struct encoder *encoder, const struct dataset_collection *filter,
                        const struct bloom_layer *layer, const struct rdb_writer *to)
{
    uint8_t bytes[4 * KIB];
    struct rdb_sparse_writer bits = rdb_bloom_begin_layer(to, layer);
    while (encoder->dataset->error == NULL && rdb_sparse_next_pass(&bits)) {
        for (uint64_t at = 0; at < layer->size; at += sizeof bytes) {
            const uint64_t size = layer->size - at < sizeof bytes ? layer->size - at : sizeof bytes;
            if (!dataset_bloom_read(filter, BLOOM_BITS_OFFSET + layer->offset + at, bytes, size))
                continue;
            rdb_sparse_write(&bits, (struct rdb_extent){at, slice_of(bytes, size)});
            flush_if_full(encoder);
        }
    }
}

static void write_filter(struct encoder *encoder, const struct dataset_collection *filter,
                         const struct rdb_writer *to)
{
    struct bloom bloom = {.layers = &encoder->layers};
    if (!dataset_require(encoder->dataset, dataset_bloom_parameters(filter, &bloom),
                         "a Bloom filter is malformed"))
        return;
    rdb_bloom_write_begin(to, &bloom);
    for (uint32_t at = 0; at < bloom_layer_count(&bloom); at++) {
        write_layer(encoder, filter, bloom_layer(&bloom, at), to);
        rdb_bloom_end_layer(to, &bloom, bloom_layer(&bloom, at));
    }
}

uint16_t encoder_version_of(struct encoder *encoder, uint32_t database,
                            const struct dataset_item *item)
{
    struct dataset *dataset = encoder->dataset;
    struct dataset_collection collection;
    uint64_t due_ms = 0;
    encoder->is_ambiguous = encoder->is_extended = false;
    if (item->type == KEY_JSON || item->type == KEY_BLOOM) return RDB_VERSION_4_0;
    if (dataset_is_expired(dataset, item->expiry_ms) ||
        (item->type != KEY_HASH && item->type != KEY_STREAM) ||
        !dataset_collection(dataset, database, item, &collection))
        return RDB_VERSION_2_6;
    if (item->type == KEY_HASH)
        return dataset_element_count(&collection, &due_ms) > 0 && due_ms != 0 ? RDB_VERSION_7_4
                                                                              : RDB_VERSION_2_6;
    struct entries_cursor cursor = entries_all(&collection);
    for (struct element entry; entries_next(&cursor, &entry);)
        (void)dataset_require(dataset, inspect_entry(encoder, entry.value), BAD_STREAM);
    encoder->is_extended = stream_state_is_extended(&collection);
    return RDB_VERSION_7_0;
}

static enum encoder_result encode(struct encoder *encoder, uint32_t database,
                                  const struct dataset_item *item, bool has_key)
{
    struct dataset *dataset = encoder->dataset;
    struct dataset_collection collection = {0};
    struct rdb_writer writer = {.out = &encoder->out,
                                .room = &no_scratch,
                                .type = key_type_visible(item->type),
                                .key = has_key ? item->key : (struct slice){0},
                                .is_valkey = encoder->version >= RDB_VERSION_VALKEY};
    uint64_t count = 1;
    encoder->is_ambiguous = encoder->is_extended = false;
    if (dataset_is_expired(dataset, item->expiry_ms)) return ENCODER_EXPIRED;
    if (key_type_is_collection(item->type) &&
        dataset_collection(dataset, database, item, &collection) && item->type != KEY_STREAM)
        count = dataset_element_count(&collection, &writer.due_ms);
    if (dataset->error != NULL) return ENCODER_FAILED;
    if (count == 0) return ENCODER_EXPIRED;
    if (writer.due_ms != 0 && encoder->version < RDB_VERSION_7_4) return ENCODER_FIELD_TTLS;
    if (has_key && item->expiry_ms != 0) {
        buf_u8(writer.out, OPCODE_EXPIRY);
        buf_u64(writer.out, item->expiry_ms);
    }
    if (item->type == KEY_STREAM) {
        write_stream(encoder, &collection, &writer);
    } else if (item->type == KEY_CHUNKED_STRING) {
        write_chunks(encoder, &collection, &writer);
    } else if (item->type == KEY_BLOOM) {
        write_filter(encoder, &collection, &writer);
    } else if (!key_type_is_collection(item->type)) {
        rdb_write_begin(&writer, count);
        rdb_write(&writer, &(struct element){.value = dataset_value(dataset, item)});
    } else if (item->type == KEY_LIST && (collection.metadata.flags & METADATA_SUBKEYS) != 0) {
        struct entries_cursor cursor = entries_all(&collection);
        rdb_write_begin(&writer, count);
        for (struct element entry; entries_next(&cursor, &entry); flush_if_full(encoder))
            rdb_write(&writer, &entry);
    } else {
        struct dataset_elements elements = dataset_elements(&collection);
        rdb_write_begin(&writer, count);
        for (struct element element; dataset_next_element(&elements, &element);
             flush_if_full(encoder))
            rdb_write(&writer, &element);
    }
    return dataset->error == NULL && encoder->error == 0 ? ENCODER_OK : ENCODER_FAILED;
}

enum encoder_result encoder_append(struct encoder *encoder, uint32_t database,
                                   const struct dataset_item *item)
{
    flush_if_full(encoder);
    return encode(encoder, database, item, true);
}

static void release_entry(struct encoder *encoder)
{
    spill_close(&encoder->spill);
    encoder->file = NULL;
    encoder->flushed_size = encoder->out.size = 0;
}

enum encoder_result encoder_entry(struct encoder *encoder, uint32_t database,
                                  const struct dataset_item *item, struct rdb_entry *entry)
{
    release_entry(encoder);
    const enum encoder_result result = encode(encoder, database, item, false);
    if (result != ENCODER_OK) return result;
    struct rdb_input in = rdb_input_of(NULL, buf_slice(&encoder->out));
    if (encoder->spill.file != NULL) {
        encoder_flush(encoder);
        if (encoder->error != 0) return ENCODER_FAILED;
        const uint8_t *start = spill_finish(&encoder->spill);
        if (start == NULL) {
            encoder->error = errno;
            return ENCODER_FAILED;
        }
        in = rdb_input_of(&encoder->spill.source, slice_of(start, encoder->flushed_size));
    }
    const uint8_t code = rdb_input_u8(&in);
    *entry = (struct rdb_entry){.key = item->key,
                                .expiry_ms = item->expiry_ms,
                                .value = {code, encoder->version, rdb_input_rest(&in), in.source}};
    return ENCODER_OK;
}

void encoder_close(struct encoder *encoder)
{
    release_entry(encoder);
    buf_close(&encoder->out);
    buf_close(&encoder->pack);
    buf_close(&encoder->layers);
}

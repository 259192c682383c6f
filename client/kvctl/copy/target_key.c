/* Writes one key. The whole value is read before any of it is sent. */
#include "client/kvctl/copy/target.h"

#include "client/kvctl/copy/guard.h"
#include "client/kvctl/copy/target_bloom.h"
#include "node/types/bitmap.h"
#include "node/types/score.h"
#include "node/types/type.h"
#include "storage/format/reserved.h"

#define PIECE_COUNT 512u /* elements of one command */
#define TOO_LONG "a value is longer than the cluster's option max-value"

const char *target_key_error(uint64_t database, struct slice key)
{
    if (database >= SPACE_DATABASES)
        return "the cluster has the databases 0 to 15; see --source-db";
    if (key.size == 0) return "its name is empty";
    if (key.size > ELEMENT_NAME_SIZE_MAX) return "its name is longer than 65500 bytes";
    return reserved_key(key) ? "its name has a prefix that the cluster reserves" : NULL;
}

/* ---- validation ------------------------------------------------------------------------------ */

struct summary {
    const char *error;
    enum key_type type;
    uint64_t count, size;
    bool has_field_ttls;
    struct slice groups; /* Stream only: the range after its head. */
    struct target_string string;
};

static void summarize_string(struct target *target, struct rdb_reader *reader,
                             struct summary *summary)
{
    struct rdb_sparse_reader string = rdb_sparse_open(reader);
    for (struct rdb_extent extent; rdb_sparse_read(&string, &extent);) {
        summary->string.data_size += extent.bytes.size;
        summary->string.bit_count += bitmap_count(extent.bytes.data, 0, 8 * extent.bytes.size);
    }
    summary->string.size = string.size;
    summary->size = summary->string.data_size;
    summary->count = 1;
    if (reader->status == RDB_OK && !target_accepts_string(target, string.size))
        summary->error = TOO_LONG;
}

/* The count of a filter is that of its items. */
static void summarize_filter(struct target *target, struct rdb_reader *reader,
                             struct summary *summary)
{
    struct buf layers = {0};
    struct rdb_bloom filter = rdb_bloom_open(reader, &layers);
    for (struct rdb_extent extent; rdb_bloom_read(&filter, &extent);)
        summary->size += extent.bytes.size;
    summary->count = filter.bloom.item_count;
    buf_close(&layers);
    if (reader->status == RDB_OK) summary->error = target_filter_error(target, filter.bloom.size);
}

static void summarize_stream(struct ctl_import *import, struct rdb_reader *reader,
                             struct summary *summary)
{
    struct rdb_stream_item item;
    struct rdb_stream stream = {.reader = reader, .index = &import->bufs[3]};
    while (summary->error == NULL && ctl_import_next_item(&stream, &item)) {
        struct slice value = item.bytes;
        uint64_t count = 0;
        summary->count += item.kind == RDB_STREAM_ENTRY;
        if (item.kind != RDB_STREAM_ENTRY) {
            if (value.size > ELEMENT_NAME_SIZE_MAX)
                summary->error = item.kind >= RDB_STREAM_PRODUCER
                                     ? "a producer ID or idempotent ID is longer than 65500 bytes"
                                     : "the name of a group or consumer is longer than 65500 bytes";
        } else if (value.size > import->value_size_max) {
            summary->error = TOO_LONG;
        } else if (stream_read_count(&value, &count) && count + 8 > COMMAND_ARGS_MAX) {
            summary->error = "an entry has more than 65532 fields";
        }
        summary->size += item.bytes.size;
    }
    summary->groups = stream.groups;
}

static struct summary summarize(struct target *target, const struct rdb_entry *entry)
{
    struct ctl_import *import = target->import;
    struct rdb_reader reader;
    struct element element;
    rdb_read_begin(&reader, &entry->value, &import->room);
    struct summary summary = {.type = reader.type};
    if (reader.type == KEY_STREAM) summarize_stream(import, &reader, &summary);
    if (reader.type == KEY_STRING) summarize_string(target, &reader, &summary);
    if (reader.type == KEY_BLOOM) summarize_filter(target, &reader, &summary);
    while (reader.type != KEY_STREAM && summary.error == NULL &&
           ctl_import_next(&reader, &element)) {
        if (element.value.size > import->value_size_max) summary.error = TOO_LONG;
        if (element.name.size > ELEMENT_NAME_SIZE_MAX && element.name.size > import->value_size_max)
            summary.error = "a field or member is longer than the cluster's option max-value";
        summary.size += element.name.size + element.value.size;
        summary.has_field_ttls |= element.expiry_ms != 0;
        summary.count++;
    }
    if (reader.status == RDB_TOO_LONG)
        summary.error = reader.type == KEY_STRING ? "it is longer than 512 MiB" : TOO_LONG;
    if (reader.status == RDB_TOO_LONG && reader.type == KEY_BLOOM)
        summary.error = "it is a Bloom filter of more than 511 MiB";
    if (reader.status == RDB_UNSUPPORTED)
        summary.error = rdb_unsupported_name(&reader, import->type_name);
    if (reader.status == RDB_BAD)
        summary.error = reader.type == KEY_JSON
                            ? "it is not valid JSON, or has more than 128 levels of nesting"
                            : "it is malformed, or from a newer server version";
    return summary;
}

const char *target_value_error(struct target *target, const struct rdb_entry *entry)
{
    return summarize(target, entry).error;
}

/* ---- in one command -------------------------------------------------------------------------- */

/* Unlike RESTORE, JSON.SET accepts a document of the maximum size. It would keep the key's type and TTL. */
static void put_document(struct target *target, const struct rdb_entry *entry)
{
    struct rdb_reader reader;
    struct element document;
    rdb_read_begin(&reader, &entry->value, &target->import->room);
    (void)ctl_import_next(&reader, &document); /* summarize() has validated the value. */
    target_begin_atomic(target);
    target_add(target, TARGET_COMMAND("DEL", entry->key));
    target_add(target, TARGET_COMMAND("JSON.SET", entry->key, slice_text("$"), document.value));
    if (entry->expiry_ms != 0) target_add_expiry(target, entry->key, entry->expiry_ms);
    target_end_atomic(target);
}

/* A cluster supports the value's encoding, although it may not know its RDB version. */
void target_restore(struct target *target, const struct rdb_entry *entry)
{
    struct buf *payload = &target->import->bufs[2];
    uint16_t version = entry->value.version;
    if (target->is_cluster && !rdb_version_is_known(version))
        version = version > RDB_VERSION_VALKEY ? RDB_VERSION_VALKEY : RDB_VERSION_REDIS;
    rdb_payload_seal(payload, version, &target->import->room);
    target_add(target,
               TARGET_COMMAND("RESTORE", entry->key, TARGET_NUMBER(entry->expiry_ms),
                              buf_slice(payload), slice_text("REPLACE"), slice_text("ABSTTL")));
}

void target_put_payload(struct target *target, const struct rdb_entry *entry)
{
    struct buf *payload = &target->import->bufs[2];
    payload->size = 0;
    buf_u8(payload, entry->value.code);
    rdb_append(payload, entry->value.source, entry->value.body);
    target_restore(target, entry);
}

/* ---- in pieces ------------------------------------------------------------------------------- */

/* Moves the @count arguments in import.bufs[2] to one command. */
static void send_piece(struct target *target, enum key_type type, uint64_t count)
{
    struct buf *words = &target->import->bufs[2];
    if (count == 0) return;
    struct buf *out = target_begin_command(target, 2 + count);
    resp_put_text(out, type_table[type].add_command);
    resp_put_text(out, target->partial);
    buf_append(out, words->data, words->size);
    words->size = 0;
}

static void put_pieces(struct target *target, const struct rdb_entry *entry)
{
    char score[SCORE_TEXT_SIZE];
    struct buf *words = &target->import->bufs[2];
    struct rdb_reader reader;
    uint64_t count = 0;
    words->size = 0;
    rdb_read_begin(&reader, &entry->value, &target->import->room);
    const struct type *type = &type_table[reader.type];
    for (struct element element; target_is_ok(target) && ctl_import_next(&reader, &element);) {
        if (element.expiry_ms != 0) {
            target_add_element(target, slice_text(target->partial), KEY_HASH, &element);
            continue;
        }
        if (type->has_score)
            resp_put_bulk(words, slice_of(score, score_text(element.score, score)));
        if (type->has_name) resp_put_bulk(words, element.name);
        if (type->has_value) resp_put_bulk(words, element.value);
        count += (uint64_t)type->has_score + type->has_name + type->has_value;
        if (reader.count % PIECE_COUNT != 0 && words->size <= TARGET_PIECE_SIZE) continue;
        send_piece(target, reader.type, count);
        count = 0;
    }
    send_piece(target, reader.type, count);
}

const char *target_put(struct target *target, const struct rdb_entry *entry)
{
    struct ctl_import *import = target->import;
    const struct summary summary = summarize(target, entry);
    const bool is_filter = summary.type == KEY_BLOOM;
    if (summary.error != NULL || (summary.count == 0 && summary.type != KEY_STREAM && !is_filter))
        return summary.error;
    if (summary.type == KEY_STRING) {
        target_put_string(target, entry, &summary.string);
    } else if (summary.type == KEY_JSON) {
        put_document(target, entry);
    } else if ((summary.count <= PIECE_COUNT || is_filter) &&
               summary.size + summary.groups.size <= TARGET_PIECE_SIZE &&
               entry->value.body.size + RDB_FRAME_SIZE <= import->value_size_max &&
               !target->avoids_restore) {
        target_put_payload(target, entry);
    } else {
        target_stage(target, entry->key, summary.type, summary.count, summary.has_field_ttls);
        if (summary.type == KEY_STREAM) {
            target_build_stream(target, &entry->value, summary.groups);
        } else if (is_filter) {
            target_build_filter(target, &entry->value);
        } else {
            put_pieces(target, entry);
        }
        target_publish(target, entry, summary.has_field_ttls);
    }

    CHECK(target->guard != NULL || target->confirm != NULL);
    if (target->guard != NULL)
        guard_announce(target->guard, GUARD_REPLACE, entry->key,
                       guard_fingerprint(target->guard, entry));
    import->copied_count++;
    import->copied_size += summary.size;
    return NULL;
}

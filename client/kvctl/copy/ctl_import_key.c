/* Imports one key. The whole value is read before any of it is sent. */
#include "client/kvctl/copy/ctl_import.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/copy/target.h"
#include "node/types/score.h"
#include "node/types/type.h"
#include "storage/format/reserved.h"

#define PIECE_COUNT 512u /* elements of one command */
/* Elements of a RESTORE within KV.ONCE. Each makes up to two changes. */
#define ONCE_COUNT_MAX (COMMAND_EFFECTS_MAX / 8)
#define TOO_LONG "a value is longer than the cluster's option max-value"

const char *ctl_import_key_error(uint64_t target, struct slice key)
{
    if (target >= SPACE_DATABASES) return "the cluster has the databases 0 to 15; see --source-db";
    if (key.size == 0) return "its name is empty";
    if (key.size > ELEMENT_NAME_SIZE_MAX) return "its name is longer than 65500 bytes";
    return reserved_key(key) ? "its name has a prefix that the cluster reserves" : NULL;
}

struct kv_bytes ctl_digits(uint64_t number, char text[RDB_DIGITS_SIZE])
{
    (void)snprintf(text, RDB_DIGITS_SIZE, "%" PRIu64, number);
    return kv_text(text);
}

/* ---- validation ------------------------------------------------------------------------------ */

struct summary {
    const char *error;
    enum key_type type;
    uint64_t count, size;
    struct slice groups; /* Stream only: the bytes after its head. */
    /* Stream only: the groups, consumers and pending entries in those bytes. */
    uint64_t item_count;
};

/* Like rdb_read(), and reports the work, so that a file source can release the pages already read. */
static bool next(struct rdb_reader *reader, struct element *element)
{
    const struct rdb_scratch *room = reader->room;
    if (!rdb_read(reader, element)) return false;
    if (room->work != NULL)
        room->work(room->context, 16 + element->name.size + element->value.size);
    return true;
}

bool ctl_import_next_item(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    const struct rdb_scratch *room = stream->reader->room;
    if (!rdb_stream_read(stream, item)) return false;
    if (room->work != NULL) room->work(room->context, 16 + item->bytes.size);
    return true;
}

static void summarize_stream(struct ctl_import *import, struct rdb_reader *reader,
                             struct summary *summary)
{
    struct rdb_stream_item item;
    struct rdb_stream stream = {.reader = reader, .index = &import->bufs[3]};
    while (summary->error == NULL && ctl_import_next_item(&stream, &item)) {
        struct slice value = item.bytes;
        uint64_t count = 0;
        summary->item_count += item.kind >= RDB_STREAM_GROUP;
        if (item.kind != RDB_STREAM_ENTRY) {
            if (value.size > ELEMENT_NAME_SIZE_MAX)
                summary->error = "the name of a group or consumer is longer than 65500 bytes";
        } else if (value.size > import->value_size_max) {
            summary->error = TOO_LONG;
        } else if (stream_read_count(&value, &count) && count + 8 > COMMAND_ARGS_MAX) {
            summary->error = "an entry has more than 65532 fields";
        }
        summary->size += item.bytes.size;
    }
    summary->groups = stream.groups;
}

static struct summary summarize(struct ctl_import *import, const struct rdb_entry *entry)
{
    struct rdb_reader reader;
    struct element element;
    rdb_read_begin(&reader, &entry->value, &import->room);
    struct summary summary = {.type = reader.type};
    if (reader.type == KEY_STREAM) summarize_stream(import, &reader, &summary);
    while (reader.type != KEY_STREAM && summary.error == NULL && next(&reader, &element)) {
        if (element.value.size > import->value_size_max) summary.error = TOO_LONG;
        if (element.name.size > ELEMENT_NAME_SIZE_MAX && element.name.size > import->value_size_max)
            summary.error = "a field or member is longer than the cluster's option max-value";
        summary.size += element.name.size + element.value.size;
    }
    summary.count = reader.count;
    if (reader.status == RDB_TOO_LONG) summary.error = TOO_LONG;
    if (reader.status == RDB_UNSUPPORTED) summary.error = rdb_unsupported_name(&reader);
    if (reader.status == RDB_BAD) summary.error = "it is malformed, or from a newer server version";
    return summary;
}

/* ---- in one command -------------------------------------------------------------------------- */

static void put_string(struct ctl_import *import, const struct rdb_entry *entry)
{
    char expiry[RDB_DIGITS_SIZE];
    struct rdb_reader reader;
    struct element string;
    rdb_read_begin(&reader, &entry->value, &import->room);
    (void)next(&reader, &string); /* summarize() has validated the value. */
    const struct kv_bytes args[] = {kv_text("SET"), ctl_bytes(entry->key), ctl_bytes(string.value),
                                    kv_text("PXAT"), ctl_digits(entry->expiry_ms, expiry)};
    ctl_import_queue(import, args, entry->expiry_ms != 0 ? 5 : 3);
}

/* The value's encoding is supported, although its RDB version may not be. */
void ctl_import_restore(struct ctl_import *import, const struct rdb_entry *entry, uint64_t count)
{
    char expiry[RDB_DIGITS_SIZE];
    struct buf *payload = &import->bufs[2];
    const bool is_valkey = entry->value.version >= RDB_VERSION_VALKEY;
    const uint16_t newest = is_valkey ? RDB_VERSION_VALKEY : RDB_VERSION_REDIS;
    rdb_payload_seal(payload, import->target != NULL ? entry->value.version : newest,
                     &import->room);
    const struct kv_bytes args[] = {kv_text("RESTORE"),
                                    ctl_bytes(entry->key),
                                    ctl_digits(entry->expiry_ms, expiry),
                                    ctl_bytes(buf_slice(payload)),
                                    kv_text("REPLACE"),
                                    kv_text("ABSTTL")};
    ctl_import_queue_write(import, args, 6, count > ONCE_COUNT_MAX);
}

static void put_whole(struct ctl_import *import, const struct rdb_entry *entry, uint64_t count)
{
    struct buf *payload = &import->bufs[2];
    payload->size = 0;
    buf_u8(payload, entry->value.code);
    buf_append(payload, entry->value.body.data, entry->value.body.size);
    ctl_import_restore(import, entry, count);
}

/* ---- in pieces ------------------------------------------------------------------------------- */

static void add_words(struct buf *words, enum key_type type, const struct element *element)
{
    char score[SCORE_TEXT_SIZE];
    if (type_table[type].has_score)
        buf_sized(words, slice_of(score, score_text(element->score, score)));
    if (type_table[type].has_name) buf_sized(words, element->name);
    if (type_table[type].has_value) buf_sized(words, element->value);
}

static void send_piece(struct ctl_import *import, enum key_type type, struct buf *words)
{
    struct kv_bytes args[2 + 2 * PIECE_COUNT] = {kv_text(type_table[type].add_command),
                                                 kv_text(import->partial)};
    struct reader reader = reader_of(buf_slice(words));
    size_t count = 2;
    while (reader.at != reader.end) args[count++] = ctl_bytes(reader_sized(&reader));
    if (count > 2) ctl_import_queue(import, args, count);
    words->size = 0;
}

static void send_expiring(struct ctl_import *import, const struct element *field)
{
    char expiry[RDB_DIGITS_SIZE];
    const struct kv_bytes args[] = {kv_text("HSETEX"),      kv_text(import->partial),
                                    kv_text("PXAT"),        ctl_digits(field->expiry_ms, expiry),
                                    kv_text("FIELDS"),      kv_text("1"),
                                    ctl_bytes(field->name), ctl_bytes(field->value)};
    ctl_import_queue(import, args, 8);
}

/* Sets the name and the expiry atomically. There is nothing to rename if all fields have expired. */
static void publish(struct ctl_import *import, const struct rdb_entry *entry)
{
    char expiry[RDB_DIGITS_SIZE];
    const struct kv_bytes key = ctl_bytes(entry->key);
    const struct kv_bytes rename[] = {kv_text("RENAME"), kv_text(import->partial), key};
    const struct kv_bytes expire[] = {kv_text("PEXPIREAT"), key,
                                      ctl_digits(entry->expiry_ms, expiry)};
    const struct kv_words then[] = {{KV_WRITE, rename, 3}, {KV_WRITE, expire, 3}};
    const struct kv_condition exists = {.kind = KV_IF_EXISTS, .key = rename[1]};
    const struct kv_txn txn = {.conditions = &exists,
                               .condition_count = 1,
                               .then = then,
                               .then_count = entry->expiry_ms != 0 ? 2 : 1};
    const struct kv_reply *replies = NULL;
    int held = 0;
    if (import->exit != CTL_DONE) return;
    const enum kv_err err = kv_txn(import->place->kv, &txn, &held, &replies);
    if (!ctl_import_check(import, err)) return;
    if (!held) ctl_import_delete(import, key);
    for (size_t i = 0; i < replies->count; i++) {
        if (replies->items[i].type != KV_ERROR) continue;
        ctl_import_fail(import, CTL_REFUSED, "failed", "the cluster: %s", replies->items[i].data);
    }
}

static void put_pieces(struct ctl_import *import, const struct rdb_entry *entry)
{
    struct buf *words = &import->bufs[2];
    struct rdb_reader reader;
    struct element element;
    words->size = 0;
    rdb_read_begin(&reader, &entry->value, &import->room);
    while (ctl_import_is_running(import) && next(&reader, &element)) {
        if (element.expiry_ms != 0 && import->target != NULL) { /* Redis 7.4 lacks HSETEX. */
            target_add_element(import->target, slice_text(import->partial), KEY_HASH, &element);
        } else if (element.expiry_ms != 0) {
            send_expiring(import, &element);
        } else {
            add_words(words, reader.type, &element);
        }
        if (reader.count % PIECE_COUNT == 0 || words->size > CTL_IMPORT_PIECE_SIZE) {
            send_piece(import, reader.type, words);
        }
    }
    send_piece(import, reader.type, words);
}

/* The bookmark records the slot first, so that the next run can delete the pieces. */
static void stage(struct ctl_import *import, struct slice key)
{
    struct ctl_bookmark *mark = &import->bookmark;
    const uint32_t slot = slot_of_key(key);
    mark->databases = (uint32_t)mark->databases | (uint64_t)(slot + 1) << CTL_BOOKMARK_SLOT_SHIFT;
    ctl_import_save(import);
    ctl_import_name_partial(import, mark->run, slot);
}

static void put_staged(struct ctl_import *import, const struct rdb_entry *entry,
                       const struct summary *summary)
{
    if (import->target != NULL) {
        target_stage(import->target, entry->key);
    } else {
        stage(import, entry->key);
    }
    if (summary->type == KEY_STREAM) {
        ctl_import_stream(import, &entry->value, summary->groups, summary->item_count);
    } else {
        put_pieces(import, entry);
    }
    if (import->target != NULL) {
        target_publish(import->target, entry, summary->type);
    } else {
        ctl_import_save(import); /* A run that took over has deleted the pieces so far. */
        publish(import, entry);
    }
}

const char *ctl_import_put(struct ctl_import *import, const struct rdb_entry *entry)
{
    const struct summary summary = summarize(import, entry);
    if (summary.error != NULL || summary.count == 0) return summary.error;
    if (summary.type == KEY_STRING) {
        put_string(import, entry);
    } else if (summary.count <= PIECE_COUNT && summary.size <= CTL_IMPORT_PIECE_SIZE &&
               entry->value.body.size + RDB_FRAME_SIZE <= import->value_size_max &&
               (import->target == NULL || !import->target->avoids_restore)) {
        put_whole(import, entry, summary.count);
    } else {
        put_staged(import, entry, &summary);
    }
    import->copied_count++;
    import->copied_size += summary.size;
    return NULL;
}

/* cmd_dump.c - DUMP and RESTORE: values in the format of Redis (node/types/rdb.h). */
#include "node/commands/data/cmd_dump.h"

#include <inttypes.h>

#include "node/engine/first_clock.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/types/collection.h"
#include "node/types/json_key.h"
#include "node/types/rdb_sparse.h"
#include "node/types/string_key.h"
#include "node/types/type.h"

#define FREQUENCY_MAX 255

static void charge_work(void *eval, uint64_t size)
{
    task_work(eval, 1 + size / WORK_RDB_BYTES_PER_UNIT);
}

bool cmd_dump_is_copy(const struct eval *eval)
{
    return eval->write_set != NULL && eval->write_set->is_copying;
}

/* In a payload, the expiry of a field is a Unix time. A copy between shards must keep a relative TTL independent of
 * the wall clocks, so it has twice the time that is left, or twice the Unix time plus 1. The time that is left counts
 * from the shard's time: from that of a job, which may be in the past, the copy would expire early. */
static struct moment now_for_ttls(const struct eval *eval)
{
    return cmd_dump_is_copy(eval) ? eval->shard->now : eval_now(eval);
}

static uint64_t encode_expiry(const struct eval *eval, struct moment now, uint64_t expiry)
{
    if (expiry == 0) return 0;
    const uint64_t left_ms = (uint64_t)moment_left(now, expiry);
    const uint64_t unix_ms = now.wall_ms + left_ms;
    if (!cmd_dump_is_copy(eval)) return unix_ms;
    if ((expiry & EXPIRY_WALL) == 0) return (int64_t)left_ms > 0 ? 2 * left_ms : 2;
    return unix_ms < INT64_MAX / 2 ? 2 * unix_ms + 1 : INT64_MAX;
}

static uint64_t decode_expiry(struct eval *eval, uint64_t number)
{
    if (!cmd_dump_is_copy(eval)) return eval_expiry_at(eval, number);
    const struct moment now = now_for_ttls(eval);
    if (number % 2 == 0) return now.log_ms + number / 2;
    /* The field is alive by the clock of its owner, which may be behind. */
    return eval_expiry_at(eval, number / 2 > now.wall_ms ? number / 2 : now.wall_ms + 1);
}

/* ---- DUMP ----------------------------------------------------------------------------------------------- */

void cmd_dump_check_size(struct eval *eval, uint64_t size)
{
    if (size > ARGUMENT_SIZE_MAX)
        task_fail(eval, "TOOBIG a DUMP must not exceed 65 MiB: read this key in parts");
}

static uint64_t earliest_expiry(const struct eval *eval, struct collection *hash, struct moment now)
{
    struct collection_walk *walk = collection_walk(hash, 0, collection_count(hash), WALK_NAMES);
    struct element field;
    uint64_t due_ms = 0;
    while (collection_next(walk, &field)) {
        const uint64_t at_ms = encode_expiry(eval, now, field.expiry_ms);
        if (at_ms != 0 && (due_ms == 0 || at_ms < due_ms)) due_ms = at_ms;
    }
    return due_ms;
}

/* This and dump_value() return false if the key does not exist. */
static bool dump_collection(struct eval *eval, struct rdb_writer *writer)
{
    struct collection *collection = collection_open(eval, eval->args[1], writer->type);
    const uint64_t count = collection_count(collection);
    const struct moment now = cmd_dump_is_copy(eval) ? eval->shard->now : eval->now;
    struct element element;
    if (count == 0) return false;
    if (type_table[writer->type].has_expiry)
        writer->due_ms = earliest_expiry(eval, collection, now);
    rdb_write_begin(writer, count);
    struct collection_walk *walk = collection_walk(collection, 0, count, 0);
    while (collection_next(walk, &element)) {
        cmd_dump_check_size(eval, writer->out->size + element.value.size);
        element.expiry_ms = encode_expiry(eval, now, element.expiry_ms);
        rdb_write(writer, &element);
    }
    return true;
}

static bool dump_value(struct eval *eval, const struct rdb_writer *writer)
{
    struct element element = {0};
    if (!(writer->type == KEY_JSON ? json_key_get : task_string)(eval, eval->args[1],
                                                                 &element.value))
        return false;
    rdb_write_begin(writer, 1);
    rdb_write(writer, &element);
    return true;
}

static void dump_chunks(struct eval *eval, const struct rdb_writer *writer)
{
    struct string_key *string = string_key_open(eval, eval->args[1]);
    struct rdb_sparse_writer out = {.to = writer, .size = string_key_size(string)};
    while (rdb_sparse_next_pass(&out)) {
        for (struct rdb_extent extent = {0};
             string_key_next(string, &extent.offset, out.size, &extent.bytes);
             extent.offset += extent.bytes.size) {
            cmd_dump_check_size(eval, out.encoded_size < out.size ? out.encoded_size : out.size);
            rdb_sparse_write(&out, extent);
        }
    }
    rdb_write_end(writer);
}

void cmd_dump(struct eval *eval)
{
    const struct rdb_scratch room = {.work = charge_work, .context = eval};
    const struct item item = eval_peek(eval, eval->args[1]);
    struct rdb_writer writer = {
        .out = task_buf(eval), .room = &room, .type = key_type_visible(item.type)};
    if (item.type == KEY_STREAM) {
        cmd_dump_stream(eval, &writer);
    } else if (item.type == KEY_BLOOM) {
        cmd_dump_bloom(eval, &writer);
    } else if (item.type == KEY_CHUNKED_STRING) {
        dump_chunks(eval, &writer);
    } else if (key_type_is_collection(item.type) ? dump_collection(eval, &writer)
                                                 : dump_value(eval, &writer)) {
        rdb_write_end(&writer);
    } else {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    /* The earlier checks miss the last element's name and the trailer, and RESTORE must accept the payload. */
    cmd_dump_check_size(eval, writer.out->size);
    buf_printf(eval->out, "$%" PRIu64 "\r\n", writer.out->size);
    task_append(eval, eval->out, buf_slice(writer.out));
    buf_text(eval->out, "\r\n");
}

/* ---- RESTORE -------------------------------------------------------------------------------------------- */

struct options {
    bool replaces, is_absolute, has_idle_time, has_frequency;
};

static int64_t number_at(struct eval *eval, uint32_t at, int64_t max, const char *error)
{
    int64_t number = 0;
    if (!eval_int(eval, at, &number)) task_abort(eval);
    if (number < 0 || number > max) task_fail(eval, error);
    return number;
}

/* IDLETIME and FREQ are only validated: a restored key counts as newly written. */
static struct options options_of(struct eval *eval)
{
    struct options options = {0};
    for (uint32_t at = 4; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        if (slice_equal_fold(word, "replace")) {
            options.replaces = true;
        } else if (slice_equal_fold(word, "absttl")) {
            options.is_absolute = true;
        } else if (slice_equal_fold(word, "idletime") && has_more && !options.has_frequency) {
            (void)number_at(eval, ++at, INT64_MAX, "ERR Invalid IDLETIME value, must be >= 0");
            options.has_idle_time = true;
        } else if (slice_equal_fold(word, "freq") && has_more && !options.has_idle_time) {
            (void)number_at(eval, ++at, FREQUENCY_MAX,
                            "ERR Invalid FREQ value, must be >= 0 and <= 255");
            options.has_frequency = true;
        } else {
            task_fail(eval, "ERR syntax error");
        }
    }
    return options;
}

static uint64_t expiry_of(struct eval *eval, bool is_absolute)
{
    int64_t when = number_at(eval, 2, INT64_MAX, "ERR Invalid TTL value, must be >= 0");
    /* Even without ABSTTL, the fields in the payload may have absolute times. */
    if (first_clock_defers(eval)) task_abort(eval);
    if (when == 0) return 0;
    if (is_absolute) return eval_expiry_at(eval, (uint64_t)when);
    if (__builtin_add_overflow(when, now_for_ttls(eval).log_ms, &when)) {
        task_fail(eval, "ERR invalid expire time in 'restore' command");
    }
    return (uint64_t)when;
}

void cmd_dump_check_end(struct eval *eval, const struct rdb_reader *reader)
{
    if (reader->status == RDB_TOO_LONG && reader->type == KEY_STRING)
        task_fail(eval, "TOOBIG the string in the payload is longer than 512 MiB");
    if (reader->status == RDB_TOO_LONG) {
        task_fail(eval, "TOOBIG a string in the payload decompresses to more than 64 MiB");
    }
    if (reader->status == RDB_UNSUPPORTED) {
        eval_errorf(eval, DUMP_BAD_FORMAT ": it is %s, which FlashKV does not store",
                    rdb_unsupported_name(reader, (char[RDB_NAME_SIZE]){0}));
        task_abort(eval);
    }
    if (reader->status != RDB_OK || reader->count == 0) task_fail(eval, DUMP_BAD_FORMAT);
}

/* Like rdb_read(), but aborts the task on an error. */
static bool next(struct eval *eval, struct rdb_reader *reader, struct element *element)
{
    task_work(eval, 1);
    if (rdb_read(reader, element)) return true;
    cmd_dump_check_end(eval, reader);
    return false;
}

/* Returns the canonical text of the payload's document. */
static struct slice read_json(struct eval *eval, struct rdb_reader *reader)
{
    char error[DOCUMENT_ERROR_SIZE];
    const struct document_context context = json_key_context(eval);
    struct buf *text = task_buf(eval);
    struct element element;
    (void)next(eval, reader, &element); /* Yields the text or aborts the task. */
    if (document_parse(&context, element.value, text, error)) return buf_slice(text);
    eval_errorf(eval, DUMP_BAD_FORMAT ": %s", error);
    task_abort(eval);
}

/* Validates the rest of @string, and returns its size without the holes. */
static uint64_t measure_string(struct eval *eval, struct rdb_sparse_reader string)
{
    uint64_t size = 0;
    for (struct rdb_extent extent; rdb_sparse_read(&string, &extent);) size += extent.bytes.size;
    cmd_dump_check_end(eval, string.reader);
    return size;
}

static void restore_expired(struct eval *eval, struct rdb_reader *reader)
{
    struct element element;
    if (reader->type == KEY_STREAM) cmd_dump_restore_stream(eval, reader, 0, true);
    if (reader->type == KEY_BLOOM) cmd_dump_restore_bloom(eval, reader, 0, true);
    if (reader->type == KEY_STRING) (void)measure_string(eval, rdb_sparse_open(reader));
    if (reader->type == KEY_JSON) (void)read_json(eval, reader);
    while (reader->type != KEY_STREAM && next(eval, reader, &element)) continue;
    const struct item before = eval_find(eval, eval->args[1]);
    if (before.exists) eval_delete(eval, eval->args[1], &before);
}

/* Looks ahead in a copy of the @reader. A string that is mostly holes compresses to about half, or less. */
static bool needs_chunks(struct eval *eval, struct rdb_reader reader)
{
    const struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    cmd_dump_check_end(eval, &reader);
    if (string.size > eval_value_max(eval)) return true;
    return string.is_compressed &&
           rdb_sparse_is_mostly_holes(string.size, (uint64_t)(string.in.end - string.in.at)) &&
           rdb_sparse_is_mostly_holes(string.size, measure_string(eval, string));
}

static void restore_chunks(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms)
{
    struct rdb_sparse_reader in = rdb_sparse_open(reader);
    struct string_key *string = string_key_create(eval, eval->args[1], in.size, expiry_ms, true);
    for (struct rdb_extent extent; rdb_sparse_read(&in, &extent);) {
        extent = rdb_sparse_trim(extent);
        string_key_write(string, extent.offset, extent.bytes);
    }
    cmd_dump_check_end(eval, reader);
    string_key_commit(string, EVENT_RESTORE);
}

static void restore_string(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms)
{
    const struct slice key = eval->args[1];
    struct element string;
    (void)next(eval, reader, &string); /* Yields the string or aborts the task. */
    if (!eval_key_fits(eval, key)) task_abort(eval);
    const struct item before = eval_find(eval, key);
    if (!eval_put_copy(eval, key, string.value, expiry_ms, &before, EVENT_RESTORE))
        task_abort(eval);
}

static void restore_collection(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms)
{
    struct collection *collection = collection_create(eval, eval->args[1], reader->type, expiry_ms);
    struct element element;
    collection_event(collection, EVENT_RESTORE);
    while (next(eval, reader, &element)) {
        if (element.expiry_ms != 0) element.expiry_ms = decode_expiry(eval, element.expiry_ms);
        if (eval_is_past(eval, element.expiry_ms)) continue;
        if (!type_table[reader->type].has_name) {
            collection_insert(collection, collection_count(collection), element.value);
        } else if (!collection_put(collection, &element)) {
            task_fail(eval, DUMP_BAD_FORMAT);
        }
    }
}

void cmd_restore(struct eval *eval)
{
    const struct options options = options_of(eval);
    const struct rdb_scratch room = {.name = task_buf(eval),
                                     .value = task_buf(eval),
                                     .size_max = VALUE_SIZE_MAX,
                                     .work = charge_work,
                                     .context = eval};
    struct rdb_value value;
    struct rdb_reader reader;
    if (!options.replaces && eval_find(eval, eval->args[1]).exists) {
        task_fail(eval, "BUSYKEY Target key name already exists.");
    }
    const uint64_t expiry_ms = expiry_of(eval, options.is_absolute);
    if (!rdb_payload_open(eval->args[3], &room, &value) || !rdb_version_is_known(value.version)) {
        task_fail(eval, "ERR DUMP payload version or checksum are wrong");
    }
    rdb_read_begin(&reader, &value, &room);
    if (reader.status != RDB_OK) cmd_dump_check_end(eval, &reader);
    if (eval_is_past(eval, expiry_ms)) {
        restore_expired(eval, &reader);
    } else if (reader.type == KEY_STRING) {
        (needs_chunks(eval, reader) ? restore_chunks : restore_string)(eval, &reader, expiry_ms);
    } else if (reader.type == KEY_JSON) {
        json_key_replace(eval, eval->database, eval->args[1], read_json(eval, &reader), expiry_ms,
                         EVENT_RESTORE);
    } else if (reader.type == KEY_BLOOM) {
        cmd_dump_restore_bloom(eval, &reader, expiry_ms, false);
    } else if (reader.type == KEY_STREAM) {
        cmd_dump_restore_stream(eval, &reader, expiry_ms, false);
    } else {
        restore_collection(eval, &reader, expiry_ms);
    }
    eval_ok(eval);
}

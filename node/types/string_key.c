#include "node/types/string_key.h"

#include "node/engine/cluster_version.h"
#include "node/engine/eval_chunks.h"
#include "node/types/bitmap.h"
#include "node/types/collection_inner.h"
#include "node/types/packed.h"
#include "node/types/string_form.h"

#define SLOTS_MIN 32u /* Enough for all chunks of a HyperLogLog. */
#define SLOTS_PER_COLLISION 32u
#define BUFFERS_SIZE_MAX (64u * MIB)
#define STEP_SIZE                                                                                  \
    (256u * KIB) /* Bytes of a plain string or a hole that are handled without a pause. */
#define CHUNK_WRITE_UNITS 8u

/* A copy of one chunk, so that a command need not log it again for each change. */
struct chunk_buffer {
    uint64_t number;    /* UINT64_MAX: it holds no chunk. */
    uint64_t used_size; /* Only zeros follow. */
    bool is_dirty;
    uint8_t bytes[];
};

struct string_key {
    struct eval *eval;
    struct slice key;
    struct item item;
    uint64_t size;
    bool is_changed;

    /* Of a plain string: a copy in task memory; NULL: the stored value is read in place. */
    uint8_t *plain;
    uint64_t stored_size; /* When it was opened. */

    /* Of a chunked string. */
    struct collection *chunks;
    /* Direct-mapped by number; NULL: unused. A collision flushes the buffer, unless the table grows. */
    struct chunk_buffer **slots, *first_slots[SLOTS_MIN];
    uint64_t slot_count; /* A power of two. */
    uint64_t collision_count;
    /* For scans. The first step reads only one chunk, since the scan may end there. */
    uint8_t *window;
    uint64_t window_size;
    uint64_t zeros_offset, zeros_end; /* A range that is known to consist of zeros. */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- plain strings ---------------------------------------------------------------------------- */

/* False if the value of @item is not here yet. One that was expensive to load is copied, so that this happens once. */
static bool try_load(struct string_key *string, struct item *item, struct slice *value)
{
    struct eval *eval = string->eval;
    if (eval_value_in_memory(eval, item, value)) return true;
    if (!eval_value_for_parts(eval, item, value)) return false;

    string->plain = memcpy(task_alloc(eval, value->size), value->data, value->size);
    eval->task->units -= (int64_t)(value->size / WORK_BITMAP_BYTES_PER_UNIT);
    task_release_values(eval);
    value->data = string->plain;
    return true;
}

/* The result is borrowed until the task pauses, reads another value or adds an effect. */
static const uint8_t *plain_bytes(struct string_key *string)
{
    struct eval *eval = string->eval;
    struct slice value;
    if (string->plain != NULL) return string->plain;
    for (;; task_await(eval)) {
        struct item item = view_find(eval->shard, eval_space(eval, string->key), string->key,
                                     eval->is_local || eval->is_applied);
        if (try_load(string, &item, &value)) break;
    }
    CHECK(value.size == string->size); /* A task that has paused holds the key's lock. */
    return value.data;
}

/* Moves the string into task memory of @size bytes. */
static void resize_plain(struct string_key *string, uint64_t size)
{
    if (string->plain != NULL && size == string->size) return;
    uint8_t *bytes = task_alloc(string->eval, size + 1);
    if (string->size > 0) memcpy(bytes, plain_bytes(string), string->size);
    memset(bytes + string->size, 0, size - string->size);
    string->plain = bytes;
    string->size = size;
}

static void commit_plain(const struct string_key *string, enum metadata_event event)
{
    struct eval *eval = string->eval;
    const struct slice value = slice_of(string->plain, string->size);
    const struct item before = eval_peek(eval, string->key);
    if (eval->waits) task_abort(eval);
    if (value.size <= PREPARE_BUILD_SIZE) {
        eval_put_as(eval, string->key, value, string->item.expiry_ms, &before, event);
    } else if (!eval_put_copy(eval, string->key, value, string->item.expiry_ms, &before, event)) {
        task_abort(eval);
    }
}

/* ---- chunks ----------------------------------------------------------------------------------- */

static struct eval_chunks view_of(const struct collection *chunks)
{
    return (struct eval_chunks){.eval = chunks->eval,
                                .metadata = &chunks->metadata,
                                .space = collection_space(chunks),
                                .is_applied = collection_is_applied(chunks)};
}

/* As eval_chunks_read_run(). A single chunk is always read into @room. */
static struct slice read_run(const struct collection *chunks, uint64_t offset, uint64_t end,
                             uint8_t *room)
{
    struct slice bytes;
    task_work(chunks->eval, 1);
    for (;; task_await(chunks->eval)) {
        const struct eval_chunks view = view_of(chunks);
        if (eval_chunks_read_run(&view, offset, end, room, &bytes)) break;
    }
    task_release_values(chunks->eval);
    return bytes;
}

static void copy_range(const struct collection *chunks, uint64_t offset, uint64_t end, uint8_t *out)
{
    for (;; task_await(chunks->eval)) {
        const struct eval_chunks view = view_of(chunks);
        if (eval_chunks_copy(&view, offset, end, out)) break;
    }
    task_release_values(chunks->eval);
}

/* Stores @value as the chunk @number. An empty one becomes a hole, unless the string has no other. */
static void store_chunk(struct collection *chunks, uint64_t number, struct slice value)
{
    struct shard *shard = chunks->eval->shard;
    struct metadata *metadata = &chunks->metadata;
    CHECK(number * metadata->chunk_size + value.size <= metadata->string_size);
    task_work(chunks->eval, 1);
    const struct slice key = element_key(&shard->element_key, &metadata->id, ELEMENT_POSITION,
                                         number, (struct slice){0});
    struct item before = view_find(shard, collection_space(chunks), key, false);
    if (!before.exists && packed_exists(chunks)) before = packed_find(chunks);
    metadata->count -= before.exists;
    if (value.size == 0 && metadata->count > 0) {
        if (before.exists) collection_subkeys_delete(chunks, &before.previous);
        return;
    }

    metadata->count++;
    const bool is_compressed = string_form_compress_chunk(shard, value);
    if (!chunks->is_created)
        string_form_note_chunk(shard, &before, is_compressed ? shard->packed.size : value.size);
    if (is_compressed) {
        collection_subkeys_put_compressed(chunks, buf_slice(&shard->packed), &before.previous);
    } else {
        collection_subkeys_put(chunks, value, 0, &before.previous);
    }
}

static void flush_buffer(struct collection *chunks, struct chunk_buffer *buffer)
{
    if (buffer == NULL || !buffer->is_dirty) return;
    store_chunk(chunks, buffer->number, bitmap_trim(slice_of(buffer->bytes, buffer->used_size)));
    buffer->is_dirty = false;
}

static struct chunk_buffer **slot_for(const struct string_key *string, uint64_t number)
{
    return &string->slots[number & (string->slot_count - 1)];
}

/* A command that reads here and there may come back to any chunk, so all buffers should stay. Writes alone are
 * sequential, and need no more slots. */
static void avoid_collision(struct string_key *string, uint64_t number)
{
    const struct chunk_buffer *other = *slot_for(string, number);
    if (other == NULL || other->number == number || other->number == UINT64_MAX) return;
    const uint64_t buffer_size = sizeof *other + string->chunks->metadata.chunk_size;
    const uint64_t max = smaller(
        ++string->collision_count * SLOTS_PER_COLLISION,
        config_buffer_limit(string->eval->shard->config, BUFFERS_SIZE_MAX) / buffer_size);
    struct chunk_buffer **old = string->slots;
    const uint64_t old_count = string->slot_count;
    while (string->slot_count < max && (other->number ^ number) % string->slot_count == 0)
        string->slot_count *= 2;
    if (string->slot_count == old_count) return;

    const uint64_t size = string->slot_count * sizeof(void *);
    string->slots = memset(task_alloc(string->eval, size), 0, size);
    for (uint64_t i = 0; i < old_count; i++) {
        if (old[i] != NULL && old[i]->number != UINT64_MAX)
            *slot_for(string, old[i]->number) = old[i];
    }
}

static bool is_buffered(const struct string_key *string, uint64_t number)
{
    const struct chunk_buffer *buffer = *slot_for(string, number);
    return buffer != NULL && buffer->number == number;
}

/* Reads the chunk @number into its slot. Returns false as eval_value() does. */
static bool try_fill_buffer(struct string_key *string, uint64_t number)
{
    const uint64_t chunk_size = string->chunks->metadata.chunk_size;
    struct chunk_buffer **slot = slot_for(string, number);
    flush_buffer(string->chunks, *slot);
    if (*slot == NULL) *slot = task_alloc(string->eval, sizeof **slot + chunk_size);
    task_work(string->eval, 1);

    struct chunk_buffer *buffer = *slot;
    const struct eval_chunks view = view_of(string->chunks);
    const uint64_t offset = number * chunk_size;
    struct slice bytes;
    buffer->number = UINT64_MAX;
    buffer->is_dirty = false;
    if (!eval_chunks_read_run(&view, offset, smaller(offset + chunk_size, string->size),
                              buffer->bytes, &bytes))
        return false;
    buffer->number = number;
    buffer->used_size = bytes.size;
    memset(buffer->bytes + buffer->used_size, 0, chunk_size - buffer->used_size);
    return true;
}

static struct chunk_buffer *buffer_for(struct string_key *string, uint64_t number)
{
    if (!is_buffered(string, number)) {
        while (!try_fill_buffer(string, number)) task_await(string->eval);
        task_release_values(string->eval);
    }
    return *slot_for(string, number);
}

static void write_chunks(struct string_key *string, uint64_t offset, struct slice bytes)
{
    struct metadata *metadata = &string->chunks->metadata;
    const uint64_t chunk_size = metadata->chunk_size;
    CHECK(chunk_size > 0);
    for (uint64_t done = 0, size = 0; done < bytes.size; done += size) {
        const uint64_t at = (offset + done) % chunk_size;
        struct chunk_buffer *buffer = buffer_for(string, (offset + done) / chunk_size);
        uint8_t *target = buffer->bytes + at;
        size = smaller(bytes.size - done, chunk_size - at);
        if (memcmp(target, bytes.data + done, size) == 0) continue;

        if (at < buffer->used_size) metadata->bit_count -= bitmap_count(target, 0, 8 * size);
        memcpy(target, bytes.data + done, size);
        metadata->bit_count += bitmap_count(target, 0, 8 * size);
        if (at + size > buffer->used_size) buffer->used_size = at + size;
        buffer->is_dirty = true;
    }
}

/* Makes the created collection of @string a string of @size zeros. */
static void begin_chunks(struct string_key *string, uint64_t size, uint64_t chunk_size)
{
    CHECK(size > 0);
    CHECK(size <= STRING_SIZE_MAX + STRING_OVERHANG_SIZE);
    CHECK(chunk_size <= STRING_CHUNK_SIZE_MAX);
    collection_subkeys_begin(string->chunks);
    string->chunks->metadata.string_size = (uint32_t)size;
    string->chunks->metadata.chunk_size = (uint32_t)chunk_size;
    string->chunks->metadata.is_filter = string->chunks->type == KEY_BLOOM;
    string->size = size;
}

/* ---- opening ---------------------------------------------------------------------------------- */

static struct string_key *new_string(struct eval *eval, struct slice key)
{
    if (!eval_key_fits(eval, key)) task_abort(eval);
    task_work(eval, 1);
    struct string_key *string = task_alloc(eval, sizeof *string);
    *string = (struct string_key){
        .eval = eval, .key = key, .slots = string->first_slots, .slot_count = SLOTS_MIN};
    return string;
}

struct string_key *string_key_open(struct eval *eval, struct slice key)
{
    struct string_key *string = new_string(eval, key);
    struct item *item = &string->item;
    struct slice value = {0};
    for (;; task_await(eval)) {
        *item = eval_peek(eval, key);
        string->stored_size = string_form_stored_size(item);
        if (!item->exists || item->type != KEY_STRING || try_load(string, item, &value)) break;
    }

    if (item->type == KEY_STRING) {
        if ((eval->command->flags & CMD_WRITE) == 0) eval_note_read(eval, key, item->exists);
        string->size = value.size;
    } else {
        string->chunks = collection_open(eval, key, KEY_CHUNKED_STRING);
        string->size = string->chunks->metadata.string_size;
        CHECK(string->size > 0);
    }
    return string;
}

struct string_key *string_key_open_filter(struct collection *filter)
{
    struct string_key *string = new_string(filter->eval, filter->key);
    CHECK(filter->type == KEY_BLOOM);
    string->chunks = filter;
    string->size = filter->metadata.string_size;
    return string;
}

struct string_key *string_key_create_filter(struct collection *filter, uint64_t size,
                                            uint64_t chunk_size)
{
    struct string_key *string = string_key_open_filter(filter);
    string->is_changed = true;
    begin_chunks(string, size, chunk_size);
    return string;
}

const struct item *string_key_item(const struct string_key *string)
{
    return &string->item;
}

uint64_t string_key_size(const struct string_key *string)
{
    return string->size;
}

uint64_t string_key_stored_size(const struct string_key *string)
{
    if (string->chunks == NULL) return string->size;
    const struct metadata *metadata = &string->chunks->metadata;
    return smaller(metadata->count * metadata->chunk_size, string->size);
}

/* ---- reading ---------------------------------------------------------------------------------- */

void string_key_read(struct string_key *string, uint64_t offset, void *out, uint64_t size)
{
    const uint64_t inside = offset < string->size ? smaller(size, string->size - offset) : 0;
    uint8_t *bytes = out;
    memset(bytes + inside, 0, size - inside);
    if (string->chunks == NULL) {
        if (inside > 0) memcpy(bytes, plain_bytes(string) + offset, inside);
        return;
    }

    const uint64_t chunk_size = string->chunks->metadata.chunk_size;
    for (uint64_t done = 0, part = 0; done < inside; done += part) {
        const uint64_t at = (offset + done) % chunk_size;
        part = smaller(inside - done, chunk_size - at);
        avoid_collision(string, (offset + done) / chunk_size);
        memcpy(bytes + done, buffer_for(string, (offset + done) / chunk_size)->bytes + at, part);
    }
}

bool string_key_try_read(struct string_key *string, uint64_t offset, uint8_t *byte)
{
    const uint64_t chunk_size = string->chunks->metadata.chunk_size;
    const uint64_t number = offset / chunk_size;
    CHECK(offset < string->size);
    if (!is_buffered(string, number)) {
        avoid_collision(string, number);
        if (!try_fill_buffer(string, number)) {
            if (!string->eval->waits) task_abort(string->eval);
            string->eval->waits = false;
            return false;
        }
    }
    *byte = (*slot_for(string, number))->bytes[offset % chunk_size];
    return true;
}

/* Requests the chunks that are not in memory, as many as one fetch accepts. Returns how many @offsets that covers. */
static uint32_t request_chunks(const struct string_key *string, const uint64_t *offsets,
                               uint32_t count)
{
    struct eval *eval = string->eval;
    const struct eval_chunks view = view_of(string->chunks);
    uint32_t at = 0;
    for (; at < count && eval_wants_more(eval); at++) {
        uint8_t byte = 0;
        struct slice bytes;
        if (!is_buffered(string, offsets[at] / view.metadata->chunk_size) &&
            !eval_chunks_read_run(&view, offsets[at], offsets[at] + 1, &byte, &bytes) &&
            !eval->waits)
            task_abort(eval);
    }
    return at;
}

void string_key_fetch(struct string_key *string, const uint64_t *offsets, uint32_t count)
{
    struct eval *eval = string->eval;
    for (;; task_await(eval)) {
        count = request_chunks(string, offsets, count);
        if (!eval->waits) break;
    }
    /* The first is needed next, so no other may take its slot. */
    while (count > 0) {
        const uint64_t number = offsets[--count] / string->chunks->metadata.chunk_size;
        if (is_buffered(string, number)) continue;
        avoid_collision(string, number);
        while (!try_fill_buffer(string, number)) task_await(eval);
    }
    task_release_values(eval);
}

/* Returns the first offset in [@offset, @end) that is in a stored chunk, or @end. */
static uint64_t skip_hole(const struct string_key *string, uint64_t offset, uint64_t end)
{
    const struct metadata *metadata = &string->chunks->metadata;
    const uint64_t chunk_size = metadata->chunk_size;
    uint64_t number = offset / chunk_size;
    task_work(string->eval, 2);
    for (;; task_await(string->eval)) {
        const struct eval_chunks view = view_of(string->chunks);
        if (eval_chunks_seek(&view, &number, (end + chunk_size - 1) / chunk_size)) break;
    }
    return number * chunk_size > offset ? smaller(number * chunk_size, end) : offset;
}

uint64_t string_key_skip_hole(struct string_key *string, uint64_t offset)
{
    if (string->chunks != NULL && offset < string->size)
        offset = skip_hole(string, offset, string->size);
    return offset < string->size ? offset : UINT64_MAX;
}

static bool next_window(struct string_key *string, uint64_t *offset, uint64_t end,
                        struct slice *bytes)
{
    const uint64_t chunk_size = string->chunks->metadata.chunk_size;
    while (*offset < end) {
        if (string->window_size <= chunk_size) {
            string->window_size = (string->window != NULL ? EVAL_CHUNKS_RUN_COUNT : 1) * chunk_size;
            string->window = task_alloc(string->eval, string->window_size);
        }
        const uint64_t stop = smaller(*offset - *offset % string->window_size + string->window_size,
                                      end);
        /* The zeros at the end of the last window are not read again. */
        if (*offset < string->zeros_offset || stop > string->zeros_end) {
            *bytes = read_run(string->chunks, *offset, stop, string->window);
            string->zeros_offset = *offset + bytes->size;
            string->zeros_end = stop;
            if (bytes->size > 0) return true;
        }
        *offset = skip_hole(string, stop, end);
    }
    return false;
}

bool string_key_peek(struct string_key *string, uint64_t *offset, uint64_t end, struct slice *bytes)
{
    CHECK(!string->is_changed);
    end = smaller(end, string->size);
    if (*offset >= end) return false;
    if (string->chunks != NULL) return next_window(string, offset, end, bytes);

    const uint64_t size = smaller(end - *offset, STEP_SIZE);
    task_work(string->eval, size / WORK_VECTOR_BYTES_PER_UNIT);
    *bytes = slice_of(plain_bytes(string) + *offset, size);
    return true;
}

bool string_key_next(struct string_key *string, uint64_t *offset, uint64_t end, struct slice *bytes)
{
    if (!string_key_peek(string, offset, end, bytes)) return false;
    if (string->chunks != NULL && bytes->data != string->window)
        bytes->data = memcpy(string->window, bytes->data, bytes->size);
    return true;
}

void string_key_append_to(struct string_key *string, uint64_t offset, uint64_t end, struct buf *out)
{
    struct eval *eval = string->eval;
    const struct collection *chunks = string->chunks;
    const uint64_t step = chunks != NULL ? STEP_SIZE / KIB * chunks->metadata.chunk_size
                                         : STEP_SIZE;
    CHECK(!string->is_changed);
    CHECK(end <= string->size);
    for (uint64_t size = 0; offset < end; offset += size) {
        size = smaller(end - offset, step);
        task_work(eval, size / WORK_VECTOR_BYTES_PER_UNIT);
        if (chunks == NULL) {
            const uint8_t *bytes = plain_bytes(string);
            buf_append(out, bytes + offset, size);
            continue;
        }
        /* An error reply may move @out, but also ends the task. */
        copy_range(chunks, offset, offset + size, buf_extend(out, size));
    }
}

void string_key_reply(struct string_key *string, uint64_t offset, uint64_t end)
{
    struct eval *eval = string->eval;
    const uint64_t size = end - offset;
    while (!eval_chunks_admit(eval, size)) task_await(eval);
    resp_put_bulk_header(eval->out, size);
    (void)buf_reserve(eval->out, size + 2);
    string_key_append_to(string, offset, end, eval->out);
    buf_append(eval->out, "\r\n", 2);
}

bool string_key_bit_count(const struct string_key *string, uint64_t *count)
{
    if (string->chunks != NULL) *count = string->chunks->metadata.bit_count;
    return string->chunks != NULL;
}

/* ---- changing --------------------------------------------------------------------------------- */

/* What writes a plain string. */
enum writer { PARTIAL_CHANGE, SPARSE_RESULT, DENSE_RESULT };

static bool wants_chunks(struct string_key *string, uint64_t size, enum writer writer)
{
    struct eval *eval = string->eval;
    const uint64_t chunk_size = eval->shard->config->string_chunk_size;
    if (chunk_size == 0) return false;
    if (size > eval_value_max(eval)) return true;
    if (writer == DENSE_RESULT || size <= 2 * chunk_size || !cluster_version_prefers_8(eval->shard))
        return false;

    const struct string_form_plain plain = {
        .bytes = string->size > 0 ? slice_of(plain_bytes(string), string->size) : slice_text(""),
        .stored_size = string->stored_size,
        .new_size = size,
        .is_result = writer != PARTIAL_CHANGE};
    return string_form_admits_chunks(eval, &plain);
}

/* Makes a plain string writable at @size bytes. */
static void prepare_plain(struct string_key *string, uint64_t size, enum writer writer)
{
    struct eval *eval = string->eval;
    const uint64_t chunk_size = eval->shard->config->string_chunk_size;
    if (!wants_chunks(string, size, writer) ||
        !cluster_version_use(eval->shard, WIRE_LEVEL_CHUNKS)) {
        if (size > string->size && size > eval_value_max(eval) && chunk_size != 0)
            task_fail(eval, "TOOBIG a string can exceed max-value only from cluster version 8 "
                            "on: " CLUSTER_VERSION_ADVICE);
        if (size > string->size && !eval_value_fits(eval, size)) task_abort(eval);
        resize_plain(string, size);
        return;
    }

    CHECK(chunk_size > 0);
    /* A long conversion becomes a job before it has done any work. */
    if (eval->job == NULL && eval->write_set == NULL)
        task_work(eval, string->size / chunk_size * CHUNK_WRITE_UNITS);
    resize_plain(string, string->size);
    const struct slice old = slice_of(string->plain, string->size);
    string->chunks = collection_create(eval, string->key, KEY_CHUNKED_STRING,
                                       string->item.expiry_ms);
    collection_event(string->chunks, EVENT_SET);
    begin_chunks(string, size, chunk_size);
    write_chunks(string, 0, old);
}

/* Makes a chunked string a plain one of @size bytes. Its commit leaves the chunks to the garbage collector. */
static void make_plain(struct string_key *string, uint64_t size)
{
    string->plain = task_alloc(string->eval, size + 1);
    for (uint64_t at = 0; at < string->size; at += STEP_SIZE) {
        const uint64_t end = smaller(at + STEP_SIZE, string->size);
        task_work(string->eval, (end - at) / WORK_VECTOR_BYTES_PER_UNIT);
        copy_range(string->chunks, at, end, string->plain + at);
    }
    memset(string->plain + string->size, 0, size - string->size);
    string->size = size;
    string->chunks = NULL;
}

static bool is_filter(const struct string_key *string)
{
    return string->chunks != NULL && string->chunks->type == KEY_BLOOM;
}

/* RedisBloom reports no keyspace event. */
static void prepare_filter(struct string_key *string, uint64_t size)
{
    CHECK(size <= STRING_SIZE_MAX);
    if (!string->is_changed && string->eval->task->uses_delta) task_require_write_set(string->eval);
    string->is_changed = true;
    collection_change(string->chunks);
    string->chunks->metadata.string_size = (uint32_t)size;
    string->size = size;
}

static void prepare(struct string_key *string, uint64_t size)
{
    if (is_filter(string)) {
        prepare_filter(string, size);
        return;
    }
    CHECK(!string->is_changed);
    string->is_changed = true;
    if (string->chunks == NULL) {
        prepare_plain(string, size, PARTIAL_CHANGE);
        return;
    }
    if (!string_form_keeps_chunks(string->eval, &string->chunks->metadata, size)) {
        make_plain(string, size);
        return;
    }

    /* Without deltas, no reader of a string has to wait for a merge. */
    if (string->eval->task->uses_delta) task_require_write_set(string->eval);
    collection_event(string->chunks, EVENT_SET);
    collection_change(string->chunks);
    string->chunks->metadata.string_size = (uint32_t)size;
    string->size = size;
}

static void check_size(struct eval *eval, uint64_t size)
{
    if (size <= STRING_SIZE_MAX + STRING_OVERHANG_SIZE) size = smaller(size, STRING_SIZE_MAX);
    if (!eval_string_fits(eval, size)) task_abort(eval);
}

struct string_key *string_key_create(struct eval *eval, struct slice key, uint64_t size,
                                     uint64_t expiry_ms, bool prefers_chunks)
{
    struct string_key *string = new_string(eval, key);
    check_size(eval, size);
    string->item.expiry_ms = expiry_ms;
    string->is_changed = true;
    prepare_plain(string, size, prefers_chunks ? SPARSE_RESULT : DENSE_RESULT);
    return string;
}

void string_key_grow(struct string_key *string, uint64_t size)
{
    if (size <= string->size) return;
    if (!is_filter(string)) check_size(string->eval, size);
    prepare(string, size);
}

void string_key_write(struct string_key *string, uint64_t offset, struct slice bytes)
{
    CHECK(offset + bytes.size <= string->size);
    if (!string->is_changed) prepare(string, string->size);
    if (string->chunks != NULL) {
        write_chunks(string, offset, bytes);
    } else if (bytes.size > 0) {
        memcpy(string->plain + offset, bytes.data, bytes.size);
    }
}

void string_key_commit(struct string_key *string, enum metadata_event event)
{
    if (!string->is_changed) return;
    if (string->chunks == NULL) {
        commit_plain(string, event);
        return;
    }

    /* The metadata follows when the task ends. */
    string->chunks->effect_event = (uint8_t)event;
    for (uint64_t i = 0; i < string->slot_count; i++)
        flush_buffer(string->chunks, string->slots[i]);
    if (string->chunks->metadata.count == 0) store_chunk(string->chunks, 0, slice_text(""));
    CHECK(element_id_is_none(&string->chunks->metadata.delta));
}

void string_key_copy_chunks(struct collection *to, struct collection *from)
{
    const struct metadata *metadata = &from->metadata;
    struct string_key source = {.eval = from->eval, .size = metadata->string_size, .chunks = from};
    struct string_key *copy = new_string(to->eval, to->key);
    struct slice bytes;
    copy->chunks = to;
    copy->is_changed = true;
    begin_chunks(copy, source.size, metadata->chunk_size);
    to->metadata.added_count = metadata->added_count;
    for (uint64_t at = 0; string_key_next(&source, &at, source.size, &bytes); at += bytes.size)
        write_chunks(copy, at, bytes);
    string_key_commit(copy, EVENT_NONE);
}

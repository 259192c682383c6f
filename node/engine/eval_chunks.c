#include "node/engine/eval_chunks.h"

#include <inttypes.h>

#include "node/engine/batch/value_cache.h"
#include "node/engine/eval_inner.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/view.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/past.h"

#define PROBES_MAX 8u /* Lookups in the hash table that cost as much as a search in the B+ tree. */
#define CACHED_CHUNKS_MIN 6u /* Reading fewer costs less than finding the version of their run. */
#define RUN_UNITS 8
#define CORRUPT_TEXT "ERR the string stored at this key is corrupt: restore or delete the key"

bool eval_chunks_metadata(struct eval *eval, struct item *item, struct metadata *metadata)
{
    struct slice value;
    CHECK(item->type == KEY_CHUNKED_STRING);
    if (!eval_any_value(eval, item, &value)) return false;
    return string_chunk_metadata(value, metadata) || eval_error_broken(eval, CORRUPT_TEXT);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void charge(const struct eval *eval, int64_t units)
{
    if (eval->task != NULL) eval->task->units -= units;
}

/* ---- chunk by chunk --------------------------------------------------------------------------- */

/* Returns the number of the first chunk after the missing subkey @key, or UINT64_MAX. */
static NOINLINE uint64_t skip_hole(const struct eval_chunks *chunks, struct slice key)
{
    const struct metadata *metadata = chunks->metadata;
    const struct keydir_entry *entry = NULL;
    const struct order_range range = order_range(chunks->eval->shard, chunks->space, &metadata->id,
                                                 ELEMENT_POSITION, chunks->is_applied);
    const uint64_t rank = order_rank(&range, key);
    uint64_t offset = 0;
    charge(chunks->eval, 4);
    if (rank == order_count(&range)) return UINT64_MAX;
    order_list(&range, rank, 1, &entry);
    return string_chunk_offset(metadata, keydir_entry_key(entry), 0, &offset)
               ? offset / metadata->chunk_size
               : UINT64_MAX;
}

uint64_t eval_chunks_seek(const struct eval_chunks *chunks, uint64_t number, uint64_t end,
                          struct item *item)
{
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    for (uint32_t probes = 1; number < end; probes++) {
        const struct slice key = string_chunk_key(bytes, &chunks->metadata->id, number);
        *item = view_find(chunks->eval->shard, chunks->space, key, chunks->is_applied);
        if (item->exists) return number;
        CHECK(probes <= PROBES_MAX);
        number = probes < PROBES_MAX ? number + 1 : skip_hole(chunks, key);
    }
    return end;
}

/* eval_chunks_read_run() without the cache. */
static bool read_stored(const struct eval_chunks *chunks, uint64_t offset, uint64_t end,
                        uint8_t *room, struct slice *bytes)
{
    struct eval *eval = chunks->eval;
    const uint64_t chunk_size = chunks->metadata->chunk_size;
    const uint64_t end_number = (end + chunk_size - 1) / chunk_size;
    bool waits = eval->waits; /* For an earlier run, or another key of MGET. */
    struct item item;
    eval->reads_chunks = true;
    *bytes = slice_of(room, 0);
    for (uint64_t number = offset / chunk_size;; number++) {
        struct slice value;
        number = eval_chunks_seek(chunks, number, end_number, &item);
        if (number == end_number) break;
        charge(eval, 1 + (int64_t)(chunk_size / WORK_VECTOR_BYTES_PER_UNIT));
        eval->waits = false;
        if (!eval_any_value(eval, &item, &value)) {
            if (!eval->waits || !eval_wants_more(eval)) return false;
            waits = true;
            continue;
        }
        if (value.size > chunk_size) return eval_error_broken(eval, CORRUPT_TEXT);

        const uint64_t start = number * chunk_size;
        const uint64_t from = start > offset ? start : offset;
        const uint64_t to = smaller(start + value.size, end);
        if (from >= to) continue;
        memset(room + bytes->size, 0, from - offset - bytes->size);
        memcpy(room + (from - offset), value.data + (from - start), to - from);
        bytes->size = to - offset;
    }
    eval->waits = waits;
    return !waits;
}

/* ---- cached runs ------------------------------------------------------------------------------ */

static bool has_changed_since_snapshot(const struct eval_chunks *chunks, uint64_t first,
                                       uint64_t end)
{
    uint8_t bytes[2][STRING_CHUNK_KEY_SIZE];
    const struct slice low = string_chunk_key(bytes[0], &chunks->metadata->id, first);
    const struct slice high = string_chunk_key(bytes[1], &chunks->metadata->id, end);
    const struct past *past = job_snapshot_past(chunks->eval->shard, chunks->space, low);
    return past == NULL || keydir_rank(past->undo, low) != keydir_rank(past->undo, high) ||
           keydir_rank(past->newer, low) != keydir_rank(past->newer, high);
}

/* Finds the cache key of the run from the chunk @first on. False if the run is changing, or has few chunks.
 *
 * The highest revision and the number of its chunks identify the contents: a put raises the former, and deletes without
 * a remaining put lower the latter. */
static bool identify_run(const struct eval_chunks *chunks, uint64_t first,
                         struct value_cache_key *key)
{
    const struct shard *shard = chunks->eval->shard;
    const struct element_id *id = &chunks->metadata->id;
    const uint64_t end = first + EVAL_CHUNKS_RUN_COUNT;
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    struct keydir_cursor cursor;
    uint64_t count = 0;
    charge(chunks->eval, RUN_UNITS);
    for (uint64_t number = first; !chunks->is_applied && number < end; number++) {
        const struct batch_hit hit = batches_find(&shard->batches, chunks->space,
                                                  string_chunk_key(bytes, id, number));
        if (hit.is_in_flight || hit.is_hidden) return false;
    }

    if (shard->snapshot != NULL && has_changed_since_snapshot(chunks, first, end)) return false;

    key->revision = 0;
    const struct keydir_entry *entry = keydir_seek(store_keydir(shard->store, chunks->space),
                                                   string_chunk_key(bytes, id, first), &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor), count++) {
        const struct keydir_info info = keydir_info(entry);
        if (info.key.size != sizeof bytes ||
            memcmp(info.key.data, bytes, ELEMENT_PREFIX_SIZE) != 0 ||
            element_number(info.key.data + ELEMENT_PREFIX_SIZE) >= end)
            break;
        if (info.revision > key->revision) key->revision = info.revision;
    }
    key->location = hash64_seeded(bytes, sizeof bytes, chunks->space) + count;
    return count >= CACHED_CHUNKS_MIN;
}

/* Sets @run to the cached run that begins at @offset. Its data stays NULL if the cache does not want it. */
static bool find_run(const struct eval_chunks *chunks, uint64_t offset, struct slice *run)
{
    const struct metadata *metadata = chunks->metadata;
    struct shard *shard = chunks->eval->shard;
    const uint64_t now_ms = shard->core->now_ms;
    struct value_cache_key key;
    if (!identify_run(chunks, offset / metadata->chunk_size, &key) ||
        value_cache_get(shard->value_cache, key, now_ms, run))
        return true;

    const uint64_t size = smaller((uint64_t)EVAL_CHUNKS_RUN_COUNT * metadata->chunk_size,
                                  metadata->string_size - offset);
    const uint64_t limit = memory_value_cache_limit(shard);
    if (!value_cache_admits(&shard->value_cache, key, size, limit)) return true;
    uint8_t *room = mem_alloc(size);
    struct slice stored;
    const bool is_read = read_stored(chunks, offset, offset + size, room, &stored);
    if (is_read) *run = value_cache_put(shard->value_cache, key, stored, limit, now_ms);
    mem_free(room);
    return is_read;
}

bool eval_chunks_read_run(const struct eval_chunks *chunks, uint64_t offset, uint64_t end,
                          uint8_t *room, struct slice *bytes)
{
    const uint64_t chunk_size = chunks->metadata->chunk_size;
    struct slice run = {0};
    if (end - offset < CACHED_CHUNKS_MIN * chunk_size)
        return read_stored(chunks, offset, end, room, bytes);
    const uint64_t skipped = offset % (EVAL_CHUNKS_RUN_COUNT * chunk_size);
    CHECK(skipped + end - offset <= EVAL_CHUNKS_RUN_COUNT * chunk_size);
    if (!find_run(chunks, offset - skipped, &run)) return false;
    if (run.data == NULL) return read_stored(chunks, offset, end, room, bytes);

    const uint64_t from = smaller(skipped, run.size);
    *bytes = slice_of(run.data + from, smaller(end - offset, run.size - from));
    return true;
}

/* ---- whole ranges ----------------------------------------------------------------------------- */

bool eval_chunks_copy(const struct eval_chunks *chunks, uint64_t offset, uint64_t end, uint8_t *out)
{
    const struct eval *eval = chunks->eval;
    const uint64_t run_size = (uint64_t)EVAL_CHUNKS_RUN_COUNT * chunks->metadata->chunk_size;
    for (uint64_t size = 0; offset < end; offset += size, out += size) {
        struct slice bytes;
        size = smaller(end - offset, run_size - offset % run_size);
        if (eval_chunks_read_run(chunks, offset, offset + size, out, &bytes)) {
            if (bytes.data != out) memcpy(out, bytes.data, bytes.size);
            memset(out + bytes.size, 0, size - bytes.size);
        } else if (!eval->waits || !eval_wants_more(eval)) {
            return false;
        }
    }
    return !eval->waits;
}

bool eval_chunks_admit(struct eval *eval, uint64_t size)
{
    const struct shard *shard = eval->shard;
    if (size > shard->config->max_value_size && size > shard_reply_limit(shard)) {
        return eval_errorf(eval,
                           "TOOBIG %" PRIu64 " bytes of a string exceed output-limit: read it in "
                           "parts with GETRANGE",
                           size);
    }
    if (!eval_may_read(eval, size)) return false;
    return size <= MEMORY_SMALL_SIZE || memory_is_available(shard, size) ||
           eval_error(eval, MEMORY_OOM_TEXT);
}

bool eval_chunks_assemble(struct eval *eval, struct item *item, uint64_t size, struct slice *value)
{
    struct shard *shard = eval->shard;
    struct metadata metadata;
    struct buf whole = {0};
    const struct eval_chunks chunks = {.eval = eval,
                                       .metadata = &metadata,
                                       .space = space_of_elements(eval->database),
                                       .is_applied = item->flight == 0};
    if (!eval_chunks_metadata(eval, item, &metadata)) return false;
    size = smaller(size, metadata.string_size);
    const uint64_t value_left = shard->work.value_left;
    if (!eval_chunks_admit(eval, size)) return false;

    (void)buf_reserve_exact(&whole, size);
    if (!eval_chunks_copy(&chunks, 0, size, buf_extend(&whole, size))) {
        buf_close(&whole);
        return false;
    }
    /* Holes and cached runs count too. */
    shard->work.value_left = value_left;
    work_charge_read(&shard->work, size);

    buf_close(&shard->unpacked);
    shard->unpacked = whole;
    *value = buf_slice(&whole);
    return true;
}

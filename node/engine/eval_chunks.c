#include "node/engine/eval_chunks.h"

#include <inttypes.h>

#include "node/engine/eval_cache.h"
#include "node/engine/eval_inner.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/view.h"
#include "storage/base/mem.h"

#define PROBES_MAX 8u /* Lookups in the hash table that cost as much as a search in the B+ tree. */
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
    charge(chunks->eval, 4);
    if (rank == order_count(&range)) return UINT64_MAX;
    order_list(&range, rank, 1, &entry);

    /* The string's size is no limit here, because a cached run must not depend on it. */
    const struct slice next = keydir_entry_key(entry);
    return next.size == key.size ? element_number(next.data + ELEMENT_PREFIX_SIZE) : UINT64_MAX;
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

/* Sets @run to the cached run that begins at @offset. Its data stays NULL if the cache does not want it. */
static bool find_run(const struct eval_chunks *chunks, uint64_t offset, struct slice *run)
{
    const struct eval_cache_run cached = eval_cache_find_run(chunks,
                                                             offset / chunks->metadata->chunk_size);
    charge(chunks->eval, RUN_UNITS);
    *run = cached.bytes;
    if (!cached.is_admitted) return true;

    uint8_t *room = mem_alloc(cached.size);
    struct slice stored;
    const bool is_read = read_stored(chunks, offset, offset + cached.size, room, &stored);
    if (is_read) *run = eval_cache_put_run(chunks->eval, &cached, stored);
    mem_free(room);
    return is_read;
}

bool eval_chunks_read_run(const struct eval_chunks *chunks, uint64_t offset, uint64_t end,
                          uint8_t *room, struct slice *bytes)
{
    const uint64_t chunk_size = chunks->metadata->chunk_size;
    struct slice run = {0};
    if (end - offset < EVAL_CACHE_CHUNKS_MIN * chunk_size)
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

#include "node/engine/eval_chunks.h"

#include <inttypes.h>

#include "node/engine/eval_blocks.h"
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

/* Returns the number of the first loose chunk in [@number, @end) and its @item, or @end. */
static uint64_t seek_loose(const struct eval_chunks *chunks, uint64_t number, uint64_t end,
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

/* Receives the bytes of a string in [offset, end). */
struct window {
    uint64_t offset, end;
    uint8_t *room;
    uint64_t size; /* The room is initialized up to here. */
};

/* The chunks may come in any order. */
static bool copy_chunk(const struct eval_chunks *chunks, uint64_t number, struct slice value,
                       struct window *window)
{
    if (value.size > chunks->metadata->chunk_size)
        return eval_error_broken(chunks->eval, CORRUPT_TEXT);
    const uint64_t start = number * chunks->metadata->chunk_size;
    const uint64_t from = start > window->offset ? start : window->offset;
    const uint64_t to = smaller(start + value.size, window->end);
    if (from >= to) return true;

    const uint64_t at = from - window->offset;
    if (at > window->size) memset(window->room + window->size, 0, at - window->size);
    memcpy(window->room + at, value.data + (from - start), to - from);
    if (to - window->offset > window->size) window->size = to - window->offset;
    return true;
}

/* ---- chunks in blocks ------------------------------------------------------------------------- */

/* Iterates over the live chunks in blocks, from `number` up to `end`. Zero-initialize the rest. */
struct block_walk {
    uint64_t number, end; /* They are equal at the end. */
    struct slice value;   /* Of the chunk `number`. */
    const struct block *block;
    struct keyed_block_mask mask;
    uint32_t at;
};

static struct eval_blocks blocks_of(const struct eval_chunks *chunks)
{
    return (struct eval_blocks){.eval = chunks->eval,
                                .id = &chunks->metadata->id,
                                .space = chunks->space,
                                .section = ELEMENT_POSITION,
                                .is_applied = chunks->is_applied};
}

static bool has_blocks(const struct eval_chunks *chunks)
{
    const struct eval_blocks blocks = blocks_of(chunks);
    return eval_blocks_exist(&blocks);
}

/* Finds the first chunk from walk.number on. */
static bool next_in_blocks(const struct eval_chunks *chunks, struct block_walk *walk)
{
    while (walk->number < walk->end) {
        if (walk->at == walk->mask.count) {
            const struct eval_blocks blocks = blocks_of(chunks);
            const uint64_t name = __builtin_bswap64(walk->number);
            struct keyed_block_key key;
            charge(chunks->eval, 4);
            if (!eval_blocks_seek(&blocks, slice_of(&name, sizeof name), &key)) break;
            walk->block = eval_blocks_load(&blocks, &key, &walk->mask);
            if (walk->block == NULL) return false;
            walk->at = block_rank(walk->block, slice_of(&name, sizeof name));
        }

        const struct element chunk = block_entry(walk->block, walk->at);
        if (chunk.name.size != sizeof(uint64_t))
            return eval_error_broken(chunks->eval, CORRUPT_TEXT);
        walk->number = element_number(chunk.name.data);
        walk->value = chunk.value;
        if (walk->number >= walk->end) break;
        if (!block_mask_has(&walk->mask.removed, walk->at++)) return true;
        walk->number++;
    }
    walk->number = walk->end;
    return true;
}

static NOINLINE bool copy_blocks(const struct eval_chunks *chunks, struct window *window)
{
    const uint64_t chunk_size = chunks->metadata->chunk_size;
    struct block_walk walk = {.number = window->offset / chunk_size,
                              .end = (window->end + chunk_size - 1) / chunk_size};
    charge(chunks->eval, (int64_t)((window->end - window->offset) / WORK_VECTOR_BYTES_PER_UNIT));
    for (; next_in_blocks(chunks, &walk); walk.number++) {
        if (walk.number == walk.end) return true;
        if (!copy_chunk(chunks, walk.number, walk.value, window)) break;
    }
    return false;
}

/* ---- both forms ------------------------------------------------------------------------------- */

bool eval_chunks_seek(const struct eval_chunks *chunks, uint64_t *number, uint64_t end)
{
    struct item item;
    struct block_walk walk = {.number = *number, .end = seek_loose(chunks, *number, end, &item)};
    if (walk.number < walk.end && !has_blocks(chunks)) walk.number = walk.end;
    if (!next_in_blocks(chunks, &walk)) return false;
    *number = walk.number;
    return true;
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
    struct window window = {.offset = offset, .end = end, .room = room};
    uint64_t loose_count = 0;
    eval->reads_chunks = true;
    for (uint64_t number = offset / chunk_size;; number++, loose_count++) {
        struct slice value;
        number = seek_loose(chunks, number, end_number, &item);
        if (number == end_number) break;
        charge(eval, 1 + (int64_t)(chunk_size / WORK_VECTOR_BYTES_PER_UNIT));
        eval->waits = false;
        if (!eval_any_value(eval, &item, &value)) {
            if (!eval->waits || !eval_wants_more(eval)) return false;
            waits = true;
            continue;
        }
        if (!copy_chunk(chunks, number, value, &window)) return false;
    }

    eval->waits = false;
    if (loose_count < end_number - offset / chunk_size && has_blocks(chunks) &&
        !copy_blocks(chunks, &window))
        return false;
    *bytes = slice_of(room, window.size);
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
    if (end - offset < EVAL_CACHE_CHUNKS_MIN * chunk_size || has_blocks(chunks))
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

#include "node/pubsub/feeds/assembly.h"

#include "node/engine/shard.h"
#include "node/pubsub/feeds/chunk_view.h"
#include "node/pubsub/feeds/feed.h"
#include "node/runtime/context.h"
#include "node/types/bitmap.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/format/compress.h"
#include "storage/format/keyed_block.h"
#include "storage/format/string_chunk.h"
#include "storage/store_value.h"

#define NEAR_ENTRIES 16u /* Readers that are at most this far apart share a view. */
#define IDLE_MS 1000u    /* After this time, the last reader of a view has probably finished. */
#define PREFETCH_COUNT 256u
#define RUNS 2u

struct shared_view {
    struct chunk_view chunks;
    uint64_t epoch;  /* Of the store, as in struct fetches. */
    uint64_t reader; /* Who used it last. */
    uint64_t used_ms;
    bool is_borrowed;
};

/* ---- sharing views and memory ------------------------------------------------------------------------------- */

static void wake_waiters(struct core *core)
{
    core->more |= core->feeds->assemblies.has_waiter;
    core->feeds->assemblies.has_waiter = false;
}

static void free_view(struct shared_view **slot)
{
    CHECK(!(*slot)->is_borrowed);
    chunk_view_close(&(*slot)->chunks);
    mem_free(*slot);
    *slot = NULL;
}

void assembly_tick(struct core *core, bool is_all)
{
    struct assemblies *all = &core->feeds->assemblies;
    if (is_all) CHECK(all->reserved_size == 0);
    for (uint32_t i = 0; i < ASSEMBLY_VIEWS_MAX; i++) {
        struct shared_view *view = all->views[i];
        if (view == NULL || view->is_borrowed) continue;
        chunk_view_end_reads(&view->chunks);
        if (is_all || core->now_ms - view->used_ms >= ASSEMBLY_VIEW_MS) free_view(&all->views[i]);
    }
}

/* Ranks a slot of assemblies.views; the lowest is the best. Another reader would have to move its view back. */
static uint64_t rank_view(const struct core *core, const struct shared_view *view,
                          const struct assembly_request *request)
{
    enum { SUITABLE, EMPTY, IDLE, CONTENDED, OTHER_DATABASE, SHIFT = 60 };
    if (view == NULL) return (uint64_t)EMPTY << SHIFT;
    if (view->is_borrowed) return UINT64_MAX;
    const uint64_t at = view->chunks.revision;
    const uint64_t distance = at > request->revision ? at - request->revision
                                                     : request->revision - at;
    const bool is_same = view->chunks.space == space_of_elements(request->database);
    if (is_same && (view->reader == request->reader || revision_index(distance) < NEAR_ENTRIES))
        return ((uint64_t)SUITABLE << SHIFT) + distance;
    if (core->now_ms - view->used_ms >= IDLE_MS) return ((uint64_t)IDLE << SHIFT) + view->used_ms;
    return ((uint64_t)(is_same ? CONTENDED : OTHER_DATABASE) << SHIFT) + distance;
}

/* False if all views are borrowed. */
static bool borrow_view(struct core *core, struct assembly *assembly,
                        const struct assembly_request *request)
{
    struct assemblies *all = &core->feeds->assemblies;
    const struct shard *shard = core->shard;
    const uint16_t space = space_of_elements(request->database);
    struct shared_view **slot = NULL;
    uint64_t best = UINT64_MAX;
    for (uint32_t i = 0; i < ASSEMBLY_VIEWS_MAX; i++) {
        const uint64_t rank = rank_view(core, all->views[i], request);
        if (rank >= best) continue;
        best = rank;
        slot = &all->views[i];
    }
    all->has_waiter |= slot == NULL;
    if (slot == NULL) return false;

    if (*slot != NULL && ((*slot)->epoch != shard->fetches.epoch || (*slot)->chunks.space != space))
        free_view(slot);
    if (*slot == NULL) {
        *slot = mem_alloc(sizeof **slot);
        **slot = (struct shared_view){
            .chunks = {.store = shard->store, .places = &core->feeds->places, .space = space},
            .epoch = shard->fetches.epoch};
    }
    assembly->view = *slot;
    assembly->view->is_borrowed = true;
    assembly->view->reader = request->reader;
    chunk_view_seek(&assembly->view->chunks, assembly->revision, &assembly->metadata.id);
    return true;
}

static void end_reads(struct core *core, struct assembly *assembly)
{
    fetch_end(assembly->fetch);
    assembly->fetch = NULL;
    if (assembly->view == NULL) return;
    assembly->view->is_borrowed = false;
    assembly->view->used_ms = core->now_ms;
    assembly->view = NULL;
    wake_waiters(core);
}

/* Frees unused views, the least recently used first, until all fit in their memory. False if they still do not. */
static bool fit_views(struct core *core)
{
    struct assemblies *all = &core->feeds->assemblies;
    const uint64_t size_max = all->views_size_max != 0
                                  ? all->views_size_max
                                  : config_shard_buffer_limit(core->config, STORE_PASTS_SIZE);
    for (;;) {
        struct shared_view **oldest = NULL;
        uint64_t size = 0;
        for (uint32_t i = 0; i < ASSEMBLY_VIEWS_MAX; i++) {
            const struct shared_view *view = all->views[i];
            if (view == NULL) continue;
            size += keydir_used(view->chunks.map);
            if (!view->is_borrowed && (oldest == NULL || view->used_ms < (*oldest)->used_ms))
                oldest = &all->views[i];
        }
        if (size <= size_max || oldest == NULL) return size <= size_max;
        free_view(oldest);
    }
}

/* The limit is that for plain values which are being read. */
static bool reserve(struct core *core, struct assembly *assembly,
                    const struct assembly_request *request)
{
    struct assemblies *all = &core->feeds->assemblies;
    const uint64_t size = assembly->metadata.string_size;
    if (!request->holds_memory && all->reserved_size > 0 &&
        all->reserved_size + size > memory_fetch_limits(core->shard).total_max) {
        all->has_waiter = true;
        return false;
    }
    all->reserved_size += size;
    assembly->reserved_size = size;
    (void)buf_reserve_exact(&assembly->value, size); /* It is filled in slices. */
    return true;
}

/* ---- finding the chunks ------------------------------------------------------------------------------------- */

/* The subkeys of the string, in the keydir or in the view's map. */
struct run {
    bool is_old; /* They are those of the map. */
    struct keydir_cursor cursor;
    const struct keydir_entry *entry; /* The next one. */
    uint64_t number;                  /* Of that chunk; UINT64_MAX: the run has ended. */
};

/* A block has the number of its last chunk. */
static uint8_t section_of(const struct assembly *assembly)
{
    return assembly->is_in_blocks ? ELEMENT_POSITION_BLOCK : ELEMENT_POSITION;
}

static void set_entry(const struct assembly *assembly, struct run *run,
                      const struct keydir_entry *entry)
{
    const struct slice key = entry != NULL ? keydir_info(entry).key : (struct slice){0};
    const bool is_chunk = key.size == STRING_CHUNK_KEY_SIZE &&
                          key.data[ELEMENT_ID_SIZE] == section_of(assembly) &&
                          memcmp(key.data, assembly->metadata.id.bytes, ELEMENT_ID_SIZE) == 0;
    run->entry = entry;
    run->number = is_chunk ? element_number(key.data + ELEMENT_PREFIX_SIZE) : UINT64_MAX;
}

static void open_runs(const struct assembly *assembly, const struct keydir *current,
                      struct run *runs)
{
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    const struct slice key = string_chunk_key(bytes, &assembly->metadata.id, assembly->next);
    bytes[ELEMENT_ID_SIZE] = section_of(assembly);
    runs[0] = (struct run){0};
    runs[1] = (struct run){.is_old = true, .number = UINT64_MAX};
    set_entry(assembly, &runs[0], keydir_seek(current, key, &runs[0].cursor));
    if (assembly->view != NULL)
        set_entry(assembly, &runs[1],
                  keydir_seek(assembly->view->chunks.map, key, &runs[1].cursor));
}

/* Passes the next chunk number. @chunk has no entry if all versions are too new. False at the end of the string. */
static bool next_chunk(const struct assembly *assembly, struct run *runs, struct run *chunk)
{
    const struct metadata *metadata = &assembly->metadata;
    *chunk = (struct run){.number = UINT64_MAX};
    for (uint32_t i = 0; i < RUNS; i++) {
        if (runs[i].number < chunk->number) chunk->number = runs[i].number;
    }
    if (chunk->number > (metadata->string_size - 1) / metadata->chunk_size) return false;

    for (struct run *run = runs; run < runs + RUNS; run++) {
        if (run->number != chunk->number) continue;
        if (keydir_info(run->entry).revision <= assembly->revision) *chunk = *run;
        set_entry(assembly, run, keydir_next(&run->cursor));
    }
    return true;
}

static bool is_located(const struct assembly *assembly, const struct run *chunk)
{
    return !chunk->is_old || chunk_view_is_located(&assembly->view->chunks, chunk->entry);
}

/* ---- reading them ------------------------------------------------------------------------------------------- */

static enum err read_chunk(struct shard *shard, struct assembly *assembly,
                           const struct keydir_entry *entry, struct slice *bytes)
{
    if (fetch_has(&shard->fetches, assembly->fetch, entry, bytes)) return OK;
    enum err err = store_value_now(shard->store, entry, bytes);
    if (err == ERR_AGAIN) {
        fetch_keep_only(&assembly->fetch, entry);
        return fetch_value(&shard->fetches, &assembly->fetch, shard->store, entry, FETCH_BACKGROUND,
                           bytes);
    }
    if (err != OK || !keydir_info(entry).is_packed) return err;
    shard->unpacked.size = 0;
    err = compress_unpack(*bytes, &shard->unpacked);
    *bytes = buf_slice(&shard->unpacked);
    return err;
}

static void prefetch(struct shard *shard, struct assembly *assembly, struct run *runs,
                     int64_t *budget)
{
    struct run chunk;
    struct slice bytes;
    for (uint32_t i = 0; i < PREFETCH_COUNT && next_chunk(assembly, runs, &chunk); i++) {
        --*budget;
        if (chunk.entry == NULL || keydir_info(chunk.entry).is_inline ||
            !is_located(assembly, &chunk))
            continue;
        /* read_chunk() reports the result. */
        (void)fetch_value(&shard->fetches, &assembly->fetch, shard->store, chunk.entry,
                          FETCH_BACKGROUND, &bytes);
    }
}

/* Extends the value with zeros to at least @size bytes. False if the budget is used up first. */
static bool fill_zeros(struct buf *value, uint64_t size, int64_t *budget)
{
    if (*budget <= 0) return false;
    if (value->size >= size) return true;
    const uint64_t allowed = (uint64_t)*budget * KIB;
    const uint64_t more = size - value->size < allowed ? size - value->size : allowed;
    memset(buf_extend(value, more), 0, more);
    *budget -= (int64_t)(more / KIB);
    return value->size == size;
}

/* The value already extends to the start of the chunk @number. */
static enum err put_chunk(struct assembly *assembly, uint64_t number, struct slice bytes)
{
    const struct metadata *metadata = &assembly->metadata;
    const uint64_t offset = number * metadata->chunk_size;
    if (bytes.size > metadata->chunk_size || bytes.size > metadata->string_size - offset)
        return ERR_CORRUPT;
    if (offset + bytes.size > assembly->value.size)
        (void)buf_extend(&assembly->value, offset + bytes.size - assembly->value.size);
    if (bytes.size > 0) memcpy(assembly->value.data + offset, bytes.data, bytes.size);
    assembly->chunk_count++;
    assembly->bit_count += bitmap_count(bytes.data, 0, 8 * bytes.size);
    return OK;
}

static enum err put_block(struct assembly *assembly, struct slice subkey, struct slice bytes,
                          const struct keydir_entry *mask_entry)
{
    struct block block = {0};
    struct keyed_block_mask mask;
    if (!keyed_block_mask_decode(keydir_info(mask_entry).inline_value, &mask) ||
        !keyed_block_decode(&block, subkey, bytes))
        return ERR_CORRUPT;

    enum err err = OK;
    for (uint32_t at = 0; at < block.key.count && err == OK; at++) {
        const struct element chunk = block_entry(&block, at);
        if (block_mask_has(&mask.removed, at)) continue;
        err = chunk.name.size == sizeof(uint64_t)
                  ? put_chunk(assembly, element_number(chunk.name.data), chunk.value)
                  : ERR_CORRUPT;
    }
    block_close(&block);
    return err;
}

/* Copies a loose @chunk, or a block if there is a @mask. */
static enum err copy_chunk(struct shard *shard, struct assembly *assembly, const struct run *chunk,
                           const struct keydir_entry *mask, int64_t *budget)
{
    struct slice bytes;
    if (!fill_zeros(&assembly->value, chunk->number * assembly->metadata.chunk_size, budget))
        return ERR_MORE;
    const enum err err = read_chunk(shard, assembly, chunk->entry, &bytes);
    if (err != OK) return err;
    *budget -= (int64_t)(bytes.size / KIB);
    return mask != NULL ? put_block(assembly, keydir_entry_key(chunk->entry), bytes, mask)
                        : put_chunk(assembly, chunk->number, bytes);
}

/* Finds the mask of @block. It has no entry if all versions are too new. */
static struct run find_mask(const struct assembly *assembly, const struct keydir *current,
                            const struct keydir_entry *block)
{
    struct keyed_block_key copy;
    const struct slice key = keyed_block_key_copy(&copy, keydir_entry_key(block),
                                                  ELEMENT_POSITION_MASK);
    const struct keydir_entry *entry = assembly->view != NULL
                                           ? keydir_find(assembly->view->chunks.map, key)
                                           : NULL;
    if (entry != NULL && entry->revision <= assembly->revision)
        return (struct run){.is_old = true, .entry = entry};
    entry = keydir_find(current, key);
    return (struct run){.entry = entry != NULL && entry->revision <= assembly->revision ? entry
                                                                                        : NULL};
}

/* Continues at the first chunk that may have been missed. */
static void rewind_to_gap(struct assembly *assembly)
{
    if (assembly->chunk_count == assembly->next && !assembly->is_in_blocks) return;
    assembly->value.size = assembly->next = assembly->chunk_count = assembly->bit_count = 0;
    assembly->is_in_blocks = false;
}

/* Call when the runs have ended, or turn out to be insufficient. */
static enum err finish(struct assembly *assembly, int64_t *budget)
{
    const struct metadata *metadata = &assembly->metadata;
    if (assembly->chunk_count == metadata->count && assembly->bit_count == metadata->bit_count) {
        assembly->is_done = fill_zeros(&assembly->value, metadata->string_size, budget);
        return OK;
    }
    rewind_to_gap(assembly);
    assembly->needs_view = true;
    if (assembly->view == NULL) return OK;
    if (!assembly->view->chunks.is_flushed) return ERR_CORRUPT;
    return chunk_view_replay(&assembly->view->chunks) ? OK : ERR_NOT_FOUND;
}

/* OK: call again unless the assembly is done. */
static enum err copy_chunks(struct shard *shard, struct assembly *assembly, uint32_t database,
                            int64_t *budget)
{
    struct run runs[RUNS];
    struct run chunk;
    const struct keydir *current = store_keydir(shard->store, space_of_elements(database));
    open_runs(assembly, current, runs);
    while (next_chunk(assembly, runs, &chunk)) {
        struct run mask = {0};
        if (*budget <= 0) return ERR_MORE;
        if (assembly->is_in_blocks && chunk.entry != NULL) {
            mask = find_mask(assembly, current, chunk.entry);
            if (mask.entry == NULL) chunk.entry = NULL;
        }
        if (chunk.entry == NULL && assembly->view == NULL) return finish(assembly, budget);
        if (chunk.entry != NULL) {
            const struct run *sought = is_located(assembly, &mask) ? &chunk : &mask;
            if (!is_located(assembly, sought))
                return chunk_view_locate(&assembly->view->chunks, sought->entry, budget);
            const enum err err = copy_chunk(shard, assembly, &chunk, mask.entry, budget);
            if (err == ERR_AGAIN) prefetch(shard, assembly, runs, budget);
            if (err != OK) return err;
        }
        assembly->next = chunk.number + 1;
        --*budget;
    }
    if (assembly->is_in_blocks || assembly->chunk_count >= assembly->metadata.count)
        return finish(assembly, budget);
    assembly->is_in_blocks = true;
    assembly->next = 0;
    return OK;
}

/* OK: call again unless the assembly is done. */
static enum err step(struct core *core, struct assembly *assembly,
                     const struct assembly_request *request, int64_t *budget)
{
    struct shard *shard = core->shard;
    if (assembly->view != NULL && assembly->view->epoch != shard->fetches.epoch)
        end_reads(core, assembly);
    if (*budget <= 0) return ERR_MORE;
    if (fetch_waits(assembly->fetch)) return ERR_AGAIN;
    if (assembly->reserved_size == 0 && !reserve(core, assembly, request)) return ERR_AGAIN;
    if (assembly->needs_view) {
        if (assembly->view == NULL && !borrow_view(core, assembly, request)) return ERR_AGAIN;
        struct chunk_view *view = &assembly->view->chunks;
        const enum err err = chunk_view_step(view, budget);
        if (!fit_views(core) && !view->is_narrow) {
            chunk_view_narrow(view);
            return OK;
        }
        if (err != OK) return err;
    }
    return copy_chunks(shard, assembly, request->database, budget);
}

uint64_t assembly_row_limit(const struct core *core)
{
    return core->config->max_value_size;
}

enum err assembly_read(struct core *core, struct assembly *assembly,
                       const struct assembly_request *request, struct slice *value, int64_t *budget)
{
    const int64_t given = *budget;
    if (!assembly_has_begun(assembly)) {
        if (!string_chunk_metadata(*value, &assembly->metadata)) return ERR_CORRUPT;
        assembly->revision = request->revision;
        if (assembly->metadata.string_size > request->size_max) assembly->error = ERR_TOO_BIG;
    }

    enum err err = assembly->error;
    while (err == OK && !assembly->is_done) err = step(core, assembly, request, budget);
    core->feeds->assemblies.units += (uint64_t)(given - *budget);
    if (err == ERR_AGAIN || err == ERR_MORE) return *budget <= 0 ? ERR_MORE : ERR_AGAIN;

    end_reads(core, assembly);
    assembly->error = err;
    if (err == OK) *value = buf_slice(&assembly->value);
    return err;
}

void assembly_close(struct core *core, struct assembly *assembly)
{
    if (!assembly_has_begun(assembly)) return;
    end_reads(core, assembly);
    if (assembly->reserved_size > 0) wake_waiters(core);
    core->feeds->assemblies.reserved_size -= assembly->reserved_size;
    buf_close(&assembly->value);
    *assembly = (struct assembly){0};
}

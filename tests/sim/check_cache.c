#include "storage/format/keyed_block.h"
#include "tests/sim/check_cache_inner.h"

#include "node/engine/batch/places.h"
#include "node/engine/eval_cache.h"
#include "node/engine/view.h"
#include "node/pubsub/feeds/chains.h"
#include "node/types/blocks.h"
#include "node/types/collection_raw.h"
#include "node/types/hll.h"
#include "storage/disk_blocking.h"
#include "storage/format/compress.h"
#include "storage/format/reserved.h"
#include "storage/store_inner.h"

struct check_cache_hits check_cache_verified;

struct check_cache_hits check_cache_take_hits(void)
{
    const struct check_cache_hits taken = check_cache_verified;
    check_cache_verified = (struct check_cache_hits){0};
    return taken;
}

/* ---- uncached reads: they append to @out, and return false if the bytes are unavailable -------- */

static bool append_value(struct slice stored, bool is_packed, struct buf *out)
{
    if (is_packed) return compress_unpack(stored, out) == OK;
    buf_append(out, stored.data, stored.size);
    return true;
}

/* store_value() would overwrite buffers that the command borrows, and start the repair of what it cannot read. */
static bool read_entry(struct store *store, const struct keydir_entry *entry, struct buf *out)
{
    DISK_MAY_BLOCK(store->config.disk, DISK_BLOCKING_ORACLE);
    const struct keydir_info info = keydir_info(entry);
    if (info.is_inline) return append_value(info.inline_value, info.is_packed, out);

    const struct disk *disk = store->config.disk;
    const uint64_t size = keydir_size_on_disk(&info);
    struct slice put = log_memory(&store->log, info.place, size);
    struct buf room = {0};
    bool is_read = put.data != NULL;
    if (!is_read) {
        disk_file file = -1;
        uint64_t used = 0;
        put = slice_of(buf_extend(&room, size), size);
        is_read = store_file_handle(store, info.place.file, &file, &used) == OK &&
                  disk->read(disk->context, file, info.place.offset, room.data, size) == OK &&
                  effect_is_put(put, info.key, info.value_size, info.is_packed, true);
    }

    const struct slice stored = slice_of(put.data + EFFECT_HEADER_SIZE + info.key.size,
                                         info.value_size);
    is_read = is_read && append_value(stored, info.is_packed, out);
    buf_close(&room);
    return is_read;
}

static bool read_item(const struct shard *shard, const struct item *item, struct buf *out)
{
    CHECK(item->exists);
    if (item->has_value) return append_value(item->value, item->is_packed, out);
    return item->entry != NULL && read_entry(shard->store, item->entry, out);
}

static void pad(struct buf *out, uint64_t size)
{
    while (out->size < size) buf_u8(out, 0);
}

/* Appends the chunk @subkey at @offset, if it is live in a block. */
static bool read_packed_chunk(struct shard *shard, const struct eval_chunks *chunks,
                              struct slice subkey, uint64_t offset, struct buf *out)
{
    struct keyed_block_key key;
    const struct keydir_entry *entry = NULL;
    const struct order_range masks = order_range(shard, chunks->space, &chunks->metadata->id,
                                                 ELEMENT_POSITION_MASK, chunks->is_applied);
    const uint64_t rank = order_rank(&masks,
                                     keyed_block_key_copy(&key, subkey, ELEMENT_POSITION_MASK));
    if (rank == order_count(&masks)) return true;
    order_list(&masks, rank, 1, &entry);

    struct keyed_block_mask mask;
    struct block block = {0};
    struct buf stored = {0};
    uint32_t at = 0;
    CHECK(keyed_block_mask_decode(
        view_find(shard, chunks->space, keydir_entry_key(entry), chunks->is_applied).value, &mask));
    const struct slice block_key = keyed_block_key_copy(&key, keydir_entry_key(entry),
                                                        ELEMENT_POSITION_BLOCK);
    const struct item item = view_find(shard, chunks->space, block_key, chunks->is_applied);
    const bool is_read = read_item(shard, &item, &stored);
    if (is_read) CHECK(keyed_block_decode(&block, block_key, buf_slice(&stored)));
    if (is_read && block_find(&block, &mask.removed, keyed_block_name(subkey), &at)) {
        pad(out, offset);
        CHECK(append_value(block_entry(&block, at).value, false, out));
    }
    block_close(&block);
    buf_close(&stored);
    return is_read;
}

/* @out must be empty. It ends with the last stored chunk. */
static bool read_chunks(struct shard *shard, const struct eval_chunks *chunks, uint64_t first,
                        uint64_t count, struct buf *out)
{
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    for (uint64_t i = 0; i < count; i++) {
        const struct slice key = string_chunk_key(bytes, &chunks->metadata->id, first + i);
        const struct item item = view_find(shard, chunks->space, key, chunks->is_applied);
        if (!item.exists &&
            !read_packed_chunk(shard, chunks, key, i * chunks->metadata->chunk_size, out))
            return false;
        if (!item.exists) continue;
        pad(out, i * chunks->metadata->chunk_size);
        if (!read_item(shard, &item, out)) return false;
    }
    return true;
}

static bool read_string(const struct eval *eval, struct slice key, struct buf *out)
{
    struct metadata metadata;
    const struct eval_chunks chunks = {.metadata = &metadata,
                                       .space = space_of_elements(eval->database),
                                       .is_applied = eval->is_local || eval->is_applied};
    const struct item item = view_find(eval->shard, eval_space(eval, key), key, chunks.is_applied);
    if (!read_item(eval->shard, &item, out)) return false;
    if (item.type != KEY_CHUNKED_STRING) return true;

    CHECK(string_chunk_metadata(buf_slice(out), &metadata));
    out->size = 0;
    if (!read_chunks(eval->shard, &chunks, 0, metadata.string_size / metadata.chunk_size + 1, out))
        return false;
    pad(out, metadata.string_size);
    return true;
}

/* ---- comparisons: they return false if there was nothing to compare with ----------------------- */

static void check_not_aborted(const struct shard *shard)
{
    if (shard->jobs.running != NULL) CHECK(!job_is_aborted(shard->jobs.running));
}

static bool check_cached_value(const struct shard *shard, const struct keydir_entry *entry,
                               struct slice cached)
{
    struct buf stored = {0};
    const bool is_read = read_entry(shard->store, entry, &stored);
    if (is_read) CHECK(slice_equal(cached, buf_slice(&stored)));
    buf_close(&stored);
    return is_read;
}

static bool check_cached_stored(struct store *store, const struct keydir_entry *entry)
{
    const struct keydir_info info = keydir_info(entry);
    struct slice cached;
    value_cache_locate(&store->cache, &info.place, 1, &cached);
    if (cached.data == NULL) return false;
    if (check_cache_verified.stored % (1 + store->cache.items.count) == 0)
        value_cache_check(&store->cache);

    /* The simulator has no other thread that could reclaim the bytes. */
    struct buf value = {0};
    struct buf stored = {0};
    CHECK(append_value(cached, info.is_packed, &value));
    const bool is_read = read_entry(store, entry, &stored);
    if (is_read) CHECK(slice_equal(buf_slice(&value), buf_slice(&stored)));
    buf_close(&value);
    buf_close(&stored);
    return is_read;
}

static bool check_cached_run(const struct eval_chunks *chunks, uint64_t first, struct slice cached)
{
    struct buf stored = {0};
    const bool is_read = read_chunks(chunks->eval->shard, chunks, first, EVAL_CHUNKS_RUN_COUNT,
                                     &stored);
    while (stored.size > cached.size && stored.data[stored.size - 1] == 0) stored.size--;
    if (is_read) CHECK(slice_equal(cached, buf_slice(&stored)));
    buf_close(&stored);
    return is_read;
}

static bool check_cached_count(const struct eval *eval, struct slice key, int64_t cached)
{
    struct buf stored = {0};
    const bool is_read = read_string(eval, key, &stored);
    if (is_read) {
        struct hll hll = {0};
        int64_t count = 0;
        CHECK(hll_is_valid(stored.data, stored.size));
        if (!hll_stored_count(stored.data, &count)) {
            CHECK(hll_merge(&hll, buf_slice(&stored)));
            count = hll_count(&hll);
        }
        CHECK(cached == count);
    }
    buf_close(&stored);
    return is_read;
}

static bool check_cached_block(const struct collection *collection, const struct blocks_ref *ref)
{
    const struct shard *shard = collection->eval->shard;
    struct buf key = {0};
    struct buf stored = {0};
    check_not_aborted(shard);
    const struct item item = view_find(
        shard, collection_space(collection),
        block_key_encode(&key, &collection->metadata.id, ELEMENT_BLOCK, &ref->key),
        collection_is_applied_in(collection, ELEMENT_BLOCK));

    const bool is_read = read_item(shard, &item, &stored);
    if (is_read) CHECK(slice_equal(buf_slice(&ref->slot->block.bytes), buf_slice(&stored)));
    buf_close(&key);
    buf_close(&stored);
    return is_read;
}

/* Compares all known places of the entry @index, if a search for @ordinal uses any. */
static bool check_cached_places(const struct places *places, uint64_t index, struct slice payload,
                                uint32_t ordinal)
{
    for (uint32_t i = 0; i < PLACES_ENTRIES && ordinal >= PLACES_STEP; i++) {
        const struct places_entry *entry = &places->entries[i];
        struct effect_walk walk;
        struct effect effect;
        if (entry->index != index) continue;

        effect_walk_open(&walk, payload);
        for (uint32_t at = 0; at < entry->count; at++) {
            for (uint32_t step = 0; at > 0 && step < PLACES_STEP; step++)
                CHECK(effect_walk_next(&walk, &effect) == OK);
            CHECK(entry->at[at] == walk.position);
        }
        return entry->count > 1;
    }
    return false;
}

/* ---- the redirected functions ------------------------------------------------------------------ */

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp): the linker sets these names. */
REDIRECTED(eval_find);
struct item __wrap_eval_find(struct eval *eval, struct slice key)
{
    const struct item item = __real_eval_find(eval, key);
    if (item.exists) check_not_aborted(eval->shard);
    return item;
}

REDIRECTED(eval_peek);
struct item __wrap_eval_peek(struct eval *eval, struct slice key)
{
    const struct item item = __real_eval_peek(eval, key);
    if (item.exists) check_not_aborted(eval->shard);
    return item;
}

REDIRECTED(eval_cache_find_value);
bool __wrap_eval_cache_find_value(const struct eval *eval, const struct keydir_entry *entry,
                                  struct slice *value)
{
    /* The text of a script is never read from a snapshot, and its own lookup may abort the job. */
    if (!reserved_key(keydir_entry_key(entry))) check_not_aborted(eval->shard);
    const bool is_hit = __real_eval_cache_find_value(eval, entry, value);
    if (is_hit) check_cache_verified.values += check_cached_value(eval->shard, entry, *value);
    return is_hit;
}

/* The cached copy is compared even while the log's tail serves the value, since few runs outgrow the tail. */
REDIRECTED(store_value_now);
enum err __wrap_store_value_now(struct store *store, const struct keydir_entry *entry,
                                struct slice *stored)
{
    check_cache_verified.stored += check_cached_stored(store, entry);
    return __real_store_value_now(store, entry, stored);
}

REDIRECTED(fetch_has);
bool __wrap_fetch_has(const struct fetches *fetches, const struct fetch *fetch,
                      const struct keydir_entry *entry, struct slice *value)
{
    const struct shard *shard = LIST_ITEM(fetches, const struct shard, fetches);
    const bool is_hit = __real_fetch_has(fetches, fetch, entry, value);
    if (is_hit) check_cache_verified.fetches += check_cached_value(shard, entry, *value);
    return is_hit;
}

REDIRECTED(eval_cache_find_run);
struct eval_cache_run __wrap_eval_cache_find_run(const struct eval_chunks *chunks, uint64_t first)
{
    const struct eval_cache_run run = __real_eval_cache_find_run(chunks, first);
    if (run.bytes.data != NULL || run.is_admitted) check_not_aborted(chunks->eval->shard);
    if (run.bytes.data != NULL)
        check_cache_verified.runs += check_cached_run(chunks, first, run.bytes);
    return run;
}

REDIRECTED(eval_cache_find_count);
bool __wrap_eval_cache_find_count(const struct eval *eval, struct slice key, uint64_t revision,
                                  int64_t *count)
{
    const bool is_hit = __real_eval_cache_find_count(eval, key, revision, count);
    if (is_hit) check_cache_verified.counts += check_cached_count(eval, key, *count);
    return is_hit;
}

REDIRECTED(eval_cache_put_count);
void __wrap_eval_cache_put_count(const struct eval *eval, struct slice key, uint64_t revision,
                                 int64_t count)
{
    check_not_aborted(eval->shard);
    __real_eval_cache_put_count(eval, key, revision, count);
}

static uint64_t block_misses(const struct collection *collection)
{
    return collection->eval->core->stats.blocks_read;
}

/* @misses: block_misses() before @ref was looked up. */
static void note_block(const struct collection *collection, const struct blocks_ref *ref,
                       uint64_t misses)
{
    if (ref->key.count == 0 || ref->slot == NULL || ref->slot->filled != ref->filled) return;
    check_cache_verified.blocks += check_cached_block(collection, ref) &&
                                   block_misses(collection) == misses;
}

REDIRECTED(blocks_load);
const struct block *__wrap_blocks_load(const struct collection *collection, struct blocks_ref *ref)
{
    const uint64_t misses = block_misses(collection);
    const struct block *block = __real_blocks_load(collection, ref);
    note_block(collection, ref, misses);
    return block;
}

REDIRECTED(blocks_find);
bool __wrap_blocks_find(struct collection *collection, struct slice name, uint32_t *at)
{
    const uint64_t misses = block_misses(collection);
    const bool is_found = __real_blocks_find(collection, name, at);
    note_block(collection, &collection->blocks->named, misses);
    return is_found;
}

REDIRECTED(blocks_get);
bool __wrap_blocks_get(struct collection *collection, struct slice name, struct slice *value)
{
    const uint64_t misses = block_misses(collection);
    const bool is_found = __real_blocks_get(collection, name, value);
    note_block(collection, &collection->blocks->named, misses);
    return is_found;
}

REDIRECTED(blocks_get_cached);
bool __wrap_blocks_get_cached(const struct collection *list, struct slice name, struct slice *value)
{
    if (!__real_blocks_get_cached(list, name, value)) return false;
    const struct block_cache_slot *slot = block_cache_guess(&list->eval->shard->block_cache,
                                                            &list->metadata.id, name);
    CHECK(slot != NULL);
    note_block(list,
               &(struct blocks_ref){.key = slot->block.key, .slot = slot, .filled = slot->filled},
               block_misses(list));
    return true;
}

REDIRECTED(chains_find);
enum err __wrap_chains_find(struct chains *chains, struct slice payload, uint64_t revision,
                            struct buf *offsets, int64_t *budget)
{
    struct chains empty = {0};
    struct buf expected = {0};
    int64_t spare_budget = 0;
    for (uint32_t i = 0; i < CHAINS_ENTRIES; i++)
        check_cache_verified.chains += chains->entries[i].index == revision_index(revision);

    buf_append(&expected, offsets->data, offsets->size);
    const enum err err = __real_chains_find(chains, payload, revision, offsets, budget);
    CHECK(err == __real_chains_find(&empty, payload, revision, &expected, &spare_budget));
    CHECK(slice_equal(buf_slice(offsets), buf_slice(&expected)));
    chains_close(&empty);
    buf_close(&expected);
    return err;
}

REDIRECTED(places_seek);
enum err __wrap_places_seek(struct places *places, uint64_t index, struct slice payload,
                            uint32_t ordinal, struct effect_walk *walk, uint64_t *steps)
{
    const enum err err = __real_places_seek(places, index, payload, ordinal, walk, steps);
    check_cache_verified.places += check_cached_places(places, index, payload, ordinal);
    return err;
}

REDIRECTED(places_effect);
enum err __wrap_places_effect(struct places *places, uint64_t index, struct slice payload,
                              uint32_t ordinal, struct effect *effect, uint64_t *steps)
{
    const enum err err = __real_places_effect(places, index, payload, ordinal, effect, steps);
    check_cache_verified.places += check_cached_places(places, index, payload, ordinal);
    return err;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

/* store_preload.c - loads the values of another replica's hot keys into the cache. See store_cache.h. */
#include "storage/index/hashdir.h"
#include "storage/store_inner.h"

/* At most 20,480 reads or 80 MiB per second. On a slower disk, the I/O scheduler sets the pace. */
#define PERIOD_MS 50u
#define PERIOD_SIZE (4u * MIB)
#define READ_SIZE_MIN (4u * KIB)
#define STEP_IDS 64u
#define STEP_SIZE (256u * KIB)

STATIC_CHECK(HASHDIR_CURSOR_BITS == 48, "the hash in a key id is a scan cursor");

void store_preload_add(struct store *store, struct slice ids)
{
    struct store_preload *preload = &store->preload;
    CHECK(ids.size % sizeof(uint64_t) == 0);
    if (preload->next_offset > preload->ids.size / 2) {
        buf_shift(&preload->ids, preload->next_offset);
        preload->next_offset = 0;
    }

    /* The queue is on the heap, so it stays small in relation to the cache. */
    const uint64_t size = preload->ids.size - preload->next_offset;
    if (size + ids.size <= STORE_PRELOAD_QUEUE_MAX * sizeof(uint64_t) &&
        size < store->cache.size_max / 64)
        buf_append(&preload->ids, ids.data, ids.size);
    preload->is_active = true;
}

struct search {
    const struct store *store;
    uint64_t id;
    const struct keydir_entry *found;
};

static void match_id(void *context, const struct keydir_entry *entry)
{
    struct search *search = context;
    if (search->found == NULL && store_cache_key_id(search->store, (uint16_t)search->id,
                                                    keydir_entry_key(entry)) == search->id)
        search->found = entry;
}

static const struct keydir_entry *find_key(const struct store *store, uint64_t id)
{
    const uint16_t space = (uint16_t)id;
    struct search search = {.store = store, .id = id};
    if (space >= SPACE_COUNT || store->spaces.keydirs[space] == NULL) return NULL;
    /* The first step of a scan visits the whole bucket. */
    (void)keydir_scan(store->spaces.keydirs[space], id >> 16, 1, match_id, &search);
    return search.found;
}

/* Returns STORE_PRELOAD_DEPTH if all reads are running. */
static uint32_t idle_slot(const struct store_preload *preload)
{
    uint32_t slot = 0;
    while (slot < STORE_PRELOAD_DEPTH && preload->reads[slot].store != NULL) slot++;
    return slot;
}

static void finish(struct store *store, struct store_read *read)
{
    struct slice stored;
    if (store_read_value(read, &stored) == OK) {
        store_cache_put(store, read->place, buf_slice(&read->bytes));
    } else {
        store_note_damage(store, read->place.file, read->place.offset, read->op.size);
    }
    store_read_close(read);
}

static void load(struct store *store, const struct keydir_entry *entry, struct store_read *read)
{
    struct store_preload *preload = &store->preload;
    const struct keydir_info info = keydir_info(entry);
    const uint64_t size = keydir_size_on_disk(&info);
    if (info.is_inline || size > STORE_READ_NOW_MAX || size > store->cache.size_max / 4 ||
        value_cache_touch(&store->cache, value_cache_key_of(VALUE_CACHE_STORED, info.place)))
        return;

    preload->period_size += size > READ_SIZE_MIN ? size : READ_SIZE_MIN;
    const struct slice put = log_memory(&store->log, info.place, size);
    if (put.data != NULL) {
        if (effect_is_put(put, info.key, info.value_size, info.is_packed, false))
            store_cache_put(store, info.place, put);
        return;
    }

    /* What the page cache has need not wait for the scheduler. The store notes corruption by itself. */
    struct slice stored;
    const uint64_t miss_count = store->tail_misses;
    const enum err err = store_value_now(store, entry, &stored);
    if (err == OK) CHECK(stored.data == store->scratch.data + EFFECT_HEADER_SIZE + info.key.size);
    if (err == OK) store_cache_put(store, info.place, buf_slice(&store->scratch));
    if (err == ERR_AGAIN)
        store_read_begin(store, entry, (struct disk_flow){.id = preload, .is_background = true},
                         read);
    preload->read_count += store->tail_misses - miss_count;
}

NOINLINE void store_preload_turn(struct store *store, uint64_t now_ms)
{
    struct store_preload *preload = &store->preload;
    if (now_ms >= preload->period_end_ms) {
        preload->period_end_ms = now_ms + PERIOD_MS;
        preload->period_size = 0;
    }
    for (uint32_t slot = 0; slot < STORE_PRELOAD_DEPTH; slot++) {
        if (preload->reads[slot].is_done) finish(store, &preload->reads[slot]);
    }

    const uint64_t step_end = preload->period_size + STEP_SIZE;
    for (uint32_t i = 0; i < STEP_IDS && preload->next_offset < preload->ids.size; i++) {
        const uint32_t slot = idle_slot(preload);
        if (slot == STORE_PRELOAD_DEPTH || preload->period_size >= PERIOD_SIZE) return;
        if (preload->period_size >= step_end) return;
        const struct keydir_entry *entry = find_key(
            store, get_u64(preload->ids.data + preload->next_offset));
        preload->next_offset += sizeof(uint64_t);
        if (entry != NULL) load(store, entry, &preload->reads[slot]);
    }

    if (preload->next_offset < preload->ids.size) return;
    buf_close(&preload->ids);
    preload->next_offset = 0;
    preload->is_active = false;
    for (uint32_t slot = 0; slot < STORE_PRELOAD_DEPTH; slot++)
        preload->is_active |= preload->reads[slot].store != NULL;
}

NOINLINE uint64_t store_preload_deadline(const struct store *store)
{
    const struct store_preload *preload = &store->preload;
    for (uint32_t slot = 0; slot < STORE_PRELOAD_DEPTH; slot++) {
        if (preload->reads[slot].is_done) return 0;
    }
    if (preload->ids.size == 0 || idle_slot(preload) == STORE_PRELOAD_DEPTH) return UINT64_MAX;
    return preload->period_size >= PERIOD_SIZE ? preload->period_end_ms : 0;
}

void store_preload_close(struct store *store)
{
    for (uint32_t slot = 0; slot < STORE_PRELOAD_DEPTH; slot++)
        store_read_close(&store->preload.reads[slot]);
    buf_close(&store->preload.ids);
}

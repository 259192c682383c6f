/* Startup in several passes, when a replay takes more memory than the index (storage/store_memory.h). */
#include "tests/storage/store_model.h"

#include "storage/store_inner.h"
#include "storage/store_memory.h"

#define ENTRY_KEYS 500u

static struct model model;

static void run(uint32_t turns)
{
    for (uint32_t i = 0; i < turns; i++) {
        store_turn(model.store, model.now_ms += 10);
        sim_disk_settle(&model.disk);
    }
}

/* Applies @kind to the keys of the entries from @first to before @end. */
static void apply(uint8_t kind, uint32_t first, uint32_t end)
{
    for (uint32_t entry = first; entry < end; entry++) {
        struct buf payload = {0};
        const uint32_t count = kind == EFFECT_FLUSH ? 1 : ENTRY_KEYS;
        buf_u64(&payload, count);
        for (uint32_t i = 0; i < count; i++) {
            const uint64_t key[8] = {1, entry, i};
            const uint64_t size = kind == EFFECT_FLUSH ? 0 : sizeof key;
            effect_encode(&(struct effect){.kind = kind, .key = slice_of(key, size)}, &payload);
        }
        model_add(&model, RECORD_COMMAND, buf_slice(&payload));
        store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
        buf_close(&payload);
        EXPECT_EQ(store_flush_wait(model.store), OK);
        EXPECT_EQ(store_apply(model.store, model.last_index), OK);
        run(4);
    }
}

TEST(store_passes, deleted_keys_need_no_memory_at_startup)
{
    model_init(&model, 1);
    model.config.compaction_rate = 0;
    model_bootstrap(&model);
    apply(EFFECT_PUT, 200, 202);
    apply(EFFECT_FLUSH, 0, 1);
    apply(EFFECT_PUT, 0, 80);
    apply(EFFECT_DELETE, 10, 80);
    EXPECT_TRUE(store_seal_early(model.store));
    run(300);
    EXPECT_EQ(store_base(model.store).index, model.last_index);
    const uint64_t hash = spaces_hash(store_spaces(model.store));
    const uint64_t live_size = file_catalog_live(&model.store->catalog);
    store_close(model.store);
    for (uint32_t cpu_count = 1; cpu_count <= 3; cpu_count += 2) {
        struct store_startup startup = {.size_max = 3 * MIB};
        model.disk.disk.cpu_count = cpu_count;
        model.config.startup = &startup;
        model_open(&model);
        EXPECT_EQ(keydir_count(store_keys(model.store)), 10 * ENTRY_KEYS);
        EXPECT_EQ(spaces_hash(store_spaces(model.store)), hash);
        EXPECT_EQ(file_catalog_live(&model.store->catalog), live_size);
        store_check(model.store);
        store_close(model.store);
    }
    /* Another store has taken the memory. */
    _Atomic uint64_t sizes[2] = {0, 5 * MIB / 4};
    struct store_startup shared = {.sizes = sizes, .size_count = 2, .node_size_max = 3 * MIB / 2};
    model.config.startup = &shared;
    EXPECT_EQ(model_try_open(&model), ERR_TOO_BIG);
    model_close(&model);
}

static bool is_in_even_entry(const void *context, uint16_t space, struct slice key)
{
    (void)context;
    (void)space;
    return get_u64(key.data + 8) % 2 == 0;
}

static bool is_in_odd_entry(const void *context, uint16_t space, struct slice key)
{
    return !is_in_even_entry(context, space, key);
}

TEST(store_passes, a_subset_indexes_only_its_keys_and_loses_no_others)
{
    model_init(&model, 2);
    model.config.compaction_rate = 0;
    model_bootstrap(&model);
    apply(EFFECT_PUT, 0, 20);
    EXPECT_TRUE(store_seal_early(model.store));
    run(300);
    store_close(model.store);

    model.config.subset = &(const struct store_subset){.includes = is_in_even_entry};
    model.config.compaction_rate = 1000 * MIB;
    model.config.retention_size = 0;
    model_open(&model);
    EXPECT_EQ(keydir_count(store_keys(model.store)), 10 * ENTRY_KEYS);
    apply(EFFECT_PUT, 20, 24);
    apply(EFFECT_DELETE, 0, 2);
    EXPECT_EQ(keydir_count(store_keys(model.store)), 11 * ENTRY_KEYS);
    store_compact(model.store);
    run(1000);
    store_close(model.store);

    model.config.subset = &(const struct store_subset){.includes = is_in_odd_entry};
    model.config.startup = &(struct store_startup){.size_max = 100 * KIB};
    EXPECT_EQ(model_try_open(&model), ERR_TOO_BIG);
    model.config.startup = NULL;
    model_open(&model);
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    EXPECT_EQ(keydir_count(store_keys(model.store)), 11 * ENTRY_KEYS);
    model_close(&model);
}

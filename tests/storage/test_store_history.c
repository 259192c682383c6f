/* Tests of storage/store_history.c and replaced.c: what the retained log has replaced stays readable, within limits. */
#include "storage/store_inner.h"

#include "storage/store_memory.h"
#include "tests/storage/store_model.h"

#define SEGMENT_SIZE (32u * KIB)
#define RETENTION_SIZE (128u * KIB)

/* What the only effect of an entry replaced. */
struct previous {
    uint32_t key;
    uint64_t revision; /* 0: nothing. */
    uint64_t expiry_ms, hash;
};

static struct model model;
static struct previous previous[MODEL_ENTRIES_MAX + 1];

static uint32_t below(uint32_t end)
{
    return (uint32_t)prng_below(&model.prng, end);
}

static void start(uint64_t seed)
{
    memset(previous, 0, sizeof previous);
    model_init(&model, seed);
    model.disk.disk.cpu_count = 1 + (uint32_t)(seed % 3);
    model.config.segment_size = SEGMENT_SIZE;
    model.config.retention_size = RETENTION_SIZE;
    model.config.compaction_rate = 1u << 30;
    model_bootstrap(&model);
    model_settle(&model);
}

static void stop(void)
{
    store_close(model.store);
    model_close(&model);
}

static void append(struct buf *payload)
{
    model_add(&model, RECORD_COMMAND, buf_slice(payload));
    buf_close(payload);
    store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
    model_settle(&model);
}

static void encode(uint8_t kind, uint32_t number, uint32_t size, struct buf *payload)
{
    static uint8_t bytes[20 * KIB];
    char name[400];
    struct effect effect = {.kind = kind};
    model_key_name(number, name);
    put_u64(bytes, prng_next(&model.prng));
    if (kind != EFFECT_FLUSH) effect.key = slice_text(name);
    if (kind == EFFECT_PUT) effect.value = slice_of(bytes, size);
    if (kind == EFFECT_EXPIRE_AT) effect.expiry_ms = below(3) * model.last_index;
    some_place(&effect, number, 0);
    effect_encode(&effect, payload);
}

/* Returns the index of the entry. */
static uint64_t change(uint8_t kind, uint32_t number, uint32_t size)
{
    const struct model_key *key = &model.keys[number];
    struct buf payload = {0};
    if (key->exists && kind != EFFECT_FLUSH) {
        previous[model.last_index + 1] = (struct previous){
            number, key->revision, key->expiry_ms, hash64(key->value.data, key->value.size)};
    }
    buf_u64(&payload, 1);
    encode(kind, number, size, &payload);
    append(&payload);
    return model.last_index;
}

/* Overwrites key 0 until the entry @index has left the retained log. */
static void age(uint64_t index)
{
    while (store_first_index(model.store) <= index) {
        change(EFFECT_PUT, 0, 3000);
        model_idle(&model);
    }
}

static void compact(void)
{
    store_compact(model.store);
    model_idle(&model);
}

static void restart(void)
{
    model_crash(&model, true);
    model_settle(&model);
}

static enum err finish(struct store_past *past)
{
    enum err err = ERR_AGAIN;
    for (uint32_t i = 0; i < 10000 && err == ERR_AGAIN; i++) {
        int64_t budget = 1000;
        err = store_past_step(past, &budget);
        sim_disk_settle(&model.disk);
    }
    return err;
}

/* False if the value that entry @index replaced is gone. A value that is found must be the right one. */
static bool has_previous(uint64_t index)
{
    const struct previous *wanted = &previous[index];
    char name[400];
    model_key_name(wanted->key, name);
    struct store_past *past = store_past_open_previous(
        model.store, some_space(wanted->key), revision_of(index, 0), wanted->revision,
        slice_text(name), slice_of(name, strlen(name) + 1));
    const enum err err = finish(past);

    if (err != ERR_NOT_FOUND) {
        const struct keydir_entry *entry = keydir_find(past->keys.undo, slice_text(name));
        struct slice value;
        EXPECT_EQ(err, OK);
        EXPECT_EQ(keydir_entry_expiry(entry), wanted->expiry_ms);
        EXPECT_EQ(store_value(model.store, entry, &value), OK);
        EXPECT_EQ(hash64(value.data, value.size), wanted->hash);
    }
    store_past_close(past);
    return err == OK;
}

/* Returns how many of the values were in tables. */
static uint32_t expect_whole_reach(void)
{
    uint32_t count = 0;
    EXPECT_LT(store_compacted_index(model.store), store_first_index(model.store));
    for (uint64_t index = store_first_index(model.store); index <= model.last_index; index++) {
        if (previous[index].revision == 0) continue;
        EXPECT_TRUE(has_previous(index));
        count += file_catalog_of_index(&model.store->catalog,
                                       revision_index(previous[index].revision))
                     ->file.is_table;
    }
    return count;
}

static void change_randomly(void)
{
    const uint32_t number = below(1 + below(MODEL_KEYS));
    const uint32_t dice = model.keys[number].exists ? below(100) : 99;
    change(dice == 0   ? EFFECT_FLUSH
           : dice < 15 ? EFFECT_DELETE
           : dice < 55 ? EFFECT_EXPIRE_AT
                       : EFFECT_PUT,
           number, 8 + below(1 + below(3000)));
}

TEST(store_history, replaced_values_survive_compactions_flushes_and_crashes)
{
    uint32_t count = 0;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        start(seed);
        for (uint32_t i = 0; i < 600; i++) {
            change_randomly();
            /* Entries are applied at every stage of a compaction. */
            for (uint32_t left = below(20); left > 0; left--) {
                store_turn(model.store, model.now_ms += 20);
                (void)sim_disk_step(&model.disk);
                store_check(model.store);
            }
            if (below(40) == 0) store_compact(model.store);
            if (below(100) == 0) restart();
            if (below(15) == 0) count += expect_whole_reach();
        }
        stop();
    }
    EXPECT_LT(500, count);
}

/* Writes @count large values, lets them leave the retained log, and deletes them. Returns the first delete's index. */
static uint64_t delete_old_values(uint32_t count)
{
    for (uint32_t i = 1; i <= count; i++) change(EFFECT_PUT, i, 20 * KIB);
    age(model.last_index + 20);
    for (uint32_t i = 1; i <= count; i++) change(EFFECT_DELETE, i, 0);
    return model.last_index + 1 - count;
}

TEST(store_history, a_value_is_reclaimed_once_its_delete_leaves_the_log)
{
    start(1);
    const uint64_t index = delete_old_values(10);
    compact();
    restart();
    compact();
    EXPECT_TRUE(has_previous(index));
    assert_in_range(store_compaction(model.store).history, 200 * KIB, 210 * KIB);

    age(model.last_index);
    EXPECT_FALSE(has_previous(index));
    EXPECT_LT(store_compaction(model.store).history, 10 * KIB);
    stop();
}

TEST(store_history, beyond_the_limit_the_oldest_changes_lose_their_values)
{
    start(2);
    const uint64_t index = delete_old_values(24);
    compact();
    for (uint32_t round = 0; round < 2; round++) {
        EXPECT_LE(store_first_index(model.store), index);
        EXPECT_LE(store_compaction(model.store).history, 2 * (RETENTION_SIZE + SEGMENT_SIZE));
        EXPECT_FALSE(has_previous(index));
        assert_in_range(store_compacted_index(model.store), index, model.last_index - 8);
        for (uint64_t at = store_compacted_index(model.store) + 1; at <= model.last_index; at++)
            EXPECT_TRUE(has_previous(at));
        restart();
    }
    stop();
}

TEST(store_history, f11_replaced_values_give_way_to_disk_space_memory_and_snapshots)
{
    for (uint32_t cause = 0; cause < 3; cause++) {
        start(3);
        const uint64_t index = delete_old_values(10);
        model_idle(&model);
        EXPECT_TRUE(has_previous(index));

        if (cause == 0) model.disk.capacity = sim_disk_used(&model.disk) + 3 * SEGMENT_SIZE;
        if (cause == 1) store_limit_buffers(model.store, SEGMENT_SIZE, 100);
        if (cause == 2) EXPECT_FALSE(store_yield(model.store, 0));
        change(EFFECT_PUT, 0, 8);
        model_idle(&model);
        EXPECT_FALSE(has_previous(index));
        EXPECT_LE(index, store_compacted_index(model.store));
        EXPECT_LE(model.store->catalog.replaced_memory, 100);
        restart();
        stop();
    }
}

/* Flips a bit in each stored copy of @bytes, and returns their number. */
static uint32_t corrupt(struct slice bytes)
{
    struct buf names = {0};
    uint32_t count = 0;
    sim_disk_names(&model.disk, &names);
    for (uint64_t at = 0; at < names.size; at += strlen((const char *)names.data + at) + 1) {
        const char *name = (const char *)names.data + at;
        const struct slice file = sim_disk_file(&model.disk, name);
        const uint8_t *found = file.size > 0 ? memmem(file.data, file.size, bytes.data, bytes.size)
                                             : NULL;
        if (found == NULL) continue;
        sim_disk_flip(&model.disk, name, 8 * (uint64_t)(found - file.data));
        count++;
    }
    buf_close(&names);
    return count;
}

TEST(store_history, f10_a_corrupt_replaced_value_shortens_the_reach_and_loses_no_key)
{
    uint8_t marker[8];
    start(4);
    for (uint32_t i = 1; i <= 3; i++) change(EFFECT_PUT, i, 5 * KIB);
    memcpy(marker, model.keys[2].value.data, sizeof marker);
    change(EFFECT_DELETE, 3, 0);
    for (uint32_t i = 0; i < 80; i++) change(EFFECT_PUT, 4 + i % 30, 3000);
    const uint64_t index = change(EFFECT_PUT, 2, 100);
    EXPECT_TRUE(has_previous(index));

    EXPECT_EQ(corrupt(slice_of(marker, sizeof marker)), 1);
    compact();
    for (uint32_t round = 0; round < 2; round++) {
        EXPECT_EQ(model.store->damage.count, 0);
        EXPECT_LE(index, store_compacted_index(model.store));
        EXPECT_FALSE(has_previous(index));
        model_compare(&model);
        restart();
    }
    stop();
}

TEST(store_history, deletes_of_a_key_that_keeps_coming_back_do_not_pile_up)
{
    start(4);
    /* This file is never worth compacting, so it keeps an outdated put of key 0. */
    struct buf payload = {0};
    buf_u64(&payload, 5);
    for (uint32_t i = 0; i < 5; i++) encode(EFFECT_PUT, i, i > 0 ? 20 * KIB : 8, &payload);
    append(&payload);

    for (uint32_t round = 0; round < 400; round++) {
        buf_u64(&payload, 160);
        for (uint32_t i = 0; i < 160; i++)
            encode(i % 2 ? EFFECT_PUT : EFFECT_DELETE, 0, 8, &payload);
        append(&payload);
        model_idle(&model);
    }
    EXPECT_LT(manifest_files_size(&model.store->manifest), 400 * KIB);
    restart();
    stop();
}

/* Without the delete, a rewind to the horizon would find the first put. */
TEST(store_history, a_delete_stays_until_the_horizon_passes_the_next_put)
{
    start(5);
    struct buf payload = {0};
    buf_u64(&payload, 5);
    for (uint32_t i = 1; i <= 5; i++) encode(EFFECT_PUT, i, i > 1 ? 20 * KIB : 8, &payload);
    append(&payload);
    age(model.last_index);

    const uint64_t index = change(EFFECT_DELETE, 1, 0);
    age(index);
    change(EFFECT_PUT, 1, 8);
    age(store_first_index(model.store));
    compact();

    const struct file_info *file = file_catalog_of_index(&model.store->catalog, index);
    EXPECT_TRUE(file != NULL && file->file.is_table && file->deletes > 0);
    stop();
}

/* ---- files without a usable hint ------------------------------------------------------------------ */

enum hint_fault { HINT_UNWRITTEN, HINT_DELETED, HINT_CORRUPT, HINT_FAULTS };

static void spoil_hints(enum hint_fault fault)
{
    for (uint32_t i = 0; i < model.store->catalog.order_count; i++) {
        struct file_info *file = model.store->catalog.order[i];
        char name[HINT_NAME_SIZE];
        if (file->state != FILE_SEALED) continue;
        hint_name(name, model.config.folder, file->file.number);
        if (fault == HINT_CORRUPT) {
            sim_disk_flip(&model.disk, name, 8 * file->hint_size - 1);
        } else {
            EXPECT_TRUE(sim_disk_drop(&model.disk, name));
        }
        /* A segment that is sealed on a full disk is in this state. */
        if (fault == HINT_UNWRITTEN) file->hint_size = 0;
    }
}

TEST(store_history, replaced_values_are_found_without_hints)
{
    for (enum hint_fault fault = 0; fault < HINT_FAULTS; fault++) {
        start(6);
        for (uint32_t i = 0; i < 300; i++) {
            change_randomly();
            model_idle(&model);
        }
        spoil_hints(fault);
        EXPECT_LT(0, expect_whole_reach());
        EXPECT_LT(0, model.store->scrub.doubtful);
        stop();
    }
}

TEST(store_history, a_corrupt_file_without_a_hint_is_an_error_and_not_a_released_value)
{
    start(7);
    const uint64_t index = change(EFFECT_PUT, 1, 20 * KIB);
    age(index);
    spoil_hints(HINT_UNWRITTEN);
    EXPECT_EQ(corrupt(slice_of(model.keys[1].value.data, 8)), 1);

    char name[400];
    model_key_name(1, name);
    struct store_past *past = store_past_open_previous(
        model.store, some_space(1), revision_of(change(EFFECT_DELETE, 1, 0), 0),
        revision_of(index, 0), slice_text(name), slice_of(name, strlen(name) + 1));
    EXPECT_EQ(finish(past), ERR_CORRUPT);
    store_past_close(past);
    stop();
}

static void list_effect(void *context, const struct hint_entry *entry, struct place place)
{
    buf_u64(context, entry->revision);
    buf_u32(context, place.file);
    buf_u32(context, place.offset);
}

/* Lists the effects of the entries up to @index. With @ages, they leave the log after the scan has begun. */
static struct buf list_effects(uint64_t index, bool ages)
{
    struct buf list = {0};
    struct store_scan scan = {.visit = list_effect, .context = &list};
    const uint64_t pin = store_pin(model.store);
    store_scan_begin(model.store, &scan, 0, index);
    if (ages) age(index);
    for (uint32_t i = 0; i < 10000 && store_scan_has_more(&scan); i++) {
        int64_t budget = 10;
        const enum err err = store_scan_file(model.store, &scan, &budget);
        if (err != ERR_AGAIN) EXPECT_EQ(err, OK);
        sim_disk_settle(&model.disk);
    }
    EXPECT_FALSE(store_scan_has_more(&scan) || scan.has_missed_file);
    store_scan_end(&scan);
    store_unpin(model.store, pin);
    return list;
}

TEST(store_history, a_scan_outlasts_the_retained_log)
{
    start(8);
    const uint64_t index = change(EFFECT_PUT, 1, 100);
    struct buf list = list_effects(index, true);
    EXPECT_LT(0, list.size);
    EXPECT_EQ(get_u64(list.data), revision_of(index, 0));
    buf_close(&list);
    stop();
}

TEST(store_history, a_scan_of_data_files_omits_truncated_entries)
{
    start(9);
    model.config.segment_size = 512 * KIB; /* Several reads per file. */
    model.config.retention_size = UINT64_MAX;
    restart();
    for (uint32_t round = 0; round < 200; round++) {
        for (uint32_t i = 0; i < 6; i++) {
            model_append(&model);
            EXPECT_EQ(store_flush_wait(model.store), OK);
        }
        model_cut(&model, model.last_index - below(5));
        model_settle(&model);
        model_idle(&model);
    }

    struct buf expected = list_effects(model.last_index, false);
    spoil_hints(HINT_DELETED);
    struct buf found = list_effects(model.last_index, false);
    EXPECT_TRUE(slice_equal(buf_slice(&found), buf_slice(&expected)));
    buf_close(&expected);
    buf_close(&found);
    stop();
}

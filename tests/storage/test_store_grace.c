/* Tests of storage/store_grace.c. See also tests/sim/scenario_flush.c and tests/client/test_rewind.c. */
#include "tests/storage/store_model.h"

#include "storage/store_inner.h"
#include "storage/store_memory.h"
#include "storage/store_space.h"

#define GRACE_MS 3600000u

static struct model model;

static void run(uint32_t turns)
{
    for (uint32_t i = 0; i < turns; i++) {
        store_turn(model.store, model.now_ms += 10);
        sim_disk_settle(&model.disk);
    }
}

/* Closes @payload. */
static void apply_payload(struct buf *payload)
{
    model_add(&model, RECORD_COMMAND, buf_slice(payload));
    store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
    buf_close(payload);
    EXPECT_EQ(store_flush_wait(model.store), OK);
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    run(4);
}

/* Applies one entry with @count puts, or with a flush. The keys are new only in space 0. */
static void apply_in(uint16_t space, uint8_t kind, uint32_t count)
{
    struct buf payload = {0};
    buf_u64(&payload, count);
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t key[8] = {space == 0 ? model.last_index : 0, i};
        const uint64_t size = kind == EFFECT_PUT ? sizeof key : 0;
        effect_encode(&(struct effect){.kind = kind, .space = space, .key = slice_of(key, size)},
                      &payload);
    }
    apply_payload(&payload);
}

static void apply(uint8_t kind, uint32_t count)
{
    apply_in(0, kind, count);
}

static void fill(uint32_t entries)
{
    model_init(&model, 1);
    model.config.retention_size = 0;
    model.config.compaction_rate = 1u << 30;
    model_bootstrap(&model);
    store_set_flush_grace(model.store, GRACE_MS);
    for (uint32_t i = 0; i < entries; i++) apply(EFFECT_PUT, 500);
}

TEST(store_grace, flushed_keys_need_no_memory_at_startup)
{
    struct store_startup startup = {.size_max = 4 * MIB};
    fill(160);
    store_close(model.store);
    model.config.startup = &startup;
    EXPECT_EQ(model_try_open(&model), ERR_TOO_BIG);
    model.config.startup = NULL;
    model_open(&model);
    store_set_flush_grace(model.store, GRACE_MS);
    apply(EFFECT_FLUSH, 1);
    apply(EFFECT_PUT, 3);
    run(300);
    store_close(model.store);
    model.config.startup = &startup;
    model_open(&model);
    store_set_flush_grace(model.store, GRACE_MS);
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    EXPECT_EQ(keydir_count(store_keys(model.store)), 3);
    run(300);
    EXPECT_LT(7 * MIB, store_compaction(model.store).flush_held);
    store_close(model.store);
    model_close(&model);
}

TEST(store_grace, files_are_released_by_time_option_request_and_a_full_disk)
{
    for (uint32_t cause = 0; cause < 4; cause++) {
        fill(20);
        apply(EFFECT_FLUSH, 1);
        run(300);
        const uint64_t used = sim_disk_used(&model.disk);
        EXPECT_EQ(store_compaction(model.store).jobs, 0);
        if (cause == 0) model.now_ms += GRACE_MS;
        if (cause == 1) store_set_flush_grace(model.store, 0);
        if (cause == 2) store_compact(model.store);
        if (cause == 3) model.disk.capacity = used + 16 * KIB;
        run(1000);
        EXPECT_LT(sim_disk_used(&model.disk), used / 4);
        store_close(model.store);
        model_close(&model);
    }
}

TEST(store_grace, a_small_flush_holds_little_garbage_and_does_not_cost_a_large_one_its_files)
{
    fill(10);
    apply(EFFECT_FLUSH, 1);
    run(300);
    const uint64_t held = store_compaction(model.store).flush_held;
    const uint64_t index = model.last_index;
    EXPECT_LT(400 * KIB, held);
    for (uint32_t i = 0; i < 300; i++) {
        apply_in(space_of_keys(1), EFFECT_PUT, 500);
        apply_in(space_of_keys(2), EFFECT_PUT, 1);
        apply_in(space_of_keys(2), EFFECT_FLUSH, 1);
        /* The limit on routine flushes does not apply. */
        memset(model.store->compact.grace.counts, 0, sizeof model.store->compact.grace.counts);
    }
    run(300);
    /* About 6 MiB of garbage, and its padding. */
    assert_in_range(store_compaction(model.store).flush_held, held, 11 * MIB);
    EXPECT_EQ(model.store->compact.grace.main.index, index);
    EXPECT_LT(0, store_compaction(model.store).jobs);
    store_close(model.store);
    model_close(&model);
}

/* Packing leaves this much garbage. The flush of another, tiny database does not hold it. */
TEST(store_grace, garbage_from_before_a_flush_counts_only_beyond_a_large_multiple)
{
    for (uint32_t is_tiny = 0; is_tiny < 2; is_tiny++) {
        fill(0);
        model.store->config.compaction_rate = 0;
        for (uint32_t i = 0; i < 60; i++) apply_in(space_of_keys(1), EFFECT_PUT, 4000);
        if (is_tiny) apply_in(space_of_keys(2), EFFECT_PUT, 1);
        apply_in(space_of_keys(1 + is_tiny), EFFECT_FLUSH, 1);
        model.store->config.compaction_rate = 1u << 30;
        run(10);
        EXPECT_EQ(store_compaction(model.store).flush_held > 16 * MIB, !is_tiny);
        EXPECT_EQ(model.store->compact.grace.index == 0, is_tiny);
        store_close(model.store);
        model_close(&model);
    }
}

TEST(store_grace, held_files_do_not_raise_the_garbage_that_newer_files_may_have)
{
    fill(160);
    apply(EFFECT_FLUSH, 1);
    run(300);
    const uint64_t used = sim_disk_used(&model.disk);
    /* This is less than half the size of the held files. A file without a live key would go at any time. */
    for (uint32_t i = 0; i < 60; i++) {
        apply_in(space_of_keys(1), EFFECT_PUT, 500);
        apply(EFFECT_PUT, 1);
    }
    run(300);
    EXPECT_LT(7 * MIB, store_compaction(model.store).flush_held);
    EXPECT_LT(sim_disk_used(&model.disk), used + MIB);
    store_close(model.store);
    model_close(&model);
}

static void restart(uint32_t cpu_count)
{
    store_close(model.store);
    model.disk.disk.cpu_count = cpu_count;
    model_open(&model);
    store_set_flush_grace(model.store, GRACE_MS);
    EXPECT_EQ(store_apply(model.store, model.last_index), OK);
    run(10);
}

TEST(store_grace, a_restart_does_not_change_how_much_garbage_may_be_held)
{
    fill(20);
    for (uint32_t i = 0; i < 3; i++) apply_in(space_of_keys(1), EFFECT_PUT, 4000 + i);
    apply_in(space_of_keys(1), EFFECT_FLUSH, 1);
    run(300);
    const uint64_t size = model.store->compact.grace.sizes.flushed;
    const uint64_t backlog = model.store->compact.grace.sizes.backlog;
    EXPECT_LT(300 * KIB, size);
    EXPECT_LT(size / 2, backlog);

    for (uint32_t cpu_count = 1; cpu_count <= 4; cpu_count++) {
        restart(cpu_count);
        EXPECT_EQ(model.store->compact.grace.sizes.flushed, size);
        assert_in_range(model.store->compact.grace.sizes.backlog, backlog * 9 / 10,
                        backlog * 11 / 10);
    }
    store_close(model.store);
    model_close(&model);
}

TEST(store_grace, a_restart_finds_the_size_of_a_flush_that_deletes_each_key)
{
    struct buf payload = {0};
    fill(20);
    buf_u64(&payload, 1);
    effect_encode(&(struct effect){.kind = EFFECT_PUT,
                                   .key = STORE_GRACE_KEY,
                                   .value = slice_of((uint8_t[2]){1}, 2)},
                  &payload);
    apply_payload(&payload);
    run(300);
    const uint64_t size = model.store->compact.grace.sizes.flushed;
    EXPECT_LT(900 * KIB, size);
    (void)store_seal_upto(model.store, model.last_index);
    run(300);

    restart(3);
    assert_in_range(model.store->compact.grace.sizes.flushed, size - KIB, size);
    store_close(model.store);
    model_close(&model);
}

TEST(store_grace, garbage_from_before_a_flush_does_not_end_the_period_at_a_restart)
{
    fill(0);
    model.store->config.compaction_rate = 0;
    for (uint32_t i = 0; i < 30; i++) apply_in(space_of_keys(1), EFFECT_PUT, 4000);
    apply_in(space_of_keys(1), EFFECT_FLUSH, 1);
    model.store->config.compaction_rate = 1u << 30;
    run(300);
    restart(2);
    EXPECT_LT(8 * MIB, store_compaction(model.store).flush_held);
    store_close(model.store);
    model_close(&model);
}

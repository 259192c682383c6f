/* Re-encryption and compaction share the bulk lane of a slow disk. See also test_reencryption.c. */
#include "tests/storage/store_model.h"

#include "storage/store_disk.h"
#include "storage/store_inner.h"

#define RATE (1u << 30)
#define TICK_MS 10u

static struct model model;

/* Each entry overwrites 500 keys, and adds one that keeps its file from being dropped whole. */
static void fill(uint32_t entry_count)
{
    for (uint32_t entry = 0; entry < entry_count; entry++) {
        struct buf payload = {0};
        buf_u64(&payload, 501);
        for (uint32_t i = 0; i <= 500; i++) {
            const uint64_t key[8] = {i == 0 ? entry : 0, i};
            effect_encode(&(struct effect){.kind = EFFECT_PUT, .key = slice_of(key, sizeof key)},
                          &payload);
        }
        model_add(&model, RECORD_COMMAND, buf_slice(&payload));
        store_append(model.store, buf_slice(&model.entries[model.last_index]->record));
        buf_close(&payload);
        EXPECT_EQ(store_flush_wait(model.store), OK);
        EXPECT_EQ(store_apply(model.store, model.last_index), OK);
        for (uint32_t i = 0; i < 4; i++) {
            store_turn(model.store, model.now_ms += TICK_MS);
            sim_disk_settle(&model.disk);
        }
    }
}

/* Returns whether re-encryption occupies the lane during this tick. */
static bool tick(void)
{
    model.now_ms += TICK_MS;
    store_reencrypt(model.store, RATE, model.now_ms);
    (void)sim_disk_turn(&model.disk, model.now_ms);
    store_turn(model.store, model.now_ms);
    const struct disk_op *op = model.disk.lanes[DISK_LANE_BULK].first;
    return op != NULL && op->name != NULL && strcmp(op->name, "rewrite.tmp") == 0;
}

TEST(store_reencryption, takes_a_small_share_of_the_lane_only_while_compaction_runs)
{
    model_init(&model, 1);
    sim_disk_encrypt(&model.disk);
    model.config.retention_size = model.config.compaction_rate = 0;
    model_bootstrap(&model);
    fill(200);
    model.disk.latency_min = model.disk.latency_max = 10 * TICK_MS;
    keyring_add_ephemeral(&model.disk.keyring);

    uint32_t busy_count = 0, count = 0;
    while (count++ < 200) busy_count += tick();
    EXPECT_LT(150, busy_count);

    model.store->config.compaction_rate = RATE;
    busy_count = count = 0;
    for (uint32_t i = 0; i < 2000; i++) {
        const bool is_busy = tick();
        if (model.store->compact.state == COMPACT_IDLE) continue;
        busy_count += is_busy;
        count++;
    }
    EXPECT_LT(500, count);
    assert_in_range(busy_count, count / 20, count / 3);
    store_close(model.store);
    model_close(&model);
}

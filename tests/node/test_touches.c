/* Access tracking for eviction: the sketch, and the access reports between nodes. */
#include "node/runtime/sketch.h"
#include "storage/base/hash.h"
#include "tests/node/stage.h"

static uint64_t hash_of(uint64_t number)
{
    return hash64(&number, sizeof number);
}

static void maintain_all(struct sketch *sketch, uint64_t key_count, uint64_t now_ms)
{
    for (int i = 0; i < 256; i++) sketch_maintain(sketch, key_count, now_ms);
}

TEST(sketch, repeated_aging_stays_within_a_seventh)
{
    const uint64_t start_ms = 123456789;
    struct sketch *sketch = sketch_create(false, 1, start_ms);
    sketch_touch(sketch, 1);
    for (uint64_t age_ms = 0; age_ms < 365ull * 86400000; age_ms += 50 + age_ms / 100) {
        sketch_touch(sketch, 2); /* The same segment. */
        sketch_maintain(sketch, 2, start_ms + age_ms);
        assert_in_range(sketch_idle_ms(sketch, 1, start_ms + age_ms), age_ms,
                        age_ms + age_ms / 7 + 8);
    }
    sketch_destroy(sketch);
}

TEST(sketch, takes_two_bytes_per_key_and_keeps_recent_keys_when_resized)
{
    static const uint64_t counts[] = {30000, 1000000, 700000, 100000};
    struct sketch *sketch = sketch_create(false, 1, 0);
    for (uint64_t i = 0; i < 500; i++) sketch_touch(sketch, hash_of(i));
    for (size_t at = 0; at < COUNT_OF(counts); at++) {
        uint32_t false_count = 0;
        maintain_all(sketch, counts[at], 1000);
        assert_in_range(sketch_memory(sketch), counts[at], 2 * counts[at] + 7000);
        for (uint64_t i = 0; i < 500; i++) {
            EXPECT_EQ(sketch_idle_ms(sketch, hash_of(i), 1000), 0);
            false_count += sketch_idle_ms(sketch, hash_of(500 + i), 1000) != UINT64_MAX;
        }
        EXPECT_TRUE(false_count < 15);
    }
    sketch_destroy(sketch);
}

TEST(sketch, counters_grow_logarithmically_and_decay)
{
    struct sketch *sketch = sketch_create(true, 1, 0);
    for (int i = 0; i < 1000; i++) sketch_touch(sketch, 7);
    const uint32_t counter = sketch_counter(sketch, 7);
    assert_in_range(counter, 14, 25);
    maintain_all(sketch, 1, 3 * SKETCH_DECAY_MS);
    EXPECT_EQ(sketch_counter(sketch, 7), counter - 3);
    sketch_destroy(sketch);
}

TEST(touches, a_new_leader_knows_the_reads_of_every_node)
{
    struct stage stage;
    stage_open(&stage, 2);
    EXPECT_TEXT(
        ask(&stage, 0, "CONFIG SET maxmemory-policy allkeys-lru\nCONFIG GET maxmemory-policy"),
        "+OK *2 maxmemory-policy allkeys-lru");
    EXPECT_TEXT(ask(&stage, 0, "MSET a 1 b 2 c 3 d 4 e 5"), "+OK");
    trio_run(&stage.trio, 2000);
    /* The leader serves GET, and the follower serves KV.GET. */
    (void)ask(&stage, 0, "GET a\nKV.GET b");
    EXPECT_TEXT(ask(&stage, 0, "CLIENT NO-TOUCH on\nMGET c d e"), "+OK *3 3 4 5");
    trio_run(&stage.trio, 200);
    trio_stop_first(&stage.trio);
    EXPECT_TRUE(trio_second_leads(&stage.trio));
    trio_run(&stage.trio, 200);
    EXPECT_TEXT(ask(&stage, 0, "CONFIG SET maxmemory 4"), "+OK");
    EXPECT_TEXT(ask(&stage, 0, "MGET a b c d e"), "*5 1 2 $-1 $-1 $-1");
    stage_close(&stage);
}

TEST(touches, settings_and_database_rules_need_every_member_upgraded)
{
    for (int old = 0; old < NODES; old += 2) {
        struct stage stage;
        stage_open(&stage, 1);
        core_of(&stage, old)->peers->self_level = WIRE_LEVEL_TYPES;
        trio_run(&stage.trio, 500);
        EXPECT_TEXT(ask(&stage, 0, "CONFIG SET maxmemory 0 maxmemory-policy noeviction"), "+OK");
        EXPECT_TRUE(strstr(ask(&stage, 0, "CONFIG SET maxmemory 1mb"), "all members") != NULL);
        EXPECT_TRUE(strstr(ask(&stage, 0, "KV.BUDGET 0 MAXBYTES 1"), "all members") != NULL);
        EXPECT_TRUE(strstr(ask(&stage, 0, "ACL SETUSER u db=1"), "all members") != NULL);
        stage_close(&stage);
    }
}

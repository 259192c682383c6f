/* Writes wait while packing makes room in the index. */
#include "node/engine/memory/packable.h"
#include "storage/store_memory.h"
#include "tests/node/turn_fixture.h"

#define PROMPT_MS 200u

static const struct packable *packable(void)
{
    return &shard()->block_writer.packable;
}

static uint64_t blocks_written(void)
{
    return fixture.core->stats.blocks_written;
}

/* No key becomes idle. The index has 1 MiB, and a reserve of 128 KiB. */
static void begin_small(void)
{
    begin();
    fixture.config.block_after_ms = 600000;
    fixture.config.memory_size = 8 * MIB;
    pass(1000);
}

/* Calls @command with the names from @first to before @end, each followed by @rest. */
static const char *add(const char *command, const char *key, uint32_t first, uint32_t end,
                       const char *rest)
{
    return ask(
        "eval \"for i = %u, %u do redis.call('%s', KEYS[1], 'e' .. i %s) end return 1\" 1 %s",
        first, end - 1, command, rest, key);
}

/* Each set takes about 14 KiB while it is loose, and is not hot. */
static void add_sets(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        EXPECT_TEXT(ask("eval \"local all = {} for i = 1, 200 do all[i] = 'e' .. i end "
                        "return redis.call('sadd', KEYS[1], unpack(all))\" 1 s%u",
                        i),
                    ":200 ");
    }
}

/* Returns how long the rejected write took. */
static uint64_t fill_with_strings(void)
{
    static uint32_t number;
    for (uint32_t i = 0; i < 5000; i++) {
        const uint64_t begun_ms = fixture.now_ms;
        if (ask("set %0500u v", number++)[0] == '-') return fixture.now_ms - begun_ms;
    }
    fail_msg("the index does not fill up");
    return 0;
}

/* Requests a pass that never begins. */
static void hold_pass(void)
{
    packable_request(shard(), PACKABLE_ALL);
    shard()->block_writer.packable.pass.batch = UINT64_MAX;
}

TEST(packable, hot_collections_are_packed_for_a_write_that_would_be_rejected)
{
    begin_small();
    for (uint32_t first = 0; first < 40000; first += 100)
        EXPECT_TEXT(add("sadd", first % 200 == 0 ? "a" : "b", first, first + 100, ""), ":1 ");
    EXPECT_TEXT(ask("scard a\r\nscard b"), ":20000 :20000 ");
    end();
}

TEST(packable, pipelined_writes_to_one_key_do_not_keep_it_from_being_packed)
{
    begin_small();
    fixture.config.max_index_memory = 200 * KIB;
    for (uint32_t first = 0; first < 20000; first += 500) {
        for (uint32_t i = first; i < first + 500; i++) {
            char line[32];
            (void)snprintf(line, sizeof line, "sadd s e%u", i);
            post(0, line);
        }
        assert_null(strchr(answer(0), '-'));
    }
    end();
}

TEST(packable, overwrites_of_packed_elements_continue_on_a_full_index)
{
    begin_small();
    for (uint32_t first = 0; first < 6000; first += 100)
        EXPECT_TEXT(add("hset", "h", first, first + 100, ", 'a'"), ":1 ");
    (void)fill_with_strings();
    for (uint32_t i = 0; i < 6000; i++) EXPECT_TEXT(ask("hset h e%u b", i), ":0 ");
    end();
}

TEST(packable, an_index_that_packing_cannot_shrink_rejects_writes_at_once)
{
    begin_small();
    for (uint32_t i = 0; i < 200; i++) EXPECT_TEXT(ask("xadd x%u 1 f v", i), "$3 1-0 ");
    EXPECT_LT(fill_with_strings(), PROMPT_MS);
    const uint64_t ended_ms = packable()->ended_ms;
    EXPECT_NE(ended_ms, 0);

    for (uint32_t i = 0; i < 50; i++) {
        pass(100);
        EXPECT_LT(fill_with_strings(), 5);
    }
    EXPECT_EQ(packable()->ended_ms, ended_ms);
    end();
}

TEST(packable, nothing_waits_while_packing_is_off)
{
    begin_small();
    fixture.config.block_entry_count = 0;
    add_sets(25);
    EXPECT_LT(fill_with_strings(), 5);

    fixture.config.block_entry_count = 256;
    EXPECT_TEXT(ask("set %01000u v", 0), "+OK ");
    end();
}

TEST(packable, a_locked_collection_is_packed_once_it_is_free)
{
    begin_small();
    for (uint32_t first = 0; first < 3000; first += 100)
        EXPECT_TEXT(add("sadd", "s", first, first + 100, ""), ":1 ");
    begin_long(1, "redis.call('scard', 's')" FOR_EVER);
    fixture.config.max_index_memory = 100 * KIB;
    pass(60);
    EXPECT_LT(fill_with_strings(), PROMPT_MS);
    EXPECT_EQ(blocks_written(), 0);

    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(1), "-");
    pass(2000);
    EXPECT_TEXT(ask("set k v"), "+OK ");
    end();
}

TEST(packable, a_pass_that_makes_no_progress_ends_the_wait)
{
    begin_small();
    for (uint32_t first = 0; first < 3000; first += 100)
        EXPECT_TEXT(add("hset", "h", first, first + 100, ", string.rep('v', 100)"), ":1 ");
    fixture.config.max_index_memory = 100 * KIB;
    pass(60);

    const uint64_t begun_ms = fixture.now_ms;
    hold_pass();
    EXPECT_BEGINS(ask("set k v"), "-OOM");
    assert_in_range(fixture.now_ms - begun_ms, RECLAIM_STUCK_MS, RECLAIM_STUCK_MS + PROMPT_MS);
    EXPECT_LT(fill_with_strings(), 5);
    end();
}

TEST(packable, a_large_transaction_stops_waiting_even_if_there_is_progress)
{
    begin_small();
    add_sets(25);
    const uint64_t begun_ms = fixture.now_ms;
    hold_pass();
    post_script(1, "for i = 1, 1200 do redis.call('set', string.rep('k', 400) .. i, 1) end");
    while (!is_answered(1) && fixture.now_ms < begun_ms + 2 * RECLAIM_LARGE_WAIT_MS) {
        shard()->block_writer.packable.progress_ms = fixture.now_ms;
        turn();
    }
    assert_in_range(fixture.now_ms - begun_ms, RECLAIM_LARGE_WAIT_MS, RECLAIM_LARGE_WAIT_MS + 2000);
    (void)answer(1);
    pass(1000);
    end();
}

TEST(packable, a_cache_packs_before_it_evicts_and_leaves_hot_collections_loose)
{
    begin_small();
    EXPECT_TEXT(ask("config set maxmemory-policy allkeys-lru"), "+OK ");
    EXPECT_TEXT(add("sadd", "hot", 0, 200, ""), ":1 ");
    for (uint32_t i = 0; i < 40; i++) EXPECT_TEXT(ask("scard hot"), ":200 ");
    add_sets(50);
    fixture.config.max_index_memory = 400 * KIB;
    pass(500);
    EXPECT_EQ(shard()->eviction.evicted_count, 0);
    EXPECT_EQ(blocks_written(), 50);

    for (uint32_t i = 0; i < 2000; i++) EXPECT_TEXT(ask("set %0500u v", i), "+OK ");
    EXPECT_LT(0, shard()->eviction.evicted_count);
    EXPECT_EQ(blocks_written(), 50);
    end();
}

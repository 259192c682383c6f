/* Each cache of one node is hit between changes of its data, while check_cache.h compares the hits. */
#include "node/engine/eval_chunks.h"
#include "node/engine/view.h"
#include "storage/store_cache.h"
#include "tests/node/turn_fixture.h"
#include "tests/sim/check_cache.h"

#define READERS 4
#define READ_COUNT 4 /* The value cache admits on the second miss. */

static void begin_counting(void)
{
    begin();
    fixture.config.string_chunk_size = 16;
    (void)check_cache_take_hits(); /* Those of earlier tests. */
}

static void expect_repeatedly(const char *script, const char *reply)
{
    for (int i = 0; i < READ_COUNT; i++) EXPECT_TEXT(run(script), reply);
}

/* A snapshot from the middle of a roll forward has the new chunks and the old size. */
TEST(cache, reader_that_is_aborted_during_a_roll_forward_leaves_nothing_behind)
{
    begin_counting();
    fixture.config.entry_effects_max = 20;
    EXPECT_TEXT(run("return redis.call('append', 'k', string.rep('a', 200))"), ":200 ");
    post_script(0, "return redis.call('append', 'k', string.rep('b', 100000))");
    UNTIL(shard()->jobs.roll_forward != NULL)
    pass(20);

    for (int i = 1; i <= READERS; i++)
        post(i, "eval_ro \"" SPIN "return #redis.call('mget', 'k')[1]\" 0");
    UNTIL(shard()->snapshots.read_count > READERS)
    assert_non_null(shard()->jobs.roll_forward);
    EXPECT_EQ(store_cache(shard()->store)->miss_count, 0); /* No run was even offered. */

    EXPECT_TEXT(answer(0), ":100200 ");
    for (int i = 1; i <= READERS; i++) EXPECT_TEXT(answer(i), ":100200 ");
    EXPECT_TEXT(ask("copy k copy"), ":1 ");
    expect_repeatedly("local s = string.rep('a', 200) .. string.rep('b', 100000) "
                      "return redis.call('get', 'k') == s and redis.call('get', 'copy') == s",
                      ":1 ");
    EXPECT_TRUE(check_cache_take_hits().runs > 0);
    end();
}

TEST(cache, run_does_not_depend_on_the_size_in_the_metadata)
{
    struct metadata metadata;
    uint8_t bytes[200];
    begin_counting();
    EXPECT_TEXT(run("return redis.call('append', 'k', string.rep('a', 500))"), ":500 ");
    EXPECT_TEXT(ask("setrange k 999 b"), ":1000 ");
    EXPECT_EQ(view_subkeys(shard(), space_of_keys(0), slice_text("k"), &metadata),
              KEY_CHUNKED_STRING);

    struct session *session = fixture_client(&fixture, 0)->session;
    struct eval eval = eval_begin(shard(), session, session->guess, NULL, 0);
    const struct eval_chunks chunks = {
        .eval = &eval, .metadata = &metadata, .space = space_of_elements(0)};
    metadata.string_size = sizeof bytes;
    for (int i = 0; i < READ_COUNT; i++)
        EXPECT_TRUE(eval_chunks_copy(&chunks, 0, sizeof bytes, bytes));

    EXPECT_TEXT(run("return redis.call('get', 'k') == string.rep('a', 500) .. "
                    "string.rep(string.char(0), 499) .. 'b'"),
                ":1 ");
    EXPECT_EQ(check_cache_take_hits().runs, READ_COUNT - 1);
    end();
}

TEST(cache, values_cardinalities_and_blocks_follow_their_keys)
{
    begin_counting();
    fixture.config.block_entry_count = 4;
    fixture.config.block_after_ms = 0;
    for (int round = 0; round < 3; round++) {
        (void)run(
            "local c = redis.call local n = c('incr', 'n') c('set', 's', string.rep(n, 9000)) "
            "c('pfadd', 'p', n) c('del', 'l') for i = 1, 1000 do c('rpush', 'l', n) end");
        pass(1000);
        expect_repeatedly(
            "local c = redis.call local n = c('get', 'n') return c('pfcount', 'p') == n + 0 "
            "and c('get', 's') == string.rep(n, 9000) and c('lindex', 'l', 500) == n",
            ":1 ");

        const struct check_cache_hits hits = check_cache_take_hits();
        EXPECT_TRUE(hits.values > 0);
        EXPECT_TRUE(hits.counts > 0);
        EXPECT_TRUE(hits.blocks > 0);
        EXPECT_TRUE(hits.scripts > 0);
    }
    end();
}

/* There are more entries than either cache has slots, and their effects have different sizes. */
TEST(cache, feeds_find_the_effects_of_long_entries)
{
    begin_counting();
    (void)run(
        "for i = 1, 600 do redis.call('hset', 'kh', i, i) redis.call('hset', 'ki', i, i) end");
    post(1, "kv.watch prefix k prev");
    pass(20);
    for (int round = 0; round < 12; round++) {
        (void)run("local c = redis.call local n = c('incr', 'n') "
                  "for i = 1, 200 do c('set', 'k' .. i, string.rep('v', n)) end "
                  "c('hset', 'kh', n, 'x') c('hset', 'ki', n, 'x')");
        pass(50);
    }

    const struct check_cache_hits hits = check_cache_take_hits();
    EXPECT_TRUE(hits.chains > 0);
    EXPECT_TRUE(hits.places > 0);
    end();
}

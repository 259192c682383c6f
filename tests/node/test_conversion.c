/* A faster representation never takes the space that data needs. */
#include "node/engine/memory/conversion.h"

#include "node/engine/view.h"
#include "node/search/indexer.h"
#include "node/search/stop_words.h"
#include "tests/node/search_fixture.h"

#define TEXT "string.rep(\"the same line again \", 1000)"

/* Runs the Lua arguments @call of redis.call() for each i up to @count, in one script. */
static void repeat(uint32_t count, const char *call)
{
    EXPECT_TEXT(ask("EVAL 'for i = 1, %u do redis.call(%s) end return 1' 0", count, call), "1");
    fixture_run(&node, 200);
}

static bool is_chunked(const char *key)
{
    const struct item item = view_find(node.core->shard, 0, slice_text(key), true);
    EXPECT_TRUE(item.exists);
    return item.type == KEY_CHUNKED_STRING;
}

static uint64_t subkey_count(void)
{
    fixture_run(&node, 500); /* For the garbage collector. */
    return keydir_count(store_keydir(core_store(node.core), space_of_elements(0)));
}

static void fill_budget_to(uint32_t percent)
{
    EXPECT_TEXT(ask("KV.BUDGET 0 MAXBYTES %u POLICY allkeys-lru",
                    (uint32_t)(budget_size(node.core->shard, 0) * 100 / percent)),
                "OK");
}

/* ---- strings and results --------------------------------------------------------------------- */

TEST(conversion, the_conversions_of_one_script_add_up)
{
    fixture_open_sized(&node, MIB);
    repeat(200, "\"SET\", i, " TEXT);
    ask("CONFIG SET maxmemory 3500kb maxmemory-policy allkeys-lru");
    repeat(200, "\"APPEND\", i, \"x\"");
    EXPECT_TEXT(ask("DBSIZE"), "200");
    EXPECT_TRUE(subkey_count() <= 40);

    ask("CONFIG SET maxmemory 1gb");
    EXPECT_TEXT(ask("APPEND 200 y"), "20002");
    EXPECT_TRUE(is_chunked("200"));
    fixture_close(&node);
}

TEST(conversion, a_full_cache_builds_new_strings_in_chunks_unless_it_is_compact)
{
    fixture_open_sized(&node, MIB);
    repeat(500, "\"SET\", i, " TEXT);
    fill_budget_to(95);
    ask("SETBIT fast 100000 1");
    EXPECT_TRUE(is_chunked("fast"));
    EXPECT_TEXT(ask("CONFIG SET data-layout compact"), "OK");
    ask("SETBIT compact 100000 1");
    EXPECT_FALSE(is_chunked("compact"));
    fixture_close(&node);
}

TEST(conversion, a_dense_string_is_converted_near_a_budget_only_while_that_evicts_anyway)
{
    fixture_open_sized(&node, MIB);
    node.config.compress_above_size = 0;
    repeat(3, "\"SET\", i, " TEXT);
    repeat(50, "\"SETEX\", -i, 1000, " TEXT);
    fill_budget_to(95);
    ask("KV.BUDGET 0 POLICY volatile-lru");
    ask("SETBIT 1 0 1");
    EXPECT_FALSE(is_chunked("1"));

    repeat(10, "\"SETEX\", 100 + i, 1000, " TEXT);
    EXPECT_LT(0, node.core->shard->eviction.evicted_count);
    ask("SETBIT 2 0 1");
    EXPECT_TRUE(is_chunked("2"));
    fixture_run(&node, 11000);
    ask("SETBIT 3 0 1");
    EXPECT_FALSE(is_chunked("3"));
    fixture_close(&node);
}

TEST(conversion, chunks_beyond_the_allowance_become_plain_at_a_write_or_copy)
{
    fixture_open_sized(&node, MIB);
    ask("CONFIG SET data-layout compact maxmemory 4mb");
    repeat(1, "\"APPEND\", \"log\", " TEXT);
    ask("EXPIREAT log 9000000000");
    EXPECT_TRUE(is_chunked("log"));
    EXPECT_TEXT(ask("COPY log copy"), "1");
    EXPECT_FALSE(is_chunked("copy"));
    EXPECT_TEXT(ask("GETRANGE copy 19980 19987"), "the same");

    repeat(5, "\"APPEND\", \"log\", " TEXT);
    EXPECT_FALSE(is_chunked("log"));
    EXPECT_EQ(subkey_count(), 0);
    fixture_restart(&node);
    EXPECT_TEXT(ask("EVAL 'return redis.call(\"GET\", \"log\") == string.rep(" TEXT ", 6)' 0"),
                "1");
    EXPECT_TEXT(ask("PERSIST log"), "1");
    fixture_close(&node);
}

TEST(conversion, a_string_keeps_its_holes_if_they_would_not_fit)
{
    fixture_open_sized(&node, 8 * MIB);
    ask("SETBIT bits 16000000 1");
    ask("CONFIG SET data-layout compact maxmemory 10kb maxmemory-policy allkeys-lru");
    EXPECT_TEXT(ask("SETBIT bits 5 1"), "0");
    EXPECT_TRUE(is_chunked("bits"));
    fixture_close(&node);
}

TEST(conversion, a_result_stays_flat_while_its_subkeys_would_not_fit)
{
    fixture_open_sized(&node, MIB);
    repeat(500, "\"ZADD\", \"source\", i, i");
    ask("ZUNIONSTORE zset 1 source");
    ask("SORT source STORE list");
    ask("DEL source");
    EXPECT_EQ(subkey_count(), 0);
    fill_budget_to(95);
    EXPECT_TEXT(ask("ZADD zset 1.5 new 0 500"), "1");
    EXPECT_TEXT(ask("ZREM zset 2"), "1");
    EXPECT_TEXT(ask("LPUSH list a b"), "502");
    EXPECT_TEXT(ask("LSET list 2 c"), "OK");
    EXPECT_EQ(subkey_count(), 0);
    EXPECT_TEXT(ask("ZRANGE zset 0 3"), "500 1 new 3");
    EXPECT_TEXT(ask("LRANGE list 0 3"), "b a c 2");

    ask("KV.BUDGET 0 MAXBYTES 0");
    ask("LPUSH list d");
    EXPECT_EQ(subkey_count(), 503);
    fixture_close(&node);
}

/* ---- search ---------------------------------------------------------------------------------- */

static void expect_nearest(const char *keys)
{
    EXPECT_TEXT(ask("FT.SEARCH i '*=>[KNN 2 @v $q AS d]' SORTBY d NOCONTENT " ORIGIN), keys);
    search_index_check(&indexer_next(node.core, NULL)->contents, false);
}

TEST(conversion, vector_tables_give_way_to_data_and_return_beside_writes)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2");
    repeat(2000, "\"HSET\", i, \"v\", string.char(math.min(i, 255), 0)");
    expect_nearest("2 1 2");
    const struct search_index *index = &indexer_next(node.core, NULL)->contents;
    const uint64_t used_size = memory_index_size(node.core->shard);
    const uint64_t counted_size = store_changes(core_store(node.core))->derived_size;
    node.config.max_index_memory = used_size + search_vectors_size(index) / 2;
    fixture_run(&node, 200);
    EXPECT_EQ(search_vectors_size(index), 0);
    EXPECT_EQ(store_changes(core_store(node.core))->derived_size, counted_size);
    ask("DEL 1");
    expect_nearest("2 2 3");

    node.config.max_index_memory = 0;
    node.config.slice_units = 8;
    for (int i = 0; i < 200 && index->vectors.state == SEARCH_VECTORS_DROPPED; i++)
        fixture_run(&node, 1);
    ask("DEL 2 1999");
    ask("HSET new v \"\\x00\\x00\"");
    EXPECT_EQ(index->vectors.state, SEARCH_VECTORS_FILLING);
    expect_nearest("2 new 3");
    fixture_run(&node, 2000);
    EXPECT_EQ(index->vectors.state, SEARCH_VECTORS_COMPLETE);
    expect_nearest("2 new 3");
    fixture_close(&node);
}

/* The limit leaves room for the estimate of a small table, but not for its first block. */
TEST(conversion, vector_tables_that_exceed_their_estimate_stay_dropped)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 2048 DISTANCE_METRIC L2");
    repeat(1, "\"HSET\", i, \"v\", string.rep(\"v\", 2048)");
    const struct search_index *index = &indexer_next(node.core, NULL)->contents;
    const uint64_t used_size = memory_index_size(node.core->shard);
    node.config.max_index_memory = used_size + search_vectors_size(index) - 1;
    EXPECT_LE(used_size + index->vectors.needed_size, node.config.max_index_memory * 15 / 16);
    fixture_run(&node, 200);
    for (uint32_t i = 0; i < 200; i++) {
        fixture_run(&node, 1);
        EXPECT_EQ(search_vectors_size(index), 0);
    }
    fixture_close(&node);
}

TEST(conversion, packed_stop_words_keep_their_positions)
{
    static const uint32_t distances[] = {0, 1, 0, 3, 4, 127, 128, 1900000};
    for (uint32_t count = 1; count <= SCHEMA_STOP_WORDS_MAX; count++) {
        struct buf packed = {0}, list = {0}, expected = {0};
        for (uint32_t i = 0, position = 0; i < sizeof distances / sizeof distances[0]; i++) {
            stop_words_pack(&packed, count, distances[i], count - 1 - i % count);
            stop_words_append(&expected, position += distances[i], count - 1 - i % count);
        }
        buf_text(&packed, "\xFF\xFF\xFF\xFF\xFF\xFF\x01"); /* Too long. */
        stop_words_unpack(buf_slice(&packed), count, &list);
        EXPECT_TRUE(slice_equal(buf_slice(&list), buf_slice(&expected)));
        buf_close(&packed);
        buf_close(&list);
        buf_close(&expected);
    }
}

/* The evaluation of queries on postings: its cost, and its results while the index changes. */
#include "node/engine/shard.h"
#include "node/search/indexer.h"
#include "storage/base/prng.h"
#include "tests/node/search_fixture.h"

#define KEY_COUNT 2600u /* More than two windows. */
#define SCORED " WITHSCORES NOCONTENT DIALECT 2 LIMIT 0 "
#define SCHEMA "SCHEMA t TEXT u TEXT WEIGHT 2.5 g TAG n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 4 "

static struct prng prng;

static uint32_t below(uint32_t bound)
{
    return (uint32_t)prng_below(&prng, bound);
}

static void put_text(struct buf *line, uint32_t count)
{
    static const char *const words[] = {"walk", "walks", "walked", "red", "fox", "foxes", "the"};
    for (uint32_t i = 0; i < count; i++) {
        if (below(3) == 0) {
            buf_printf(line, "rare%u,", below(4000));
        } else {
            buf_printf(line, "%s,", words[below(7)]);
        }
    }
}

/* Queues a change of a random key in client 0. */
static void change(uint32_t key, bool may_delete)
{
    struct buf line = {0};
    const uint32_t kind = may_delete ? below(4) : 3;
    if (kind == 0) buf_printf(&line, "DEL k:%u", key);
    if (kind == 1) buf_printf(&line, "HINCRBY k:%u unindexed 1", key);
    if (kind >= 2) {
        buf_printf(&line, "HSET k:%u g g%u n %u v %04u t ", key, below(5), below(3000),
                   below(9999));
        put_text(&line, 1 + below(12));
        buf_text(&line, " u ");
        put_text(&line, 2);
    }
    buf_append(&line, "\r\n", 3);
    fixture_client(&node, 0)->out.size = 0;
    fixture_put(&node, 0, (const char *)line.data);
    buf_close(&line);
}

static const struct search_index *contents(void)
{
    return &indexer_next(node.core, NULL)->contents;
}

static void settle(void)
{
    node.config.slice_units = CONFIG_SLICE_UNITS;
    fixture_run(&node, 100);
}

static void open_with_documents(void)
{
    prng = prng_seed(1);
    fixture_open_sized(&node, 64 * MIB);
    ask("FT.CREATE i " SCHEMA "DISTANCE_METRIC L2");
    for (uint32_t key = 0; key < KEY_COUNT; key++) {
        change(key, false);
        if (key % 100 == 99) fixture_run(&node, 5);
    }
    settle();
}

static void expect_same_result_beside_writes(const char *line)
{
    struct buf expected = {0};
    uint64_t indexed_count = 0;
    send_as(1, line);
    EXPECT_LT(0, strtoul(reply_of(1), NULL, 10));
    buf_append(&expected, node.clients[1].out.data, node.clients[1].out.size);

    node.config.slice_units = 8;
    send_as(1, line);
    for (uint32_t i = 0; i < 100 && node.core->shard->snapshots.oldest == NULL; i++)
        fixture_run(&node, 1);
    const uint64_t taken_count = contents()->taken_count;
    for (uint32_t i = 0; i < 20000 && node.clients[1].out.size == 0; i++) {
        indexed_count = contents()->taken_count - taken_count;
        /* The indexer gets ahead of the search only with a larger slice. */
        node.config.slice_units = i % 4 == 0 ? 200 : 8;
        if (i < 400) change(below(KEY_COUNT + 300), true);
        fixture_run(&node, 1);
    }
    EXPECT_LT(0, indexed_count);
    EXPECT_EQ(node.clients[1].out.size, expected.size);
    EXPECT_BYTES(node.clients[1].out.data, expected.data, expected.size);
    buf_close(&expected);
    settle();
}

TEST(search_match, the_indexer_continues_and_a_search_keeps_its_snapshot)
{
    static const char *const lines[] = {
        "FT.SEARCH i 'walking | fox | rare7'" SCORED "3000",
        "FT.SEARCH i 'walking | fox | rare7'" SCORED "5",
        "FT.SEARCH i 'rare* -red'" SCORED "3000",
        "FT.SEARCH i '*are1* | %rare123% | *99'" SCORED "3000",
        "FT.SEARCH i '\"red fox\" | \"the red\"'" SCORED "3000",
        "FT.SEARCH i 'red fox rare*' SLOP 3 SCORER TFIDF" SCORED "3000",
        "FT.SEARCH i 'red | walk | rare2*' SCORER TFIDF" SCORED "20",
        "FT.SEARCH i '@n:[100 2900] ~@g:{g1}'" SCORED "3000",
        "FT.SEARCH i '-@n:[100 2000] | @g:{*3}'" SCORED "3000",
        "FT.SEARCH i '(*o* | rare*)=>[KNN 300 @v $q]' PARAMS 2 q 5555" SCORED "300",
        "FT.SEARCH i '@v:[VECTOR_RANGE 25 $q] red' PARAMS 2 q 5555" SCORED "3000",
        "FT.AGGREGATE i * GROUPBY 1 @g REDUCE SUM 1 @n"};
    open_with_documents();
    for (uint32_t i = 0; i < 2 * sizeof lines / sizeof lines[0]; i++)
        expect_same_result_beside_writes(lines[i / 2]);
    EXPECT_EQ(node.core->shard->snapshots.fallback_count, 0);

    /* Nothing stays behind. */
    EXPECT_EQ(contents()->history.count, 0);
    EXPECT_EQ(contents()->table.retired_count, 0);
    fixture_close(&node);
}

TEST(search_match, a_scan_continues_without_its_vector_table)
{
    const char *line = "FT.SEARCH i '*=>[KNN 40 @v $q]' PARAMS 2 q 5555" SCORED "40";
    char expected[4096];
    open_with_documents();
    (void)snprintf(expected, sizeof expected, "%s", ask("%s", line));
    node.config.slice_units = 8;
    send_as(1, line);
    fixture_run(&node, 10);
    EXPECT_EQ(node.clients[1].out.size, 0);
    EXPECT_TRUE(search_vectors_drop((struct search_index *)contents(), UINT64_MAX));
    EXPECT_TEXT(reply_of(1), expected);
    fixture_close(&node);
}

/* The event loop iterations of a search with small slices. */
static uint64_t cost_of(const char *line)
{
    const uint64_t begin = node.now_ms;
    node.config.slice_units = 8;
    EXPECT_HAS(ask("%s", line), "300 ");
    const uint64_t cost = node.now_ms - begin;
    settle();
    return cost;
}

TEST(search_match, the_cost_does_not_depend_on_the_length_of_the_documents)
{
    fixture_open_sized(&node, 64 * MIB);
    ask("FT.CREATE short PREFIX 1 s: SCHEMA t TEXT");
    ask("FT.CREATE long PREFIX 1 l: SCHEMA t TEXT");
    ask("%s", "EVAL \"for i = 1, 300 do local text = 'red fox' .. i % 9 "
              "redis.call('HSET', 's:' .. i, 't', text) "
              "redis.call('HSET', 'l:' .. i, 't', ('b c d e '):rep(500) .. text) end\" 0");
    fixture_run(&node, 1000);
    EXPECT_LE(cost_of("FT.SEARCH long 'fox1 | fox2 | *ox* | red -dog' NOCONTENT DIALECT 2"),
              cost_of("FT.SEARCH short 'fox1 | fox2 | *ox* | red -dog' NOCONTENT DIALECT 2") + 2);
    fixture_close(&node);
}

TEST(search_match, a_frequency_beyond_its_posting_is_exact)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT");
    for (uint32_t count = 254; count < 258; count++)
        ask("EVAL \"redis.call('HSET', 'k:%u', 't', ('x y '):rep(%u))\" 0", count, count);
    EXPECT_TEXT(ask("FT.SEARCH i x VERBATIM SCORER DISMAX" SCORED "4"),
                "4 k:257 257 k:256 256 k:255 255 k:254 254");
    fixture_close(&node);
}

TEST(search_match, a_pattern_with_very_many_terms_sums_their_frequencies)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT");
    ask("%s", "EVAL \"for i = 1, 200 do redis.call('HSET', i, 't', 'w' .. i .. ' other') end\" 0");
    for (uint32_t count = 254; count < 257; count++)
        ask("EVAL \"redis.call('HSET', 'k:%u', 't', ('w7 y '):rep(%u) .. 'w8')\" 0", count, count);
    EXPECT_TEXT(ask("FT.SEARCH i w* SCORER DISMAX" SCORED "4"),
                "203 k:256 257 k:255 256 k:254 255 1 1");
    fixture_close(&node);
}

TEST(search_match, an_expired_field_passes_a_negation)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT u TEXT n NUMERIC");
    ask("HSET a t red u fox");
    ask("HSET b t red u fox");
    ask("HPEXPIRE a 100 FIELDS 1 u");
    EXPECT_TEXT(find("red -fox"), "0");
    /* Nothing deletes the field meanwhile. */
    node.now_ms += 200;
    node.wall_ms += 200;
    EXPECT_TEXT(find("red -fox"), "1 a");
    EXPECT_TEXT(find("red fox"), "1 b");
    fixture_close(&node);
}

TEST(search_match, optional_and_weighted_tags_raise_the_score)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT g TAG");
    ask("HSET a t shoe g basic");
    ask("HSET b t shoe g premium,premium");
    ask("HSET c g premium");
    EXPECT_TEXT(ask("FT.SEARCH i 'shoe ~@g:{premium}' NOCONTENT"), "2 b a");
    EXPECT_TEXT(ask("FT.SEARCH i '@g:{basic}=>{$weight: 2} | @g:{pre*}=>{$weight: 3}' "
                    "SCORER DISMAX" SCORED "3"),
                "3 b 3 c 3 a 2");
    EXPECT_TEXT(ask("FT.SEARCH i '~@g:{premium}' SCORER TFIDF" SCORED "3"), "3 b 1 c 1 a 0");
    EXPECT_TEXT(ask("FT.SEARCH i '@g:{premium}'" SCORED "3"), "2 b 0 c 0");
    fixture_close(&node);
}

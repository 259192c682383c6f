/* FT.AGGREGATE, FT.TAGVALS and FT.HYBRID on one node. tests/cluster/test_search_aggregate.py has shards. */
#include <float.h>
#include <math.h>

#include "node/search/binned_sum.h"
#include "node/search/cell_codec.h"
#include "tests/node/search_fixture.h"

#define HYBRID(rest) ask("FT.HYBRID i SEARCH " rest " PARAMS 2 q aa")
#define RESULTS(total, rows) "total_results " #total " results " rows " warnings execution_time 0"

static void open_with_hashes(void)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC g TAG SORTABLE t TEXT "
        "v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2");
    ask("HSET k1 n 1 g Red t 'fox fox' v ad");
    ask("HSET k2 n 2 g red t 'fox den' v aa");
    ask("HSET k3 n 3 g red,Blue t owl v ab");
    ask("HSET k4 n 10 t elk");
}

static void add_goods(void)
{
    ask("FT.CREATE i ON JSON SCHEMA $.sold AS sold TAG $.g AS g TAG SORTABLE");
    ask("JSON.SET a $ '{\"p\":9.0,\"sold\":true,\"g\":\"A\"}'");
    ask("JSON.SET b $ '{\"p\":100,\"sold\":false,\"g\":\"a\"}'");
    ask("JSON.SET c $ '{\"p\":25,\"sold\":false,\"g\":\"a\"}'");
}

TEST(aggregate, json_values_keep_their_types)
{
    fixture_open_sized(&node, MIB);
    add_goods();
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 3 $.p AS p SORTBY 2 @p DESC"), "3 p 100 p 25 p 9");
    EXPECT_TEXT(ask("FT.AGGREGATE i * FILTER @sold"), "1 sold 1");
    EXPECT_TEXT(ask("FT.SEARCH i * RETURN 2 sold $.p LIMIT 0 2"),
                "3 a sold 1 $.p 9 b sold 0 $.p 100");
    fixture_close(&node);
}

TEST(aggregate, an_index_of_version_1_changes_only_where_it_was_wrong)
{
    fixture_open_sized(&node, MIB);
    node.core->shard->peers->self_level = WIRE_LEVEL_JSON;
    add_goods();
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 3 $.p AS p SORTBY 2 @p DESC"), "3 p 100 p 25 p 9.0");
    EXPECT_TEXT(ask("FT.AGGREGATE i * FILTER @sold"), "1 sold true");
    EXPECT_TEXT(ask("FT.AGGREGATE i * FILTER \"@sold=='false'\""), "2 sold false sold false");
    EXPECT_TEXT(ask("FT.SEARCH i * RETURN 2 sold $.p LIMIT 0 1"), "3 a sold true $.p 9.0");
    EXPECT_TEXT(ask("FT.AGGREGATE i * GROUPBY 1 @g"), "2 g A g a");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 3 $.p AS p LIMIT 0 2 SORTBY 1 @p"), "3 p 9.0 p 100");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 3 $.p AS p SORTBY 1 @p MAX 2 LIMIT 1 5"), "3 p 25");
    fixture_close(&node);
}

#define WITH_Z(index, rest) ask("FT.AGGREGATE " index " * LOAD 3 $.z AS z " rest)

TEST(aggregate, version_1_keeps_its_precedence_and_its_numbers_as_text)
{
    static const char *const values[] = {"10115", "1.0", "7", "\"7\""};
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE old VERSION 1 ON JSON SCHEMA $.g TAG");
    ask("FT.CREATE new ON JSON SCHEMA $.g TAG");
    for (int i = 0; i < 4; i++) ask("JSON.SET k%d $ '{\"z\":%s}'", i, values[i]);
    EXPECT_TEXT(WITH_Z("old", "APPLY !0*25 AS z LIMIT 0 1"), "4 z 25");
    EXPECT_TEXT(WITH_Z("new", "APPLY !0*25 AS z LIMIT 0 1"), "4 z 1");
    EXPECT_TEXT(WITH_Z("old", "FILTER strlen(@z)==5"), "1 z 10115");
    EXPECT_TEXT(WITH_Z("old", "GROUPBY 1 @z"), "3 z 1.0 z 10115 z 7");
    EXPECT_TEXT(WITH_Z("old", "GROUPBY 0 REDUCE TOLIST 1 @z AS l"), "1 l 1.0 10115 7");
    fixture_close(&node);
}

TEST(aggregate, loaded_integers_of_64_bits_are_exact)
{
    static const char *const values[] = {"9007199254740993",    "9007199254740992",
                                         "-9007199254740992",   "-9007199254740993",
                                         "9223372036854775806", "9223372036854775807"};
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i ON JSON SCHEMA $.z AS n NUMERIC");
    ask("FT.CREATE one ON JSON FILTER @n==9007199254740993 SCHEMA $.z AS n NUMERIC");
    for (int i = 0; i < 6; i++) ask("JSON.SET k%d $ '{\"z\":%s}'", i, values[i]);
    EXPECT_TEXT(WITH_Z("i", "GROUPBY 0 REDUCE TOLIST 1 @z AS l REDUCE COUNT_DISTINCT 1 @z AS c"),
                "1 l -9007199254740993 -9007199254740992 9007199254740992 9007199254740993 "
                "9223372036854775806 9223372036854775807 c 6");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 1 @n GROUPBY 1 @n LIMIT 0 1"), "6 n -9007199254740993");
    EXPECT_TEXT(WITH_Z("i", "SORTBY 1 @z MAX 1"), "6 z -9007199254740993");
    EXPECT_TEXT(WITH_Z("i", "SORTBY 2 @z DESC MAX 1 APPLY to_str(@z) AS z"),
                "6 z 9223372036854775807");
    EXPECT_TEXT(WITH_Z("i", "FILTER @z==9007199254740993"), "1 z 9007199254740993");
    EXPECT_TEXT(WITH_Z("i", "FILTER @z==-9007199254740993"), "1 z -9007199254740993");
    EXPECT_TEXT(WITH_Z("i", "FILTER \"@z=='9007199254740992'\""), "1 z 9007199254740992");
    EXPECT_TEXT(WITH_Z("one", ""), "1 z 9007199254740993");
    /* The index has doubles. */
    EXPECT_TEXT(ask("FT.AGGREGATE i * FILTER @n==9007199254740993 LIMIT 0 0"), "2");
    fixture_close(&node);
}

TEST(aggregate, a_sortable_boolean_is_text_as_in_redis)
{
    fixture_open_sized(&node, MIB);
    add_goods();
    ask("FT.CREATE j ON JSON SCHEMA $.sold AS sold TAG SORTABLE");
    EXPECT_TEXT(ask("FT.AGGREGATE j * FILTER @sold"), "3 sold true sold false sold false");
    EXPECT_TEXT(ask("FT.AGGREGATE j * FILTER \"@sold=='true'\""), "1 sold true");
    fixture_close(&node);
}

TEST(aggregate, adjacent_limits_and_sorts_are_one_step)
{
    open_with_hashes();
    EXPECT_TEXT(ask("FT.AGGREGATE i * LIMIT 0 2 SORTBY 2 @n DESC"), "4 n 10 n 3");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LIMIT 1 1 APPLY -@n AS n SORTBY 1 @n"), "4 n -3");
    EXPECT_TEXT(ask("FT.AGGREGATE i * SORTBY 1 @n MAX 1 LIMIT 1 2"), "4 n 2 n 3");
    EXPECT_TEXT(ask("FT.AGGREGATE i * SORTBY 1 @n FILTER @n>1 LIMIT 0 2"), "3 n 2 n 3");
    fixture_close(&node);
}

TEST(aggregate, a_sortable_tag_ignores_case_unless_it_is_loaded)
{
    open_with_hashes();
    EXPECT_TEXT(ask("FT.AGGREGATE i @n<3 GROUPBY 1 @g REDUCE COUNT 0 AS c"), "1 g red c 2");
    EXPECT_TEXT(ask("FT.AGGREGATE i @n<3 LOAD 1 g GROUPBY 1 @g"), "2 g Red g red");
    fixture_close(&node);
}

TEST(aggregate, a_row_joins_a_group_for_each_item_of_a_list)
{
    open_with_hashes();
    EXPECT_TEXT(ask("FT.AGGREGATE i @n<4 APPLY split(@g) AS x GROUPBY 1 @x REDUCE SUM 1 n AS s"),
                "2 x blue s 3 x red s 6");
    EXPECT_TEXT(ask("FT.AGGREGATE i owl APPLY split(@g) AS x APPLY @x AS y GROUPBY 2 @x @y"),
                "4 x blue y blue x blue y red x red y blue x red y red");
    fixture_close(&node);
}

TEST(aggregate, reducers)
{
    static const char *const cases[][2] = {
        {"STDDEV 1 n", "1 r 1"},
        {"QUANTILE 2 n 0", "1 r 1"},
        {"QUANTILE 2 n 0.5", "1 r 2"},
        {"QUANTILE 3 n 1 100", "1 r 3"},
        {"COUNT_DISTINCTISH 1 g", "1 r 2"},
        {"FIRST_VALUE 1 n", "1 r 1"},
        {"FIRST_VALUE 3 n BY t", "1 r 2"},
        {"FIRST_VALUE 4 t BY n DESC", "1 r owl"},
        {"RANDOM_SAMPLE 2 n 0", "1 r"},
        {"QUANTILE 2 n 2", "ERR Percentage must be between 0.0 and 1.0"},
        {"SUM 2 n n", "ERR REDUCE sum does not take the argument 'n'"}};
    open_with_hashes();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        EXPECT_TEXT(ask("FT.AGGREGATE i @n<4 GROUPBY 0 REDUCE %s AS r", cases[i][0]), cases[i][1]);
    EXPECT_TEXT(ask("FT.AGGREGATE i @n<4 APPLY @n+1e14 AS n GROUPBY 0 REDUCE STDDEV 1 n AS r"),
                "1 r 1");
    EXPECT_TEXT(ask("FT.AGGREGATE i * SORTBY 2 n DESC GROUPBY 0 REDUCE FIRST_VALUE 1 t AS r"),
                "1 r elk");
    EXPECT_TEXT(ask("FT.AGGREGATE i * GROUPBY 0 REDUCE QUANTILE 2 @n 0.5"),
                "1 __generated_aliasquantilen,0.5 2");
    fixture_close(&node);
}

TEST(aggregate, a_sum_is_the_same_in_any_order_and_division)
{
    static const double cases[][5] = {{1e20, 0.1, -1e20, 0.1, 0.2},
                                      {DBL_MAX, DBL_MAX, -DBL_MAX, 0, DBL_MAX},
                                      {0x1p-1074, 0x1p-1074, 0, -0.0, 0x1p-1073},
                                      {1e300, 1, -1e300, 1, 0},
                                      {-INFINITY, 1, 2, 3, -INFINITY}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        for (uint32_t way = 0; way < 64; way++) {
            struct binned_sum parts[2] = {0};
            struct buf bytes = {0};
            for (uint32_t at = 0; at < 4; at++)
                binned_sum_add(&parts[way >> at & 1], cases[i][(at + way / 16) % 4]);
            binned_sum_encode(&parts[1], &bytes);
            struct reader reader = reader_of(buf_slice(&bytes));
            binned_sum_merge(&parts[0], &reader);
            EXPECT_TRUE(binned_sum_value(&parts[0]) == cases[i][4]);
            buf_close(&bytes);
        }
    }
}

TEST(aggregate, sort_keys_order_like_cells)
{
    const struct document_context context = {0};
    const struct cell cells[] = {cell_number(-INFINITY),
                                 cell_number(-2),
                                 cell_number(-0.0),
                                 cell_number(0),
                                 cell_number(0.5),
                                 cell_text(slice_text("")),
                                 cell_text(slice_text("a")),
                                 cell_text(slice_of("a\0", 3)),
                                 cell_text(slice_text("a\1")),
                                 cell_none()};
    const size_t count = sizeof cells / sizeof cells[0];
    for (size_t i = 0; i < 2 * count * count; i++) {
        const struct cell *pair[2] = {&cells[i / 2 % count], &cells[i / 2 / count]};
        struct buf keys[2] = {0};
        for (uint32_t at = 0; at < 2; at++) cell_put_sort_key(&context, pair[at], i % 2, &keys[at]);
        const int order = slice_compare(buf_slice(&keys[0]), buf_slice(&keys[1]));
        EXPECT_TRUE((order > 0) - (order < 0) == cell_compare(&context, pair[0], pair[1], i % 2));
        for (uint32_t at = 0; at < 2; at++) buf_close(&keys[at]);
    }
}

TEST(tagvals, it_omits_expired_and_forbidden_keys)
{
    open_with_hashes();
    ask("HSET k5 g five");
    ask("HSET k6 g six, n 6");
    EXPECT_TEXT(ask("FT.TAGVALS i g"), "blue five red six");
    ask("PEXPIRE k5 1000");
    ask("HPEXPIRE k6 1000 FIELDS 1 g");
    fixture_run(&node, 1001);
    EXPECT_TEXT(ask("FT.TAGVALS i g"), "blue red");
    EXPECT_HAS(ask("FT.TAGVALS i n"), "Not a tag field");
    EXPECT_HAS(ask("FT.TAGVALS i x"), "No such field");
    ask("ACL SETUSER u on nopass +@all ~k1");
    ask("AUTH u x");
    EXPECT_TEXT(ask("FT.TAGVALS i g"), "red");
    EXPECT_TEXT(HYBRID("fox VSIM @v $q LOAD 1 @n"), RESULTS(1, "n 1"));
    fixture_close(&node);
}

TEST(hybrid, it_fuses_ranks_or_scores)
{
    open_with_hashes();
    for (uint32_t i = 0; i < 2; i++, node.config.slice_units = 4) {
        EXPECT_TEXT(HYBRID("fox VSIM @v $q COMBINE RRF 2 CONSTANT 1"),
                    RESULTS(3, "__key k2 __score 0.833333333333 __key k1 __score 0.75 __key k3 "
                               "__score 0.333333333333"));
        EXPECT_TEXT(HYBRID("elk VSIM @v $q RANGE 2 RADIUS 1 YIELD_SCORE_AS near COMBINE LINEAR 6 "
                           "ALPHA 0 BETA 2 YIELD_SCORE_AS s LOAD 1 @n"),
                    RESULTS(3, "n 2 near 1 s 2 n 3 near 0.5 s 1 n 10 s 0"));
        EXPECT_TEXT(HYBRID("fox VSIM @v $q FILTER @n>2 COMBINE RRF 2 WINDOW 1 LOAD 1 @n"),
                    RESULTS(2, "n 1 n 3"));
        EXPECT_TEXT(HYBRID("elk VSIM @v $q KNN 2 K 1 GROUPBY 0 REDUCE SUM 1 @n AS s"),
                    RESULTS(1, "s 12"));
    }
    fixture_close(&node);
}

TEST(hybrid, errors_name_their_cause)
{
    open_with_hashes();
    EXPECT_HAS(HYBRID("fox VSIM @n $q"), "VECTOR field");
    EXPECT_HAS(HYBRID("fox VSIM @v $x"), "No such parameter");
    EXPECT_HAS(HYBRID("fox VSIM @v $q KNN 2 EF_RUNTIME 5"), "argument K");
    EXPECT_HAS(HYBRID("fox VSIM @v $q COMBINE LINEAR 2 ALPHA 1"), "BETA");
    EXPECT_HAS(HYBRID("fox VSIM @v $q WITHCURSOR"), "WITHCURSOR");
    EXPECT_HAS(HYBRID("fox YIELD_SCORE_AS s VSIM @v $q YIELD_SCORE_AS s"), "another name");
    EXPECT_HAS(HYBRID("'*=>[KNN 1 @v $q]' VSIM @v $q"), "use VSIM");
    fixture_close(&node);
}

/* Search on one node. tests/cluster/test_search.py has shards, failover and random queries. */
#include "node/search/search.h"

#include <math.h>

#include "node/engine/jobs/job_inner.h"
#include "node/engine/shard.h"
#include "storage/base/mem.h"
#include "tests/node/search_fixture.h"

static void open_with_documents(void)
{
    fixture_open_sized(&node, MIB);
    EXPECT_TEXT(ask("FT.CREATE i PREFIX 1 k SCHEMA t TEXT u TEXT WEIGHT 3 g TAG n NUMERIC "
                    "v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"),
                "OK");
    ask("HSET k1 n 1 t 'The quick, brown fox' g 'Red, dark-blue' v \"\\x03\\x00\"");
    ask("HSET k2 n 2 t 'brown quick foxes' u fox g red v \"\\x01\\xff\"");
    ask("HSET k3 n 3.5 t '\xC3\x84RGER a\\-b' g '' v \"\\x00\\x05\"");
    ask("HSET k4 n -inf");
    ask("HSET other n 1 t fox");
    ask("SET k5 fox");
}

static void add_many(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) ask("HSET k:%u n %u t 'word%u all' g g%u", i, i, i, i % 2);
}

TEST(search, words_prefixes_and_phrases)
{
    open_with_documents();
    EXPECT_TEXT(find("*"), "4 k4 k1 k2 k3");
    EXPECT_TEXT(find("FOX"), "2 k1 k2");
    EXPECT_TEXT(find("@t:\"fox\""), "1 k1");
    EXPECT_TEXT(find("@t|u:(fox \"foxes\")"), "1 k2");
    EXPECT_TEXT(find("@t:fox*"), "2 k1 k2");
    EXPECT_TEXT(ask("FT.SEARCH i @u:fox INFIELDS 1 t"), "0");
    EXPECT_TEXT(find("*xes | *rge*"), "2 k2 k3");
    EXPECT_TEXT(find("\"quick brown\""), "1 k1");
    EXPECT_TEXT(find("\"the brown quick\""), "0");
    EXPECT_TEXT(find("the"), "0");
    EXPECT_TEXT(find("the (a | \"foxes\") -the"), "1 k2");
    EXPECT_TEXT(find("\xC3\xA4rger a\\-b"), "1 k3");
    EXPECT_TEXT(find("ismissing(@t) | ismissing(@v)"), "1 k4");
    fixture_close(&node);
}

TEST(search, a_flushed_index_is_not_limited_like_a_new_one)
{
    open_with_documents();
    EXPECT_TEXT(find("fox"), "2 k1 k2");
    ask("SELECT 1");
    ask("EVAL \"for i = 1, 5000 do redis.call('set', string.rep('x', 900) .. i, 1) end\" 0");
    ask("SELECT 0");
    node.config.max_index_memory = memory_index_size(node.core->shard) / 95 * 100;

    EXPECT_TEXT(fixture_say(&node, "FLUSHDB\r\nHSET k1 n 1 t fox"), "+OK\r\n:2\r\n");
    EXPECT_TEXT(find("fox"), "1 k1");
    fixture_close(&node);
}

static void open_with_departments(void)
{
    static const char *const names[] = {
        "IT", "HR", "IT support", "HR support", "in the state of the art it", "state art"};
    open_with_documents();
    ask("DEL k1 k2 k3 k4");
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++)
        ask("HSET k%u n %u t '%s' u staff", 10 + i, i, names[i]);
}

TEST(search, a_stop_word_never_removes_a_condition)
{
    static const char *const conditions[] = {
        "\"IT\"",  "@t:\"IT\"", "@t:(\"IT\")", "@t:it",   "@t:(it)",     "@t:((it))",   "@t:(it|a)",
        "@t|u:it", "$p",        "@t:$p",       "@t:($p)", "(-(-@t:it))", "staff \"it\""};
    open_with_departments();
    for (size_t i = 0; i < sizeof conditions / sizeof conditions[0]; i++) {
        for (int dialect = 1; dialect <= 2; dialect++) {
            EXPECT_TEXT(ask("FT.SEARCH i '%s @n:[0 3]' NOCONTENT SORTBY n PARAMS 2 p IT DIALECT %d",
                            conditions[i], dialect),
                        "2 k10 k12");
        }
    }
    EXPECT_TEXT(find("@t:it | @n:[1 1]"), "4 k10 k11 k12 k14");
    EXPECT_TEXT(find("@t:(it a) staff"), "0");
    EXPECT_TEXT(find("@t:\"!?\" staff"), "0");
    EXPECT_TEXT(find("@t:(the support)"), "2 k12 k13");
    EXPECT_TEXT(find("(the a) (hr | -it) of"), "2 k11 k13");
    EXPECT_TEXT(find("-the"), "0");
    fixture_close(&node);
}

TEST(search, a_negated_stop_word_excludes_its_documents)
{
    open_with_departments();
    EXPECT_TEXT(find("-@t:\"IT\""), "3 k11 k13 k15");
    EXPECT_TEXT(find("@n:[0 2] -@t:(a | it)"), "1 k11");
    EXPECT_TEXT(find("state -\"of the\""), "1 k15");
    EXPECT_TEXT(find("state -\"the of\""), "2 k14 k15");
    EXPECT_TEXT(find("-@t:(it | hr)"), "1 k15");
    EXPECT_TEXT(find("@t:(-(hr | it))"), "1 k15");
    EXPECT_TEXT(find("@t:(support -it)"), "1 k13");
    EXPECT_TEXT(find("state -@u:it"), "2 k14 k15");
    fixture_close(&node);
}

TEST(search, a_phrase_needs_its_stop_words)
{
    open_with_departments();
    EXPECT_TEXT(find("@t:\"IT support\""), "1 k12");
    EXPECT_TEXT(find("@t:it.support"), "1 k12");
    EXPECT_TEXT(find("support -@t:\"IT support\""), "1 k13");
    EXPECT_TEXT(find("\"support it\" | \"a support\" | \"in state\" | \"it staff\""), "0");
    EXPECT_TEXT(find("\"the state of the art it\""), "1 k14");
    EXPECT_TEXT(find("\"state of an art\""), "0");
    EXPECT_TEXT(find("\"state art\""), "2 k14 k15");

    ask("FT.CREATE j ON JSON PREFIX 1 j SCHEMA $.t[*] AS t TEXT");
    ask("JSON.SET j1 $ '{\"t\":[\"it\",\"support\"]}'");
    ask("JSON.SET j2 $ '{\"t\":[\"a\",\"it support\"]}'");
    EXPECT_TEXT(ask("FT.SEARCH j '\"it support\"' NOCONTENT"), "1 j2");
    fixture_close(&node);
}

TEST(search, punctuation_splits_documents_and_queries_alike)
{
    open_with_documents();
    ask("HSET k6 n 6 t 'said \u201chello\u201d\u00a0COVID-19 v3.5 \u039f\u03a3'");
    ask("HSET k7 n 7 t 'covid vaccine'");
    EXPECT_TEXT(find("hello"), "1 k6");
    EXPECT_TEXT(find("\u201csaid\u2026hello\u201d"), "1 k6");
    EXPECT_TEXT(find("covid-19 v3.5 \u03bf\u03c2"), "1 k6");
    EXPECT_TEXT(find("covid -19"), "1 k7");
    EXPECT_TEXT(find("19-covid"), "0");
    EXPECT_TEXT(find("covid-1*"), "1 k6");
    fixture_close(&node);
}

TEST(search, a_noindex_field_sorts_but_matches_nothing)
{
    open_with_documents();
    ask("FT.CREATE j PREFIX 1 k SCHEMA t TEXT NOINDEX n NUMERIC SORTABLE NOINDEX");
    EXPECT_TEXT(ask("FT.SEARCH j '(@t:fox) | @n:[1 2]'"), "0");
    EXPECT_TEXT(ask("FT.SEARCH j * NOCONTENT SORTBY n DESC LIMIT 0 2"), "4 k3 k2");
    fixture_close(&node);
}

TEST(search, tags_and_numbers)
{
    open_with_documents();
    EXPECT_TEXT(find("@g:{RED}"), "2 k1 k2");
    EXPECT_TEXT(find("@g:{ none | dark\\-blue }"), "1 k1");
    EXPECT_TEXT(find("@g:{dark* | \"\"}"), "2 k1 k3");
    EXPECT_TEXT(find("@g:{dark\\*}"), "0");
    EXPECT_TEXT(find("@n:[(1 3.5]"), "2 k2 k3");
    EXPECT_TEXT(find("@n:[-inf (2]"), "2 k4 k1");
    EXPECT_TEXT(find("@n:[3 1]"), "0");
    EXPECT_TEXT(find("@n!=2 @n>=1"), "2 k1 k3");
    fixture_close(&node);
}

TEST(search, the_dialects_differ_in_precedence)
{
    open_with_documents();
    EXPECT_TEXT(find("@u:fox brown"), "1 k2");
    EXPECT_TEXT(ask("FT.SEARCH i '@u:fox brown' NOCONTENT"), "0");
    EXPECT_TEXT(find("@n:[1 1] | @n:[2 4] @g:{\"\"}"), "2 k1 k3");
    EXPECT_TEXT(ask("FT.SEARCH i '@n:[1 1] | @n:[2 4] @g:{\"\"}' NOCONTENT"), "1 k3");
    fixture_close(&node);
}

TEST(search, nearest_vectors_and_ranges)
{
    open_with_documents();
    EXPECT_TEXT(ask("FT.SEARCH i '*=>[KNN 2 @v $q]' RETURN 1 __v_score " ORIGIN),
                "2 k2 __v_score 2 k1 __v_score 9");
    EXPECT_TEXT(ask("FT.SEARCH i '(-@n:[2 2])=>[KNN 5 @v $q EF_RUNTIME 1 AS d]' RETURN 2 d d "
                    "SORTBY d DESC LIMIT 1 5 " ORIGIN),
                "2 k1 d 9");
    EXPECT_TEXT(ask("FT.SEARCH i '@v:[VECTOR_RANGE 9 $q]=>{$yield_distance_as: d} brown' SORTBY d "
                    "RETURN 1 d " ORIGIN),
                "2 k2 d 2 k1 d 9");
    fixture_close(&node);
}

TEST(search, distances_agree_with_a_plain_sum)
{
    float a[70];
    float b[70];
    for (uint32_t count = 1; count <= 70; count += 23) {
        double products = 0;
        double squares = 0;
        for (uint32_t i = 0; i < count; i++) {
            a[i] = (float)(i % 7) - 2;
            b[i] = (float)(i % 5) / 4;
            products += a[i] * b[i];
            squares += (a[i] - b[i]) * (a[i] - b[i]);
        }
        struct vector_format format = {.metric = VECTOR_L2, .dimensions = count};
        EXPECT_TRUE(vector_distance(&format, a, b, 0) == squares);
        format.metric = VECTOR_IP;
        EXPECT_TRUE(vector_distance(&format, a, b, 0) == 1 - products);
    }
    const struct vector_format half = {VECTOR_FLOAT16, VECTOR_COSINE, 2};
    EXPECT_TRUE(vector_decode(&half, slice_of("\x00\x42\x00\xC4", 4), a)); /* 3 and -4 */
    EXPECT_TRUE(a[0] == 0.6F && a[1] == -0.8F);
    EXPECT_TRUE(!vector_decode(&half, slice_of("\x00\x42\x00\x7C", 4), a)); /* infinity */
}

TEST(search, scores_are_bm25)
{
    open_with_documents();
    EXPECT_TEXT(ask("FT.SEARCH i fox NOCONTENT"), "2 k2 k1"); /* The field u has more weight. */
    /* One of four documents has the word. It has 3 words, and all have 9. */
    const double score = log(1 + 3.5 / 1.5) * 2.2 / (1 + 1.2 * (0.25 + 0.75 * 3 / 2.25));
    const char *reply = ask("FT.SEARCH i @t:fox VERBATIM WITHSCORES NOCONTENT");
    EXPECT_TRUE(fabs(strtod(reply + strlen("1 k1 "), NULL) - score) < 1e-9);
    EXPECT_TEXT(ask("FT.SEARCH i '(@t:fox=>{$weight:9}) | @u:fox' VERBATIM NOCONTENT DIALECT 2"),
                "2 k1 k2");
    fixture_close(&node);
}

TEST(search, json_documents)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i ON JSON SCHEMA $.g[*] AS g TAG $.on AS on TAG $.n AS n NUMERIC $.t AS t TEXT "
        "$.v AS v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC IP");
    ask("JSON.SET a $ '{\"g\":[\"x,y\",\"z\"],\"on\":true,\"n\":[1,9],\"t\":[\"b c\",\"d\"]}'");
    ask("JSON.SET b $ '{\"n\":2,\"on\":null,\"v\":[0.5,1]}'");
    ask("JSON.SET c $ '{\"n\":\"3\"}'");
    ask("HSET d n 1");
    EXPECT_TEXT(find("*"), "2 a b");
    EXPECT_TEXT(find("@g:{x\\,y} @on:{true} @n:[5 9] \"b c\""), "1 a");
    EXPECT_TEXT(find("\"c d\""), "0");
    EXPECT_TEXT(ask("FT.SEARCH i '*=>[KNN 9 @v $q AS d]' PARAMS 2 q \"\\x02\\x03\" DIALECT 2"),
                "1 b d -3 $ {\"n\":2,\"on\":null,\"v\":[0.5,1]}");
    EXPECT_TEXT(ask("FT.SEARCH i @g:{z} RETURN 6 g $.t AS text absent on"),
                "1 a g x,y text [\"b c\",\"d\"] on 1");
    EXPECT_HAS(ask("FT.INFO i"), "failures 1 last indexing error n: the value is not a number last "
                                 "indexing error key c");
    ask("JSON.SET c $.n 3");
    ask("JSON.DEL b $.n");
    EXPECT_TEXT(find("*"), "3 a c b");
    EXPECT_HAS(ask("FT.INFO i"), "hash_indexing_failures 0");
    fixture_close(&node);
}

TEST(search, aggregation)
{
    open_with_documents();
    ask("HSET k6 n 6 g red");
    EXPECT_TEXT(ask("FT.AGGREGATE i @n>0 GROUPBY 1 @g REDUCE COUNT 0 REDUCE AVG 1 n AS mean "
                    "FILTER \"@g == 'red' || @mean > 3\" APPLY '-2^2 + floor(@mean) * 2' AS x "
                    "SORTBY 2 @x DESC MAX 1"),
                "2 g red __generated_aliascount 2 mean 4 x 4");
    EXPECT_TEXT(ask("FT.AGGREGATE i * APPLY lower(@g) AS l GROUPBY 0 REDUCE TOLIST 1 l AS all "
                    "REDUCE COUNT_DISTINCT 1 g AS kinds REDUCE MAX 1 n AS top"),
                "1 all  red red, dark-blue kinds 3 top 6");
    EXPECT_TEXT(ask("FT.AGGREGATE i '*=>[KNN 2 @v $q AS d]' LOAD 3 @__key AS k LIMIT 1 1 " ORIGIN),
                "2 k k1 d 9");
    EXPECT_TEXT(ask("FT.AGGREGATE i @n>5 LOAD *"), "1 n 6 g red");
    ask("HSET k6 n 1767119114.123");
    EXPECT_TEXT(ask("FT.AGGREGATE i @n>5 APPLY 2^62 AS x LOAD 1 n"),
                "1 x 4611686018427387904 n 1767119114.123");
    fixture_close(&node);
}

TEST(search, both_commands_sort_alike)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i ON JSON SCHEMA $.a AS a TEXT SORTABLE $.b AS b TEXT");
    ask("JSON.SET k1 $ '{\"a\":\"Banana\",\"b\":[null,\"z%0200d\"]}'", 0);
    ask("JSON.SET k2 $ '{\"a\":\"apple\",\"b\":[\"zz\"]}'");
    ask("JSON.SET k3 $ '{\"a\":\"cherry\",\"b\":[\"b\"]}'");
    EXPECT_TEXT(ask("FT.SEARCH i * NOCONTENT SORTBY b"), "3 k3 k1 k2");
    EXPECT_TEXT(ask("FT.SEARCH i * NOCONTENT SORTBY a"), "3 k1 k2 k3");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 1 a SORTBY 1 @a"), "3 a Banana a apple a cherry");

    /* SORTABLE ignores case only in hashes. */
    ask("FT.CREATE h SCHEMA a TEXT SORTABLE");
    ask("HSET h1 a Banana");
    ask("HSET h2 a apple");
    ask("HSET h3 a cherry");
    EXPECT_TEXT(ask("FT.SEARCH h * NOCONTENT SORTBY a"), "3 h2 h1 h3");
    EXPECT_TEXT(ask("FT.AGGREGATE h * LOAD 1 a SORTBY 1 @a"), "3 a apple a Banana a cherry");
    EXPECT_TEXT(ask("FT.AGGREGATE h * LOAD 1 a SORTBY 2 @a DESC LIMIT 1 1"), "3 a Banana");

    EXPECT_TEXT(ask("FT.AGGREGATE i * SORTBY 1 @b MAX 1"), "3 b b");
    EXPECT_TEXT(ask("FT.AGGREGATE i * FILTER 1 SORTBY 1 @b MAX 1"), "3 b b");
    fixture_close(&node);
}

TEST(search, an_aggregation_loads_only_the_rows_within_its_limit)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC");
    add_many(400);
    node.config.slice_units = 32;
    uint64_t turns[2];
    for (uint32_t i = 0; i < 2; i++) {
        const uint64_t before = node.core->stats.turns_total;
        EXPECT_TEXT(ask("FT.AGGREGATE i * %s SORTBY 2 @n ASC MAX 2 LOAD 1 g",
                        i == 0 ? "" : "LIMIT 0 400 FILTER 1"),
                    "400 n 0 g g0 n 1 g g1");
        turns[i] = node.core->stats.turns_total - before;
    }
    EXPECT_TRUE(2 * turns[0] < turns[1]);
    fixture_close(&node);
}

TEST(search, what_is_not_supported_is_rejected_by_name)
{
    static const char *const cases[][2] = {
        {"FT.CREATE j LANGUAGE chinese SCHEMA a TEXT", "'chinese'"},
        {"FT.CREATE j SKIPINITIALSCAN SCHEMA a TEXT", "'SKIPINITIALSCAN'"},
        {"FT.CREATE j SCHEMA a GEOSHAPE", "'GEOSHAPE'"},
        {"FT.CREATE j SCHEMA a TEXT PHONETIC dm:en", "'PHONETIC'"},
        {"FT.CREATE j SCHEMA a VECTOR FLAT 6 TYPE INT32 DIM 1 DISTANCE_METRIC L2", "'INT32'"},
        {"FT.CREATE j SCHEMA a VECTOR FLAT 2 DIM 1", "needs TYPE"},
        {"FT.CREATE j SCHEMA a TEXT a TAG", "Duplicate field"},
        {"FT.CREATE j ON JSON SCHEMA $[ TEXT", "Invalid JSONPath"},
        {"FT.CREATE i SCHEMA a TEXT", "Index already exists"},
        {"FT.ALTER i SCHEMA DROP a TEXT", "does not support"},
        {"FT.AGGREGATE i * SORTBY 1 @n DESC", "count of SORTBY"},
        {"FT.SEARCH i * FILTER t 1 2", "needs a NUMERIC field"},
        {"FT.AGGREGATE i * APPLY @n*2 AS x LOAD 3 g AS n", "more than once"},
        {"FT.SEARCH i 'fox | (red=>[KNN 1 @v $q])' " ORIGIN, "KNN within"},
        {"FT.SEARCH j *", "no such index"},
        {"FT.DROPINDEX j", "Unknown Index name"},
        {"FT.SEARCH i * EXPANDER x", "'EXPANDER'"},
        {"FT.SEARCH i * DIALECT 3", "DIALECT"},
        {"FT.SEARCH i fox SCORER BM25STD.NORM", "'BM25STD.NORM'"},
        {"FT.SEARCH i %fox*%", "fuzzy"},
        {"FT.SEARCH i fox=>{$phonetic:true}", "'phonetic'"},
        {"FT.SEARCH i @x:fox", "Unknown field 'x'"},
        {"FT.SEARCH i @g:red", "write @g:{tag}"},
        {"FT.SEARCH i (fox", "Syntax error"},
        {"FT.SEARCH i * SORTBY x", "'x' not loaded"},
        {"FT.SEARCH i '*=>[KNN 1 @v $q]' PARAMS 2 q abc", "blob size (3)"},
        {"FT.SEARCH i '*=>[KNN 1 @v $q]'", "No such parameter 'q'"},
        {"FT.AGGREGATE i * APPLY title(@t) AS x", "title"},
        {"FT.AGGREGATE i * GROUPBY 0 REDUCE HLL_SUM 1 n", "'HLL_SUM'"},
        {"EVAL \"return redis.call('FT.SEARCH', 'i', '*')\" 0", "not allowed"}};
    open_with_documents();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        EXPECT_HAS(ask("%s", cases[i][0]), cases[i][1]);
    EXPECT_TEXT(ask("FT._LIST"), "i");
    fixture_close(&node);
}

TEST(search, expired_keys_and_fields_do_not_match)
{
    open_with_documents();
    node.config.sweep_interval_ms = 60000;
    ask("PEXPIRE k1 50");
    ask("HPEXPIRE k2 50 FIELDS 1 g");
    ask("HPEXPIRE k4 50 FIELDS 1 n");
    EXPECT_TEXT(find("@g:{red}"), "2 k1 k2");
    node.now_ms += 50;
    node.wall_ms += 50;
    EXPECT_TEXT(find("-@g:{red}"), "2 k2 k3");
    fixture_close(&node);
}

TEST(search, a_user_finds_and_drops_only_permitted_keys)
{
    open_with_documents();
    ask("ACL SETUSER u on nopass %%R~k[23] +@search");
    ask("AUTH u any");
    EXPECT_TEXT(find("*"), "2 k2 k3");
    EXPECT_TEXT(find("*=>[KNN 2 @v $q]"), "2 k2 k3");
    EXPECT_HAS(ask("FT.DROPINDEX i DD"), "NOPERM");
    EXPECT_TEXT(find("*"), "2 k2 k3");
    fixture_close(&node);
}

TEST(search, a_selector_grants_keys_only_with_its_commands)
{
    open_with_documents();
    ask("ACL SETUSER u on nopass ~k1* +@all '(+exists ~*)'");
    ask("AUTH u any");
    EXPECT_TEXT(find("*"), "1 k1");
    EXPECT_TEXT(ask("FT.AGGREGATE i * LOAD 1 n"), "1 n 1");
    EXPECT_HAS(ask("FT.DROPINDEX i DD"), "NOPERM");
    EXPECT_HAS(ask("FT.DROPINDEX i"), "NOPERM");
    EXPECT_HAS(ask("FT.CREATE j PREFIX 2 k1 k2 SCHEMA n NUMERIC"), "NOPERM");
    EXPECT_TEXT(ask("FT.CREATE j PREFIX 1 k1 SCHEMA n NUMERIC"), "OK");
    EXPECT_TEXT(ask("FT.DROPINDEX j"), "OK");
    send_as(1, "FLUSHDB");
    EXPECT_TEXT(reply_of(1), "OK");
    EXPECT_HAS(ask("FT.CREATE i PREFIX 1 k1 SCHEMA n NUMERIC"), "NOPERM");
    fixture_close(&node);
}

TEST(search, indexes_follow_flushes_swaps_and_restarts)
{
    open_with_documents();
    ask("SWAPDB 0 1");
    EXPECT_TEXT(find("*"), "0");
    ask("SWAPDB 0 1");
    fixture_restart(&node);
    EXPECT_TEXT(find("fox"), "2 k1 k2");
    ask("FLUSHALL");
    ask("HSET k7 n 1 t fox");
    EXPECT_TEXT(find("fox"), "1 k7");
    EXPECT_TEXT(ask("FT.CREATE i SCHEMA n NUMERIC"), "OK");
    EXPECT_TEXT(ask("FT.CREATE i SCHEMA n NUMERIC"), "Index already exists");
    EXPECT_TEXT(find("fox"), "0");
    fixture_close(&node);
}

TEST(search, dropping_deletes_the_documents_only_with_dd)
{
    open_with_documents();
    ask("FT.CREATE j PREFIX 1 o SCHEMA n NUMERIC");
    EXPECT_TEXT(ask("FT.DROPINDEX j"), "OK");
    EXPECT_TEXT(ask("FT.DROPINDEX i DD"), "OK");
    EXPECT_TEXT(ask("FT._LIST"), "");
    EXPECT_TEXT(ask("EXISTS k1 k2 k3 k4"), "0");
    EXPECT_TEXT(ask("EXISTS other k5"), "2");
    EXPECT_EQ(store_changes(node.core->shard->store)->derived_size, 0);
    fixture_close(&node);
}

TEST(search, a_build_shows_progress_and_a_search_waits_for_it)
{
    fixture_open_sized(&node, MIB);
    add_many(400);
    node.config.slice_units = 64;
    ask("FT.CREATE i SCHEMA t TEXT n NUMERIC");
    send_as(1, "FT.SEARCH i all LIMIT 0 0");
    fixture_run(&node, 20);
    EXPECT_HAS(ask("FT.INFO i"), "indexing 1 percent_indexed 0.");
    EXPECT_TEXT(ask("DEL k:0 k:399"), "2");
    EXPECT_EQ(node.clients[1].out.size, 0);
    EXPECT_TEXT(reply_of(1), "398");
    EXPECT_HAS(ask("FT.INFO i"), "indexing 0 percent_indexed 1 ");
    fixture_close(&node);
}

TEST(search, writers_do_not_starve_a_build)
{
    fixture_open_sized(&node, MIB);
    add_many(400);
    node.config.slice_units = 64;
    ask("FT.CREATE i SCHEMA t TEXT");
    send_as(1, "FT.SEARCH i word399 NOCONTENT");
    for (uint32_t i = 0; i < 3000 && node.clients[1].out.size == 0; i++) {
        char line[64];
        for (uint32_t key = 0; key < 20; key++) {
            (void)snprintf(line, sizeof line, "HSET k:%u t a%u,b,c,d,e,f,g,h\r\n", key, i);
            fixture_put(&node, 2, line);
        }
        fixture_run(&node, 1);
    }
    EXPECT_TRUE(node.clients[1].out.size > 0);
    EXPECT_TEXT(reply_of(1), "1 k:399");
    fixture_close(&node);
}

TEST(search, a_long_search_runs_in_slices_and_sees_one_state)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT n NUMERIC");
    add_many(400);
    node.config.slice_units = 8;
    send_as(1, "FT.SEARCH i all SORTBY n DESC LIMIT 0 200 RETURN 1 n");
    fixture_run(&node, 5);
    EXPECT_TEXT(ask("DEL k:399 k:200"), "2");
    EXPECT_TEXT(ask("FT.DROPINDEX i"), "OK");
    EXPECT_EQ(node.clients[1].out.size, 0);
    EXPECT_HAS(reply_of(1), "400 k:399 n 399 k:398 ");
    EXPECT_HAS(reply_of(1), " k:200 n 200");
    fixture_close(&node);
}

/* The search waits for one write, restarts as a job and waits for another. The job begins with the swap in flight,
 * and gets its next turn after the index is rebuilt. */
static void search_during_swap(bool takes_locks)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT n NUMERIC");
    ask("HSET k:0 t all n 0 g other");
    ask("SWAPDB 0 1");
    add_many(400);
    EXPECT_TEXT(ask("FT.SEARCH i all LIMIT 0 0"), "400");
    node.config.slice_units = 30;

    node.disk.latency_min = node.disk.latency_max = 20;
    send_as(1, "SET earlier 1");
    send_as(2, "FT.SEARCH i all SORTBY n LIMIT 0 1 RETURN 1 g");
    if (takes_locks) node.clients[2].session->head.task.snapshot_count = UINT8_MAX;
    node.clients[2].session->head.task.pauses_expiry = takes_locks; /* It then keeps its lock. */
    send_as(0, "SWAPDB 0 1"); /* Its estimate of the memory waits for the first write too. */
    send_as(3, "SET later 1");
    const struct head_task *task = &node.clients[2].session->head.task;
    for (int i = 0; i < 100 && task->job == NULL; i++) fixture_run(&node, 1);
    (void)distributed_restart_of(node.clients[2].session); /* Only such a session is parked. */
    task->job->is_asleep = true;
    fixture_run(&node, 100);
    if (task->job != NULL) job_wake(task->job);
    EXPECT_TEXT(reply_of(2), "1 k:0 g other");
    fixture_close(&node);
}

TEST(search, a_swap_in_flight_does_not_mix_two_databases)
{
    search_during_swap(true);
    search_during_swap(false);
}

TEST(search, a_long_search_times_out_and_delays_no_writer)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT");
    add_many(400);
    node.config.slice_units = 8;
    for (uint32_t i = 0; i < 3; i++) {
        static const char *const options[] = {"", "TIMEOUT 200", "TIMEOUT 0"};
        struct buf line = {0};
        buf_text(&line, "FT.SEARCH i '");
        for (uint32_t word = 0; word < 100; word++) buf_text(&line, "*ord* ");
        buf_printf(&line, "' NOCONTENT %s%c", options[i], 0);
        node.config.search_timeout_ms = i == 1 ? 0 : 200;
        send_as(1, (const char *)line.data);
        buf_close(&line);
        fixture_run(&node, 100);
        EXPECT_EQ(strtoul(ask("INCR writes"), NULL, 10), i + 1);
        EXPECT_EQ(node.clients[1].out.size, 0);
        EXPECT_HAS(reply_of(1), i < 2 ? "Timeout limit was reached" : "400");
    }
    fixture_close(&node);
}

static void add_unique_words(uint32_t count)
{
    struct buf text = {0};
    for (uint32_t i = 0; i < count; i++) {
        text.size = 0;
        for (uint32_t word = 0; word < 100; word++) buf_printf(&text, "x%uy%u,", i, word);
        EXPECT_TEXT(ask("HSET k:%u t %.*s", i, (int)text.size, (const char *)text.data), "1");
    }
    buf_close(&text);
}

TEST(search, eviction_frees_no_more_than_an_index_needs)
{
    for (uint32_t is_created_first = 0; is_created_first < 2; is_created_first++) {
        fixture_open_sized(&node, MIB);
        node.config.max_index_memory = 2 * MIB;
        EXPECT_TEXT(ask("CONFIG SET maxmemory-policy allkeys-lru"), "OK");
        if (is_created_first) ask("FT.CREATE i SCHEMA t TEXT");
        add_unique_words(400);
        if (!is_created_first) ask("FT.CREATE i SCHEMA t TEXT");
        fixture_run(&node, 2000);
        const uint64_t count = strtoul(ask("DBSIZE"), NULL, 10);
        EXPECT_TRUE(count < 400);
        EXPECT_EQ(strtoul(ask("FT.SEARCH i * LIMIT 0 0"), NULL, 10), count);
        EXPECT_TRUE(store_memory(node.core->shard->store)->used_size > 1700 * KIB);
        fixture_close(&node);
    }
}

TEST(search, an_index_that_was_full_fits_after_a_restart)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT");
    add_unique_words(100);
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "100");
    const uint64_t size = store_changes(node.core->shard->store)->derived_size;
    node.config.max_index_memory = store_memory(node.core->shard->store)->load;
    fixture_restart(&node);
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "100");
    /* A key may be indexed twice, as after the replay of its write. */
    for (uint32_t i = 0; i < 100; i++) EXPECT_TEXT(ask("EXPIRE k:%u 999", i), "1");
    EXPECT_TEXT(ask("FT.SEARCH i x7y7 NOCONTENT"), "1 k:7");
    EXPECT_TRUE(store_changes(node.core->shard->store)->derived_size < size + size / 50);
    fixture_close(&node);
}

TEST(search, an_index_that_never_fitted_leaves_room_for_writes_after_a_restart)
{
    fixture_open_sized(&node, MIB);
    node.config.memory_size = 8 * MIB; /* 1 MiB of index. */
    add_unique_words(200);
    ask("FT.CREATE i SCHEMA t TEXT");
    for (uint32_t i = 0; i < 2; i++) {
        if (i > 0) fixture_restart(&node);
        fixture_run(&node, 5000);
        EXPECT_HAS(ask("FT.SEARCH i x7y7"), "OOM the search index does not fit");
        EXPECT_TEXT(ask("SET other%u 1", i), "OK");
    }
    node.config.memory_size = 64 * MIB;
    fixture_run(&node, 1000);
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "200");
    fixture_close(&node);
}

TEST(search, the_matches_of_a_path_may_not_exhaust_the_heap)
{
    fixture_open_sized(&node, MIB);
    /* Each of the nested arrays has all numbers among its descendants. */
    ask("EVAL \"redis.call('JSON.SET', 'k', '$', ('['):rep(40) .. ('1,'):rep(3000) .. '[1' .. "
        "(']'):rep(41))\" 1 k");
    const uint64_t heap_size_max = node.config.heap_size_max;
    node.config.memory_size = 1024 * MIB;
    node.config.heap_size_max = mem_used() + node.config.memory_size / 16 + MIB;
    EXPECT_TEXT(ask("FT.CREATE i ON JSON SCHEMA $..*..[?(@==1)] AS n NUMERIC"), "OK");
    EXPECT_HAS(ask("FT.SEARCH i @n==1 NOCONTENT"), "OOM the search index does not fit");
    EXPECT_HAS(ask("FT.INFO i"), "does not fit in memory last indexing error key k");
    node.config.heap_size_max = heap_size_max;
    fixture_run(&node, 1000);
    EXPECT_TEXT(ask("FT.SEARCH i @n==1 NOCONTENT"), "1 k");
    fixture_close(&node);
}

static char last_line[1024];

static void keep_line(void *context, const struct net_line *line)
{
    (void)context;
    (void)snprintf(last_line, sizeof last_line, "%s", line->text);
}

TEST(search, the_log_has_the_definition_of_a_dropped_index)
{
    fixture_open_sized(&node, MIB);
    node.net.log = keep_line;
    ask("SELECT 2");
    ask("FT.CREATE i PREFIX 1 k: SCHEMA t TEXT n NUMERIC");
    EXPECT_TEXT(ask("FT.DROPINDEX i"), "OK");
    fixture_run(&node, 10);
    EXPECT_HAS(last_line, "'i' of database 2 was dropped; its definition was: PREFIX 1 k: SCHEMA t "
                          "TEXT n NUMERIC");
    fixture_close(&node);
}

TEST(search, a_repeated_word_is_not_priced_as_new)
{
    struct buf text = {0};
    for (uint32_t i = 0; i < 900; i++) buf_text(&text, "x,");
    fixture_open_sized(&node, MIB);
    ask("HSET k t %.*s", (int)text.size, (const char *)text.data);
    node.config.max_index_memory = store_memory(node.core->shard->store)->load + 128 * KIB;
    ask("FT.CREATE i SCHEMA t TEXT");
    EXPECT_TEXT(ask("FT.SEARCH i x NOCONTENT"), "1 k");
    buf_close(&text);
    fixture_close(&node);
}

TEST(search, an_index_counts_toward_the_memory_limit)
{
    fixture_open_sized(&node, MIB);
    add_many(600);
    const uint64_t used = store_memory(node.core->shard->store)->load;
    node.config.max_index_memory = used + 64 * KIB;
    ask("FT.CREATE i SCHEMA t TEXT n NUMERIC");
    EXPECT_HAS(find("all"), "OOM the search index does not fit");
    EXPECT_HAS(ask("FT.INFO i"), "OOM failure");
    EXPECT_HAS(ask("FT.INFO i"), "does not fit in memory last indexing error key k:");
    EXPECT_TRUE(store_memory(node.core->shard->store)->load <= node.config.max_index_memory);
    node.config.max_index_memory = used + MIB;
    fixture_run(&node, 400);
    EXPECT_HAS(find("all"), "600 k:0 k:1 ");
    /* Writes are rejected before the index would have to stall. */
    uint32_t count = 600;
    while (count < 9000 &&
           ask("HSET k:%u t 'a%u b%u c%u all'", count, count, count, count)[0] == '1')
        count++;
    EXPECT_HAS(reply_of(0), "OOM");
    EXPECT_EQ(strtoul(find("all"), NULL, 10), count);
    EXPECT_TEXT(ask("FT.DROPINDEX i"), "OK");
    fixture_run(&node, 10);
    EXPECT_TEXT(ask("HSET another t 1"), "1");
    fixture_close(&node);
}

/* The query language: stems, tokens, fuzzy words, locations, proximity and scorers. */
#include "node/search/search_query.h"

#include <math.h>

#include "storage/base/prng.h"
#include "tests/node/search_fixture.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* Stores each of the @texts, up to a NULL, in the field t of k0, k1 and so on. */
static void open_with(const char *options, const char *const *texts)
{
    fixture_open_sized(&node, MIB);
    EXPECT_TEXT(ask("FT.CREATE i %s SCHEMA t TEXT u TEXT NOSTEM g TAG n NUMERIC p GEO", options),
                "OK");
    for (uint32_t i = 0; texts[i] != NULL; i++) ask("HSET k%u n %u t '%s'", i, i, texts[i]);
}
#define OPEN(options, ...) open_with(options, (const char *const[]){__VA_ARGS__, NULL})

/* In dialect 1, unless the @options have another. */
static const char *find_with(const char *query, const char *options)
{
    return ask("FT.SEARCH i \"%s\" NOCONTENT SORTBY n %s", query, options);
}

static bool k0_scores(const char *query, const char *scorer, double expected)
{
    const char *reply = ask("FT.SEARCH i '%s' NOCONTENT WITHSCORES SCORER %s", query, scorer);
    const char *row = strstr(reply, " k0 ");
    return row != NULL && fabs(strtod(row + strlen(" k0 "), NULL) - expected) < 1e-6;
}

/* ---- words ----------------------------------------------------------------------------------- */

TEST(search_query, a_word_finds_its_other_forms)
{
    OPEN("", "Star Wars", "war", "warring states", "warm", "ups");
    ask("HSET k5 n 5 u wars g wars");
    EXPECT_TEXT(find("war"), "3 k0 k1 k2");
    EXPECT_TEXT(find("wars"), "4 k0 k1 k2 k5");
    EXPECT_TEXT(find("warred -state"), "2 k0 k1");
    EXPECT_TEXT(find_with("$w", "PARAMS 2 w WARRED"), "3 k0 k1 k2");
    EXPECT_TEXT(find_with("war", "VERBATIM"), "1 k1");
    EXPECT_TEXT(find("\"war\" | \"star war\" | @g:{war} | @u:war"), "1 k1");
    EXPECT_TEXT(find("up"), "0"); /* A document's word needs four bytes. */
    ask("HSET k0 t peace");
    ask("DEL k1");
    EXPECT_TEXT(find("war"), "1 k2");
    fixture_close(&node);
}

TEST(search_query, the_index_and_the_query_have_a_language)
{
    OPEN("LANGUAGE German", "H\u00e4user", "Haus", "walking", "walk");
    EXPECT_TEXT(find("hauses"), "2 k0 k1");
    EXPECT_TEXT(find("walking"), "1 k2");
    EXPECT_TEXT(find_with("walking", "LANGUAGE english"), "2 k2 k3");
    EXPECT_HAS(find_with("walk", "LANGUAGE klingon"), "'klingon'");
    fixture_close(&node);
}

TEST(search_query, case_is_folded_fully)
{
    OPEN("STOPWORDS 1 DA\u00df", "Stra\u00dfe", "\u0130zmir", "\ufb01n", "caf\xE9s");
    ask("HSET k0 g Ma\u00df");
    EXPECT_TEXT(find("\"STRASSE\" dass @g:{MASS}"), "1 k0");
    EXPECT_TEXT(find("izmir | FIN | CAF\xE9S"), "3 k1 k2 k3");
    fixture_close(&node);
}

TEST(search_query, fuzzy_words_count_characters)
{
    OPEN("", "cart", "card", "c\u00e4rt", "carts", "art", "crat", "dog", "");
    EXPECT_TEXT(find("%CART%"), "5 k0 k1 k2 k3 k4");
    EXPECT_TEXT(find("%%cart%% -%cart%"), "1 k5");
    EXPECT_TEXT(find("@t:%%%o%%%"), "2 k4 k6");
    EXPECT_TEXT(find_with("%$w%", "PARAMS 2 w dig"), "1 k6");
    EXPECT_HAS(find("%%%%cart%%%%"), "one to three");
    EXPECT_HAS(find("%%cart%"), "expected %");
    EXPECT_HAS(ask("FT.SEARCH i %%%0129d%%", 0), "128 characters");
    fixture_close(&node);
}

TEST(search_query, wildcards_match_words_and_tags)
{
    OPEN("", "banana", "b\u00e4nd", "ban");
    ask("HSET k0 g a*b");
    ask("HSET k1 g axb");
    EXPECT_TEXT(find_with("w'B?n?*'", "DIALECT 2"), "2 k0 k1");
    EXPECT_TEXT(find_with("@t:w'$w'", "PARAMS 2 w *ana DIALECT 2"), "1 k0");
    EXPECT_TEXT(find_with("@g:{w'a*b'}", "DIALECT 2"), "2 k0 k1");
    EXPECT_TEXT(find_with("@g:{w'a\\\\*b'}", "DIALECT 2"), "1 k0");
    fixture_close(&node);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

TEST(search_query, punctuation_without_a_meaning_separates_words)
{
    static const char *const queries[] = {"red, boot",
                                          "boot?",
                                          "TCP/IP",
                                          "red & boot!",
                                          "boots' red.",
                                          "#red + $ @ <boot>",
                                          "@t:(ip/tcp)",
                                          "*$w*",
                                          "*$w",
                                          "tcp.i*",
                                          "red ismissing ( @u )",
                                          "red @t:~none",
                                          "@n:[-$x,+$x]",
                                          "@n <= .5"};
    OPEN("", "red trail boot, TCP/IP", "hat");
    for (size_t i = 0; i < COUNT_OF(queries); i++) {
        EXPECT_TEXT(find_with(queries[i], "PARAMS 4 w ail x 0.5"), "1 k0");
        EXPECT_TEXT(find_with(queries[i], "PARAMS 4 w ail x 0.5 DIALECT 2"), "1 k0");
    }
    EXPECT_TEXT(find(""), "0");
    EXPECT_TEXT(find(" ?! "), "0");

    static const char *const errors[] = {"@t:? @n>0", "@t:(!) hat", "red: boot", "\"red",
                                         "red |",     "@n=1",       "@g:{}",     "@t>1"};
    for (size_t i = 0; i < COUNT_OF(errors); i++) EXPECT_HAS(find(errors[i]), "Syntax error");
    fixture_close(&node);
}

TEST(search_query, dialect_1_has_its_own_quotes_and_precedence)
{
    OPEN("", "red trail boot", "hat", "it is blue");
    ask("HSET k1 u blue");
    EXPECT_TEXT(find_with("@t:'the red boots'", ""), "1 k0");
    EXPECT_TEXT(find_with("@t:'%rod%' @t:'tra*'", ""), "1 k0");
    EXPECT_TEXT(find_with("@t:'red boot'", "DIALECT 2"), "0");
    EXPECT_TEXT(find_with("'it' @n:[0 9]", ""), "1 k2");
    EXPECT_TEXT(find_with("it @n:[0 9]", "NOSTOPWORDS"), "1 k2");
    EXPECT_TEXT(find_with("@t:red|none|blue", ""), "2 k0 k2");
    EXPECT_TEXT(find_with("@t:red|blue", "DIALECT 2"), "3 k0 k1 k2");
    EXPECT_TEXT(find_with("@t:red | (@u:blue)", ""), "2 k0 k1");
    EXPECT_TEXT(find_with("@n:[0 1] red|blue", ""), "2 k0 k1");
    EXPECT_TEXT(find_with("-@t:it|red", ""), "1 k1");
    fixture_close(&node);
}

TEST(search_query, tags_in_parameters_and_quotes)
{
    OPEN("", "one", "two");
    ask("HSET k0 g a@b.com");
    ask("HSET k1 g dom\\user");
    EXPECT_TEXT(find_with("@g:{$a|$b}", "PARAMS 4 a a\\@b\\.com b dom\\user"), "2 k0 k1");
    EXPECT_TEXT(find("@g:{*\"@b.com\"} @g:{*\"@b\"*} @g:{\"a@\"*}"), "1 k0");
    EXPECT_TEXT(find("@g:{\"dom\\user\"}"), "1 k1");
    fixture_close(&node);
}

/* ---- version 1 ------------------------------------------------------------------------------- */

static void describe(const struct schema *schema, const struct search_query *query, struct buf *out)
{
    static const char *const names[] = {[SEARCH_TERMS] = "term",
                                        [SEARCH_PHRASE] = "phrase",
                                        [SEARCH_ALL] = "all",
                                        [SEARCH_AND] = "and",
                                        [SEARCH_OR] = "or"};
    for (const struct search_node *at = query->nodes; at < query->nodes + query->node_count; at++) {
        buf_text(out, names[at->kind] != NULL ? names[at->kind] : "other");
        if (at->term_count > 0)
            buf_printf(out, ":%.*s:%.*s", ARGUMENTS_SHOW(schema->fields[at->field].name),
                       ARGUMENTS_SHOW(search_term_text(at->terms[0])));
        buf_u8(out, ' ');
    }
}

/* The nodes of the query @text for a @definition of version 1, or the error. */
static const char *parse_version_1(const char *definition, const char *text)
{
    static char result[ARGUMENTS_ERROR_SIZE];
    struct arena arena = {0};
    struct arena_block *to_free = NULL;
    const struct document_context context = {.arena = &arena};
    struct slice args[16];
    uint32_t count = 0;
    for (const char *at = definition; *at != 0; at += *at == ' ') {
        args[count] = slice_of(at, strcspn(at, " "));
        at += args[count++].size;
    }
    struct buf *stored = arena_buf(&arena);
    schema_encode(SCHEMA_VERSION_1, args, count, 1, stored);

    const struct slice parameters[] = {slice_text("p"), slice_text("x\\.y")};
    struct search_query_options options = search_query_default_options(&context);
    options.parameters = (struct arguments){.at = parameters, .left = 2};
    struct schema schema;
    struct search_query query;
    if (schema_parse(&context, buf_slice(stored), &schema, result) &&
        search_query_parse(&context, &schema, slice_text(text), &options, &query, result)) {
        struct buf *out = arena_buf(&arena);
        describe(&schema, &query, out);
        (void)snprintf(result, sizeof result, "%.*s", (int)out->size - 1, (const char *)out->data);
    }
    arena_close(&arena, &to_free);
    while (to_free != NULL) arena_free_some(&to_free);
    return result;
}

TEST(search_query, version_1_keeps_the_nodes_of_release_0_4)
{
    static const char *const cases[][2] = {
        {"@t:Stra\u00dfes", "term:t:stra\u00dfes"},
        {"@t:'x y'", "phrase:t:x"},
        {"@t:x|y", "term:t:x term:t:y term:u:y or or"},
        {"@g:{x} @g:{y} | @g:{z}", "term:g:x term:g:y and term:g:z or"},
        {"@t:(*$p)", "all term:t:x\\.y and"},
        {"@t:\"x\"*", "term:t:x all and"},
        {"@g:{$p}", "term:g:x\\.y"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        EXPECT_TEXT(parse_version_1("NOHL SCHEMA t TEXT u TEXT g TAG", cases[i][0]), cases[i][1]);
}

TEST(search_query, version_1_rejects_the_definitions_that_release_0_4_cannot_parse)
{
    static const char *const definitions[] = {"LANGUAGE english SCHEMA t TEXT",
                                              "FILTER 1 SCHEMA t TEXT",
                                              "SCORE_FIELD s SCHEMA t TEXT",
                                              "NOFREQS SCHEMA t TEXT",
                                              "SCHEMA p GEO",
                                              "ON JSON SCHEMA $[?(@=~'x')] TAG"};
    for (size_t i = 0; i < COUNT_OF(definitions); i++)
        EXPECT_HAS(parse_version_1(definitions[i], "*"), "kvctl upgrade finalize");
}

/* ---- filters --------------------------------------------------------------------------------- */

TEST(search_query, options_narrow_the_query)
{
    OPEN("", "x", "x", "x", "y");
    EXPECT_TEXT(find_with("x|y", "FILTER n (0 +inf FILTER n -inf 2"), "2 k1 k2");
    EXPECT_TEXT(find_with("the", "FILTER n 0 9"), "0");
    EXPECT_TEXT(find_with("*", "INKEYS 3 k2 none k2"), "1 k2");
    EXPECT_TEXT(find_with("x", "INKEYS 4 k3 k2 k0 none"), "2 k0 k2");
    EXPECT_HAS(find_with("x", "FILTER n 1"), "a maximum");
    EXPECT_HAS(find_with("x", "FILTER n 1 z"), "got 'z'");
    EXPECT_HAS(find_with("x", "FILTER z 1 2"), "Unknown field 'z'");
    fixture_close(&node);
}

TEST(search_query, ef_runtime_is_a_count)
{
    const char *field = "v VECTOR HNSW 8 TYPE INT8 DIM 2 DISTANCE_METRIC L2 EF_RUNTIME";
    fixture_open_sized(&node, MIB);
    EXPECT_HAS(ask("FT.CREATE i SCHEMA n NUMERIC %s 1.5", field), "EF_RUNTIME needs an integer");
    EXPECT_TEXT(ask("FT.CREATE i SCHEMA n NUMERIC %s 15", field), "OK");
    EXPECT_HAS(find("*=>[KNN 1 @v $q]=>{$ef_runtime: -1}"), "EF_RUNTIME needs an integer");
    EXPECT_TEXT(find("@n>1=>[KNN 1 @v $q EF_RUNTIME 7]"), "0");
    fixture_close(&node);
}

TEST(search_query, locations_within_a_radius)
{
    OPEN("", "berlin", "potsdam", "date line", "nowhere");
    ask("HSET k0 p 13.405,52.52");
    ask("HSET k1 p '13.065, 52.39'");
    ask("HSET k2 p '180 0'");
    ask("HSET k3 p 0,89");
    EXPECT_TEXT(find("@p:[13.405 52.52 20 km]"), "1 k0");
    EXPECT_TEXT(find("@p:[13.405 52.52 20 MI]"), "2 k0 k1");
    EXPECT_TEXT(find("@p:[-179.999 0 200 m]"), "1 k2");
    EXPECT_TEXT(find("@p:[0 0 inf m]"), "3 k0 k1 k2");
    EXPECT_TEXT(find_with("-berlin", "GEOFILTER p 13 52 99 km"), "1 k1");
    EXPECT_HAS(ask("FT.INFO i"), "not a longitude and a latitude");
    EXPECT_HAS(find("@p:[0 0 1 yd]"), "unit 'yd'");
    EXPECT_HAS(find("@p:[0 91 1 m]"), "lat/lon");
    EXPECT_HAS(find("@p:[0 0 0 m]"), "radius");

    ask("FT.CREATE j ON JSON SCHEMA $.p AS p GEO");
    ask("JSON.SET j1 $ '{\"p\":[\"1,1\",null,\"2,2\"]}'");
    EXPECT_TEXT(ask("FT.SEARCH j '@p:[2 2 9 ft] @p:[0 0 400 km]' NOCONTENT"), "1 j1");
    fixture_close(&node);
}

static double random_within(struct prng *prng, double reach)
{
    return ((double)prng_below(prng, 2000001) / 1e6 - 1) * reach;
}

TEST(search_query, the_ranges_of_a_circle_have_all_of_its_points)
{
    struct prng prng = prng_seed(1);
    uint32_t inside_count = 0;
    for (uint32_t i = 0; i < 200000; i++) {
        const double radius = pow(10, 4 + random_within(&prng, 3.5));
        struct geo_shape circle = {.half_width = radius, .half_height = radius};
        circle.centre.longitude = random_within(&prng, 180);
        circle.centre.latitude = random_within(&prng, 85);
        struct geo_point point = circle.centre;
        point.longitude = remainder(point.longitude + random_within(&prng, radius / 3e4), 360);
        point.latitude += random_within(&prng, radius / 1e5);
        if (!geo_is_on_map(point)) continue;
        const double score = geo_score(point);
        if (geo_distance(circle.centre, geo_point_of(score)) > radius) continue;

        struct geo_range ranges[GEO_RANGES_MAX];
        bool is_covered = false;
        for (uint32_t at = location_cover(&circle, ranges); at-- > 0;)
            is_covered |= score >= ranges[at].first && score < ranges[at].end;
        EXPECT_TRUE(is_covered);
        inside_count++;
    }
    EXPECT_TRUE(inside_count > 50000);
}

static uint64_t turns_of(const char *query, const char *expected)
{
    const uint64_t before = node.core->stats.turns_total;
    EXPECT_TEXT(find(query), expected);
    return node.core->stats.turns_total - before;
}

TEST(search_query, circles_and_fuzzy_words_skip_most_terms)
{
    OPEN("", "fox");
    for (uint32_t i = 1; i < 2400; i++) ask("HSET k%u t word%u p %u,%u", i, i, i % 40, i / 40);
    EXPECT_TEXT(find("fox"), "1 k0");
    node.config.slice_units = 32;
    const uint64_t scan_turns = turns_of("*ox", "1 k0");
    EXPECT_TRUE(3 * turns_of("%box%", "1 k0") < scan_turns);
    EXPECT_TRUE(3 * turns_of("@p:[5 5 50 km]", "1 k205") < scan_turns);
    fixture_close(&node);
}

TEST(search_query, slop_and_order)
{
    OPEN("", "red fox", "foxes are red", "red old sly fox", "red x x x red old fox");
    EXPECT_TEXT(find_with("red fox", "SLOP 0"), "2 k0 k1");
    EXPECT_TEXT(find_with("red fox", "SLOP 1 INORDER"), "2 k0 k3");
    EXPECT_TEXT(find_with("fox red", "INORDER"), "1 k1");
    EXPECT_TEXT(find_with("red fox old @n:[0 9] -cat", "SLOP 0"), "1 k3");
    EXPECT_TEXT(find_with("(old|cat) fox", "SLOP 0"), "1 k3");
    EXPECT_TEXT(find("(\"red old\" fox)=>{$slop:0; $inorder:true}"), "1 k3");
    EXPECT_TEXT(find("@t:(old red)=>{$slop:0} fox"), "2 k2 k3");
    EXPECT_HAS(find_with("red", "SLOP x"), "got 'x'");

    ask("FT.CREATE j ON JSON SCHEMA $.t AS t TEXT");
    ask("JSON.SET j1 $ '{\"t\":[\"red\",\"fox\"]}'");
    EXPECT_TEXT(ask("FT.SEARCH j 'red fox' NOCONTENT SLOP 98"), "0");
    EXPECT_TEXT(ask("FT.SEARCH j 'red fox' NOCONTENT SLOP 99"), "1 j1");
    fixture_close(&node);
}

/* ---- scores ---------------------------------------------------------------------------------- */

TEST(search_query, scorers)
{
    OPEN("SCORE 0.5", "fox fox x x x dogs", "cat", "cat cat");
    const double standard = 0.5 * log(1 + 2.5 / 1.5) * 2 * 2.2 / (2 + 1.2 * (0.25 + 0.75 * 2));
    EXPECT_TRUE(k0_scores("fox", "BM25STD", standard));
    EXPECT_TRUE(k0_scores("foxes", "BM25STD.TANH", tanh(standard / 4)));
    EXPECT_TRUE(k0_scores("fox", "BM25", 0.5 * 2 * 2 / (2 + 1.2 * 2)));
    EXPECT_TRUE(k0_scores("fox", "TFIDF", 0.5 * 2 * 2 / 3));
    EXPECT_TRUE(k0_scores("fox dog", "TFIDF", 0.5 * 2 * 3 / 3 / 4)); /* They are 4 apart. */
    EXPECT_TRUE(k0_scores("dog", "TFIDF.DOCNORM", 0.5 * 2 / 6));
    EXPECT_TRUE(k0_scores("dogs", "TFIDF.DOCNORM", 0.5 * 4 / 6)); /* Also as an inflection. */
    EXPECT_TRUE(k0_scores("(fox|x) dogs", "DISMAX", 4));
    EXPECT_TRUE(k0_scores("*", "DOCSCORE", 0.5));
    EXPECT_TRUE(k0_scores("fox", "HAMMING", 0));
    fixture_close(&node);
}

TEST(search_query, a_document_may_have_its_own_score)
{
    OPEN("SCORE 0.5 SCORE_FIELD s", "fox", "fox", "fox");
    ask("HSET k0 s 0.25");
    ask("HSET k1 s unfit");
    ask("HSET k2 s 1");
    EXPECT_TEXT(ask("FT.SEARCH i fox NOCONTENT"), "3 k2 k1 k0");
    EXPECT_TEXT(ask("FT.SEARCH i * NOCONTENT WITHSCORES SCORER DOCSCORE"), "3 k2 1 k1 0.5 k0 0.25");
    ask("FT.CREATE j ON JSON SCORE_FIELD $.s SCHEMA $.t TEXT");
    ask("JSON.SET j1 $ '{\"s\":0.75}'");
    EXPECT_TEXT(ask("FT.SEARCH j * NOCONTENT WITHSCORES SCORER DOCSCORE"), "1 j1 0.75");
    fixture_close(&node);
}

/* What depends on the rules of a search: the default dialect, split text, scored tags, and RETURN. */
#include "node/search/search_rules.h"

#include "node/search/search_request.h"
#include "tests/node/search_fixture.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static const struct search_rules current = {.dialect = 2};
static const struct search_rules legacy = {.dialect = 1, .is_legacy = true};

TEST(search_rules, those_of_release_0_5_take_no_bytes)
{
    const struct search_rules all[] = {legacy, {.dialect = 1}, current};
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        struct buf bytes = {0};
        search_rules_encode(all[i], &bytes);
        EXPECT_EQ(bytes.size, !all[i].is_legacy);
        buf_u8(&bytes, SCHEMA_VERSION_2);
        struct slice rest = buf_slice(&bytes);
        const struct search_rules taken = search_rules_take(&rest);
        EXPECT_EQ(taken.dialect, all[i].dialect);
        EXPECT_EQ(taken.is_legacy, all[i].is_legacy);
        EXPECT_EQ(rest.size, 1);
        buf_close(&bytes);
    }
}

/* A letter for each node of the query @text: T is a scored tag, - another leaf, and o an operator. A ! follows if the
 * search needs scores. */
static const char *outline(struct search_rules rules, const char *text)
{
    static char result[ARGUMENTS_ERROR_SIZE];
    struct arena arena = {0};
    struct arena_block *to_free = NULL;
    const struct document_context context = {.arena = &arena};
    const struct slice fields[] = {slice_text("SCHEMA"), slice_text("g"),    slice_text("TAG"),
                                   slice_text("t"),      slice_text("TEXT"), slice_text("n"),
                                   slice_text("NUMERIC")};
    const struct slice args[] = {slice_text(text), slice_text("PARAMS"), slice_text("2"),
                                 slice_text("p"), slice_text("x’y")};
    struct buf *stored = arena_buf(&arena);
    struct search_request request;
    schema_encode(SCHEMA_VERSION_2, fields, COUNT_OF(fields), 1, stored);
    if (search_request_parse(&context, buf_slice(stored), rules, SEARCH_FT_SEARCH, args,
                             COUNT_OF(args), &request, result)) {
        memset(result, 0, sizeof result);
        for (uint32_t i = 0; i < request.query.node_count; i++) {
            const struct search_node *at = &request.query.nodes[i];
            result[i] = "-oTT"[2 * at->is_scored_tag + (at->kind >= SEARCH_NOT)];
        }
        if (request.needs_scores) result[request.query.node_count] = '!';
    }
    arena_close(&arena, &to_free);
    while (to_free != NULL) arena_free_some(&to_free);
    return result;
}

TEST(search_rules, only_optional_and_weighted_tags_score)
{
    static const char *const cases[][2] = {{"@g:{a}", "-"},
                                           {"x @g:{a}", "--o!"},
                                           {"@g:{a}=>{$slop: 1}", "-"},
                                           {"~@g:{a|b}", "To!"},
                                           {"@g:{a} ~@g:{b} @g:{c}", "-Too-o!"},
                                           {"~@g:{a* | *b | *c* | w'd?' | e}", "TToToToToo!"},
                                           {"@g:{a}=>{$weight: 1} | @g:{b}", "T-o!"},
                                           {"(x (@g:{a} | @n>1))=>{$weight: 2}", "-T-oo!"},
                                           {"~@n:[1 2] ~ismissing(@g)", "-o-oo"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        EXPECT_TEXT(outline(current, cases[i][0]), cases[i][1]);
}

TEST(search_rules, those_of_release_0_5_keep_its_nodes)
{
    static const char *const cases[][2] = {{"~@g:{a}", "-o"}, {"@g:{a}=>{$weight: 2}", "-"},
                                           {"$p", "-!"},      {"$p*", "-!"},
                                           {"%$p%", "-!"},    {"x’y*", "--o!"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        EXPECT_TEXT(outline(legacy, cases[i][0]), cases[i][1]);
        EXPECT_TRUE(strcmp(outline(current, cases[i][0]), cases[i][1]) != 0);
    }
}

static const char *find_value(const char *query, const char *value)
{
    return ask("FT.SEARCH i \"%s\" NOCONTENT SORTBY n PARAMS 2 p \"%s\" DIALECT 2", query, value);
}

TEST(search_rules, text_is_split_at_punctuation_outside_ascii)
{
    static const char *const texts[] = {"O’Brien",   "l’été 東京・大阪", "brien o, o red brien",
                                        "O\\’Brien", "«running» it’s",   "red\\ shoe d’Arc\\-en",
                                        "red shoe"};
    static const char *const cases[][3] = {{"@t:$p", "O’Brien", "2 k0 k3"},
                                           {"$p", "l’été", "1 k1"},
                                           {"$p", "東京・大阪", "1 k1"},
                                           {"$p", "大阪・東京", "0"},
                                           {"$p", "«runs»", "1 k4"},
                                           {"$p", "it’s", "1 k4"},
                                           {"$p", "’", "0"},
                                           {"-$p @n<4", "O’Brien", "2 k1 k2"},
                                           {"$p*", "O’Br", "2 k0 k3"},
                                           {"O’Br*", "", "2 k0 k3"},
                                           {"'O’Br'*", "", "2 k0 k3"},
                                           {"*$p*", "京・大", "1 k1"},
                                           {"*$p", "t’été", "0"},
                                           {"*$p", "it’s", "1 k4"},
                                           {"$p*", "it’s", "1 k4"},
                                           {"$p*", "run»", "0"},
                                           {"*$p", "«ning", "0"},
                                           {"’.’*", "", "0"},
                                           {"%O’Brian%", "", "2 k0 k3"},
                                           {"%$p%", "l’ete", "0"},
                                           {"%%$p%%", "l’ete", "1 k1"},
                                           {"w'O’B?ien'", "", "2 k0 k3"},
                                           {"$p", "red shoe", "1 k5"},
                                           {"$p", "d’Arc-en", "1 k5"}};
    for (int version = 2; version >= 1; version--) {
        fixture_open_sized(&node, MIB);
        EXPECT_TEXT(ask("FT.CREATE i VERSION %d SCHEMA t TEXT u TEXT n NUMERIC", version), "OK");
        for (uint32_t i = 0; i < COUNT_OF(texts); i++) ask("HSET k%u n %u t '%s'", i, i, texts[i]);
        /* Version 1 has no stems, which the fifth case needs. */
        for (size_t i = 0; i < (version == 2 ? COUNT_OF(cases) : 4); i++)
            EXPECT_TEXT(find_value(cases[i][0], cases[i][1]), cases[i][2]);
        fixture_close(&node);
    }
}

static const char *raw_reply(const char *command)
{
    static char text[1024];
    ask("%s", command);
    (void)snprintf(text, sizeof text, "%.*s", (int)node.clients[0].out.size,
                   (const char *)node.clients[0].out.data);
    return text;
}

TEST(search_rules, return_has_the_key_and_nulls)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE j ON JSON SCHEMA $.o AS o TAG $.m AS m TAG");
    ask("JSON.SET d $ '{\"o\":null,\"z\":1}'");
    EXPECT_TEXT(raw_reply("FT.SEARCH j * RETURN 6 __key AS k o m $.z"),
                "*3\r\n:1\r\n$1\r\nd\r\n*6\r\n$1\r\nk\r\n$1\r\nd\r\n$1\r\no\r\n$-1\r\n"
                "$3\r\n$.z\r\n$1\r\n1\r\n");
    ask("FT.CREATE i SCHEMA n NUMERIC");
    ask("HSET a n 1");
    ask("HSET b n 2 __key own");
    EXPECT_TEXT(ask("FT.SEARCH i * RETURN 2 __key none"), "2 a __key a b __key own");
    ask("HELLO 3");
    EXPECT_HAS(raw_reply("FT.SEARCH j * RETURN 1 o"), "%1\r\n$1\r\no\r\n_\r\n");
    fixture_close(&node);
}

TEST(search_rules, sort_keys_follow_the_score)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC g TAG SORTABLE");
    ask("HSET a n 1.5 g Abc");
    ask("HSET b n 20");
    EXPECT_TEXT(ask("FT.SEARCH i * SORTBY n WITHSORTKEYS NOCONTENT WITHOUTCOUNT"),
                "2 a #1.5 b #20");
    EXPECT_TEXT(ask("FT.SEARCH i * SORTBY g WITHSORTKEYS WITHSCORES RETURN 1 n LIMIT 0 1"),
                "2 a 0 $abc n 1.5");
    EXPECT_HAS(raw_reply("FT.SEARCH i * SORTBY g WITHSORTKEYS NOCONTENT"), "b\r\n$-1\r\n");
    EXPECT_HAS(raw_reply("FT.SEARCH i * WITHSORTKEYS NOCONTENT"), "a\r\n$-1\r\n");
    ask("HELLO 3");
    EXPECT_HAS(ask("FT.SEARCH i * SORTBY n WITHSORTKEYS NOCONTENT"), "id a sortkey #1.5");
    fixture_close(&node);
}

TEST(search_rules, the_default_dialect_applies_unless_a_query_names_one)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA t TEXT");
    ask("HSET a t 'final report'");
    ask("HSET b t invoice");
    EXPECT_TEXT(ask("FT.SEARCH i '-draft report' LIMIT 0 0"), "2");
    EXPECT_TEXT(ask("FT.CONFIG SET default_dialect 2"), "OK");
    EXPECT_TEXT(ask("CONFIG GET search-default-*"), "search-default-dialect 2");
    EXPECT_TEXT(ask("FT.SEARCH i '-draft report' LIMIT 0 0"), "1");
    EXPECT_TEXT(ask("FT.AGGREGATE i '-draft report' LOAD 1 __key"), "1 __key a");
    EXPECT_TEXT(ask("FT.SEARCH i '-draft report' LIMIT 0 0 DIALECT 1"), "2");
    EXPECT_HAS(ask("CONFIG SET search-default-dialect 3"), "one of the following: 1, 2");
    EXPECT_HAS(ask("FT.CONFIG SET maxmemory 1"), "Invalid option");
    EXPECT_TEXT(ask("FT.CONFIG GET maxmemory"), "");
    EXPECT_TEXT(ask("CONFIG SET search-default-dialect 1"), "OK");
    EXPECT_TEXT(raw_reply("FT.CONFIG GET *"), "*1\r\n*2\r\n+DEFAULT_DIALECT\r\n$1\r\n1\r\n");
    EXPECT_TEXT(ask("FT.SEARCH i '-draft report' LIMIT 0 0"), "2");
    ask("HELLO 3");
    EXPECT_TEXT(raw_reply("FT.CONFIG GET DEFAULT_DIALECT"),
                "%1\r\n+DEFAULT_DIALECT\r\n$1\r\n1\r\n");
    fixture_close(&node);
}

/* FT.INFO, FT.ALTER, aliases, and the errors that libraries compare. */
#include "node/search/indexer.h"
#include "tests/node/search_fixture.h"

static void open_with_two_indexes(void)
{
    fixture_open_sized(&node, MIB);
    ask("HSET a:1 n 1 t red");
    ask("HSET b:1 n 2 t red");
    EXPECT_TEXT(ask("FT.CREATE a PREFIX 1 a: SCHEMA n NUMERIC"), "OK");
    EXPECT_TEXT(ask("FT.CREATE b PREFIX 1 b: SCHEMA n NUMERIC"), "OK");
}

TEST(search_definitions, errors_are_those_that_libraries_compare)
{
    open_with_two_indexes();
    EXPECT_TEXT(ask("FT.CREATE a SCHEMA n NUMERIC"), "Index already exists");
    EXPECT_TEXT(ask("FT.INFO i"), "Unknown index name");
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD t TAG"), "Unknown index name");
    EXPECT_TEXT(ask("FT.DROPINDEX i"), "Unknown Index name");
    EXPECT_TEXT(ask("FT.DROPINDEX i DD"), "Unknown Index name");
    EXPECT_TEXT(find("*"), "ERR i: no such index");
    EXPECT_HAS(ask("VADD k VALUES 1 1 e"), "use a VECTOR field");
    fixture_close(&node);
}

TEST(search_definitions, an_empty_last_argument_drops_no_documents)
{
    open_with_two_indexes();
    EXPECT_TEXT(ask("FT.DROPINDEX a D"), "ERR syntax error");
    EXPECT_TEXT(ask("FT.DROPINDEX a ''"), "OK");
    EXPECT_TEXT(ask("FT._LIST"), "b");
    EXPECT_TEXT(ask("EXISTS a:1"), "1");
    fixture_close(&node);
}

TEST(search_definitions, stop_words_do_not_move_the_counts_of_info)
{
    open_with_two_indexes();
    ask("FT.CREATE i STOPWORDS 1 foo SCHEMA n NUMERIC");
    EXPECT_TEXT(find("*"), "2 a:1 b:1");
    EXPECT_HAS(ask("FT.INFO i"), "type NUMERIC num_docs 2 max_doc_id 2 num_terms");
    EXPECT_HAS(ask("FT.INFO i"), "index_total 0 stopwords_list foo dialect_stats");
    EXPECT_HAS(ask("FT.INFO i"), "stemming 1");
    fixture_close(&node);
}

TEST(search_definitions, alter_indexes_existing_keys_and_keeps_aliases)
{
    open_with_two_indexes();
    ask("FT.ALIASADD i a");
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD t TAG t AS text TEXT"), "OK");
    EXPECT_TEXT(find("@t:{red} @text:red"), "1 a:1");
    fixture_restart(&node);
    EXPECT_TEXT(find("@t:{red} @text:red"), "1 a:1");
    fixture_close(&node);
}

TEST(search_definitions, a_rejected_alter_changes_nothing)
{
    open_with_two_indexes();
    EXPECT_HAS(ask("FT.ALTER a SCHEMA ADD t TAG n TEXT"), "Duplicate field");
    EXPECT_HAS(ask("FT.ALTER a SCHEMA ADD t"), "needs a type");
    EXPECT_HAS(ask("FT.ALTER a SCHEMA ADD NOINDEX"), "'NOINDEX' is an option");
    EXPECT_HAS(ask("FT.ALTER a SCHEMA ADD NOINDEX t TAG"), "'NOINDEX' is an option");
    EXPECT_HAS(ask("FT.ALTER a SKIPINITIALSCAN SCHEMA ADD t TAG"), "support 'SKIPINITIALSCAN'");
    EXPECT_HAS(ask("FT.INFO a"), "attributes identifier n attribute n type NUMERIC num_docs");
    for (int i = 0; i < 64; i++) EXPECT_TEXT(ask("FT.ALTER a SCHEMA ADD %01000d TAG", i), "OK");
    EXPECT_HAS(ask("FT.ALTER a SCHEMA ADD %01000d TAG", 64), "TOOBIG");
    fixture_close(&node);
}

TEST(search_definitions, an_alias_moves_without_a_rebuild)
{
    open_with_two_indexes();
    EXPECT_TEXT(ask("FT.ALIASADD i a"), "OK");
    EXPECT_TEXT(find("*"), "1 a:1");
    const uint64_t revision = store_newest_revision(node.core->shard->store);
    EXPECT_TEXT(ask("FT.ALIASADD i b"), "Alias already exists");
    EXPECT_HAS(ask("FT.ALIASUPDATE i i"), "Unknown index name (or");
    EXPECT_TEXT(ask("FT.ALIASUPDATE i b"), "OK");
    EXPECT_TEXT(find("*"), "1 b:1");
    for (const struct indexer_index *at = NULL; (at = indexer_next(node.core, at)) != NULL;)
        EXPECT_TRUE(at->first_revision <= revision);
    EXPECT_HAS(ask("FT.INFO i"), "index_name b ");
    EXPECT_HAS(ask("FT.INFO b"), "aliases i");
    EXPECT_TRUE(strstr(ask("FT.INFO a"), "aliases i") == NULL);
    EXPECT_TEXT(ask("FT._LIST"), "a b");
    ask("SELECT 1");
    EXPECT_HAS(find("*"), "no such index");
    ask("SELECT 0");
    EXPECT_TEXT(ask("FT.ALIASDEL i"), "OK");
    EXPECT_TEXT(ask("FT.ALIASDEL i"), "Alias does not exist");
    EXPECT_HAS(find("*"), "no such index");
    fixture_close(&node);
}

TEST(search_definitions, an_alias_ends_with_its_index)
{
    open_with_two_indexes();
    ask("FT.ALIASADD i a");
    EXPECT_TEXT(ask("FT.DROPINDEX i DD"), "OK");
    EXPECT_TEXT(ask("KEYS *"), "b:1");
    EXPECT_TEXT(ask("FT.CREATE a PREFIX 1 a: SCHEMA n NUMERIC"), "OK");
    EXPECT_HAS(find("*"), "no such index");
    EXPECT_TEXT(ask("FT.ALIASADD i b"), "OK");
    ask("FLUSHALL");
    EXPECT_TEXT(find("*"), "0");
    EXPECT_TEXT(ask("FT.CREATE b SCHEMA n NUMERIC"), "OK");
    EXPECT_HAS(find("*"), "no such index");
    fixture_close(&node);
}

TEST(search_definitions, only_an_update_gives_an_alias_the_name_of_an_index)
{
    open_with_two_indexes();
    EXPECT_HAS(ask("FT.ALIASADD a b"), "Alias conflicts with an existing index name");
    EXPECT_HAS(ask("FT.ALIASADD a a"), "Alias conflicts with an existing index name");
    EXPECT_HAS(ask("FT.ALIASADD a c"), "Unknown index name (or");
    EXPECT_TEXT(ask("FT.ALIASUPDATE a b"), "OK");
    EXPECT_TEXT(ask("FT.SEARCH a * NOCONTENT"), "1 a:1");
    EXPECT_TEXT(ask("FT.DROPINDEX a"), "OK");
    EXPECT_TEXT(ask("FT.SEARCH a * NOCONTENT"), "1 b:1");
    fixture_close(&node);
}

TEST(search_definitions, only_live_aliases_count_toward_the_limit)
{
    open_with_two_indexes();
    for (int i = 0; i < 512; i++) EXPECT_TEXT(ask("FT.ALIASADD x%d a", i), "OK");
    EXPECT_HAS(ask("FT.ALIASADD i b"), "TOOBIG");
    EXPECT_TEXT(ask("FT.ALIASUPDATE x0 b"), "OK");
    ask("FT.DROPINDEX a");
    EXPECT_HAS(ask("FT.ALIASADD %01025d b", 0), "TOOBIG");
    EXPECT_TEXT(ask("FT.ALIASADD i b"), "OK");
    EXPECT_HAS(ask("FT.INFO b"), "aliases i x0");
    EXPECT_TRUE(keydir_reserved(store_keys(node.core->shard->store)).count < 20);
    fixture_close(&node);
}

TEST(search_definitions, a_user_cannot_change_or_redirect_an_index_of_other_keys)
{
    open_with_two_indexes();
    ask("FT.ALIASADD i b");
    ask("ACL SETUSER u on nopass ~a:* +@all");
    EXPECT_TEXT(ask("AUTH u any"), "OK");
    EXPECT_HAS(ask("FT.ALTER b SCHEMA ADD t TAG"), "NOPERM");
    EXPECT_HAS(ask("FT.ALIASADD j b"), "NOPERM");
    EXPECT_HAS(ask("FT.ALIASUPDATE i a"), "NOPERM");
    EXPECT_HAS(ask("FT.ALIASDEL i"), "NOPERM");
    EXPECT_HAS(ask("FT.DROPINDEX i"), "NOPERM");
    EXPECT_HAS(ask("FT.CREATE i PREFIX 1 a: SCHEMA n NUMERIC"), "NOPERM");
    EXPECT_TEXT(find("*"), "0");
    EXPECT_TEXT(ask("FT.ALTER a SCHEMA ADD t TAG"), "OK");
    EXPECT_TEXT(ask("FT.ALIASADD j a"), "OK");
    fixture_close(&node);
}

TEST(search_definitions, info_shows_the_options_and_hides_the_score_field)
{
    open_with_two_indexes();
    ask("FT.CREATE i FILTER @n>0 LANGUAGE german SCORE_FIELD s NOHL SCHEMA n NUMERIC");
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD g GEO"), "OK");
    EXPECT_HAS(ask("FT.INFO i"), "index_options NOHL index_definition");
    EXPECT_HAS(ask("FT.INFO i"),
               "filter @n>0 default_language german default_score 1 score_field s");
    EXPECT_HAS(ask("FT.INFO i"), "NUMERIC identifier g attribute g type GEO num_docs");
    fixture_close(&node);
}

TEST(search_definitions, an_index_keeps_the_version_that_was_requested)
{
    open_with_two_indexes();
    EXPECT_TEXT(ask("FT.CREATE i VERSION 3 SCHEMA n NUMERIC"), "ERR VERSION needs 1 or 2");
    EXPECT_TEXT(ask("FT.CREATE i VERSION 1 SCHEMA n NUMERIC"), "OK");
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD t TEXT"), "OK");
    EXPECT_HAS(ask("FT.INFO i"), "stemming 0");
    EXPECT_TEXT(ask("FT.CREATE j VERSION 2 SCHEMA n NUMERIC"), "OK");
    EXPECT_HAS(ask("FT.INFO j"), "stemming 1");
    fixture_close(&node);
}

TEST(search_definitions, without_the_write_category_a_user_only_searches)
{
    open_with_two_indexes();
    ask("FT.ALIASADD i b");
    ask("ACL SETUSER u on nopass ~* +@search -@write");
    EXPECT_TEXT(ask("AUTH u any"), "OK");
    EXPECT_HAS(ask("FT.CREATE c SCHEMA n NUMERIC"), "NOPERM");
    EXPECT_HAS(ask("FT.ALTER b SCHEMA ADD t TAG"), "NOPERM");
    EXPECT_HAS(ask("FT.ALIASUPDATE i a"), "NOPERM");
    EXPECT_HAS(ask("FT.DROPINDEX b"), "NOPERM");
    EXPECT_TEXT(ask("FT.CURSOR READ b 1"), "Cursor not found");
    EXPECT_TEXT(find("*"), "1 b:1");
    fixture_close(&node);
}

TEST(search_definitions, their_regular_expressions_share_a_budget)
{
    static const char wide[] = "'$[?(@=~\"(?i)[a-\xf4\x8f\xbf\xbf][b-\xf4\x8f\xbf\xbf]\")]'";
    fixture_open_sized(&node, MIB);
    EXPECT_HAS(ask("FT.CREATE i ON JSON SCHEMA %s AS a TAG %s AS b TAG", wide, wide),
               "at most 16 regular");
    EXPECT_TEXT(ask("FT.CREATE i ON JSON SCHEMA %s AS a TAG", wide), "OK");
    ask("FT.CREATE j ON JSON SCHEMA $.n NUMERIC");
    for (int i = 0; i <= 16; i++)
        EXPECT_HAS(ask("FT.ALTER j SCHEMA ADD '$[?(@=~\"a%d\")]' TAG", i),
                   i < 16 ? "OK" : "at most 16 regular");
    fixture_close(&node);
}

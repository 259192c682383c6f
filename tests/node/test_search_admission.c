/* An acknowledged write fits its indexes, and the indexer does only the work that a change needs. */
#include "node/engine/shard.h"
#include "node/search/indexer.h"
#include "tests/node/search_fixture.h"

/* Lua for the text with ARGV[2] words that no other value of ARGV[1] gives. */
#define WORDS                                                                                      \
    "local w = {} for i = 1, ARGV[2] + 0 do w[i] = 'x' .. ARGV[1] .. 'y' .. i end local t = "      \
    "table.concat(w, ' ') "

static void open_small(void)
{
    fixture_open_sized(&node, MIB);
    node.config.memory_size = 16 * MIB; /* 2 MiB of index. */
    fixture_run(&node, 100);
    ask("FT.CREATE i PREFIX 1 k: SCHEMA t TEXT n NUMERIC");
    ask("FT.CREATE j ON JSON PREFIX 1 k: SCHEMA $.t AS t TEXT $.n AS n NUMERIC");
}

/* Sends a pipeline that gives @count keys new words. Returns the number of writes that were accepted. */
static uint32_t write_many(uint32_t first, uint32_t count, char letter, bool is_json)
{
    struct buf text = {0};
    const struct buf *out = &node.clients[0].out;
    uint32_t accepted = 0;
    for (uint32_t i = first; i < first + count; i++) {
        buf_printf(&text, is_json ? "JSON.SET k:%u $ '{\"t\":\"" : "HSET k:%u t '", i);
        for (uint32_t word = 0; word < 200; word++)
            buf_printf(&text, "%c%uy%u ", letter, letter == 'a' ? 1000 : i, word);
        buf_text(&text, is_json ? "\"}'\r\n" : "'\r\n");
    }
    buf_append(&text, "PING", 5);
    send_as(0, (const char *)text.data);
    for (uint32_t i = 0; out->size == 0 || memmem(out->data, out->size, "+PONG", 5) == NULL; i++) {
        EXPECT_LT(i, 20000);
        fixture_run(&node, 1);
    }
    for (uint64_t at = 0; at + 7 < out->size; at++)
        accepted += (at == 0 || out->data[at - 1] == '\n') && out->data[at] != '-';
    buf_close(&text);
    return accepted;
}

static void expect_documents(const char *index, uint32_t count)
{
    const struct shard *shard = node.core->shard;
    const char *reply = ask("FT.SEARCH %s * LIMIT 0 0", index);
    EXPECT_TRUE(reply[0] != 'O');
    EXPECT_EQ(strtoul(reply, NULL, 10), count);
    EXPECT_LE(memory_own_size(shard), shard->memory.index_size_max + shard->memory.reserve_size);
}

TEST(search_admission, a_pipeline_is_rejected_before_the_index_is_full)
{
    for (uint32_t is_json = 0; is_json < 2; is_json++) {
        open_small();
        const uint32_t count = write_many(0, 300, 'b', is_json);
        EXPECT_LT(count, 300);
        expect_documents(is_json ? "j" : "i", count);
        EXPECT_LT(node.core->shard->memory.index_size_max / 10 * 9,
                  memory_own_size(node.core->shard));
        EXPECT_TEXT(ask("FT.DROPINDEX %s DD", is_json ? "j" : "i"), "OK");
        fixture_close(&node);
    }
}

TEST(search_admission, shorter_overwrites_with_new_words_count_as_growth)
{
    open_small();
    EXPECT_EQ(write_many(0, 200, 'a', false), 200);
    EXPECT_LT(write_many(0, 200, 'b', false), 200);
    expect_documents("i", 200);
    /* Writes that add nothing to the index continue. */
    EXPECT_EQ(write_many(190, 10, 'a', false), 10);
    EXPECT_TEXT(ask("HDEL k:0 t"), "1");
    fixture_close(&node);
}

TEST(search_admission, one_document_that_cannot_fit_is_rejected)
{
    open_small();
    EXPECT_HAS(ask("EVAL \"" WORDS "return redis.call('HSET', 'k:1', 't', t)\" 0 1 40000"), "OOM");
    EXPECT_HAS(ask("EVAL \"" WORDS
                   "return redis.call('JSON.SET', 'k:1', '$', cjson.encode({t = t}))\" 0 1 40000"),
               "OOM");
    EXPECT_TEXT(ask("EVAL \"" WORDS "return redis.call('HSET', 'other', 't', t)\" 0 1 40000"), "1");
    EXPECT_HAS(ask("RENAME other k:1"), "OOM");
    EXPECT_HAS(ask("COPY other k:1"), "OOM");
    expect_documents("i", 0);

    /* Only what is indexed counts. */
    EXPECT_TEXT(ask("EVAL \"" WORDS "return redis.call('HSET', 'k:1', 'u', t)\" 0 1 40000"), "1");
    EXPECT_TEXT(ask("EVAL \"" WORDS
                    "return redis.call('JSON.SET', 'k:2', '$', cjson.encode({u = t}))\" 0 1 40000"),
                "OK");
    expect_documents("j", 1);
    fixture_close(&node);
}

TEST(search_admission, the_documents_of_a_long_script_share_their_terms)
{
    const char *script = WORDS
        "for i = 1, ARGV[3] + 0 do redis.call('HSET', 'k:' .. i, 't', t) end return 1";
    open_small();
    node.config.entry_effects_max = 16;
    EXPECT_HAS(ask("EVAL \"%s\" 0 1 2000 100", script), "OOM");
    EXPECT_TEXT(ask("EVAL \"%s\" 0 1 2000 20", script), "1");
    expect_documents("i", 20);
    fixture_close(&node);
}

TEST(search_admission, a_script_pays_once_for_a_document_that_it_rewrites)
{
    open_small();
    EXPECT_TEXT(ask("EVAL \"for i = 1, 200 do redis.call('HSET', 'k:1', 't', ('x y '):rep(5 * i)) "
                    "end return 1\" 0"),
                "1");
    expect_documents("i", 1);
    fixture_close(&node);
}

TEST(search_admission, a_full_cache_evicts_for_a_large_transaction)
{
    open_small();
    ask("CONFIG SET maxmemory-policy allkeys-lru");
    EXPECT_EQ(write_many(0, 100, 'b', false), 100);
    /* It needs more than the margin of the indexer, which therefore stalls. */
    EXPECT_TEXT(ask("EVAL \"for k = 1, 8 do ARGV[1] = k " WORDS
                    "redis.call('HSET', 'k:x' .. k, 't', t) end return 1\" 0 0 2000"),
                "1");
    EXPECT_LT(0, strtoul(ask("FT.SEARCH i * LIMIT 0 0"), NULL, 10));
    fixture_run(&node, 1000);
    expect_documents("i", (uint32_t)strtoul(ask("DBSIZE"), NULL, 10));
    fixture_close(&node);
}

TEST(search_admission, a_key_pays_when_it_passes_the_filter)
{
    open_small();
    ask("FT.CREATE f PREFIX 1 f: FILTER @n>1 SCHEMA t TEXT n NUMERIC");
    EXPECT_TEXT(ask("EVAL \"" WORDS "return redis.call('HSET', 'f:1', 'n', 0, 't', t)\" 0 1 40000"),
                "2");
    EXPECT_TEXT(ask("HINCRBY f:1 n 1"), "1");
    EXPECT_HAS(ask("HINCRBY f:1 n 1"), "OOM");
    fixture_close(&node);
}

TEST(search_admission, a_restart_gives_no_memory_to_an_index_that_was_denied_it)
{
    open_small();
    EXPECT_LT(write_many(0, 100, 'b', false), 100);
    ask("FT.CREATE late PREFIX 1 k:1 SCHEMA t TEXT");
    for (uint32_t i = 0; i < 2; i++) {
        if (i > 0) fixture_restart(&node);
        fixture_run(&node, 500);
        EXPECT_HAS(ask("FT.SEARCH late *"), "OOM the search index does not fit");
    }
    fixture_close(&node);
}

TEST(search_admission, writes_do_not_take_the_memory_of_a_rebuild)
{
    open_small();
    const uint32_t count = write_many(0, 100, 'b', false);
    fixture_run(&node, 200);
    node.config.slice_units = 16;
    fixture_restart(&node);
    fixture_run(&node, 60);
    EXPECT_LT(memory_own_size(node.core->shard), MIB);
    EXPECT_HAS(ask("EVAL \"for i = 1, 150 do redis.call('SET', i .. ('k'):rep(2000), 1) end\" 0"),
               "OOM");
    /* Clients derive new keys from this number. */
    EXPECT_EQ(strtoul(strstr(ask("FT.INFO i"), "num_docs") + strlen("num_docs"), NULL, 10), count);
    expect_documents("i", count);
    fixture_close(&node);
}

TEST(search_admission, an_index_that_no_longer_fits_leaves_room_for_writes)
{
    open_small();
    const uint32_t count = write_many(0, 100, 'b', false);
    fixture_run(&node, 200);
    node.config.memory_size = 8 * MIB;
    fixture_restart(&node);
    for (uint32_t i = 0; i < 50; i++) {
        fixture_run(&node, 100);
        EXPECT_TEXT(ask("SET other%u 1", i), "OK");
    }
    EXPECT_HAS(ask("FT.SEARCH i *"), "OOM the search index does not fit");
    node.config.memory_size = 32 * MIB;
    fixture_run(&node, 500);
    expect_documents("i", count);
    fixture_close(&node);
}

/* The iterations that the indexer needs to follow @command. */
static uint64_t indexing_time(const char *command)
{
    ask("%s", command);
    const uint64_t begin_ms = node.now_ms;
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "1");
    return node.now_ms - begin_ms;
}

TEST(search_admission, an_unchanged_field_is_not_indexed_again)
{
    fixture_open_sized(&node, MIB);
    node.config.slice_units = 100;
    ask("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.t AS t TEXT");
    ask("EVAL \"redis.call('JSON.SET', 'k', '$', cjson.encode({n = 1, t = ('it works well "
        "'):rep(9000)}))\" 0");
    (void)indexing_time("PING");
    const uint64_t whole = indexing_time("JSON.STRAPPEND k $.t '\"today\"'");
    EXPECT_LT(indexing_time("JSON.NUMINCRBY k $.n 1"), whole / 5);
    EXPECT_LT(indexing_time("EXPIRE k 1000"), whole / 5);
    EXPECT_TEXT(find("\"it works well today\" @n==2"), "1 k");
    EXPECT_TEXT(find("\"the works\" | @n==1"), "0");
    fixture_close(&node);
}

TEST(search_admission, an_unchanged_hash_field_with_a_ttl_is_not_indexed_again)
{
    fixture_open_sized(&node, MIB);
    node.config.slice_units = 100;
    ask("FT.CREATE i SCHEMA g TAG t TEXT n NUMERIC");
    const uint64_t whole = indexing_time(
        "EVAL \"redis.call('HSET', 'k', 'g', 'odd', 't', ('it works well '):rep(9000))\" 0");
    EXPECT_LT(indexing_time("HEXPIRE k 1000 FIELDS 1 t"), whole / 5);
    EXPECT_LT(indexing_time("HINCRBY k n 2"), whole / 5);
    EXPECT_TEXT(find("\"it works well\" @n==2"), "1 k");
    ask("HSETEX k KEEPTTL FIELDS 1 t changed");
    EXPECT_TEXT(find("changed -works"), "1 k");
    fixture_close(&node);
}

TEST(search_admission, the_filter_of_an_index_follows_its_keys)
{
    fixture_open_sized(&node, MIB);
    EXPECT_HAS(ask("FT.CREATE i FILTER '@n >' SCHEMA n NUMERIC"), "Syntax error");
    ask("FT.CREATE i FILTER '@n > 9 && @state != \"draft\" && @__key != \"c\"' SCHEMA age AS n "
        "NUMERIC");
    ask("FT.CREATE j ON JSON FILTER '@live && @n < 10' SCHEMA $.a.n AS n NUMERIC");
    ask("HSET a age 10 state live");
    ask("HSET b age 9 state live");
    ask("HSET c age 11 state live");
    EXPECT_TEXT(find("*"), "1 a");
    ask("HSET a state draft");
    ask("HINCRBY b age 1");
    EXPECT_TEXT(find("*"), "1 b");
    ask("JSON.SET x $ '{\"live\":false,\"a\":{\"n\":2}}'");
    EXPECT_TEXT(ask("FT.SEARCH j * NOCONTENT"), "0");
    ask("JSON.TOGGLE x $.live");
    EXPECT_TEXT(ask("FT.SEARCH j * NOCONTENT"), "1 x");
    fixture_close(&node);
}

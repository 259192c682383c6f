/* FT.ALTER and SWAPDB are rejected if their indexes would not fit. The sizes here are far from the limit. */
#include <math.h>

#include "node/engine/shard.h"
#include "node/search/indexer_sample.h"
#include "storage/base/mem.h"
#include "tests/node/search_fixture.h"

#define TOO_LARGE "OOM the search index"
#define VECTOR "VECTOR FLAT 6 TYPE FLOAT32 DISTANCE_METRIC L2 DIM "
#define COSTS 4096u

static void open_small(void)
{
    fixture_open_sized(&node, MIB);
    node.config.memory_size = 16 * MIB; /* 2 MiB of index. */
    fixture_run(&node, 100);
}

/* Writes the keys from @first on, each with @words words that no other has, or with 0 one common word. */
static void fill(const char *type, uint32_t first, uint32_t count, uint32_t words)
{
    for (uint32_t at = first; at < first + count; at += 100) {
        const uint32_t last = (at + 100 < first + count ? at + 100 : first + count) - 1;
        EXPECT_TEXT(
            ask("EVAL \"for k = %u, %u do local w = {'word'} for i = 1, %u do w[i] = 'x' .. k .. "
                "'y' .. i end local t = table.concat(w, ' ') if '%s' == 'JSON' then "
                "redis.call('JSON.SET', 'k:' .. k, '$', cjson.encode({n = k, t = t})) else "
                "redis.call('HSET', 'k:' .. k, 'n', k, 't', t) end end return 1\" 0",
                at, last, words, type),
            "1");
    }
}

/* Database 0 has an index without documents, and database 1 more words than fit. */
static void open_for_swap(void)
{
    open_small();
    ask("FT.CREATE i SCHEMA t TEXT");
    ask("SELECT 1");
    fill("HASH", 0, 300, 800);
    ask("SELECT 0");
}

static const char *transaction(const char *const *commands, uint32_t count)
{
    ask("MULTI");
    for (uint32_t i = 0; i < count; i++) ask("%s", commands[i]);
    return ask("EXEC");
}

TEST(index_admission, a_field_that_does_not_fit_changes_and_evicts_nothing)
{
    for (uint32_t variant = 0; variant < 4; variant++) {
        const char *type = variant % 2 != 0 ? "JSON" : "HASH";
        const char *path = variant % 2 != 0 ? "$." : "";
        open_small();
        if (variant >= 2) EXPECT_TEXT(ask("CONFIG SET maxmemory-policy allkeys-lru"), "OK");
        ask("FT.CREATE i ON %s SCHEMA %sn AS n NUMERIC", type, path);
        fill(type, 0, 300, 800);
        fixture_restart(&node); /* The values are cold. */
        EXPECT_HAS(ask("FT.ALTER i SCHEMA ADD %st AS t TEXT", path), TOO_LARGE);
        EXPECT_HAS(ask("FT.INFO i"), "type NUMERIC num_docs 300 ");

        EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD %sabsent AS absent TAG", path), "OK");
        EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "300");
        EXPECT_TEXT(ask("DBSIZE"), "300");
        fixture_close(&node);
    }
}

TEST(index_admission, only_the_documents_of_the_index_count)
{
    static const char *const options[] = {"FILTER @n<3 SCHEMA n NUMERIC",
                                          "PREFIX 3 k:299 k:299 other SCHEMA n NUMERIC",
                                          "ON JSON SCHEMA $.n NUMERIC", "SCHEMA t AS bad NUMERIC"};
    open_small();
    fill("HASH", 0, 300, 800);
    for (uint32_t i = 0; i < sizeof options / sizeof options[0]; i++) {
        EXPECT_TEXT(ask("FT.CREATE i %s", options[i]), "OK");
        ask("FT.SEARCH i *");
        EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD %st TEXT", i == 2 ? "$." : ""), "OK");
        EXPECT_TEXT(ask("FT.DROPINDEX i"), "OK");
    }
    fixture_close(&node);
}

TEST(index_admission, vectors_count_by_their_size)
{
    open_small();
    ask("FT.CREATE i SCORE_FIELD score SCHEMA n NUMERIC");
    for (uint32_t i = 0; i < 300; i++)
        ask("EVAL \"redis.call('HSET', KEYS[1], 'small', string.rep('aaaa', 8), 'large', "
            "string.rep('aaaa', 8000))\" 1 k:%u",
            i);
    EXPECT_HAS(ask("FT.ALTER i SCHEMA ADD large " VECTOR "8000"), TOO_LARGE);
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD small " VECTOR "8"), "OK");
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "300");
    fixture_close(&node);
}

TEST(index_admission, a_few_large_documents_are_found)
{
    open_small();
    ask("FT.CREATE i SCHEMA n NUMERIC");
    fill("HASH", 0, 1000, 0);
    fill("HASH", 500, 2, 120000);
    EXPECT_HAS(ask("FT.ALTER i SCHEMA ADD t TEXT"), TOO_LARGE);
    fixture_close(&node);
}

TEST(index_admission, the_fields_of_an_unfinished_index_count_too)
{
    open_small();
    fill("HASH", 0, 300, 800);
    EXPECT_TEXT(ask("FT.CREATE i SCHEMA t TEXT"), "OK");
    EXPECT_HAS(ask("FT.ALTER i SCHEMA ADD absent TAG"), TOO_LARGE);
    fixture_close(&node);
}

TEST(index_admission, a_swap_is_rejected_wherever_it_is_sent)
{
    static const char *const commands[] = {"SET k 1", "SWAPDB 2 3", "SWAPDB 1 0"};
    open_for_swap();
    EXPECT_HAS(ask("SWAPDB 0 1"), TOO_LARGE);
    EXPECT_HAS(transaction(commands, 3), "EXECABORT Transaction discarded because of: " TOO_LARGE);
    EXPECT_HAS(ask("EVAL \"redis.call('SET', 'k', 1) return redis.call('SWAPDB', 0, 1)\" 0"),
               TOO_LARGE);
    EXPECT_TEXT(ask("DBSIZE"), "0");
    EXPECT_TEXT(ask("FT.SEARCH i *"), "0");
    fixture_close(&node);
}

TEST(index_admission, earlier_swaps_and_flushes_of_a_transaction_count)
{
    static const char *const detour[] = {"SWAPDB 0 3", "SWAPDB 1 2", "SWAPDB 2 0"};
    static const char *const flush[] = {"SELECT 1", "FLUSHDB", "SWAPDB 0 1"};
    open_for_swap();
    EXPECT_HAS(transaction(detour, 3), TOO_LARGE);
    EXPECT_TEXT(transaction(flush, 3), "OK OK OK");
    fixture_close(&node);
}

TEST(index_admission, a_swap_sees_the_writes_before_it_in_a_pipeline)
{
    open_for_swap();
    node.disk.latency_min = node.disk.latency_max = 50; /* The sample could end before the flush. */
    send_as(0, "SELECT 1\r\nFLUSHDB\r\nSWAPDB 0 1");
    fixture_run(&node, 1000);
    EXPECT_TRUE(slice_equal(buf_slice(&node.clients[0].out), slice_text("+OK\r\n+OK\r\n+OK\r\n")));
    fixture_close(&node);
}

TEST(index_admission, a_swap_gets_the_memory_of_the_index_that_it_replaces)
{
    open_small();
    ask("SELECT 1");
    fill("HASH", 0, 10, 100);
    ask("SELECT 0");
    ask("FT.CREATE i SCHEMA t TEXT");
    fill("HASH", 0, 60, 100);
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "60");
    node.config.max_index_memory = memory_index_size(node.core->shard);
    fixture_run(&node, 100);
    EXPECT_TEXT(ask("SWAPDB 0 1"), "OK");
    EXPECT_TEXT(ask("FT.SEARCH i * LIMIT 0 0"), "10");
    fixture_close(&node);
}

TEST(index_admission, a_swap_without_an_index_takes_no_estimate)
{
    open_for_swap();
    send_as(0, "SWAPDB 1 2");
    EXPECT_TRUE(node.core->shard->swap_number > 0);
    EXPECT_TEXT(reply_of(0), "OK");
    fixture_close(&node);
}

TEST(index_admission, other_clients_continue_and_may_change_everything)
{
    static const char *const changes[] = {"HSET k:1 t other", "DEL k:2",
                                          "FLUSHALL",         "FT.DROPINDEX i",
                                          "SWAPDB 0 5",       "CLIENT KILL SKIPME yes"};
    for (uint32_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        open_small();
        ask("FT.CREATE i SCHEMA n NUMERIC");
        fill("HASH", 0, 300, 800);
        send_as(0, "FT.ALTER i SCHEMA ADD t TEXT");
        fixture_run(&node, 5);
        send_as(1, changes[i]);
        EXPECT_TRUE(node.clients[0].out.size == 0);
        EXPECT_TRUE(strlen(reply_of(1)) <= 2);
        if (i < 2) EXPECT_TRUE(node.clients[0].out.size == 0);
        if (i < 2) EXPECT_HAS(reply_of(0), TOO_LARGE);
        if (i == 3) EXPECT_TEXT(reply_of(0), "Unknown index name");
        fixture_run(&node, 4000);
        EXPECT_TRUE(node.clients[0].is_closed || node.clients[0].out.size > 0);
        fixture_close(&node);
    }
}

/* ---- extrapolation --------------------------------------------------------------------------- */

/* Returns the estimate for @total documents of @words words, divided by the truth. Each term costs 100 and each word
 * 1. A word is one of @choices, uniformly or by Zipf's law. */
static double error_for(uint32_t total, uint32_t words, uint32_t choices, bool is_zipf)
{
    static struct indexer_sample_cost costs[COSTS];
    bool *is_known = mem_zero(choices);
    uint64_t state = 1;
    double sampled = 0;
    double truth = 0;
    for (uint32_t i = 0; i < total; i++) {
        struct indexer_sample_cost cost = {.document_size = words};
        for (uint32_t word = 0; word < words; word++) {
            state = state * 6364136223846793005u + 1442695040888963407u;
            const double unit = (double)(state >> 11) * 0x1p-53;
            const uint32_t term = (uint32_t)(is_zipf ? pow(choices, unit) : choices * unit);
            cost.terms_size += is_known[term] ? 0 : 100;
            is_known[term] = true;
        }
        truth += cost.document_size + cost.terms_size;
        if (i >= COSTS) continue;
        costs[i] = cost;
        sampled = truth;
    }
    mem_free(is_known);
    return sampled * indexer_sample_factor(costs, COSTS, total) / truth;
}

TEST(index_admission, a_vocabulary_is_extrapolated_by_its_saturation)
{
    const double errors[] = {
        error_for(100 * COSTS, 1, 50, false),     error_for(100 * COSTS, 1, 5000, false),
        error_for(100 * COSTS, 1, 40000, false),  error_for(100 * COSTS, 1, 50000000, false),
        error_for(30 * COSTS, 20, 1000000, true), error_for(30 * COSTS, 20, 30000, true)};
    for (uint32_t i = 0; i < sizeof errors / sizeof errors[0]; i++) {
        if (getenv("VERBOSE") != NULL) fprintf(stderr, "%u: %.2f\n", i, errors[i]);
        EXPECT_TRUE(errors[i] > 0.5 && errors[i] < 1.5);
    }
}

TEST(index_admission, an_outlier_counts_once)
{
    static struct indexer_sample_cost costs[COSTS];
    for (uint32_t i = 0; i < COSTS; i++) costs[i] = (struct indexer_sample_cost){100, 0};
    costs[COSTS - 1] = (struct indexer_sample_cost){100 * COSTS, 800 * COSTS};
    EXPECT_EQ(lround(indexer_sample_factor(costs, COSTS, 101.0 * COSTS)), 11);
}

/* Bloom filters keep their error rate, type and items. tests/compat compares the replies with RedisBloom. */
#include "node/types/bloom.h"

#include "node/engine/cluster_version.h"
#include "node/engine/view.h"
#include "storage/base/prng.h"
#include "storage/format/string_chunk.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define EXPECT_BEGINS(text, prefix) EXPECT_BYTES(text, prefix, strlen(prefix))

static struct fixture node;

static struct slice await_reply(void)
{
    for (int i = 0; i < 200000 && node.clients[0].out.size == 0; i++) fixture_run(&node, 1);
    EXPECT_NE(node.clients[0].out.size, 0);
    return buf_slice(&node.clients[0].out);
}

static const char *ask(const char *line)
{
    fixture_client(&node, 0)->out.size = 0;
    fixture_put(&node, 0, line);
    fixture_put(&node, 0, "\r\n");
    (void)await_reply();
    return fixture_got_flat(&node, 0);
}

static void send_items(const char *command, uint32_t first, uint32_t count)
{
    struct buf request = {0};
    buf_printf(&request, "*%u\r\n$%zu\r\n%s\r\n$1\r\nk\r\n", count + 2, strlen(command), command);
    for (uint32_t i = first; i < first + count; i++) buf_printf(&request, "$8\r\n%08u\r\n", i);
    buf_u8(&request, 0);
    fixture_client(&node, 0)->out.size = 0;
    fixture_put(&node, 0, (const char *)request.data);
    buf_close(&request);
}

/* Sends @command for the key k and @count numbers. Returns how many replies are 1. */
static uint32_t count_ones(const char *command, uint32_t first, uint32_t count)
{
    uint32_t ones = 0;
    send_items(command, first, count);
    EXPECT_EQ(await_reply().data[0], '*');
    fixture_run(&node, 5);
    const struct slice reply = buf_slice(&node.clients[0].out);
    for (uint64_t at = 0; at + 1 < reply.size; at++)
        ones += reply.data[at] == ':' && reply.data[at + 1] == '1';
    return ones;
}

/* Afterwards, no chunk is in memory. */
static void restart_cold(void)
{
    struct prng prng = prng_seed(1);
    struct buf value = {0};
    while (value.size < node.config.segment_size / 2) buf_u64(&value, prng_next(&prng));
    for (int i = 0; i < 4; i++) {
        (void)fixture_ask_args(
            &node, 0, 3, (struct slice[]){slice_text("SET"), slice_text("x"), buf_slice(&value)});
        (void)await_reply();
    }
    buf_close(&value);
    fixture_restart(&node);
    node.disk.cold_percent = 100;
}

static uint64_t subkey_count(void)
{
    fixture_run(&node, 500); /* For the garbage collector. */
    return keydir_count(store_keydir(core_store(node.core), space_of_elements(0)));
}

static uint64_t logged_by(const char *line)
{
    struct store *store = core_store(node.core);
    uint64_t index = store_last_index(store), size = 0;
    EXPECT_NE(ask(line)[0], '-');
    while (index++ < store_last_index(store)) size += store_entry_size(store, index);
    return size;
}

static void lose_chunk(uint64_t number)
{
    struct metadata metadata;
    uint8_t key[STRING_CHUNK_KEY_SIZE];
    EXPECT_EQ(view_subkeys(node.core->shard, 0, slice_text("k"), &metadata), KEY_BLOOM);
    view_change(node.core->shard,
                (struct effect){.kind = EFFECT_DELETE,
                                .space = space_of_elements(0),
                                .key = string_chunk_key(key, &metadata.id, number)});
    fixture_run(&node, 20);
}

/* The bounds are four standard deviations from the expected counts. A scaling filter's layers have half of the rate,
 * a quarter, and so on, and these three are full. */
TEST(bloom, the_false_positive_rate_is_the_requested_one)
{
    static const struct {
        const char *reserve;
        uint32_t low, high; /* Of 100,000 absent items. */
    } cases[] = {{"BF.RESERVE k 0.1 14000 NONSCALING", 9200, 10500},
                 {"BF.RESERVE k 0.01 14000 NONSCALING", 860, 1130},
                 {"BF.RESERVE k 0.001 14000 NONSCALING", 60, 140},
                 {"BF.RESERVE k 0.01 2000", 740, 1000}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint32_t count = 0;
        fixture_open_sized(&node, 4 * MIB);
        EXPECT_TEXT(ask(cases[i].reserve), "+OK ");
        EXPECT_LT(13000, count_ones("BF.MADD", 0, 14000));
        EXPECT_EQ(count_ones("BF.MEXISTS", 0, 14000), 14000);
        for (uint32_t at = 100000; at < 200000; at += 10000)
            count += count_ones("BF.MEXISTS", at, 10000);
        print_message("%s: %u false positives in 100000\n", cases[i].reserve, count);
        EXPECT_LT(cases[i].low, count);
        EXPECT_LT(count, cases[i].high);
        fixture_close(&node);
    }
}

TEST(bloom, a_command_logs_only_the_chunks_that_it_changes)
{
    fixture_open(&node);
    EXPECT_LT(logged_by("BF.RESERVE k 0.01 380000000"), 400);
    EXPECT_EQ(subkey_count(), 1);
    EXPECT_LT(logged_by("BF.ADD k a"), 1700);
    EXPECT_EQ(subkey_count(), 1 + 8);
    EXPECT_EQ(logged_by("BF.MADD k a a"), 0);
    EXPECT_TEXT(ask("DEL k"), ":1 ");
    EXPECT_EQ(subkey_count(), 0);
    fixture_close(&node);
}

TEST(bloom, a_filter_that_would_be_too_large_changes_nothing)
{
    fixture_open(&node);
    EXPECT_BEGINS(ask("BF.RESERVE k 0.01 390000000"), "-TOOBIG");
    EXPECT_BEGINS(ask("BF.RESERVE k 0.01 9223372036854775807"), "-TOOBIG");
    EXPECT_TEXT(ask("BF.RESERVE k 0.01 2 EXPANSION 1000000000"), "+OK ");
    EXPECT_BEGINS(ask("BF.MADD k a b c"), "-TOOBIG");
    EXPECT_TEXT(ask("BF.MEXISTS k a b c"), "*3 :0 :0 :0 ");
    node.config.max_value_size = 4 * KIB;
    EXPECT_BEGINS(ask("BF.RESERVE other 0.01 4000"), "-TOOBIG");
    EXPECT_TEXT(ask("BF.RESERVE other 0.01 2000"), "+OK ");
    fixture_close(&node);
}

TEST(bloom, a_filter_stops_growing_when_its_error_rate_underflows)
{
    fixture_open(&node);
    EXPECT_TEXT(ask("BF.RESERVE k 2e-323 1 EXPANSION 1"), "+OK ");
    EXPECT_TEXT(ask("BF.MADD k a b c a"), "*4 :1 :1 -ERR problem inserting into filter :0 ");
    EXPECT_TEXT(ask("BF.MEXISTS k a b c"), "*3 :1 :1 :0 ");
    fixture_close(&node);
}

TEST(bloom, filters_require_cluster_version_9)
{
    fixture_open(&node);
    node.core->peers->self_level = WIRE_LEVEL_FINALIZE - 1;
    EXPECT_BEGINS(ask("BF.ADD k a"), "-ERR Bloom filters require cluster version 9");
    EXPECT_BEGINS(ask("BF.RESERVE k 0.1 1"), "-ERR Bloom filters require");
    EXPECT_TEXT(ask("BF.EXISTS k a"), ":0 ");
    node.core->peers->self_level = WIRE_LEVEL_FINALIZE;
    EXPECT_TEXT(ask("BF.ADD k a"), ":1 ");
    EXPECT_EQ(cluster_version_logged(node.core->shard), WIRE_LEVEL_FINALIZE);
    fixture_close(&node);
}

TEST(bloom, no_string_is_mistaken_for_a_filter_or_the_reverse)
{
    static const char *const lines[] = {
        "GET k",       "GETEX k",       "GETSET k v",          "SETRANGE k 0 v",
        "GETBIT k 0",  "BITPOS k 1",    "BITFIELD k GET u8 0", "BITOP AND out k s",
        "PFCOUNT k",   "PFMERGE out k", "INCRBYFLOAT k 1",     "DIGEST k",
        "DELIFEQ k v", "KV.UNLOCK k v", "SET k v IFEQ v",      "JSON.GET k",
        "BF.ADD s a",  "BF.CARD s",     "BF.SCANDUMP s 0",     "BF.LOADCHUNK s 2 a"};
    fixture_open(&node);
    EXPECT_TEXT(ask("SETRANGE s 50000 x"), ":50001 ");
    node.config.string_chunk_size = 0; /* It applies only to strings. */
    EXPECT_TEXT(ask("BF.ADD k a"), ":1 ");
    EXPECT_TEXT(ask("EXPIRE k 1000"), ":1 "); /* This rebuilds its entry in the keydir. */
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        EXPECT_BEGINS(ask(lines[i]), "-WRONGTYPE");
    EXPECT_BEGINS(ask("LCS k s"), "-ERR");
    EXPECT_TEXT(ask("RPUSH list k"), ":1 ");
    EXPECT_TEXT(ask("SORT list BY nosort GET *"), "*1 $-1 ");
    EXPECT_TEXT(ask("BF.EXISTS k a"), ":1 ");

    /* A command sees the type of a change that is still in flight. */
    EXPECT_BEGINS(ask("EVAL \"redis.call('BF.ADD', 'new', 1) return redis.pcall('GET', 'new')\" 0"),
                  "-WRONGTYPE");
    EXPECT_TEXT(ask("SET k v"), "+OK ");
    EXPECT_TEXT(ask("DEL s new"), ":2 ");
    EXPECT_EQ(subkey_count(), 0);
    fixture_close(&node);
}

TEST(bloom, a_power_cut_during_a_long_add_keeps_all_items_or_none)
{
    uint32_t counts[2] = {0};
    for (uint64_t ms = 1; ms < 1500; ms += 1 + ms / 2) {
        fixture_open(&node);
        node.config.slice_units = 200;
        node.config.entry_effects_max = node.config.task_effects_max = 50;
        EXPECT_TEXT(ask("BF.RESERVE k 0.000001 400 EXPANSION 20"), "+OK ");
        send_items("BF.MADD", 0, 600);
        fixture_run(&node, ms);
        fixture_power_cut(&node);
        const uint32_t count = count_ones("BF.MEXISTS", 0, 600);
        EXPECT_EQ(count % 600, 0);
        EXPECT_TEXT(ask("BF.CARD k"), count > 0 ? ":600 " : ":0 ");
        counts[count > 0]++;
        fixture_close(&node);
    }
    EXPECT_LT(3, counts[0]);
    EXPECT_LT(0, counts[1]);
}

TEST(bloom, cold_chunks_are_read_together)
{
    fixture_open_sized(&node, 256 * KIB);
    node.config.block_entry_count = 0;
    node.config.compress_above_size = 0;
    EXPECT_TEXT(ask("BF.RESERVE k 0.01 20000"), "+OK ");
    EXPECT_EQ(count_ones("BF.MADD", 0, 3000), 3000);
    restart_cold();
    const struct fetches *fetches = &node.core->shard->fetches;
    const uint64_t first_count = fetches->count;
    uint32_t round_count = 0;
    send_items("BF.MEXISTS", 0, 200);
    for (int i = 0; i < 20000 && node.clients[0].out.size == 0; i++) {
        const uint64_t before = fetches->count;
        fixture_run(&node, 1);
        round_count += fetches->count > before;
    }
    EXPECT_TRUE(strstr(fixture_got(&node, 0), ":0") == NULL);
    print_message("%u rounds, %u reads\n", round_count, (unsigned)(fetches->count - first_count));
    EXPECT_LT(first_count + 200, fetches->count); /* It has 216 chunks. */
    EXPECT_LT(fetches->count, first_count + 300);
    EXPECT_LT(round_count, 12);

    restart_cold();
    EXPECT_EQ(count_ones("BF.MADD", 2900, 200), 100);
    EXPECT_EQ(count_ones("BF.MEXISTS", 0, 3100), 3100);
    fixture_close(&node);
}

TEST(bloom, an_unreadable_chunk_is_an_error_and_not_an_absent_item)
{
    static const char *const lines[] = {"BF.EXISTS k 00000001", "BF.MADD k a b", "BF.SCANDUMP k 1",
                                        "DUMP k", "COPY k out"};
    fixture_open_sized(&node, 256 * KIB);
    EXPECT_LT(80, count_ones("BF.MADD", 0, 90));
    restart_cold();
    const struct item item = view_find(node.core->shard, 0, slice_text("k"), true);
    (void)snprintf(node.disk.read_error, sizeof node.disk.read_error, "shard-0000/%08u.log",
                   keydir_info(item.entry).place.file);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        EXPECT_BEGINS(ask(lines[i]), "-ERR the value could not be read");
    fixture_close(&node);
}

TEST(bloom, a_repair_keeps_the_type_and_lost_parameters_are_an_error)
{
    fixture_open(&node);
    EXPECT_LT(80, count_ones("BF.MADD", 0, 90));
    lose_chunk(BLOOM_BITS_OFFSET / BLOOM_CHUNK_SIZE + 1);
    EXPECT_TEXT(ask("KV.REPAIR k"), "*4 $4 kept :2 $4 lost :1 ");
    EXPECT_TEXT(ask("BF.INFO k CAPACITY"), "*1 :100 ");
    lose_chunk(0);
    EXPECT_BEGINS(ask("BF.EXISTS k a"), "-ERR the Bloom filter stored at this key is corrupt");
    EXPECT_TEXT(ask("DEL k"), ":1 ");
    fixture_close(&node);
}

TEST(bloom, an_update_accepts_only_a_later_header_of_the_same_filter)
{
    struct buf layers = {0};
    struct buf header = {0};
    struct bloom bloom = {.layers = &layers};
    struct slice args[] = {
        slice_text("BF.LOADCHUNK"), slice_text("k"), slice_text("1"), {0}, slice_text("UPDATE")};
    fixture_open(&node);
    EXPECT_TEXT(ask("BF.ADD k a"), ":1 ");
    for (uint64_t capacity = 200; capacity >= 100; capacity /= 2) {
        EXPECT_EQ(bloom_create(&bloom, 0.01, capacity, 2, true), BLOOM_OK);
        EXPECT_EQ(bloom_grow(&bloom), BLOOM_OK);
        bloom.item_count = bloom_last_layer(&bloom)->item_count = 7;
        header.size = 0;
        bloom_encode_header(&bloom, &header);
        args[3] = buf_slice(&header);
        (void)fixture_ask_args(&node, 0, 5, args);
        EXPECT_EQ(await_reply().data[0], capacity == 100 ? '+' : '-');
    }
    EXPECT_TEXT(ask("BF.CARD k"), ":7 ");
    EXPECT_TEXT(ask("BF.INFO k FILTERS"), "*1 :2 ");
    EXPECT_TEXT(ask("BF.EXISTS k a"), ":1 ");
    fixture_close(&node);
    buf_close(&layers);
    buf_close(&header);
}

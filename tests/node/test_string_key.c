/* Chunked strings behave like plain ones, at the cost of the parts that a command touches. */
#include "node/types/string_key.h"

#include "node/engine/cluster_version.h"
#include "node/engine/view.h"
#include "storage/base/prng.h"
#include "storage/format/string_chunk.h"
#include "storage/store_cache.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define EXPECT_BEGINS(text, prefix) EXPECT_BYTES(text, prefix, strlen(prefix))

static struct fixture node;

static void await_reply(struct fixture *fixture)
{
    for (int i = 0; i < 50000 && fixture->clients[0].out.size == 0; i++) fixture_run(fixture, 1);
    EXPECT_NE(fixture->clients[0].out.size, 0);
}

static struct slice reply_of(struct fixture *fixture, const char *line)
{
    fixture_client(fixture, 0)->out.size = 0;
    fixture_put(fixture, 0, line);
    fixture_put(fixture, 0, "\r\n");
    await_reply(fixture);
    return buf_slice(&fixture->clients[0].out);
}

static const char *ask(const char *line)
{
    (void)reply_of(&node, line);
    return fixture_got_flat(&node, 0);
}

/* Sets @key to @size letters, which compress only if @is_text. */
static void set_long(const char *key, uint64_t size, bool is_text)
{
    struct prng prng = prng_seed(size);
    struct buf value = {0};
    for (uint64_t i = 0; i < size; i++)
        buf_u8(&value, (uint8_t)('a' + (is_text ? i : prng_next(&prng)) % 26));
    (void)fixture_ask_args(&node, 0, 3,
                           (struct slice[]){slice_text("SET"), slice_text(key), buf_slice(&value)});
    await_reply(&node);
    buf_close(&value);
}

/* Afterwards, no value is in memory. */
static void restart_cold(void)
{
    for (int i = 0; i < 4; i++) set_long("filler", node.config.segment_size / 2, false);
    fixture_restart(&node);
}

static enum key_type type_of(const char *key)
{
    const struct item item = view_find(node.core->shard, 0, slice_text(key), true);
    EXPECT_TRUE(item.exists);
    return item.type;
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

/* The bytes of values that the command has verified, decompressed or assembled. */
static uint64_t read_by(const char *line)
{
    const uint64_t fetch_count = node.core->shard->fetches.count;
    EXPECT_NE(ask(line)[0], '-');
    if (node.core->shard->fetches.count > fetch_count) return UINT64_MAX;
    return shard_value_size_max(node.core->shard) - node.core->shard->work.value_left;
}

TEST(string_key, a_partial_change_logs_at_most_two_kib_at_any_size)
{
    static const uint64_t sizes[] = {1000, 1020, 2047, 100000, 1500000};
    static const char *const changes[] = {
        "SETBIT k 4000 1", "APPEND k 0123456789", "SETRANGE k 511 123",
        "BITFIELD k INCRBY u8 0 1 INCRBY u8 8 1 INCRBY u8 16 1", "SETBIT k 4294967295 1"};
    fixture_open(&node);
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        set_long("k", sizes[i], false);
        EXPECT_EQ(logged_by("SETBIT k 0 0"), 0);
        EXPECT_EQ(type_of("k"), KEY_STRING);
        EXPECT_TEXT(ask("SETBIT k 0 1"), ":0 ");
        EXPECT_EQ(subkey_count(), sizes[i] > KIB ? (sizes[i] + 511) / 512 : 0);
        for (size_t j = 0; j < sizeof changes / sizeof *changes; j++)
            assert_in_range(logged_by(changes[j]), 1, 2 * KIB);
        EXPECT_LE(read_by("GETBIT k 4000"), KIB);
        EXPECT_LE(read_by("BITPOS k 1"), KIB);
        EXPECT_EQ(read_by("BITCOUNT k"), 0);
    }
    fixture_close(&node);
}

TEST(string_key, many_bit_fields_log_about_as_much_as_the_string_has)
{
    struct buf line = {0};
    fixture_open(&node);
    set_long("k", 200 * KIB, false);
    EXPECT_TEXT(ask("APPEND k !"), ":204801 ");
    buf_text(&line, "BITFIELD k");
    for (uint32_t i = 0; i < 3000; i++) buf_printf(&line, " INCRBY u8 #%u 1", i * 7919 % 204800);
    buf_u8(&line, 0);
    assert_in_range(logged_by((const char *)line.data), 200 * KIB, 250 * KIB);
    buf_close(&line);
    fixture_close(&node);
}

TEST(string_key, holes_take_no_space)
{
    fixture_open(&node);
    EXPECT_LE(logged_by("SETBIT k 4294967295 1"), 512);
    EXPECT_TEXT(ask("SETBIT k 3000000000 1"), ":0 ");
    EXPECT_TEXT(ask("STRLEN k"), ":536870912 ");
    EXPECT_TEXT(ask("BITPOS k 1"), ":3000000000 ");
    EXPECT_TEXT(ask("BITPOS k 0 3000000000 -1 BIT"), ":3000000001 ");
    EXPECT_TEXT(ask("BITCOUNT k 0 -2"), ":1 ");
    EXPECT_TEXT(ask("COPY k copy"), ":1 ");
    EXPECT_TEXT(ask("SETBIT copy 7 1"), ":0 ");
    EXPECT_TEXT(ask("BITOP XOR out k copy"), ":536870912 ");
    EXPECT_EQ(subkey_count(), 2 + 3 + 1);

    EXPECT_TEXT(ask("SETBIT k 3000000000 0"), ":1 ");
    EXPECT_TEXT(ask("SET copy short"), "+OK ");
    EXPECT_TEXT(ask("PEXPIRE out 10"), ":1 ");
    EXPECT_EQ(subkey_count(), 1);
    fixture_close(&node);
}

TEST(string_key, sizes_are_limited_as_in_redis_or_by_a_lowered_max_value)
{
    fixture_open(&node);
    EXPECT_TEXT(ask("SETRANGE k 536870911 x"), ":536870912 ");
    EXPECT_BEGINS(ask("APPEND k y"), "-TOOBIG a value must not exceed 536870912 bytes");
    EXPECT_TEXT(ask("BITFIELD k SET i64 4294967295 -1"), "*1 :0 ");
    EXPECT_TEXT(ask("STRLEN k"), ":536870920 ");
    EXPECT_BEGINS(ask("GET k"), "-TOOBIG 536870920 bytes of a string exceed output-limit");
    EXPECT_BEGINS(ask("GETDEL k"), "-TOOBIG 536870920 bytes of a string exceed output-limit");
    EXPECT_BEGINS(ask("INCR k"), "-ERR value is not an integer");
    EXPECT_BEGINS(ask("INCRBYFLOAT k 1"), "-ERR value is not a valid float");
    EXPECT_BEGINS(ask("LCS k k"), "-TOOBIG the product");
    EXPECT_TEXT(ask("LCS k none LEN"), ":0 ");
    EXPECT_TEXT(ask("DELIFEQ k \"\\x00\""), ":0 ");
    EXPECT_TEXT(ask("GETRANGE k 536870911 536870911"), "$1 y ");

    node.config.max_value_size = MIB;
    EXPECT_TEXT(ask("SETBIT other 8388607 1"), ":0 ");
    EXPECT_BEGINS(ask("SETBIT other 8388608 1"), "-TOOBIG a value must not exceed 1048576 bytes");
    fixture_close(&node);
}

TEST(string_key, strings_stay_plain_until_all_members_support_chunks)
{
    fixture_open(&node);
    node.core->peers->self_level = WIRE_LEVEL_CHUNKS - 1;
    EXPECT_TEXT(ask("SETBIT k 100000 1"), ":0 ");
    EXPECT_BEGINS(ask("SETBIT k 3000000000 1"), "-TOOBIG");
    EXPECT_EQ(type_of("k"), KEY_STRING);

    node.core->peers->self_level = WIRE_LEVEL_CHUNKS;
    EXPECT_TEXT(ask("APPEND short x"), ":1 ");
    EXPECT_LT(cluster_version_logged(node.core->shard), WIRE_LEVEL_CHUNKS);
    EXPECT_TEXT(ask("SETBIT k 5 1"), ":0 ");
    EXPECT_EQ(type_of("k"), KEY_CHUNKED_STRING);
    EXPECT_EQ(cluster_version_logged(node.core->shard), WIRE_LEVEL_CHUNKS);
    EXPECT_TEXT(ask("BITCOUNT k"), ":2 ");
    fixture_close(&node);
}

TEST(string_key, a_string_stays_plain_if_its_chunks_would_fill_the_index)
{
    fixture_open(&node);
    set_long("k", 2 * MIB, false);
    node.config.max_index_memory = 200 * KIB;
    EXPECT_TEXT(ask("SETBIT k 0 1"), ":0 ");
    EXPECT_EQ(type_of("k"), KEY_STRING);
    node.config.max_index_memory = MIB;
    EXPECT_TEXT(ask("SETBIT k 0 0"), ":1 ");
    EXPECT_EQ(type_of("k"), KEY_CHUNKED_STRING);
    fixture_close(&node);
}

TEST(string_key, a_power_cut_during_a_conversion_keeps_the_old_or_the_new_value)
{
    uint32_t counts[2] = {0};
    for (uint64_t ms = 1; ms < 200; ms += 1 + ms / 3) {
        fixture_open(&node);
        node.config.slice_units = 64;
        set_long("k", 130000, true);
        fixture_put(&node, 0, "APPEND k !\r\n");
        fixture_run(&node, ms);
        fixture_power_cut(&node);
        const bool is_new = strcmp(ask("GETRANGE k -2 -1"), "$2 z! ") == 0;
        EXPECT_TEXT(ask("GETRANGE k 129997 129999"), "$3 xyz ");
        EXPECT_EQ(subkey_count(), is_new ? 254 : 0);
        counts[is_new]++;
        fixture_close(&node);
    }
    EXPECT_LT(3, counts[0]);
    EXPECT_LT(0, counts[1]);
}

TEST(string_key, an_unreadable_chunk_is_an_error_and_not_a_hole)
{
    static const char *const lines[] = {"GET k",        "MGET k",          "GETBIT k 9",
                                        "SETBIT k 8 1", "BITOP NOT out k", "COPY k out"};
    fixture_open_sized(&node, 256 * KIB);
    set_long("k", 5000, false);
    EXPECT_TEXT(ask("APPEND k !"), ":5001 ");
    restart_cold();
    const struct item item = view_find(node.core->shard, 0, slice_text("k"), true);
    (void)snprintf(node.disk.read_error, sizeof node.disk.read_error, "shard-0000/%08u.log",
                   keydir_info(item.entry).place.file);
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++)
        EXPECT_BEGINS(ask(lines[i]), "-ERR the value could not be read");
    fixture_close(&node);
}

TEST(string_key, a_repair_turns_a_lost_chunk_into_a_hole)
{
    struct metadata metadata;
    uint8_t key[STRING_CHUNK_KEY_SIZE];
    fixture_open(&node);
    EXPECT_TEXT(ask("BITFIELD k SET u1 0 1 SET u1 9000 1"), "*2 :0 :0 ");
    EXPECT_BEGINS(ask("KV.REPAIR k"), "-WRONGTYPE");
    EXPECT_EQ(view_subkeys(node.core->shard, 0, slice_text("k"), &metadata), KEY_CHUNKED_STRING);
    view_change(node.core->shard, (struct effect){.kind = EFFECT_DELETE,
                                                  .space = space_of_elements(0),
                                                  .key = string_chunk_key(key, &metadata.id, 2)});
    fixture_run(&node, 20);
    EXPECT_TEXT(ask("KV.REPAIR k"), "*4 $4 kept :1 $4 lost :1 ");
    EXPECT_TEXT(ask("BITCOUNT k"), ":1 ");
    EXPECT_TEXT(ask("STRLEN k"), ":1126 ");
    fixture_close(&node);
}

/* ---- caches ---------------------------------------------------------------------------------- */

TEST(string_key, parts_of_a_hot_plain_string_come_from_the_cache)
{
    fixture_open_sized(&node, 256 * KIB);
    for (uint32_t i = 0; i < 4; i++) {
        set_long("k", i < 2 ? 50000 : 1200000, i % 2 == 0);
        restart_cold();
        EXPECT_LE(50000, read_by("GETRANGE k 26 28"));
        /* Only a small, uncompressed value is ready after its first read. */
        EXPECT_EQ(read_by("GETBIT k 5") >= 50000, i != 1);
        EXPECT_EQ(read_by("GETRANGE k 26 28"), 0);
        EXPECT_EQ(read_by("STRLEN k"), 0);
        EXPECT_EQ(strcmp(ask("GETRANGE k 26 28"), "$3 abc ") == 0, i % 2 == 0);
        set_long("k", 60000, i % 2 != 0);
        EXPECT_EQ(strcmp(ask("GETRANGE k 26 28"), "$3 abc ") == 0, i % 2 != 0);
    }
    node.config.max_cache_memory = 0;
    fixture_run(&node, 200);
    EXPECT_EQ(store_cache_stats(node.core->shard->store).cache.size, 0);
    fixture_close(&node);
}

TEST(string_key, a_repeated_scan_reads_only_the_run_that_has_changed)
{
    static const char *const changes[][2] = {{"SETBIT k 800001 1", ":301 "},
                                             {"SETBIT k 819200 0", ":300 "},
                                             {"SETBIT k 819200 1", ":301 "}};
    static const char scan[] = "BITCOUNT k 0 307199";
    fixture_open(&node);
    node.config.string_chunk_size = KIB;
    EXPECT_TEXT(ask("EVAL \"for i = 0, 699 do redis.call('SETBIT', 'k', 8192 * i + (i == 100 and 0 "
                    "or 8000), 1) end\" 0"),
                "$-1 ");
    EXPECT_LE(299000, read_by(scan));
    EXPECT_TEXT(ask(scan), ":300 ");
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        EXPECT_LE(read_by(scan), 3 * KIB);
        (void)ask(changes[i][0]);
        assert_in_range(read_by(scan), 60 * KIB, 70 * KIB);
        EXPECT_TEXT(ask(scan), changes[i][1]);
    }
    /* A change in flight hides the cached run. */
    (void)fixture_ask_lines(&node, "SETBIT k 819200 0\r\nBITCOUNT k 0 307199\r\n");
    EXPECT_TEXT(fixture_got_flat(&node, 0), ":1 :300 ");
    fixture_close(&node);
}

TEST(string_key, an_unchanged_hyperloglog_is_counted_once)
{
    fixture_open(&node);
    EXPECT_TEXT(ask("EVAL \"for i = 1, 3000 do redis.call('PFADD', 'h', i) end\" 0"), "$-1 ");
    EXPECT_EQ(type_of("h"), KEY_CHUNKED_STRING);
    EXPECT_LE(12000, read_by("PFCOUNT h"));
    EXPECT_EQ(read_by("PFCOUNT h"), 0);
    const long before = strtol(ask("PFCOUNT h") + 1, NULL, 10);
    assert_in_range(before, 2950, 3050);
    assert_in_range(logged_by("PFADD h new"), 1, 2 * KIB);
    EXPECT_LT(before, strtol(ask("PFCOUNT h") + 1, NULL, 10));
    EXPECT_TEXT(ask("PFADD other another"), ":1 ");
    assert_in_range(logged_by("PFMERGE h other"), 1, 2 * KIB);
    EXPECT_TEXT(ask("PFADD h another"), ":0 ");
    fixture_close(&node);
}

/* ---- random commands, compared with a node that has no chunks --------------------------------- */

/* K is a key, O an offset in bytes, B one in bits, I an index and V a value. */
static const char *const forms[] = {
    "setbit K B 1",
    "setbit K B 1",
    "setbit K B 0",
    "getbit K B",
    "append K V",
    "setrange K O V",
    "setrange K O V",
    "getrange K I I",
    "get K",
    "mget K K",
    "strlen K",
    "digest K",
    "set K V get",
    "getex K persist",
    "getdel K",
    "bitcount K",
    "bitcount K I I",
    "bitcount K B B bit",
    "bitpos K 1 I",
    "bitpos K 0 I",
    "bitpos K 0 B B bit",
    "bitpos K 1 B B bit",
    "bitop and K K K",
    "bitop or K K K K",
    "bitop xor K K K",
    "bitop not K K",
    "bitfield K set i64 B -1 incrby u7 B 3 get u63 B set u63 B 0",
    "copy K K replace",
    "rename K K",
    "pexpireat K 1900000000000",
    "pexpiretime K",
    "type K",
    "object encoding K",
    "incr K",
    "lpop K",
    ("eval \"local k = 'K' redis.call('append', k, 'V') redis.call('setbit', k, B, 1) return "
     "{redis.call('bitpos', k, 1, O), redis.call('get', k)}\" 0"),
};

static const char *random_line(struct prng *prng, uint64_t span, struct buf *line)
{
    line->size = 0;
    for (const char *at = forms[prng_next(prng) % (sizeof forms / sizeof *forms)]; *at != '\0';
         at++) {
        const uint64_t random = prng_next(prng);
        const int offset = (int)(random % span >> (random >> 60) % 4);
        if (*at == 'K') {
            buf_printf(line, "k%d", (int)(random % 3));
        } else if (*at == 'O' || *at == 'I') {
            buf_printf(line, "%d", *at == 'I' && random % 7 < 3 ? -offset : offset);
        } else if (*at == 'B') {
            buf_printf(line, "%d", 8 * offset + (int)((random >> 40) % 8));
        } else if (*at == 'V') {
            for (int i = 0; i <= offset / 6; i++)
                buf_u8(line, (uint8_t)('a' + prng_next(prng) % 26));
        } else {
            buf_u8(line, (uint8_t)*at);
        }
    }
    buf_u8(line, 0);
    return (const char *)line->data;
}

TEST(string_key, random_commands_reply_as_with_plain_strings)
{
    static const uint64_t chunk_sizes[] = {1, 5, 100, 700};
    static struct fixture plain;
    struct buf line = {0};
    for (uint32_t seed = 0; seed < 8; seed++) {
        struct prng prng = prng_seed(seed);
        fixture_open_sized(&node, 256 * KIB);
        fixture_open(&plain);
        plain.config.string_chunk_size = 0;
        node.config.string_chunk_size = chunk_sizes[seed % 4];
        node.disk.cold_percent = seed % 2 == 0 ? 100 : 30;
        if (seed >= 4) {
            node.config.slice_units = 64;
            node.config.task_effects_max = 24;
            node.config.entry_effects_max = 20;
        }
        for (uint32_t step = 1; step <= 600; step++) {
            const char *text = random_line(&prng, 220 * chunk_sizes[seed % 4], &line);
            const struct slice expected = reply_of(&plain, text);
            if (!slice_equal(reply_of(&node, text), expected))
                fail_msg("seed %u, step %u: %.80s: %.80s", seed, step, text, fixture_got(&node, 0));
            if (step % 40 == 0) restart_cold();
        }
        (void)ask("DEL k0 k1 k2");
        EXPECT_EQ(subkey_count(), 0);
        fixture_close(&plain);
        fixture_close(&node);
    }
    buf_close(&line);
}

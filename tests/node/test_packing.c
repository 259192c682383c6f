/* Packing of idle collections and chunked strings. */
#include <inttypes.h>

#include "node/engine/memory/budget_size.h"
#include "node/pubsub/feeds/feed.h"
#include "storage/base/hash.h"
#include "storage/base/prng.h"
#include "storage/format/keyed_block.h"
#include "storage/store_memory.h"
#include "tests/node/turn_fixture.h"

#define PERIOD_MS 40u
#define KEYS "h s z l x t"
#define READ_ALL                                                                                   \
    "hgetall h\r\nsmembers s\r\nzrange z 0 -1 withscores\r\nlrange l 0 -1\r\nxrange x - +\r\nget " \
    "t"

static uint64_t subkey_count(void)
{
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

static uint64_t newest(void)
{
    return store_newest_revision(shard()->store);
}

/* Runs until the packer and the garbage collector are idle. */
static void settle(void)
{
    for (uint64_t before = 0; before != newest(); pass(5 * PERIOD_MS)) before = newest();
}

static void pack(uint32_t entry_count)
{
    fixture.config.block_entry_count = entry_count;
    fixture.config.block_after_ms = PERIOD_MS;
    settle();
}

/* Gives each of KEYS @count elements, with names or values of more than @size bytes. */
static void fill(uint32_t count, uint32_t size)
{
    EXPECT_TEXT(
        ask("eval \"for i = 1, %u do local v = string.rep('m', %u) .. i "
            "redis.call('hset', 'h', 'f' .. i, v) redis.call('sadd', 's', v) "
            "redis.call('zadd', 'z', i %% 20, v) redis.call('rpush', 'l', v) "
            "redis.call('xadd', 'x', i, 'f', v) redis.call('append', 't', v) end return 1\" 0",
            count, size),
        ":1 ");
}

static void begin_with(uint32_t count, uint32_t size)
{
    begin();
    fixture.config.string_chunk_size = size + 4;
    fill(count, size);
}

static void drop_caches(void)
{
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
}

static void end_without_garbage(void)
{
    EXPECT_BEGINS(ask("del " KEYS " other"), ":");
    settle();
    EXPECT_EQ(subkey_count(), 0);
    end();
}

/* Ignores large integers, which are revisions and times. */
static uint64_t digest(const char *reply)
{
    uint64_t hash = 0;
    if (strstr(reply, "corrupt") != NULL || strstr(reply, "-ERR syntax") != NULL)
        fail_msg("%.200s", reply);
    for (size_t size = 0; *reply != 0; reply += size + (reply[size] != 0)) {
        size = strcspn(reply, " ");
        if (reply[0] != ':' || size <= 6) hash = hash64_seeded(reply, size, hash);
    }
    return hash;
}

TEST(packing, clients_see_no_change)
{
    static const char reads[] = READ_ALL
        "\r\nkv.get h\r\nkv.get s\r\nkv.get z\r\nkv.get t\r\nkv.history z count 1\r\nkv.history t "
        "count 3\r\nsscan s 2000000000 count 9";
    begin_with(200, 10);
    char *before = strdup(ask(reads));
    EXPECT_TEXT(ask("config set notify-keyspace-events KEA\r\nwatch " KEYS), "+OK +OK ");
    post(1, "hello 3\r\nclient tracking on bcast\r\npsubscribe *\r\nkv.watch prefix \"\"");
    assert_null(strstr(answer(1), " -"));

    pack(256);
    EXPECT_EQ(fixture.core->stats.blocks_written, 7);
    EXPECT_EQ(subkey_count(), 7 + 5 + 6 + 1); /* Blocks, masks, markers and the hash's order. */
    EXPECT_TEXT(answer(1), "");
    EXPECT_TEXT(ask(reads), before);
    EXPECT_TEXT(ask("multi\r\nhdel h f7\r\nexec"), "+OK +QUEUED *1 :1 ");
    pass(20);
    assert_non_null(strstr(answer(1), "changes *1 "));
    free(before);
    end_without_garbage();
}

TEST(packing, a_cold_collection_is_one_read_and_a_write_does_not_unpack_it)
{
    static const char *const reads[] = {"hgetall h",     "smembers s",   "zrange z 0 -1",
                                        "lrange l 0 -1", "xrange x - +", "get t"};
    begin_with(100, 200);
    fixture.config.compress_above_size = 0;
    drop_caches(); /* A new leader finds them too. */
    pack(256);
    drop_caches();
    for (uint32_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        const uint64_t before = shard()->fetches.count;
        EXPECT_TRUE(strlen(ask("%s", reads[i])) > 20000);
        EXPECT_EQ(shard()->fetches.count - before, 1);
    }

    const uint64_t count = subkey_count();
    EXPECT_BEGINS(ask("hset h f1 v\r\nsadd s v\r\nlpush l v\r\nxadd x 900 f v\r\nsetbit t 0 1"),
                  ":0 :1 :101 ");
    settle();
    EXPECT_EQ(subkey_count(), count + 5);
    EXPECT_EQ(fixture.core->stats.blocks_written, 0);
    end_without_garbage();
}

TEST(packing, the_order_of_a_cold_hash_is_read_together_with_its_block)
{
    begin_with(100, 20);
    pack(256);
    drop_caches();
    const uint64_t before = shard()->fetches.count;
    post(0, "hkeys h");
    UNTIL(shard()->fetches.count > before)
    EXPECT_EQ(shard()->fetches.count - before, 2);
    EXPECT_BEGINS(answer(0), "*100 $2 f1 $2 f2 $2 f3 $2 f4 ");
    EXPECT_EQ(shard()->fetches.count - before, 2);
    end_without_garbage();
}

TEST(packing, point_reads_of_cached_blocks_see_removals_and_rewrites)
{
    static const char reads[] =
        "hget h f7\r\nsismember s m7\r\nzscore z m7\r\nlindex l 6\r\nlindex l 290";
    begin_with(300, 1);
    pack(64);
    fixture.config.block_after_ms = 600000;
    for (uint32_t i = 0; i < 2; i++) EXPECT_TEXT(ask(reads), "$2 m7 :1 $1 7 $2 m7 $4 m291 ");
    EXPECT_TEXT(ask("hdel h f7\r\nsrem s m7\r\nzrem z m7\r\nlset l 6 v"), ":1 :1 :1 +OK ");
    for (uint32_t i = 0; i < 2; i++) EXPECT_TEXT(ask(reads), "$-1 :0 $-1 $1 v $4 m291 ");

    /* The new blocks have the keys of the old ones, which are still cached. */
    EXPECT_TEXT(ask("hset h f7 v\r\nsadd s m7\r\nzadd z 9 m7"), ":1 :1 :1 ");
    const uint64_t count = subkey_count();
    pack(64);
    EXPECT_LT(subkey_count(), count - 3);
    for (uint32_t i = 0; i < 2; i++) EXPECT_TEXT(ask(reads), "$1 v :1 $1 9 $1 v $4 m291 ");
    end_without_garbage();
}

TEST(packing, later_writes_join_the_blocks_and_sparse_blocks_merge)
{
    begin_with(2000, 10);
    pack(256);
    EXPECT_TRUE(subkey_count() < 110);
    EXPECT_TEXT(ask("del z x t"), ":3 ");
    for (uint32_t round = 0; round < 10; round++) {
        EXPECT_TEXT(ask("eval \"for i = 1, 20 do redis.call('sadd', 's', '%u:' .. i) "
                        "redis.call('lpush', 'l', i) redis.call('rpush', 'l', i) end\" 0",
                        round),
                    "$-1 ");
        settle();
        EXPECT_TRUE(subkey_count() < 70);
    }
    EXPECT_TEXT(run("for i = 31, 2000 do redis.call('hdel', 'h', 'f' .. i) end return "
                    "redis.call('del', 's', 'l')"),
                ":2 ");
    settle();
    EXPECT_EQ(subkey_count(), 3);
    EXPECT_TEXT(run("for i = 1, 30 do redis.call('hdel', 'h', 'f' .. i) end return "
                    "redis.call('exists', 'h')"),
                ":0 ");
    EXPECT_EQ(subkey_count(), 0);
    end();
}

TEST(packing, the_index_frees_the_memory_of_the_loose_subkeys)
{
    begin();
    for (uint32_t key = 0; key < 200; key++)
        EXPECT_TEXT(ask("eval \"local t = {} for i = 1, 400 do t[i] = i end return "
                        "redis.call('sadd', %u, unpack(t))\" 0",
                        key),
                    ":400 ");
    pass(200);
    EXPECT_TRUE(store_memory(shard()->store)->allocated_size > 4 * MIB);
    pack(256);
    UNTIL(store_memory(shard()->store)->allocated_size < 300 * KIB)
    keydir_check(store_keydir(shard()->store, space_of_elements(0)));
    end();
}

TEST(packing, one_of_several_shards_frees_a_smaller_amount)
{
    begin();
    fixture.config.other_shard_count = 2;
    pass(1000);
    for (uint32_t first = 0; first < 3000; first += 100)
        EXPECT_TEXT(
            ask("eval \"for i = 1, 100 do redis.call('sadd', 's', %u + i) end return 1\" 0", first),
            ":1 ");
    pass(200);
    const uint64_t loose_size = store_memory(shard()->store)->allocated_size;
    pack(256);
    pass(1000);
    EXPECT_LT(store_memory(shard()->store)->allocated_size, loose_size - 128 * KIB);
    end();
}

/* Uses z heavily for several periods, with writes in flight. */
static void heat(bool writes)
{
    for (const uint64_t end_ms = fixture.now_ms + 6 * PERIOD_MS; fixture.now_ms < end_ms;) {
        for (uint32_t i = 0; i < 100; i++) post(0, "zcard z");
        if (writes) post(0, "zincrby z 1 m7\r\nzincrby z -1 m7");
        EXPECT_BEGINS(answer(0), ":300 ");
    }
}

TEST(packing, a_hot_collection_is_loose)
{
    begin_with(300, 1);
    const uint64_t wanted = digest(ask("zrange z 0 -1 withscores"));
    EXPECT_TEXT(ask("del h s l x t"), ":5 ");
    fixture.config.block_after_ms = PERIOD_MS;
    heat(false);
    EXPECT_EQ(fixture.core->stats.blocks_written, 0);
    for (uint32_t writes = 0; writes < 2; writes++) {
        pack(100);
        EXPECT_EQ(subkey_count(), 13);
        heat(writes);
        EXPECT_EQ(subkey_count(), 600);
        EXPECT_EQ(digest(ask("zrange z 0 -1 withscores")), wanted);
    }
    end_without_garbage();
}

TEST(packing, a_hot_string_is_loose_and_keeps_its_size_and_history)
{
    begin();
    (void)run("for i = 300, 1, -1 do redis.call('setbit', 't', i * 4096 - 1, 1) end");
    EXPECT_TEXT(ask("setrange t 0 text"), ":153600 ");
    const struct keydir *subkeys = store_keydir(shard()->store, space_of_elements(0));
    const uint64_t size = keydir_data_size(subkeys);
    const uint64_t wanted = digest(ask("kv.history t count 1"));
    pack(100);
    EXPECT_LT(subkey_count(), 20);
    const uint64_t revision = newest();
    const uint64_t wanted_past = digest(ask("kv.get t at %" PRIu64, revision));

    for (const uint64_t end_ms = fixture.now_ms + 6 * PERIOD_MS; fixture.now_ms < end_ms;) {
        for (uint32_t i = 0; i < 100; i++) post(0, "getbit t 8191");
        assert_null(strstr(answer(0), ":0"));
    }
    EXPECT_EQ(subkey_count(), 300);
    EXPECT_EQ(keydir_data_size(subkeys), size);
    EXPECT_TEXT(ask("bitcount t 4 -1"), ":300 ");
    EXPECT_EQ(digest(ask("kv.history t count 1")), wanted);
    EXPECT_EQ(digest(ask("kv.get t at %" PRIu64, revision)), wanted_past);
    end_without_garbage();
}

/* Writes until the log retains none of its present entries. */
static void age_log(void)
{
    const uint64_t index = store_applied_index(shard()->store);
    for (uint32_t i = 0; store_first_index(shard()->store) <= index; i++, pass(20)) {
        EXPECT_LT(i, 1000);
        (void)run("redis.call('set', 'other', string.rep('v', 100000))");
    }
}

TEST(packing, a_history_keeps_the_present_value_when_the_log_passes_its_read)
{
    begin();
    fixture.config.retention_size = fixture.config.compress_above_size = 0;
    fixture_restart(&fixture);
    (void)run("for i = 20, 1, -1 do redis.call('setbit', 't', i * 4096 - 1, 1) end");
    age_log();
    const uint64_t wanted = digest(ask("kv.history t"));

    /* The read waits for memory. */
    fixture.core->feeds->assemblies.reserved_size = UINT64_C(1) << 50;
    post(1, "kv.history t");
    pass(20);
    pack(100);
    EXPECT_LT(subkey_count(), 20);
    age_log();
    EXPECT_FALSE(is_answered(1));
    fixture.core->feeds->assemblies.reserved_size = 0;
    EXPECT_EQ(digest(answer(1)), wanted);
    end_without_garbage();
}

TEST(packing, a_manual_compaction_does_not_wait_until_keys_are_idle)
{
    begin_with(200, 10);
    EXPECT_TEXT(ask("kv.compact"), "+OK ");
    UNTIL(strstr(ask("kv.disk"), "forced :0") != NULL)
    EXPECT_EQ(subkey_count(), 19);
    end_without_garbage();
}

TEST(packing, fields_with_a_ttl_stay_loose_and_expire)
{
    begin_with(200, 10);
    EXPECT_TEXT(ask("hpexpire h 2000 fields 1 f1"), "*1 :1 ");
    pack(256);
    EXPECT_TEXT(ask("hpexpire h 1000 fields 1 f2"), "*1 :1 ");
    assert_non_null(strstr(ask("kv.get h"), "*200 "));
    pass(2100);
    EXPECT_TEXT(ask("hlen h\r\nhmget h f1 f2"), ":198 *2 $-1 $-1 ");
    EXPECT_EQ(subkey_count(), 18);
    end_without_garbage();
}

TEST(packing, search_indexes_read_packed_fields)
{
    begin_with(6000, 1);
    EXPECT_TEXT(ask("del s z l x t"), ":5 ");
    pack(256);
    drop_caches();
    EXPECT_TEXT(ask("ft.create i schema f1 tag f2 tag f5999 tag"), "+OK ");
    settle();
    EXPECT_TEXT(ask("ft.search i @f1:{m1} return 1 f3"), "*3 :1 $1 h *2 $2 f3 $2 m3 ");

    /* A delta deletes one of the fields. */
    fixture_put(&fixture, 0, "hdel h");
    for (uint32_t i = 2; i < 5000; i++) {
        char word[16];
        (void)snprintf(word, sizeof word, " f%u", i);
        fixture_put(&fixture, 0, word);
    }
    EXPECT_TEXT(ask(" f5000"), ":4999 ");
    EXPECT_TEXT(ask("ft.search i @f2:{m2} nocontent\r\nft.search i @f5999:{m5999} nocontent"),
                "*1 :0 *2 :1 $1 h ");
    end_without_garbage();
}

TEST(packing, a_change_of_many_cold_blocks_reports_its_elements)
{
    begin_with(1500, 1);
    pack(64);
    drop_caches();
    EXPECT_TEXT(ask("zremrangebyrank z 0 599"), ":600 ");
    assert_non_null(strstr(ask("kv.history z count 1"), "changes *600 "));
    end_without_garbage();
}

/* ---- limits ---------------------------------------------------------------------------------- */

static void fill_until_oom(void)
{
    static uint32_t number;
    for (uint32_t i = 0; ask("set %0500u v", number++)[0] == '+'; i++) assert_true(i < 5000);
    EXPECT_BEGINS(ask("hset h new v"), "-OOM");
}

static void expect_overwrites_and_removals(void)
{
    static const char *const commands[] = {
        "hset h f1 v",
        "zincrby z 1 m7",
        "setrange t 11 x",
        "lset l 100 v",
        "kv.once me 1 hset h f2 v",
        ("eval \"redis.call('hset', 'h', 'f3', 'v')" SPIN "\" 0"),
        "hdel h f4",
        "spop s",
        "zpopmin z",
        "zremrangebyrank z 5 50",
        "rpop l",
        "xdel x 9"};
    for (uint32_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        fill_until_oom();
        const char *reply = ask("%s", commands[i]);
        if (reply[0] == '-') fail_msg("%s: %s", commands[i], reply);
    }
    fill_until_oom();
    EXPECT_BEGINS(ask("hset h f9 %030u", 0), "-OOM");
}

TEST(packing, a_full_index_accepts_overwrites_and_removals)
{
    begin_with(3000, 1);
    pack(256);
    fixture.config.block_entry_count = 0; /* Or the writes would wait for packing. */
    fixture.config.memory_size = 8 * MIB; /* 1 MiB of index, and a reserve of 128 KiB. */
    pass(1000);
    expect_overwrites_and_removals();

    /* Overwrites leave a part of the reserve to consumers, and resume once they are packed. */
    uint32_t field = 10;
    while (field < 3000 && ask("hset h f%u v", field)[0] == ':') field++;
    EXPECT_LT(300, field);
    EXPECT_LT(field, 3000);
    EXPECT_TEXT(ask("xdel x 2000"), ":1 ");
    pack(256);
    pass(1100);
    EXPECT_TEXT(ask("hset h f%u v", field), ":0 ");
    end();
}

TEST(packing, a_full_budget_accepts_overwrites_and_removals)
{
    begin_with(300, 1);
    pack(256);
    fixture.config.block_after_ms = 600000;
    EXPECT_TEXT(ask("config set maxmemory 1000"), "+OK ");
    pass(200);
    expect_overwrites_and_removals();
    end();
}

TEST(packing, removals_free_their_part_of_the_budget)
{
    begin_with(1000, 200);
    fixture.config.compress_above_size = 0;
    EXPECT_TEXT(ask("del s z l x t"), ":5 ");
    pack(256);
    const struct keydir *subkeys = store_keydir(shard()->store, space_of_elements(0));
    (void)run("for i = 1, 300 do redis.call('hdel', 'h', 'f' .. i) end");
    settle();
    const uint64_t size = keydir_data_size(subkeys);
    EXPECT_LT(size, 700 * 220);

    /* At the limit, even a few of them do. */
    EXPECT_TEXT(ask("config set maxmemory 1000"), "+OK ");
    EXPECT_TEXT(ask("hdel h f400 f500"), ":2 ");
    settle();
    EXPECT_LT(keydir_data_size(subkeys), size - 400);
    end();
}

TEST(packing, a_full_budget_admits_writes_right_after_removals)
{
    static const char *const removals[] = {"redis.call('hdel', 'h', 'f' .. i)",
                                           "redis.call('spop', 's')", "redis.call('zpopmin', 'z')",
                                           "redis.call('lpop', 'l')", "redis.call('xdel', 'x', i)"};
    begin_with(60, 200);
    fixture.config.compress_above_size = 0;
    pack(256);
    fixture.config.block_after_ms = 600000;

    for (uint32_t i = 0; i < sizeof removals / sizeof removals[0]; i++) {
        char script[128];
        const uint64_t size = budget_stored_size(shard(), 0);
        EXPECT_TEXT(ask("config set maxmemory %" PRIu64, size - 5000), "+OK ");
        pass(200);
        EXPECT_BEGINS(ask("set other%u v", i), "-OOM");
        (void)snprintf(script, sizeof script, "for i = 1, 50 do %s end", removals[i]);
        (void)run(script);
        pass(200);
        EXPECT_TEXT(ask("set other%u v", i), "+OK ");
        EXPECT_LT(budget_stored_size(shard(), 0), size - 50 * 200);
    }

    const uint64_t size = budget_stored_size(shard(), 0);
    fixture_restart(&fixture);
    EXPECT_TEXT(ask("hlen h"), ":10 ");
    EXPECT_EQ(budget_stored_size(shard(), 0), size);
    pack(256);
    assert_in_range(budget_stored_size(shard(), 0), size * 9 / 10, size * 11 / 10);
    end_without_garbage();
}

TEST(packing, a_removal_frees_the_size_of_its_own_element)
{
    for (uint32_t removes_large = 0; removes_large < 2; removes_large++) {
        begin();
        fixture.config.compress_above_size = 0;
        (void)run("for i = 1, 320 do "
                  "redis.call('hset', 'h', i, string.rep('v', i % 16 == 0 and 1900 or 4)) end");
        pack(256);
        fixture.config.block_after_ms = 600000;
        (void)run(removes_large
                      ? "for i = 16, 320, 16 do redis.call('hdel', 'h', i) end"
                      : "for i = 1, 320 do if i % 16 > 0 then redis.call('hdel', 'h', i) end end");
        const uint64_t expected = removes_large ? 300 * 16 : 20 * 1912;
        assert_in_range(budget_stored_size(shard(), 0), expected - 1000, expected + 1000);

        pack(256);
        EXPECT_EQ(keydir_removed_size(store_keydir(shard()->store, space_of_elements(0))), 0);
        assert_in_range(budget_stored_size(shard(), 0), expected - 1000, expected + 1000);
        end_without_garbage();
    }
}

/* ---- random commands, with and without packing ------------------------------------------------ */

#define STEPS 1200u

/* # is a number below 300, % one below 20, @ a member, and ? a key. */
static const char *const forms[] = {
    "hset h f# @ @ #",
    "hdel h f# f# @",
    "hmget h f# @",
    "hstrlen h f#",
    "hscan h #0000000 count 1%",
    "hexpire h 9000 fields 1 f#",
    "hpersist h fields 2 f# f#",
    "sadd s @ @ @",
    "srem s @ @",
    "smismember s @ @",
    "sscan s #0000000 count 1%",
    "zinter 2 s z",
    "zadd z % @ % @ % @ % @",
    "zadd z % @ # @ % @",
    "zincrby z 1 @",
    "zrem z @ @",
    "zrank z @",
    "zrevrange z # #",
    "zrangebyscore z % % limit % #",
    "zcount z (% %",
    "zpopmin z",
    "zpopmax z 2",
    "zremrangebyrank z 1% 1%",
    "zscan z #0000000 count 1%",
    "zunionstore other 2 z s\r\nzrange other 0 -1",
    "lpush l @ # #",
    "rpush l # @",
    "lpop l 2",
    "rpop l",
    "lset l % @",
    "lrem l 1 @",
    "linsert l before @ #",
    "lrange l # #",
    "xadd x 1000-* f @",
    "xdel x # #",
    "xrevrange x # - count #",
    "append t @",
    "setrange t #% @",
    "setbit t #%0 0",
    "getrange t # #0",
    "bitpos t 1 #%",
    "bitcount t # #0",
    "bitfield t set i64 %00 0 set i64 %64 0 set i64 %28 0",
    "kv.get ?",
    "rename z other\r\nzrem other @\r\nzrange other % #\r\nrename other z",
    "move s 1\r\nselect 1\r\nsrem s @\r\nsort s alpha limit % 9\r\nmove s 0\r\nselect 0",
    "sort l by nosort limit % 3 get h->f#\r\nlpos l @\r\nblmove l l left right 1\r\nbzpopmin z 1",
    "bitop not other t\r\nbitcount other\r\nmget t",
    "kv.history t count 4",
    "copy ? other replace\r\nhgetall other\r\nzrange other 0 -1\r\nbitcount other",
    (READ_ALL),
    "multi\r\nzrem z @\r\nzadd z % @\r\nzrange z % #\r\nhdel h f#\r\nhgetall h\r\nexec",
    ("eval \"redis.call('zincrby', 'z', %, '@')" SPIN
     "redis.call('srem', 's', '@') return redis.call('zpopmin', 'z', 2)\" 0"),
};

static void expand(struct prng *prng, char *out, size_t size)
{
    static const int name_sizes[] = {10, 10, 10, 10, 2, 70, 250};
    char letters[250];
    memset(letters, 'm', sizeof letters);
    size_t at = 0;
    for (const char *form = forms[prng_below(prng, sizeof forms / sizeof forms[0])]; *form != 0;
         form++) {
        if (*form == '@')
            at += (size_t)snprintf(out + at, size - at, "%.*s", name_sizes[prng_below(prng, 7)],
                                   letters);
        if (strchr("#%@", *form) != NULL) {
            at += (size_t)snprintf(out + at, size - at, "%u",
                                   1 + (unsigned)prng_below(prng, *form == '%' ? 19 : 299));
        } else {
            out[at++] = *(*form == '?' ? &KEYS[2 * prng_below(prng, 6)] : form);
        }
    }
    out[at] = 0;
}

/* Without blocks, this records the @replies. With them, it compares. */
static void run_random(uint64_t seed, uint32_t entry_count, uint64_t *replies)
{
    struct prng prng = {seed};
    uint64_t revision = 0;
    begin_with(300, 10);
    if (seed % 2 == 1) fixture.config.index_name_size = 1000;
    if (seed % 3 == 1) fixture.config.task_effects_max = 8;
    if (seed % 4 >= 2) fixture.config.slice_units = 40;
    if (seed % 5 == 0) fixture.config.range_tombstone_count = 2;
    pack(entry_count);
    fixture.config.block_after_ms = seed % 2 == 0 ? 0 : PERIOD_MS;
    for (uint32_t step = 0; step < STEPS; step++) {
        char lines[2048];
        expand(&prng, lines, sizeof lines);
        if (step % 50 == 0) revision = newest();
        if (step % 50 == 49)
            (void)snprintf(lines, sizeof lines, "kv.get %c at %" PRIu64,
                           KEYS[2 * prng_below(&prng, 6)], revision);
        if (step % 40 == 0) pass((uint32_t)prng_below(&prng, 5 * PERIOD_MS));
        if (step % 300 == 150) drop_caches();
        if (step % 7 == 0) fixture.disk.stalled_until = fixture.now_ms + 15;
        pass((uint32_t)prng_below(&prng, 12));

        post(0, lines);
        UNTIL(is_answered(0))
        const struct buf *out = &fixture_client(&fixture, 0)->out;
        for (uint64_t i = 0; i < out->size; i++) {
            if (out->data[i] == 0) out->data[i] = 1; /* The string has zeros. */
        }
        const char *reply = answer(0);
        if (entry_count == 0) replies[step] = digest(reply);
        if (digest(reply) != replies[step])
            fail_msg("seed %" PRIu64 ", step %u: %s: %.300s", seed, step, lines, reply);
    }
    EXPECT_EQ(fixture.core->stats.blocks_written > 0, entry_count > 0);
    end_without_garbage();
}

TEST(packing, random_commands_get_the_replies_of_loose_collections)
{
    static const uint32_t entry_counts[] = {3, 16, 256, 2};
    static uint64_t replies[STEPS];
    for (uint64_t seed = 0; seed < 4; seed++) {
        run_random(seed, 0, replies);
        run_random(seed, entry_counts[seed], replies);
    }
}

TEST(packing, a_malformed_block_or_mask_is_rejected)
{
    static const uint8_t id[ELEMENT_ID_SIZE];
    const struct element entries[] = {{.name = slice_text("aaaa"), .value = slice_text("1")},
                                      {.name = slice_text("bbbbb"), .value = slice_text("")}};
    struct keyed_block_key key;
    struct block block = {0};
    struct buf value = {0};
    const struct slice subkey = keyed_block_key_make(&key, id, ELEMENT_NAME_BLOCK, entries[1].name);
    keyed_block_encode(entries, 2, &value);
    assert_memory_equal(value.data, "\2\0\4\5\1\0\0\0aaaa1bbbbb", 18);
    for (uint64_t size = 0; size <= value.size; size++)
        EXPECT_EQ(keyed_block_decode(&block, subkey, slice_of(value.data, size)),
                  size == value.size);
    EXPECT_TRUE(
        !keyed_block_decode(&block, slice_of(subkey.data, subkey.size - 1), buf_slice(&value)));
    value.data[8] = 'c';
    EXPECT_TRUE(!keyed_block_decode(&block, subkey, buf_slice(&value)));

    struct keyed_block_mask mask;
    const struct keyed_block_mask miscounted = {.count = 2, .live_count = 1};
    EXPECT_TRUE(!keyed_block_mask_decode(slice_of(&miscounted, sizeof miscounted), &mask));
    block_close(&block);
    buf_close(&value);
}

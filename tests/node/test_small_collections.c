/* Collections that have subkeys, but that Redis would keep in a listpack or an intset. */
#include "tests/node/turn_fixture.h"

static uint64_t subkey_count(void)
{
    UNTIL(shard()->batches.in_flight_count == 0 && batches_open_empty(&shard()->batches))
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

/* Adds the names @prefix@first to @prefix@last with a command each. @value is NULL for a set. */
static void fill(const char *key, const char *prefix, uint32_t first, uint32_t last,
                 const char *value)
{
    for (uint32_t i = first; i <= last; i++)
        EXPECT_TEXT(ask("%s %s %s%u %s", value != NULL ? "hset" : "sadd", key, prefix, i,
                        value != NULL ? value : ""),
                    ":1 ");
}

/* Whether the Lua expression @names is the list of @prefix@first to @prefix@last. */
static bool is_sequence(const char *names, const char *prefix, uint32_t first, uint32_t last)
{
    char script[512];
    (void)snprintf(
        script, sizeof script,
        "local names = %s if #names ~= %u then return 0 end for i, name in "
        "ipairs(names) do if name ~= '%s' .. (i - 1 + %u) then return 0 end end return 1",
        names, last - first + 1, prefix, first);
    const char *reply = run(script);
    assert_true(reply[0] == ':');
    return reply[1] == '1';
}

#define HKEYS(key) "redis.call('hkeys', '" key "')"
#define SMEMBERS(key) "redis.call('smembers', '" key "')"
#define LONG_VALUE "0123456789012345678901234567890123456789012345678901234567890123"

TEST(small_collections, a_hash_keeps_its_order_up_to_512_fields)
{
    begin();
    fill("h", "f", 1, 512, "v");
    EXPECT_EQ(subkey_count(), 512 + 1);
    assert_true(is_sequence(HKEYS("h"), "f", 1, 512));
    assert_true(is_sequence("redis.call('hscan', 'h', 0, 'count', 1, 'novalues')[2]", "f", 1, 512));
    EXPECT_TEXT(ask("object encoding h"), "$8 listpack ");

    EXPECT_TEXT(ask("hset h f7 " LONG_VALUE), ":0 ");
    EXPECT_TEXT(ask("hdel h f1 f512 f511"), ":3 ");
    EXPECT_TEXT(ask("hset h f511 v f512 v f513 v"), ":3 ");
    fixture.disk.cold_percent = 100;
    fixture_restart(&fixture);
    assert_true(is_sequence(HKEYS("h"), "f", 2, 513));

    EXPECT_TEXT(ask("hset h f514 v"), ":1 ");
    EXPECT_TEXT(ask("object encoding h"), "$9 hashtable ");
    EXPECT_EQ(subkey_count(), 513);
    assert_true(strncmp(ask("hscan h 0"), "*2 $1 0 ", 8) != 0);
    end();
}

TEST(small_collections, a_long_field_or_value_ends_the_order)
{
    begin();
    fill("value", "f", 1, 30, LONG_VALUE);
    fill("name", "f", 1, 30, LONG_VALUE);
    fill("never", "f", 1, 30, LONG_VALUE "x");
    EXPECT_EQ(subkey_count(), 3 * 30 + 2);
    EXPECT_TEXT(ask("hset value f3 " LONG_VALUE "x"), ":0 ");
    EXPECT_TEXT(ask("hset name " LONG_VALUE "x v"), ":1 ");
    EXPECT_EQ(subkey_count(), 3 * 30 + 1);
    assert_true(strncmp(ask("hscan never 0 count 2 novalues"), "*2 $1 0 ", 8) != 0);
    end();
}

TEST(small_collections, copies_keep_the_order)
{
    begin();
    fill("h", "f", 1, 200, "v");
    EXPECT_TEXT(ask("copy h copy"), ":1 ");
    EXPECT_TEXT(ask("move copy 1"), ":1 ");
    EXPECT_TEXT(ask("swapdb 0 1"), "+OK ");
    EXPECT_TEXT(ask("rename copy renamed"), "+OK ");
    EXPECT_TEXT(run("return redis.call('restore', 'restored', 0, redis.call('dump', 'renamed'))"),
                "+OK ");
    assert_true(is_sequence(HKEYS("restored"), "f", 1, 200));
    end();
}

TEST(small_collections, one_command_writes_the_order_once)
{
    struct buf request = {0};
    begin();
    resp_put_array(&request, 2 + 2 * 400);
    resp_put_text(&request, "hset");
    resp_put_text(&request, "h");
    for (uint32_t i = 0; i < 2 * 400; i++) resp_put_decimal(&request, i / 2);
    const uint64_t before = shard()->effect_count;
    core_client_bytes(fixture.core, fixture_client(&fixture, 0)->session, request.data,
                      request.size);
    buf_close(&request);
    EXPECT_TEXT(answer(0), ":400 ");
    assert_in_range(shard()->effect_count - before, 400 + 2, 400 + 4);
    assert_true(is_sequence(HKEYS("h"), "", 0, 399));
    end();
}

TEST(small_collections, a_long_script_sees_the_order_of_its_own_changes)
{
    begin();
    assert_true(
        is_sequence("(function() for i = 1, 300 do redis.call('hset', 'h', 'f' .. i, i)" SPIN
                    "end redis.call('hdel', 'h', 'f1') return " HKEYS("h") " end)()",
                    "f", 2, 300));
    assert_true(is_sequence(HKEYS("h"), "f", 2, 300));
    for (uint32_t i = 2; i <= 300; i++) EXPECT_TEXT(ask("hdel h f%u", i), ":1 ");
    UNTIL(subkey_count() == 0)
    end();
}

TEST(small_collections, a_hash_with_field_expiry_is_scanned_in_one_call)
{
    begin();
    fill("h", "f", 1, 200, "v");
    EXPECT_TEXT(ask("hpexpire h 100000 fields 1 f1"), "*1 :1 ");
    EXPECT_BEGINS(ask("hscan h 0 novalues"), "*2 $1 0 *200 ");
    EXPECT_TEXT(ask("object encoding h"), "$10 listpackex ");
    end();
}

TEST(small_collections, up_to_512_integers_ascend_without_an_order_record)
{
    begin();
    for (uint32_t i = 0; i < 512; i++) EXPECT_TEXT(ask("sadd s %u", i * 37 % 512), ":1 ");
    EXPECT_EQ(subkey_count(), 512);
    assert_true(is_sequence(SMEMBERS("s"), "", 0, 511));
    assert_true(is_sequence("redis.call('sscan', 's', 0)[2]", "", 0, 511));
    assert_true(is_sequence("redis.call('sinter', 's', 's')", "", 0, 511));
    EXPECT_TEXT(ask("object encoding s"), "$6 intset ");

    EXPECT_TEXT(ask("sunionstore result s"), ":512 ");
    EXPECT_TEXT(ask("object encoding result"), "$6 intset ");
    EXPECT_TEXT(ask("srem result 0"), ":1 ");
    assert_true(is_sequence(SMEMBERS("result"), "", 1, 511));
    EXPECT_TEXT(ask("sadd result word"), ":1 ");
    EXPECT_TEXT(ask("object encoding result"), "$9 hashtable ");
    EXPECT_TEXT(ask("sadd s 512"), ":1 ");
    EXPECT_TEXT(ask("object encoding s"), "$9 hashtable ");
    end();
}

TEST(small_collections, a_set_keeps_its_order_up_to_128_members)
{
    begin();
    fill("s", "a-rather-long-member-", 1, 128, NULL);
    assert_true(is_sequence(SMEMBERS("s"), "a-rather-long-member-", 1, 128));
    EXPECT_EQ(subkey_count(), 128 + 1);
    EXPECT_TEXT(ask("sadd s 1"), ":1 ");
    EXPECT_EQ(subkey_count(), 129);

    fill("mixed", "1000000000000", 10, 99, NULL);
    EXPECT_TEXT(ask("sadd mixed word 5"), ":2 ");
    EXPECT_TEXT(run("return {unpack(" SMEMBERS("mixed") ", 90)}"),
                "*3 $15 100000000000099 $4 word $1 5 ");
    end();
}

TEST(small_collections, a_sorted_set_of_128_members_is_scanned_in_one_call_by_score)
{
    begin();
    for (uint32_t i = 128; i > 0; i--) EXPECT_TEXT(ask("zadd z %u member%u", i, i), ":1 ");
    assert_true(is_sequence("redis.call('zscan', 'z', 0, 'noscores')[2]", "member", 1, 128));
    EXPECT_TEXT(ask("object encoding z"), "$8 listpack ");
    EXPECT_TEXT(ask("zadd z 0 another"), ":1 ");
    EXPECT_TEXT(ask("object encoding z"), "$8 skiplist ");
    end();
}

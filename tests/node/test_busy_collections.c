/* Small collections that are stored as subkeys because they change often. */
#include "tests/node/turn_fixture.h"

#define BUSY_CHANGES 8u
#define TEXT_SIZE 8192u

static void begin_converting(void)
{
    begin();
    EXPECT_TEXT(ask("config set subkeys-after-changes %u", BUSY_CHANGES), "+OK ");
}

static uint64_t subkey_count(void)
{
    UNTIL(shard()->batches.in_flight_count == 0 && batches_open_empty(&shard()->batches))
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

static void fill_hash(const char *key, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        EXPECT_TEXT(ask("hset %s field:%02u %030u", key, i * 37 % 100, i), ":1 ");
}

static void increment(const char *key, uint32_t count)
{
    while (count-- > 0) EXPECT_BEGINS(ask("hincrby %s hits 1", key), ":");
}

/* The first increment adds the field, which does not count. */
static void make_busy_hash(const char *key)
{
    fill_hash(key, 22);
    increment(key, 1 + BUSY_CHANGES);
}

static uint64_t logged_size(const char *command)
{
    const uint64_t before = shard()->effect_count;
    post(0, command);
    core_turn(fixture.core, fixture.now_ms, fixture.wall_ms);
    const uint64_t size = shard()->batches.in_flight_size;
    (void)answer(0);
    assert_true(shard()->effect_count > before);
    assert_true(size > 0);
    return size;
}

/* Runs a command on the key "busy" and on "calm", which stays embedded, and compares the replies. */
static void on_both(const char *verb, const char *rest)
{
    static char expected[TEXT_SIZE];
    EXPECT_TEXT(ask("config set subkeys-after-changes 0"), "+OK ");
    (void)snprintf(expected, sizeof expected, "%s", ask("%s calm %s", verb, rest));
    EXPECT_TEXT(ask("config set subkeys-after-changes %u", BUSY_CHANGES), "+OK ");
    assert_true(expected[0] != '-');
    EXPECT_TEXT(ask("%s busy %s", verb, rest), expected);
}

__attribute__((format(printf, 2, 3))) static void on_both_with(const char *verb, const char *format,
                                                               ...)
{
    char rest[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(rest, sizeof rest, format, args);
    va_end(args);
    on_both(verb, rest);
}

TEST(busy_collections, nothing_is_converted_by_default)
{
    begin();
    make_busy_hash("h");
    increment("h", 4 * BUSY_CHANGES);
    EXPECT_EQ(subkey_count(), 0);
    end();
}

TEST(busy_collections, a_hash_is_converted_after_eight_changes_and_then_logs_one_field)
{
    begin_converting();
    fill_hash("h", 22);
    increment("h", BUSY_CHANGES - 1);
    assert_true(logged_size("hincrby h hits 1") > 900);
    EXPECT_EQ(subkey_count(), 0);
    increment("h", 1);
    EXPECT_EQ(subkey_count(), 23 + 1);
    assert_true(logged_size("hincrby h hits 1") <= 400);
    assert_true(logged_size("hset h new 1") <= 400);
    EXPECT_TEXT(ask("hget h hits"), "$2 10 ");
    EXPECT_TEXT(ask("del h"), ":1 ");
    UNTIL(subkey_count() == 0)
    end();
}

TEST(busy_collections, a_hash_keeps_its_order_and_encoding)
{
    begin_converting();
    for (uint32_t i = 0; i < 20; i++) on_both_with("hset", "field:%02u %030u", i * 37 % 100, i);
    for (uint32_t i = 0; i <= BUSY_CHANGES; i++) on_both("hincrby", "hits 1");
    EXPECT_EQ(subkey_count(), 21 + 1);
    on_both("hgetall", "");
    on_both("hdel", "field:37 field:00 missing");
    on_both("hset", "z 1 field:37 2 field:74 3 a 4");
    on_both("hgetdel", "fields 2 z field:11");
    fixture.disk.cold_percent = 100;
    fixture_restart(&fixture);
    on_both("hset", "cold 1");
    on_both("hkeys", "");
    on_both("hvals", "");
    on_both("hscan", "0 count 2");
    on_both("hrandfield", "100 withvalues");
    on_both("object encoding", "");
    EXPECT_TEXT(ask("rename busy other"), "+OK ");
    EXPECT_TEXT(ask("copy other busy"), ":1 ");
    on_both("hgetall", "");
    end();
}

static void expect_set_like_embedded(const char *prefix)
{
    begin_converting();
    for (uint32_t i = 0; i < 45; i++) on_both_with("sadd", "%s1%09u", prefix, i * 37 % 100);
    for (uint32_t i = 0; i < BUSY_CHANGES; i++) {
        on_both_with("srem", "%s1%09u", prefix, i * 74 % 100);
        on_both_with("sadd", "%s1%09u", prefix, 200 - i);
    }
    EXPECT_EQ(subkey_count(), 45 + (*prefix != 0)); /* Integers need no order record. */
    on_both_with("sadd", "%s7", prefix);
    on_both("smembers", "");
    on_both("sscan", "0 count 2");
    on_both("sort", "by nosort desc limit 3 5");
    on_both("object encoding", "");
    assert_true(logged_size("sadd busy 5") <= 400 + RECORD_HEADER_SIZE);
    /* The order record goes with the last member. */
    for (uint32_t i = 0; i < 47; i++) EXPECT_BEGINS(ask("spop busy"), "$");
    EXPECT_EQ(subkey_count(), 0);
    end();
}

TEST(busy_collections, a_set_keeps_insertion_order_and_a_set_of_integers_ascends)
{
    expect_set_like_embedded("u");
    expect_set_like_embedded("");
}

TEST(busy_collections, a_sorted_set_is_scanned_in_one_call)
{
    begin_converting();
    for (uint32_t i = 0; i < 45; i++) on_both_with("zadd", "%u user:%05u", i * 37 % 100, i);
    for (uint32_t i = 0; i < BUSY_CHANGES; i++) on_both("zincrby", "1 user:00007");
    EXPECT_EQ(subkey_count(), 2 * 45);
    on_both("zscan", "0 count 2");
    on_both("zrange", "0 -1 withscores");
    on_both("object encoding", "");
    assert_true(logged_size("zincrby busy 1 user:00007") <= 400);
    end();
}

TEST(busy_collections, growth_or_a_field_expiry_ends_the_small_form)
{
    begin_converting();
    make_busy_hash("h");
    for (uint32_t i = 23; i < 512; i++) EXPECT_TEXT(ask("hset h %u 1", i), ":1 ");
    EXPECT_TEXT(ask("object encoding h"), "$8 listpack ");
    EXPECT_TEXT(ask("hset h last 1"), ":1 ");
    EXPECT_TEXT(ask("hdel h last 23"), ":2 ");
    EXPECT_TEXT(ask("object encoding h"), "$9 hashtable ");
    EXPECT_EQ(subkey_count(), 511);
    make_busy_hash("e");
    EXPECT_TEXT(ask("hpexpire e 10 fields 1 hits"), "*1 :1 ");
    EXPECT_TEXT(ask("object encoding e"), "$10 listpackex ");
    UNTIL(subkey_count() == 511 + 22)
    end();
}

TEST(busy_collections, a_change_of_thousands_of_fields_leaves_no_order_record)
{
    struct buf request = {0};
    begin_converting();
    make_busy_hash("h");
    resp_put_array(&request, 2 + 2 * 5000);
    resp_put_text(&request, "hset");
    resp_put_text(&request, "h");
    for (uint32_t i = 0; i < 2 * 5000; i++) resp_put_decimal(&request, i);
    core_client_bytes(fixture.core, fixture_client(&fixture, 0)->session, request.data,
                      request.size);
    buf_close(&request);
    EXPECT_TEXT(answer(0), ":5000 ");
    EXPECT_TEXT(ask("hlen h"), ":5023 ");
    UNTIL(subkey_count() == 5023)
    end();
}

TEST(busy_collections, changes_that_subkeys_would_not_make_cheaper_convert_nothing)
{
    begin_converting();
    fill_hash("tiny", 5);
    increment("tiny", 3 * BUSY_CHANGES);
    fill_hash("slow", 22);
    for (uint32_t i = 0; i < 2 * BUSY_CHANGES; i++) {
        increment("slow", 1);
        pass(1001);
    }
    fill_hash("rewritten", 10);
    for (uint32_t i = 0; i < 2 * BUSY_CHANGES; i++)
        EXPECT_TEXT(ask("hset rewritten field:00 %030u field:37 %030u field:74 %030u", i, i, i),
                    ":0 ");
    fill_hash("drained", 22);
    for (uint32_t i = 0; i < 22; i++)
        EXPECT_TEXT(ask("hdel drained field:%02u", i * 37 % 100), ":1 ");
    EXPECT_EQ(subkey_count(), 0);
    end();
}

TEST(busy_collections, conversions_stay_within_a_share_of_the_index_and_out_of_a_budget)
{
    char key[16];
    begin_converting();
    EXPECT_TEXT(ask("config set maxmemory 100mb"), "+OK ");
    make_busy_hash("budgeted");
    EXPECT_EQ(subkey_count(), 0);
    EXPECT_TEXT(ask("config set maxmemory 0"), "+OK ");
    EXPECT_TEXT(ask("config set max-index-memory 2mb"), "+OK ");
    for (uint32_t i = 0; i < 100; i++) {
        (void)snprintf(key, sizeof key, "h%u", i);
        make_busy_hash(key);
    }
    assert_in_range(subkey_count(), 24, 24 * 75);
    assert_true(keydir_used(store_keydir(shard()->store, space_of_elements(0))) <
                2 * MIB / 16 + 8 * KIB);
    end();
}

TEST(busy_collections, a_script_reads_the_order_of_a_hash_that_it_has_converted)
{
    begin_converting();
    fill_hash("h", 22);
    increment("h", 1);
    EXPECT_TEXT(run("for i = 1, 20 do redis.call('hincrby', 'h', 'hits', 1) end "
                    "return redis.call('hkeys', 'h')[23]"),
                "$4 hits ");
    EXPECT_EQ(subkey_count(), 23 + 1);
    end();
}

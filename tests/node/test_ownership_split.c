/* test_ownership_split.c - renamed collections get the slot of their key before a database is split. */
#include "node/resp/slot.h"
#include "storage/base/hash.h"
#include "tests/node/ownership_fixture.h"

/* Lua for repeat(), and an expression for the whole contents. */
struct kind {
    const char *fill, *change, *read;
};

static uint32_t slot_of_id(const uint8_t *id)
{
    return (uint32_t)id[0] << 8 | id[1];
}

static bool is_aligned(const char *key)
{
    const struct element_id id = id_of(key);
    return slot_of_id(id.bytes) == slot_of_key(slice_text(key));
}

/* Waits until the subkeys are all in the slot of "a", and no garbage is left. */
static void expect_no_other_subkeys(void)
{
    struct keydir_cursor cursor;
    const struct keydir *subkeys = store_keydir(shard()->store, 1);
    pass(20);
    UNTIL(!shard()->gc.has_gc_tasks && shard()->gc.seen_index == store_last_index(shard()->store))
    for (const struct keydir_entry *entry = keydir_seek(subkeys, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const uint8_t *key = keydir_entry_key(entry).data;
        if (key[0] != ELEMENT_TIMER) EXPECT_EQ(slot_of_id(key), slot_of_key(slice_text("a")));
    }
}

static uint64_t digest(const char *key, const char *read)
{
    const char *reply = ask("eval \"local k, r = KEYS[1], redis.call return %s\" 1 %s", read, key);
    EXPECT_LT(1000, strlen(reply));
    return hash64(reply, strlen(reply));
}

/* The renamed collection "a" and its twin "{a}twin" get the same changes in every iteration. */
static void compare_with_twin(struct kind kind)
{
    char text[1024];
    begin();
    fixture.config.block_entry_count = 8;
    fixture.config.block_after_ms = 0;
    repeat("b", 2500, kind.fill);
    repeat("{a}twin", 2500, kind.fill);
    EXPECT_TEXT(ask("rename b a\r\nexpire a 9000"), "+OK :1 ");
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 30;
    EXPECT_FALSE(is_aligned("a"));
    for (uint32_t i = 1; !ownership_prepare_split(shard(), 0); i++) {
        EXPECT_LT(i, 2000);
        (void)snprintf(text, sizeof text,
                       "eval \"local i, r = ARGV[1], redis.call for _, k in ipairs(KEYS) do %s end "
                       "return 1\" 2 a {a}twin %u",
                       kind.change, i);
        post(1, text);
        turn();
    }
    assert_null(strchr(answer(1), '-'));
    fixture.disk.cold_percent = 0;
    EXPECT_TRUE(is_aligned("a"));
    EXPECT_NE(stored("a").expiry_ms, 0);
    expect_no_other_subkeys();
    EXPECT_EQ(digest("a", kind.read), digest("{a}twin", kind.read));
    end();
}

TEST(ownership_split, a_hash_with_long_values_and_expiring_fields_is_copied_under_writes)
{
    compare_with_twin((struct kind){
        "r('hsetex', k, 'exat', 1800000000 + i, 'fields', 1, i, string.rep(i, i % 50 == 0 and 900 "
        "or 1))",
        "r('hdel', k, i) r('hset', k, 2501 - i, string.rep(i, 900), string.rep(i, 800), i)",
        "{r('hgetall', k), r('hexpiretime', k, 'fields', 2, 1200, 2500)}"});
}

TEST(ownership_split, a_list_in_blocks_is_copied_under_writes)
{
    compare_with_twin(
        (struct kind){"r('rpush', k, i, -i, i)",
                      "r('lpop', k, 2) r('rpush', k, i, i, i) r('lset', k, i * 3, 'x')",
                      "r('lrange', k, 0, -1)"});
}

TEST(ownership_split, a_stream_with_a_group_is_copied_under_writes)
{
    compare_with_twin((struct kind){
        "r('xadd', k, i, 'f', i) if i == 1 then r('xgroup', 'create', k, 'g', 0) end "
        "if i % 2 == 0 then r('xreadgroup', 'group', 'g', 'c', 'count', 1, 'streams', k, '>') end",
        "r('xack', k, 'g', i) r('xreadgroup', 'group', 'g', 'd', 'count', 1, 'streams', k, '>')",
        "{r('xrange', k, '-', '+'), r('xpending', k, 'g')}"});
}

TEST(ownership_split, a_sorted_set_keeps_its_range_tombstones)
{
    begin();
    repeat("b", 6000, "r('zadd', k, i, i)");
    EXPECT_TEXT(ask("rename b a"), "+OK ");
    shard()->gc.next_ms = UINT64_MAX;
    EXPECT_TEXT(ask("zremrangebyrank a 1 4999"), ":4999 ");
    split();
    EXPECT_LT(24000, stored_count(1));
    EXPECT_TEXT(ask("zrange a 0 1\r\nzscore a 7"), "*2 $1 1 $4 5001 $-1 ");
    shard()->gc.next_ms = 0;
    expect_no_other_subkeys();
    EXPECT_EQ(stored_count(1), 2 * 1001);
    end();
}

static void begin_copy(void)
{
    begin();
    repeat("b", 4000, "r('sadd', k, i)");
    EXPECT_TEXT(ask("rename b a"), "+OK ");
    UNTIL(!ownership_prepare_split(shard(), 0) && stored_count(1) > 5000)
    EXPECT_FALSE(is_aligned("a"));
}

/* The index may take an eighth of so small a memory limit. */
static void limit_index(uint64_t eighths)
{
    fixture.config.memory_size = memory_index_size(shard()) * eighths;
    pass(60);
}

static void expect_failure(void)
{
    UNTIL(!ownership_prepare_split(shard(), 0) && ownership_split_has_failed(shard()))
    EXPECT_TEXT(ask("del nothing\r\nscard a"), ":0 :4000 ");
    UNTIL(stored_count(1) == 4000)
    EXPECT_FALSE(is_aligned("a"));
    fixture.config.memory_size = CONFIG_MEMORY_UNKNOWN;
    pass(60);
    split();
    EXPECT_TRUE(is_aligned("a"));
    end();
}

TEST(ownership_split, a_copy_that_does_not_fit_is_not_begun)
{
    begin();
    repeat("b", 4000, "r('sadd', k, i)");
    EXPECT_TEXT(ask("rename b a"), "+OK ");
    limit_index(10);
    expect_failure();
}

TEST(ownership_split, a_copy_is_abandoned_and_collected_when_the_index_fills_up)
{
    begin_copy();
    fixture.config.memory_size = MIB;
    memory_set_least(shard(), shard()->memory.least_id, MIB);
    expect_failure();
}

TEST(ownership_split, a_collection_that_is_renamed_during_its_copy_is_found_again)
{
    begin_copy();
    post(0, "rename a {a}new");
    split();
    EXPECT_TRUE(is_aligned("{a}new"));
    expect_no_other_subkeys();
    EXPECT_EQ(stored_count(1), 4000);
    end();
}

TEST(ownership_split, a_delete_or_flush_during_the_copy_leaves_nothing)
{
    for (int i = 0; i < 2; i++) {
        begin_copy();
        EXPECT_TRUE(attempt(0, i == 0 ? "del a" : "flushall"));
        split();
        expect_no_other_subkeys();
        EXPECT_EQ(stored_count(0) + stored_count(1), 0);
        end();
    }
}

TEST(ownership_split, the_next_leader_starts_again_and_a_finished_pass_is_not_repeated)
{
    begin_copy();
    fixture_power_cut(&fixture);
    split();
    expect_no_other_subkeys();
    EXPECT_EQ(stored_count(1), 4000);
    fixture_restart(&fixture);
    EXPECT_TRUE(ownership_prepare_split(shard(), 0));
    end();
}

TEST(ownership_split, the_switch_waits_for_a_job_that_has_changed_the_original)
{
    begin_copy();
    post(1, "eval \"redis.call('sadd', 'a', 'new') for i = 1, 50 do" SPIN "end\" 1 a");
    split();
    EXPECT_TEXT(answer(1), "$-1 ");
    expect_no_other_subkeys();
    EXPECT_TEXT(ask("sismember a new\r\nscard a"), ":1 :4001 ");
    end();
}

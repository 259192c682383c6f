/* KV.CHECK COLLECTIONS and KV.REPAIR: collections whose subkeys disagree with their metadata. */
#include <inttypes.h>

#include "node/types/consistency.h"
#include "storage/base/hash.h"
#include "tests/node/ownership_fixture.h"

#define LONG_NAME "string.rep('n', 200) .. i"
#define SIZE_DIFFERS "its size differs"

struct result {
    uint64_t checked_count, approximate_count, corrupt_count, call_count, blocked_count;
    char corrupt[4096]; /* The rows of the replies. */
};

static const char *const keys[] = {"h", "l", "s", "z", "x"};
#define KEY_COUNT (sizeof keys / sizeof keys[0])

static const struct keydir *subkeys(void)
{
    return store_keydir(shard()->store, space_of_elements(0));
}

/* Runs until the block writer and the garbage collector are idle. */
static void settle(void)
{
    for (uint64_t before = 0; before != store_newest_revision(shard()->store); pass(120))
        before = store_newest_revision(shard()->store);
}

static void loop(uint32_t first, uint32_t last, const char *body)
{
    char script[1024];
    (void)snprintf(script, sizeof script, "for i = %u, %u do %s end return 1", first, last, body);
    EXPECT_TEXT(run(script), ":1 ");
}

static void fill(uint32_t first, uint32_t last)
{
    loop(first, last,
         "redis.call('hset', 'h', i, i) redis.call('rpush', 'l', i) redis.call('sadd', 's', i) "
         "redis.call('zadd', 'z', i, i) redis.call('xadd', 'x', i, 'f', i)");
}

static void build_blocks(uint32_t entry_count)
{
    fixture.config.block_entry_count = entry_count;
    fixture.config.block_after_ms = 0;
    shard()->block_writer.next_ms = 0;
    settle();
    EXPECT_TRUE(fixture.core->stats.blocks_written > 0);
}

static void add_group(void)
{
    EXPECT_BEGINS(ask("xgroup create x g 0\r\nxreadgroup group g ann count 3 streams x >\r\n"
                      "xreadgroup group g bob count 2 streams x >"),
                  "+OK *1 ");
}

/* Long names, field TTLs, blocks with masks and gaps, fractions and consumer groups. */
static void begin_with_all_layouts(void)
{
    begin();
    fill(1, 300);
    loop(1, 20,
         "redis.call('hset', 'h', " LONG_NAME ", i) redis.call('sadd', 's', " LONG_NAME ") "
         "redis.call('zadd', 'z', 7, " LONG_NAME ") "
         "redis.call('hexpire', 'h', 9000, 'fields', 2, i, " LONG_NAME ")");
    add_group();
    build_blocks(3);
    loop(100, 130, "redis.call('xdel', 'x', i) redis.call('lrem', 'l', 1, i)");
    EXPECT_TEXT(ask("linsert l before 200 a\r\nlset l 50 b\r\nxdel x 200"), ":270 +OK :1 ");
    settle();
}

static uint64_t field(const char *reply, const char *name)
{
    const char *at = strstr(reply, name);
    if (at == NULL) fail_msg("%.200s", reply);
    return strtoull(at + strlen(name) + 2, NULL, 10);
}

/* Scans like kvctl check. */
static struct result check(void)
{
    struct result result = {0};
    for (uint64_t cursor = 0; result.call_count++ < 20000;) {
        const char *reply = ask("kv.check collections %" PRIu64, cursor);
        const char *rows = strchr(strstr(reply, "corrupt"), '*');
        const size_t size = strlen(result.corrupt);
        result.checked_count += field(reply, "checked");
        result.approximate_count += field(reply, "approximate");
        result.blocked_count += field(reply, "blocked");
        result.corrupt_count += strtoull(rows + 1, NULL, 10);
        (void)snprintf(result.corrupt + size, sizeof result.corrupt - size, "%s",
                       strchr(rows, ' ') + 1);
        if (field(reply, "done") == 1) return result;
        cursor = field(reply, "cursor");
    }
    fail_msg("the scan does not end");
    return result;
}

static void expect_intact(uint64_t count)
{
    const struct result result = check();
    EXPECT_TEXT(result.corrupt, "");
    EXPECT_EQ(result.checked_count, count);
    EXPECT_EQ(result.approximate_count, 0);
}

static void expect_corrupt(const char *reason)
{
    const struct result result = check();
    EXPECT_EQ(result.corrupt_count, 1);
    if (strstr(result.corrupt, reason) == NULL) fail_msg("%s", result.corrupt);
}

static void expect_repair(const char *key, uint32_t kept, uint32_t lost)
{
    char wanted[64];
    (void)snprintf(wanted, sizeof wanted, "*4 $4 kept :%u $4 lost :%u ", kept, lost);
    EXPECT_TEXT(ask("kv.repair %s", key), wanted);
}

static void change(uint8_t kind, struct slice subkey)
{
    view_change(shard(),
                (struct effect){.kind = kind, .space = space_of_elements(0), .key = subkey});
}

/* What release 0.3 could log: the metadata stays, although its id is marked as garbage. */
static void mark_as_garbage(const char *key)
{
    const struct element_id id = id_of(key);
    change(EFFECT_PUT, element_key_gc_task(&shard()->gc.key, ELEMENT_GARBAGE, &id));
}

/* Deletes @count subkeys of a section, from its @rank on. */
static void lose(const char *key, uint8_t section, uint64_t rank, uint64_t count)
{
    struct keydir_cursor cursor;
    const struct element_id id = id_of(key);
    rank += keydir_rank(subkeys(), element_prefix(&shard()->gc.key, &id, section));
    for (uint64_t i = 0; i < count; i++) {
        const struct slice subkey = keydir_entry_key(keydir_at(subkeys(), rank + i, &cursor));
        EXPECT_EQ(subkey.data[ELEMENT_ID_SIZE], section);
        change(EFFECT_DELETE, subkey);
    }
    settle();
}

static void end_without_garbage(void)
{
    EXPECT_BEGINS(ask("del h l s z x"), ":");
    settle();
    EXPECT_EQ(keydir_count(subkeys()), 0);
    end();
}

static uint64_t contents(void)
{
    const char *reply = ask(
        "hgetall h\r\nhpexpiretime h fields 2 1 21\r\nlrange l 0 -1\r\n"
        "smembers s\r\nzrange z 0 -1 withscores\r\nxinfo stream x full count 0");
    assert_null(strstr(reply, "-ERR"));
    return hash64(reply, strlen(reply));
}

TEST(consistency, intact_collections_pass_and_a_repair_preserves_them)
{
    begin_with_all_layouts();
    EXPECT_TEXT(ask("set string 1\r\nsadd small 1\r\nxgroup create empty g $ mkstream"),
                "+OK :1 +OK ");
    expect_intact(KEY_COUNT + 1);
    const uint64_t before = contents();
    for (size_t i = 0; i < KEY_COUNT; i++)
        assert_non_null(strstr(ask("kv.repair %s", keys[i]), "lost :0 "));
    expect_repair("small", 1, 0);
    expect_repair("empty", 0, 0);
    EXPECT_TEXT(ask("kv.repair none"), "$-1 ");
    EXPECT_BEGINS(ask("kv.repair string"), "-WRONGTYPE");
    EXPECT_EQ(contents(), before);
    expect_intact(KEY_COUNT + 1);
    EXPECT_TEXT(ask("del empty"), ":1 ");
    end_without_garbage();
}

TEST(consistency, a_repair_keeps_the_ttl_and_what_was_added_after_the_loss)
{
    begin_with_all_layouts();
    for (size_t i = 0; i < KEY_COUNT; i++) {
        EXPECT_TEXT(ask("pexpireat %s 9000000000000", keys[i]), ":1 ");
        mark_as_garbage(keys[i]);
    }
    settle();
    fill(1001, 1002);
    assert_non_null(strstr(ask("hgetall h"), "kvctl check --repair"));
    const struct result result = check();
    EXPECT_EQ(result.corrupt_count, KEY_COUNT);
    assert_non_null(strstr(result.corrupt, "*4 :0 $1 z $4 zset "));
    expect_repair("h", 2, 320);
    expect_repair("l", 2, 270);
    expect_repair("s", 2, 320);
    expect_repair("z", 2, 320);
    expect_repair("x", 2, 268);
    for (size_t i = 0; i < KEY_COUNT; i++)
        EXPECT_TEXT(ask("pexpiretime %s", keys[i]), ":9000000000000 ");
    EXPECT_TEXT(ask("hmget h 1 1001\r\nlpop l 3\r\nsmembers s\r\nzrange z 0 -1\r\nxlen x"),
                "*2 $-1 $4 1001 *2 $4 1001 $4 1002 *2 $4 1001 $4 1002 *2 $4 1001 $4 1002 :2 ");
    EXPECT_BEGINS(ask("xinfo stream x"), "*");
    fill(2001, 2300);
    settle();
    expect_intact(KEY_COUNT);
    end_without_garbage();
}

TEST(consistency, without_survivors_only_a_stream_remains_and_keeps_its_last_id)
{
    begin();
    fill(1, 300);
    for (size_t i = 0; i < KEY_COUNT; i++) mark_as_garbage(keys[i]);
    settle();
    for (size_t i = 0; i < KEY_COUNT; i++) expect_repair(keys[i], 0, 300);
    EXPECT_TEXT(ask("exists h l s z\r\nxlen x"), ":0 :0 ");
    EXPECT_BEGINS(ask("xadd x 300 f v"), "-ERR The ID specified");
    end_without_garbage();
}

TEST(consistency, del_removes_a_corrupt_collection)
{
    begin_with_all_layouts();
    for (size_t i = 0; i < KEY_COUNT; i++) mark_as_garbage(keys[i]);
    settle();
    fill(1001, 1002);
    EXPECT_TEXT(ask("del h l s z x"), ":5 ");
    expect_intact(0);
    end_without_garbage();
}

TEST(consistency, a_garbage_mark_is_found_and_cannot_harm_the_repaired_collection)
{
    begin();
    fill(1, 300);
    settle();
    shard()->gc.next_ms = fixture.now_ms + 200;
    mark_as_garbage("h");
    pass(20);
    expect_corrupt("being deleted");
    expect_repair("h", 0, 300);
    fill(301, 600);
    settle();
    EXPECT_TEXT(ask("hlen h"), ":300 ");
    expect_intact(KEY_COUNT);
    end_without_garbage();
}

TEST(consistency, a_lost_mask_or_marker_of_keyed_blocks_is_found_and_repaired)
{
    begin();
    fill(1, 300);
    build_blocks(3);
    lose("h", ELEMENT_NAME_MASK, 5, 1);
    expect_corrupt("its size differs");
    expect_repair("h", 297, 3);
    lose("s", ELEMENT_MASK, 0, 1);
    expect_corrupt("its size differs");
    expect_repair("s", 300, 0);
    end_without_garbage();
}

/* A copy is loose. */
static void unpack_members(void)
{
    fixture.config.block_after_ms = 60000;
    EXPECT_TEXT(run("for _, key in ipairs({'h', 's', 'z'}) do redis.call('copy', key, 'copy') "
                    "redis.call('rename', 'copy', key) end return 1"),
                ":1 ");
    settle();
}

TEST(consistency, each_kind_of_lost_subkey_is_found_and_repaired)
{
    static const struct {
        const char *key;
        uint8_t section;
        uint64_t rank;
        const char *reason;
        uint32_t kept, lost;
    } cases[] = {{"h", ELEMENT_NAME, 5, SIZE_DIFFERS, 319, 1},
                 {"s", ELEMENT_NAME, 5, SIZE_DIFFERS, 319, 1},
                 {"z", ELEMENT_NAME, 5, "score index", 320, 0},
                 {"z", ELEMENT_SCORE, 0, SIZE_DIFFERS, 320, 0},
                 {"l", ELEMENT_BLOCK, 5, SIZE_DIFFERS, 267, 3},
                 {"l", ELEMENT_MASK, 0, SIZE_DIFFERS, 267, 0},
                 {"x", ELEMENT_BLOCK, 5, SIZE_DIFFERS, 265, 3},
                 {"x", ELEMENT_ALIAS, 0, "consumer groups", 265, 0},
                 {"x", ELEMENT_PENDING, 0, "consumer groups", 265, 0},
                 {"x", ELEMENT_OWNED, 0, "consumer groups", 265, 0},
                 {"x", ELEMENT_NOTES, 0, "consumer groups", 265, 0},
                 {"x", ELEMENT_CONSUMER, 1, "consumer groups", 265, 0},
                 {"x", ELEMENT_GROUP, 0, "consumer groups", 265, 0}};
    begin_with_all_layouts();
    unpack_members();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        if (cases[i].section == ELEMENT_BLOCK) build_blocks(3);
        lose(cases[i].key, cases[i].section, cases[i].rank, 1);
        expect_corrupt(cases[i].reason);
        expect_repair(cases[i].key, cases[i].kept, cases[i].lost);
        settle();
        expect_intact(KEY_COUNT);
        if (cases[i].section == ELEMENT_OWNED) EXPECT_BEGINS(ask("xpending x g"), "*4 :3 $3 3-0 ");
    }
    end_without_garbage();
}

TEST(consistency, a_large_repair_is_a_job_that_orders_concurrent_writes)
{
    begin();
    fill(1, 6000);
    add_group();
    settle();
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
    for (size_t i = 0; i < KEY_COUNT; i++) {
        char line[32];
        lose(keys[i], element_section_of(view_find(shard(), 0, slice_text(keys[i]), true).type), 0,
             1);
        (void)snprintf(line, sizeof line, "kv.repair %s", keys[i]);
        post(1, line);
        UNTIL(shard()->jobs.count > 0)
        fill(7000 + (uint32_t)i, 7000 + (uint32_t)i);
        assert_non_null(strstr(answer(1), keys[i][0] == 'z' ? "lost :0 " : "lost :1 "));
    }
    EXPECT_TEXT(ask("hlen h\r\nllen l\r\nscard s\r\nzcard z\r\nxlen x"),
                ":6004 :6004 :6004 :6005 :6004 ");
    EXPECT_BEGINS(ask("xpending x g"), "*4 :5 ");
    expect_intact(KEY_COUNT);
    end_without_garbage();
}

TEST(consistency, members_under_range_tombstones_do_not_count)
{
    begin();
    fill(1, 300);
    settle();
    fixture.config.range_tombstone_count = 10;
    shard()->gc.next_ms = fixture.now_ms + 200;
    EXPECT_TEXT(ask("zremrangebyscore z 11 100\r\nzremrangebyscore z 201 250\r\nzadd z 50 50"),
                ":90 :50 :1 ");
    const uint64_t count = keydir_count(subkeys());
    EXPECT_TRUE(count > 6 * 300);
    expect_intact(KEY_COUNT);
    EXPECT_EQ(keydir_count(subkeys()), count); /* The purge has not begun. */
    expect_repair("z", 161, 0);
    end_without_garbage();
}

TEST(consistency, a_loss_is_found_beside_range_tombstones_in_blocks)
{
    begin();
    fill(1, 300);
    build_blocks(3);
    fixture.config.range_tombstone_count = 10;
    shard()->gc.next_ms = fixture.now_ms + 60000;
    EXPECT_TEXT(ask("zremrangebyscore z 11 100\r\nzremrangebyscore z 201 250\r\nzadd z 50 50"),
                ":90 :50 :1 ");
    const struct result result = check();
    EXPECT_TEXT(result.corrupt, "");
    EXPECT_EQ(result.approximate_count, 1); /* The bounds lie somewhere within their blocks. */

    lose("z", ELEMENT_SCORE_BLOCK, 40, 10);
    lose("z", ELEMENT_SCORE_MASK, 40, 10);
    expect_corrupt("its size differs");
    shard()->gc.next_ms = 0;
    end_without_garbage();
}

/* Returns how often the scans had to wait. */
static uint64_t check_during(const char *script)
{
    uint64_t blocked_count = 0;
    post_script(1, script);
    for (uint32_t after = 0; after < 50; after += is_answered(1)) {
        const struct result result = check();
        EXPECT_TEXT(result.corrupt, "");
        blocked_count += result.blocked_count;
    }
    return blocked_count;
}

TEST(consistency, the_scan_waits_for_a_roll_forward)
{
    begin();
    fill(1, 300);
    EXPECT_TRUE(check_during("for i = 1, 34000 do redis.call('sadd', 's', -i) end return 1") > 0);
    EXPECT_TEXT(answer(1), ":1 ");
    end_without_garbage();
}

TEST(consistency, the_scan_waits_for_a_merge)
{
    uint64_t blocked_count = 0;
    begin();
    loop(1, 13500, "redis.call('rpush', 'l', i % 3 == 0 and 'same' or i)");
    post(1, "lrem l 0 same");
    for (uint32_t after = 0; after < 50; after += is_answered(1)) {
        const struct result result = check();
        EXPECT_TEXT(result.corrupt, "");
        EXPECT_EQ(result.checked_count, 1);
        blocked_count += result.blocked_count;
    }
    EXPECT_TEXT(answer(1), ":4500 ");
    EXPECT_TRUE(blocked_count > 0);
    end_without_garbage();
}

TEST(consistency, a_very_fragmented_stream_gets_bounds_instead_of_a_count)
{
    begin();
    loop(1, 3 * (CONSISTENCY_STEPS_MAX + 100), "redis.call('xadd', 'x', i, 'f', i)");
    build_blocks(3);
    loop(1, CONSISTENCY_STEPS_MAX + 100, "redis.call('xdel', 'x', 3 * i)");
    const struct result result = check();
    EXPECT_TEXT(result.corrupt, "");
    EXPECT_EQ(result.approximate_count, 1);
    lose("x", ELEMENT_BLOCK, 0, 1000);
    expect_corrupt(SIZE_DIFFERS);
    end_without_garbage();
}

TEST(consistency, the_scan_is_sliced_and_names_databases_as_clients_do)
{
    begin();
    fill(1, 300);
    lose("h", ELEMENT_NAME, 0, 1);
    loop(1, 10000, "redis.call('set', i, 1)");
    EXPECT_TEXT(ask("swapdb 0 7"), "+OK ");
    const struct result result = check();
    EXPECT_TRUE(result.call_count > 2);
    EXPECT_EQ(result.checked_count, KEY_COUNT);
    EXPECT_BEGINS(result.corrupt, "*4 :7 $1 h $4 hash ");
    EXPECT_TEXT(ask("kv.check collections -1\r\nkv.check collections 4503599627370496"),
                "-ERR invalid cursor -ERR invalid cursor ");
    end();
}

TEST(consistency, keys_that_a_migration_copies_or_deletes_are_skipped)
{
    begin();
    loop(1, 300, "redis.call('sadd', 'a', i) redis.call('sadd', 'b', i)");
    lose("a", ELEMENT_NAME, 0, 1);
    split();
    release(UPPER);
    expect_intact(1);
    acquire(UPPER);
    expect_corrupt(SIZE_DIFFERS);
    end();
}

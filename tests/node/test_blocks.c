/* Lists and streams whose entries are in blocks. */
#include <inttypes.h>

#include "storage/base/hash.h"
#include "storage/store_inner.h"
#include "tests/node/turn_fixture.h"

static uint64_t subkey_count(void)
{
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

static uint64_t newest(void)
{
    return store_newest_revision(shard()->store);
}

/* Runs until the block writer and the garbage collector are idle. */
static void settle(void)
{
    for (uint64_t before = 0; before != newest(); pass(120)) before = newest();
}

/* The list l and the stream x get @count loose entries. Every third one in l is "same". */
static void begin_with(uint32_t count)
{
    begin();
    EXPECT_TEXT(ask("eval \"for i = 1, %u do redis.call('xadd', 'x', i, 'f', i) "
                    "redis.call('rpush', 'l', i %% 3 == 0 and 'same' or string.rep(i, 8)) end "
                    "return 1\" 0",
                    count),
                ":1 ");
    settle();
}

static void enable_blocks(uint32_t entry_count)
{
    fixture.config.block_entry_count = entry_count;
    fixture.config.block_after_ms = 0;
    shard()->block_writer.next_ms = 0;
}

static void build_blocks(uint32_t entry_count)
{
    enable_blocks(entry_count);
    settle();
    EXPECT_EQ(fixture.core->stats.blocks_written > 0, entry_count > 0);
}

static void drop_caches(void)
{
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
}

/* Keeps the next entries in flight for a while. */
static void stall_disk(void)
{
    fixture.disk.stalled_until = fixture.now_ms + 50;
}

static void end_without_garbage(void)
{
    EXPECT_BEGINS(ask("del l x other"), ":");
    settle();
    EXPECT_EQ(subkey_count(), 0);
    end();
}

static uint64_t digest(const char *reply)
{
    if (reply[0] == '-' || strstr(reply, " -") != NULL) fail_msg("%.200s", reply);
    return hash64(reply, strlen(reply));
}

/* The digest of the entries that KV.GET returns. */
static uint64_t contents(const char *key, uint64_t revision)
{
    const char *reply = ask("kv.get %s at %" PRIu64, key, revision);
    EXPECT_BEGINS(reply, "*5 ");
    return digest(strchr(reply + 1, '*'));
}

TEST(blocks, building_them_changes_nothing_that_clients_see)
{
    static const char reads[] =
        "kv.get l\r\nkv.get x\r\nkv.history l count 2\r\nkv.history x count 2";
    begin_with(300);
    const uint64_t before = digest(ask(reads));
    EXPECT_TEXT(ask("config set notify-keyspace-events KEA\r\nwatch l x"), "+OK +OK ");
    post(1, "hello 3\r\nclient tracking on bcast\r\npsubscribe *\r\nkv.watch prefix \"\"");
    (void)digest(answer(1)); /* No command fails. */
    build_blocks(3);
    EXPECT_EQ(fixture.core->stats.blocks_written, 200);
    EXPECT_TEXT(answer(1), "");
    EXPECT_EQ(digest(ask(reads)), before);
    EXPECT_TEXT(ask("multi\r\nlpop l\r\nexec"), "+OK +QUEUED *1 $8 11111111 ");
    pass(20);
    const char *messages = answer(1);
    assert_non_null(strstr(messages, "invalidate"));
    assert_non_null(strstr(messages, "pmessage"));
    assert_non_null(strstr(messages, "changes *1 "));
    end_without_garbage();
}

TEST(blocks, a_large_transaction_reports_the_entries_that_it_removes)
{
    begin_with(300);
    build_blocks(3);
    EXPECT_TEXT(run("redis.call('set', 'other', 0) redis.call('lpop', 'l', 2) "
                    "for i = 1, 33000 do redis.call('set', 'other', i) end return 1"),
                ":1 ");
    assert_non_null(strstr(ask("kv.history l count 1"), "changes *2 "));
    end_without_garbage();
}

TEST(blocks, a_change_that_shares_a_log_entry_with_them_reports_only_itself)
{
    begin_with(300);
    stall_disk();
    post(1, "set other 1");
    turn();
    enable_blocks(3);
    turn();
    EXPECT_EQ(shard()->block_writer.batch, shard()->batches.open->number);
    EXPECT_TEXT(ask("lpop l"), "$8 11111111 ");
    assert_non_null(strstr(ask("kv.history l count 1"), "changes *1 "));
    end_without_garbage();
}

TEST(blocks, entries_that_a_delta_removes_do_not_return)
{
    begin_with(13500);
    EXPECT_TEXT(ask("del x\r\nlrem l 0 same"), ":1 :4500 ");
    build_blocks(3);
    EXPECT_TEXT(ask("lpos l same"), "$-1 ");
    end_without_garbage();
}

TEST(blocks, a_long_script_waits_for_those_in_flight)
{
    begin_with(300);
    begin_long(1, "for _ = 1, 10 do" SPIN "end return redis.call('lrem', 'l', 0, 'same')");
    fixture.disk.stalled_until = fixture.now_ms + 400;
    enable_blocks(3);
    turn();
    EXPECT_EQ(fixture.core->stats.blocks_written, 200);
    EXPECT_TEXT(answer(1), ":100 ");
    EXPECT_TEXT(ask("lpos l same"), "$-1 ");
    end_without_garbage();
}

TEST(blocks, a_consumer_reads_each_block_once)
{
    begin_with(1024);
    build_blocks(16);
    const uint64_t block_count = subkey_count() - 2; /* Without the markers. */
    fixture.config.block_entry_count = 0;
    drop_caches();
    EXPECT_TEXT(ask("xgroup create x g 0"), "+OK ");
    for (uint32_t i = 0; i < 512; i++) {
        EXPECT_BEGINS(ask("lpop l 2"), "*2 ");
        EXPECT_BEGINS(ask("xreadgroup group g c count 2 streams x >"), "*1 *2 $1 x *2 ");
    }
    EXPECT_EQ(fixture.core->stats.blocks_read, block_count);
    end_without_garbage();
}

TEST(blocks, a_large_trim_costs_a_delete_per_block_and_reads_only_the_last_one)
{
    static const char *const cases[][3] = {{"l", "ltrim l 8000 -1", "+OK "},
                                           {"x", "xtrim x maxlen 2000", ":8000 "}};
    begin_with(10000);
    build_blocks(64);
    for (uint32_t i = 0; i < 2; i++) {
        const uint64_t next = revision_of(revision_index(newest()) + 1, 0);
        EXPECT_TEXT(ask("%s", cases[i][1]), cases[i][2]);
        const uint64_t effect_count =
            keydir_find(store_keys(shard()->store), slice_text(cases[i][0]))->revision - next;
        assert_in_range(effect_count, 8000 / 64, 8000 / 64 + 20);
        settle();
    }
    EXPECT_TRUE(fixture.core->stats.blocks_read <= 2);
    end_without_garbage();
}

/* With blocks of 3 entries, the first two write deltas. */
static const char *const changes[][2] = {
    {"l", "lset l 7 set\r\nlinsert l after set inserted\r\nlrem l 0 same"},
    {"x", "xdel x 5 5002 5500\r\nxgroup create x g $\r\nxtrim x minid 5001 delref"},
    {"l", "rpop l 5\r\nrpush l a b c d e f g\r\nlpush l a b c d\r\nltrim l 100 -200"},
    {"x", "xadd x maxlen 200 7000 f v\r\nxdel x 5900 5901 5902 5903 5904 5905"},
};
#define CHANGES (sizeof changes / sizeof changes[0])

TEST(blocks, a_read_at_any_revision_is_that_of_loose_entries)
{
    uint64_t wanted[CHANGES];
    uint64_t revisions[CHANGES][2];
    begin_with(6000);
    for (uint32_t i = 0; i < CHANGES; i++) {
        (void)digest(ask("%s", changes[i][1])); /* No command fails. */
        wanted[i] = contents(changes[i][0], newest());
    }
    end();
    begin_with(6000);
    build_blocks(3);
    drop_caches();
    for (uint32_t i = 0; i < CHANGES; i++) {
        (void)digest(ask("%s", changes[i][1])); /* Likewise. */
        revisions[i][0] = newest();
        EXPECT_EQ(contents(changes[i][0], newest()), wanted[i]);
        settle();
        revisions[i][1] = newest();
        if (i < 2) EXPECT_TRUE(revisions[i][1] > revisions[i][0]);
    }
    EXPECT_TEXT(ask("del l x"), ":2 ");
    settle();
    shard()->store->past_size_max = 128 * KIB;
    for (uint32_t i = 0; i < CHANGES; i++) {
        for (uint64_t at = revisions[i][0]; at <= revisions[i][1]; at += revision_of(1, 100))
            EXPECT_EQ(contents(changes[i][0], at), wanted[i]);
    }
    end_without_garbage();
}

/* Sends @lines @delay iterations after the block writer starts. Returns a digest of the replies and the result. */
static uint64_t race(const char *lines, uint32_t entry_count, uint32_t delay)
{
    begin_with(4400);
    enable_blocks(entry_count);
    if (delay == 1) stall_disk();
    pass(delay);
    if (delay > 10) drop_caches();
    const uint64_t replies = digest(ask("%s", lines));
    settle();
    const uint64_t result = digest(ask("lrange l 0 -1\r\nxrange x - +\r\nlindex l 999"));
    end_without_garbage();
    return replies + result;
}

TEST(blocks, commands_that_race_with_the_writer_see_and_leave_the_same_entries)
{
    static const char *const cases[] = {
        "lset l 5 a\r\nlpop l 2\r\nxdel x 9\r\nlinsert l after a b\r\nxtrim x maxlen 4000",
        "lrem l 0 same\r\nxrevrange x + -",
        "copy l other\r\nrename other l\r\ncopy x other\r\nrename other x",
        "rename l other\r\nlmove other l left left\r\ndel x",
        "flushdb\r\nrpush l a",
    };
    static const uint32_t delays[] = {0, 1, 50};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const uint64_t wanted = race(cases[i], 0, 0);
        for (uint32_t at = 0; at < sizeof delays / sizeof delays[0]; at++) {
            if (race(cases[i], 3, delays[at]) != wanted)
                fail_msg("%s after %u", cases[i], delays[at]);
        }
    }
}

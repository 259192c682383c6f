#include "node/sharding/router/merge.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/resp/resp.h"
#include "storage/base/hash.h"

#include "tests/test.h"

#define LAST (SLOT_COUNT - 1)
/* The slots of these keys are 3300, 7365 and 15495. */
#define B "$1\r\nb\r\n"
#define C "$1\r\nc\r\n"
#define A "$1\r\na\r\n"

static struct merge merge;
static struct slot_rules shard_rules;

static void begin(enum merge_kind kind)
{
    merge = (struct merge){.kind = kind, .seed = 1};
    if (merge_has_coverage(kind)) merge_want(&merge, (struct slot_range){.last = LAST});
}

static void add(uint16_t first, uint16_t last, const char *text)
{
    uint64_t slots[COVERAGE_WORDS] = {0};
    struct buf ranges = {0};
    struct buf reply = {0};
    coverage_set(slots, (struct slot_range){.first = first, .last = last}, true);
    coverage_encode(slots, 0, &ranges);
    coverage_put_rules(&shard_rules, &ranges);
    resp_put_array(&reply, 2);
    resp_put_bulk(&reply, buf_slice(&ranges));
    buf_text(&reply, text);
    merge_add(&merge, buf_slice(&reply));
    buf_close(&ranges);
    buf_close(&reply);
}

static void expect_reply_begins(const char *text)
{
    struct buf out = {0};
    merge_reply(&merge, 2, &out);
    EXPECT_LE(strlen(text), out.size);
    EXPECT_BYTES(out.data, text, strlen(text));
    buf_close(&out);
    merge_reset(&merge);
}

TEST(merge, slots_that_two_shards_report_are_listed_once)
{
    begin(MERGE_KEYS);
    add(0, 8000, "*2\r\n" B C);
    add(7000, LAST, "*2\r\n" C A);
    EXPECT_EQ(merge.missing_count, 0);
    expect_reply_begins("*3\r\n" B C A);
}

TEST(merge, replies_under_different_rules_restart_the_command)
{
    begin(MERGE_KEYS);
    add(0, 8000, "*0\r\n");
    EXPECT_TRUE(slot_rules_add(&shard_rules, slice_text("a"), slice_text("b"), false) == NULL);
    add(8001, LAST, "*0\r\n");
    EXPECT_TRUE(merge.must_restart);

    /* Only an overlap needs the router's own rules. */
    for (uint32_t is_stale = 0; is_stale < 2; is_stale++) {
        begin(MERGE_KEYS);
        merge.rules = is_stale ? NULL : &shard_rules;
        add(0, 8000, "*1\r\n" A);
        EXPECT_FALSE(merge.must_restart);
        add(3000, LAST, "*1\r\n" A);
        EXPECT_EQ(merge.must_restart, is_stale);
        expect_reply_begins(is_stale ? "*2" : "*1");
    }
    shard_rules = (struct slot_rules){0};
}

TEST(merge, slots_that_no_shard_reports_stay_missing)
{
    begin(MERGE_KEYS);
    add(0, 7364, "*1\r\n" B);
    add(7366, LAST, "*1\r\n" A);
    add(7365, LAST, "*2\r\n" C "-COMPACTED\r\n");
    EXPECT_EQ(merge.missing_count, 1);
    add(7365, LAST, "*2\r\n" C A);
    expect_reply_begins("*3\r\n" B A C);
}

TEST(merge, overlapping_counts_restart)
{
    begin(MERGE_DBSIZE);
    add(0, 63, ":5\r\n");
    add(64, LAST, ":6\r\n");
    EXPECT_FALSE(merge.must_restart);
    expect_reply_begins(":11\r\n");
    begin(MERGE_DBSIZE);
    add(0, 64, ":5\r\n");
    add(64, LAST, ":6\r\n");
    EXPECT_TRUE(merge.must_restart);
}

TEST(merge, scan_leaves_keys_from_the_lowest_cursor_on)
{
    char cursor[24];
    char reply[96];
    for (uint64_t beyond = 0; beyond < 2; beyond++) {
        const int size = snprintf(cursor, sizeof cursor, "%" PRIu64,
                                  (hash64_seeded("a", 1, 1) >> 16) + beyond);
        begin(MERGE_SCAN);
        add(8001, LAST, "*2\r\n$1\r\n0\r\n*1\r\n" A);
        (void)snprintf(reply, sizeof reply, "*2\r\n$%d\r\n%s\r\n*0\r\n", size, cursor);
        add(0, 8000, reply);
        if (beyond == 1)
            (void)snprintf(reply, sizeof reply, "*2\r\n$%d\r\n%s\r\n*1\r\n" A, size, cursor);
        expect_reply_begins(reply);
    }
}

TEST(merge, a_partial_flush_is_uncertain)
{
    begin(MERGE_FLUSHDB);
    merge_add(&merge, slice_text("-CLUSTERDOWN x\r\n"));
    expect_reply_begins("-CLUSTERDOWN");
    begin(MERGE_FLUSHDB);
    merge_add(&merge, slice_text("-CLUSTERDOWN x\r\n"));
    add(0, 8000, "+OK\r\n");
    expect_reply_begins("-UNCERTAIN");
}

TEST(merge, waitaof_returns_the_minimum)
{
    begin(MERGE_WAITAOF);
    merge_add(&merge, slice_text("*2\r\n:0\r\n:4\r\n"));
    merge_add(&merge, slice_text("*2\r\n:1\r\n:2\r\n"));
    expect_reply_begins("*2\r\n:0\r\n:2\r\n");
}

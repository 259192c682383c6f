/* Tests of storage/format/moment.h and storage/offsets.h. */
#include "storage/format/moment.h"
#include "storage/offsets.h"

#include "tests/test.h"

#define KEY slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE)

static void note(struct offsets *offsets, int64_t offset_ms, int64_t before_ms, uint64_t revision)
{
    struct buf value = {0};
    offsets_encode(offset_ms, before_ms, &value);
    offsets_note(offsets, KEY, buf_slice(&value), revision);
    buf_close(&value);
}

TEST(moment, an_expiry_goes_by_one_of_two_clocks)
{
    const struct moment now = moment_of(1000, 500);
    EXPECT_EQ(now.wall_ms, 1500);
    EXPECT_FALSE(moment_passed(now, 0));
    EXPECT_TRUE(moment_passed(now, 1000));
    EXPECT_FALSE(moment_passed(now, 1001));
    EXPECT_TRUE(moment_passed(now, EXPIRY_WALL | 1500));
    EXPECT_FALSE(moment_passed(now, EXPIRY_WALL | 1501));
    EXPECT_EQ(moment_left(now, 1010), 10);
    EXPECT_EQ(moment_left(now, EXPIRY_WALL | 1490), -10);
    EXPECT_EQ(moment_unix(500, 1000), 1500);
    EXPECT_EQ(moment_unix(500, EXPIRY_WALL | 1000), 1000);
    EXPECT_EQ(moment_unix(500, 0), -1);
    EXPECT_EQ(moment_of(1000, -5000).wall_ms, 0);
}

TEST(offsets, each_revision_has_the_offset_of_then)
{
    struct offsets offsets = {0};
    EXPECT_EQ(offsets_at(&offsets, UINT64_MAX), 0);
    note(&offsets, 3600000, -7, 100);
    note(&offsets, 3600000, 3600000, 150); /* It only tells the time. */
    note(&offsets, -20, 3600000, 200);
    note(&offsets, 3600000, -7, 100); /* Once more, as a start may. */
    EXPECT_EQ(offsets.count, 2);
    EXPECT_EQ(offsets_at(&offsets, 99), -7);
    EXPECT_EQ(offsets_at(&offsets, 100), 3600000);
    EXPECT_EQ(offsets_at(&offsets, 199), 3600000);
    EXPECT_EQ(offsets_at(&offsets, 200), -20);
    EXPECT_EQ(offsets_at(&offsets, UINT64_MAX), -20);
}

TEST(offsets, the_copy_that_a_flush_writes_is_no_change)
{
    struct offsets offsets = {0};
    note(&offsets, 10, 3600000, 100);
    note(&offsets, 10, 3600000, 300);
    EXPECT_EQ(offsets_at(&offsets, 200), 10);
}

/* Compaction keeps the newest put of a key, and older ones only as long as their files. */
TEST(offsets, a_change_that_is_missing_is_known_from_the_next_one)
{
    struct offsets offsets = {0};
    note(&offsets, 10, 0, 100);
    note(&offsets, 30, 20, 300); /* 20 was logged in between. */
    EXPECT_EQ(offsets_at(&offsets, 100), 10);
    EXPECT_EQ(offsets_at(&offsets, 299), 20);
    EXPECT_EQ(offsets_at(&offsets, 300), 30);
}

TEST(offsets, what_is_no_offset_changes_nothing)
{
    static const char *const values[] = {"", " ", "5", "5 ", " 5", "5 x", "x 5", "5  5", "5 5 5"};
    struct offsets offsets = {0};
    for (uint32_t i = 0; i < sizeof values / sizeof *values; i++) {
        offsets_note(&offsets, KEY, slice_text(values[i]), 100 + i);
    }
    offsets_note(&offsets, KEY, (struct slice){0}, 200);
    offsets_note(&offsets, slice_text("clock"), slice_text("5 5"), 201);
    EXPECT_EQ(offsets.count, 0);
}

TEST(offsets, the_oldest_are_forgotten)
{
    struct offsets offsets = {0};
    for (uint32_t i = 1; i <= 3 * OFFSETS_COUNT; i++) note(&offsets, i, i - 1, 10 * i);
    for (uint32_t i = 2 * OFFSETS_COUNT + 1; i <= 3 * OFFSETS_COUNT; i++) {
        EXPECT_EQ(offsets_at(&offsets, 10 * i), i);
        EXPECT_EQ(offsets_at(&offsets, 10 * i + 9), i);
    }
    EXPECT_EQ(offsets_at(&offsets, 5), 2 * OFFSETS_COUNT + 1);
}

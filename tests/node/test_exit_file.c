/* The history of unclean exits, across restarts. */
#include "tests/test.h"

#include "node/runtime/exit_file.h"

static uint8_t file[EXIT_FILE_SIZE_MAX];
static uint64_t file_size;
static struct exit_history history;

static enum err replace(void *context, const char *name, struct slice data)
{
    (void)context;
    EXPECT_TEXT(name, EXIT_FILE);
    file_size = data.size;
    return OK;
}

static void restart_after(struct exit_record *run, uint64_t wall_ms)
{
    EXPECT_EQ(exit_file_write(&(struct disk){.replace = replace}, &history, run, file), OK);
    exit_file_parse(slice_of(file, file_size), wall_ms, &history);
}

TEST(exit_file, keeps_the_newest_exits_even_if_the_clock_goes_back)
{
    exit_file_parse(slice_text(""), 1000, &history);
    for (uint32_t i = 1; i <= 20; i++) {
        restart_after(&(struct exit_record){0}, 1000 - i);
        EXPECT_EQ(history.streak, i);
        EXPECT_EQ(history.list[0].time_ms, 1000 - i);
    }
    restart_after(NULL, 2000);
    EXPECT_EQ(history.streak, 0);
    EXPECT_EQ(history.count, EXIT_HISTORY_MAX);
    EXPECT_EQ(history.list[0].restart_ms, 980);
}

TEST(exit_file, corrupt_slot_loses_only_its_record)
{
    exit_file_parse(slice_text(""), 1000, &history);
    restart_after(&(struct exit_record){.kind = EXIT_KIND_CRASH, .time_ms = 5, .report = "a\033\n"},
                  10);
    restart_after(&(struct exit_record){0}, 20);
    file[100] ^= 1;
    exit_file_parse(slice_of(file, file_size), 30, &history);
    EXPECT_EQ(history.count, 1);
    EXPECT_EQ(history.list[0].time_ms, 5);
    EXPECT_TEXT(history.list[0].report, "a?\n");
}

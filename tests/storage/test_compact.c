/* Tests of storage/compact.c and storage/keyset.c: what is worth compacting. */
#include "tests/test.h"

#include <stdio.h>

#include "storage/base/limits.h"
#include "storage/compact.h"
#include "storage/keyset.h"

#define SIZE (32u * MIB)

static const struct compact_limits usual = {.target_size = SIZE};
static const struct compact_limits forced = {.target_size = SIZE, .is_forced = true};

/* A full segment of which @percent lives. */
static struct compact_file segment(uint64_t percent)
{
    return (struct compact_file){
        .used = SIZE,
        .hint_size = SIZE / 5,
        .items = SIZE / 320,
        .live = SIZE / 100 * percent,
    };
}

static struct compact_file table(uint64_t percent)
{
    struct compact_file file = segment(percent);
    file.is_table = true;
    return file;
}

TEST(compact, nothing_is_done_below_the_bound)
{
    struct compact_run run;
    const struct compact_file files[] = {table(90), segment(70), segment(60), segment(80)};
    EXPECT_FALSE(compact_choose(files, 0, &usual, &run));
    EXPECT_FALSE(compact_choose(files, 4, &usual, &run));
    EXPECT_FALSE(compact_figures(files, 4).is_over);
    EXPECT_TRUE(compact_choose(files, 4, &forced, &run));
    EXPECT_EQ(run.begin, 2);
    /* Little garbage of little data is left alone. */
    struct compact_file small = segment(10);
    small.used = SIZE / 4;
    small.live = SIZE / 40;
    EXPECT_TRUE(compact_figures(&small, 1).is_over);
    EXPECT_FALSE(compact_choose(&small, 1, &usual, &run));
}

TEST(compact, the_worst_file_goes_first_with_its_neighbours)
{
    struct compact_run run;
    const struct compact_file files[] = {table(95), segment(40), segment(20), segment(35),
                                         segment(90)};
    EXPECT_TRUE(compact_choose(files, 5, &usual, &run));
    EXPECT_EQ(run.begin, 1);
    EXPECT_EQ(run.count, 3);
    EXPECT_FALSE(run.checks_deletes);
    /* Never more than a table of the usual size. */
    const struct compact_file full[] = {segment(45), segment(40), segment(45), segment(45)};
    EXPECT_TRUE(compact_choose(full, 4, &usual, &run));
    EXPECT_EQ(run.count, 2);
}

TEST(compact, a_run_stops_growing_at_the_limit_on_deletes)
{
    static const struct {
        uint64_t deletes_max;
        uint32_t count;
    } cases[] = {{0, 4}, {4 * MIB, 4}, {4 * MIB - 1, 3}, {2 * MIB, 2}, {1, 1}};
    struct compact_file files[] = {segment(20), segment(15), segment(5), segment(10)};
    for (size_t i = 0; i < 4; i++) files[i].deletes = MIB;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct compact_run run;
        const struct compact_limits limits = {.target_size = SIZE,
                                              .deletes_max = cases[i].deletes_max};
        EXPECT_TRUE(compact_choose(files, 4, &limits, &run));
        EXPECT_EQ(run.count, cases[i].count);
        EXPECT_EQ(run.begin, 0); /* Files with many deletes are taken oldest first. */
    }
}

TEST(compact, files_of_which_nothing_is_left_go_at_any_time)
{
    struct compact_run run;
    const struct compact_file files[] = {table(95), segment(95), segment(0), segment(95)};
    EXPECT_TRUE(compact_choose(files, 4, &usual, &run));
    EXPECT_EQ(run.begin, 2);
    EXPECT_EQ(run.count, 1);
}

TEST(compact, a_file_that_cannot_be_read_is_no_part_of_a_run)
{
    struct compact_run run;
    struct compact_file files[] = {segment(40), segment(10), segment(30)};
    files[1].is_blocked = true;
    EXPECT_TRUE(compact_choose(files, 3, &usual, &run));
    EXPECT_EQ(run.begin, 2);
    EXPECT_EQ(run.count, 1);
    files[0].is_blocked = true;
    files[2].is_blocked = true;
    EXPECT_FALSE(compact_choose(files, 3, &forced, &run));
}

TEST(compact, a_table_of_what_lives_has_no_garbage)
{
    struct compact_run run;
    /* Small effects: the words beside the items are no garbage. */
    struct compact_file file = table(0);
    file.items = SIZE / 56;
    file.live = file.items * 48;
    EXPECT_EQ(compact_garbage(&file, 1, 0), 0);
    EXPECT_FALSE(compact_choose(&file, 1, &forced, &run));
    file.is_table = false;
    EXPECT_LT(SIZE / 10, compact_garbage(&file, 1, 0));
}

TEST(compact, deletes_are_checked_when_that_is_worth_it)
{
    struct compact_run run;
    struct compact_file files[] = {table(90), segment(20), segment(20)};
    files[1].deletes = SIZE / 5;
    EXPECT_TRUE(compact_choose(files, 3, &forced, &run));
    EXPECT_EQ(run.begin, 1);
    EXPECT_TRUE(run.checks_deletes);
    /* Hardly any: they stay, unread. */
    files[1].deletes = SIZE / 5 / 64;
    EXPECT_TRUE(compact_choose(files, 3, &forced, &run));
    EXPECT_FALSE(run.checks_deletes);
    /* In the oldest file nothing is left that they could hide: they are garbage and need no check. */
    struct compact_file oldest = segment(0);
    oldest.deletes = SIZE / 2;
    EXPECT_EQ(compact_garbage(&oldest, 1, 0), SIZE);
    EXPECT_TRUE(compact_choose(&oldest, 1, &usual, &run));
    EXPECT_FALSE(run.checks_deletes);
    /* A table whose deletes were found to be needed is left alone. */
    struct compact_file exact[] = {table(99), table(10)};
    exact[1].deletes = SIZE / 10 * 8;
    EXPECT_LT(SIZE / 2, compact_garbage(exact, 2, 1));
    exact[1].deletes_are_exact = true;
    EXPECT_LT(compact_garbage(exact, 2, 1), SIZE / 8);
}

/* Keys come and go behind much that stays. The deletes of no single file are worth a check. */
TEST(compact, files_of_nothing_but_deletes_do_not_pile_up)
{
    enum { LIVE = 200, ROUNDS = 300 };
    static struct compact_file files[LIVE + ROUNDS];
    struct compact_run run;
    uint32_t count = 0;
    uint32_t jobs = 0;
    while (count < LIVE) files[count++] = table(97);
    for (uint32_t round = 0; round < ROUNDS; round++) {
        files[count++] = (struct compact_file){
            .used = SIZE, .hint_size = SIZE, .items = SIZE / 48, .deletes = SIZE - SIZE / 100};
        while (compact_choose(files, count, &usual, &run)) {
            /* The check finds that they hide nothing. */
            EXPECT_TRUE(run.checks_deletes);
            EXPECT_LE(LIVE, run.begin);
            count -= run.count;
            memmove(&files[run.begin], &files[run.begin + run.count],
                    (count - run.begin) * sizeof *files);
            jobs++;
        }
        EXPECT_LE(count, LIVE + LIVE / 20);
    }
    EXPECT_LE(jobs, ROUNDS / 4);
}

TEST(compact, deletes_that_wait_for_older_garbage_bring_that_nearer)
{
    struct compact_run run;
    struct compact_file files[] = {segment(70), segment(70), segment(70), segment(70), table(0)};
    EXPECT_FALSE(compact_choose(files, 4, &usual, &run));
    files[4].deletes = SIZE / 100 * 97;
    files[4].deletes_are_exact = true;
    EXPECT_TRUE(compact_choose(files, 5, &usual, &run));
    EXPECT_LT(run.begin, 4);
}

TEST(compact, dead_puts_go_before_their_deletes_are_checked)
{
    struct compact_file files[60];
    struct compact_run run;
    for (uint32_t i = 0; i < 60; i++) {
        files[i] = segment(i < 50 ? 50 : 0);
        if (i >= 50) files[i].deletes = files[i].hint_size = SIZE / 100 * 97;
        if (i < 50) files[i].hint_size = SIZE / 100 * 97;
    }
    EXPECT_TRUE(compact_choose(files, 60, &usual, &run));
    EXPECT_LT(run.begin + run.count, 50);
}

TEST(compact, on_a_full_disk_dead_files_go_without_a_table)
{
    const struct compact_limits full = {.target_size = SIZE, .is_full = true};
    const struct compact_file files[] = {segment(10), segment(0), segment(0), segment(10)};
    struct compact_run run;
    EXPECT_TRUE(compact_choose(files, 4, &usual, &run));
    EXPECT_EQ(run.count, 4);
    EXPECT_TRUE(compact_choose(files, 4, &full, &run));
    EXPECT_EQ(run.begin, 1);
    EXPECT_EQ(run.count, 2);
}

TEST(compact, many_small_files_are_joined)
{
    struct compact_file files[64];
    struct compact_run run;
    for (uint32_t i = 0; i < 64; i++) {
        files[i] = (struct compact_file){
            .used = 65536, .hint_size = 100, .items = 10, .live = 65536};
    }
    EXPECT_FALSE(compact_choose(files, 10, &usual, &run));
    EXPECT_TRUE(compact_choose(files, 64, &usual, &run));
    EXPECT_EQ(run.count, COMPACT_RUN_MAX);
}

TEST(compact, overhead_does_not_raise_the_limit_on_small_files)
{
    const struct compact_limits limits = {.target_size = 65536};
    struct compact_file files[100];
    struct compact_run run;
    for (uint32_t i = 0; i < 100; i++) {
        files[i] = (struct compact_file){.used = 16384, .hint_size = 100, .live = 8192};
    }
    EXPECT_FALSE(compact_choose(files, 20, &limits, &run));
    EXPECT_TRUE(compact_choose(files, 100, &limits, &run));
}

TEST(compact, the_files_of_a_queue_are_compacted_oldest_first)
{
    struct compact_file files[20];
    struct compact_run run;
    for (uint32_t i = 0; i < 20; i++) files[i] = segment(40 - i);
    EXPECT_TRUE(compact_choose(files, 20, &usual, &run));
    EXPECT_EQ(run.begin + run.count, 20);
    for (uint32_t i = 0; i < 20; i++) files[i].deletes = SIZE / 4;
    EXPECT_TRUE(compact_choose(files, 20, &usual, &run));
    EXPECT_EQ(run.begin, 0);
    EXPECT_FALSE(run.checks_deletes);
}

TEST(keyset, has_what_was_added_and_knows_the_marks)
{
    struct keyset set = {0};
    char name[32];
    EXPECT_FALSE(keyset_has(&set, 0, slice_text("a")));
    EXPECT_FALSE(keyset_marked(&set, 0, slice_text("a")));
    keyset_mark(&set, 0, slice_text("a"));
    for (uint32_t i = 0; i < 5000; i++) {
        (void)snprintf(name, sizeof name, "key %u", i);
        keyset_add(&set, 0, slice_text(name));
        if (i % 2 == 0) keyset_add(&set, 0, slice_text(name));
        if (i % 3 == 0) keyset_mark(&set, 0, slice_text(name));
    }
    EXPECT_EQ(set.count, 5000);
    for (uint32_t i = 0; i < 10000; i++) {
        (void)snprintf(name, sizeof name, "key %u", i);
        if (i >= 5000) keyset_mark(&set, 0, slice_text(name));
        EXPECT_FALSE(keyset_has(&set, 1, slice_text(name)));
        EXPECT_EQ(keyset_has(&set, 0, slice_text(name)), i < 5000);
        EXPECT_EQ(keyset_marked(&set, 0, slice_text(name)), i < 5000 && i % 3 == 0);
    }
    EXPECT_EQ(set.count, 5000);
    keyset_close(&set);
}

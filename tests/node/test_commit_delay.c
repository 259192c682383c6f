#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define CLIENTS 8

static struct fixture fixture;

/* Turns and syncs take no time. */
static void settle(void)
{
    for (int i = 0; i < 4; i++) {
        sim_disk_settle(&fixture.disk);
        core_turn(fixture.core, fixture.now_ms, fixture.wall_ms);
    }
}

static bool is_written_at_once(int client)
{
    fixture_put(&fixture, client, "SET k v\r\n");
    settle();
    return strcmp(fixture_got(&fixture, client), "+OK\r\n") == 0;
}

/* So many clients take turns for two periods, one in each millisecond. */
static void write_in_turn(int count)
{
    for (int i = 0; i < 2 * (int)COMMIT_DELAY_PERIOD_ENTRIES; i++) {
        fixture_run(&fixture, 1);
        EXPECT_TRUE(is_written_at_once(i % count));
    }
}

TEST(commit_delay, writes_of_many_clients_share_the_entry_of_the_next_millisecond)
{
    fixture_open(&fixture);
    const struct shard *shard = &fixture.core->shard;
    core_note_blocked(fixture.core, COMMIT_DELAY_BLOCKED_MS, false);
    write_in_turn(CLIENTS);
    const uint64_t count = shard->batch_count;
    EXPECT_FALSE(is_written_at_once(0));
    EXPECT_FALSE(is_written_at_once(1));
    EXPECT_EQ(core_deadline(fixture.core), fixture.now_ms + 1);
    fixture_run(&fixture, 1);
    settle();
    EXPECT_TEXT(fixture_got(&fixture, 0), "+OK\r\n");
    EXPECT_TEXT(fixture_got(&fixture, 1), "+OK\r\n");
    EXPECT_EQ(shard->batch_count, count + 1);
    EXPECT_EQ(shard->commit_delay.held_count, 1);
    fixture_close(&fixture);
}

TEST(commit_delay, nobody_is_waited_for_when_most_writers_are_there)
{
    fixture_open(&fixture);
    core_note_blocked(fixture.core, COMMIT_DELAY_BLOCKED_MS, false);
    write_in_turn(CLIENTS);
    for (int i = 0; i < CLIENTS / 2 - 1; i++) EXPECT_FALSE(is_written_at_once(i));
    EXPECT_TRUE(is_written_at_once(CLIENTS / 2));
    for (int count = 1; count <= 3; count++) {
        for (int i = 0; i < CLIENTS; i++) (void)fixture_got(&fixture, i);
        write_in_turn(count);
        EXPECT_TRUE(is_written_at_once(0));
    }
    fixture_close(&fixture);
}

TEST(commit_delay, only_while_processors_are_short)
{
    fixture_open(&fixture);
    write_in_turn(CLIENTS);
    core_note_blocked(fixture.core, COMMIT_DELAY_BLOCKED_MS, true); /* by the disk */
    core_note_blocked(fixture.core, COMMIT_DELAY_BLOCKED_MS - 1, false);
    EXPECT_TRUE(is_written_at_once(0));
    fixture_run(&fixture, 1000);
    core_note_blocked(fixture.core, COMMIT_DELAY_BLOCKED_MS - 1, false);
    write_in_turn(CLIENTS);
    EXPECT_TRUE(is_written_at_once(0));
    core_note_blocked(fixture.core, 1, false);
    EXPECT_FALSE(is_written_at_once(1));
    fixture.now_ms += COMMIT_DELAY_LASTS_MS;
    fixture.wall_ms += COMMIT_DELAY_LASTS_MS;
    fixture_run(&fixture, 50);
    EXPECT_TEXT(fixture_got(&fixture, 1), "+OK\r\n");
    write_in_turn(CLIENTS);
    EXPECT_TRUE(is_written_at_once(0));
    fixture_close(&fixture);
}

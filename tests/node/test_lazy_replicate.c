#include "tests/node/trio.h"

static struct trio trio;

static uint64_t last_index_of(int at)
{
    return store_last_index(trio.members[at].core->shard.store);
}

/* Returns the milliseconds that it took. */
static uint64_t write_once(void)
{
    const uint64_t begin = trio.now_ms;
    say(&trio, 0, "SET k v\r\n");
    while (trio.members[0].client.out.size == 0 && trio.now_ms < begin + 100) trio_run(&trio, 1);
    EXPECT_TEXT(heard(&trio, 0), "+OK\r\n");
    return trio.now_ms - begin;
}

static void start(bool is_short)
{
    trio_open(&trio);
    if (is_short) core_note_blocked(trio.members[0].core, COMMIT_DELAY_BLOCKED_MS, false);
    (void)write_once();
    trio_run(&trio, 20);
}

/* Gives the leader a write at the beginning of a period, and carries what that sends. Returns the follower who did not
 * get it; 0: both did. */
static int begin_write(void)
{
    while ((trio.now_ms + 1) % LAZY_REPLICATE_MS != 0) trio_run(&trio, 1);
    say(&trio, 0, "SET k v\r\n");
    trio_run(&trio, 2);
    const bool has_first = last_index_of(1) == last_index_of(0);
    const bool has_second = last_index_of(2) == last_index_of(0);
    EXPECT_TRUE(has_first || has_second);
    return !has_first ? 1 : !has_second ? 2 : 0;
}

static void end_write(void)
{
    trio_run(&trio, 20);
    EXPECT_TEXT(heard(&trio, 0), "+OK\r\n");
}

/* The same until no heartbeat and no news of the clock leave with it. */
static int begin_held_write(void)
{
    int spare = begin_write();
    for (int i = 0; i < 4 && spare == 0; i++) {
        end_write();
        spare = begin_write();
    }
    EXPECT_TRUE(spare != 0);
    return spare;
}

TEST(lazy_replicate, with_processors_to_spare_all_get_an_entry_at_once)
{
    start(false);
    EXPECT_EQ(begin_write(), 0);
    end_write();
    EXPECT_EQ(trio.members[0].core->shard.lazy_replicate.held_count, 0);
    trio_close(&trio);
}

TEST(lazy_replicate, follower_whom_no_commit_needs_gets_the_entry_with_the_next_period)
{
    start(true);
    const int spare = begin_held_write();
    EXPECT_TRUE(core_deadline(trio.members[0].core) <= trio.now_ms - 1 + LAZY_REPLICATE_MS);
    trio_run(&trio, LAZY_REPLICATE_MS);
    EXPECT_EQ(last_index_of(spare), last_index_of(0));
    end_write();
    EXPECT_EQ(begin_held_write(), spare);
    end_write();
    trio_close(&trio);
}

TEST(lazy_replicate, quick_follower_that_stands_still_costs_one_period_once)
{
    start(false);
    const uint64_t usual_ms = write_once();
    core_note_blocked(trio.members[0].core, COMMIT_DELAY_BLOCKED_MS, false);
    trio_run(&trio, 20);
    const int spare = begin_held_write();
    end_write();
    trio.members[3 - spare].is_frozen = true;
    EXPECT_TRUE(write_once() <= usual_ms + LAZY_REPLICATE_MS);
    for (uint32_t i = 0; i < 2 * LAZY_REPLICATE_MS; i++) EXPECT_EQ(write_once(), usual_ms);
    trio_close(&trio);
}

TEST(lazy_replicate, disk_of_the_leader_that_pauses_costs_one_period_once)
{
    start(false);
    const uint64_t usual_ms = write_once();
    core_note_blocked(trio.members[0].core, COMMIT_DELAY_BLOCKED_MS, false);
    trio_run(&trio, 20);
    trio.members[0].disk.stalled_until = trio.now_ms + 90;
    EXPECT_TRUE(write_once() <= usual_ms + LAZY_REPLICATE_MS);
    for (uint32_t i = 0; i < 2 * LAZY_REPLICATE_MS; i++) EXPECT_EQ(write_once(), usual_ms);
    EXPECT_TRUE(store_persisted_index(trio.members[0].core->shard.store) < last_index_of(0));
    trio_close(&trio);
}

TEST(lazy_replicate, other_frame_does_not_wait_and_takes_the_entries_along)
{
    start(true);
    const int spare = begin_held_write();
    struct core *leader = trio.members[0].core;
    struct peer *peer = peers_find(&leader->peers, trio.members[spare].core->identity.node_id);
    EXPECT_TRUE(lazy_replicate_holds(&leader->shard, peer));
    EXPECT_TRUE(peer_send(&leader->peers, peer, WIRE_PROBE, slice_text("0123456789abcdef")));
    EXPECT_FALSE(lazy_replicate_holds(&leader->shard, peer));
    trio_close(&trio);
}

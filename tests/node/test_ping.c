/* Tests of ping.c: round trips, lag, and the stop of a node that has led. */
#include "node/replication/ping.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

static struct peer *peer_at(struct trio *trio, int from, int to)
{
    return peers_find(trio->members[from].core->peers, trio->members[to].core->identity->node_id);
}

static uint64_t round_trip_us(struct trio *trio, int from, int to)
{
    const struct core *core = trio->members[from].core;
    return core->pings->rows[peer_at(trio, from, to) - core->peers->list].round_trip_us;
}

TEST(ping, a_round_trip_is_measured_and_forgotten_with_its_connection)
{
    struct trio trio;
    trio_open(&trio);
    trio_run(&trio, 1100);
    EXPECT_EQ(round_trip_us(&trio, 1, 2) / 1000, 1); /* There and back, by the clocks of turns. */
    const struct core *core = trio.members[1].core;
    const struct ping_row *row = &core->pings->rows[peer_at(&trio, 1, 2) - core->peers->list];
    trio.members[2].is_frozen = true;
    for (int i = 0; i < 2000 && row->number == 0; i++) trio_run(&trio, 1);
    trio_run(&trio, 300);
    trio.members[2].is_frozen = false;
    trio_run(&trio, 5);
    EXPECT_EQ(round_trip_us(&trio, 1, 2) / 10000, 30);
    trio.members[1].to[2].is_held = true;
    cut_near(&trio, 1, 2);
    trio_run(&trio, 100);
    EXPECT_EQ(round_trip_us(&trio, 1, 2), 0);
    trio_close(&trio);
}

TEST(ping, a_member_lags_by_the_age_of_what_it_lacks)
{
    struct trio trio;
    trio_open(&trio);
    const struct core *leader = trio.members[0].core;
    trio.members[2].is_frozen = true;
    trio_run(&trio, 2000);
    EXPECT_EQ(ping_lag_ms(leader, peer_at(&trio, 0, 2)), 0); /* Nothing was written. */
    for (int i = 0; i < 3; i++) EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 20), "+OK\r\n");
    trio_run(&trio, 70000); /* longer than the marks reach */
    EXPECT_EQ(ping_lag_entries(leader, peer_at(&trio, 0, 2)), 3);
    const uint64_t lag_ms = ping_lag_ms(leader, peer_at(&trio, 0, 2));
    EXPECT_TRUE(lag_ms >= 69000 && lag_ms <= 70100);
    EXPECT_EQ(ping_lag_ms(leader, peer_at(&trio, 0, 1)), 0);
    trio.members[2].is_frozen = false;
    trio_run(&trio, 1000);
    EXPECT_EQ(ping_lag_entries(leader, peer_at(&trio, 0, 2)), 0);
    EXPECT_EQ(ping_lag_ms(leader, peer_at(&trio, 0, 2)), 0);
    trio_close(&trio);
}

TEST(ping, a_leader_that_was_lost_does_not_lag_by_the_whole_log)
{
    struct trio trio;
    trio_open(&trio);
    for (int i = 0; i < 20; i++) EXPECT_TEXT(trio_ask(&trio, 0, "SET k v\r\n", 20), "+OK\r\n");
    trio_run(&trio, 200);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    trio_run(&trio, 100);
    for (int i = 0; i < 3; i++) EXPECT_TEXT(trio_ask(&trio, 1, "SET k v\r\n", 20), "+OK\r\n");
    const uint64_t lag = ping_lag_entries(trio.members[1].core, peer_at(&trio, 1, 0));
    EXPECT_TRUE(lag >= 3 && lag <= 4);
    trio_close(&trio);
}

/* As the host does: the process ends as soon as its core has stopped. Returns how long that took. */
static uint64_t run_until_first_ends(struct trio *trio, uint64_t ms_max)
{
    uint64_t ms = 0;
    for (; ms < ms_max && !core_stopped(trio->members[0].core); ms++) trio_run(trio, 1);
    if (!core_stopped(trio->members[0].core)) return ms;
    for (int to = 1; to < NODES; to++) carry(trio, 0, to);
    trio_stop_first(trio);
    return ms;
}

/* Node 2 hears of the new leader late, and forwards a write to the former one meanwhile. */
TEST(ping, a_write_that_is_forwarded_to_a_leader_that_stops_is_not_uncertain)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].is_frozen = true;
    trio.members[1].to[2].is_swallowed = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k 1\r\n", 20), "+OK\r\n"); /* Node 1 is furthest. */
    core_client_closed(trio.members[0].core, trio.members[0].client.session);
    core_stop(trio.members[0].core, trio.now_ms);
    (void)run_until_first_ends(&trio, 100);
    EXPECT_TRUE(shard_ready(trio.members[1].core->shard));
    EXPECT_FALSE(core_stopped(trio.members[0].core));

    trio.members[2].is_frozen = false;
    say(&trio, 2, "INCR k\r\n");
    (void)run_until_first_ends(&trio, 100);
    EXPECT_TRUE(trio.members[0].core->stats.forwarded_in_total > 0);
    EXPECT_FALSE(core_stopped(trio.members[0].core));
    trio.members[1].to[2].is_swallowed = false;
    EXPECT_TRUE(run_until_first_ends(&trio, 1000) < 200);
    trio_run(&trio, 500);
    EXPECT_TEXT(heard(&trio, 2), ":2\r\n");
    trio_close(&trio);
}

TEST(ping, a_member_that_hangs_keeps_a_former_leader_for_a_second)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].is_frozen = true;
    EXPECT_TEXT(trio_ask(&trio, 0, "SET k 1\r\n", 20), "+OK\r\n");
    core_client_closed(trio.members[0].core, trio.members[0].client.session);
    core_stop(trio.members[0].core, trio.now_ms);
    const uint64_t ms = run_until_first_ends(&trio, 5000);
    EXPECT_TRUE(ms >= 1000 && ms < 1100);
    trio_close(&trio);
}

TEST(ping, an_older_program_is_not_asked)
{
    struct trio trio;
    trio_open(&trio);
    trio.members[2].core->peers->self_level = WIRE_LEVEL_USERS;
    trio.members[0]
        .core->pings->rows[peer_at(&trio, 0, 2) - trio.members[0].core->peers->list]
        .round_trip_us = 0;
    peer_at(&trio, 0, 2)->level = WIRE_LEVEL_USERS;
    trio_run(&trio, 3000);
    EXPECT_EQ(round_trip_us(&trio, 0, 2), 0);
    EXPECT_TRUE(round_trip_us(&trio, 0, 1) > 0);
    trio_close(&trio);
}

/* A disk hangs, or loses power, while its node saves a term and vote. */
#include "tests/sim/scenario.h"

#include "raft/replica.h"
#include "storage/store_ballot.h"

#define HANG_MS 900u /* Not yet a stall, which would make the node drop votes anyway. */

static uint32_t slow;

static bool is_saving(struct sim *sim)
{
    return store_is_saving_ballot(core_store(sim->nodes[slow].core));
}

/* Stops the leader. The election needs the node `slow`, whose save then hangs. Returns the former leader. */
static uint32_t hang_election(struct sim *sim, uint32_t which)
{
    const uint32_t leader = sim_leader(sim);
    scenario_set(sim, NOBODY, "k", 1);
    sim_run_for(sim, 500);
    slow = (leader + 1 + which) % 3;
    sim->nodes[slow].disk.latency_min = sim->nodes[slow].disk.latency_max = 10 * SIM_MS;
    sim_crash(sim, leader, true);
    EXPECT_TRUE(sim_run_until_true(sim, 5000, is_saving));
    sim->nodes[slow].disk.stalled_until = sim->now + HANG_MS * SIM_MS;
    return leader;
}

/* One follower is the candidate, and the other the voter. */
TEST(ballot, an_election_waits_for_the_save_but_clients_do_not)
{
    for (uint32_t which = 0; which < 2; which++) {
        struct sim *sim = scenario_begin(3, 3, 1);
        const uint32_t former = hang_election(sim, which);
        EXPECT_TEXT(sim_ask(sim, slow, 50, "PING"), "+PONG\r\n");
        sim_run_for(sim, HANG_MS - 100);
        EXPECT_TRUE(is_saving(sim));
        for (uint32_t i = 1; i < 3; i++)
            EXPECT_EQ(replica_stats(core_replica(sim->nodes[(former + i) % 3].core)).elections_won,
                      0);

        EXPECT_TRUE(sim_wait_leader(sim, 5000));
        EXPECT_TRUE(sim_start(sim, former));
        scenario_end(sim);
    }
}

TEST(ballot, a_reopen_does_not_release_an_unsaved_vote)
{
    for (uint32_t which = 0; which < 2; which++) {
        struct sim *sim = scenario_begin(3, 3, 1);
        const uint32_t former = hang_election(sim, which);
        replica_restart(core_replica(sim->nodes[slow].core));
        sim_wake(sim, slow);
        sim_run_for(sim, HANG_MS - 100);
        EXPECT_TRUE(core_reopening(sim->nodes[slow].core));
        for (uint32_t i = 1; i < 3; i++)
            EXPECT_EQ(replica_stats(core_replica(sim->nodes[(former + i) % 3].core)).elections_won,
                      0);

        EXPECT_TRUE(sim_start(sim, former));
        scenario_end(sim);
    }
}

/* check_durable.h compares the ballot after the crash with what the peers have heard, also in handshakes. */
TEST(ballot, a_crash_during_the_save_breaks_no_promise)
{
    for (uint32_t seed = 1; seed <= 12; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        const uint32_t former = hang_election(sim, seed % 2);
        if (seed % 4 < 2) EXPECT_TRUE(sim_start(sim, former));
        sim_run_for(sim, HANG_MS - 100);
        sim_crash(sim, slow, true);
        EXPECT_TRUE(sim_start(sim, slow));
        if (seed % 4 >= 2) EXPECT_TRUE(sim_start(sim, former));

        EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 1);
        scenario_end(sim);
    }
}

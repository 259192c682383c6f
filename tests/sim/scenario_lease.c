/* Leader leases (raft/lease.h). check_lease.c verifies throughout that a lease ends before the next election. */
#include "raft/lease.h"
#include "raft/replica.h"
#include "tests/sim/scenario.h"

static struct replica *replica_of(struct sim *sim, uint32_t node)
{
    return core_replica(sim->nodes[node].core);
}

static bool has_lease(struct sim *sim)
{
    return sim_leader(sim) != NOBODY && lease_is_held(replica_of(sim, sim_leader(sim)));
}

/* Returns a cluster in which k is 1 and the leader holds a lease. */
static struct sim *begin(uint64_t seed, uint64_t election_timeout_ms)
{
    struct sim *sim = sim_create(
        &(struct sim_options){.seed = seed, .nodes = 3, .clients = 1, .leases = true});
    for (uint32_t i = 0; i < 3; i++) {
        sim->nodes[i].config.reads = CONFIG_READS_LEASE;
        sim->nodes[i].config.election_timeout_ms = election_timeout_ms;
        /* Reads would wait for the entries of state checks and of wall clock offsets. */
        sim->nodes[i].config.check_interval_ms = 0;
        sim->nodes[i].wall_drift_ppm = sim->nodes[i].mono_drift_ppm;
        EXPECT_TRUE(sim_start(sim, i));
    }
    EXPECT_TRUE(sim_run_until_true(sim, 20 * election_timeout_ms, has_lease));
    scenario_set(sim, NOBODY, "k", 1);
    return sim;
}

static void end_without_stale_read(struct sim *sim, uint32_t old)
{
    scenario_healthy(sim);
    EXPECT_TRUE(strcmp(sim_ask(sim, old, 200, "GET k"), "$1\r\n1\r\n") != 0);
    scenario_end(sim);
}

TEST(lease, steady_reads_wait_for_neither_a_quorum_check_nor_a_timer)
{
    static const char *const reads[] = {"GET k", "KV.GET k", "KEYS k",
                                        "EVAL_RO \"return {redis.call('get', 'k')}\" 0"};
    struct sim *sim = begin(1, 1000);
    sim_run_for(sim, 1000);
    sim->net.delay_rare = 0;
    const struct replica *leader = replica_of(sim, sim_leader(sim));
    const uint64_t rounds = replica_stats(leader).read_rounds;
    for (uint32_t i = 0; i < 240; i++) {
        EXPECT_TRUE(strstr(sim_ask(sim, i % 3, 10, reads[i % 4]), "$1\r\n") != NULL);
        sim_run_for(sim, 7);
    }
    EXPECT_EQ(replica_stats(leader).read_rounds, rounds);
    scenario_end(sim);
}

TEST(lease, expires_while_the_leaders_machine_is_suspended)
{
    struct sim *sim = begin(2, 300);
    sim_run_for(sim, 10000);
    const uint32_t old = sim_leader(sim);
    struct sim_node *node = &sim->nodes[old];
    const uint64_t before_ms = sim_node_now_ms(node);
    scenario_isolate(sim, old, true, true);
    sim_freeze(sim, old, 5000);
    scenario_set(sim, old, "k", 2);
    EXPECT_TRUE(sim_node_frozen(node));
    sim_run_until(sim, node->frozen_until - 1);
    node->suspended_ms = sim_node_now_ms(node) - before_ms;
    node->mono_offset_ms -= node->suspended_ms;
    end_without_stale_read(sim, old);
}

TEST(lease, binds_followers_that_restart_with_other_options)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        struct sim *sim = begin(seed, 6000);
        const uint32_t old = sim_leader(sim);
        scenario_isolate(sim, old, true, true);
        for (uint32_t i = 0; i < 3; i++) {
            if (i == old) continue;
            sim_crash(sim, i, true);
            sim->nodes[i].config.reads = CONFIG_READS_QUORUM;
            sim->nodes[i].config.election_timeout_ms = 120;
            EXPECT_TRUE(sim_start(sim, i));
        }
        scenario_set(sim, old, "k", 2);
        end_without_stale_read(sim, old);
    }
}

TEST(lease, ends_with_a_transfer_whose_outcome_the_leader_never_learns)
{
    struct sim *sim = begin(3, 6000);
    sim_run_for(sim, 1000);
    const uint32_t old = sim_leader(sim);
    /* scenario_isolate() might reset the connection that has to carry TimeoutNow. */
    for (uint32_t i = 0; i < 3; i++) sim->net.is_blocked[i][old] = i != old;
    EXPECT_EQ(replica_transfer(replica_of(sim, old), 0, sim_node_now_ms(&sim->nodes[old])), OK);
    /* The election does not wait for promises to expire. */
    sim_run_for(sim, 300);
    EXPECT_TRUE(sim_leader(sim) != old);
    EXPECT_EQ(replica_role(replica_of(sim, old)), REPLICA_LEADER);
    scenario_set(sim, old, "k", 2);
    end_without_stale_read(sim, old);
}

TEST(lease, does_not_delay_a_failover)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        const uint32_t old = sim_leader(sim);
        EXPECT_TEXT(sim_ask(sim, old, 1000, "CONFIG SET reads lease"), "+OK\r\n");
        EXPECT_TRUE(sim_run_until_true(sim, 5000, has_lease));
        sim_run_for(sim, 17 * seed);
        sim_crash(sim, old, false);
        const struct config *config = &sim->nodes[old].config;
        sim_run_for(sim, config->election_timeout_ms - config->heartbeat_ms);
        for (uint32_t i = 1; i < 3; i++)
            EXPECT_FALSE(lease_is_promised(replica_of(sim, (old + i) % 3)));
        scenario_end(sim);
    }
}

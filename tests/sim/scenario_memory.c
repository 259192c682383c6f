/* Nodes with little memory. */
#include "tests/sim/scenario.h"

#include "node/config/config_memory.h"
#include "storage/store_memory.h"

TEST(memory, every_leader_respects_the_smallest_voter_while_it_is_down)
{
    struct sim *sim = scenario_begin(5, 5, 81);
    const uint32_t first = sim_leader(sim);
    const uint32_t small = (first + 1) % 5;
    char line[1100];
    uint32_t count = 0;
    sim->nodes[small].config.memory_size = 2 * MIB;
    sim_run_for(sim, 2500);
    sim_crash(sim, small, true);
    sim_crash(sim, first, true);
    EXPECT_TRUE(sim_wait_leader(sim, 10000));
    const uint32_t leader = sim_leader(sim);
    do {
        EXPECT_LT(count * 1000, config_index_limit(2 * MIB));
        (void)snprintf(line, sizeof line, "SET %01000u v", count++);
    } while (sim_ask(sim, leader, 2000, line)[0] == '+');
    EXPECT_LT(100, count);
    EXPECT_EQ(strncmp(sim_ask(sim, leader, 2000, line), "-OOM", 4), 0);
    sim->nodes[small].config.memory_size = CONFIG_MEMORY_UNKNOWN;
    EXPECT_TRUE(sim_start(sim, small));
    EXPECT_TRUE(sim_start(sim, first));
    sim_run_for(sim, 2500);
    EXPECT_TEXT(sim_ask(sim, leader, 2000, line), "+OK\r\n");
    scenario_end(sim);
}

TEST(memory, entries_do_not_pile_up_behind_a_followers_disk)
{
    static char line[25100] = "SET k ";
    struct sim *sim = scenario_begin(3, 3, 82);
    const uint32_t leader = sim_leader(sim);
    struct sim_node *slow = &sim->nodes[(leader + 1) % 3];
    slow->config.memory_size = 64 * MIB;
    sim->nodes[leader].config.max_value_size = MIB;
    scenario_noise(line + 6, 25000, 1);
    sim_run_for(sim, 200);
    /* An idle follower may be in probe mode (W22 in raft/guard.c), and would get only one entry. */
    EXPECT_TEXT(sim_ask(sim, leader, 2000, "SET k v"), "+OK\r\n");
    sim_run_for(sim, 10);
    slow->disk.stalled_until = sim->now + 10000 * SIM_MS;
    for (uint32_t i = 0; i < 200; i++) EXPECT_TEXT(sim_ask(sim, leader, 2000, line), "+OK\r\n");
    EXPECT_LT(MIB, store_pending_size(core_store(slow->core)));
    EXPECT_LT(store_pending_size(core_store(slow->core)), 3 * MIB);
    const uint64_t index = store_applied_index(core_store(sim->nodes[leader].core));
    sim_run_for(sim, 20000);
    EXPECT_LE(index, store_applied_index(core_store(slow->core)));
    EXPECT_EQ(sim_leader(sim), leader);
    scenario_end(sim);
}

TEST(memory, expiry_keeps_pace_with_insertions)
{
    static char line[20000];
    struct sim *sim = scenario_begin(1, 1, 83);
    struct config *config = &sim->nodes[0].config;
    config->slice_units = 1 << 20;
    config->task_effects_max = config->entry_effects_max = 4096;
    config->sweep_interval_ms = 10;
    sim_run_for(sim, 200);
    const uint64_t begin = sim->now;
    for (uint32_t round = 0; round < 60; round++) {
        int size = snprintf(line, sizeof line, "MSETEX 500");
        for (uint32_t i = 0; i < 500; i++)
            size += snprintf(line + size, 32, " %u v", 500 * round + i);
        (void)snprintf(line + size, 32, " PX 1");
        EXPECT_TEXT(sim_ask(sim, 0, 2000, line), ":1\r\n");
        EXPECT_LT(keydir_count(store_keys(core_store(sim->nodes[0].core))), 10000);
    }
    /* That is at least twice the base rate of expiry. */
    EXPECT_LT(sim->now - begin, 300 * SIM_MS);
    scenario_end(sim);
}

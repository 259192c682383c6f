/* The leader is lost while it builds blocks. */
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "storage/store.h"
#include "tests/sim/check_elements.h"
#include "tests/sim/scenario.h"

static uint64_t subkey_count(struct sim *sim, uint32_t node)
{
    return keydir_count(store_keydir(core_store(sim->nodes[node].core), space_of_elements(0)));
}

static bool has_begun(struct sim *sim)
{
    return sim->nodes[sim_leader(sim)].core->stats.blocks_written > 0;
}

static bool has_finished(struct sim *sim)
{
    return sim_leader(sim) != NOBODY && subkey_count(sim, sim_leader(sim)) < 12000 / 3 + 20;
}

TEST(blocks, the_next_leader_serves_them_and_builds_the_rest)
{
    for (uint32_t seed = 1; seed <= 4; seed++) {
        struct sim *sim = scenario_begin(3, 3, seed);
        struct buf line = {0};
        for (uint32_t first = 0; first < 12000; first += 500) {
            line.size = 0;
            buf_text(&line, "RPUSH l");
            for (uint32_t i = first; i < first + 500; i++) buf_printf(&line, " %u", i);
            EXPECT_EQ(scenario_ask(sim, NOBODY, (const char *)line.data)[0], ':');
        }
        buf_close(&line);
        for (uint32_t i = 0; i < 3; i++) {
            sim->nodes[i].config.block_entry_count = 3;
            sim->nodes[i].config.block_after_ms = 1;
        }
        const uint32_t old = sim_leader(sim);
        EXPECT_TRUE(sim_run_until_true(sim, 5000, has_begun));
        EXPECT_TEXT(sim_ask(sim, (old + 1) % 3, 1000, "BLMOVE l l LEFT RIGHT 0"), "$1\r\n0\r\n");
        sim_run_for(sim, seed);
        EXPECT_FALSE(has_finished(sim));
        sim_crash(sim, old, true);
        EXPECT_TEXT(scenario_ask(sim, old, "LINDEX l 0"), "$1\r\n1\r\n");
        EXPECT_TEXT(scenario_ask(sim, old, "LREM l 1 100"), ":1\r\n");
        EXPECT_TRUE(sim_run_until_true(sim, 10000, has_finished));
        EXPECT_TEXT(scenario_ask(sim, old, "LINDEX l 5000"), "$4\r\n5002\r\n");
        EXPECT_TRUE(sim_start(sim, old));
        check_elements(sim);
        scenario_end(sim);
    }
}

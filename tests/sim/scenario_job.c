/* Commands of many entries whose leader is lost in the middle. */
#include "tests/sim/check_elements.h"
#include "tests/sim/scenario.h"

#define NO_TOMBSTONES UINT64_MAX /* A large removal then writes a delta. */

static struct sim *begin_with_zset(uint64_t seed, uint64_t range_tombstone_count)
{
    struct sim *sim = scenario_begin(3, 3, seed);
    struct buf line = {0};
    for (uint32_t i = 0; i < 3; i++)
        sim->nodes[i].config.range_tombstone_count = range_tombstone_count;
    for (uint32_t first = 0; first < 5000; first += 250) {
        line.size = 0;
        buf_text(&line, "ZADD z");
        for (uint32_t i = first; i < first + 250; i++) buf_printf(&line, " %u %u", i, i);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, (const char *)line.data), ":250\r\n");
    }
    buf_close(&line);
    return sim;
}

TEST(job, the_next_leader_merges_the_rest_of_a_stage)
{
    struct sim *sim = begin_with_zset(1, NO_TOMBSTONES);
    const uint32_t old = sim_leader(sim);
    EXPECT_TEXT(sim_ask(sim, old, 10000, "ZREMRANGEBYRANK z 10 3009"), ":3000\r\n");
    EXPECT_EQ(check_elements_gc_tasks(sim, old, ELEMENT_MERGE), 1);
    sim_crash(sim, old, true);
    EXPECT_TEXT(scenario_ask(sim, old, "ZRANK z 3010"), ":10\r\n");
    EXPECT_TRUE(sim_start(sim, old));
    check_elements(sim);
    scenario_end(sim);
}

TEST(job, the_next_leader_deletes_what_one_left_unfinished)
{
    static const char *const lines[] = {"ZREMRANGEBYRANK z 10 3009", "ZRANGESTORE z z 10 -1"};
    for (uint32_t i = 0; i < 2; i++) {
        struct sim *sim = begin_with_zset(2 + i, NO_TOMBSTONES);
        const uint32_t old = sim_leader(sim);
        /* Its client gives up ever later, until some of the draft is committed. */
        for (uint64_t ms = 1; ms < 200 && check_elements_gc_tasks(sim, old, ELEMENT_GARBAGE) == 0;
             ms++) {
            EXPECT_TEXT(sim_ask(sim, old, ms, lines[i]), "");
        }
        EXPECT_NE(check_elements_gc_tasks(sim, old, ELEMENT_GARBAGE), 0);
        scenario_isolate(sim, old, true, true);
        EXPECT_TEXT(scenario_ask(sim, old, "ZRANK z 3010"), ":3010\r\n");
        sim_net_heal(sim);
        check_elements(sim);
        scenario_end(sim);
    }
}

TEST(job, the_next_leader_continues_a_purge_from_any_stage)
{
    uint32_t entries = 0;
    for (bool is_purged = false; !is_purged; entries++) {
        struct sim *sim = begin_with_zset(4 + entries, 0);
        const uint32_t old = sim_leader(sim);
        EXPECT_TEXT(sim_ask(sim, old, 10000, "ZREMRANGEBYRANK z 10 4899"), ":4890\r\n");
        /* Each of these splits the tombstone, and shares its entry with a slice of the purge. */
        for (uint32_t i = 0; i < entries; i++) {
            char line[32];
            (void)snprintf(line, sizeof line, "ZADD z %u 4500", 4500 + i);
            EXPECT_TEXT(sim_ask(sim, old, 10000, line), i == 0 ? ":1\r\n" : ":0\r\n");
        }
        is_purged = check_elements_gc_tasks(sim, old, ELEMENT_PURGE) == 0;
        sim_crash(sim, old, true);
        EXPECT_TEXT(scenario_ask(sim, old, "ZRANK z 4900"), entries > 0 ? ":11\r\n" : ":10\r\n");
        EXPECT_TRUE(sim_start(sim, old));
        check_elements(sim);
        scenario_end(sim);
    }
    EXPECT_TRUE(entries > 2);
}

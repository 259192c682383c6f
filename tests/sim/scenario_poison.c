/* Requests that have crashed or hung a node (node/replication/forwarding/poison.h). */
#include "tests/sim/scenario.h"
#include "tests/sim/sim_poison.h"

#define CRASHED "-" POISON_TEXT "\r\n"
#define NIL "$-1\r\n"

static const char *get(struct sim *sim, uint32_t node)
{
    return sim_ask(sim, node % sim->node_count, 5000, "GET bad");
}

/* The node announces the request, and then executes it for @ms. */
static void occupy(struct sim *sim, uint32_t node, bool is_suspect, uint64_t ms)
{
    sim_run_for(sim, 2000);
    sim_poison_announce(sim->nodes[node].core, "bad", is_suspect);
    sim_freeze(sim, node, ms);
    sim_run_for(sim, 50);
}

static uint32_t kill_leader(struct sim *sim, bool is_suspect)
{
    const uint32_t victim = sim_leader(sim);
    occupy(sim, victim, is_suspect, 100);
    sim_crash(sim, victim, false);
    return victim;
}

static void restart(struct sim *sim, uint32_t node)
{
    EXPECT_TRUE(sim_start(sim, node));
    sim_run_for(sim, 8000);
}

TEST(poison, suspect_is_allowed_once_its_node_is_back)
{
    struct sim *sim = scenario_begin(3, 3, 4);
    const uint32_t victim = kill_leader(sim, true);
    EXPECT_TEXT(get(sim, victim + 1), CRASHED);

    /* This node forgets the suspect, and depends on leases. */
    sim_crash(sim, (victim + 1) % 3, false);
    restart(sim, (victim + 1) % 3);
    sim_run_for(sim, POISON_MS);
    for (uint32_t i = 0; i < 100; i++) {
        EXPECT_EQ(sim->nodes[(victim + 1) % 3].core->poison->count, 1);
        EXPECT_TEXT(get(sim, victim + 1), CRASHED);
        sim_run_for(sim, 100);
    }

    restart(sim, victim);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(get(sim, i), NIL);
    sim_crash(sim, victim, false);
    sim_run_for(sim, 5000);
    EXPECT_TEXT(get(sim, victim + 2), NIL);
    restart(sim, victim);
    scenario_end(sim);
}

TEST(poison, suspect_is_allowed_while_a_voter_can_be_lost)
{
    struct sim *sim = scenario_begin(5, 5, 5);
    const uint32_t first = kill_leader(sim, true);
    sim_run_for(sim, 5000);
    EXPECT_TEXT(get(sim, first + 1), NIL);

    /* A node that hangs keeps its connections. */
    const uint32_t second = sim_leader(sim);
    occupy(sim, second, true, 8000);
    for (uint32_t i = 0; i < 5; i++) {
        if (i != first && i != second) EXPECT_TEXT(get(sim, i), CRASHED);
    }
    sim_run_for(sim, 16000);
    EXPECT_TEXT(get(sim, second), NIL);
    restart(sim, first);
    scenario_end(sim);
}

TEST(poison, block_lasts_until_the_node_has_been_back_for_a_while)
{
    for (uint32_t is_suspect = 0; is_suspect < 2; is_suspect++) {
        struct sim *sim = scenario_begin(3, 3, 1);
        if (is_suspect) restart(sim, kill_leader(sim, true)); /* The second death confirms it. */
        const uint32_t victim = kill_leader(sim, is_suspect);
        sim_run_for(sim, POISON_MS + 5000);
        EXPECT_TEXT(get(sim, victim + 1), CRASHED);
        EXPECT_TEXT(scenario_ask(sim, victim, "GET BAD"), NIL);

        /* A rolling restart forgets nothing. */
        for (uint32_t i = 0; i < 3; i++) {
            if (i > 0) sim_crash(sim, (victim + i) % 3, false);
            EXPECT_TRUE(sim_start(sim, (victim + i) % 3));
            sim_run_for(sim, 5000);
            EXPECT_TEXT(get(sim, victim + i), CRASHED);
        }
        sim_run_for(sim, POISON_MS);
        for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(get(sim, i), NIL);
        scenario_end(sim);
    }
}

TEST(poison, suspect_is_blocked_only_while_its_node_is_given_up)
{
    struct sim *sim = scenario_begin(3, 3, 2);
    const uint32_t leader = sim_leader(sim);
    for (uint32_t i = 0; i < 2; i++) {
        occupy(sim, (leader + i) % 3, true, 100);
        EXPECT_TEXT(get(sim, leader + 2), NIL);
    }
    occupy(sim, leader, true, 8000);
    EXPECT_TEXT(get(sim, leader + 1), CRASHED);
    sim_run_for(sim, 10000);

    /* The request has ended, so it is not to blame for a later death. */
    sim_crash(sim, leader, false);
    EXPECT_TEXT(scenario_ask(sim, leader, "GET bad"), NIL);
    EXPECT_TRUE(sim_start(sim, leader));
    scenario_end(sim);
}

TEST(poison, full_list_drops_its_oldest_entry)
{
    struct sim *sim = scenario_begin(3, 3, 3);
    const uint32_t leader = sim_leader(sim);
    occupy(sim, leader, false, 1);
    for (uint32_t i = 0; i < POISON_MAX; i++) {
        EXPECT_TEXT(get(sim, leader + 1), CRASHED);
        sim_poison_announce(sim->nodes[(leader + 2) % 3].core, (char[]){(char)('A' + i), 0}, false);
        sim_run_for(sim, 50);
    }
    EXPECT_TEXT(get(sim, leader + 1), NIL);
    scenario_end(sim);
}

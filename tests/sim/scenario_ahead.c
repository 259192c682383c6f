/* A leader that applies and answers what its followers have synced before its own disk has. */
#include "tests/sim/scenario.h"

#include "raft/replica.h"
#include "storage/store.h"

#define PAUSE_MS 900u /* less than would cost the office */

static struct store *store_of(struct sim *sim, uint32_t node)
{
    return core_store(sim->nodes[node].core);
}

static void pause_disk(struct sim *sim, uint32_t node)
{
    sim->nodes[node].disk.stalled_until = sim->now + PAUSE_MS * SIM_MS;
}

/* A cluster at rest, whose leader's disk does nothing from now on. */
static struct sim *begin_paused(uint32_t nodes, uint64_t seed, uint32_t *leader)
{
    struct sim *sim = scenario_begin(nodes, nodes, seed);
    sim_run_for(sim, 1000);
    *leader = sim_leader(sim);
    pause_disk(sim, *leader);
    return sim;
}

static void increment(struct sim *sim, uint32_t node, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) EXPECT_EQ(sim_ask(sim, node, 50, "INCR n")[0], ':');
}

TEST(ahead, a_pause_of_the_leaders_disk_delays_nobody)
{
    uint32_t leader = 0;
    struct sim *sim = begin_paused(3, 61, &leader);
    const struct store *store = store_of(sim, leader);
    const uint64_t persisted = store_persisted_index(store);
    const uint64_t syncs = store_stats(store).syncs;
    char set[100] = "SET k ";
    scenario_noise(set + 6, 90, 1); /* too long to lie in the index */
    increment(sim, leader, 10);
    EXPECT_TEXT(sim_ask(sim, leader, 50, set), "+OK\r\n");
    for (uint32_t i = 0; i < 3; i++) {
        EXPECT_TRUE(strstr(sim_ask(sim, i, 50, "GET k"), set + 6) != NULL);
    }
    EXPECT_TRUE(strstr(sim_ask(sim, leader, 50, "KV.HISTORY k"), set + 6) != NULL);
    EXPECT_EQ(store_persisted_index(store), persisted);

    /* The first entry was under way, and all others share one sync. */
    while (store_persisted_index(store) < store_last_index(store)) sim_run_for(sim, 1);
    EXPECT_EQ(store_stats(store).syncs, syncs + 2);
    scenario_end(sim);
}

TEST(ahead, what_was_answered_outlives_the_power_of_the_leader_and_of_all)
{
    for (uint32_t round = 0; round < 4; round++) {
        uint32_t leader = 0;
        struct sim *sim = begin_paused(round < 2 ? 3 : 5, 62 + round, &leader);
        increment(sim, leader, 5);
        const uint64_t applied = store_applied_index(store_of(sim, leader));
        for (uint32_t i = 0; i < sim->node_count; i++) {
            if (i == leader || round % 2 == 1) sim_crash(sim, i, true);
        }
        EXPECT_EQ(sim->counts.ahead_cuts, 1);
        sim->nodes[leader].disk.stalled_until = 0;
        EXPECT_TRUE(sim_start(sim, leader));
        EXPECT_LT(store_last_index(store_of(sim, leader)), applied);
        /* It has a head start, and yet is not elected. */
        sim_run_for(sim, 250);
        for (uint32_t i = 0; i < sim->node_count; i++) {
            if (sim->nodes[i].core == NULL) EXPECT_TRUE(sim_start(sim, i));
        }
        EXPECT_EQ(scenario_get(sim, NOBODY, "n"), 5);
        scenario_end(sim);
    }
}

TEST(ahead, one_follower_and_the_leaders_memory_are_no_majority)
{
    uint32_t leader = 0;
    struct sim *sim = begin_paused(3, 66, &leader);
    increment(sim, leader, 2);
    const uint64_t applied = store_applied_index(store_of(sim, leader));
    pause_disk(sim, (leader + 1) % 3);
    EXPECT_TEXT(sim_ask(sim, leader, 200, "INCR n"), "");
    EXPECT_LT(applied, store_persisted_index(store_of(sim, (leader + 2) % 3)));
    EXPECT_EQ(store_applied_index(store_of(sim, leader)), applied);
    scenario_end(sim);
}

TEST(ahead, waitaof_waits_for_the_leaders_disk)
{
    uint32_t leader = 0;
    struct sim *sim = begin_paused(3, 67, &leader);
    increment(sim, leader, 2);
    EXPECT_TEXT(sim_ask(sim, leader, 100, "WAIT 2 0"), ":2\r\n");
    EXPECT_TEXT(sim_ask(sim, leader, 400, "WAITAOF 1 2 50"), "*2\r\n:0\r\n:2\r\n");
    EXPECT_TEXT(sim_ask(sim, leader, 2000, "WAITAOF 1 2 0"), "*2\r\n:1\r\n:2\r\n");
    EXPECT_LE(store_applied_index(store_of(sim, leader)),
              store_persisted_index(store_of(sim, leader)));
    scenario_end(sim);
}

TEST(ahead, a_leader_that_is_ahead_hands_over_and_follows)
{
    uint32_t leader = 0;
    char line[40];
    struct sim *sim = begin_paused(3, 68, &leader);
    increment(sim, leader, 5);
    (void)snprintf(line, sizeof line, "KV.TRANSFER n%u", (leader + 1) % 3 + 1);
    (void)sim_ask(sim, leader, 300, line);
    sim_run_for(sim, 100);
    EXPECT_EQ(sim_leader(sim), (leader + 1) % 3);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "INCR n"), ":6\r\n");
    scenario_end(sim);
}

/* A chunk of a write set, and a value that is unpacked in slices, are both read in the background. */
TEST(ahead, background_reads_do_not_need_the_leaders_disk)
{
    uint32_t leader = 0;
    struct sim *sim = begin_paused(3, 69, &leader);
    sim->nodes[leader].config.entry_effects_max = 1;
    sim->nodes[leader].config.max_value_size = 4u * MIB;
    const char *script = "EVAL \"for i = 1, 9 do redis.call('incr', 'n') end return 0\" 0";
    EXPECT_TEXT(sim_ask(sim, leader, 100, script), ":0\r\n"); /* Commit, then roll forward. */
    EXPECT_TEXT(sim_ask(sim, leader, 50, "GET n"), "$1\r\n9\r\n");

    struct buf set = {0};
    buf_text(&set, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2000000\r\n");
    memset(buf_extend(&set, 2000000), 'x', 2000000);
    buf_u8(&set, 0);
    sim->net.window = 4u * MIB;
    EXPECT_TEXT(sim_ask(sim, leader, 100, (const char *)set.data), "+OK\r\n");
    EXPECT_TEXT(sim_ask(sim, leader, 100, "GETRANGE k 0 1"), "$2\r\nxx\r\n");
    EXPECT_EQ(store_damage(store_of(sim, leader))->count, 0);
    buf_close(&set);
    scenario_end(sim);
}

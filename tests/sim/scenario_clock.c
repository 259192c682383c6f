/* Wall clocks that jump and disagree, and what that does to keys with an expiry. */
#include "node/engine/notices.h"
#include "node/runtime/context.h"
#include "tests/sim/scenario_shard.h"

#define HOUR_MS 3600000

static void transfer(struct sim *sim)
{
    const uint32_t old = sim_leader(sim);
    sim_crash(sim, old, false);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    EXPECT_TRUE(sim_start(sim, old));
}

static void set_expiring(struct sim *sim, uint64_t ms)
{
    char line[64];
    (void)snprintf(line, sizeof line, "SET k 1 PX %llu", (unsigned long long)ms);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, line), "+OK\r\n");
}

TEST(clock, a_jump_of_the_leaders_clock_expires_nothing_early_or_late)
{
    static const int64_t jumps[] = {HOUR_MS, -HOUR_MS};
    for (uint32_t i = 0; i < 4; i++) {
        struct sim *sim = scenario_begin(3, 3, 51 + i);
        set_expiring(sim, 2000);
        sim->nodes[sim_leader(sim)].wall_offset_ms = jumps[i % 2];
        /* Only a quorum moves the replicated wall clock. */
        if (i >= 2) sim->nodes[(sim_leader(sim) + 1) % 3].wall_offset_ms = jumps[i % 2];
        sim_run_for(sim, 1500);
        EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 1);
        sim_run_for(sim, 1000);
        EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
        scenario_end(sim);
    }
}

TEST(clock, a_new_leader_whose_clock_is_behind_still_expires_in_time)
{
    struct sim *sim = scenario_begin(3, 3, 53);
    const uint32_t first = sim_leader(sim);
    for (uint32_t i = 0; i < 3; i++) {
        if (i != first) sim->nodes[i].wall_offset_ms = -HOUR_MS;
    }
    set_expiring(sim, 4000);
    transfer(sim);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 1);
    sim_run_for(sim, 6000);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
    /* Also what is written from now on. */
    set_expiring(sim, 500);
    sim_run_for(sim, 1000);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
    scenario_end(sim);
}

TEST(clock, what_expired_does_not_come_back_under_a_leader_whose_clock_is_behind)
{
    struct sim *sim = scenario_begin(3, 3, 54);
    const uint32_t first = sim_leader(sim);
    for (uint32_t i = 0; i < 3; i++) {
        if (i != first) sim->nodes[i].wall_offset_ms = -HOUR_MS;
    }
    set_expiring(sim, 300);
    sim_run_for(sim, 305);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
    transfer(sim);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
    scenario_end(sim);
}

TEST(clock, keys_without_expiry_do_not_care)
{
    struct sim *sim = scenario_begin(3, 3, 55);
    for (uint64_t i = 1; i <= 10; i++) {
        for (uint32_t k = 0; k < 3; k++) {
            sim->nodes[k].wall_offset_ms = (int64_t)sim_below(sim, 20ull * HOUR_MS * 24 * 365) -
                                           10ll * HOUR_MS * 24 * 365;
        }
        scenario_set(sim, NOBODY, "k", i);
        transfer(sim);
        EXPECT_EQ(scenario_get(sim, NOBODY, "k"), i);
    }
    scenario_end(sim);
}

TEST(clock, f31_a_new_leader_whose_clock_is_ahead_expires_nothing_early)
{
    struct sim *sim = scenario_begin(3, 3, 56);
    const uint32_t first = sim_leader(sim);
    for (uint64_t i = 1; i <= 20; i++) {
        scenario_set(sim, NOBODY, "other", i); /* By their stamps the others know the time. */
        sim_run_for(sim, 20);
    }
    for (uint32_t i = 0; i < 3; i++) {
        if (i != first) sim->nodes[i].wall_offset_ms = HOUR_MS;
    }
    set_expiring(sim, 9000);
    transfer(sim);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), 1);
    sim_run_for(sim, 11000);
    EXPECT_EQ(scenario_get(sim, NOBODY, "k"), UINT64_MAX);
    scenario_end(sim);
}

/* The time by the cluster that @node tells, in seconds. */
static int64_t time_of(struct sim *sim, uint32_t node)
{
    const char *answer = sim_ask(sim, node, 1000, "TIME");
    const char *text = strchr(answer, '$');
    text = text != NULL ? strchr(text, '\n') : NULL;
    return text != NULL ? strtoll(text, NULL, 10) : 0;
}

TEST(clock, every_node_tells_the_time_by_which_keys_expire)
{
    struct sim *sim = scenario_begin(3, 3, 57);
    const uint32_t first = sim_leader(sim);
    for (uint32_t i = 0; i < 3; i++) {
        sim->nodes[i].wall_offset_ms = ((int64_t)((i + 3 - first) % 3) - 1) * HOUR_MS;
    }
    sim_run_for(sim, 1200);
    for (uint32_t i = 0; i < 3; i++) {
        const int64_t away = time_of(sim, i) - (int64_t)sim_right_ms(sim) / 1000;
        EXPECT_TRUE(away >= -1 && away <= 1);
    }
    scenario_end(sim);
}

/* A node that was away while nobody wrote leads for a moment: what it grants is right by the next leader's clock. */
TEST(clock, f31_a_leader_that_was_away_while_nobody_wrote_knows_the_time)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        char line[64];
        struct sim *sim = scenario_begin(3, 3, 60 + seed);
        const uint32_t first = sim_leader(sim);
        const uint32_t second = (first + 1) % 3;
        scenario_set(sim, NOBODY, "a", 1);
        sim_crash(sim, second, false);
        scenario_set(sim, second, "a", 2);
        sim_run_for(sim, 12000);
        EXPECT_TRUE(sim_start(sim, second));
        sim_run_for(sim, 1000);
        for (uint32_t i = 0; i < 2; i++) {
            const uint32_t to = i == 0 ? second : first;
            (void)snprintf(line, sizeof line, "KV.TRANSFER n%u", to + 1);
            for (uint32_t k = 0; k < 20 && sim_leader(sim) != to; k++) {
                (void)scenario_ask(sim, NOBODY, line);
                sim_run_for(sim, 200);
            }
            EXPECT_EQ(sim_leader(sim), to);
            if (i == 0) EXPECT_EQ(scenario_ask(sim, NOBODY, "KV.LOCK job 8000 me")[0], ':');
        }
        EXPECT_EQ(scenario_ask(sim, NOBODY, "KV.LOCK job 8000 you")[0], '$');
        sim_run_for(sim, 8000);
        EXPECT_EQ(scenario_ask(sim, NOBODY, "KV.LOCK job 8000 you")[0], ':');
        scenario_end(sim);
    }
}

/* Restarts the first @count nodes of a cluster without TTLs. Node 0 will lead, and its clock is ahead. */
static struct sim_session *restart_with_fast_leader(uint32_t count)
{
    struct sim *sim = scenario_begin(3, 3, 58);
    sim->net.delay_rare = 0;
    scenario_set(sim, NOBODY, "old", 1);
    sim_run_for(sim, 200);
    for (uint32_t i = 0; i < 3; i++) sim_crash(sim, i, true);
    sim->nodes[0].wall_offset_ms = HOUR_MS;
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) sim->nodes[i].config.election_timeout_ms = 1000;
        EXPECT_TRUE(sim_start(sim, i));
    }
    EXPECT_EQ(sim_leader(sim), NOBODY);
    return scenario_connect(sim, 0);
}

TEST(clock, f31_a_first_leader_whose_clock_is_ahead_expires_nothing_early)
{
    static const struct {
        const char *before, *after, *check;
        uint32_t reply_count;
    } cases[] = {
        {"SET k 1 PXAT", "", "EXISTS k", 1},
        {"SETEX other 9 1\r\nPEXPIREAT old", "", "EXISTS old", 2},
        {"HSETEX k PXAT", "FIELDS 1 f 1", "EXISTS k", 1},
        {"MULTI\r\nINCR k\r\nPEXPIREAT k", "\r\nEXEC", "INCRBY k 0", 4},
        {"EVAL \"redis.call('incr', 'k') redis.call('pexpireat', 'k', ARGV[1])\" 0", "",
         "INCRBY k 0", 1},
        {"EVAL \"redis.call('restore', 'k', ARGV[1], redis.call('dump', 'old'), 'absttl')\" 0", "",
         "EXISTS k", 1}};
    for (uint32_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct sim_session *client = restart_with_fast_leader(3);
        struct sim *sim = client->sim;
        sim_session_send(client, "%s %llu %s", cases[i].before,
                         (unsigned long long)sim_right_ms(sim) + HOUR_MS / 2, cases[i].after);
        for (uint32_t k = 0; k < cases[i].reply_count; k++)
            EXPECT_NE(sim_session_receive(client, SCENARIO_REPLY_MS)[0], '-');
        EXPECT_EQ(sim_leader(sim), 0);
        EXPECT_TEXT(scenario_call(client, cases[i].check), ":1\r\n");
        scenario_end(sim);
    }
}

/* Each attempt finds a key missing before it has to wait. */
TEST(clock, a_waiting_transaction_does_not_spin_on_its_events)
{
    struct sim_session *client = restart_with_fast_leader(2);
    struct sim *sim = client->sim;
    sim->nodes[0].config.notify_events = CONFIG_EVENT_KEYSPACE | notices_class(EVENT_KEYMISS);
    EXPECT_TEXT(scenario_call(client, "SETEX other 9 1"), "+OK\r\n");
    const uint64_t turn_count = sim->nodes[0].core->stats.turns_total;
    sim_session_send(client, "MULTI\r\nGET missing\r\nSET k 1 PXAT %llu\r\nEXEC",
                     (unsigned long long)sim_right_ms(sim) + HOUR_MS / 2);
    sim_run_for(sim, 300);
    EXPECT_LT(sim->nodes[0].core->stats.turns_total - turn_count, 1000);
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(sim_session_receive(client, 0)[0], '+');
    EXPECT_TEXT(sim_session_receive(client, 0), "");
    EXPECT_TEXT(sim_session_receive(client, 1600), "*2\r\n$-1\r\n+OK\r\n");
    scenario_end(sim);
}

TEST(clock, an_absolute_expiry_waits_only_briefly_for_a_third_clock)
{
    for (uint32_t returns = 0; returns < 2; returns++) {
        struct sim_session *client = restart_with_fast_leader(2);
        struct sim *sim = client->sim;
        EXPECT_TEXT(scenario_call(client, "SETEX other 9 1"), "+OK\r\n");
        sim_session_send(client, "SET k 1 PXAT %llu",
                         (unsigned long long)sim_right_ms(sim) + HOUR_MS / 2);
        EXPECT_TEXT(sim_session_receive(client, 100), "");
        if (returns) EXPECT_TRUE(sim_start(sim, 2));
        EXPECT_TEXT(sim_session_receive(client, 1600), "+OK\r\n");
        if (returns) EXPECT_TEXT(scenario_call(client, "EXISTS k"), ":1\r\n");
        scenario_end(sim);
    }
}

/* scenario_one_server.c - CONFIG and CLIENT across nodes, under faults. */
#include "tests/sim/scenario_shard.h"

#define OK_TEXT "+OK\r\n"
#define INVALIDATION "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"

static struct sim *begin(uint32_t shards, uint64_t seed)
{
    struct sim *sim = scenario_shard_begin(3, shards, seed);
    if (shards > 1) scenario_shard_run(sim, "MOVE 0 1");
    sim_run_for(sim, 1000);
    return sim;
}

static const char *ask(struct sim *sim, uint32_t node, const char *line)
{
    return sim_ask(sim, node, 10000, line);
}

static void restart_all(struct sim *sim)
{
    for (uint32_t i = 0; i < 3; i++) sim_crash(sim, i, true);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TRUE(sim_start(sim, i));
    EXPECT_TRUE(sim_wait_leader(sim, 10000));
}

static void expect_timeout(struct sim *sim, const char *seconds)
{
    for (uint32_t i = 0; i < 3; i++)
        EXPECT_TRUE(strstr(ask(sim, i, "CONFIG GET timeout"), seconds) != NULL);
}

TEST(one_server, an_acknowledged_option_survives_a_power_loss)
{
    for (uint32_t node = 0; node < 3; node++) {
        struct sim *sim = begin(1 + node % 2, 1);
        EXPECT_TEXT(ask(sim, node, "CONFIG SET timeout 777"), OK_TEXT);
        restart_all(sim);
        expect_timeout(sim, "777");
        scenario_end(sim);
    }
}

TEST(one_server, an_isolated_node_replicates_its_option_later_unless_a_newer_one_exists)
{
    for (uint32_t is_replaced = 0; is_replaced < 2; is_replaced++) {
        struct sim *sim = begin(1, 2);
        const uint32_t node = sim_leader(sim);
        scenario_isolate(sim, node, true, true);
        EXPECT_TEXT(ask(sim, node, "CONFIG SET timeout 777"), OK_TEXT);
        sim_run_for(sim, 10000);
        if (is_replaced) EXPECT_TEXT(ask(sim, (node + 1) % 3, "CONFIG SET timeout 555"), OK_TEXT);
        sim_net_heal(sim);
        sim_run_for(sim, 5000);
        expect_timeout(sim, is_replaced ? "555" : "777");
        restart_all(sim);
        expect_timeout(sim, is_replaced ? "555" : "777");
        scenario_end(sim);
    }
}

TEST(one_server, a_lagging_node_overrides_a_value_from_a_fast_clock)
{
    struct sim *sim = begin(1, 9);
    const uint32_t leader = sim_leader(sim);
    const uint32_t node = (leader + 1) % 3;
    const uint32_t fast = (leader + 2) % 3;
    sim_crash(sim, node, true);
    sim->nodes[fast].wall_offset_ms += 60000;
    EXPECT_TEXT(ask(sim, fast, "CONFIG SET timeout 777"), OK_TEXT);
    sim_net_block(sim, leader, node);
    EXPECT_TRUE(sim_start(sim, node));
    sim_run_for(sim, 3000);
    EXPECT_TEXT(ask(sim, node, "CONFIG SET timeout 555"), OK_TEXT);
    sim_net_heal(sim);
    sim_run_for(sim, 5000);
    expect_timeout(sim, "555");
    scenario_end(sim);
}

TEST(one_server, an_option_in_a_transaction_is_replicated)
{
    struct sim *sim = begin(1, 3);
    struct sim_session *client = scenario_connect(sim, (sim_leader(sim) + 1) % 3);
    EXPECT_TEXT(scenario_call(client, "MULTI"), OK_TEXT);
    EXPECT_TEXT(scenario_call(client, "CONFIG SET timeout 777"), "+QUEUED\r\n");
    EXPECT_TEXT(scenario_call(client, "EXEC"), "*1\r\n" OK_TEXT);
    sim_run_for(sim, 300);
    restart_all(sim);
    expect_timeout(sim, "777");
    scenario_end(sim);
}

TEST(one_server, info_reports_what_was_just_changed_through_another_node)
{
    struct sim *sim = begin(1, 8);
    const uint32_t leader = sim_leader(sim);
    EXPECT_TEXT(ask(sim, leader, "SET k 1"), OK_TEXT);
    EXPECT_TRUE(strstr(ask(sim, (leader + 1) % 3, "INFO keyspace"), "db0:keys=1,") != NULL);
    EXPECT_TEXT(ask(sim, leader, "CONFIG SET maxmemory 7g"), OK_TEXT);
    EXPECT_TRUE(strstr(ask(sim, (leader + 1) % 3, "INFO memory"), "maxmemory:7000000000") != NULL);
    scenario_end(sim);
}

TEST(one_server, a_pause_follows_client_scope_and_ends_through_any_node)
{
    struct sim *sim = begin(1, 4);
    struct sim_session *client = scenario_connect(sim, 1);
    EXPECT_TEXT(ask(sim, 0, "CLIENT PAUSE 100000 WRITE"), OK_TEXT);
    EXPECT_EQ(ask(sim, 0, "CLIENT KILL TYPE normal")[0], ':');
    EXPECT_TEXT(scenario_call(client, "SET k 1"), OK_TEXT);

    EXPECT_TEXT(ask(sim, 2, "CONFIG SET client-scope cluster"), OK_TEXT);
    EXPECT_TEXT(ask(sim, 0, "CLIENT PAUSE 100000 WRITE"), OK_TEXT);
    EXPECT_TEXT(scenario_call(client, "PING\r\nSET k 2"), "+PONG\r\n");
    EXPECT_TEXT(sim_session_receive(client, 1000), "");
    EXPECT_TEXT(ask(sim, 2, "CLIENT UNPAUSE"), OK_TEXT);
    EXPECT_TEXT(sim_session_receive(client, 1000), OK_TEXT);
    EXPECT_EQ(ask(sim, 0, "CLIENT KILL TYPE normal")[0], ':');
    sim_run_for(sim, 100);
    EXPECT_TRUE(client->conn == NULL);
    scenario_end(sim);
}

TEST(one_server, a_silent_node_delays_one_command_and_makes_a_kill_uncertain)
{
    struct sim *sim = begin(1, 5);
    const uint32_t leader = sim_leader(sim);
    sim_freeze(sim, (leader + 1) % 3, 5000);
    EXPECT_TRUE(strstr(ask(sim, leader, "CLIENT KILL USER default"), "-UNCERTAIN") != NULL);
    EXPECT_EQ(sim_ask(sim, leader, 200, "CLIENT LIST")[0], '$');
    sim_run_for(sim, 5000);
    EXPECT_EQ(ask(sim, leader, "CLIENT KILL USER default")[0], ':');
    scenario_end(sim);
}

TEST(one_server, a_node_that_sends_but_does_not_reply_delays_one_command)
{
    struct sim *sim = begin(1, 10);
    const uint32_t node = (sim_leader(sim) + 1) % 3;
    sim_net_block(sim, node, (node + 1) % 3);
    EXPECT_EQ(ask(sim, node, "CLIENT LIST")[0], '$');
    sim_run_for(sim, 1100);
    EXPECT_EQ(sim_ask(sim, node, 200, "CLIENT LIST")[0], '$');
    sim_net_heal(sim);
    sim_run_for(sim, 5000);
    EXPECT_EQ(ask(sim, node, "CLIENT KILL USER default")[0], ':');
    scenario_end(sim);
}

TEST(one_server, a_frozen_node_is_not_reported_as_a_replica)
{
    struct sim *sim = begin(1, 11);
    const uint32_t leader = sim_leader(sim);
    sim_freeze(sim, (leader + 2) % 3, 5000);
    for (uint32_t is_back = 0; is_back < 2; is_back++) {
        const char *field = is_back ? "connected_slaves:2" : "connected_slaves:1";
        sim_run_for(sim, 4000);
        for (uint32_t i = 0; i < 2; i++)
            EXPECT_TRUE(strstr(ask(sim, (leader + i) % 3, "INFO replication"), field) != NULL);
    }
    scenario_end(sim);
}

struct cache {
    struct sim *sim;
    uint32_t reader_node, listener_node;
    struct sim_session *reader, *listener;
};

static struct cache begin_cache(uint32_t shards, uint64_t seed)
{
    struct cache cache = {.sim = begin(shards, seed)};
    cache.reader_node = (sim_leader(cache.sim) + 1) % 3;
    cache.listener_node = (cache.reader_node + 1) % 3;
    cache.reader = scenario_connect(cache.sim, cache.reader_node);
    cache.listener = scenario_connect(cache.sim, cache.listener_node);
    const unsigned long long id = strtoull(scenario_call(cache.listener, "CLIENT ID") + 1, NULL,
                                           10);
    EXPECT_EQ(scenario_call(cache.listener, "SUBSCRIBE __redis__:invalidate")[0], '*');
    sim_session_send(cache.reader, "CLIENT TRACKING ON REDIRECT %llu", id);
    EXPECT_TEXT(sim_session_receive(cache.reader, SCENARIO_REPLY_MS), OK_TEXT);
    EXPECT_TEXT(scenario_call(cache.reader, "GET k"), "$-1\r\n");
    return cache;
}

TEST(one_server, a_redirect_lasts_until_its_listener_leaves)
{
    for (uint32_t shards = 1; shards <= 2; shards++) {
        const struct cache cache = begin_cache(shards, 6);
        EXPECT_TEXT(sim_session_receive(cache.listener, 15000), "");
        scenario_set(cache.sim, NOBODY, "k", 1);
        EXPECT_TEXT(sim_session_receive(cache.listener, 1000), INVALIDATION "*1\r\n$1\r\nk\r\n");

        sim_session_disconnect(cache.listener);
        EXPECT_EQ(scenario_call(cache.reader, "GET k")[0], '$');
        scenario_set(cache.sim, NOBODY, "k", 2);
        sim_run_for(cache.sim, 1000);
        EXPECT_TRUE(strstr(scenario_call(cache.reader, "CLIENT TRACKINGINFO"), "broken") != NULL);
        scenario_end(cache.sim);
    }
}

TEST(one_server, a_cache_is_dropped_after_its_last_read_if_invalidations_may_be_lost)
{
    for (uint32_t fault = 0; fault < 3; fault++) {
        const struct cache cache = begin_cache(1, 7);
        if (fault == 0) sim_net_block(cache.sim, cache.reader_node, cache.listener_node);
        if (fault == 1) sim_net_block(cache.sim, cache.listener_node, cache.reader_node);
        if (fault == 2) sim_crash(cache.sim, cache.reader_node, true);
        for (uint32_t i = 0; i < 50 && fault < 2 && cache.reader->conn != NULL; i++)
            (void)sim_session_receive(cache.listener, 100); /* The client could still read. */
        EXPECT_TRUE(fault == 2 || cache.reader->conn == NULL);
        EXPECT_TEXT(sim_session_receive(cache.listener, 7000), INVALIDATION "$-1\r\n");
        sim_net_heal(cache.sim);
        if (fault == 2) EXPECT_TRUE(sim_start(cache.sim, cache.reader_node));
        scenario_end(cache.sim);
    }
}

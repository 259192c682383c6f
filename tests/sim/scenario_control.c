/* Scenarios of the control plane: operations and replicas under crashes. */
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "tests/sim/scenario_shard.h"

/* Returns the newest map of any running node. */
static const struct shard_map *newest_map(struct sim *sim)
{
    static const struct shard_map none;
    const struct shard_map *newest = &none;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const struct core *core = sim->nodes[i].core;
        const struct shard_map *map = core != NULL ? core->sharding->map : NULL;
        if (map != NULL && map->version > newest->version) newest = map;
    }
    return newest;
}

static void add_shard(struct sim *sim, uint32_t first, uint32_t second, uint32_t third)
{
    char line[96];
    (void)snprintf(line, sizeof line, "ADD REPLICAS %.9s,%.9s,%.9s", sim->nodes[first].config.name,
                   sim->nodes[second].config.name, sim->nodes[third].config.name);
    scenario_shard_run(sim, line);
}

/* Cuts the power of a node shortly after each of the operation's first versions of the map. */
static void run_with_power_cuts(struct sim *sim, const char *arguments)
{
    const uint64_t id = scenario_shard_submit(sim, arguments);
    uint64_t version = 0;
    for (uint32_t ms = 0, cuts = 0; ms < SCENARIO_OPERATION_MS && cuts < 12; ms++) {
        sim_run_for(sim, 1);
        const struct shard_map *map = newest_map(sim);
        if (map->operation.id >= id && !map->operation.is_running) break;
        if (map->version <= version) continue;
        version = map->version;
        sim_run_for(sim, sim_below(sim, 30));
        uint32_t node = sim_leader(sim);
        if (node == NOBODY || sim_chance(sim, 500))
            node = (uint32_t)sim_below(sim, sim->node_count);
        sim_crash(sim, node, true);
        sim_run_for(sim, sim_below(sim, 300));
        EXPECT_TRUE(sim_start(sim, node));
        cuts++;
    }
    scenario_shard_wait(sim, id);
    EXPECT_EQ(scenario_get(sim, NOBODY, "a"), 1);
    EXPECT_EQ(scenario_get(sim, NOBODY, "b"), 2);
}

TEST(control, operations_survive_a_power_cut_at_every_step)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        struct sim *sim = scenario_shard_begin(5, 1, seed);
        scenario_set(sim, NOBODY, "a", 1);
        scenario_set(sim, NOBODY, "b", 2);
        run_with_power_cuts(sim, "ADD");
        add_shard(sim, 0, 1, 2);
        run_with_power_cuts(sim, "SPLIT 0");
        run_with_power_cuts(sim, "REBALANCE");
        sim_run_for(sim, 2000);
        scenario_shard_run(sim, "REBALANCE"); /* The first one ignored nodes that were down. */
        for (uint32_t i = 0; i < 5; i++)
            EXPECT_TRUE(shard_map_load(newest_map(sim), newest_map(sim)->nodes[i].id) > 0);
        run_with_power_cuts(sim, "REMOVE 1");
        run_with_power_cuts(sim, "MERGE 0 0");
        EXPECT_FALSE(newest_map(sim)->is_split[0]);
        scenario_end(sim);
    }
}

TEST(control, a_node_that_missed_the_reuse_of_an_id_deletes_its_old_replica)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    add_shard(sim, 0, 1, 2);
    const uint64_t generation = newest_map(sim)->shards[1].generation;
    sim_crash(sim, 2, false);
    scenario_shard_run(sim, "REMOVE 1");
    add_shard(sim, 0, 1, 3);
    EXPECT_TRUE(newest_map(sim)->shards[1].generation > generation);
    scenario_shard_run(sim, "MOVE 0 1");
    scenario_set(sim, 2, "k", 1);
    EXPECT_TRUE(sim_start(sim, 2));
    sim_run_for(sim, 3000);
    EXPECT_FALSE(sim_core(sim, 1, 2)->host.has_directory);
    EXPECT_TEXT(sim_ask(sim, 2, 1000, "GET k"), "$1\r\n1\r\n");
    scenario_end(sim);
}

static bool has_leader(struct sim *sim)
{
    return sim_shard_leader(sim, 1) != NULL;
}

TEST(control, a_new_shard_starts_over_elsewhere_if_its_founder_stays_down)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    const uint64_t id = scenario_shard_submit(sim, "ADD");
    EXPECT_TRUE(sim_run_until_true(sim, 5000, has_leader));
    const uint32_t founder = sim_shard_leader(sim, 1)->number;
    sim_crash(sim, founder, false);
    scenario_shard_wait(sim, id);
    EXPECT_EQ(newest_map(sim)->shards[1].replica_count, 3);
    EXPECT_TRUE(sim_start(sim, founder));
    sim_run_for(sim, 3000);
    EXPECT_FALSE(sim_core(sim, 1, founder)->host.has_directory);
    scenario_end(sim);
}

TEST(control, a_new_leader_is_known_at_once_and_a_rebalance_spreads_leaders)
{
    struct sim *sim = scenario_shard_begin(3, 3, 1);
    const uint32_t old = sim_shard_leader(sim, 1)->number;
    EXPECT_TRUE(sim_shard_leader(sim, 2)->number != old);
    sim_crash(sim, old, false);
    EXPECT_TRUE(sim_run_until_true(sim, 5000, has_leader));
    sim_run_for(sim, 50);
    for (uint32_t i = 0; i < sim->core_count; i++)
        if (sim->nodes[i].core != NULL)
            EXPECT_EQ(shard_status_leader(sim->nodes[i].core, 1),
                      bus_self(sim_shard_leader(sim, 1)->core).node);
    EXPECT_TRUE(sim_start(sim, old));
    sim_run_for(sim, 3000);
    scenario_shard_run(sim, "REBALANCE");
    uint32_t leaders = 0;
    for (uint32_t id = 0; id < 3; id++) leaders |= 1u << sim_shard_leader(sim, id)->number;
    EXPECT_EQ(leaders, 7);
    scenario_end(sim);
}

TEST(control, a_replica_that_moves_away_completes_a_slow_write)
{
    char line[96];
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    add_shard(sim, 2, 3, 4);
    scenario_shard_run(sim, "MOVE 0 1");
    struct sim_node *leader = sim_shard_leader(sim, 1);
    const uint32_t node = leader->number == 4 ? 3 : 4;
    struct sim_session *client = scenario_connect(sim, node);
    leader->config.slice_units = 64;
    sim->slice_time = 4000;
    sim_session_send(client,
                     "EVAL \"redis.call('incr', 'k') for _ = 1, 8000000 do end return 7\" 1 k");
    sim_run_for(sim, 20);
    (void)snprintf(line, sizeof line, "KV.MEMBER REMOVE %s", sim->nodes[node].config.name);
    EXPECT_EQ(sim_ask(sim, 0, 1000, line)[0], '*');
    EXPECT_TEXT(sim_session_receive(client, 3500), "");
    EXPECT_TEXT(sim_session_receive(client, 5000), ":7\r\n");
    scenario_healthy(sim);
    sim_destroy(sim);
}

TEST(control, a_member_is_not_removed_while_one_of_its_shards_has_no_quorum)
{
    char line[96];
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    add_shard(sim, 2, 3, 4);
    sim_crash(sim, 3, false);
    sim_crash(sim, 4, false);
    sim_run_for(sim, 5000);
    (void)snprintf(line, sizeof line, "KV.MEMBER REMOVE %s", sim->nodes[4].config.name);
    EXPECT_TRUE(strstr(sim_ask(sim, 0, 1000, line), "REFUSED would_stop shard 1") != NULL);
    EXPECT_TRUE(sim_start(sim, 3));
    EXPECT_TRUE(sim_start(sim, 4));
    scenario_end(sim);
}

TEST(control, the_first_shard_spans_zones)
{
    struct sim *sim = scenario_shard_begin(5, 1, 1);
    for (uint32_t i = 0; i < 5; i++) sim->nodes[i].config.zone[0] = "aaabc"[i];
    scenario_shard_run(sim, "ADD");
    EXPECT_TRUE(sim_core(sim, 1, 3)->host.has_directory);
    EXPECT_TRUE(sim_core(sim, 1, 4)->host.has_directory);
    scenario_end(sim);
}

static bool awaits_nodes(struct sim *sim)
{
    const struct shard_map *map = sim_shard_map(sim);
    return map != NULL && map->shards[2].state == SHARD_CREATING &&
           map->shards[2].replica_count == 0;
}

TEST(control, a_new_shard_that_waits_for_nodes_does_not_affect_clients)
{
    struct sim *sim = scenario_shard_begin(3, 2, 77);
    const uint32_t leader = sim_leader(sim);
    const uint32_t down = (leader + 1) % 3;
    const uint64_t id = scenario_shard_submit(sim, "ADD REPLICAS n1,n2,n3");
    sim_crash(sim, down, false);
    EXPECT_TRUE(sim_run_until_true(sim, 2 * SCENARIO_OPERATION_MS, awaits_nodes));
    sim_run_for(sim, 2000);

    EXPECT_TEXT(sim_ask(sim, leader, 500, "ACL SETUSER late on nopass +@all"), "+OK\r\n");
    EXPECT_NE(strstr(sim_ask(sim, leader, 500, "INFO replication"), "connected_slaves:1"), NULL);

    sim_restart_later(sim, down, 1);
    scenario_shard_wait(sim, id);
    struct sim_session *client = scenario_connect(sim, leader);
    EXPECT_TEXT(scenario_call(client, "KV.ROUTE 2"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(client, "AUTH late any"), "+OK\r\n");
    sim_session_close(client);
    scenario_end(sim);
}

/* Finalizing an upgrade in a sharded cluster. */
#include "node/engine/cluster_version.h"
#include "tests/sim/scenario_twopc.h"

static bool have_version(struct sim *sim, uint8_t level)
{
    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
        if (node->core == NULL || cluster_version_active(node->core->shard) != level ||
            node->core->identity->has_cluster_version_9 != (level == WIRE_LEVEL))
            return false;
    }
    return true;
}

static bool is_finalized(struct sim *sim)
{
    return have_version(sim, WIRE_LEVEL);
}

TEST(finalize, the_reply_waits_for_all_shards_and_a_later_shard_follows)
{
    struct sim *sim = begin_cluster(1, true);
    struct sim_session *client = scenario_connect(sim, 1);
    EXPECT_TEXT(scenario_call(client, "KV.FINALIZE 9 DRYRUN"), ":1\r\n");
    sim_run_for(sim, 120000);
    EXPECT_TRUE(have_version(sim, WIRE_LEVEL_CHUNKS));

    EXPECT_TEXT(scenario_call(client, "KV.FINALIZE 9"), ":1\r\n");
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++)
        EXPECT_TRUE(cluster_version_has(leader_of(sim, shard), WIRE_LEVEL));
    EXPECT_TEXT(scenario_call(client, "FLUSHALL"), OK_REPLY);
    scenario_shard_run(sim, "ADD");
    EXPECT_TRUE(cluster_version_has(leader_of(sim, SHARD_COUNT), WIRE_LEVEL));
    EXPECT_TRUE(sim_run_until_true(sim, SCENARIO_REPLY_MS, is_finalized));
    scenario_end(sim);
}

TEST(finalize, it_completes_after_a_power_cut_beside_a_prepared_transaction)
{
    struct sim *sim = begin_cluster(2, true);
    struct sim_session *admin = scenario_connect(sim, 0);
    send_until(scenario_connect(sim, 0), "MSET c 1 p 1", PREPARED);
    sim_session_send(admin, "KV.FINALIZE 9");
    RUN_UNTIL(sim, cluster_version_logged(leader_of(sim, 0)) == WIRE_LEVEL)
    EXPECT_FALSE(cluster_version_has(leader_of(sim, PARTICIPANT), WIRE_LEVEL));
    for (uint32_t node = 0; node < sim->node_count; node++) {
        sim_crash(sim, node, true);
        sim_restart_later(sim, node, 100);
    }

    EXPECT_TRUE(sim_run_until_true(sim, 30000, is_finalized));
    EXPECT_EQ(scenario_get(sim, NOBODY, "c"), scenario_get(sim, NOBODY, "p"));
    scenario_end(sim);
}

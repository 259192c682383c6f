/* scenario_readiness.c - readiness and leadership while replicas rebuild their search indexes. */
#include "node/monitoring/readiness.h"
#include "node/search/indexer_inner.h"
#include "node/server/core_inner.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u
#define DOCUMENTS 300u
#define FOUND "*1\r\n:300\r\n"
#define SEARCH "FT.SEARCH index all LIMIT 0 0"

static bool is_ready(struct sim *sim, uint32_t node)
{
    char reason[READINESS_REASON_SIZE];
    return readiness_is_ready(sim->nodes[node].core, reason);
}

static bool is_rebuilding(struct sim *sim, uint32_t shard, uint32_t node)
{
    const struct core *core = sim_core(sim, shard, node)->core;
    return core != NULL && readiness_search(core) == PEER_SEARCH_REBUILDING;
}

static uint32_t leader_of(struct sim *sim, uint32_t shard)
{
    const struct sim_node *leader = sim_shard_leader(sim, shard);
    return leader != NULL ? leader->number : NOBODY;
}

/* Database 0 is in @shard. A build takes a few seconds from then on. */
static struct sim *begin(uint32_t shard, uint64_t seed)
{
    char line[64];
    struct sim *sim = scenario_shard_begin(NODES, shard + 1, seed);
    if (shard != 0) scenario_shard_run(sim, "MOVE 0 1");
    for (uint32_t i = 0; i < DOCUMENTS; i++) {
        (void)snprintf(line, sizeof line, "HSET doc%u text all", i);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, line), ":1\r\n");
    }
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FT.CREATE index SCHEMA text TEXT"), "+OK\r\n");
    sim_run_for(sim, 1000);
    sim->slice_time = 20 * SIM_MS;
    return sim;
}

static void restart(struct sim *sim, uint32_t node)
{
    sim_crash(sim, node, false);
    sim->nodes[node].config.slice_units = 2;
    EXPECT_TRUE(sim_start(sim, node));
}

/* The node must not be ready at any moment before the rebuild. */
static void await_rebuild(struct sim *sim, uint32_t shard, uint32_t node)
{
    for (uint32_t i = 0; !is_rebuilding(sim, shard, node); i++) {
        EXPECT_LE(i, 5000);
        EXPECT_FALSE(is_ready(sim, node));
        sim_run_for(sim, 1);
    }
}

static void await_ready(struct sim *sim, uint32_t node)
{
    for (uint32_t i = 0; !is_ready(sim, node); i++) {
        EXPECT_LE(i, 6000);
        sim_run_for(sim, 5);
    }
}

static void end(struct sim *sim)
{
    sim->slice_time = 20;
    scenario_end(sim);
}

TEST(readiness, a_node_is_ready_only_with_the_index_that_others_have)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        struct sim *sim = begin(shard, 1);
        for (uint32_t node = 0; node < NODES; node++) {
            restart(sim, node);
            await_rebuild(sim, shard, node);
            await_ready(sim, node);
            EXPECT_FALSE(is_rebuilding(sim, shard, node));
            EXPECT_TRUE(indexer_is_current(
                LIST_ITEM(sim_core(sim, shard, node)->core->indexer->indexes.next,
                          struct indexer_index, link)));
        }
        end(sim);
    }
}

TEST(readiness, a_replica_that_rebuilds_does_not_lead)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        char line[32];
        struct sim *sim = begin(shard, 2);
        const uint32_t leader = leader_of(sim, shard);
        const uint32_t slow = (leader + 1) % NODES;
        struct sim_session *admin = scenario_connect(sim, leader);
        if (shard != 0) EXPECT_TEXT(scenario_call(admin, "KV.ROUTE 1"), "+OK\r\n");
        restart(sim, slow);
        await_rebuild(sim, shard, slow);
        sim_run_for(sim, 300);
        (void)snprintf(line, sizeof line, "KV.TRANSFER n%u", slow + 1);
        EXPECT_TRUE(strstr(scenario_call(admin, line), "-TRYAGAIN") != NULL);

        /* As if it had won an election. */
        struct shard *old = sim_core(sim, shard, leader)->core->shard;
        const uint64_t term = old->term;
        shard_want_transfer(old, sim_core(sim, shard, slow)->core->peers->self.node_id,
                            old->core->now_ms);
        sim_run_for(sim, 700);
        EXPECT_EQ(old->term, term + 2);
        EXPECT_TEXT(sim_ask(sim, leader, 500, SEARCH), FOUND);
        EXPECT_TRUE(is_rebuilding(sim, shard, slow));
        end(sim);
    }
}

TEST(readiness, a_transfer_prefers_a_replica_with_the_index)
{
    for (uint32_t next = 1; next < NODES; next++) {
        struct sim *sim = begin(0, 3);
        const uint32_t leader = leader_of(sim, 0);
        const uint32_t slow = (leader + next) % NODES;
        const uint64_t term = sim->nodes[leader].core->shard->term;
        restart(sim, slow);
        await_rebuild(sim, 0, slow);
        sim_run_for(sim, 600);
        EXPECT_TEXT(sim_ask(sim, leader, 500, "KV.TRANSFER"), "+OK\r\n");
        sim_run_for(sim, 500);
        EXPECT_TRUE(is_rebuilding(sim, 0, slow));
        EXPECT_EQ(leader_of(sim, 0), NODES - leader - slow);
        EXPECT_EQ(sim->nodes[leader].core->shard->term, term + 1);
        end(sim);
    }
}

TEST(readiness, some_node_is_ready_after_all_have_restarted)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        struct sim *sim = begin(shard, 4);
        for (uint32_t node = 0; node < NODES; node++) restart(sim, node);
        await_ready(sim, 0);
        /* The node may have yet to apply the entry that defines the index. */
        for (uint32_t i = 0; i < 100 && !is_rebuilding(sim, shard, 0); i++) sim_run_for(sim, 5);
        EXPECT_TRUE(is_rebuilding(sim, shard, 0));
        for (uint32_t i = 0; i < 1000; i++) {
            EXPECT_TRUE(is_ready(sim, 0) || is_ready(sim, 1) || is_ready(sim, 2));
            sim_run_for(sim, 10);
        }
        EXPECT_TEXT(scenario_ask(sim, NOBODY, SEARCH), FOUND);
        end(sim);
    }
}

TEST(readiness, a_new_index_does_not_affect_it)
{
    struct sim *sim = begin(0, 5);
    for (uint32_t node = 0; node < NODES; node++)
        sim->nodes[node].config.slice_units = 2 + 4 * node;
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FT.CREATE second SCHEMA text TEXT"), "+OK\r\n");
    for (uint32_t i = 0; i < 500; i++) {
        for (uint32_t node = 0; node < NODES; node++) EXPECT_TRUE(is_ready(sim, node));
        sim_run_for(sim, 10);
    }
    end(sim);
}

TEST(readiness, a_rebuild_without_progress_ends_the_wait)
{
    struct sim *sim = begin(0, 6);
    const uint32_t node = (leader_of(sim, 0) + 1) % NODES;
    restart(sim, node);
    await_rebuild(sim, 0, node);
    sim_run_for(sim, 500);
    struct indexer_index *index = LIST_ITEM(sim->nodes[node].core->indexer->indexes.next,
                                            struct indexer_index, link);
    index->retry_ms = UINT64_MAX;
    sim_run_for(sim, 9000);
    EXPECT_FALSE(is_ready(sim, node));
    sim_run_for(sim, 2000);
    EXPECT_TRUE(is_ready(sim, node));
    index->retry_ms = 0;
    end(sim);
}

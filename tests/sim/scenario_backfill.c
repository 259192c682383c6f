/* scenario_backfill.c - the fields of FT.ALTER that a leader has completed stay searchable on every later leader.
 *
 * Database 0 is split, and database 1 is whole. Node 0 leads all shards at first, and node 2 lags. */
#include "node/search/indexer.h"
#include "storage/format/reserved.h"
#include "tests/sim/scenario_twopc.h"

#define DOCUMENT_COUNT 300u
#define WORD_COUNT 20u
#define LAGGING 2u
#define SEARCH "FT.SEARCH i all LIMIT 0 0"
#define ALL "*1\r\n:300\r\n"

enum { SPLIT, WHOLE };

static void lead_all(struct sim *sim, uint32_t node)
{
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) transfer(sim, shard, node);
}

static struct sim_session *begin_with_documents(uint32_t database)
{
    struct sim_session *client = scenario_connect(begin(1 + database), 0);
    struct buf line = {0};
    lead_all(client->sim, 0);
    EXPECT_TEXT(scenario_call(client, database == SPLIT ? "SELECT 0" : "SELECT 1"), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC"), OK_REPLY);
    for (uint32_t i = 0; i < DOCUMENT_COUNT; i++) {
        line.size = 0;
        buf_printf(&line, "HSET d%u n %u t all", i, i);
        for (uint32_t word = 0; word < WORD_COUNT; word++) buf_printf(&line, ",x%uy%u", i, word);
        sim_session_send(client, "%.*s", (int)line.size, (const char *)line.data);
        EXPECT_TEXT(receive(client), ":2\r\n");
    }
    buf_close(&line);
    sim_run_for(client->sim, 2000); /* The replicas write checkpoints. */
    return client;
}

/* NULL if that replica has none. */
static struct indexer_index *lagging_index(struct sim *sim, uint32_t shard)
{
    struct core *core = sim_core(sim, shard, LAGGING)->core;
    const struct indexer_index *index = indexer_next(core, NULL);
    return index != NULL ? indexer_find(core, index->key) : NULL;
}

static void hold_backfill(struct sim *sim, bool is_held)
{
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        struct indexer_index *index = lagging_index(sim, shard);
        if (index != NULL) index->backfill.retry_ms = is_held ? UINT64_MAX : 0;
        sim_wake(sim, sim_core(sim, shard, LAGGING)->id);
    }
}

/* Leaves less memory than a backfill may take by itself. */
static void alter_and_fill_node(struct sim_session *client)
{
    struct sim *sim = client->sim;
    EXPECT_TEXT(scenario_call(client, "FT.ALTER i SCHEMA ADD t TEXT"), OK_REPLY);
    sim_run_for(sim, 2000);
    EXPECT_TEXT(scenario_call(client, SEARCH), ALL);
    const uint64_t limit = memory_index_size(leader_of(sim, 0)) * 103 / 100;
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.max_index_memory = limit;
}

static void end_with_search(struct sim_session *client)
{
    struct sim *sim = client->sim;
    sim_run_for(sim, 2000);
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        const struct indexer_index *index = lagging_index(sim, shard);
        EXPECT_TRUE(index == NULL || !indexer_is_backfilling(index));
    }
    lead_all(sim, LAGGING);
    EXPECT_TEXT(scenario_call(client, SEARCH), ALL);
    scenario_end(sim);
}

TEST(backfill, a_follower_completes_the_fields_of_its_leader_on_a_full_node)
{
    for (uint32_t database = SPLIT; database <= WHOLE; database++) {
        struct sim_session *client = begin_with_documents(database);
        hold_backfill(client->sim, true);
        alter_and_fill_node(client);
        hold_backfill(client->sim, false);
        end_with_search(client);
    }
}

TEST(backfill, a_new_leader_reserves_the_memory_of_the_fields_that_it_lacks)
{
    for (uint32_t database = SPLIT; database <= WHOLE; database++) {
        struct sim_session *client = begin_with_documents(database);
        struct sim *sim = client->sim;
        hold_backfill(sim, true);
        alter_and_fill_node(client);
        const uint64_t size = memory_index_size(leader_of(sim, 0));
        lead_all(sim, LAGGING);
        sim_run_for(sim, 2000);
        EXPECT_LT(size * 9 / 10, memory_index_size(leader_of(sim, 0)));
        hold_backfill(sim, false);
        end_with_search(client);
    }
}

/* Its checkpoints have the old definition. */
TEST(backfill, a_follower_that_was_down_builds_the_new_fields_with_the_old_ones)
{
    for (uint32_t database = SPLIT; database <= WHOLE; database++) {
        struct sim_session *client = begin_with_documents(database);
        struct sim *sim = client->sim;
        sim_crash(sim, LAGGING, false);
        alter_and_fill_node(client);
        EXPECT_TRUE(sim_start(sim, LAGGING));
        sim_run_for(sim, 3000);
        EXPECT_EQ(lagging_index(sim, 0)->backfill.built_count, 2);
        end_with_search(client);
    }
}

/* The lower limit makes the leader log the size of the index while the new definition is being replicated. */
TEST(backfill, a_size_that_is_logged_behind_ft_alter_does_not_complete_its_fields)
{
    struct sim_session *client = begin_with_documents(WHOLE);
    struct sim *sim = client->sim;
    const struct shard *leader = leader_of(sim, 0);
    const struct slice key = indexer_next(leader->core, NULL)->key;
    const uint64_t size = 2 * memory_index_size(leader);
    sim_session_send(client, "FT.ALTER i SCHEMA ADD t TEXT");
    RUN_UNTIL(sim, batches_find(&leader->batches, RESERVED_SPACE, key).is_in_flight)
    for (uint32_t node = 1; node < sim->node_count; node++) sim_freeze(sim, node, 120);
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.max_index_memory = size;
    EXPECT_TEXT(receive(client), OK_REPLY);
    sim_run_for(sim, 2000);
    EXPECT_TRUE(starts_with(scenario_call(client, SEARCH), "-OOM the fields"));
    EXPECT_TEXT(scenario_call(client, "SET k 1"), OK_REPLY);
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.max_index_memory = 0;
    end_with_search(client);
}

/* scenario_hot_values.c - hot values stay in memory through writes, compaction and changes of the leader. */
#include "node/engine/shard.h"
#include "node/replication/cache_warming.h"
#include "storage/store_cache.h"
#include "storage/store_disk.h"
#include "tests/sim/check_cache.h"
#include "tests/sim/scenario_shard.h"

#define NODES 3u
#define KEY_COUNT 300u
#define VALUE_COUNT (2 * KEY_COUNT) /* Strings, and fields of one hash. */

static struct store *store_at(struct sim *sim, uint32_t node)
{
    return sim->nodes[node].core->shard->store;
}

/* Runs the Lua @statement for each i, with a value v that depends on @version. */
static void for_each_key(struct sim *sim, uint32_t version, const char *statement)
{
    struct sim_session *client = scenario_connect(sim, sim_leader(sim));
    sim_session_send(client,
                     "EVAL \"local c = redis.call for i = 1, %u do local v = string.rep(%u, 100 + "
                     "i %% 2 * %u) .. i %s end return 1\" 0",
                     KEY_COUNT, version, 8 * version, statement);
    EXPECT_TEXT(sim_session_receive(client, SCENARIO_REPLY_MS), ":1\r\n");
    sim_session_close(client);
}

static void write_all(struct sim *sim, uint32_t version)
{
    for_each_key(sim, version,
                 "c('set', 'hot' .. i, v) c('hset', 'h', i, v) c('set', 'garbage', v .. v)");
}

/* Returns the number of values that the leader has read from files. */
static uint64_t read_all(struct sim *sim, uint32_t version)
{
    struct store *store = store_at(sim, sim_leader(sim));
    const uint64_t before = store_cache_stats(store).miss_count;
    for_each_key(sim, version, "assert(c('get', 'hot' .. i) == v and c('hget', 'h', i) == v)");
    return store_cache_stats(store).miss_count - before;
}

/* Returns a cluster that has no value in memory. */
static struct sim *begin(uint32_t nodes, bool compacts)
{
    struct sim *sim = scenario_begin(nodes, nodes, 1);
    write_all(sim, 1);
    scenario_fill(sim, 30);
    for (uint32_t i = 0; i < nodes; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < nodes; i++) {
        sim->nodes[i].config.max_value_size = 64 * KIB; /* For a short tail of the log. */
        if (!compacts) sim->nodes[i].config.compaction_rate = 0;
        EXPECT_TRUE(sim_start(sim, i));
    }
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    sim_run_for(sim, 1000);
    return sim;
}

static void expect_cached_beyond_the_tail(struct sim *sim, uint32_t version)
{
    scenario_fill(sim, 400);
    sim_run_for(sim, 3000);

    (void)check_cache_take_hits();
    EXPECT_EQ(read_all(sim, version), 0);
    EXPECT_LE(VALUE_COUNT, check_cache_take_hits().stored);
}

TEST(hot_values, survive_overwrites_and_compaction_but_not_a_flush)
{
    struct sim *sim = begin(1, true);
    EXPECT_EQ(read_all(sim, 1), VALUE_COUNT);
    write_all(sim, 2);
    const struct keydir *keys = store_keys(store_at(sim, 0));
    const uint32_t file = keydir_find(keys, slice_text("hot1"))->file;
    expect_cached_beyond_the_tail(sim, 2);
    EXPECT_NE(keydir_find(keys, slice_text("hot1"))->file, file);

    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FLUSHALL"), "+OK\r\n");
    sim_run_for(sim, 100);
    EXPECT_EQ(store_cache_stats(store_at(sim, 0)).cache.size, 0);
    scenario_end(sim);
}

TEST(hot_values, are_cached_before_they_leave_the_tail)
{
    struct sim *sim = begin(1, false);
    write_all(sim, 2);
    EXPECT_EQ(read_all(sim, 2), 0);
    EXPECT_FALSE(store_cache(store_at(sim, 0))->is_used);

    struct store *store = store_at(sim, 0);
    const uint64_t tail_size = memory_tail_size(&sim->nodes[0].config);
    for (uint32_t i = 0; i < 400 && store_tail_size(store) < tail_size / 4 * 3; i++)
        scenario_fill(sim, 1);
    for_each_key(
        sim, 2, "for n = 1, 64 do c('get', 'hot' .. i) end for n = 1, 64 do c('hget', 'h', i) end");
    expect_cached_beyond_the_tail(sim, 2);
    scenario_end(sim);
}

TEST(hot_values, are_cached_after_a_failover)
{
    struct sim *sim = begin(NODES, true);
    const uint32_t old = sim_leader(sim);
    EXPECT_EQ(read_all(sim, 1), VALUE_COUNT);
    EXPECT_EQ(read_all(sim, 1), 0);
    sim_run_for(sim, 2000);

    /* Followers that restart learn the keys again. */
    for (uint32_t i = 1; i < NODES; i++) {
        sim_crash(sim, (old + i) % NODES, false);
        EXPECT_TRUE(sim_start(sim, (old + i) % NODES));
        sim_run_for(sim, 1000);
    }
    EXPECT_EQ(read_all(sim, 1), 0);
    sim_run_for(sim, 2000);

    sim_crash(sim, old, false);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    EXPECT_EQ(read_all(sim, 1), 0);
    EXPECT_TRUE(sim_start(sim, old));
    scenario_end(sim);
}

TEST(hot_values, are_not_reported_to_an_older_release)
{
    struct sim *sim = begin(NODES, true);
    struct shard *shard = sim->nodes[sim_leader(sim)].core->shard;
    struct peer *peers = shard->peers->list;
    const uint64_t before[] = {peers[0].sent_count, peers[1].sent_count};
    store_cache(shard->store)->report_count = 1;
    peers[0].level = WIRE_LEVEL_CHUNKS;
    cache_warming_tick(shard);
    peers[0].level = WIRE_LEVEL;
    EXPECT_EQ(peers[0].sent_count, before[0]);
    EXPECT_EQ(peers[1].sent_count, before[1] + 1);
    scenario_end(sim);
}

/* Returns how long the leader stays after KV.TRANSFER, while its followers need @read_ms for each hot value. */
static uint64_t transfer_delay_ms(uint64_t read_ms)
{
    struct sim *sim = begin(NODES, true);
    const uint32_t old = sim_leader(sim);
    sim->nodes[old].disk.cold_percent = 0;
    for (uint32_t i = 1; i < NODES; i++) {
        struct sim_disk *disk = &sim->nodes[(old + i) % NODES].disk;
        disk->cold_percent = 100;
        disk->latency_min = disk->latency_max = read_ms * SIM_MS;
    }
    for (uint32_t i = 0; i < 2; i++) (void)read_all(sim, 1);
    sim_run_for(sim, 150);

    uint64_t delay_ms = 0;
    EXPECT_TEXT(sim_ask(sim, old, 1000, "KV.TRANSFER"), "+OK\r\n");
    for (; delay_ms < 10000 && shard_ready(sim->nodes[old].core->shard); delay_ms += 10)
        sim_run_for(sim, 10);
    sim_run_for(sim, 1000);
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    EXPECT_NE(sim_leader(sim), old);
    scenario_end(sim);
    return delay_ms;
}

TEST(hot_values, delay_a_planned_transfer_for_a_bounded_time)
{
    EXPECT_LT(transfer_delay_ms(0), 100);
    assert_in_range(transfer_delay_ms(3), 300, CACHE_WARMING_TRANSFER_MS - 300);
    assert_in_range(transfer_delay_ms(20), CACHE_WARMING_TRANSFER_MS - 100,
                    CACHE_WARMING_TRANSFER_MS + 100);
}

/* scenario_slow_reads.c - commands that wait for values from a slow disk. */
#include "tests/sim/scenario_shard.h"

#include "node/runtime/context.h"
#include "raft/replica.h"

#define FIELD_COUNT 24u
#define READ_MS 100u

/* Returns a cluster whose leader needs READ_MS for each value of the hash "h". */
static struct sim *begin(uint32_t nodes)
{
    struct sim *sim = scenario_begin(nodes, nodes, 1);
    struct sim_session *writer = scenario_connect(sim, sim_leader(sim));
    char value[200] = "";
    for (uint32_t i = 0; i < FIELD_COUNT; i++) {
        scenario_noise(value, sizeof value - 1, i);
        sim_session_send(writer, "HSET h f%u %s", i, value);
        EXPECT_TEXT(sim_session_receive(writer, SCENARIO_REPLY_MS), ":1\r\n");
    }

    /* A restart empties the tail of the log. */
    for (uint32_t i = 0; i < nodes; i++) sim->nodes[i].config.max_cache_memory = 0;
    for (uint32_t i = 0; i < nodes; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < nodes; i++) EXPECT_TRUE(sim_start(sim, i));
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    sim_run_for(sim, 1000);

    struct sim_disk *disk = &sim->nodes[sim_leader(sim)].disk;
    disk->cold_percent = 100;
    disk->latency_min = disk->latency_max = READ_MS * SIM_MS;
    return sim;
}

/* Without keepalives, the follower would close the connection after five election timeouts. */
TEST(slow_reads, a_follower_keeps_its_connection_to_a_leader_that_reads)
{
    struct sim *sim = begin(3);
    struct sim_session *client = scenario_connect(sim, (sim_leader(sim) + 1) % 3);
    const uint64_t dial_count = sim->counts.dials;
    sim_session_send(client, "HVALS h\r\nINCR n");
    EXPECT_TEXT(sim_session_receive(client, 6 * (uint64_t)sim->nodes[0].config.election_timeout_ms),
                "");

    EXPECT_EQ(sim_session_receive(client, SCENARIO_REPLY_MS)[0], '*');
    EXPECT_TEXT(sim_session_receive(client, SCENARIO_REPLY_MS), ":1\r\n");
    EXPECT_EQ(sim->counts.dials, dial_count);
    scenario_end(sim);
}

TEST(slow_reads, a_search_sleeps_while_the_indexer_reads)
{
    struct sim *sim = begin(1);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "FT.CREATE i SCHEMA f1 TAG f2 TAG f3 TAG"), "+OK\r\n");
    const uint64_t turn_count = sim->counts.turns;
    sim_session_send(client, "FT.SEARCH i * LIMIT 0 0");
    EXPECT_TEXT(sim_session_receive(client, READ_MS / 2), "");

    EXPECT_LT(sim->counts.turns - turn_count, 50);
    EXPECT_TEXT(sim_session_receive(client, SCENARIO_REPLY_MS), "*1\r\n:1\r\n");
    scenario_end(sim);
}

/* The index passes the search's snapshot, and at once begins with the next version of the document. */
TEST(slow_reads, a_pinned_index_does_not_keep_the_event_loop_busy)
{
    struct sim *sim = begin(1);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(writer, "FT.CREATE i SCHEMA f1 TAG f2 TAG f3 TAG n NUMERIC"),
                "+OK\r\n");
    EXPECT_TEXT(scenario_call(reader, "FT.SEARCH i * LIMIT 0 0"), "*1\r\n:1\r\n");
    EXPECT_TEXT(scenario_call(writer, "HSET h n 1"), ":1\r\n");

    const uint64_t turn_count = sim->counts.turns;
    sim_session_send(reader, "FT.SEARCH i '@n:[1 1]' LIMIT 0 0");
    sim_run_for(sim, READ_MS / 2);
    EXPECT_TEXT(scenario_call(writer, "HSET h n 2"), ":0\r\n");
    EXPECT_TEXT(sim_session_receive(reader, SCENARIO_REPLY_MS), "*1\r\n:1\r\n");
    EXPECT_LT(sim->counts.turns - turn_count, 200);
    scenario_end(sim);
}

/* The indexer completes the document of one index, and in the same slice begins to read for the other. */
TEST(slow_reads, a_search_resumes_although_the_indexer_reads_for_another_index)
{
    struct sim *sim = begin(1);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "FT.CREATE i SCHEMA f1 TAG n NUMERIC"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(client, "FT.CREATE j SCHEMA f2 TAG n NUMERIC"), "+OK\r\n");
    sim->net.delay_rare = 0;

    /* Both orders of the indexes, and several phases of the timer that would hide a lost wakeup. */
    for (uint32_t i = 0; i < 8; i++) {
        sim_run_for(sim, 10 * READ_MS + 7 * i);
        sim_session_send(client, "HSET h n %u", i);
        EXPECT_EQ(sim_session_receive(client, SCENARIO_REPLY_MS)[0], ':');
        const uint64_t written_at = sim->now;
        sim_session_send(client, "FT.SEARCH %c * LIMIT 0 0", "ij"[i % 2]);
        EXPECT_TEXT(sim_session_receive(client, SCENARIO_REPLY_MS), "*1\r\n:1\r\n");
        /* It takes as long as one read or two. */
        const uint64_t elapsed_ms = (sim->now - written_at) / SIM_MS;
        EXPECT_LT(READ_MS / 2, elapsed_ms);
        EXPECT_LT(elapsed_ms, (elapsed_ms < READ_MS * 3 / 2 ? READ_MS : 2 * READ_MS) + 5);
    }
    scenario_end(sim);
}

/* After the restart the definition is applied from the disk, and a later change must not read it again. */
TEST(slow_reads, a_search_index_never_disappears_while_its_definition_is_cold)
{
    struct sim *sim = scenario_begin(1, 1, 1);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FT.CREATE i SCHEMA f1 TAG f2 TAG f3 TAG"), "+OK\r\n");
    scenario_set(sim, NOBODY, "later", 1);
    sim_crash(sim, 0, false);
    sim->nodes[0].disk.cold_percent = 100;
    sim->nodes[0].disk.read_delay = READ_MS * SIM_MS;
    EXPECT_TRUE(sim_start(sim, 0));
    EXPECT_TRUE(sim_wait_leader(sim, 5000));

    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "FT.SEARCH i * LIMIT 0 0"), "*1\r\n:0\r\n");
    sim_run_for(sim, 5000);
    EXPECT_TEXT(scenario_call(client, "FT.CREATE j SCHEMA f1 TAG"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(client, "FT.SEARCH i * LIMIT 0 0"), "*1\r\n:0\r\n");
    scenario_end(sim);
}

TEST(slow_metadata, a_restarted_peer_is_heard_only_once_its_start_is_recorded)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    const uint32_t leader = sim_leader(sim);
    const uint32_t other = (leader + 1) % 3;
    struct sim_node *node = &sim->nodes[leader];
    const uint64_t id = sim->nodes[other].core->peers->self.node_id;
    sim_run_for(sim, 500);
    sim_crash(sim, other, false);
    sim_run_for(sim, 100);
    const uint64_t match = replica_match(core_replica(node->core), id);
    node->disk.log_goes_on = true;
    node->disk.stalled_until = sim->now + 1000 * SIM_MS;
    EXPECT_TRUE(sim_start(sim, other));

    sim_run_for(sim, 500);
    EXPECT_TEXT(sim_ask(sim, leader, 100, "INCR n"), ":1\r\n");
    sim_run_for(sim, 200);
    EXPECT_EQ(replica_match(core_replica(node->core), id), match);
    sim_run_for(sim, 1000);
    EXPECT_LT(match, replica_match(core_replica(node->core), id));
    scenario_end(sim);
}

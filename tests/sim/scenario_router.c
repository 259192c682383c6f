/* scenario_router.c - the router while slots move and replicas fail. */
#include "tests/sim/scenario_shard.h"

#define NODES 4u
#define ENTRY "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
#define INVALIDATE_ALL ">2\r\n$10\r\ninvalidate\r\n_\r\n"
#define EXPECT_BEGINS(text, prefix)                                                                \
    do {                                                                                           \
        const char *actual = (text);                                                               \
        EXPECT_TEXT(strncmp(actual, prefix, strlen(prefix)) == 0 ? (prefix) : actual, prefix);     \
    } while (0)

static const char *receive(struct sim_session *session)
{
    return sim_session_receive(session, 3 * SCENARIO_REPLY_MS);
}

/* Puts database 0 into shard 1, of which the node @outsider has no replica. */
static struct sim *begin_remote(uint64_t seed, uint32_t *outsider)
{
    struct sim *sim = scenario_shard_begin(NODES, 2, seed);
    scenario_shard_run(sim, "MOVE 0 1");
    sim_run_for(sim, 1000);
    for (*outsider = 0; sim_core(sim, 1, *outsider)->core != NULL;) EXPECT_LT(++*outsider, NODES);
    return sim;
}

TEST(router, blocked_commands_keep_their_timeout_and_position)
{
    for (uint32_t node = 0; node < NODES; node++) {
        struct sim *sim = scenario_shard_begin(NODES, 2, 1);
        struct sim_session *writer = scenario_connect(sim, node);
        struct sim_session *pop = scenario_connect(sim, node);
        struct sim_session *lock = scenario_connect(sim, node);
        struct sim_session *reader = scenario_connect(sim, node);
        EXPECT_BEGINS(scenario_call(writer, "XADD s 1 f v"), "$");
        EXPECT_BEGINS(scenario_call(writer, "KV.LOCK l 999999 first"), ":");
        const uint64_t begin = sim->now;
        sim_session_send(pop, "BLPOP q 20");
        sim_session_send(lock, "KV.LOCK l 1000 second WAIT 21000");
        sim_session_send(reader, "XREAD BLOCK 0 STREAMS s $");
        sim_run_for(sim, 2000);
        scenario_shard_run(sim, "MOVE 0 1");
        scenario_shard_run(sim, "MOVE 0 0");
        EXPECT_BEGINS(scenario_call(writer, "XADD s 2 f v"), "$");
        EXPECT_TEXT(receive(reader), ENTRY);
        EXPECT_TEXT(receive(pop), "*-1\r\n");
        EXPECT_EQ((sim->now - begin + 100 * SIM_MS) / SIM_MS / 1000, 20);
        EXPECT_TEXT(receive(lock), "$-1\r\n");
        EXPECT_EQ((sim->now - begin + 100 * SIM_MS) / SIM_MS / 1000, 21);
        scenario_end(sim);
    }
}

TEST(router, a_lost_replica_retries_reads_and_makes_writes_uncertain)
{
    uint32_t node = 0;
    struct sim *sim = begin_remote(2, &node);
    struct sim_session *client = scenario_connect(sim, node);
    struct sim_session *worker = scenario_connect(sim, node);
    struct sim_session *reader = scenario_connect(sim, node);
    struct sim_session *cache = scenario_connect(sim, node);
    struct sim_session *feed = scenario_connect(sim, node);
    EXPECT_TEXT(scenario_call(client, "SET k v"), "+OK\r\n");
    EXPECT_BEGINS(scenario_call(cache, "HELLO 3"), "%");
    EXPECT_TEXT(scenario_call(cache, "CLIENT TRACKING ON"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(cache, "GET k"), "$1\r\nv\r\n");
    EXPECT_BEGINS(scenario_call(feed, "KV.WATCH KEY s"), "*2\r\n:1\r\n");
    sim_session_send(worker, "BLPOP q 0");
    sim_session_send(reader, "XREAD BLOCK 0 STREAMS s $");
    sim_run_for(sim, 100);

    /* The entry is added while the router cannot reach any replica. */
    const uint32_t leader = sim_shard_leader(sim, 1)->number;
    scenario_isolate(sim, node, true, true);
    sim_session_send(client, "GET k\r\nINCR n\r\nGET k");
    EXPECT_BEGINS(scenario_ask(sim, node, "XADD s 2 f v"), "$");
    sim_crash(sim, leader, false);
    sim_net_heal(sim);
    EXPECT_BEGINS(receive(client), "-TRYAGAIN");
    EXPECT_BEGINS(receive(client), "-UNCERTAIN");
    EXPECT_TEXT(receive(client), "$1\r\nv\r\n");
    EXPECT_TEXT(receive(reader), ENTRY);
    EXPECT_TEXT(receive(cache), INVALIDATE_ALL);
    EXPECT_BEGINS(receive(feed), "*4\r\n$8\r\nkv.watch\r\n:1\r\n");
    EXPECT_TEXT(sim_session_receive(worker, 100), "");
    EXPECT_TRUE(worker->conn == NULL);
    scenario_end(sim);
}

/* A retried EXISTS would see the lock that follows it. Shard 0 is reached by forwarding, and shard 1 by routing. */
TEST(router, a_lost_read_is_not_retried_before_a_retried_write)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        uint32_t node = 0;
        struct sim *sim = shard == 0 ? scenario_shard_begin(3, 1, 2) : begin_remote(2, &node);
        const uint32_t leader = sim_shard_leader(sim, shard)->number;
        if (shard == 0) node = (leader + 1) % 3;
        struct sim_session *client = scenario_connect(sim, node);
        EXPECT_TEXT(scenario_call(client, "EXISTS lock"), ":0\r\n");
        sim->net.is_blocked[node][leader] =
            true; /* Unlike a partition, this resets no connection. */
        sim_session_send(client, "EXISTS lock\r\nKV.LOCK lock 60000 owner\r\nEXISTS lock");
        sim_run_for(sim, 20);
        sim_crash(sim, leader, false);
        sim_net_heal(sim);
        EXPECT_BEGINS(receive(client), "-TRYAGAIN");
        EXPECT_BEGINS(receive(client), ":");
        EXPECT_TEXT(receive(client), ":1\r\n");
        scenario_end(sim);
    }
}

TEST(router, a_lost_read_is_retried_before_script_load)
{
    struct sim *sim = scenario_shard_begin(3, 1, 2);
    const uint32_t leader = sim_leader(sim);
    const uint32_t node = (leader + 1) % 3;
    struct sim_session *client = scenario_connect(sim, node);
    struct sim_session *worker = scenario_connect(sim, node);
    EXPECT_TEXT(scenario_call(client, "SET k 1"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(worker, "BLPOP q 0.01"), "*-1\r\n");
    sim->net.is_blocked[node][leader] = true;
    sim_session_send(client, "EXISTS k\r\nEVALSHA_RO 0 0\r\nSCRIPT LOAD return");
    sim_session_send(worker, "EXISTS lock\r\nKV.LOCK lock 60000 owner");
    sim_run_for(sim, 20);
    sim_crash(sim, leader, false);
    sim_net_heal(sim);
    EXPECT_TEXT(receive(client), ":1\r\n");
    EXPECT_BEGINS(receive(client), "-TRYAGAIN");
    EXPECT_BEGINS(receive(client), "$40");
    EXPECT_TEXT(receive(worker), ""); /* In place of TRYAGAIN. */
    EXPECT_TRUE(worker->conn == NULL);
    scenario_end(sim);
}

TEST(router, commands_wait_for_a_shard_until_park_ends)
{
    uint32_t node = 0;
    struct sim *sim = begin_remote(3, &node);
    struct sim_session *client = scenario_connect(sim, node);
    for (uint32_t i = 0; i < NODES; i++) {
        if (i != node) sim_crash(sim, i, false);
    }
    sim_run_for(sim, 10000);
    sim_session_send(client, "SET k 1\r\nSET k 2\r\nFLUSHDB\r\nPING");
    EXPECT_TEXT(sim_session_receive(client, 500), "");
    EXPECT_BEGINS(receive(client), "-CLUSTERDOWN");
    EXPECT_BEGINS(sim_session_receive(client, 100), "-CLUSTERDOWN");
    EXPECT_BEGINS(receive(client), "-CLUSTERDOWN");
    EXPECT_TEXT(receive(client), "+PONG\r\n");
    sim_run_for(sim, 1000); /* A command that follows the errors at once would not wait again. */
    for (uint32_t i = 0; i < NODES; i++) {
        if (i != node) EXPECT_TRUE(sim_start(sim, i));
    }
    EXPECT_TEXT(scenario_call(client, "GET k"), "$-1\r\n");
    scenario_end(sim);
}

TEST(router, state_from_before_the_first_shard_stays_valid)
{
    struct sim *sim = scenario_shard_begin(3, 1, 4);
    struct sim_session *cache = scenario_connect(sim, 0);
    struct sim_session *watcher = scenario_connect(sim, 1);
    struct sim_session *queued = scenario_connect(sim, 2);
    EXPECT_BEGINS(scenario_call(cache, "HELLO 3"), "%");
    EXPECT_TEXT(scenario_call(cache, "CLIENT TRACKING ON BCAST"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(watcher, "WATCH k"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(queued, "MULTI"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(queued, "INCR k"), "+QUEUED\r\n");
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "MOVE 0 1");
    sim_run_for(sim, 1000);
    EXPECT_TEXT(scenario_call(queued, "EXEC"), "*1\r\n:1\r\n");
    const char *push = receive(cache);
    for (uint32_t i = 0; i < 10 && strcmp(push, INVALIDATE_ALL) == 0; i++) push = receive(cache);
    EXPECT_TEXT(push, ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n");
    EXPECT_TEXT(scenario_call(queued, "DEL k"), ":1\r\n");
    scenario_shard_run(sim, "MOVE 0 0");
    EXPECT_TEXT(scenario_call(watcher, "MULTI"), "+OK\r\n");
    EXPECT_TEXT(scenario_call(watcher, "EXEC"), "*-1\r\n");
    scenario_end(sim);
}

TEST(router, idle_client_writes_to_a_shard_that_was_removed_and_added_again)
{
    struct sim *sim = scenario_shard_begin(3, 2, 77);
    scenario_shard_run(sim, "MOVE 0 1");
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "INCR k"), ":1\r\n");
    scenario_shard_run(sim, "REMOVE 1");
    sim_run_for(sim, 1000);
    scenario_shard_run(sim, "ADD");
    scenario_shard_run(sim, "MOVE 0 1");
    EXPECT_TEXT(scenario_call(client, "INCR k"), ":2\r\n");
    scenario_end(sim);
}

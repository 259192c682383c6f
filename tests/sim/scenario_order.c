/* scenario_order.c - the order of a connection's commands across shards (option pipeline-order). */
#include "tests/sim/scenario_twopc.h"

#define EXPECT_REPLY(client, prefix)                                                               \
    do {                                                                                           \
        const char *actual = receive(client);                                                      \
        EXPECT_TEXT(starts_with(actual, prefix) ? (prefix) : actual, prefix);                      \
    } while (0)

/* Leaves the leader without a quorum, for less than an election timeout. */
static void freeze_followers(struct sim *sim, uint32_t shard, uint64_t ms)
{
    for (uint32_t node = 0; node < sim->node_count; node++) {
        if (node != shard) sim_freeze(sim, sim_core(sim, shard, node)->id, ms);
    }
}

static uint64_t transaction_count(struct sim *sim)
{
    const struct distributed_stats *stats = &leader_of(sim, COORDINATOR)->distributed.stats;
    return stats->read_count + stats->write_count;
}

/* Returns true if a reader sees the signal while the data ahead of it cannot be committed. */
static bool overtakes(struct sim *sim, const char *setup, const char *lines, uint32_t reply_count)
{
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_session *reader = scenario_connect(sim, 0);
    reset(sim);
    EXPECT_TEXT(scenario_call(client, setup), OK_REPLY);
    freeze_followers(sim, COORDINATOR, 60);
    sim_session_send(client, "%s", lines);
    sim_run_for(sim, 20);
    sim_session_send(reader, "GET p");
    const bool is_early = strcmp(sim_session_receive(reader, 20), ONE(1)) == 0;
    for (uint32_t i = 0; i < reply_count; i++) EXPECT_TEXT(receive(client), OK_REPLY);
    return is_early;
}

TEST(order, a_command_does_not_overtake_one_for_another_shard)
{
    struct sim *sim = begin(1);
    const char *const connection = "CONFIG SET pipeline-order connection";
    EXPECT_TRUE(!overtakes(sim, "SELECT 0", "SET c 1\r\nSET p 1", 2));
    EXPECT_TRUE(overtakes(sim, "CONFIG SET pipeline-order key", "SET c 1\r\nSET p 1", 2));
    /* A script is not batched. */
    EXPECT_TRUE(!overtakes(sim, connection,
                           "SET c 1\r\nEVAL \"return redis.call('set', KEYS[1], 1)\" 1 p", 2));
    EXPECT_TRUE(!overtakes(sim, connection,
                           "CLIENT REPLY OFF\r\nSET c 1\r\nSET p 1\r\nCLIENT REPLY ON", 1));
    scenario_end(sim);
}

TEST(order, a_pipeline_is_one_transaction_with_separate_replies)
{
    struct sim *sim = begin(2);
    struct sim_session *client = scenario_connect(sim, 0);
    const uint64_t count = transaction_count(sim);
    sim_session_send(client, "INCR c\r\nLPUSH p x\r\nINCR b\r\nINCR p\r\nINCR p\r\nGET c");
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, "-WRONGTYPE");
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, ":2");
    EXPECT_REPLY(client, ONE(1));
    EXPECT_EQ(transaction_count(sim), count + 1);
    const uint64_t decision_count = sim->counts.decisions;
    sim_session_send(client, "GET c\r\nGET p");
    EXPECT_REPLY(client, ONE(1));
    EXPECT_REPLY(client, ONE(2));
    EXPECT_EQ(transaction_count(sim), count + 1); /* Reads alone are validated. */
    EXPECT_EQ(sim->counts.decisions, decision_count);
    scenario_end(sim);
}

/* Only the participant is full, which the router cannot know. */
TEST(order, a_removal_does_not_exempt_the_other_writes_of_its_batch)
{
    struct sim *sim = begin(6);
    struct sim_session *client = scenario_connect(sim, 0);
    uint32_t count = 0;
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, PARTICIPANT, node)->config.memory_size = 2 * MIB;
    sim_run_for(sim, 2500);
    do {
        EXPECT_LT(count, 1000);
        sim_session_send(client, "SET {p}%0900u v", count++);
    } while (receive(client)[0] == '+');
    sim_session_send(client, "DEL c\r\nSET {p}new 1");
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, "-OOM");
    sim_session_send(client, "GET c\r\nDEL p\r\nMSET {p}x 1 {p}y 1");
    EXPECT_REPLY(client, "$-1");
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, "-OOM");
    /* In a real transaction it does. */
    sim_session_send(client, "MULTI\r\nDEL b\r\nSET {p}new 1\r\nEXEC");
    EXPECT_REPLY(client, "+OK");
    EXPECT_REPLY(client, "+QUEUED");
    EXPECT_REPLY(client, "+QUEUED");
    EXPECT_REPLY(client, "*2\r\n:1\r\n+OK");
    scenario_end(sim);
}

TEST(order, commands_ahead_of_one_for_an_unavailable_shard_complete)
{
    struct sim *sim = begin(3);
    struct sim_session *client = scenario_connect(sim, 0);
    for (uint32_t node = 0; node < sim->node_count; node++) {
        sim_core(sim, COORDINATOR, node)->config.park_ms = 100;
        if (node != PARTICIPANT) sim_freeze(sim, sim_core(sim, PARTICIPANT, node)->id, 12000);
    }
    sim_run_for(sim, 3000);
    const uint64_t end = sim->now + 4 * SIM_SECOND;
    sim_session_send(client, "INCR c\r\nINCR p\r\nINCR b");
    EXPECT_REPLY(client, ":1");
    EXPECT_LT(sim->now, end);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "GET b"), ONE(0));
    EXPECT_REPLY(client, ":1");
    EXPECT_REPLY(client, ":1");
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p"), TWO(1, 1));
    scenario_end(sim);
}

TEST(order, the_writes_of_a_lost_batch_are_uncertain_except_for_a_worker)
{
    for (uint32_t is_worker = 0; is_worker < 2; is_worker++) {
        struct sim *sim = begin(4);
        struct sim_session *client = scenario_connect(sim, 0);
        if (is_worker) EXPECT_TEXT(scenario_call(client, "BRPOP {b}list 0.001"), "*-1\r\n");
        send_until(client, "GET c\r\nINCR p\r\nINCR c\r\nGET b", PREPARED);
        sim_crash(sim, COORDINATOR, false);
        if (is_worker) {
            /* The log shows that it was not executed, so it is repeated. */
            EXPECT_REPLY(client, ONE(0));
            EXPECT_REPLY(client, ":1");
            EXPECT_REPLY(client, ":1");
        } else {
            EXPECT_REPLY(client, "-TRYAGAIN");
            EXPECT_REPLY(client, "-UNCERTAIN");
            EXPECT_REPLY(client, "-UNCERTAIN");
        }
        EXPECT_REPLY(client, ONE(0));
        scenario_end(sim);
    }
}

/* Node 1 forwards the read to the leader of shard 0, which coordinates it. */
TEST(order, a_forwarded_read_has_the_timeout_of_its_worker)
{
    struct sim *sim = begin(5);
    struct sim_session *worker = scenario_connect(sim, 1);
    EXPECT_TEXT(scenario_call(worker, "BRPOP {b}list 0.001"), "*-1\r\n");
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_freeze(sim, sim_core(sim, PARTICIPANT, node)->id, 8000);
    sim_session_send(worker, "MGET b p");
    EXPECT_TEXT(sim_session_receive(worker, 20000), TWO(0, 0));
    scenario_end(sim);
}

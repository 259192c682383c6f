/* The reasons for which commands wait, as their clients' nodes show them (node/server/wait_tick.h). */
#include "node/runtime/counters.h"
#include "node/session/sessions.h"
#include "tests/sim/scenario_twopc.h"
#include "node/replication/readindex.h"

#define BOTH "EVAL \"redis.call('incr', 'c') return redis.call('incr', 'p')\" 2 c p"

static const char *const requests[] = {
    "INCR c", "MSET c 2 p 2", "MULTI\nINCR c\nPUBLISH news x\nEXEC", "KV.ONCE id 1 INCR c", BOTH,
};

/* Returns a client whose transaction holds the keys c and p for 1.5 s. */
static struct sim_session *hold_keys(struct sim *sim)
{
    struct sim_session *holder = scenario_connect(sim, 0);
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, PARTICIPANT, node)->disk.stalled_until = sim->now + 1500 * SIM_MS;
    send_until(holder, "MSET c 1 p 1", PREPARING);
    return holder;
}

TEST(waits, lock_wait_is_shown_on_the_clients_node_until_it_ends)
{
    struct sim *sim = begin(1);
    for (uint32_t node = 0; node < 3; node++) {
        const struct wait_total *total = &sim_core(sim, 0, node)->core->sessions->waits[WAIT_LOCK];
        struct sim_session *admin = scenario_connect(sim, node);
        for (uint32_t i = 0; i < 2; i++) {
            struct sim_session *holder = hold_keys(sim);
            struct sim_session *client = scenario_connect(sim, node);
            sim_session_send(client, "%s", requests[i]);
            sim_run_for(sim, 700);
            EXPECT_EQ(total->count, 1);
            EXPECT_TRUE(total->longest_ms >= 550 && total->longest_ms <= 700);
            assert_non_null(strstr(scenario_call(admin, "CLIENT LIST"), " wait=lock wait-ms="));

            EXPECT_TEXT(receive(holder), OK_REPLY);
            EXPECT_TRUE(receive(client)[0] != '-');
            sim_run_for(sim, 100);
            EXPECT_EQ(total->count, 0);
            assert_null(strstr(scenario_call(admin, "CLIENT LIST"), " wait="));
            sim_session_close(client);
            sim_session_close(holder);
        }
        sim_session_close(admin);
    }
    scenario_end(sim);
}

static struct sim *begin_impatient(uint64_t seed)
{
    struct sim *sim = begin(seed);
    for (uint32_t node = 0; node < 3; node++) {
        struct sim_session *admin = scenario_connect(sim, node);
        EXPECT_TEXT(scenario_call(admin, "CONFIG SET queue-timeout 300"), OK_REPLY);
        sim_session_close(admin);
    }
    sim_run_for(sim, 1000);
    return sim;
}

TEST(waits, queue_timeout_rejects_only_the_overdue_command)
{
    struct sim *sim = begin_impatient(2);
    for (uint32_t node = 0; node < 3; node++) {
        /* A node sends a new script to all shards first, and would wait for the stalled one. */
        struct sim_session *loader = scenario_connect(sim, node);
        EXPECT_EQ(scenario_call(loader, BOTH)[0], ':');
        sim_session_close(loader);
        sim_run_for(sim, 500); /* Its intents are resolved. */
        for (uint32_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
            struct sim_session *holder = hold_keys(sim);
            struct sim_session *client = scenario_connect(sim, node);
            const uint64_t begun = sim->now;
            sim_session_send(client, "%s\nGET b", requests[i]);
            const char *reply = receive(client);
            while (reply[0] == '+' && requests[i][1] == 'U') reply = receive(client); /* MULTI */
            if (!starts_with(reply, "-TRYAGAIN the command waited longer than queue-timeout"))
                fail_msg("%s at %u: %s", requests[i], node, reply);
            EXPECT_TRUE(sim->now - begun >= 300 * SIM_MS);
            EXPECT_TEXT(receive(client), ONE(0));

            EXPECT_TEXT(receive(holder), OK_REPLY);
            EXPECT_TEXT(scenario_call(client, "MGET c p"), TWO(1, 1));
            sim_session_close(client);
            sim_session_close(holder);
        }
    }
    scenario_end(sim);
}

TEST(waits, queue_timeout_ends_backpressure_but_no_commit)
{
    struct sim *sim = begin_impatient(5);
    struct sim_session *first = scenario_connect(sim, 0);
    struct sim_session *second = scenario_connect(sim, 0);
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, PARTICIPANT, node)->disk.stalled_until = sim->now + 700 * SIM_MS;
    sim_session_send(first, "SET p 1");
    sim_run_for(sim, 50);
    sim_core(sim, PARTICIPANT, PARTICIPANT)->config.max_inflight_size = 1;
    assert_non_null(strstr(scenario_call(second, "SET p 2"), "queue-timeout (wait=backpressure)"));
    EXPECT_TEXT(receive(first), OK_REPLY);
    EXPECT_TEXT(scenario_call(second, "GET p"), ONE(1));
    scenario_end(sim);
}

TEST(waits, blocked_client_has_no_deadline_and_is_no_finding)
{
    struct sim *sim = begin_impatient(3);
    for (uint32_t node = 0; node < 3; node++) {
        struct sim_session *admin = scenario_connect(sim, node);
        struct sim_session *client = scenario_connect(sim, node);
        sim_session_send(client, "BLPOP {c}list 0");
        sim_run_for(sim, 7500);
        assert_non_null(strstr(scenario_call(admin, "CLIENT LIST"), " wait=blocked wait-ms=7"));
        assert_null(strstr(scenario_call(admin, "KV.OVERVIEW"), "long_waits"));
        EXPECT_TEXT(scenario_call(admin, "RPUSH {c}list x"), ":1\r\n");
        EXPECT_EQ(receive(client)[0], '*');
    }
    scenario_end(sim);
}

/* With a lease, each new read index is confirmed at once, so the node would spin. */
TEST(waits, query_of_a_locked_key_requests_no_further_read_index)
{
    struct sim *sim = begin(4);
    struct sim_session *holder = scenario_connect(sim, 0);
    struct sim_session *client = scenario_connect(sim, PARTICIPANT);
    const struct readindex *reads = sim_core(sim, PARTICIPANT, PARTICIPANT)->core->readindex;
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, COORDINATOR, node)->disk.stalled_until = sim->now + 700 * SIM_MS;
    sim_session_send(holder, "MSET c 1 p 1");
    sim_run_for(sim, 100);

    const uint64_t round_count = reads->round_count;
    sim_session_send(client, "KV.HISTORY p");
    EXPECT_TEXT(sim_session_receive(client, 400), "");
    EXPECT_LT(reads->round_count - round_count, 10);
    EXPECT_TEXT(receive(holder), OK_REPLY);
    EXPECT_EQ(receive(client)[0], '*');
    scenario_end(sim);
}

/* Commands whose clients have left while they wait or run in a shard (node/server/abandon.h). */
#include "node/runtime/counters.h"
#include "node/server/abandon.h"
#include "node/session/sessions.h"
#include "tests/sim/scenario_twopc.h"
#include "tests/sim/sim_handoff.h"

#define ABANDONED "-" ABANDON_TEXT "\r\n"
#define TIMEOUT_MS 400u
#define SHED_MS 350u
#define BOTH "EVAL \"redis.call('incr', 'c') return redis.call('incr', 'p')\" 2 c p"

/* The client sends its FIN, and still reads. */
static void half_close(struct sim_session *client)
{
    struct sim_conn *conn = client->conn;
    const struct sim_node *node = sim_core(client->sim, 0, conn->to);
    if (conn->is_lent) {
        sim_handoff_receive(conn, slice_text(""));
        return;
    }
    core_client_eof(node->core, conn->handle);
    sim_wake(client->sim, node->id);
}

static void stall_disks(struct sim *sim, uint32_t shard, uint64_t ms)
{
    for (uint32_t node = 0; node < sim->node_count; node++)
        sim_core(sim, shard, node)->disk.stalled_until = sim->now + ms * SIM_MS;
}

/* Returns a client whose transaction holds the keys c and p for @ms. */
static struct sim_session *hold_keys(struct sim *sim, uint64_t ms)
{
    struct sim_session *holder = scenario_connect(sim, 0);
    stall_disks(sim, PARTICIPANT, ms);
    send_until(holder, "MSET c 1 p 1", PREPARING);
    return holder;
}

static void expect_only_holder_wrote(struct sim_session *holder)
{
    EXPECT_TEXT(receive(holder), OK_REPLY);
    sim_run_for(holder->sim, 500);
    EXPECT_TEXT(scenario_call(holder, "MGET c p b"), "*3\r\n" ONE(1) ONE(1) ONE(0));
    sim_session_close(holder);
}

TEST(abandon, waiting_command_is_shed_with_all_later_ones)
{
    static const char *const requests[] = {
        "MSET c 2 p 2",        "MSET b 2 p 2", BOTH, "INCR c", "MULTI\nINCR c\nINCR p\nEXEC",
        "KV.ONCE id 1 INCR c", "MGET c p",
    };
    struct sim *sim = begin(1);
    for (uint32_t node = 0; node < 3; node++) {
        for (uint32_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
            struct sim_session *holder = hold_keys(sim, 1000);
            struct sim_session *client = scenario_connect(sim, node);
            sim_session_send(client, "%s\nINCR b", requests[i]);
            while (sim_session_receive(client, TIMEOUT_MS)[0] == '+') continue; /* MULTI */
            half_close(client);
            const char *reply = sim_session_receive(client, SHED_MS);
            if (strcmp(reply, ABANDONED) != 0) fail_msg("%s at %u: %s", requests[i], node, reply);
            expect_only_holder_wrote(holder);
            EXPECT_TRUE(client->conn == NULL);
            EXPECT_EQ(sim_core(sim, 0, node)->core->stats.abandoned_closed, i + 1);
            sim_session_close(client);
        }
    }
    scenario_end(sim);
}

TEST(abandon, half_closed_client_waits_for_a_lock)
{
    struct sim *sim = begin(2);
    struct sim_session *holder = hold_keys(sim, 1500);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_session_send(client, BOTH "\nINCR b");
    sim_run_for(sim, 20);
    half_close(client);
    EXPECT_TEXT(receive(client), ":2\r\n");
    EXPECT_TEXT(receive(client), ":1\r\n");
    EXPECT_TEXT(receive(holder), OK_REPLY);
    scenario_end(sim);
}

TEST(abandon, many_half_closed_clients_wait_less)
{
    struct sim *sim = begin(3);
    struct sim_session *holder = hold_keys(sim, 1500);
    struct sim_session *clients[DEPARTURE_OVERLOAD_COUNT];
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) {
        clients[i] = scenario_connect(sim, 0);
        sim_session_send(clients[i], BOTH);
    }
    sim_run_for(sim, 20);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) half_close(clients[i]);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++)
        EXPECT_TEXT(receive(clients[i]), ABANDONED);
    expect_only_holder_wrote(holder);
    scenario_end(sim);
}

/* The other clients are gone by the time that the last one's command returns from its shard. */
TEST(abandon, canceled_command_is_not_sent_again_when_the_overload_ends)
{
    struct sim *sim = begin(14);
    struct sim_session *holder = hold_keys(sim, 1500);
    struct sim_session *clients[DEPARTURE_OVERLOAD_COUNT];
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) clients[i] = scenario_connect(sim, 0);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) {
        if (i == DEPARTURE_OVERLOAD_COUNT - 1) sim_run_for(sim, 50); /* One tick. */
        sim_session_send(clients[i], BOTH);
    }
    sim_run_for(sim, 20);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) half_close(clients[i]);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++)
        EXPECT_TEXT(receive(clients[i]), ABANDONED);
    expect_only_holder_wrote(holder);
    scenario_end(sim);
}

/* The release of the locks races with the cancellation. */
TEST(abandon, reply_tells_the_outcome_whenever_the_wait_ends)
{
    struct sim *sim = begin(4);
    uint32_t counts[2] = {0};
    for (uint64_t ms = TIMEOUT_MS - 20; ms < TIMEOUT_MS + 150; ms += 5) {
        struct sim_session *holder = hold_keys(sim, ms);
        struct sim_session *client = scenario_connect(sim, 0);
        sim_session_send(client, "MSET c 2 p 2\nINCR b");
        sim_run_for(sim, TIMEOUT_MS);
        half_close(client);
        const bool is_shed = strcmp(receive(client), ABANDONED) == 0;
        if (!is_shed) EXPECT_TEXT(receive(client), ":1\r\n");
        counts[is_shed]++;
        EXPECT_TEXT(receive(holder), OK_REPLY);
        sim_session_close(holder);
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p b"),
                    is_shed ? "*3\r\n" ONE(1) ONE(1) ONE(0) : "*3\r\n" ONE(2) ONE(2) ONE(1));
        sim_session_close(client);
        reset(sim);
    }
    EXPECT_TRUE(counts[0] > 0 && counts[1] > 0);
    scenario_end(sim);
}

TEST(abandon, decided_transaction_commits_replies_and_publishes)
{
    struct sim *sim = begin(5);
    struct sim_session *client = scenario_connect(sim, 0);
    struct sim_session *listener = scenario_connect(sim, 0);
    EXPECT_EQ(scenario_call(listener, "SUBSCRIBE news")[0], '*');
    stall_disks(sim, COORDINATOR, 1000);
    sim_session_send(client, "MULTI\nMSET c 1 p 1\nPUBLISH news done\nEXEC");
    while (sim_session_receive(client, TIMEOUT_MS)[0] == '+') continue;
    half_close(client);
    EXPECT_TRUE(starts_with(receive(client), "*2\r\n" OK_REPLY));
    assert_non_null(strstr(receive(listener), "done"));
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p"), TWO(1, 1));
    scenario_end(sim);
}

TEST(abandon, handed_off_connection_is_shed)
{
    struct sim *sim = begin(6);
    for (uint32_t has_job = 0; has_job < 2; has_job++) {
        struct sim_session *client = scenario_connect(sim, COORDINATOR);
        EXPECT_TEXT(scenario_call(client, "CONFIG SET handoff-after 2"), OK_REPLY);
        for (uint32_t i = 0; i < 16; i++) EXPECT_TEXT(scenario_call(client, "SET c 0"), OK_REPLY);
        struct sim_session *holder = hold_keys(sim, 1000);
        sim_session_send(client, "%s\nINCR b", has_job ? "MSET c 2 p 2" : "INCR c");
        sim_run_for(sim, TIMEOUT_MS);
        EXPECT_TRUE(client->conn->is_lent);
        half_close(client);
        EXPECT_TEXT(sim_session_receive(client, SHED_MS), ABANDONED);
        expect_only_holder_wrote(holder);
    }
    scenario_end(sim);
}

TEST(abandon, key_order_reports_writes_that_have_overtaken)
{
    struct sim *sim = begin(7);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_core(sim, 0, 0)->core->config->pipeline_order = CONFIG_ORDER_KEY;
    struct sim_session *holder = hold_keys(sim, 1000);
    sim_session_send(client, "INCR c\nINCR b");
    sim_run_for(sim, TIMEOUT_MS);
    half_close(client);
    EXPECT_TEXT(receive(client), "-" ABANDON_UNCERTAIN_TEXT "\r\n");
    EXPECT_TEXT(receive(holder), OK_REPLY);
    EXPECT_TEXT(scenario_call(holder, "MGET c b"), TWO(1, 1));
    scenario_end(sim);
}

/* ---- running writes --------------------------------------------------------------------------- */

/* Makes @count round trips between the shards of the keys @first and @other. */
#define TRIPS(count, first, other)                                                                 \
    "for i = 1, " #count " do redis.call('incr', '" other "') end redis.call('incr', '" first "')"
#define LONG_WRITE "EVAL \"" TRIPS(100, "c", "p") "\" 1 c"

static void set_delay(struct sim *sim, uint32_t ms)
{
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) {
        for (uint32_t link = 0; link < 9; link++)
            sim->net.link_delay[shard][link / 3][link % 3] = ms * SIM_MS;
    }
}

static uint64_t client_count(struct sim *sim, uint32_t node)
{
    const struct sessions *sessions = sim_core(sim, 0, node)->core->sessions;
    return sessions->count - sessions->upstream_count;
}

static void leave(struct sim_session *client, bool resets)
{
    client->sim->net.reports_eof = !resets;
    sim_session_close(client);
}

TEST(abandon, running_write_across_shards_finishes_however_its_client_leaves)
{
    static const char *const requests[] = {LONG_WRITE, "MULTI\n" LONG_WRITE "\nEXEC"};
    struct sim *sim = begin(9);
    for (uint32_t i = 0; i < 16; i++) {
        const bool hands_off = i / 4 == 3;
        const uint32_t node = hands_off ? COORDINATOR : i / 4;
        struct sim_session *client = scenario_connect(sim, node);
        sim_core(sim, 0, node)->core->config->handoff_count = hands_off ? 2 : 0;
        for (uint32_t j = 0; j < 16; j++) EXPECT_TEXT(scenario_call(client, "SET c 0"), OK_REPLY);

        set_delay(sim, 5);
        sim_session_send(client, "%s", requests[i & 1]);
        sim_run_for(sim, TIMEOUT_MS);
        EXPECT_EQ(client->conn->is_lent, hands_off);
        leave(client, (i & 2) != 0);
        sim_run_for(sim, SHED_MS);
        EXPECT_EQ(leader_of(sim, COORDINATOR)->jobs.count, 1);

        set_delay(sim, 0);
        RUN_UNTIL(sim, client_count(sim, node) == 0)
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p"), "*2\r\n" ONE(1) "$3\r\n100\r\n");
        reset(sim);
    }
    scenario_end(sim);
}

TEST(abandon, slow_participant_is_not_a_wait_even_while_others_are_shed)
{
    struct sim *sim = begin(10);
    struct sim_session *holder = hold_keys(sim, 1000); /* Too short for a failover. */
    struct sim_session *waiters[DEPARTURE_OVERLOAD_COUNT];
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) {
        waiters[i] = scenario_connect(sim, 0);
        sim_session_send(waiters[i], "MSET c 2 p 2");
    }
    sim_run_for(sim, TIMEOUT_MS);
    half_close(holder);
    sim_run_for(sim, SHED_MS);
    for (uint32_t i = 0; i < DEPARTURE_OVERLOAD_COUNT; i++) half_close(waiters[i]);
    EXPECT_TEXT(receive(holder), OK_REPLY);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MGET c p"), TWO(1, 1));
    scenario_end(sim);
}

TEST(abandon, wait_that_ended_before_the_timeout_does_not_count)
{
    struct sim *sim = begin(11);
    struct sim_session *holder = scenario_connect(sim, 0);
    struct sim_session *client = scenario_connect(sim, 0);
    set_delay(sim, 5);
    send_until(holder, "EVAL \"" TRIPS(20, "b", "p") "\" 1 b", LOCKED);
    sim_session_send(client, "MSET c 1 p 1");
    EXPECT_TEXT(receive(holder), NIL);

    /* The participant gets the lock, and has nothing to send until its intent is durable. */
    const struct distributed_stats *stats = &leader_of(sim, PARTICIPANT)->distributed.stats;
    const uint64_t prepare_count = stats->prepare_count;
    RUN_UNTIL(sim, stats->prepare_count > prepare_count)
    stall_disks(sim, PARTICIPANT, 1000);
    sim_run_for(sim, 30);
    leave(client, true);
    RUN_UNTIL(sim, client_count(sim, 0) == 1)
    EXPECT_TEXT(scenario_call(holder, "MGET c p"), TWO(1, 1));
    scenario_end(sim);
}

TEST(abandon, write_that_loses_a_conflict_is_shed_only_if_its_client_had_left)
{
    struct sim *sim = begin(12);
    for (uint32_t has_left = 0; has_left < 2; has_left++) {
        struct sim_session *older = scenario_connect(sim, 0);
        struct sim_session *client = scenario_connect(sim, 0);
        set_delay(sim, 5);
        send_until(older, "EVAL \"" TRIPS(60, "p", "{p}other") "\" 1 b", LOCKED);
        sim_session_send(client, LONG_WRITE);
        sim_run_for(sim, TIMEOUT_MS);
        if (has_left) half_close(client);

        /* The wait for the older one is too short to be reported. */
        EXPECT_TEXT(receive(older), NIL);
        sim_run_for(sim, 100);
        if (!has_left) half_close(client);
        EXPECT_TEXT(receive(client), has_left ? ABANDONED : NIL);
        set_delay(sim, 0);
        reset(sim);
    }
    scenario_end(sim);
}

TEST(abandon, key_order_finishes_a_running_write_behind_a_waiting_one)
{
    struct sim *sim = begin(13);
    struct sim_session *holder = scenario_connect(sim, 0);
    struct sim_session *client = scenario_connect(sim, 0);
    sim_core(sim, 0, 0)->core->config->pipeline_order = CONFIG_ORDER_KEY;
    EXPECT_TEXT(
        scenario_call(client,
                      "EVAL \"for i = 1, 60000 do redis.call('rpush', KEYS[1], i) end\" 1 {c}l"),
        NIL);
    set_delay(sim, 5);
    send_until(holder, "EVAL \"" TRIPS(300, "b", "p") "\" 1 b", LOCKED);

    /* LINSERT becomes a long job. */
    sim_core(sim, COORDINATOR, COORDINATOR)->core->config->slice_units = 8;
    sim->slice_time = 10 * SIM_MS;
    sim_session_send(client, "INCR p\nLINSERT {c}l AFTER 60000 0");
    sim_run_for(sim, TIMEOUT_MS);
    EXPECT_EQ(leader_of(sim, COORDINATOR)->jobs.count, 1);
    half_close(client);
    sim_run_for(sim, SHED_MS);
    EXPECT_EQ(leader_of(sim, COORDINATOR)->jobs.count, 1);
    EXPECT_TEXT(receive(client), "-" ABANDON_UNCERTAIN_TEXT "\r\n");
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "LINDEX {c}l -1"), ONE(0));
    scenario_end(sim);
}

/* ---- demotion --------------------------------------------------------------------------------- */

/* Returns the position in which an old transaction runs among itself and a young one. */
static const char *position_of_old(struct sim *sim, bool has_timeout)
{
    struct sim_session *holder = scenario_connect(sim, 0);
    struct sim_session *clients[3];
    stall_disks(sim, PARTICIPANT, 1500);
    send_until(holder, "MSET b 1 c 0 p 0", PREPARING); /* Another shard coordinates it. */
    for (uint32_t i = 0; i < 3; i++) {
        clients[i] = scenario_connect(sim, 0);
        sim_session_send(clients[i], i == 0 ? "MSET c 0 p 0" : BOTH);
        sim_run_for(sim, i == 1 ? 900 : 20);
    }
    if (has_timeout) half_close(clients[0]);
    EXPECT_EQ(receive(clients[2])[0], ':');
    return receive(clients[1]);
}

TEST(abandon, timeout_lets_young_transactions_overtake_old_ones)
{
    struct sim *sim = begin(8);
    EXPECT_TEXT(position_of_old(sim, false), ":1\r\n");
    reset(sim);
    EXPECT_TEXT(position_of_old(sim, true), ":2\r\n");
    scenario_end(sim);
}

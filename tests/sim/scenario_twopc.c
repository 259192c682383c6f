/* Cross-shard transactions under contention and expiry, and their cost. */
#include "tests/sim/scenario_twopc.h"

#define COUNT(items) (sizeof(items) / sizeof((items)[0]))
#define INCR_ALL "EVAL \"for _, key in ipairs(KEYS) do redis.call('incr', key) end\" 3 "
#define STARVED_MS 500u
#define ELEMENT_COUNT 120u

TEST(twopc, reads_log_nothing)
{
    struct sim *sim = begin(21);
    struct sim_session *client = scenario_connect(sim, 0);
    const uint64_t entry_count = sim->counts.entries;
    const uint64_t prepare_count = leader_of(sim, PARTICIPANT)->distributed.stats.prepare_count;
    for (uint32_t i = 0; i < 10; i++) {
        EXPECT_TEXT(scenario_call(client, "MGET c p"), TWO(0, 0));
        EXPECT_TEXT(scenario_call(client, "SUNION {c}s {p}s"), "*0\r\n");
        EXPECT_TEXT(scenario_call(client, "EVAL_RO \"return redis.call('get', 'p')\" 1 c"), ONE(0));
        EXPECT_TEXT(scenario_call(client, "KV.TXN THEN 2 2 GET c 2 GET p"),
                    "*2\r\n:1\r\n" TWO(0, 0));
        sim_session_send(client, "MULTI\r\nGET c\r\nGET p\r\nEXEC");
        for (uint32_t k = 0; k < 3; k++) EXPECT_EQ(receive(client)[0], '+');
        EXPECT_TEXT(receive(client), TWO(0, 0));
    }
    EXPECT_EQ(leader_of(sim, PARTICIPANT)->distributed.stats.prepare_count, prepare_count);
    EXPECT_LT(sim->counts.entries - entry_count, 10); /* Leaders log periodic state checks. */
    scenario_end(sim);
}

TEST(twopc, opposite_lock_orders_neither_deadlock_nor_starve)
{
    static const char *const commands[] = {INCR_ALL "b c p",
                                           INCR_ALL "b p c",
                                           INCR_ALL "c b p",
                                           INCR_ALL "c p b",
                                           INCR_ALL "p b c",
                                           INCR_ALL "p c b",
                                           "MGET p c b",
                                           "MGET b c p",
                                           "MGET c p b",
                                           "INCRBY p 0",
                                           "GET c",
                                           "KV.GET p",
                                           "MSETNX {p}2 0 p 0",
                                           "EVAL \"return redis.call('dbsize')\" 1 c"};
    struct sim *sim = begin(22);
    struct sim_session *clients[COUNT(commands)];
    uint64_t sent_at[COUNT(commands)];
    uint64_t increment_count = 0;
    for (uint32_t i = 0; i < COUNT(commands); i++) {
        clients[i] = scenario_connect(sim, i % sim->node_count);
        sim_session_send(clients[i], "%s", commands[i]);
        sent_at[i] = sim->now;
    }
    for (uint32_t ms = 0; ms < 4 * STARVED_MS; ms++) {
        sim_run_for(sim, 1);
        scenario_healthy(sim);
        for (uint32_t i = 0; i < COUNT(commands); i++) {
            const char *reply = sim_session_receive(clients[i], 0);
            const struct resp_node *nodes = clients[i]->reply.nodes;
            if (sim->now > sent_at[i] + STARVED_MS * SIM_MS) fail_msg("%s starves", commands[i]);
            if (reply[0] == '-') fail_msg("%s: %s", commands[i], reply);
            if (reply[0] == 0) continue;
            if (starts_with(commands[i], "MGET"))
                EXPECT_TRUE(slice_equal(nodes[1].text, nodes[2].text) &&
                            slice_equal(nodes[1].text, nodes[3].text));
            increment_count += starts_with(commands[i], INCR_ALL);
            sim_session_send(clients[i], "%s", commands[i]);
            sent_at[i] = sim->now;
        }
    }
    for (uint32_t i = 0; starts_with(commands[i], INCR_ALL); i++, increment_count++)
        EXPECT_TEXT(receive(clients[i]), NIL);
    EXPECT_EQ(scenario_get(sim, NOBODY, "p"), increment_count);
    scenario_end(sim);
}

TEST(twopc, push_in_another_shard_wakes_a_blocked_client_at_once)
{
    struct sim *sim = begin(23);
    struct sim_session *client = scenario_connect(sim, 0);
    for (uint32_t i = 0; i < 4; i++) {
        sim_session_send(client, "BLPOP {c}l {p}l 0");
        EXPECT_TEXT(sim_session_receive(client, 100 + 850 * i), "");
        EXPECT_TEXT(scenario_ask(sim, NOBODY, "RPUSH {p}l 1"), ":1\r\n");
        EXPECT_TEXT(sim_session_receive(client, 50), "*2\r\n$4\r\n{p}l\r\n" ONE(1));
    }
    EXPECT_TEXT(scenario_call(client, "BLPOP {c}l {p}l 0.1"), "*-1\r\n");
    scenario_end(sim);
}

struct consumer {
    const char *command;
    uint8_t *pop_counts; /* By element. NULL: the command only moves elements. */
};

static void consume(struct sim_session *session, bool is_timer)
{
    const struct consumer *consumer = session->context;
    const char *reply = sim_session_receive(session, 0);
    int64_t element = 0;
    if (reply[0] == 0 && !is_timer) return;
    if (reply[0] == '-') sim_fail(session->sim, "%s: %s", consumer->command, reply);
    if (!is_timer && consumer->pop_counts != NULL && session->reply.count > 1) {
        EXPECT_TRUE(slice_int64(session->reply.nodes[session->reply.count - 1].text, &element));
        EXPECT_LT((uint64_t)element, ELEMENT_COUNT);
        consumer->pop_counts[element]++;
    }
    sim_session_send(session, "%s", consumer->command);
}

TEST(twopc, blocking_pops_deliver_each_element_once_while_leaders_and_slots_move)
{
    uint8_t pop_counts[ELEMENT_COUNT] = {0};
    struct consumer consumers[] = {{"BLPOP {c}l {p}l 0", pop_counts},
                                   {"BRPOP {p}l {c}l 0.01", pop_counts},
                                   {"BLMPOP 0 2 {b}none {p}l LEFT", pop_counts},
                                   {"BLMOVE {b}l {p}l LEFT RIGHT 0", NULL},
                                   {"BRPOPLPUSH {b}l {c}l 0.01", NULL}};
    struct sim_session *sessions[COUNT(consumers)];
    struct sim *sim = begin(24);
    struct sim_session *producer = scenario_connect(sim, 0);
    uint64_t operation = 0;
    for (uint32_t i = 0; i < COUNT(consumers); i++) {
        sessions[i] = scenario_connect(sim, i % sim->node_count);
        sessions[i]->wake = consume;
        sessions[i]->context = &consumers[i];
        sim_session_wake_in(sessions[i], 0);
    }
    for (uint32_t i = 0; i < ELEMENT_COUNT; i++) {
        sim_session_send(producer, "RPUSH {%c}l %u", "bcp"[sim_below(sim, 3)], i);
        EXPECT_EQ(receive(producer)[0], ':');
        if (i % 10 == 5) transfer(sim, i % SHARD_COUNT, (uint32_t)sim_below(sim, sim->node_count));
        if (i == ELEMENT_COUNT / 2) operation = scenario_shard_submit(sim, "SPLIT 0 SHARDS 0,2");
        sim_run_for(sim, sim_below(sim, 25));
    }
    scenario_shard_wait(sim, operation);
    sim_run_for(sim, 2 * DISTRIBUTED_POLL_MS);
    scenario_healthy(sim);
    for (uint32_t i = 0; i < ELEMENT_COUNT; i++) EXPECT_EQ(pop_counts[i], 1);
    for (uint32_t i = 0; i < COUNT(consumers); i++) sim_session_close(sessions[i]);
    scenario_end(sim);
}

static int64_t call_number(struct sim_session *client, const char *line)
{
    EXPECT_NE(scenario_call(client, line)[0], '-');
    return client->reply.nodes[client->reply.count - 1].integer;
}

TEST(twopc, renamed_key_keeps_its_relative_and_absolute_ttls)
{
    struct sim *sim = begin(25);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_EQ(call_number(client, "HSETEX {c}h EX 600 FIELDS 1 relative 1"), 1);
    EXPECT_EQ(call_number(client, "HSETEX {c}h EXAT 1800000000 FIELDS 1 absolute 1"), 1);
    EXPECT_EQ(call_number(client, "EXPIRE {c}h 900"), 1);
    EXPECT_TEXT(scenario_call(client, "RENAME {c}h {p}h"), OK_REPLY);
    for (uint32_t i = 0; i < sim->node_count; i++) sim->nodes[i].wall_offset_ms = 3600000;
    sim_run_for(sim, 3000);
    assert_in_range(call_number(client, "HTTL {p}h FIELDS 1 relative"), 596, 598);
    assert_in_range(call_number(client, "TTL {p}h"), 896, 898);
    EXPECT_EQ(call_number(client, "HEXPIRETIME {p}h FIELDS 1 absolute"), 1800000000);
    scenario_end(sim);
}

/* The deliveries of one XCLAIM have the same time, so only the group's index has their order. */
TEST(twopc, renamed_stream_keeps_its_order_of_claims)
{
    static const char *const setup[] = {"XADD {c}s 1 f v",
                                        "XADD {c}s 2 f v",
                                        "XADD {c}s 3 f v",
                                        "XGROUP CREATE {c}s g 0",
                                        "XREADGROUP GROUP g first CLAIM 0 STREAMS {c}s >",
                                        "XCLAIM {c}s g second 0 3 1 2 IDLE 9000",
                                        "RENAME {c}s {p}s"};
    static const char *const ids[] = {"3-0", "1-0", "2-0"};
    struct sim *sim = begin(26);
    struct sim_session *client = scenario_connect(sim, 0);
    for (uint32_t i = 0; i < COUNT(setup); i++) EXPECT_NE(scenario_call(client, setup[i])[0], '-');
    for (uint32_t i = 0; i < COUNT(ids); i++) {
        const char *reply = scenario_call(
            client, "XREADGROUP GROUP g third COUNT 1 CLAIM 9000 STREAMS {p}s >");
        EXPECT_NE(strstr(reply, ids[i]), NULL);
    }
    scenario_end(sim);
}

/* Copying a large source would exceed the memory limit of the transaction. */
TEST(twopc, small_result_does_not_copy_a_large_source)
{
    static const char *const calls[][2] = {
        {"ZINTER 2 {c}few {p}zset", TWO(1, 2)},
        {"SINTERCARD 3 {b}few {p}set {b}few", ":2\r\n"},
        {"ZRANGESTORE {c}out {p}zset 1 2", ":2\r\n"},
        {"ZRANGE {c}out 0 -1", TWO(2, 3)},
        {"ZINTERSTORE {c}out 2 {c}out {p}zset WEIGHTS 1 2", ":2\r\n"},
        {"ZMSCORE {c}out 2 3", TWO(6, 9)},
        {"ZDIFFSTORE {c}out 2 {c}few {p}zset", ":0\r\n"},
        {"EXISTS {c}out", ":0\r\n"},
        {"SINTERSTORE {c}out {p}set {b}few", ":2\r\n"},
        {"SDIFFSTORE {c}out {b}few {p}set", ":1\r\n"},
        {"SMEMBERS {c}out", "*1\r\n" ONE(x)},
        {"SINTERSTORE {c}out {p}zset {b}few", "-WRONGTYPE"},
        {"SCARD {c}out", ":1\r\n"},
        {"SORT {p}set ALPHA LIMIT 0 1 STORE {c}out", ":1\r\n"},
        {"LRANGE {c}out 0 -1", "*1\r\n" ONE(1)},
        {"GEOSEARCHSTORE {c}out {p}zset FROMMEMBER 1 BYRADIUS 1 km COUNT 2 ANY", ":2\r\n"},
        {"ZRANGE {c}out 0 -1", TWO(1, 2)},
        {"GEORADIUSBYMEMBER {p}zset 3 1 km COUNT 1 STOREDIST {c}out", ":1\r\n"},
        {"ZSCORE {c}out 3", ONE(0)},
        {"GEORADIUS {p}zset 0 0 1 km STORE {c}out", ":0\r\n"},
        {"EXISTS {c}out", ":0\r\n"}};
    struct sim *sim = begin(16);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(
        scenario_call(client,
                      "EVAL \"for i = 1, 3000 do local name = i < 9 and i or string.rep(i, 200) "
                      "redis.call('zadd', KEYS[1], i, name) redis.call('sadd', KEYS[2], name) "
                      "end\" 2 {p}zset {p}set"),
        NIL);
    EXPECT_TEXT(scenario_call(client, "ZADD {c}few 0 1 0 2"), ":2\r\n");
    EXPECT_TEXT(scenario_call(client, "SADD {b}few 1 2 x"), ":3\r\n");
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++)
        node->config.transaction_memory_size = MIB;
    for (uint32_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
        const char *reply = scenario_call(client, calls[i][0]);
        if (!starts_with(reply, calls[i][1])) fail_msg("%s: %s", calls[i][0], reply);
    }
    EXPECT_TRUE(starts_with(scenario_call(client, "SUNIONSTORE {c}out {p}set {b}few"), "-OOM"));
    scenario_end(sim);
}

/* If the other client's write commits before the pipelined SET, the command after that SET must see it. */
TEST(twopc, command_without_effects_follows_the_earlier_writes_of_its_connection)
{
    static const char *const lines[] = {"EVAL \"return redis.call('exists', '{p}new')\" 1 c",
                                        "DEL {c}none {p}new", "EXISTS {c}none {p}new"};
    for (uint32_t i = 0; i < 2 * sizeof lines / sizeof lines[0]; i++) {
        struct sim *sim = begin(17);
        struct sim_session *client = scenario_connect(sim, i % 2);
        struct sim_session *writer = scenario_connect(sim, 0);
        for (uint32_t node = 0; node < sim->node_count; node++)
            sim_core(sim, COORDINATOR, node)->disk.stalled_until = sim->now + 150 * SIM_MS;
        sim_session_send(client, "SET {c}1 1\r\n%s", lines[i / 2]);
        sim_run_for(sim, 30);
        sim_session_send(writer, "SET {p}new 1");
        const bool is_first = sim_session_receive(writer, 60)[0] != 0;
        EXPECT_TEXT(receive(client), OK_REPLY);
        EXPECT_TRUE(starts_with(receive(client), is_first ? ":1" : ":"));
        scenario_end(sim);
    }
}

TEST(twopc, long_script_counts_the_same_keys_throughout)
{
    struct sim *sim = begin(26);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(
        scenario_call(
            client,
            "EVAL \"for i = 1, 50 do redis.call('set', '{p}' .. i, i, 'px', 10 * i) end\" 1 p"),
        NIL);
    EXPECT_EQ(
        call_number(
            client,
            "EVAL \"local n = redis.call('dbsize') for _ = 1, 40 do redis.call('get', 'b') end "
            "return n - redis.call('dbsize')\" 1 c"),
        0);
    EXPECT_LE(1, leader_of(sim, COORDINATOR)->distributed.stats.restart_count);
    scenario_end(sim);
}

TEST(twopc, transaction_queues_behind_a_roll_forward)
{
    struct sim *sim = begin(27);
    struct sim_session *writer = scenario_connect(sim, 0);
    const struct shard *coordinator = leader_of(sim, COORDINATOR);
    sim_shard_leader(sim, COORDINATOR)->config.entry_effects_max = 2;
    sim_session_send(writer, "EVAL \"for _ = 1, 3 do redis.call('incr', 'c') end "
                             "for i = 1, 99 do redis.call('set', '{c}' .. i, i) end\" 1 c");
    RUN_UNTIL(sim, coordinator->jobs.roll_forward != NULL)
    for (uint32_t i = 0; i < sim->node_count; i++)
        sim_core(sim, COORDINATOR, i)->disk.stalled_until = sim->now + 50 * SIM_MS;
    const uint64_t restart_count = coordinator->distributed.stats.restart_count;
    EXPECT_TEXT(scenario_call(scenario_connect(sim, 0), "MGET c p"), TWO(3, 0));
    EXPECT_EQ(coordinator->distributed.stats.restart_count, restart_count);
    scenario_end(sim);
}

/* The command commits its new consumer, and then blocks instead of replying. */
TEST(twopc, large_commit_of_a_blocking_command_locks_its_keys)
{
    struct sim *sim = begin(49);
    struct sim_session *reader = scenario_connect(sim, COORDINATOR);
    struct sim_session *writer = scenario_connect(sim, COORDINATOR);
    const struct shard *coordinator = leader_of(sim, COORDINATOR);
    EXPECT_TEXT(scenario_call(writer, "XGROUP CREATE {c}s g $ MKSTREAM"), OK_REPLY);
    EXPECT_TEXT(scenario_call(writer, "XGROUP CREATE {p}s g $ MKSTREAM"), OK_REPLY);
    sim_shard_leader(sim, COORDINATOR)->config.entry_effects_max = 1;
    sim_session_send(reader, "XREADGROUP GROUP g new BLOCK 50 STREAMS {c}s {p}s > >");
    RUN_UNTIL(sim, batches_find(&coordinator->batches, RESERVED_SPACE, prewrite_key()).is_in_flight)
    EXPECT_TEXT(scenario_call(writer, "XADD {c}s 1-1 f v"), "$3\r\n1-1\r\n");
    sim_run_for(sim, 200);
    EXPECT_TEXT(scenario_call(writer, "XLEN {c}s"), ":1\r\n");
    scenario_end(sim);
}

/* scenario_pipelines.c - pipelines share commits and disk latencies through any node, and keep their order. */
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "tests/sim/scenario_routing.h"
#include "tests/sim/scenario_twopc.h"

#define COUNT 60u

/* Appends @text @count times, with the numbers from 1 on for "%". */
static void repeat(struct buf *out, const char *text, uint32_t count)
{
    for (uint32_t i = 1; i <= count; i++) {
        for (const char *at = text; *at != 0; at++) {
            if (*at == '%') buf_printf(out, "%u", i);
            if (*at != '%') buf_u8(out, (uint8_t)*at);
        }
    }
}

static void send_all(struct sim_session *client, const char *first, const char *each,
                     const char *last)
{
    struct buf text = {0};
    repeat(&text, first, 1);
    repeat(&text, each, COUNT);
    sim_session_send(client, "%.*s%s", (int)text.size, (const char *)text.data, last);
    buf_close(&text);
}

/* In @each, a space stands for the end of a line. */
static void expect(struct sim_session *client, const char *each, uint32_t count)
{
    struct buf wanted = {0};
    struct buf got = {0};
    repeat(&wanted, each, count);
    for (const char *reply; got.size < wanted.size && *(reply = receive(client)) != 0;) {
        for (; *reply != 0; reply++) {
            if (*reply != '\r') buf_u8(&got, *reply == '\n' ? ' ' : (uint8_t)*reply);
        }
    }
    buf_u8(&wanted, 0);
    buf_u8(&got, 0);
    EXPECT_TEXT((const char *)got.data, (const char *)wanted.data);
    buf_close(&wanted);
    buf_close(&got);
}

static uint32_t follower_of(struct sim *sim)
{
    return (sim_leader(sim) + 1) % 3;
}

/* ---- commits ---------------------------------------------------------------------------------- */

static const char *const shapes[][2] = {
    {"MULTI\nINCR c\nPING\nEXEC\n", "+OK +QUEUED +QUEUED *2 :% +PONG "},
    {"MULTI\nINCR b\nEXEC\nINCR {b}2\nPUBLISH news x\n", "+OK +QUEUED *1 :% :% :0 "},
    {"INCR c\nPUBLISH news x\nINCR p\nSPUBLISH news x\n", ":% :0 :% :0 "},
    {"INCR p\nPING\nECHO x\nSELECT 0\nUNWATCH\n", ":% +PONG $1 x +OK +OK "},
    {"INCR p\nCLIENT SETNAME x\nCLIENT GETNAME\nPUBSUB NUMPAT\n", ":% +OK $1 x :0 "},
    {"INCR c\nMULTI\nINCR c\nDISCARD\nMULTI\nEXEC\n", ":% +OK +QUEUED +OK +OK *0 "},
    {"INCR c\nMULTI\nINCR c\nGET\nEXEC\n",
     ":% +OK +QUEUED -ERR wrong number of arguments for 'get' command -EXECABORT Transaction "
     "discarded because of previous errors. "},
    {"INCR c\nNO\n", ":% -ERR unknown command 'NO', with args beginning with:  "},
};

static void expect_shared_commits(struct sim *sim, uint32_t node, uint32_t shard_count,
                                  const char *const shape[2])
{
    uint64_t indexes[SHARD_COUNT];
    struct sim_session *client = scenario_connect(sim, node);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "MSET c 0 p 0 b 0 {b}2 0"), OK_REPLY);
    for (uint32_t i = 0; i < shard_count; i++) indexes[i] = last_index(sim, i);
    send_all(client, "", shape[0], "");
    expect(client, shape[1], COUNT);
    for (uint32_t i = 0; i < shard_count; i++) {
        if (last_index(sim, i) - indexes[i] > COUNT / 3) fail_msg("node %u: %s", node, shape[0]);
    }
    sim_session_close(client);
}

TEST(pipelines, local_commands_do_not_separate_forwarded_writes)
{
    static const char *const selects[] = {"SELECT 1\nINCR c\nSELECT 0\nINCR c\n", "+OK :% +OK :% "};
    struct sim *sim = scenario_begin(3, 3, 1);
    sim_run_for(sim, 500);
    for (uint32_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++)
        expect_shared_commits(sim, follower_of(sim), 1, shapes[i]);
    expect_shared_commits(sim, follower_of(sim), 1, selects);
    scenario_end(sim);
}

TEST(pipelines, local_commands_do_not_separate_routed_writes)
{
    struct sim *sim = begin(1);
    for (uint32_t i = 0; i < 3 * (sizeof shapes / sizeof shapes[0]); i++)
        expect_shared_commits(sim, i % 3, SHARD_COUNT, shapes[i / 3]);
    scenario_end(sim);
}

/* ---- order ------------------------------------------------------------------------------------ */

TEST(pipelines, a_message_follows_earlier_writes_and_precedes_later_messages)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    sim_run_for(sim, 500);
    struct sim_session *client = scenario_connect(sim, follower_of(sim));
    struct sim_session *subscriber = scenario_connect(sim, sim_leader(sim));
    EXPECT_EQ(scenario_call(subscriber, "SUBSCRIBE n")[0], '*');
    for (uint32_t i = 0; i < 3; i++) sim->nodes[i].disk.stalled_until = sim->now + 60 * SIM_MS;
    sim_session_send(
        client, "INCR a\nPUBLISH n 1\nINCR a\nEVAL \"return redis.call('PUBLISH', 'n', 2)\" 0\n"
                "PUBLISH n 3\nMULTI\nINCR a\nPUBLISH n 4\nEXEC\nPUBLISH n 5");
    EXPECT_TEXT(sim_session_receive(subscriber, 50), "");
    expect(subscriber, "*3 $7 message $1 n $1 % ", 5);
    expect(client, ":1 :1 :2 :1 :1 +OK +QUEUED +QUEUED *2 :3 :1 :1 ", 1);
    scenario_end(sim);
}

TEST(pipelines, a_transaction_sees_a_pending_watch)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    struct sim_session *client = scenario_connect(sim, follower_of(sim));
    sim_session_send(
        client,
        "WATCH a\nINCR a\nMULTI\nINCR a\nEXEC\nWATCH a\nINCR a\nUNWATCH\nMULTI\nINCR a\nEXEC");
    expect(client, "+OK :1 +OK +QUEUED *-1 +OK :2 +OK +OK +QUEUED *1 :3 ", 1);
    scenario_end(sim);
}

/* One of the followers becomes the leader and takes its requests back. The other one sends them again. */
TEST(pipelines, retried_requests_keep_their_database_and_stay_out_of_a_later_transaction)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    struct sim_session *clients[2];
    sim_run_for(sim, 500);
    const uint32_t leader = sim_leader(sim);
    for (uint32_t i = 0; i < 2; i++) {
        clients[i] = scenario_connect(sim, (leader + 1 + i) % 3);
        sim_session_send(clients[i], "SELECT 1\nSET a 1\nSELECT 0\nSET a 0");
        expect(clients[i], "+OK ", 4);
    }
    scenario_isolate(sim, leader, true, true);
    for (uint32_t i = 0; i < 2; i++)
        sim_session_send(clients[i],
                         "GET a\nPUBLISH n x\nMULTI\nGET a\nEXEC\nSELECT 1\nGET a\nMULTI\nGET a");
    sim_run_for(sim, 20);
    sim_crash(sim, leader, false);
    for (uint32_t i = 0; i < 2; i++) {
        expect(clients[i], "$1 0 :0 +OK +QUEUED *1 $1 0 +OK $1 1 +OK +QUEUED ", 1);
        EXPECT_TEXT(scenario_call(clients[i], "EXEC"), "*1\r\n" ONE(1));
    }
    scenario_end(sim);
}

TEST(pipelines, a_later_frame_does_not_change_the_database_of_waiting_requests)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    sim_run_for(sim, 500);
    struct sim_session *client = scenario_connect(sim, follower_of(sim));
    for (uint32_t i = 0; i < 3; i++) sim->nodes[i].disk.stalled_until = sim->now + 60 * SIM_MS;
    sim_session_send(client, "INCR a\nSELECT 1\nDBSIZE\nINCR a");
    sim_run_for(sim, 20);
    sim_session_send(client, "INCR a\nSELECT 2\nINCR a");
    expect(client, ":1 +OK :0 :1 :2 +OK :1 ", 1);
    scenario_end(sim);
}

TEST(pipelines, local_replies_keep_their_place_when_a_shard_returns_requests)
{
    struct sim *sim = begin(1);
    transfer(sim, BYSTANDER, 1);
    for (uint32_t shard = BYSTANDER; shard < PARTICIPANT; shard++) {
        struct sim_session *client = scenario_connect(sim, 0);
        EXPECT_TEXT(scenario_call(client, "SET p 0"), OK_REPLY);
        scenario_misroute(sim, "p", (uint8_t)shard);
        send_all(client, "", "MULTI\nINCR p\nEXEC\nPUBLISH n x\n", "MULTI\nDEL p");
        expect(client, "+OK +QUEUED *1 :% :0 ", COUNT);
        sim_session_send(client, "EXEC");
        expect(client, "+OK +QUEUED *1 :1 ", 1);
    }
    scenario_end(sim);
}

/* ---- disk reads ------------------------------------------------------------------------------- */

/* Returns how often all pending reads had to complete before the reply to a final PING. */
static uint32_t count_rounds(struct sim *sim, struct sim_session *client)
{
    uint32_t rounds = 0;
    for (uint32_t i = 0; i < 1000; i++) {
        const char *reply = NULL;
        bool has_read = false;
        for (uint32_t at = 0; at < sim->core_count; at++) {
            sim->nodes[at].disk.cold_percent = 100;
            sim->nodes[at].disk.read_delay = SIM_SECOND;
        }
        do {
            reply = sim_session_receive(client, 20);
            EXPECT_TRUE(reply[0] != '-');
        } while (reply[0] != 0 && strcmp(reply, "+PONG\r\n") != 0);
        for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->core_count; node++) {
            has_read |= node->core->shard->fetches.size > 0 &&
                        node->disk.lanes[DISK_LANE_READ].first != NULL;
            node->disk.read_delay = 0;
            sim_disk_settle(&node->disk);
        }
        if (reply[0] != 0) return rounds;
        rounds += has_read;
    }
    return UINT32_MAX;
}

static void expect_parallel_reads(struct sim *sim, bool is_sharded)
{
    static const char *const calls[][4] = {
        {"SET get%", "", "GET get%\n", "PING"},
        {"SET ttl%", "", "GETEX ttl% EX 1000\n", "PING"},
        {"SET {p}%", "", "GETDEL {p}%\n", "PING"},
        {"HSET key:h% f", "", "HSET key:h% g 1\n", "PING"},
        {"HSET {p}h %", "GET c\nHMGET {p}h", " %", "\nPING"},
        {"SET key:m%", "MULTI\n", "APPEND key:m% x\n", "EXEC\nPING"},
        {"SADD key:s%", "SUNION", " key:s%", "\nPING"},
        {"SET key:e%", "EVAL \"for _, k in ipairs(KEYS) do redis.call('GET', k) end\" 60",
         " key:e%", "\nPING"},
    };
    const uint32_t count = sizeof calls / sizeof calls[0];
    struct sim_session *client = scenario_connect(sim, 0);
    char value[80] = "";
    char line[128];
    scenario_noise(value, sizeof value - 1, 1);
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(line, sizeof line, "%s %s\n", calls[i][0], value);
        send_all(client, "", line, "");
        expect(client, starts_with(line, "SET") ? "+OK " : ":1 ", COUNT);
    }

    /* A restart empties the caches. */
    sim_run_for(sim, 200);
    for (uint32_t i = 0; i < 3; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TRUE(sim_start(sim, i));
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    if (is_sharded) reset(sim);
    client = scenario_connect(sim, follower_of(sim));
    for (uint32_t i = 0; i < count; i++) {
        send_all(client, calls[i][1], calls[i][2], calls[i][3]);
        const uint32_t rounds = count_rounds(sim, client);
        if (rounds == 0 || rounds > (is_sharded ? 5 : 2))
            fail_msg("%u rounds: %s%s", rounds, calls[i][1], calls[i][2]);
    }
    scenario_end(sim);
}

TEST(pipelines, forwarded_reads_run_in_parallel)
{
    expect_parallel_reads(scenario_begin(3, 3, 1), false);
}

TEST(pipelines, reads_across_shards_run_in_parallel)
{
    expect_parallel_reads(begin(1), true);
}

/* The disk may be why the leader is replaced. Both a pipeline and a long MGET, which is a job, have reads in flight. */
TEST(pipelines, reads_follow_the_leader_without_waiting_for_the_old_disk)
{
    struct sim *sim = scenario_begin(3, 3, 1);
    struct sim_session *clients[] = {scenario_connect(sim, 0), NULL, NULL};
    struct buf keys = {0};
    char value[80] = "";
    scenario_noise(value, sizeof value - 1, 1);
    for (uint32_t i = 1; i <= 300; i++) sim_session_send(clients[0], "SET %u %s", i, value);
    expect(clients[0], "+OK ", 300);
    sim_run_for(sim, 200);
    for (uint32_t i = 0; i < 3; i++) sim_crash(sim, i, false);
    for (uint32_t i = 0; i < 3; i++) EXPECT_TRUE(sim_start(sim, i));
    EXPECT_TRUE(sim_wait_leader(sim, 5000));
    sim_run_for(sim, 500);

    const uint32_t leader = sim_leader(sim);
    struct sim_node *node = &sim->nodes[leader];
    node->disk.cold_percent = 100;
    node->disk.read_delay = 5 * SIM_SECOND;
    repeat(&keys, " %", FETCH_COUNT_MAX + 1);
    for (uint32_t i = 0; i < 3; i++) clients[i] = scenario_connect(sim, (leader + i) % 3);
    for (uint32_t i = 0; i < 2; i++)
        sim_session_send(clients[i], "MGET%.*s", (int)keys.size, (const char *)keys.data);
    sim_session_send(clients[2], "MGET 1 2\nGET 3");

    /* The first attempt's reads complete, and the jobs begin theirs. */
    sim_run_for(sim, 20);
    node->disk.read_delay = 0;
    sim_disk_settle(&node->disk);
    node->disk.read_delay = 5 * SIM_SECOND;
    sim_run_for(sim, 20);
    EXPECT_EQ(sim_session_receive(clients[2], 20)[0], '*');
    EXPECT_EQ(sim_session_receive(clients[2], 20)[0], '$');
    sim_session_send(clients[2], "MGET 298 299\nGET 300");
    sim_run_for(sim, 20);
    EXPECT_EQ(node->core->shard->jobs.count, 2);

    EXPECT_TEXT(scenario_ask(sim, NOBODY, "FAILOVER"), OK_REPLY);
    for (uint32_t i = 0; i < 3; i++) EXPECT_EQ(sim_session_receive(clients[i], 1000)[0], '*');
    node->disk.read_delay = 0;
    sim_disk_settle(&node->disk);
    buf_close(&keys);
    scenario_end(sim);
}

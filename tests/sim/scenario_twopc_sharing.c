/* Keys that a pipeline or a transaction across shards only reads. */
#include "node/engine/cluster_version.h"
#include "tests/sim/scenario_twopc.h"
#include "node/engine/jobs/job_inner.h"
#include "node/replication/bus/bus.h"

#define CLIENT_COUNT 12u
#define READ_AND_WRITE                                                                             \
    "EVAL \"redis.call('set', KEYS[1], 1) return redis.call('exists', KEYS[2])\" 2"

static uint64_t lock_wait_count(struct sim *sim)
{
    return leader_of(sim, COORDINATOR)->distributed.stats.lock_wait_count +
           leader_of(sim, PARTICIPANT)->distributed.stats.lock_wait_count;
}

static void connect_all(struct sim *sim, struct sim_session **clients)
{
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) clients[i] = scenario_connect(sim, 0);
}

/* All clients write a key of their own between @before and @after, at once. */
static void run_all(struct sim *sim, const char *before, const char *after, uint32_t reply_count)
{
    struct sim_session *clients[CLIENT_COUNT];
    connect_all(sim, clients);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        sim_session_send(clients[i], "%s {c}%u %s", before, i, after);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        for (uint32_t k = 0; k < reply_count; k++) {
            const char *reply = receive(clients[i]);
            if (reply[0] == '-' || reply[0] == 0) fail_msg("%s: %s", before, reply);
        }
        sim_session_close(clients[i]);
    }
    check_twopc_finish(sim);
}

TEST(twopc_sharing, readers_of_a_key_do_not_wait_for_each_other)
{
    struct sim *sim = begin_cluster(61, true);
    const uint64_t count = lock_wait_count(sim);
    run_all(sim, "GET p\r\nSET", "1", 2);
    run_all(sim, "SET", "1\r\nGET p", 2);
    run_all(sim, "MULTI\r\nSET", "1\r\nMGET p c\r\nEXEC", 4);
    run_all(sim, "WATCH c p\r\nMULTI\r\nSET", "1\r\nEXEC", 4);
    run_all(sim, READ_AND_WRITE, "p", 1);
    run_all(sim, "EVAL \"redis.call('set', KEYS[2], redis.call('get', 'p'))\" 2 p", "", 1);
    EXPECT_EQ(lock_wait_count(sim), count);
    EXPECT_EQ(cluster_version_logged(leader_of(sim, PARTICIPANT)), WIRE_LEVEL_CHUNKS);
    scenario_end(sim);
}

TEST(twopc_sharing, intents_take_turns_while_a_replica_runs_an_older_release)
{
    struct sim *sim = begin_cluster(62, true);
    sim_core(sim, PARTICIPANT, 0)->core->peers->self_level = WIRE_LEVEL_JSON;
    sim_run_for(sim, 2000);
    run_all(sim, "SET", "1\r\nGET p", 2);
    EXPECT_LT(0, lock_wait_count(sim));
    EXPECT_LT(cluster_version_logged(leader_of(sim, PARTICIPANT)), WIRE_LEVEL_CHUNKS);
    scenario_end(sim);
}

TEST(twopc_sharing, upgrades_lose_no_update_and_cause_few_restarts)
{
    struct sim *sim = begin(63);
    run_all(sim, "EVAL \"redis.call('set', 'p', redis.call('get', 'p') + 1)\" 1", "", 1);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "GET p"), "$2\r\n12\r\n");
    EXPECT_LE(leader_of(sim, COORDINATOR)->distributed.stats.restart_count, 2 * CLIENT_COUNT);
    scenario_end(sim);
}

/* Returns the reply to @line, while the key "p" always has readers. */
static const char *call_among_readers(struct sim_session *writer, const char *line, uint32_t ms_max)
{
    struct sim_session *clients[CLIENT_COUNT];
    const char *reply = "";
    uint32_t read_count = 0;
    uint32_t ms = 0;
    connect_all(writer->sim, clients);
    for (; reply[0] == 0; ms++) {
        EXPECT_LT(ms, ms_max);
        for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
            if (ms != i && sim_session_receive(clients[i], 0)[0] != ':') continue;
            sim_session_send(clients[i], READ_AND_WRITE " {b}%u p", i);
            read_count++;
        }
        if (ms == 50) sim_session_send(writer, "%s", line);
        reply = sim_session_receive(writer, 1);
    }
    EXPECT_LT(ms * CLIENT_COUNT / 50, read_count);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) sim_session_close(clients[i]);
    return reply;
}

TEST(twopc_sharing, overlapping_reader_queues_behind_a_waiting_write)
{
    struct sim *sim = begin(64);
    struct sim_session *first = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    struct sim_session *second = scenario_connect(sim, 0);
    sim_shard_leader(sim, COORDINATOR)->config.slice_units = 64;
    sim->slice_time = 1000;
    sim_session_send(first, "EVAL \"redis.call('get', 'p') for _ = 1, 1000000 do end\" 1 c");
    sim_run_for(sim, 50);
    sim_session_send(writer, "SET p 1");
    EXPECT_TEXT(sim_session_receive(writer, 50), "");

    EXPECT_TEXT(scenario_call(second, "EVAL \"return redis.call('get', 'p')\" 1 b"), ONE(1));
    EXPECT_TEXT(receive(first), NIL);
    EXPECT_TEXT(receive(writer), OK_REPLY);
    scenario_end(sim);
}

TEST(twopc_sharing, overlapping_readers_starve_no_writer)
{
    struct sim *sim = begin(64);
    struct sim_session *writer = scenario_connect(sim, 0);
    EXPECT_TEXT(call_among_readers(writer, "SET p 1", 200), OK_REPLY);
    EXPECT_TEXT(call_among_readers(writer, "MSET c 1 p 2", 200), OK_REPLY);
    EXPECT_TEXT(
        call_among_readers(
            writer, "EVAL \"redis.call('get', 'p') return redis.call('incr', 'p')\" 1 c", 200),
        ":3\r\n");
    scenario_end(sim);
}

/* Leaves an intent of @line in doubt. */
static void lose_coordinator(struct sim *sim, const char *line)
{
    struct sim_session *client = scenario_connect(sim, 0);
    send_until(client, line, PREPARED);
    sim->net.cut_shards = 1u << COORDINATOR;
    sim_run_for(sim, 3000);
    assert_non_null(sim->twopc.intents);
}

static void recover(struct sim *sim)
{
    sim_net_heal(sim);
    check_twopc_finish(sim);
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "SET p 5"), OK_REPLY);
    scenario_end(sim);
}

/* The start of a script that runs as a job. */
#define LONG_READ "EVAL \"local p for i = 1, 5000 do p = redis.call('get', 'p') end "

static void expect_readable(struct sim *sim)
{
    for (uint32_t node = 0; node < 3; node++) {
        struct sim_session *client = scenario_connect(sim, node);
        EXPECT_TEXT(scenario_call(client, "GET p"), ONE(0));
        EXPECT_TEXT(scenario_call(client, "MGET b p"), TWO(0, 0));
        EXPECT_TEXT(scenario_call(client, "EVAL \"return redis.call('get', 'p')\" 1 p"), ONE(0));
        EXPECT_TEXT(scenario_call(client, LONG_READ "return p\" 1 p"), ONE(0));
        EXPECT_TEXT(scenario_call(client, READ_AND_WRITE " {b}1 p"), ":1\r\n");
        sim_session_close(client);
    }
}

TEST(twopc_sharing, read_lock_in_doubt_excludes_only_writers)
{
    static const char *const writes[] = {"SET p 1", "MSET b 1 p 1",
                                         "EVAL \"redis.call('del', 'p')\" 1 p",
                                         (LONG_READ "redis.call('del', 'p')\" 1 p")};
    struct sim *sim = begin(65);
    struct sim_session *client = scenario_connect(sim, 0);
    lose_coordinator(sim, "SET c 1\r\nGET p");
    expect_readable(sim);
    transfer(sim, PARTICIPANT, 0);
    expect_readable(sim);
    for (uint32_t i = 0; i < sizeof writes / sizeof writes[0]; i++)
        EXPECT_TRUE(starts_with(call_among_readers(client, writes[i], 5000), "-CLUSTERDOWN"));
    /* Without any job in the shard, only the check before the command finds the lock. */
    sim_run_for(sim, 200);
    EXPECT_TRUE(starts_with(scenario_call(client, writes[0]), "-CLUSTERDOWN"));
    EXPECT_TEXT(scenario_call(client, "KV.ROUTE 2"), OK_REPLY);
    EXPECT_TEXT(scenario_call(client, "KEYS *"), "*1\r\n" ONE(p));
    EXPECT_TRUE(starts_with(scenario_call(client, "FLUSHDB"), "-CLUSTERDOWN"));
    recover(sim);
}

TEST(twopc_sharing, large_intent_has_read_locks_too)
{
    struct sim *sim = begin(66);
    struct sim_session *client = scenario_connect(sim, 0);
    lose_coordinator(sim, "EVAL \"local keys = {'p'} for i = 2, 2500 do keys[i] = '{p}' .. i end "
                          "redis.call('mget', unpack(keys)) redis.call('set', '{p}2', 1)\" 1 c");
    EXPECT_EQ(leader_of(sim, PARTICIPANT)->intents.wide_databases, 1);
    expect_readable(sim);
    EXPECT_TRUE(starts_with(scenario_call(client, "GET {p}2"), "-CLUSTERDOWN"));
    EXPECT_TRUE(starts_with(scenario_call(client, "SET p 1"), "-CLUSTERDOWN"));
    recover(sim);
}

TEST(twopc_sharing, nothing_expires_under_a_read_lock)
{
    static const char *const reads[] = {"GET p", "MGET b p", "KV.GET p", "HGETALL {p}h"};
    struct sim *sim = begin(67);
    struct sim_session *client = scenario_connect(sim, 0);
    EXPECT_TEXT(scenario_call(client, "PEXPIRE p 5000"), ":1\r\n");
    EXPECT_TEXT(scenario_call(client, "HSETEX {p}h PX 5000 FIELDS 1 f 1"), ":1\r\n");
    lose_coordinator(sim, "SET c 1\r\nGET p\r\nHLEN {p}h");
    expect_readable(sim);
    sim_run_for(sim, 2500);
    for (uint32_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        const char *reply = scenario_call(client, reads[i]);
        if (!starts_with(reply, "-CLUSTERDOWN")) fail_msg("%s: %s", reads[i], reply);
    }
    recover(sim);
}

/* The younger transaction keeps c alive while it waits for p. */
TEST(twopc_sharing, older_reader_wounds_a_reader_that_pauses_expiry)
{
    struct sim *sim = begin(69);
    struct sim_session *older = scenario_connect(sim, PARTICIPANT);
    struct sim_session *younger = scenario_connect(sim, COORDINATOR);
    struct sim_host *host = &sim_shard_leader(sim, COORDINATOR)->host;
    const struct jobs *jobs = &leader_of(sim, COORDINATOR)->jobs;
    EXPECT_TEXT(scenario_call(younger, "SET c 1 PX 50"), OK_REPLY);
    host->held_types = 1u << BUS_TWOPC;
    sim_session_send(older, "MULTI\r\nINCR p\r\nGET c\r\nEXEC");
    sim_run_for(sim, 10);
    sim_session_send(younger, "MULTI\r\nGET c\r\nINCR p\r\nEXEC");
    RUN_UNTIL(sim, jobs->distributed_count > 0)
    /* As after the expiry of another key that it has read. */
    jobs->list[0]->eval.session->head.task.pauses_expiry = true;
    job_abort(jobs->list[0]);
    sim_wake(sim, sim_shard_leader(sim, COORDINATOR)->id);
    sim_run_for(sim, 60);
    EXPECT_NE(jobs->paused_ms, 0);

    sim_host_deliver_held(host);
    for (uint32_t i = 0; i < 6; i++) EXPECT_EQ(receive(i < 3 ? older : younger)[0], '+');
    EXPECT_TEXT(receive(older), "*2\r\n:1\r\n" NIL);
    EXPECT_TEXT(receive(younger), "*2\r\n" NIL ":2\r\n");
    EXPECT_EQ(leader_of(sim, PARTICIPANT)->distributed.stats.restart_count, 0);
    scenario_end(sim);
}

TEST(twopc_sharing, slow_links_do_not_split_a_batch)
{
    struct sim *sim = begin(68);
    struct sim_session *client = scenario_connect(sim, 0);
    const struct distributed_stats *stats = &leader_of(sim, COORDINATOR)->distributed.stats;
    const uint64_t count = stats->write_count;
    for (uint32_t i = 0; i < SHARD_COUNT * 9; i++)
        sim->net.link_delay[i / 9][i / 3 % 3][i % 3] = 100 * SIM_MS;
    sim->net.cut_share = 0; /* The pipeline must arrive in one piece. */
    sim_session_send(client, "INCR c\r\nINCR p\r\nINCR b");
    for (uint32_t i = 0; i < 3; i++) EXPECT_TEXT(receive(client), ":1\r\n");
    EXPECT_EQ(stats->write_count, count + 1);
    memset(sim->net.link_delay, 0, sizeof sim->net.link_delay);
    scenario_end(sim);
}

TEST(twopc_sharing, long_read_in_a_pipeline_delays_no_writer)
{
    static const char *const lines[] = {"SET c 1\r\nLPOS {p}list x", "LPOS {p}list x\r\nSET c 1"};
    struct sim *sim = begin(69);
    struct sim_session *reader = scenario_connect(sim, 0);
    struct sim_session *writer = scenario_connect(sim, 0);
    EXPECT_TEXT(
        scenario_call(writer,
                      "EVAL \"for i = 1, 9000 do redis.call('rpush', KEYS[1], i) end\" 1 {p}list"),
        NIL);
    sim_shard_leader(sim, PARTICIPANT)->config.slice_units = 64;
    sim->slice_time = 4000;
    for (uint32_t i = 0; i < 2; i++) {
        sim_session_send(reader, "%s", lines[i]);
        sim_run_for(sim, 30);
        EXPECT_EQ(scenario_call(writer, "RPUSH {p}list 0")[0], ':');
        EXPECT_EQ(leader_of(sim, PARTICIPANT)->jobs.count, 1); /* The read still runs. */
        EXPECT_TEXT(receive(reader), i == 0 ? OK_REPLY : NIL);
        EXPECT_TEXT(receive(reader), i == 0 ? NIL : OK_REPLY);
    }
    scenario_end(sim);
}

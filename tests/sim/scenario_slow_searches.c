/* scenario_slow_searches.c - slow searches end in time, and delay no client that does not search.
 *
 * Database 0 is split, and database 1 is whole, in the shard that node 0 leads. An iteration takes a millisecond. */
#include "node/engine/jobs/job_admission.h"
#include "node/engine/jobs/job_inner.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/locks/lock_waiter.h"
#include "node/search/indexer.h"
#include "storage/store_changes.h"
#include "tests/sim/scenario_twopc.h"

#define DOCUMENT_COUNT 600u
#define SEARCHER_COUNT 40u
#define STEP " APPLY @n+1 AS n"
#define STEPS STEP STEP STEP STEP STEP STEP STEP STEP
/* By itself, it takes about half a second in one shard. */
#define SLOW_WITH(options)                                                                         \
    "FT.AGGREGATE i * LOAD 1 @n" options STEPS STEPS STEPS                                         \
    " FILTER @n>0 GROUPBY 0 REDUCE COUNT 0 AS c"
#define SLOW SLOW_WITH("")
#define SLOW_REPLY "*2\r\n:1\r\n*2\r\n$1\r\nc\r\n$3\r\n600\r\n"
#define LONG_WRITE                                                                                 \
    "EVAL \"for i = 1, 5 do redis.call('lrange', KEYS[1], 0, -1) end return redis.call('rpush', "  \
    "KEYS[1], 0)\" 1 list"
#define TIMEOUT_REPLY "-ERR Timeout limit was reached"

enum { SPLIT, WHOLE };

static uint64_t now_ms(const struct sim *sim)
{
    return sim->now / SIM_MS;
}

/* A core with a slow search rightly never sleeps. */
static void run_for(struct sim *sim, uint64_t ms)
{
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].spin_count = 0;
    sim_run_for(sim, ms);
    scenario_healthy(sim);
}

static const char *await_reply(struct sim_session *client)
{
    for (uint32_t ms = 0;; ms++) {
        const char *reply = sim_session_receive(client, 0);
        if (reply[0] != 0) return reply;
        EXPECT_LT(ms, 30000);
        run_for(client->sim, 1);
    }
}

static const char *call(struct sim_session *client, const char *line)
{
    sim_session_send(client, "%s", line);
    return await_reply(client);
}

static struct sim_session *connect_to(struct sim *sim, uint32_t node, uint32_t database)
{
    struct sim_session *client = scenario_connect(sim, node);
    EXPECT_TEXT(call(client, database == SPLIT ? "SELECT 0" : "SELECT 1"), OK_REPLY);
    return client;
}

/* Sends the @count commands of @lines as a transaction. Only the reply to EXEC remains. */
static void send_transaction(struct sim_session *client, const char *lines, uint32_t count)
{
    sim_session_send(client, "MULTI\r\n%s", lines);
    for (uint32_t i = 0; i <= count; i++) EXPECT_EQ(await_reply(client)[0], '+');
    sim_session_send(client, "EXEC");
}

static struct sim *begin_with_documents(uint64_t seed, uint32_t database)
{
    struct sim *sim = begin(seed);
    struct sim_session *client = connect_to(sim, 0, database);
    EXPECT_TEXT(call(client, "FT.CREATE i PREFIX 1 d SCHEMA n NUMERIC"), OK_REPLY);
    for (uint32_t i = 0; i < DOCUMENT_COUNT; i++) sim_session_send(client, "HSET d%u n %u", i, i);
    for (uint32_t i = 0; i < DOCUMENT_COUNT; i++) EXPECT_TEXT(await_reply(client), ":1\r\n");
    EXPECT_TEXT(
        call(client, "EVAL \"for i = 1, 3000 do redis.call('rpush', KEYS[1], i) end\" 1 list"),
        NIL);
    run_for(sim, 200);
    sim_session_close(client);
    sim->slice_time = SIM_MS;
    for (uint32_t i = 0; i < sim->core_count; i++) sim->nodes[i].config.slice_units = 256;
    return sim;
}

static uint32_t search_job_count(struct sim *sim)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < sim->core_count; i++) {
        const struct jobs *jobs = &sim->nodes[i].core->shard->jobs;
        count += jobs->search_count + jobs->distributed_search_count;
    }
    return count;
}

static uint64_t duration_ms(struct sim_session *client, const char *line)
{
    const uint64_t begun_ms = now_ms(client->sim);
    EXPECT_NE(call(client, line)[0], '-');
    return now_ms(client->sim) - begun_ms;
}

/* The @client has sent its search at @sent_ms. */
static void expect_timeout(struct sim_session *client, uint64_t sent_ms, uint64_t timeout_ms,
                           uint64_t slack_ms)
{
    assert_non_null(strstr(await_reply(client), TIMEOUT_REPLY));
    EXPECT_LE(sent_ms + timeout_ms - 5, now_ms(client->sim));
    EXPECT_LE(now_ms(client->sim), sent_ms + timeout_ms + slack_ms);
}

/* ---- many searches --------------------------------------------------------------------------- */

static void crowd(uint32_t database, bool uses_transactions)
{
    static const char *const reads[] = {
        "LRANGE list 0 -1", "EVAL_RO \"return #redis.call('lrange', KEYS[1], 0, -1)\" 1 list"};
    struct sim *sim = begin_with_documents(1 + database, database);
    struct sim_session *reader = connect_to(sim, 0, database);
    struct sim_session *searchers[SEARCHER_COUNT];
    uint64_t alone_ms[2];
    for (uint32_t i = 0; i < 2; i++) alone_ms[i] = duration_ms(reader, reads[i]);
    EXPECT_LT(30, alone_ms[0]);
    /* The searches run where the list is read. */
    uint32_t node = 0;
    while (database == SPLIT && !check_owner_has(&sim->shards[node], "list")) node++;
    for (uint32_t i = 0; i < SEARCHER_COUNT; i++) searchers[i] = connect_to(sim, node, database);

    const uint64_t sent_ms = now_ms(sim);
    for (uint32_t i = 0; i < SEARCHER_COUNT; i++)
        sim_session_send(searchers[i], uses_transactions ? "MULTI\r\n%s\r\nEXEC" : "%s",
                         SLOW_WITH(" TIMEOUT 1000"));
    run_for(sim, 200);
    EXPECT_LE(JOBS_SEARCH_MAX, search_job_count(sim));
    for (uint32_t i = 0; i < 2; i++) EXPECT_LE(duration_ms(reader, reads[i]), alone_ms[i] * 3 / 2);

    for (uint32_t i = 0; i < SEARCHER_COUNT; i++) {
        for (uint32_t queued = 0; queued < 2 && uses_transactions; queued++)
            EXPECT_EQ(await_reply(searchers[i])[0], '+');
        expect_timeout(searchers[i], sent_ms, 1000, 400);
    }
    run_for(sim, 20);
    EXPECT_EQ(search_job_count(sim), 0);
    scenario_end(sim);
}

TEST(slow_searches, many_end_in_time_and_hardly_slow_other_long_reads)
{
    crowd(WHOLE, false);
}

TEST(slow_searches, so_do_many_of_a_split_database)
{
    crowd(SPLIT, false);
}

TEST(slow_searches, so_do_many_in_transactions)
{
    crowd(WHOLE, true);
}

TEST(slow_searches, so_do_many_in_transactions_across_shards)
{
    crowd(SPLIT, true);
}

TEST(slow_searches, a_transaction_times_out_while_it_waits_for_a_place)
{
    for (uint32_t database = SPLIT; database <= WHOLE; database++) {
        struct sim *sim = begin_with_documents(15, database);
        struct sim_session *client = connect_to(sim, 0, database);
        struct sim_session *searchers[SEARCHER_COUNT];
        for (uint32_t i = 0; i < SEARCHER_COUNT; i++) searchers[i] = connect_to(sim, 0, database);
        for (uint32_t i = 0; i < SEARCHER_COUNT; i++)
            sim_session_send(searchers[i], "MULTI\r\n%s\r\nEXEC", SLOW_WITH(" TIMEOUT 0"));
        run_for(sim, 50);
        send_transaction(client, "GET k\r\n" SLOW_WITH(" TIMEOUT 200"), 2);
        expect_timeout(client, now_ms(sim), 200, 120);
        for (uint32_t i = 0; i < SEARCHER_COUNT; i++) sim_session_close(searchers[i]);
        scenario_end(sim);
    }
}

/* The work of an iteration is what a real read pays for. */
TEST(slow_searches, they_get_a_quarter_of_their_slices_beside_another_read)
{
    struct sim *sim = begin_with_documents(3, WHOLE);
    struct sim_session *searcher = connect_to(sim, 0, WHOLE);
    struct sim_session *reader = connect_to(sim, 0, WHOLE);
    const uint64_t alone_ms = duration_ms(searcher, SLOW);
    const uint64_t sent_ms = now_ms(sim);
    sim_session_send(searcher, SLOW);
    while (searcher->in.size == 0) (void)duration_ms(reader, "LRANGE list 0 -1");
    EXPECT_TEXT(await_reply(searcher), SLOW_REPLY);
    EXPECT_LE(2 * alone_ms, now_ms(sim) - sent_ms);
    EXPECT_LE(now_ms(sim) - sent_ms, 5 * alone_ms);
    scenario_end(sim);
}

TEST(slow_searches, one_that_waits_for_a_place_ends_at_its_own_deadline)
{
    struct sim *sim = begin_with_documents(4, WHOLE);
    struct sim_session *client = connect_to(sim, 0, WHOLE);
    struct sim_session *others[JOBS_SEARCH_MAX];
    for (uint32_t i = 0; i < JOBS_SEARCH_MAX; i++) {
        others[i] = connect_to(sim, 0, WHOLE);
        sim_session_send(others[i], SLOW_WITH(" TIMEOUT 0"));
    }
    run_for(sim, 50);
    sim_session_send(client, SLOW_WITH(" TIMEOUT 200"));
    expect_timeout(client, now_ms(sim), 200, 160);
    EXPECT_EQ(search_job_count(sim), JOBS_SEARCH_MAX);
    for (uint32_t i = 0; i < JOBS_SEARCH_MAX; i++) sim_session_close(others[i]);
    run_for(sim, 1000);
    scenario_end(sim);
}

TEST(slow_searches, one_that_waits_for_a_place_keeps_no_claim_on_a_key)
{
    struct sim *sim = begin_with_documents(12, WHOLE);
    struct sim_session *script = connect_to(sim, 0, WHOLE);
    struct sim_session *client = connect_to(sim, 0, WHOLE);
    struct sim_session *others[JOBS_SEARCH_MAX];
    EXPECT_TEXT(call(client, "WATCH watched"), OK_REPLY);
    sim_session_send(script, LONG_WRITE);
    RUN_UNTIL(sim, leader_of(sim, 0)->jobs.write_set_count == 1)
    send_transaction(client, "LRANGE list 0 -1\r\n" SLOW, 2);
    RUN_UNTIL(sim, lock_waiter_exists(leader_of(sim, 0)))
    for (uint32_t i = 0; i < JOBS_SEARCH_MAX; i++) {
        others[i] = connect_to(sim, 0, WHOLE);
        sim_session_send(others[i], SLOW_WITH(" TIMEOUT 2000"));
    }
    EXPECT_EQ(await_reply(script)[0], ':');

    EXPECT_LE(duration_ms(script, LONG_WRITE), 500);
    EXPECT_TRUE(job_admission_has_waiters(leader_of(sim, 0), JOB_POOL_SEARCHES));
    assert_non_null(strstr(await_reply(client), SLOW_REPLY));
    scenario_end(sim);
}

/* ---- one timeout ----------------------------------------------------------------------------- */

static void set_default_timeout(struct sim *sim, uint64_t timeout_ms)
{
    for (uint32_t i = 0; i < sim->core_count; i++)
        sim->nodes[i].config.search_timeout_ms = timeout_ms;
}

/* The build makes no progress until it is resumed. */
static void set_building(struct sim_node *node, bool is_stuck)
{
    const struct indexer_index *found = indexer_next(node->core, NULL);
    while (!slice_equal(schema_key_name(found->key), slice_text("i")))
        found = indexer_next(node->core, found);
    struct indexer_index *index = indexer_find(node->core, found->key);
    store_changes(node->core->shard->store)->is_due = index->is_building = true;
    index->retry_ms = is_stuck ? UINT64_MAX : 0;
    sim_wake(node->sim, node->id);
}

TEST(slow_searches, the_leader_gets_only_the_time_that_a_follower_has_left)
{
    struct sim *sim = begin_with_documents(5, WHOLE);
    struct sim_session *client = connect_to(sim, 1, WHOLE);
    struct sim_node *follower = sim_core(sim, 0, 1);
    const uint64_t alone_ms = duration_ms(client, SLOW);
    set_default_timeout(sim, alone_ms * 5 / 4);

    const uint64_t sent_ms = now_ms(sim);
    sim_session_send(client, SLOW);
    run_for(sim, alone_ms / 2);
    EXPECT_EQ(follower->core->shard->jobs.search_count, 1);
    set_building(follower, true);
    job_abort(follower->core->shard->jobs.list[0]);
    run_for(sim, 20);
    EXPECT_EQ(leader_of(sim, 0)->jobs.search_count, 1);
    expect_timeout(client, sent_ms, alone_ms * 5 / 4, 20);
    set_building(follower, false);
    scenario_end(sim);
}

TEST(slow_searches, a_stalled_replica_does_not_extend_a_timeout)
{
    struct sim *sim = begin_with_documents(6, SPLIT);
    struct sim_session *client = connect_to(sim, 0, SPLIT);
    sim_freeze(sim, sim_core(sim, PARTICIPANT, 0)->id, 400);
    sim_session_send(client, "FT.SEARCH i * TIMEOUT 100");
    expect_timeout(client, now_ms(sim), 100, 10);
    run_for(sim, 1000);
    EXPECT_TEXT(call(client, SLOW), SLOW_REPLY);
    scenario_end(sim);
}

/* The first round waits for the indexer, which unlike a build counts toward the default. */
TEST(slow_searches, the_rounds_share_the_default_timeout)
{
    struct sim *sim = begin_with_documents(7, SPLIT);
    struct sim_session *client = connect_to(sim, 0, SPLIT);
    struct core *core = sim_core(sim, PARTICIPANT, 0)->core;
    struct indexer_index *index = indexer_find(core, indexer_next(core, NULL)->key);
    const uint64_t alone_ms = duration_ms(client, SLOW);
    set_default_timeout(sim, 2 * alone_ms);
    index->retry_ms = UINT64_MAX;
    EXPECT_TEXT(call(client, "HSET d{p} n 0"), ":1\r\n");

    const uint64_t sent_ms = now_ms(sim);
    sim_session_send(client, SLOW);
    run_for(sim, alone_ms * 3 / 2);
    index->retry_ms = 0;
    sim_wake(sim, sim_core(sim, PARTICIPANT, 0)->id);
    expect_timeout(client, sent_ms, 2 * alone_ms, 20);
    scenario_end(sim);
}

static void wait_for_build(uint32_t database, bool uses_transaction)
{
    struct sim *sim = begin_with_documents(8, database);
    struct sim_session *clients[] = {connect_to(sim, 1, database), connect_to(sim, 1, database)};
    const char *const lines[] = {SLOW, SLOW_WITH(" TIMEOUT 300")};
    const uint32_t shard = database == SPLIT ? PARTICIPANT : 0;
    const uint64_t timeout_ms = 2 * duration_ms(clients[0], SLOW);
    set_default_timeout(sim, timeout_ms);
    for (uint32_t i = 0; i < sim->node_count; i++) set_building(sim_core(sim, shard, i), true);

    for (uint32_t i = 0; i < 2; i++) {
        if (uses_transaction) send_transaction(clients[i], lines[i], 1);
        if (!uses_transaction) sim_session_send(clients[i], "%s", lines[i]);
    }
    expect_timeout(clients[1], now_ms(sim), 300, 160);
    for (uint64_t ms = 0; ms < 2 * timeout_ms; ms += 10) run_for(sim, 10);
    EXPECT_EQ(clients[0]->in.size, 0);
    for (uint32_t i = 0; i < sim->node_count; i++) set_building(sim_core(sim, shard, i), false);
    EXPECT_TEXT(await_reply(clients[0]), uses_transaction ? "*1\r\n" SLOW_REPLY : SLOW_REPLY);
    scenario_end(sim);
}

TEST(slow_searches, only_an_explicit_timeout_bounds_the_wait_for_a_build)
{
    for (uint32_t i = 0; i < 4; i++) wait_for_build(i % 2, i >= 2);
}

/* Places go to the oldest commands, so these would starve other searches if they kept their age. With slow links,
 * they are in an attempt for most of the time. */
TEST(slow_searches, transactions_that_wait_for_a_build_starve_no_other_search)
{
    struct sim *sim = begin_with_documents(8, SPLIT);
    struct sim_session *client = connect_to(sim, 0, SPLIT);
    struct sim_session *waiters[SEARCHER_COUNT];
    EXPECT_TEXT(call(client, "FT.CREATE j PREFIX 1 e SCHEMA n NUMERIC"), OK_REPLY);
    for (uint32_t i = 0; i < SEARCHER_COUNT; i++) waiters[i] = connect_to(sim, 0, SPLIT);
    run_for(sim, 200);
    for (uint32_t i = 0; i < sim->node_count; i++)
        set_building(sim_core(sim, PARTICIPANT, i), true);
    sim->net.delay_min = sim->net.delay_max = 15 * SIM_MS;
    for (uint32_t i = 0; i < SEARCHER_COUNT; i++)
        sim_session_send(waiters[i], "MULTI\r\nFT.SEARCH i * LIMIT 0 0\r\nEXEC");
    run_for(sim, 500);

    send_transaction(client, "FT.SEARCH j * TIMEOUT 2000", 1);
    EXPECT_TEXT(await_reply(client), "*1\r\n*1\r\n:0\r\n");

    sim->net.delay_min = sim->net.delay_max = 100;
    for (uint32_t i = 0; i < sim->node_count; i++)
        set_building(sim_core(sim, PARTICIPANT, i), false);
    for (uint32_t i = 0; i < SEARCHER_COUNT; i++) {
        EXPECT_TEXT(await_reply(waiters[i]), OK_REPLY);
        EXPECT_TEXT(await_reply(waiters[i]), "+QUEUED\r\n");
        EXPECT_TEXT(await_reply(waiters[i]), "*1\r\n*1\r\n:600\r\n");
    }
    scenario_end(sim);
}

TEST(slow_searches, each_search_of_a_transaction_has_its_own_timeout)
{
    for (uint32_t database = SPLIT; database <= WHOLE; database++) {
        struct sim *sim = begin_with_documents(9, database);
        struct sim_session *client = connect_to(sim, 0, database);
        const uint64_t timeout_ms = 2 * duration_ms(client, SLOW);
        set_default_timeout(sim, timeout_ms);
        send_transaction(client, SLOW "\r\n" SLOW "\r\n" SLOW, 3);
        EXPECT_TEXT(await_reply(client), "*3\r\n" SLOW_REPLY SLOW_REPLY SLOW_REPLY);
        scenario_end(sim);
    }
}

/* Each write in the set @shards makes the searches lose their snapshots. They take turns, and no timeout ends them. */
static void lose_snapshots(uint32_t shards, bool uses_transactions)
{
    enum { CLIENT_COUNT = 4 };
    struct sim *sim = begin_with_documents(14, SPLIT);
    struct sim_session *writer = connect_to(sim, 0, SPLIT);
    struct sim_session *clients[CLIENT_COUNT];
    uint32_t reply_counts[CLIENT_COUNT] = {0};
    const char *format = uses_transactions ? "MULTI\r\n%s\r\nEXEC" : "%s";
    for (uint32_t i = 0; i < sim->core_count; i++)
        sim->nodes[i].config.snapshot_size_max = shards >> sim->nodes[i].shard_id & 1;
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        clients[i] = connect_to(sim, 0, SPLIT);
        sim_session_send(clients[i], format, SLOW_WITH(" TIMEOUT 0"));
    }

    for (uint32_t step = 0, total = 0; total < 4 * CLIENT_COUNT; step++) {
        EXPECT_LT(step, uses_transactions ? 100 : 1000);
        for (uint32_t i = 0; i < 10; i++) sim_session_send(writer, "HSET d%u n %u", i, step);
        for (uint32_t i = 0; i < 10; i++) EXPECT_TEXT(await_reply(writer), ":0\r\n");
        run_for(sim, 30);
        for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
            const char *reply = sim_session_receive(clients[i], 0);
            if (reply[0] == 0 || reply[0] == '+') continue;
            assert_non_null(strstr(reply, JOB_SNAPSHOT_EXHAUSTED_TEXT));
            reply_counts[i]++;
            total++;
            sim_session_send(clients[i], format, SLOW_WITH(" TIMEOUT 0"));
        }
    }
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        EXPECT_LE(3, reply_counts[i]);
        sim_session_close(clients[i]);
    }
    scenario_end(sim);
}

TEST(slow_searches, one_that_keeps_losing_its_snapshots_across_shards_fails)
{
    lose_snapshots(UINT32_MAX, false);
    for (uint32_t shard = 0; shard < SHARD_COUNT; shard++) lose_snapshots(1u << shard, true);
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* WATCH makes the transaction take locks even within one shard. */
static void write_beside_transaction(uint32_t database)
{
    struct sim *sim = begin_with_documents(10, database);
    struct sim_session *searcher = connect_to(sim, 0, database);
    struct sim_session *writer = connect_to(sim, 1, database);
    EXPECT_TEXT(call(searcher, "WATCH watched"), OK_REPLY);
    send_transaction(searcher,
                     "HGET d1 n\r\n" SLOW "\r\nHGET d2 n\r\nPING\r\n" SLOW "\r\nHGET d3 n", 6);
    run_for(sim, 60);
    for (uint32_t i = 0; i < 6; i++) {
        sim_session_send(writer, "DEL d%u", i);
        EXPECT_TEXT(await_reply(writer), ":1\r\n");
    }
    EXPECT_TEXT(call(writer, "SET watched 1"), OK_REPLY);
    EXPECT_LT(0, search_job_count(sim));
    EXPECT_TEXT(await_reply(searcher),
                "*6\r\n" ONE(1) SLOW_REPLY ONE(2) "+PONG\r\n" SLOW_REPLY ONE(3));
    scenario_end(sim);
}

TEST(slow_searches, writes_continue_beside_a_transaction_that_needs_locks)
{
    write_beside_transaction(WHOLE);
}

TEST(slow_searches, writes_continue_beside_a_transaction_across_shards)
{
    write_beside_transaction(SPLIT);
}

TEST(slow_searches, a_later_command_of_the_transaction_sees_the_same_state)
{
    struct sim *sim = begin_with_documents(11, SPLIT);
    struct sim_session *searcher = connect_to(sim, 0, SPLIT);
    struct sim_session *writer = connect_to(sim, 1, SPLIT);
    send_transaction(searcher, SLOW "\r\nDBSIZE", 2);
    run_for(sim, 60);
    EXPECT_TEXT(call(writer, "DEL d1"), ":1\r\n");
    EXPECT_LT(0, search_job_count(sim));
    EXPECT_TEXT(await_reply(searcher), "*2\r\n" SLOW_REPLY ":604\r\n");
    scenario_end(sim);
}

TEST(slow_searches, a_postponed_search_keeps_its_database_and_its_place_in_the_reply)
{
    struct sim *sim = begin_with_documents(12, SPLIT);
    struct sim_session *client = connect_to(sim, 1, WHOLE);
    EXPECT_TEXT(call(client, "FT.CREATE i SCHEMA n NUMERIC"), OK_REPLY);
    EXPECT_TEXT(call(client, "HSET d1 n 7"), ":1\r\n");
    send_transaction(
        client,
        "FT.SEARCH i * LIMIT 0 0\r\nSELECT 0\r\n" SLOW "\r\nHGET d1 n\r\nSELECT 1\r\nHGET d1 n", 6);
    EXPECT_TEXT(await_reply(client),
                "*6\r\n*1\r\n:1\r\n" OK_REPLY SLOW_REPLY ONE(1) OK_REPLY ONE(7));
    EXPECT_TEXT(call(client, "HGET d1 n"), ONE(7));
    scenario_end(sim);
}

/* A snapshot from before that lock could miss a write that precedes the value of the key. */
TEST(slow_searches, a_transaction_opens_its_snapshot_after_it_has_its_keys_in_other_shards)
{
    struct sim *sim = begin_with_documents(14, WHOLE);
    struct sim_session *searcher = connect_to(sim, 0, WHOLE);
    struct sim_session *writer = connect_to(sim, 0, WHOLE);
    for (uint32_t i = 0; i < sim->node_count; i++)
        sim_freeze(sim, sim_core(sim, PARTICIPANT, i)->id, 150);
    send_transaction(
        searcher, "HGET d1 n\r\nFT.SEARCH i * LIMIT 0 0\r\nSELECT 0\r\nEXISTS {p}none\r\nSELECT 1",
        5);
    run_for(sim, 40);
    EXPECT_TEXT(call(writer, "DEL d2"), ":1\r\n");
    EXPECT_EQ(searcher->in.size, 0);
    EXPECT_TEXT(await_reply(searcher), "*5\r\n" ONE(1) "*1\r\n:599\r\n" OK_REPLY ":0\r\n" OK_REPLY);
    scenario_end(sim);
}

/* An earlier snapshot could miss a write that precedes the connection's own. */
TEST(slow_searches, a_transaction_opens_its_snapshot_after_the_earlier_commands_of_its_connection)
{
    struct sim *sim = begin_with_documents(15, WHOLE);
    scenario_shard_run(sim, "MOVE 1 2");
    scenario_shard_run(sim, "MOVE 2 1");
    struct sim_session *searcher = scenario_connect(sim, COORDINATOR);
    EXPECT_TEXT(call(searcher, "SELECT 2"), OK_REPLY);
    struct sim_session *writer = connect_to(sim, 0, WHOLE);
    EXPECT_TEXT(call(writer, "FT.SEARCH i * LIMIT 0 0"), "*1\r\n:600\r\n");
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if (i != COORDINATOR) sim_freeze(sim, sim_core(sim, COORDINATOR, i)->id, 150);
    }
    sim_session_send(searcher, "SET c 1\r\nMULTI\r\nEXISTS {c}none\r\nSELECT 1\r\n"
                               "FT.SEARCH i * LIMIT 0 0\r\nEXEC");
    run_for(sim, 40);
    EXPECT_TEXT(call(writer, "DEL d2"), ":1\r\n");
    EXPECT_EQ(searcher->in.size, 0);

    for (uint32_t i = 0; i < 5; i++) EXPECT_EQ(await_reply(searcher)[0], '+');
    EXPECT_TEXT(await_reply(searcher), "*3\r\n:0\r\n" OK_REPLY "*1\r\n:599\r\n");
    scenario_end(sim);
}

TEST(slow_searches, a_transaction_keeps_no_key_while_it_waits_for_a_build)
{
    struct sim *sim = begin_with_documents(13, SPLIT);
    struct sim_session *searcher = connect_to(sim, 0, SPLIT);
    struct sim_session *writer = connect_to(sim, 1, SPLIT);
    for (uint32_t i = 0; i < sim->node_count; i++)
        set_building(sim_core(sim, PARTICIPANT, i), true);
    send_transaction(searcher, "GET counter\r\n" SLOW, 2);
    for (uint32_t i = 0; i < 5; i++) {
        run_for(sim, 33);
        EXPECT_TEXT(call(writer, "SET counter 1"), OK_REPLY);
    }
    EXPECT_EQ(searcher->in.size, 0);
    for (uint32_t i = 0; i < sim->node_count; i++)
        set_building(sim_core(sim, PARTICIPANT, i), false);
    EXPECT_TEXT(await_reply(searcher), "*2\r\n" ONE(1) SLOW_REPLY);
    scenario_end(sim);
}

/* Workers during a loss of quorum, local commands in a forwarded pipeline, and the reported role. */
#include "tests/node/stage.h"

#define NO_LEADER "-CLUSTERDOWN no leader is known: the command was not executed, try again later"

/* Stops or resumes the nodes that the clients are not connected to. */
static void freeze_others(struct stage *stage, bool is_frozen)
{
    for (int node = 0; node < NODES; node++)
        stage->trio.members[node].is_frozen = is_frozen && node != stage->node;
}

/* Opens a stage with the default park. Client 0 belongs to a worker. */
static void open_with_worker(struct stage *stage, int node)
{
    stage_open(stage, node);
    core_of(stage, node)->config->park_ms = 2000;
    EXPECT_TEXT(ask(stage, 0, "CLIENT SETINFO LIB-NAME jobs"), "+OK");
    put(stage, 0, "BLPOP none 0.001\n");
    EXPECT_TEXT(await(stage, 0), "*-1");
}

TEST(workers, blocking_commands_wait_through_an_outage)
{
    static const struct {
        const char *wait, *write, *reply;
    } cases[] = {
        {"BRPOP q 0", "RPUSH q a\n", "*2 q a"},
        {"BLMOVE q d LEFT LEFT 0", "RPUSH q a\n", "a"},
        {"BLMPOP 0 1 q LEFT", "RPUSH q a\n", "*2 q *1 a"},
        {"BZPOPMIN q 0", "ZADD q 1 a\n", "*3 q a 1"},
        {"XREAD BLOCK 0 STREAMS s $", "XADD s 1 f v\n", "*1 *2 s *1 *2 1-0 *2 f v"},
        {"XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s 1 f v\n", "*1 *2 s *1 *2 1-0 *2 f v"},
    };
    for (uint32_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        struct stage stage;
        stage_open(&stage, (int)(i % 2));
        EXPECT_TEXT(ask(&stage, 0, "XGROUP CREATE s g $ MKSTREAM"), "+OK");
        EXPECT_TEXT(ask(&stage, 1, cases[i / 2].wait), "");
        freeze_others(&stage, true);
        trio_run(&stage.trio, 10000);
        freeze_others(&stage, false);
        trio_run(&stage.trio, 5000);
        put(&stage, 0, cases[i / 2].write);
        EXPECT_TEXT(await(&stage, 1), cases[i / 2].reply);
        stage_close(&stage);
    }
}

TEST(workers, a_feed_that_cannot_start_disconnects_only_a_worker)
{
    struct stage stage;
    open_with_worker(&stage, 1);
    freeze_others(&stage, true);
    put(&stage, 0, "KV.WATCH KEY k\n");
    put(&stage, 1, "KV.WATCH KEY k\n");
    trio_run(&stage.trio, 10000);
    EXPECT_TEXT(got(&stage, 0), "");
    EXPECT_TRUE(stage.clients[0].is_closed);
    EXPECT_TRUE(strstr(got(&stage, 1), "-CLUSTERDOWN") != NULL);
    stage_close(&stage);
}

TEST(workers, only_connections_of_a_worker_wait_longer_than_park)
{
    struct stage stage;
    open_with_worker(&stage, 1);
    EXPECT_TEXT(ask(&stage, 1, "CLIENT SETINFO LIB-NAME jobs"), "+OK");
    EXPECT_TEXT(ask(&stage, 2, "CLIENT SETINFO LIB-NAME shop"), "+OK");
    EXPECT_TEXT(ask(&stage, 3, "CLIENT SETINFO LIB-NAME kvclient"), "+OK");
    freeze_others(&stage, true);
    trio_run(&stage.trio, 4000);
    put(&stage, 1, "INCR n\n");
    put(&stage, 2, "INCR n\n");
    put(&stage, 3, "BLPOP q 0\n");
    trio_run(&stage.trio, 6000);
    EXPECT_TEXT(got(&stage, 2), NO_LEADER);
    EXPECT_TEXT(got(&stage, 3), NO_LEADER);
    freeze_others(&stage, false);
    EXPECT_TEXT(await(&stage, 1), ":1");
    stage_close(&stage);
}

TEST(workers, a_long_outage_closes_the_connection_without_an_error)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        open_with_worker(&stage, node);
        core_of(&stage, node)->config->park_ms = 100;
        EXPECT_TEXT(ask(&stage, 1, "BLPOP q 0"), "");
        EXPECT_TEXT(ask(&stage, 2, "CLIENT SETINFO LIB-NAME jobs"), "+OK");
        EXPECT_TEXT(ask(&stage, 3, "CLIENT SETINFO LIB-NAME jobs"), "+OK");
        freeze_others(&stage, true);
        put(&stage, 0, "INCR n\n");
        put(&stage, 2, "GET n\nINCR n\nINCR n\n");
        put(&stage, 3, "GET n\n");
        trio_run(&stage.trio, 8000);
        for (int client = 0; client < 4; client++) {
            EXPECT_TEXT(got(&stage, client), "");
            EXPECT_TRUE(stage.clients[client].is_closed);
        }
        stage_close(&stage);
    }
}

TEST(workers, nothing_is_executed_for_a_client_that_left_during_the_outage)
{
    struct stage stage;
    open_with_worker(&stage, 1);
    EXPECT_TEXT(ask(&stage, 2, "RPUSH q a"), ":1");
    freeze_others(&stage, true);
    trio_run(&stage.trio, 4000);
    put(&stage, 0, "LPOP q\n");
    put(&stage, 1, "BLPOP q 0\n");
    trio_run(&stage.trio, 3000);
    for (int i = 0; i < 2; i++) core_client_eof(core_of(&stage, 1), stage.clients[i].session);
    freeze_others(&stage, false);
    trio_run(&stage.trio, 5000);
    EXPECT_TEXT(ask(&stage, 2, "LLEN q"), ":1");
    stage_close(&stage);
}

TEST(workers, a_write_through_a_follower_happens_exactly_once)
{
    static const char *const writes[][2] = {{"INCR n\n", ":1"},
                                            {"MULTI\nINCR n\nEXEC\n", "+OK +QUEUED *1 :1"},
                                            {"EVAL \"return redis.call('INCR','n')\" 0\n", ":1"}};
    for (uint32_t i = 0; i < 3 * COUNT_OF(writes); i++) {
        for (uint64_t ms = 1; ms < 8; ms++) {
            struct stage stage;
            open_with_worker(&stage, failures[i % 3].node);
            put(&stage, 0, writes[i / 3][0]);
            trio_run(&stage.trio, ms);
            failures[i % 3].happen(&stage.trio);
            trio_run(&stage.trio, 4000);
            EXPECT_TEXT(got(&stage, 0), writes[i / 3][1]);
            EXPECT_TEXT(ask(&stage, 1, "GET n"), "1");
            stage_close(&stage);
        }
    }
}

TEST(workers, a_reply_from_a_receipt_comes_with_its_invalidation)
{
    for (uint32_t i = 0; i < 3; i++) {
        for (uint64_t ms = 0; ms < 8; ms++) {
            struct stage stage;
            open_with_worker(&stage, failures[i].node);
            (void)ask(&stage, 0, "HELLO 3\nCLIENT TRACKING ON\nGET n");
            put(&stage, 0, "INCR n\n");
            trio_run(&stage.trio, 1);
            put(&stage, 0, "PING\n");
            trio_run(&stage.trio, ms);
            failures[i].happen(&stage.trio);
            trio_run(&stage.trio, 4000);
            const char *output = got(&stage, 0);
            const char *invalidation = strstr(output, "invalidate");
            EXPECT_TRUE(strstr(output, ":1") != NULL);
            EXPECT_TRUE(invalidation != NULL && strstr(invalidation, "+PONG") != NULL);
            stage_close(&stage);
        }
    }
}

TEST(workers, a_write_beside_a_tracking_client_needs_no_read_index)
{
    struct stage stage;
    open_with_worker(&stage, 1);
    const struct core *core = core_of(&stage, 1);
    (void)ask(&stage, 2, "HELLO 3\nCLIENT TRACKING ON BCAST");
    const uint64_t rounds = core->readindex->round_count;
    const uint64_t begun_ms = stage.trio.now_ms;
    for (int i = 0; i < 20; i++) {
        put(&stage, i % 2, "SET n 1\n");
        EXPECT_TEXT(await(&stage, i % 2), "+OK");
        EXPECT_TEXT(got(&stage, 2), ">2 invalidate *1 n");
    }
    EXPECT_TRUE(stage.trio.now_ms - begun_ms < TRACKING_PROBE_MS);
    EXPECT_TRUE(core->readindex->round_count <= rounds + 1); /* One probe may be due. */
    stage_close(&stage);
}

TEST(workers, a_large_transaction_through_a_follower_happens_exactly_once)
{
    for (uint64_t ms = 0; ms < 32; ms++) {
        struct stage stage;
        open_with_worker(&stage, 1);
        for (int node = 0; node < NODES; node++)
            core_of(&stage, node)->config->entry_effects_max = 16;
        put(&stage, 0, "EVAL \"for i=1,99 do redis.call('INCR',i) end return 7\" 0\n");
        trio_run(&stage.trio, ms / 2);
        failures[ms % 2 * 2].happen(&stage.trio);
        trio_run(&stage.trio, 4000);
        EXPECT_TEXT(got(&stage, 0), ":7");
        EXPECT_TEXT(ask(&stage, 1, "MGET 1 99"), "*2 1 1");
        stage_close(&stage);
    }
}

TEST(workers, a_lost_reply_that_exceeds_a_receipt_closes_the_connection)
{
    struct stage stage;
    open_with_worker(&stage, 1);
    const uint64_t forwarded = core_of(&stage, 0)->stats.forwarded_in_total;
    put(&stage, 0, "EVAL \"redis.call('INCR','n') return string.rep('x',20000)\" 0\n");
    trio_lose_answers(&stage.trio, forwarded + 1);
    trio_run(&stage.trio, 4000);
    EXPECT_TEXT(got(&stage, 0), "");
    EXPECT_TRUE(stage.clients[0].is_closed);
    EXPECT_TEXT(ask(&stage, 1, "GET n"), "1");
    stage_close(&stage);
}

TEST(workers, a_deposed_leader_executes_a_command_exactly_once)
{
    static const char *const commands[][3] = {{"BLPOP q 0\n", "*2 q a", "*1 b"},
                                              {"MULTI\nLPOP q\nEXEC\n", "+OK +QUEUED *1 a", "*1 b"},
                                              {"LLEN q\n", ":2", "*2 a b"}};
    for (uint32_t i = 0; i < 2 * COUNT_OF(commands); i++) {
        struct stage stage;
        open_with_worker(&stage, 0);
        EXPECT_TEXT(ask(&stage, 1, "RPUSH q a b"), ":2");
        if (i % 2 == 0) { /* The entry survives. */
            freeze_others(&stage, true);
            put(&stage, 0, commands[i / 2][0]);
            trio_run(&stage.trio, 10000);
            freeze_others(&stage, false);
        } else { /* Another leader replaces the entry. */
            trio_stop_first(&stage.trio);
            EXPECT_TRUE(trio_second_leads(&stage.trio));
            put(&stage, 0, commands[i / 2][0]);
            stage.trio.members[0].is_frozen = false;
        }
        trio_run(&stage.trio, 6000);
        EXPECT_TEXT(got(&stage, 0), commands[i / 2][1]);
        EXPECT_TEXT(ask(&stage, 1, "LRANGE q 0 -1"), commands[i / 2][2]);
        stage_close(&stage);
    }
}

TEST(workers, an_element_popped_for_a_client_that_left_meanwhile_is_returned)
{
    for (int i = 0; i < 4; i++) {
        struct stage stage;
        const int node = i % 2;
        open_with_worker(&stage, node);
        EXPECT_TEXT(ask(&stage, 1, "RPUSH q a b c"), ":3");
        const uint64_t writes = core_of(&stage, 0)->shard->write_count;
        put(&stage, 0, i < 2 ? "BLPOP q 0\n" : "BRPOP q 0\n");
        for (int ms = 0; ms < 20 && core_of(&stage, 0)->shard->write_count == writes; ms++)
            trio_run(&stage.trio, 1);
        if (node != 0) trio_stop_first(&stage.trio);
        freeze_others(&stage, true);
        trio_run(&stage.trio, 5000);
        core_client_eof(core_of(&stage, node), stage.clients[0].session);
        freeze_others(&stage, false);
        trio_run(&stage.trio, 6000);
        EXPECT_TEXT(got(&stage, 0), "");
        EXPECT_TEXT(ask(&stage, 1, "LRANGE q 0 -1"), "*3 a b c");
        stage_close(&stage);
    }
}

TEST(workers, local_commands_do_not_drain_a_forwarded_pipeline)
{
    struct stage stage;
    stage_open(&stage, 1);
    const uint64_t entries = core_of(&stage, 0)->shard->batch_count;
    EXPECT_TEXT(ask(&stage, 0, "INCR n\nPING\nINCR n\nECHO e\nINCR n\nSELECT 0\nINCR n"),
                ":1 +PONG :2 e :3 +OK :4");
    EXPECT_EQ(core_of(&stage, 0)->shard->batch_count, entries + 1);
    EXPECT_TEXT(ask(&stage, 0, "INCR n\nSELECT 1\nINCR n"), ":5 +OK :1");
    stage_close(&stage);
}

TEST(workers, a_glide_client_finds_one_master_although_the_leader_stalls)
{
    struct stage stage;
    const char *greeting = "CLIENT SETINFO LIB-NAME GlidePy\nINFO replication\n";
    stage_open(&stage, 1);
    stage.trio.members[0].is_frozen = true;
    put(&stage, 0, greeting);
    trio_run(&stage.trio, 300);
    stage.trio.members[0].is_frozen = false;
    trio_run(&stage.trio, 20); /* The leader receives the probe before the client's handshake. */
    EXPECT_TRUE(strstr(trio_ask(&stage.trio, 0, greeting, 200), "role:master") != NULL);
    EXPECT_TRUE(strstr(got(&stage, 0), "role:slave") != NULL);
    stage_close(&stage);
}

TEST(workers, a_follower_is_a_replica_only_for_a_glide_client_that_also_has_the_leader)
{
    struct stage stage;
    const char *greeting = "CLIENT SETINFO LIB-NAME GlidePy\nINFO replication\n";
    stage_open(&stage, 1);
    put(&stage, 0, greeting);
    trio_run(&stage.trio, 200);
    EXPECT_TRUE(strstr(got(&stage, 0), "role:master") != NULL);
    EXPECT_TRUE(strstr(ask(&stage, 0, "ROLE"), "master") != NULL);
    put(&stage, 1, greeting);
    EXPECT_TRUE(strstr(trio_ask(&stage.trio, 0, greeting, 200), "role:master") != NULL);
    EXPECT_TRUE(strstr(got(&stage, 1), "role:slave") != NULL);
    EXPECT_TRUE(strstr(ask(&stage, 1, "ROLE"), "slave") != NULL);
    EXPECT_TRUE(strstr(ask(&stage, 1, "HELLO"), "role replica") != NULL);
    EXPECT_TRUE(strstr(ask(&stage, 2, "INFO replication"), "role:master") != NULL);
    stage_close(&stage);
}

/* Commands whose clients have left, at the leader and through a follower (node/server/abandon.h). */
#include "node/server/abandon.h"
#include "tests/node/stage.h"

#define ABANDONED "-" ABANDON_TEXT
#define TIMEOUT_MS 300u
#define SHED_MS 150u
#define LOOP "for i = 1, 1e7 do end"
#define SHORT_LOOP "for i = 1, 4e6 do end"
#define SLOW_INCR "EVAL \"" SHORT_LOOP " return redis.call('incr', 'a')\" 0\n"

/* Writes wait for memory until admit_writes(). */
static void open_full(struct stage *stage, int node)
{
    stage_open(stage, node);
    core_of(stage, 0)->config->max_inflight_size = 0;
}

static void admit_writes(struct stage *stage)
{
    core_of(stage, 0)->config->max_inflight_size = 64 * MIB;
    trio_run(&stage->trio, 400);
}

static void send_and_leave(struct stage *stage, const char *text, uint64_t wait_ms)
{
    put(stage, 0, text);
    trio_run(&stage->trio, wait_ms);
    core_client_eof(core_of(stage, stage->node), stage->clients[0].session);
    trio_run(&stage->trio, SHED_MS);
}

TEST(abandon, timeout_sheds_the_rest_of_a_pipeline)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        open_full(&stage, node);
        send_and_leave(&stage, "EXISTS a\nINCR a\nPING\nINCR b\n", TIMEOUT_MS);
        EXPECT_TEXT(got(&stage, 0), ":0 " ABANDONED);
        EXPECT_TRUE(stage.clients[0].is_closed);
        admit_writes(&stage);
        EXPECT_TEXT(ask(&stage, 1, "EXISTS a b"), ":0");
        stage_close(&stage);
    }
}

TEST(abandon, relayed_write_of_a_worker_is_shed)
{
    struct stage stage;
    open_full(&stage, 1);
    EXPECT_TEXT(ask(&stage, 0, "CLIENT SETNAME bull:queue"), "+OK");
    send_and_leave(&stage, "INCR a\n", TIMEOUT_MS);
    EXPECT_TEXT(got(&stage, 0), ABANDONED);
    admit_writes(&stage);
    EXPECT_TEXT(ask(&stage, 1, "EXISTS a"), ":0");
    stage_close(&stage);
}

TEST(abandon, half_close_waits_but_not_forever)
{
    struct stage stage;
    open_full(&stage, 0);
    trio_run(&stage.trio, 1000); /* Idle time is not waiting. */
    send_and_leave(&stage, "INCR a\n", 0);
    trio_run(&stage.trio, DEPARTURE_PATIENCE_MS - 2 * SHED_MS);
    EXPECT_TEXT(got(&stage, 0), "");
    trio_run(&stage.trio, TIMEOUT_MS);
    EXPECT_TEXT(got(&stage, 0), ABANDONED);
    stage_close(&stage);
}

TEST(abandon, push_messages_do_not_hide_a_timeout)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        open_full(&stage, node);
        (void)ask(&stage, 0, "HELLO 3");
        assert_non_null(strstr(ask(&stage, 0, "SUBSCRIBE news"), "news"));
        put(&stage, 0, "INCR a\n");
        for (uint32_t ms = 0; ms < TIMEOUT_MS; ms += 50) {
            EXPECT_TEXT(ask(&stage, 1, "PUBLISH news x"), ":1");
            trio_run(&stage.trio, 50);
        }
        assert_non_null(strstr(got(&stage, 0), "message"));
        send_and_leave(&stage, "", 0);
        EXPECT_TEXT(got(&stage, 0), ABANDONED);
        stage_close(&stage);
    }
}

TEST(abandon, pause_of_the_node_is_not_a_timeout_of_the_client)
{
    struct stage stage;
    open_full(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "INCR a"), "");
    stage.trio.now_ms += TIMEOUT_MS;
    core_client_eof(core_of(&stage, 0), stage.clients[0].session);
    trio_run(&stage.trio, TIMEOUT_MS);
    admit_writes(&stage);
    EXPECT_TEXT(got(&stage, 0), ":1");
    stage_close(&stage);
}

TEST(abandon, older_leader_gets_no_cancellation)
{
    struct stage stage;
    open_full(&stage, 1);
    core_of(&stage, 0)->peers->self_level = WIRE_LEVEL_JSON;
    send_and_leave(&stage, "INCR a\n", TIMEOUT_MS);
    admit_writes(&stage);
    EXPECT_TEXT(got(&stage, 0), ":1");
    stage_close(&stage);
}

TEST(abandon, command_that_waits_for_a_leader_is_shed)
{
    struct stage stage;
    stage_open(&stage, 1);
    stage.trio.members[2].is_frozen = true;
    trio_stop_first(&stage.trio);
    trio_run(&stage.trio, 20);
    send_and_leave(&stage, "INCR a\n", TIMEOUT_MS);
    EXPECT_TEXT(got(&stage, 0), ABANDONED);
    stage_close(&stage);
}

TEST(abandon, running_job_stops_only_if_it_reads_and_its_client_timed_out)
{
    static const struct {
        const char *request, *reply;
        uint64_t wait_ms;
    } cases[] = {
        {"EVAL_RO \"" LOOP " return 1\" 0\n", ABANDONED, TIMEOUT_MS},
        {"EVAL_RO \"" LOOP " return 1\" 0\n", ":1", 0},
        {"EVAL \"" LOOP " return redis.call('incr', 'a')\" 0\n", ":1", TIMEOUT_MS},
    };
    for (uint32_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        struct stage stage;
        stage_open(&stage, (int)(i % 2));
        core_of(&stage, 0)->config->slice_units = 64;
        send_and_leave(&stage, cases[i / 2].request, cases[i / 2].wait_ms);
        EXPECT_EQ(core_of(&stage, 0)->shard->jobs.count, cases[i / 2].reply[0] == ':');
        EXPECT_TEXT(await(&stage, 0), cases[i / 2].reply);
        stage_close(&stage);
    }
}

static void leave(struct stage *stage, bool resets)
{
    (resets ? core_client_closed : core_client_eof)(core_of(stage, stage->node),
                                                    stage->clients[0].session);
}

/* Returns the reply to @read, once the session of the departed client has ended. */
static const char *outcome(struct stage *stage, const char *read)
{
    for (uint32_t i = 0; core_of(stage, stage->node)->sessions->count == COUNT_OF(stage->clients);
         i++) {
        EXPECT_LT(i, 2000);
        trio_run(&stage->trio, 10);
    }
    return ask(stage, 1, read);
}

TEST(abandon, running_write_finishes_however_its_client_leaves)
{
    static const char *const requests[] = {
        SLOW_INCR,
        "MULTI\n" SLOW_INCR "EXEC\n",
        "KV.ONCE id 1 " SLOW_INCR,
        "CLIENT SETNAME bull:queue\n" SLOW_INCR,
    };
    for (uint32_t i = 0; i < 8 * COUNT_OF(requests); i++) {
        struct stage stage;
        stage_open(&stage, (int)(i & 1));
        core_of(&stage, 0)->config->slice_units = 64;
        put(&stage, 0, requests[i / 8]);
        trio_run(&stage.trio, (i & 2) != 0 ? TIMEOUT_MS : 20);
        leave(&stage, (i & 4) != 0);
        trio_run(&stage.trio, SHED_MS);
        EXPECT_EQ(core_of(&stage, 0)->shard->jobs.count, 1);
        EXPECT_TEXT(outcome(&stage, "GET a"), "1");
        stage_close(&stage);
    }
}

TEST(abandon, reset_sheds_a_waiting_write_and_stops_a_read_at_once)
{
    for (int i = 0; i < 4; i++) {
        struct stage stage;
        open_full(&stage, i % 2);
        core_of(&stage, 0)->config->slice_units = 64;
        EXPECT_TEXT(ask(&stage, 0, i < 2 ? "INCR a" : "EVAL_RO \"" LOOP "\" 0"), "");
        leave(&stage, true);
        trio_run(&stage.trio, 5);
        EXPECT_EQ(core_of(&stage, 0)->shard->jobs.count, 0);
        admit_writes(&stage);
        EXPECT_TEXT(outcome(&stage, "EXISTS a"), ":0");
        stage_close(&stage);
    }
}

TEST(abandon, write_between_two_attempts_is_running)
{
    struct stage stage;
    stage_open(&stage, 0);
    const struct jobs *jobs = &core_of(&stage, 0)->shard->jobs;
    core_of(&stage, 0)->config->slice_units = 64;
    EXPECT_TEXT(ask(&stage, 1, "SET lease 1 PX 400"), "+OK");
    EXPECT_TEXT(ask(&stage, 0,
                    "EVAL \"redis.call('get', 'lease') " SHORT_LOOP " redis.call('incr', 'a')\" 0"),
                "");

    /* The expiry of the lease restarts the script. */
    for (uint32_t i = 0; i < 400 && jobs->count == 1; i++) trio_run(&stage.trio, 1);
    EXPECT_EQ(jobs->count, 0);
    EXPECT_TRUE(session_input(stage.clients[0].session) > 0);
    leave(&stage, true);
    EXPECT_TEXT(outcome(&stage, "GET a"), "1");
    stage_close(&stage);
}

TEST(abandon, large_value_is_stored_after_a_reset_during_its_compression)
{
    struct stage stage;
    struct buf request = {0};
    stage_open(&stage, 0);
    for (int i = 0; i < NODES; i++) core_of(&stage, i)->config->max_value_size = VALUE_SIZE_MAX;
    buf_text(&request, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$16000000\r\n");
    memset(buf_extend(&request, 16000000), 'x', 16000000);
    buf_append(&request, "\r\n", sizeof "\r\n");
    put(&stage, 0, (const char *)request.data);
    trio_run(&stage.trio, 2);
    assert_non_null(stage.clients[0].session->head.prepare);
    leave(&stage, true);
    EXPECT_TEXT(outcome(&stage, "STRLEN a"), ":16000000");
    buf_close(&request);
    stage_close(&stage);
}

TEST(abandon, timeout_lets_young_commands_overtake_old_ones)
{
    for (int i = 0; i < 4; i++) {
        struct stage stage;
        open_full(&stage, i % 2);
        put(&stage, 0, "INCR a\n");
        put(&stage, 1, "INCR a\n");
        trio_run(&stage.trio, 1000);
        EXPECT_TEXT(ask(&stage, 2, "INCR a"), "");
        (i < 2 ? core_client_eof : core_client_closed)(core_of(&stage, stage.node),
                                                       stage.clients[0].session);
        trio_run(&stage.trio, SHED_MS);
        admit_writes(&stage);
        EXPECT_TEXT(got(&stage, 2), ":1");
        EXPECT_TEXT(got(&stage, 1), ":2");
        stage_close(&stage);
    }
}

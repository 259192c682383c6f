/* Input behind a blocked command: it is read on, within a budget. */
#include "node/engine/session_head.h"
#include "node/server/backlog.h"
#include "tests/node/stage.h"

#define CHUNK_SIZE 60000u

/* Pipelines up to @size bytes of a command that has no reply worth reading, as far as the node reads. */
static uint64_t pipeline(struct stage *stage, int at, uint64_t size)
{
    static char chunk[CHUNK_SIZE + 1];
    const struct fixture_client *client = &stage->clients[at];
    uint64_t sent = 0;
    (void)snprintf(chunk, sizeof chunk, "EXISTS %0*d\n", (int)CHUNK_SIZE - 8, 0);
    for (; sent < size && !client->is_paused && !client->is_closed; sent += CHUNK_SIZE) {
        put(stage, at, chunk);
        trio_run(&stage->trio, 1);
    }
    return sent;
}

static void open_with_budget(struct stage *stage, int node, uint64_t budget)
{
    stage_open(stage, node);
    core_of(stage, node)->config->max_inflight_size = budget;
}

TEST(backlog, a_blocked_client_is_read_on_and_does_not_crowd_others)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        open_with_budget(&stage, node, 4 * MIB);
        struct core *core = core_of(&stage, node);
        EXPECT_TEXT(ask(&stage, 1, "BLPOP q 0"), "");
        trio_run(&stage.trio, 2 * (uint64_t)BACKLOG_SHORT_WAIT_MS);
        EXPECT_TRUE(pipeline(&stage, 1, 3 * MIB) >= 3 * MIB);
        EXPECT_TRUE(!stage.clients[1].is_paused);
        EXPECT_TRUE(!sessions_crowd(core, stage.clients[0].session));
        core_client_eof(core, stage.clients[1].session);
        trio_run(&stage.trio, 20);
        EXPECT_TEXT(ask(&stage, 0, "RPUSH q a\nLLEN q"), ":1 :1");
        EXPECT_TRUE(stage.clients[1].is_closed);
        EXPECT_EQ(core->sessions->backlog_size, 0);
        stage_close(&stage);
    }
}

TEST(backlog, a_short_wait_meets_backpressure_and_not_the_limit)
{
    struct stage stage;
    open_with_budget(&stage, 1, 2 * MIB);
    EXPECT_TEXT(ask(&stage, 1, "BLPOP q 0"), "");
    EXPECT_TRUE(pipeline(&stage, 1, 8 * MIB) < MIB);
    EXPECT_TRUE(stage.clients[1].is_paused);
    EXPECT_TEXT(ask(&stage, 0, "RPUSH q a"), ":1");
    assert_memory_equal(got(&stage, 1), "*2 q a ", 7);
    EXPECT_TRUE(!stage.clients[1].is_paused && !stage.clients[1].is_closed);
    EXPECT_EQ(core_of(&stage, 1)->sessions->backlog_size, 0);
    stage_close(&stage);
}

TEST(backlog, above_the_budget_the_largest_is_closed_and_the_others_keep_waiting)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        open_with_budget(&stage, node, 2 * MIB);
        EXPECT_TEXT(ask(&stage, 1, "BLPOP q 0"), "");
        EXPECT_TEXT(ask(&stage, 2, "BLPOP q 0"), "");
        trio_run(&stage.trio, 2 * (uint64_t)BACKLOG_SHORT_WAIT_MS);
        EXPECT_TRUE(pipeline(&stage, 1, 1500 * KIB) >= 1500 * KIB);
        EXPECT_TRUE(pipeline(&stage, 2, 2 * MIB) < MIB);
        assert_memory_equal(await(&stage, 1), "-TOOBIG too much is pipelined", 29);
        trio_run(&stage.trio, 60);
        EXPECT_TRUE(stage.clients[1].is_closed && !stage.clients[2].is_paused);
        EXPECT_TEXT(ask(&stage, 0, "RPUSH q a"), ":1");
        assert_memory_equal(got(&stage, 2), "*2 q a ", 7);
        stage_close(&stage);
    }
}

TEST(backlog, an_older_client_with_less_input_is_not_closed_in_place_of_the_largest)
{
    struct stage stage;
    open_with_budget(&stage, 0, 2 * MIB);
    for (int at = 0; at < 4; at++) EXPECT_TEXT(ask(&stage, at, "BLPOP q 0"), "");
    trio_run(&stage.trio, 2 * (uint64_t)BACKLOG_SHORT_WAIT_MS);
    EXPECT_TRUE(pipeline(&stage, 0, 1) > 0 && pipeline(&stage, 1, 1) > 0);
    EXPECT_TRUE(pipeline(&stage, 2, 600 * KIB) >= 600 * KIB); /* More than its share. */
    EXPECT_TRUE(pipeline(&stage, 3, 2 * MIB) < 2 * MIB);
    trio_run(&stage.trio, 200);
    EXPECT_TRUE(stage.clients[3].is_closed && !stage.clients[2].is_closed);
    stage_close(&stage);
}

TEST(backlog, only_a_lock_that_may_wait_is_abandoned_after_a_half_close)
{
    static const char *const cases[][2] = {{"KV.LOCK l 1000 a\n", ":1"},
                                           {"KV.LOCK l 1000 a wait 0\n", ":1"},
                                           {"KV.LOCK l 1000 a WAIT\n", "-ERR syntax error"},
                                           {"KV.LOCK l 1000 a WAIT 1\n", ""}};
    for (uint32_t i = 0; i < COUNT_OF(cases); i++) {
        struct stage stage;
        stage_open(&stage, 1);
        stage.trio.members[0].is_frozen = true;
        put(&stage, 0, cases[i][0]);
        core_client_eof(core_of(&stage, 1), stage.clients[0].session);
        trio_run(&stage.trio, 60); /* A tick finds it unanswered. */
        stage.trio.members[0].is_frozen = false;
        trio_run(&stage.trio, 80);
        EXPECT_TEXT(got(&stage, 0), cases[i][1]);
        EXPECT_TRUE(stage.clients[0].is_closed);
        stage_close(&stage);
    }
}

TEST(backlog, a_request_is_put_before_a_long_pipeline_without_copying_that)
{
    struct session *session = session_create(SESSION_PROXY, 1, NULL, 0);
    const uint8_t *end = NULL;
    memset(buf_extend(&session->in, MIB), 'x', MIB);
    for (int i = 0; i < 100; i++) {
        struct buf request = {0};
        buf_text(&request, "exec");
        session_unread(session, &request);
        const struct slice input = session_input_bytes(session);
        EXPECT_EQ(input.size, MIB + 4 * ((uint64_t)i + 1));
        assert_memory_equal(input.data, i == 0 ? "execxxxx" : "execexec", 8);
        EXPECT_TRUE(end == NULL || end == input.data + input.size);
        end = input.data + input.size;
    }
    session_destroy(session);
}

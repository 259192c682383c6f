/* When a stopping node closes which connection. */
#include "node/server/drain.h"
#include "tests/node/stage.h"

static void cork(void *context, void *connection)
{
    struct fixture_client *client = connection;
    (void)context;
    buf_text(&client->out, "corked\n");
}

/* All clients are active until the listeners close. */
static void stop_until_closing(struct stage *stage, uint64_t drain_ms)
{
    struct core *core = core_of(stage, stage->node);
    core->config->drain_ms = drain_ms;
    core->net->client_cork = cork;
    core_stop(core, stage->trio.now_ms);
    for (int i = 0; !core_closing(core); i++) {
        assert_true(i < 5000);
        if (i % 100 == 0) put(stage, 3, "PING\n");
        trio_run(&stage->trio, 1);
    }
}

TEST(dismiss, a_connection_is_closed_with_a_reply_and_not_within_an_operation)
{
    for (int node = 0; node < 2; node++) {
        struct stage stage;
        stage_open(&stage, node);
        const struct fixture_client *clients = stage.clients;
        stop_until_closing(&stage, 1000);
        EXPECT_TEXT(ask(&stage, 0, "SET k v\nGET k"), "corked +OK v");
        EXPECT_TRUE(clients[0].is_closed);
        EXPECT_TEXT(ask(&stage, 1, "SELECT 1"), "+OK");
        EXPECT_TEXT(ask(&stage, 1, "WATCH k"), "+OK");
        EXPECT_TEXT(ask(&stage, 1, "MULTI\nSET k v"), "+OK +QUEUED");
        EXPECT_TEXT(ask(&stage, 1, "EXEC"), "corked *1 +OK");
        EXPECT_TRUE(clients[1].is_closed && !clients[2].is_closed);
        trio_run(&stage.trio, DRAIN_MS);
        EXPECT_TRUE(clients[2].is_closed && core_stopped(core_of(&stage, node)));
        stage_close(&stage);
    }
}

TEST(dismiss, an_idle_connection_does_not_stay_open_while_others_wait_for_the_leader)
{
    struct stage stage;
    stage_open(&stage, 1);
    stop_until_closing(&stage, 10);
    stage.trio.members[0].is_frozen = true;
    put(&stage, 0, "SET k v\n");
    trio_run(&stage.trio, 20);
    EXPECT_TRUE(!stage.clients[0].is_closed && stage.clients[1].is_closed);
    stage.trio.members[0].is_frozen = false;
    EXPECT_TEXT(await(&stage, 0), "corked +OK");
    stage_close(&stage);
}

TEST(dismiss, a_forwarded_acl_change_is_answered_although_no_command_is_served_any_more)
{
    struct stage stage;
    stage_open(&stage, 1);
    stop_until_closing(&stage, 40);
    put(&stage, 0, "ACL SETUSER app on\n");
    for (int i = 0; i < 20 && stage.clients[0].session->forward.queue.count == 0; i++)
        trio_run(&stage.trio, 1);
    stage.trio.members[0].is_frozen = true;
    trio_run(&stage.trio, 50);
    EXPECT_EQ(core_of(&stage, 1)->stage, CORE_CLOSING);
    stage.trio.members[0].is_frozen = false;
    EXPECT_TEXT(await(&stage, 0), "+OK");
    EXPECT_TRUE(stage.clients[0].is_closed);
    stage_close(&stage);
}

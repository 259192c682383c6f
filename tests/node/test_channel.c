/* Channels between cores: delivery, flow control, permissions, and what each kind of failure reports. */
#include "node/replication/bus/channel_inner.h"
#include "node/replication/bus/rpc.h"
#include "node/sharding/global/global_keys.h"
#include "tests/node/trio.h"

#define FROM 1
#define TO 2

static struct core *core_at(struct trio *trio, int at)
{
    return trio->members[at].core;
}

static struct channel *open_channel(struct trio *trio, struct session *client)
{
    return channel_open(core_at(trio, FROM), bus_self(core_at(trio, TO)), client);
}

static const char *ask(struct trio *trio, struct channel *channel, const char *request)
{
    static char text[256];
    channel_write(channel, slice_text(request));
    trio_run(trio, 50);
    const struct slice input = channel_input(channel);
    (void)snprintf(text, sizeof text, "%.*s", (int)input.size, (const char *)input.data);
    channel_consume(channel, input.size);
    return text;
}

TEST(channel, a_half_close_gets_all_replies_before_the_session_ends)
{
    struct trio trio;
    trio_open(&trio);
    struct channel *channel = open_channel(&trio, NULL);
    channel_write(channel, slice_text("SET k v\r\nGET k\r\n"));
    channel_shutdown(channel);
    EXPECT_TEXT(ask(&trio, channel, ""), "+OK\r\n$1\r\nv\r\n");
    EXPECT_EQ(channel_state(channel), CHANNEL_CLOSED);
    EXPECT_EQ(core_at(&trio, TO)->sessions->upstream_count, 0);
    channel_close(channel);
    trio_close(&trio);
}

TEST(channel, an_unread_channel_holds_one_window_and_does_not_delay_another)
{
    struct trio trio;
    const uint64_t total = 100 * (50000 + strlen("$50000\r\n\r\n"));
    uint64_t received = 0;
    trio_open(&trio);
    struct channel *slow = open_channel(&trio, NULL);
    struct channel *other = open_channel(&trio, NULL);
    EXPECT_TEXT(ask(&trio, other, "SETRANGE k 49999 x\r\n"), ":50000\r\n");
    for (int i = 0; i < 100; i++) channel_write(slow, slice_text("GET k\r\n"));
    EXPECT_TEXT(ask(&trio, other, "PING\r\n"), "+PONG\r\n");
    EXPECT_LE(CHANNEL_WINDOW_SIZE, channel_input(slow).size);
    EXPECT_LT(channel_input(slow).size, 2 * CHANNEL_WINDOW_SIZE);
    for (int i = 0; i < 200 && received < total; i++) {
        received += channel_input(slow).size;
        channel_consume(slow, channel_input(slow).size);
        trio_run(&trio, 5);
    }
    EXPECT_EQ(received, total);
    channel_close(slow);
    channel_close(other);
    trio_run(&trio, 10);
    EXPECT_EQ(core_at(&trio, TO)->sessions->upstream_count, 0);
    trio_close(&trio);
}

TEST(channel, an_idle_channel_frees_the_buffer_of_a_pipeline)
{
    struct trio trio;
    trio_open(&trio);
    struct channel *channel = open_channel(&trio, NULL);
    for (int i = 0; i < 1000; i++) channel_write(channel, slice_text("PING\r\n"));
    trio_run(&trio, 50);
    EXPECT_EQ(channel_input(channel).size, 1000 * strlen("+PONG\r\n"));
    channel_consume(channel, channel_input(channel).size);
    EXPECT_LT(0, channel->in.capacity);
    trio_run(&trio, 1100);
    EXPECT_EQ(channel->in.capacity, 0);
    EXPECT_EQ(channel->out.capacity, 0);
    channel_close(channel);
    trio_close(&trio);
}

TEST(channel, a_core_that_does_not_exist_refuses)
{
    struct trio trio;
    trio_open(&trio);
    const struct bus_address addresses[] = {
        {.node = bus_self(core_at(&trio, TO)).node, .shard = 7},
        {.node = bus_self(core_at(&trio, FROM)).node, .shard = 7},
        {.node = 0}};
    for (int i = 0; i < 3; i++) {
        struct channel *channel = channel_open(core_at(&trio, FROM), addresses[i], NULL);
        EXPECT_TEXT(ask(&trio, channel, "PING\r\n"), "");
        EXPECT_EQ(channel_state(channel), CHANNEL_REFUSED);
        channel_close(channel);
    }
    trio_close(&trio);
}

TEST(channel, a_broken_connection_ends_both_sides_and_a_blocked_pop_takes_nothing)
{
    struct trio trio;
    trio_open(&trio);
    struct channel *channel = open_channel(&trio, NULL);
    EXPECT_TEXT(ask(&trio, channel, "BLPOP list 0\r\n"), "");
    cut_near(&trio, FROM, TO);
    cut_far(&trio, FROM, TO);
    trio_run(&trio, 200);
    EXPECT_EQ(channel_state(channel), CHANNEL_LOST);
    channel_close(channel);
    channel = open_channel(&trio, NULL);
    EXPECT_TEXT(ask(&trio, channel, "RPUSH list a\r\n"), ":1\r\n");
    EXPECT_TEXT(ask(&trio, channel, "LLEN list\r\n"), ":1\r\n");
    channel_close(channel);
    trio_close(&trio);
}

TEST(channel, an_idle_channel_stays_open_and_a_silent_node_ends_it)
{
    struct trio trio;
    trio_open(&trio);
    struct channel *channel = open_channel(&trio, NULL);
    trio_run(&trio, 12000);
    EXPECT_TEXT(ask(&trio, channel, "PING\r\n"), "+PONG\r\n");
    trio.members[TO].is_frozen = true;
    trio_run(&trio, 7000);
    EXPECT_EQ(channel_state(channel), CHANNEL_LOST);
    channel_close(channel);
    trio_close(&trio);
}

TEST(channel, the_session_has_the_permissions_of_its_client)
{
    struct trio trio;
    trio_open(&trio);
    EXPECT_TEXT(trio_ask(&trio, FROM, "ACL SETUSER u on nopass ~a* +@all\r\nAUTH u x\r\n", 300),
                "+OK\r\n+OK\r\n");
    struct channel *channel = open_channel(&trio, trio.members[FROM].client.session);
    EXPECT_TEXT(ask(&trio, channel, "SET a 1\r\n"), "+OK\r\n");
    EXPECT_BYTES(ask(&trio, channel, "SET b 1\r\n"), "-NOPERM", 7);
    EXPECT_TEXT(trio_ask(&trio, 0, "ACL SETUSER u resetkeys\r\n", 100), "+OK\r\n");
    EXPECT_BYTES(ask(&trio, channel, "SET a 1\r\n"), "-NOPERM", 7);
    channel_close(channel);
    trio_close(&trio);
}

TEST(channel, only_the_system_user_executes_internal_commands)
{
    static const char request[] = "*2\r\n$15\r\n" GLOBAL_EXPORT "\r\n$1\r\n0\r\n";
    const struct slice args[] = {slice_text(GLOBAL_EXPORT), slice_text("0")};
    struct trio trio;
    struct rpc rpc = {0};
    struct slice reply;
    trio_open(&trio);
    struct core *core = core_at(&trio, FROM);
    EXPECT_BYTES(trio_ask(&trio, FROM, request, 50), "-ERR unknown", 12);
    struct channel *channel = open_channel(&trio, trio.members[FROM].client.session);
    EXPECT_BYTES(ask(&trio, channel, request), "-ERR unknown", 12);
    channel_close(channel);
    EXPECT_TEXT(trio_ask(&trio, 0, "ACL SETUSER default -@all\r\n", 100), "+OK\r\n");
    rpc_send(core, &rpc, bus_self(core_at(&trio, TO)), args, 2);
    EXPECT_EQ(rpc_poll(core, &rpc, 1000, &reply), RPC_WAITING);
    trio_run(&trio, 50);
    EXPECT_EQ(rpc_poll(core, &rpc, 1000, &reply), RPC_REPLY);
    EXPECT_TRUE(memmem(reply.data, reply.size, "user:default", 12) != NULL);
    rpc_close(&rpc);
    trio_close(&trio);
}

/* An upstream session has the login that its router sends, and no other. A node of release 0.3 passes a client's bytes
 * to it unparsed after KV.ROUTE, as these channels do. */
#include "node/commands/command.h"
#include "node/replication/bus/channel.h"
#include "node/sharding/router/routed.h"
#include "tests/node/trio.h"

#define FROM 1
#define TO 2
#define REFUSED "-ERR this command is not available after KV.ROUTE"

static struct channel *open_pipe(struct trio *trio)
{
    return channel_open(trio->members[FROM].core, bus_self(trio->members[TO].core),
                        trio->members[FROM].client.session);
}

static const char *ask(struct trio *trio, struct channel *channel, const char *request)
{
    static char text[512];
    channel_write(channel, slice_text(request));
    trio_run(trio, 50);
    const struct slice input = channel_input(channel);
    (void)snprintf(text, sizeof text, "%.*s", (int)input.size, (const char *)input.data);
    channel_consume(channel, input.size);
    return text;
}

static void configure(struct trio *trio, const char *users)
{
    char message[ERR_MESSAGE_SIZE];
    EXPECT_EQ(core_configure_users(trio->members[FROM].core, slice_text(users), message), OK);
}

static void open_as_local_user(struct trio *trio)
{
    trio_open(trio);
    configure(trio, "user default off\nuser u on nopass ~a* &* +@all\n");
    EXPECT_TEXT(trio_ask(trio, FROM, "AUTH u x\r\n", 300), "+OK\r\n");
}

TEST(routed, a_change_of_the_user_closes_the_session_before_the_next_command)
{
    static const char *const requests[] = {
        "RESET\r\nSET a 1\r\n", "AUTH default wrong\r\nSET a 1\r\n", "AUTH wrong\r\nSET a 1\r\n",
        "HELLO 3 SETNAME n AUTH default wrong\r\nSET a 1\r\n"};
    struct trio trio;
    open_as_local_user(&trio);
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
        struct channel *channel = open_pipe(&trio);
        EXPECT_BYTES(ask(&trio, channel, requests[i]), REFUSED, strlen(REFUSED));
        EXPECT_EQ(channel_state(channel), CHANNEL_CLOSED);
        channel_close(channel);
    }
    struct channel *channel = open_pipe(&trio);
    EXPECT_TEXT(ask(&trio, channel, "EXISTS a\r\nMULTI\r\n"), ":0\r\n+OK\r\n");
    EXPECT_BYTES(ask(&trio, channel, "AUTH default wrong\r\nEXEC\r\n"), REFUSED, strlen(REFUSED));
    EXPECT_EQ(channel_state(channel), CHANNEL_CLOSED);
    channel_close(channel);
    trio_close(&trio);
}

TEST(routed, commands_on_the_node_are_rejected_and_those_on_the_connection_work)
{
    static const char *const requests[] = {"ACL SETUSER v\r\n",      "ACL LOAD\r\n",
                                           "ACL LIST\r\n",           "CONFIG SET maxmemory 1\r\n",
                                           "CLIENT KILL USER u\r\n", "CLIENT PAUSE 1\r\n"};
    struct trio trio;
    open_as_local_user(&trio);
    struct channel *channel = open_pipe(&trio);
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++)
        EXPECT_BYTES(ask(&trio, channel, requests[i]), REFUSED, strlen(REFUSED));
    EXPECT_TEXT(ask(&trio, channel, "SELECT 1\r\nACL WHOAMI\r\n"), "+OK\r\n$1\r\nu\r\n");
    EXPECT_BYTES(ask(&trio, channel, "HELLO 3\r\n"), "%7", 2);
    channel_close(channel);
    trio_close(&trio);
}

static bool is_refused(struct core *core, const struct session *session, const char *words)
{
    struct slice args[8];
    struct slice rest = slice_text(words);
    struct call call = {.args = args};
    bool closes = false;
    while (rules_next(&rest, &args[call.count])) call.count++;
    call.command = command_find(args[0]);
    return routed_refusal(core, session, &call, &closes) != NULL;
}

TEST(routed, only_shard_0_accepts_a_change_that_applies_to_all_shards)
{
    static const char *const changes[] = {"KV.BUDGET 0 MAXBYTES 1", "SCRIPT LOAD x",
                                          "FUNCTION FLUSH", "KV.ONCE client 1 SCRIPT LOAD x"};
    const struct session upstream = {.kind = SESSION_UPSTREAM};
    struct trio trio;
    trio_open(&trio);
    struct core *core = trio.members[TO].core;
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        EXPECT_TRUE(!is_refused(core, &upstream, changes[i]));
        core->shard->id = 1;
        EXPECT_TRUE(is_refused(core, &upstream, changes[i]));
        EXPECT_TRUE(!is_refused(core, &upstream, "SCRIPT EXISTS x"));
        core->shard->id = 0;
    }
    trio_close(&trio);
}

TEST(routed, a_reload_of_local_users_reaches_waiting_sessions_at_once)
{
    struct trio trio;
    open_as_local_user(&trio);
    struct channel *pop = open_pipe(&trio);
    struct channel *subscriber = open_pipe(&trio);
    EXPECT_TEXT(ask(&trio, pop, "BLPOP a 0\r\n"), "");
    EXPECT_BYTES(ask(&trio, subscriber, "SUBSCRIBE news\r\n"), "*3", 2);
    configure(&trio, "user default off\nuser u on nopass +@all\n");
    trio_run(&trio, 10);
    EXPECT_EQ(channel_state(subscriber), CHANNEL_CLOSED);
    EXPECT_TEXT(trio_ask(&trio, 0, "RPUSH a 1\r\n", 50), ":1\r\n");
    EXPECT_BYTES(ask(&trio, pop, ""), "-NOPERM", 7);
    channel_close(pop);
    channel_close(subscriber);
    trio_close(&trio);
}

TEST(routed, the_session_follows_its_client_to_a_user_with_the_same_rules)
{
    struct trio trio;
    open_as_local_user(&trio);
    configure(&trio, "user default off\nuser u on nopass +@all\nuser v on nopass +@all\n");
    struct channel *channel = open_pipe(&trio);
    EXPECT_TEXT(ask(&trio, channel, "ACL WHOAMI\r\n"), "$1\r\nu\r\n");
    EXPECT_TEXT(trio_ask(&trio, FROM, "AUTH v x\r\n", 300), "+OK\r\n");
    EXPECT_TEXT(ask(&trio, channel, "ACL WHOAMI\r\n"), "$1\r\nv\r\n");
    channel_close(channel);
    trio_close(&trio);
}

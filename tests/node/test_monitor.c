/* Tests of what users see of commands, wherever they ran: MONITOR, the slow log with its trace ids, CLIENT INFO. */
#include "node/monitoring/monitors.h"
#include "node/server/core_inner.h"
#include "tests/node/trio.h"

#define TRACE "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
#define SAYS(at, line, reply) EXPECT_TEXT(fixture_say_as(&f, at, line), reply)

/* Without their times. */
static const char *shown(const char *lines)
{
    static char text[4096];
    size_t size = 0;
    for (const char *at = strchr(lines, '['); at != NULL; at = strchr(at, '[')) {
        while (*at != '\r' && size + 2 < sizeof text) text[size++] = *at++;
        text[size++] = ';';
        at = strchr(at, '\n');
        if (size + 2 >= sizeof text) break;
    }
    text[size] = 0;
    return text;
}

static uint32_t count_of(const char *text, const char *word)
{
    uint32_t count = 0;
    for (const char *at = strstr(text, word); at != NULL; at = strstr(at + 1, word)) count++;
    return count;
}

/* A second client of a node. */
static void guest_say(struct trio *trio, int at, struct fixture_client *guest, const char *text)
{
    struct core *core = trio->members[at].core;
    if (guest->session == NULL) {
        guest->take_max = UINT64_MAX;
        guest->session = core_client_open(core, guest, CLIENT_MODE_STANDALONE, "g:7");
    }
    core_client_bytes(core, guest->session, (const uint8_t *)text, strlen(text));
    trio_run(trio, 100);
}

static void open_monitored(struct trio *trio)
{
    trio_open(trio);
    for (int at = 0; at < NODES; at++) EXPECT_TEXT(trio_ask(trio, at, "MONITOR\r\n", 5), "+OK\r\n");
}

TEST(monitor, every_node_shows_each_command_once_and_in_its_order)
{
    for (int origin = 0; origin < NODES; origin++) {
        struct trio trio;
        struct fixture_client guest = {0};
        open_monitored(&trio);
        guest_say(&trio, origin, &guest,
                  "SET k v\r\nSELECT 2\r\nCONFIG GET park\r\nGET\r\nMULTI\r\nINCR n\r\n"
                  "EVAL \"redis.call('get','n')\" 0\r\nDEL n\r\nEXEC\r\nEVAL "
                  "\"redis.call('del','m')\" 0\r\nPING\r\n");
        for (int at = 0; at < NODES; at++) {
            EXPECT_TEXT(shown(heard(&trio, at)),
                        "[0 g:7] \"SET\" \"k\" \"v\";[2 g:7] \"SELECT\" \"2\";[2 g:7] \"MULTI\";"
                        "[2 g:7] \"INCR\" \"n\";[2 g:7] \"EVAL\" \"redis.call('get','n')\" \"0\";"
                        "[2 lua] \"get\" \"n\";[2 g:7] \"DEL\" \"n\";[2 g:7] \"EXEC\";"
                        "[2 g:7] \"EVAL\" \"redis.call('del','m')\" \"0\";[2 lua] \"del\" \"m\";[2 "
                        "g:7] \"PING\";");
        }
        trio_close(&trio);
        buf_close(&guest.out);
    }
}

TEST(monitor, a_command_that_waits_is_shown_when_it_begins_to)
{
    static const char *const commands[] = {"BLPOP q 0.3\r\n", "XREAD BLOCK 300 STREAMS s $\r\n"};
    for (int i = 0; i < 4; i++) {
        struct trio trio;
        struct fixture_client guest = {0};
        open_monitored(&trio);
        guest_say(&trio, i % 2, &guest, commands[i / 2]);
        EXPECT_EQ(count_of(heard(&trio, 2), "g:7"), 1);
        trio_run(&trio, 500);
        EXPECT_TRUE(guest.out.size > 0);
        EXPECT_TEXT(heard(&trio, 2), "");
        trio_close(&trio);
        buf_close(&guest.out);
    }
}

TEST(monitor, a_script_that_is_run_anew_as_a_job_shows_its_calls_once)
{
    struct fixture f;
    fixture_open(&f);
    SAYS(1, "MONITOR", "+OK\r\n");
    (void)fixture_got(&f, 1);
    (void)fixture_say(
        &f, "EVAL \"redis.call('incr','n') for i=1,3e6 do end redis.call('decr','n')\" 0");
    for (int i = 0; i < 1000 && f.clients[0].out.size == 0; i++) fixture_run(&f, 10);
    const char *lines = fixture_got(&f, 1);
    EXPECT_EQ(count_of(lines, "lua] \"incr\""), 1);
    EXPECT_EQ(count_of(lines, "lua] \"decr\""), 1);
    fixture_close(&f);
}

TEST(monitor, nodes_stop_when_nobody_monitors_any_more)
{
    struct trio trio;
    open_monitored(&trio);
    for (int at = 0; at < 2; at++)
        EXPECT_TRUE(strstr(trio_ask(&trio, at, "RESET\r\n", 100), "+RESET") != NULL);
    EXPECT_TRUE(trio.members[0].core->monitors != NULL);
    trio.members[2].is_frozen = true;
    trio_run(&trio, MONITORS_HOLD_MS + 1000);
    EXPECT_TRUE(trio.members[0].core->monitors == NULL);
    EXPECT_TRUE(trio.members[1].core->monitors == NULL);
    trio_close(&trio);
}

TEST(monitor, lines_that_do_not_reach_a_node_are_counted_and_hold_nobody_up)
{
    struct trio trio;
    struct fixture_client guest = {0};
    open_monitored(&trio);
    trio.members[0].to[2].is_held = true;
    cut_near(&trio, 0, 2);
    cut_far(&trio, 0, 2);
    guest_say(&trio, 0, &guest, "SET a 1\r\nSET b 2\r\n");
    EXPECT_EQ(guest.out.size, 10);
    trio.members[0].to[2].is_held = false;
    trio_run(&trio, 300);
    EXPECT_TRUE(strstr(heard(&trio, 2), "] \"KV.LOST\" \"2\"\r\n") != NULL);
    trio_close(&trio);
    buf_close(&guest.out);
}

TEST(monitor, one_that_does_not_read_is_closed_and_long_lines_are_cut)
{
    static char value[100000];
    struct fixture f;
    const struct slice echo[] = {slice_text("EXISTS"), slice_of(value, 60000),
                                 slice_of(value, 60000), slice_text("x")};
    fixture_open(&f);
    f.config.output_limit_size = MIB;
    memset(value, 'v', sizeof value);
    SAYS(1, "MONITOR", "+OK\r\n");
    SAYS(1, "GET k", "-ERR Replica can't interact with the keyspace\r\n");
    EXPECT_TEXT(fixture_ask_args(&f, 0, 4, echo), ":0\r\n");
    EXPECT_TRUE(strstr(fixture_got(&f, 1), " more bytes)\" \"... (1 more arguments)\"\r\n") !=
                NULL);
    f.clients[1].take_max = 0;
    for (int i = 0; i < 20; i++) EXPECT_TEXT(fixture_ask_args(&f, 0, 4, echo), ":0\r\n");
    EXPECT_EQ(f.core->stats.output_limit_closed, 1);
    fixture_run(&f, 100);
    EXPECT_TRUE(f.core->monitors == NULL);
    fixture_close(&f);
}

TEST(monitor, a_node_of_a_lower_level_is_sent_none_of_the_frames)
{
    struct trio trio;
    trio_open(&trio);
    struct core *core = trio.members[1].core;
    peers_find(core->peers, trio.members[2].core->identity->node_id)->level = WIRE_LEVEL_USERS;
    say(&trio, 1, "MONITOR\r\n");
    core_turn(core, trio.now_ms, core->wall_ms);
    for (int to = 0; to < NODES; to += 2) carry(&trio, 1, to);
    EXPECT_TRUE(trio.members[0].core->monitors != NULL);
    EXPECT_TRUE(trio.members[2].core->monitors == NULL);
    trio_close(&trio);
}

TEST(monitor, frames_that_are_nonsense_are_refused)
{
    static const char *const bodies[] = {
        "", "\2+a\r\n", "\1", "\1+a", "\1+a\r", "\1-a\r\n", "\1+\033[2J\r\n", "\1+a\r\n:1\r\n"};
    struct fixture f;
    fixture_open(&f);
    for (uint32_t i = 0; i < sizeof bodies / sizeof bodies[0]; i++) {
        struct wire_frame frame = {.type = WIRE_MONITOR_LINES, .body = slice_text(bodies[i])};
        EXPECT_EQ(monitors_receive(f.core, &frame), ERR_CORRUPT);
        EXPECT_EQ(slowlog_receive(f.core, &frame), ERR_CORRUPT);
    }
    fixture_close(&f);
}

/* ---- the slow log ---------------------------------------------------------------------------------------------- */

static uint64_t tell_clock(void *context)
{
    static uint64_t ns;
    (void)context;
    return ns += 1000;
}

/* Node 1 takes every command for slow, the leader none. */
static void open_slow(struct trio *trio)
{
    trio_open(trio);
    for (int at = 0; at < NODES; at++) {
        trio->members[at].net.clock_ns = tell_clock;
        commandstats_retime(trio->members[at].core->commandstats);
    }
    (void)trio_ask(trio, 1, "SET k 0\r\n", 50);
    struct config config = trio->members[1].config; /* CONFIG SET would change all nodes. */
    config.slowlog_us = 0;
    core_reload(trio->members[1].core, &config);
}

TEST(slowlog, a_forwarded_command_is_told_by_its_clients_node_with_address_name_and_trace)
{
    struct trio trio;
    struct fixture_client guest = {0};
    open_slow(&trio);
    guest_say(&trio, 1, &guest,
              "GET k\r\nCLIENT SETNAME shop\r\nCLIENT SETINFO TRACEPARENT " TRACE "\r\nINCR k\r\n");
    EXPECT_TRUE(strstr(trio_ask(&trio, 1, "KV.SLOWLOG 1\r\n", 5),
                       "$4\r\nINCR\r\n$1\r\nk\r\n$6\r\nclient\r\n$3\r\ng:7\r\n$11\r\nclient_"
                       "name\r\n$4\r\nshop\r\n"
                       "$4\r\nnode\r\n$1\r\na\r\n$11\r\ntraceparent\r\n$55\r\n" TRACE
                       "\r\n") != NULL);
    const char *six = trio_ask(&trio, 1, "SLOWLOG GET 2\r\n", 5);
    EXPECT_EQ(count_of(six, "*6\r\n"), 2);
    EXPECT_TRUE(strstr(six, "$4\r\nINCR\r\n$1\r\nk\r\n$3\r\ng:7\r\n$4\r\nshop\r\n") != NULL);
    EXPECT_TEXT(trio_ask(&trio, 0, "SLOWLOG LEN\r\n", 5), ":0\r\n");
    /* All are timed for it, though the leader would time one in 64. */
    (void)trio_ask(&trio, 1, "CONFIG SET slowlog-max-len 999\r\nSLOWLOG RESET\r\n", 50);
    for (int i = 0; i < 300; i++) say(&trio, 1, "GET k\r\n");
    (void)trio_ask(&trio, 1, "", 100);
    EXPECT_EQ(count_of(trio_ask(&trio, 1, "SLOWLOG GET -1\r\n", 5), "$3\r\nGET\r\n"), 300);
    trio_close(&trio);
    buf_close(&guest.out);
}

/* Whether the last command of @lines has the trace. */
static bool is_traced(struct trio *trio, int at, const char *lines)
{
    (void)trio_ask(trio, at, lines, 100);
    return strstr(trio_ask(trio, at, "KV.SLOWLOG 1\r\n", 5), "traceparent\r\n$55") != NULL;
}

TEST(slowlog, a_trace_holds_until_it_is_ended_or_its_transaction_is)
{
#define BEGIN "CLIENT SETINFO TRACEPARENT " TRACE "\r\n"
#define END "CLIENT SETINFO TRACEPARENT \"\"\r\n"
    for (int at = 0; at < 2; at++) {
        struct trio trio;
        open_slow(&trio);
        (void)trio_ask(&trio, at, "CONFIG SET slowlog-log-slower-than 0\r\n", 5);
        EXPECT_TRUE(is_traced(&trio, at, BEGIN "GET k\r\nINCR k\r\n"));
        EXPECT_TRUE(!is_traced(&trio, at, END "GET k\r\n"));
        EXPECT_TRUE(is_traced(&trio, at, "MULTI\r\n" BEGIN "INCR k\r\n" END "EXEC\r\n"));
        EXPECT_TRUE(!is_traced(&trio, at, "GET k\r\n"));
        EXPECT_TRUE(!is_traced(&trio, at, "MULTI\r\nINCR k\r\nEXEC\r\n"));
        EXPECT_TRUE(!is_traced(&trio, at, BEGIN "GET k\r\nRESET\r\nGET k\r\n"));
        EXPECT_TRUE(
            !is_traced(&trio, at, BEGIN "GET k\r\nCLIENT SETINFO TRACEPARENT x\r\nGET k\r\n"));
        trio_close(&trio);
    }
}

TEST(slowlog, a_traceparent_is_as_the_w3c_has_it)
{
    static const char *const wrong[] = {
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
        "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        "01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-012",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"};
    struct fixture f;
    char line[128];
    fixture_open(&f);
    for (uint32_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        (void)snprintf(line, sizeof line, "CLIENT SETINFO traceparent %s", wrong[i]);
        EXPECT_EQ(strncmp(fixture_say(&f, line), "-ERR traceparent must", 21), 0);
    }
    SAYS(0, "CLIENT SETINFO traceparent 01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-x",
         "+OK\r\n");
    fixture_close(&f);
}

TEST(client_list, tells_flags_and_what_a_transaction_holds)
{
    struct fixture f;
    fixture_open(&f);
    (void)fixture_say_as(&f, 1, "CLIENT NO-EVICT on\r\nCLIENT NO-TOUCH on\r\nMULTI\r\nGET k");
    (void)fixture_say_as(&f, 2, "MONITOR");
    const char *list = fixture_say(&f, "CLIENT LIST");
    EXPECT_TRUE(strstr(list, " flags=xeT ") != NULL);
    EXPECT_TRUE(strstr(list, " multi-mem=16 ") != NULL);
    EXPECT_TRUE(strstr(list, " flags=O ") != NULL);
    (void)fixture_say_as(&f, 1, "RESET");
    EXPECT_TRUE(strstr(fixture_say_as(&f, 1, "CLIENT INFO"), " flags=N ") != NULL);
    SAYS(0, "CLIENT LIST ID 0 -1", "$0\r\n\r\n");
    fixture_close(&f);
}

/* Tests of CLIENT PAUSE: who waits, who does not, and how it ends. */
#include "tests/node/trio.h"

#define SAYS(at, line, reply) EXPECT_TEXT(fixture_say_as(&fixture, at, line), reply)
#define OK_TEXT "+OK\r\n"

static bool waits(struct fixture *fixture, const char *line)
{
    (void)fixture_say_as(fixture, 7, line);
    const bool is_paused = fixture->clients[7].session->head.wait == WAIT_CLIENT_PAUSE;
    core_client_closed(fixture->core, fixture->clients[7].session);
    fixture->clients[7].session = NULL;
    return is_paused;
}

TEST(cmd_pause, what_may_write_waits_in_its_order_and_reads_do_not)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS(0, "CLIENT PAUSE 10000 WRITE\r\nCLIENT PAUSE 1 WRITE", OK_TEXT OK_TEXT);
    SAYS(1, "GET k\r\nSET k 1\r\nGET k", "$-1\r\n");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "INFO clients"), "blocked_clients:1\r") != NULL);
    EXPECT_TRUE(waits(&fixture, "MULTI\r\nGET k\r\nINCR n\r\nEXEC"));
    EXPECT_TRUE(waits(&fixture, "KV.TXN THEN 1 2 INCR n"));
    EXPECT_TRUE(waits(&fixture, "PUBLISH c m"));
    EXPECT_TRUE(waits(&fixture, "EVAL \"return 'no-writes'\" 0"));
    EXPECT_TRUE(!waits(&fixture, "EVAL \"#!lua flags=no-writes\\nreturn 1\" 0"));
    EXPECT_TRUE(!waits(&fixture, "MULTI\r\nGET k\r\nEXEC"));
    EXPECT_TRUE(!waits(&fixture, "KV.TXN THEN 1 2 GET n"));
    SAYS(0, "CLIENT UNPAUSE", OK_TEXT);
    EXPECT_TEXT(fixture_got(&fixture, 1), "$-1\r\n" OK_TEXT "$1\r\n1\r\n");
    SAYS(0, "EXISTS n", ":0\r\n");
    fixture_close(&fixture);
}

TEST(cmd_pause, a_pause_of_all_ends_by_its_time_by_an_operator_or_by_a_stop)
{
    struct fixture fixture;
    fixture_open(&fixture);
    fixture.config.idle_timeout_ms = 200;
    SAYS(0, "MULTI\r\nCLIENT PAUSE 500\r\nSET k 1\r\nEXEC\r\nPING",
         "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n");
    (void)fixture_got(&fixture, 0);
    fixture_run(&fixture, 470);
    EXPECT_TEXT(fixture_got(&fixture, 0), "");
    fixture_run(&fixture, 20);
    EXPECT_TEXT(fixture_got(&fixture, 0), "+PONG\r\n");
    SAYS(0, "CLIENT PAUSE 100000 ALL\r\nCLIENT UNPAUSE\r\nPING", OK_TEXT OK_TEXT "+PONG\r\n");
    SAYS(0, "CLIENT PAUSE -1", "-ERR timeout is negative\r\n");
    SAYS(0, "CLIENT PAUSE 1 READ", "-ERR CLIENT PAUSE mode must be WRITE or ALL\r\n");
    SAYS(0, "CLIENT PAUSE 9223372036854775807\r\nPING", OK_TEXT);
    core_stop(fixture.core, fixture.now_ms);
    fixture_run(&fixture, 20);
    EXPECT_TRUE(core_stopped(fixture.core));
    EXPECT_TRUE(slice_equal(buf_slice(&fixture.clients[0].out), slice_text(OK_TEXT "+PONG\r\n")));
    fixture_close(&fixture);
}

TEST(cmd_pause, a_paused_leader_serves_the_clients_of_others_and_pops_that_waited)
{
    struct trio trio;
    struct fixture_client admin = {.take_max = UINT64_MAX};
    const char *pause = "CLIENT PAUSE 100000\r\n";
    trio_open(&trio);
    struct core *core = trio.members[0].core;
    EXPECT_TEXT(trio_ask(&trio, 0, "BLPOP q 0\r\nPING\r\n", 50), "");
    admin.session = core_client_open(core, &admin, CLIENT_MODE_STANDALONE, "127.0.0.1:2");
    core_client_bytes(core, admin.session, (const uint8_t *)pause, strlen(pause));
    trio_run(&trio, 2000);
    EXPECT_TEXT(trio_ask(&trio, 1, "RPUSH q x\r\n", 100), ":1\r\n");
    EXPECT_TEXT(heard(&trio, 0), "*2\r\n$1\r\nq\r\n$1\r\nx\r\n");
    EXPECT_TRUE(shard_ready(core->shard));
    trio_close(&trio);
    buf_close(&admin.out);
}

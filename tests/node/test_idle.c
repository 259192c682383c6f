/* Tests of node/engine/idle.c: an idle time is never too high, and not much too low. */
#include "node/engine/idle.h"
#include "tests/node/trio.h"

#define HOUR_S 3600

static int64_t number_in(const char *reply)
{
    EXPECT_TRUE(reply[0] == ':');
    return strtoll(reply + 1, NULL, 10);
}

static int64_t idle_of(struct fixture *fixture, const char *key)
{
    char line[64];
    (void)snprintf(line, sizeof line, "OBJECT IDLETIME %s", key);
    return number_in(fixture_say(fixture, line));
}

static void pass(struct fixture *fixture, uint64_t seconds, uint64_t step_s)
{
    for (uint64_t passed = 0; passed < seconds; passed += step_s) {
        fixture->now_ms += step_s * 1000 - 1;
        fixture->wall_ms += step_s * 1000 - 1;
        fixture_run(fixture, 1);
    }
}

static void expect_about(int64_t idle_s, int64_t true_s)
{
    if (idle_s > true_s + 1 || idle_s < true_s - true_s / 14 - 1)
        fail_msg("idle for %lld s instead of %lld", (long long)idle_s, (long long)true_s);
}

TEST(idle, every_read_of_many_keys_counts)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "EVAL \"for i=1,3000 do redis.call('sadd',i,1) end\" 0");
    fixture_run(&fixture, 1000);
    pass(&fixture, 20, 1);
    (void)fixture_say(&fixture, "EVAL \"for i=2,3000,2 do redis.call('scard',i) end\" 0");
    fixture_run(&fixture, 1000);
    pass(&fixture, 5, 1);
    EXPECT_TEXT(fixture_say(&fixture,
                            "EVAL \"for i=1,3000 do if (redis.call('object','idletime',i) "
                            "> 15) ~= (i%2==1) then return i end end return 0\" 0"),
                ":0\r\n");
    fixture_close(&fixture);
}

TEST(idle, writes_and_touch_count_but_no_touch_and_peeks_do_not)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "MSET a 1 b 1 c 1 d 1");
    pass(&fixture, 10, 1);
    (void)fixture_ask_lines(&fixture,
                            "CLIENT NO-TOUCH ON\r\nGET a\r\nTOUCH b\r\nCLIENT NO-TOUCH OFF\r\n"
                            "INCR c\r\nEXISTS d\r\nTYPE d\r\nTTL d\r\nMEMORY USAGE d\r\n");
    expect_about(idle_of(&fixture, "a"), 10);
    expect_about(idle_of(&fixture, "b"), 0);
    expect_about(idle_of(&fixture, "c"), 0);
    expect_about(idle_of(&fixture, "d"), 10);
    EXPECT_TEXT(fixture_say(&fixture, "EVAL \"redis.call('set','d',1) return "
                                      "redis.call('object','idletime','d')\" 0"),
                ":0\r\n");
    fixture_close(&fixture);
}

TEST(idle, a_stamp_outlasts_its_wraparound)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "MSET read 1 unread 1");
    pass(&fixture, 1, 1);
    pass(&fixture, 6 * HOUR_S, 600);
    (void)fixture_say(&fixture, "GET read");
    for (int64_t hours = 1; hours <= 30; hours++) {
        pass(&fixture, HOUR_S, 600);
        expect_about(idle_of(&fixture, "read"), hours * HOUR_S);
        expect_about(idle_of(&fixture, "unread"), (6 + hours) * HOUR_S + 1);
    }
    fixture_close(&fixture);
}

TEST(idle, counts_from_a_restart)
{
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "SET k 1");
    pass(&fixture, 100, 10);
    fixture_restart(&fixture);
    pass(&fixture, 5, 1);
    EXPECT_TRUE(idle_of(&fixture, "k") <= 7);
    EXPECT_TRUE(idle_of(&fixture, "k") >= 4);
    fixture_close(&fixture);
}

static uint64_t idle_on(const struct trio *trio, int at, const char *key)
{
    const struct shard *shard = trio->members[at].core->shard;
    return idle_seconds(shard, keydir_find(store_keys(shard->store), slice_text(key)));
}

TEST(idle, a_peer_learns_of_reads_or_that_it_has_missed_some)
{
    static struct trio trio;
    trio_open(&trio);
    (void)trio_ask(&trio, 0, "MSET a 1 b 1 c 1\r\n", 4000);
    (void)trio_ask(&trio, 0, "GET a\r\n", 200);
    EXPECT_TRUE(idle_on(&trio, 1, "a") <= 1);
    EXPECT_TRUE(idle_on(&trio, 1, "b") >= 3);

    trio.members[0].to[1].is_held = true;
    cut_near(&trio, 0, 1);
    cut_far(&trio, 0, 1);
    (void)trio_ask(&trio, 0, "GET b\r\n", 200);
    trio.members[0].to[1].is_held = false;
    trio_run(&trio, 300);
    EXPECT_TRUE(idle_on(&trio, 1, "b") <= 1);
    EXPECT_TRUE(idle_on(&trio, 2, "c") >= 3);
    trio_close(&trio);
}

TEST(idle, overwrites_count_without_a_report_and_failed_conditions_with_one)
{
    static struct trio trio;
    trio_open(&trio);
    (void)trio_ask(&trio, 0,
                   "MSET other 1 a 1 b 1 c 1 d 1 e 1\r\nEVAL \"for i=1,300 do "
                   "redis.call('set',i..string.rep('k',200),1) end\" 0\r\n",
                   4000);
    (void)trio_ask(
        &trio, 0,
        "SET a 1\r\nSETEX b 99 1\r\nMSET c 1\r\nSET d 2 NX\r\nSET e 2 IFEQ 3\r\nEVAL \"for "
        "i=1,300 do redis.call('set',i..string.rep('k',200),1) end\" 0\r\n",
        200);
    for (int at = 0; at < 2; at++) {
        EXPECT_TRUE(idle_on(&trio, at, "other") >= 3);
        for (char key[] = "a"; key[0] != 'f'; key[0]++) EXPECT_TRUE(idle_on(&trio, at, key) <= 1);
    }
    trio_close(&trio);
}

TEST(idle, too_many_reads_to_report_limit_the_idle_times_of_peers_only)
{
    static struct trio trio;
    trio_open(&trio);
    (void)trio_ask(&trio, 0,
                   "SET other 1\r\nEVAL \"for i=1,300 do "
                   "redis.call('set',i..string.rep('k',200),1) end\" 0\r\n",
                   4000);
    (void)trio_ask(&trio, 0,
                   "EVAL \"for i=1,300 do redis.call('get',i..string.rep('k',200)) end\" 0\r\n",
                   200);
    EXPECT_TRUE(idle_on(&trio, 0, "other") >= 3);
    EXPECT_EQ(idle_on(&trio, 1, "other"), 0);
    trio_close(&trio);
}

/* test_lock_queue.c - the order in which commands get locks and job slots (node/engine/locks/lock_waiter.h). */
#include "node/engine/locks/lock_waiter.h"
#include "node/session/sessions.h"
#include "tests/node/turn_fixture.h"

/* About 25 iterations. */
#define LONG " for _ = 1, 10 do " SPIN " end "
#define HOLD(key) "redis.call('get', '" key "')" FOR_EVER
#define LONG_INCR(key) SPIN "local n = redis.call('incr', '" key "')" LONG "return n"

static struct session *session_of(int at)
{
    return fixture_client(&fixture, at)->session;
}

static void disconnect(int at)
{
    EXPECT_TEXT(ask("client kill id %d", (int)session_of(at)->id), ":1 ");
}

static void expect_behind(int at, int blocker)
{
    UNTIL(lock_waiter_awaits_lock(session_of(at)) || is_answered(at))
    EXPECT_TRUE(lock_waiter_blocker(session_of(at)) == session_of(blocker));
    EXPECT_FALSE(lock_waiter_awaits_admission(session_of(at)));
    core_check(fixture.core);
}

TEST(lock_queue, no_job_overtakes_a_waiting_command)
{
    static const char *const commands[] = {
        "del a b",
        "mset a 0 b 0",
        "multi\r\nset a 0\r\nset b 0\r\nexec",
        "eval \"redis.call('set', 'a', 0) redis.call('set', 'b', 0)\" 0",
        ("eval \"redis.call('set', 'b', 0)" LONG "redis.call('set', 'a', 0)\" 0"),
        ("eval \"" LONG "redis.call('set', 'b', 0)\" 2 a b"),
    };
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        begin();
        EXPECT_TEXT(ask("set a 1"), "+OK ");
        begin_long(1, HOLD("a"));
        post(2, commands[i]);
        expect_behind(2, 1);
        post_script(3, LONG_INCR("b"));
        expect_behind(3, 2);

        EXPECT_TEXT(ask("set b 7\r\nget b"), "+OK $1 7 "); /* Short commands delay nobody. */
        EXPECT_TEXT(run(LONG_INCR("c")), ":1 ");
        disconnect(1);
        EXPECT_TEXT(answer(3), ":1 ");
        EXPECT_TRUE(is_answered(2));
        end();
    }
}

TEST(lock_queue, waiters_sleep_and_then_run_in_the_order_of_arrival)
{
    for (int is_long = 0; is_long < 2; is_long++) {
        begin();
        begin_long(1, HOLD("a"));
        for (int at = 2; at < 8; at++) {
            post(at, is_long ? "eval \"" LONG_INCR("a") "\" 0" : "incr a");
            expect_behind(at, is_long ? at - 1 : 1);
        }
        const uint64_t created_count = shard()->jobs.created_count;
        const uint64_t change_count = shard()->batches.change_count;
        pass(1500);
        EXPECT_EQ(shard()->jobs.created_count, created_count);
        EXPECT_EQ(shard()->batches.change_count, change_count);

        disconnect(1);
        for (int at = 2; at < 8; at++) EXPECT_EQ(strtol(answer(at) + 1, NULL, 10), at - 1);
        EXPECT_EQ(shard()->jobs.created_count, created_count + (is_long ? 6 : 0));
        end();
    }
}

TEST(lock_queue, a_running_job_passes_a_younger_claim_without_a_restart)
{
    begin();
    begin_long(1, "redis.call('get', 'a')" LONG LONG LONG "return redis.call('incr', 'b')");
    post(2, "mset a 5 b 5");
    expect_behind(2, 1);
    EXPECT_TEXT(answer(1), ":1 ");
    EXPECT_TEXT(answer(2), "+OK ");
    EXPECT_EQ(shard()->jobs.created_count, 1);
    end();
}

TEST(lock_queue, a_database_lock_waits_for_older_claims)
{
    begin();
    begin_long(1, HOLD("a"));
    post(2, "mset a 0 b 0");
    expect_behind(2, 1);
    post_script(3, LONG "return redis.call('dbsize')");
    expect_behind(3, 2);
    post_script(4, LONG_INCR("c"));
    expect_behind(4, 3);
    disconnect(1);
    EXPECT_TEXT(answer(3), ":2 ");
    EXPECT_TEXT(answer(4), ":1 ");
    end();
}

TEST(lock_queue, a_command_whose_keys_keep_changing_ends)
{
    char script[256];
    begin();
    EXPECT_TEXT(ask("set next k0"), "+OK ");
    begin_long(2, "redis.call('get', 'k0')" LONG LONG LONG);
    post_script(1, "return redis.call('incr', redis.call('get', 'next'))");
    expect_behind(1, 2);
    for (int round = 1; !is_answered(1); round++) {
        EXPECT_LT(round, 10);
        (void)snprintf(script, sizeof script, "redis.call('get', 'k%d') for _ = 1, %d do %s end",
                       round, 40 * round, SPIN);
        post_script(2 + round % 2, script);
        EXPECT_TEXT(ask("set next k%d", round), "+OK ");
        EXPECT_TEXT(answer(3 - round % 2), "$-1 ");
    }
    EXPECT_TEXT(answer(1), ":1 ");
    UNTIL(is_answered(2) && is_answered(3))
    end();
}

TEST(lock_queue, a_free_job_slot_goes_to_the_oldest_command)
{
    begin();
    for (int at = 1; at <= 4; at++) begin_long(at, FOR_EVER);
    for (int at = 5; at <= 7; at++) {
        post_script(at, LONG_INCR("n"));
        UNTIL(lock_waiter_awaits_admission(session_of(at)))
        EXPECT_FALSE(lock_waiter_awaits_lock(session_of(at)));
    }
    post_script(5, LONG_INCR("n"));
    core_check(fixture.core);

    disconnect(1);
    EXPECT_TEXT(answer(5), ":1 :4 ");
    EXPECT_TEXT(answer(6), ":2 ");
    EXPECT_TEXT(answer(7), ":3 ");
    EXPECT_TEXT(ask("script kill"), "+OK ");
    UNTIL(shard()->jobs.count == 0)
    end();
}

TEST(lock_queue, claims_end_with_their_client)
{
    begin();
    begin_long(1, HOLD("a"));
    post(2, "mset a 0 b 5");
    expect_behind(2, 1);
    post_script(3, LONG_INCR("b"));
    expect_behind(3, 2);
    disconnect(2);
    EXPECT_TEXT(answer(3), ":1 ");
    disconnect(1);
    end();
}

TEST(lock_queue, a_command_that_blocks_gives_up_its_claims)
{
    static const char *const cases[][2] = {
        {"blpop list 0", "redis.call('del', 'list')"},
        {"kv.lock lock 9000 me wait 9000", "redis.call('set', 'lock', 'other')"}};
    char script[512];
    for (size_t i = 0; i < 2; i++) {
        begin();
        EXPECT_TEXT(ask("rpush list x"), ":1 ");
        (void)snprintf(script, sizeof script, "%s %s", cases[i][1], LONG LONG);
        begin_long(1, script);
        post(2, cases[i][0]);
        expect_behind(2, 1);
        EXPECT_TEXT(answer(1), "$-1 ");
        EXPECT_FALSE(is_answered(2));

        post_script(3, "redis.call('rpush', 'list', 'y') redis.call('del', 'lock')" LONG);
        pass(200);
        EXPECT_TRUE(is_answered(2));
        end();
    }
}

TEST(lock_queue, a_paused_client_loses_its_claims)
{
    begin();
    begin_long(1, HOLD("a"));
    post(2, "mset a 0 b 0");
    expect_behind(2, 1);
    EXPECT_EQ(shard()->distributed.lock_queues.count, 2);
    EXPECT_TEXT(ask("client pause 5000 write"), "+OK ");
    disconnect(1);
    pass(1500);
    EXPECT_EQ(shard()->distributed.lock_queues.count, 0);
    EXPECT_TEXT(answer(2), "+OK ");
    end();
}

TEST(lock_queue, a_waiter_keeps_its_place_in_an_overload)
{
    static const char script[] = "eval \"for _ = 1, 150000 do end\" 0\r\n";
    struct fixture_client busy[40] = {0};
    const size_t count = sizeof busy / sizeof busy[0];
    begin();
    fixture.config.script_time_ms = 3600000;
    begin_long(1, HOLD("a"));
    post(2, "mset a 0 b 0");
    expect_behind(2, 1);
    for (size_t i = 0; i < count; i++) {
        busy[i].take_max = UINT64_MAX;
        busy[i].session = core_client_open(fixture.core, &busy[i], CLIENT_MODE_STANDALONE,
                                           "127.0.0.1:1");
        for (int left = 10; left > 0; left--)
            core_client_bytes(fixture.core, busy[i].session, (const uint8_t *)script,
                              sizeof script - 1);
    }

    for (int i = 0; i < 60; i++) {
        fixture.now_ms += 100;
        fixture.wall_ms += 100;
        turn();
        EXPECT_TRUE(lock_waiter_awaits_lock(session_of(2)));
    }
    disconnect(1);
    EXPECT_TEXT(answer(2), "+OK ");
    UNTIL(shard()->jobs.count == 0 && list_empty(&fixture.core->sessions->ready))
    end();
    for (size_t i = 0; i < count; i++) buf_close(&busy[i].out);
}

TEST(lock_queue, script_kill_ends_waiting_long_scripts_but_not_short_ones)
{
    begin();
    begin_long(1, HOLD("a"));
    post_script(2, "return redis.call('incr', 'a')");
    expect_behind(2, 1);
    post_script(3, LONG_INCR("a"));
    expect_behind(3, 2);
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(1), "-ERR");
    EXPECT_TEXT(answer(2), ":1 ");
    EXPECT_BEGINS(answer(3), "-ERR");
    end();
}

/* test_isolation.c - what a job may observe, and what others observe of it (node/engine/jobs/job.h). */
#include <inttypes.h>

#include "node/engine/batch/recent_keys.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/locks/lock_manager.h"
#include "tests/node/turn_fixture.h"

/* About 250 turns, of a millisecond each. */
#define LONG " for _ = 1, 100 do " SPIN " end "
#define NOW "(function() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end)()"

static int64_t number_in(const char *reply)
{
    assert_int_equal(reply[0], ':');
    return strtoll(reply + 1, NULL, 10);
}

/* Keys page:0 ... whose expiries are @step_ms apart: one expires during any long work. */
static void fill_cache(int count, int step_ms)
{
    for (int i = 0; i < count; i++) {
        char line[64];
        (void)snprintf(line, sizeof line, "set page:%d v px %d", i, 20 + i * step_ms);
        post(0, line);
    }
    (void)answer(0);
}

/* ---- expiry ---------------------------------------------------------------------------------------------- */

TEST(isolation, keys_that_a_script_has_listed_or_counted_do_not_expire_under_it)
{
    begin();
    fill_cache(100, 20);
    EXPECT_TEXT(run("local keys, count = redis.call('keys', '*'), redis.call('dbsize')" LONG
                    "local found = 0 for _, key in ipairs(keys) do "
                    "found = found + redis.call('exists', key) end "
                    "return {#keys > 50, #keys - found, count - redis.call('dbsize')}"),
                "*3 :1 :0 :0 ");
    end();
}

TEST(isolation, a_field_that_a_reader_saw_expired_does_not_come_back)
{
    begin();
    EXPECT_TEXT(ask("hset h stays 1\r\nhsetex h px 100 fields 1 lease 1"), ":1 :1 ");
    begin_long(1, "local r = redis.call('hpersist', 'h', 'fields', 1, 'lease')" LONG "return r");
    pass(100);
    EXPECT_TEXT(ask("set other 1"), "+OK ");
    EXPECT_TRUE(strstr(ask("kv.get h"), "lease") == NULL);
    EXPECT_TEXT(answer(1), "*1 :-2 ");
    EXPECT_TEXT(ask("hkeys h"), "*1 $5 stays ");
    end();
}

TEST(isolation, sort_over_a_cache_ends_although_keys_keep_expiring_and_being_written)
{
    begin();
    EXPECT_TEXT(run("for i = 0, 5999 do redis.call('rpush', 'ids', i) end"), "$-1 ");
    fill_cache(6000, 1);
    post(1, "sort ids by nosort get page:* store pages");
    for (int i = 0; !is_answered(1); i++) {
        EXPECT_LT(i, 2000);
        post(2, "set page:5999 v px 9000");
        turn();
    }
    EXPECT_TEXT(answer(1), ":6000 ");
    end();
}

TEST(isolation, while_expiry_is_paused_only_readers_of_held_keys_wait_and_stamps_stand_still)
{
    begin();
    EXPECT_TEXT(ask("set first 1 px 50\r\nset held 1 px 150\r\nset free 1 px 150"), "+OK +OK +OK ");
    begin_long(1, "redis.call('get', 'first') local r = redis.call('persist', 'held')" LONG
                  "return r");
    UNTIL(shard()->jobs.paused_ms != 0)
    pass(150);
    post(2, "get held");
    post(3, "dbsize");
    EXPECT_TEXT(ask("get free\r\nset other 1"), "$-1 +OK ");
    EXPECT_EQ(store_last_stamp(shard()->store), shard()->jobs.paused_ms);
    EXPECT_FALSE(is_answered(1) || is_answered(2) || is_answered(3));
    EXPECT_TEXT(answer(1), ":1 ");
    EXPECT_TEXT(answer(2), "$1 1 ");
    EXPECT_TEXT(answer(3), ":2 ");
    EXPECT_EQ(shard()->jobs.paused_ms, 0);
    end();
}

/* A participant asks from within its job. It would wait for a deletion that it prevents itself. */
TEST(isolation, a_job_does_not_wait_for_the_room_of_keys_that_it_keeps_alive)
{
    begin();
    EXPECT_TEXT(ask("set first 1 px 50\r\nset held %0900d px 150", 1), "+OK +OK ");
    begin_long(1, "redis.call('get', 'first') redis.call('get', 'held')" LONG "return 1");
    UNTIL(shard()->jobs.paused_ms != 0)
    EXPECT_TEXT(ask("kv.budget 0 maxbytes 500"), "+OK ");
    pass(150);
    EXPECT_TRUE(eviction_is_full(&shard()->eviction, 0));

    shard()->jobs.running = shard()->jobs.list[0];
    shard()->expiry.reclaim.index = 0; /* It measures again. */
    EXPECT_FALSE(reclaim_frees_room(shard(), 0, 0));
    shard()->jobs.running = NULL;
    EXPECT_TEXT(answer(1), ":1 ");
    end();
}

TEST(isolation, a_job_does_not_wait_for_the_room_of_fields_in_a_hash_that_it_has_locked)
{
    begin();
    EXPECT_TEXT(ask("hset held field %0900d\r\nhpexpire held 50 fields 1 field", 1), ":1 *1 :1 ");
    post(1, "eval \"" LONG "return redis.call('del', KEYS[1])\" 1 held");
    UNTIL(lock_check_write(shard(), NULL, 0, slice_text("held")) != 0)
    EXPECT_TEXT(ask("kv.budget 0 maxbytes 500"), "+OK ");
    pass(100);
    EXPECT_EQ(shard()->jobs.paused_ms, 0);
    EXPECT_EQ(shard()->jobs.count, 1);
    EXPECT_TRUE(eviction_is_full(&shard()->eviction, 0));

    EXPECT_FALSE(reclaim_frees_room(shard(), 0, 0));
    EXPECT_TEXT(answer(1), ":0 ");
    end();
}

/* Returns the iterations that the script took. A SCAN arrives behind a write in iteration @scan_turn of those. */
static int renew_beside_scan(int scan_turn)
{
    int turn_count = 0;
    begin();
    EXPECT_TEXT(ask("set first 1 px 50\r\nset held 1 px 150"), "+OK +OK ");
    begin_long(1, "redis.call('get', 'first') redis.call('persist', 'held')" LONG);
    UNTIL(shard()->jobs.paused_ms != 0)
    for (; shard()->jobs.paused_ms != 0; turn_count++) {
        if (turn_count == scan_turn) post(2, "select 1\r\nset other 1\r\nselect 0\r\nscan 0");
        turn();
    }
    if (scan_turn >= 0 && scan_turn < turn_count)
        EXPECT_TEXT(answer(2), "+OK +OK +OK *2 $1 0 *1 $4 held ");
    EXPECT_TEXT(answer(1), "$-1 ");
    end();
    return turn_count;
}

TEST(isolation, a_scan_lists_a_key_that_a_script_renews_while_the_scan_waits)
{
    const int turn_count = renew_beside_scan(-1);
    for (int before = 1; before <= 6; before++) (void)renew_beside_scan(turn_count - before);
}

TEST(isolation, hashes_that_a_script_has_listed_do_not_lose_their_last_field_under_it)
{
    begin();
    for (int i = 0; i < 1500; i++) {
        char line[64];
        (void)snprintf(line, sizeof line, "hsetex h:%d px %d fields 1 f v", i, 20 + i);
        post(0, line);
    }
    (void)answer(0);
    EXPECT_TEXT(run("local keys, count = redis.call('keys', '*'), redis.call('dbsize')" LONG
                    "local found = 0 for _, key in ipairs(keys) do "
                    "found = found + redis.call('hlen', key) end "
                    "return {#keys > 50, #keys - found, count - redis.call('dbsize')}"),
                "*3 :1 :0 :0 ");
    end();
}

TEST(isolation, a_script_that_outlives_the_lease_that_it_checked_still_finds_it)
{
    begin();
    EXPECT_TEXT(ask("set lease 1 px 2500"), "+OK ");
    begin_long(1,
               "local held = redis.call('del', 'lease') for _ = 1, 12 do" LONG "end return held");
    pass(2600);
    EXPECT_FALSE(is_answered(1));
    EXPECT_TEXT(answer(1), ":1 ");
    end();
}

TEST(isolation, a_declared_key_does_not_expire_before_the_time_of_its_script)
{
    begin();
    const uint64_t expiry_ms = fixture.wall_ms + 100;
    EXPECT_TEXT(ask("set lease 1 pxat %" PRIu64, expiry_ms), "+OK ");
    EXPECT_TEXT(ask("eval \"local now = " NOW LONG "return (now < %" PRIu64
                    ") == (redis.call('exists', KEYS[1]) == 1)\" 1 lease",
                    expiry_ms),
                ":1 ");
    end();
}

TEST(isolation, a_watch_that_waits_for_paused_expiry_begins_after_the_job)
{
    begin();
    EXPECT_TEXT(ask("set first 1 px 50\r\nset held 1 px 150"), "+OK +OK ");
    begin_long(1, "redis.call('get', 'first') redis.call('persist', 'held')" LONG);
    UNTIL(shard()->jobs.paused_ms != 0)
    pass(150);
    EXPECT_TEXT(ask("watch held\r\nmulti\r\nincr held\r\nexec"), "+OK +OK +QUEUED *1 :2 ");
    end();
}

TEST(isolation, a_lock_expires_on_time_behind_many_keys_whose_expiry_is_paused)
{
    begin();
    EXPECT_TEXT(run("for i = 1, 1500 do redis.call('set', 'page:' .. i, 1, 'px', 400) end"),
                "$-1 ");
    EXPECT_TEXT(ask("set first 1 px 50\r\nkv.lock lock 450 one"), "+OK :1 ");
    begin_long(1, "redis.call('get', 'first') "
                  "for i = 1, 1500 do redis.call('get', 'page:' .. i) end" LONG LONG LONG LONG);
    EXPECT_TEXT(ask("kv.lock lock 450 two wait 5000"), ":2 ");
    EXPECT_TRUE(shard()->jobs.paused_ms != 0);
    EXPECT_TEXT(answer(1), "$-1 ");
    end();
}

/* ---- time ------------------------------------------------------------------------------------------------ */

TEST(isolation, a_script_never_finds_a_time_that_is_later_than_its_own)
{
    static const char *const scripts[] = {
        LONG "return " NOW " - redis.call('get', 'stamp')",
        "local now = " NOW LONG "return now - redis.call('get', 'stamp')",
        "local now = " NOW LONG "redis.call('dbsize') return now - redis.call('get', 'stamp')",
    };
    for (uint32_t i = 0; i < sizeof scripts / sizeof scripts[0]; i++) {
        begin();
        post_script(1, scripts[i]);
        for (int turns = 0; !is_answered(1); turns++) {
            EXPECT_LT(turns, 2000);
            if (is_answered(2)) post_script(2, "redis.call('set', 'stamp', " NOW ")");
            turn();
        }
        assert_in_range(number_in(answer(1)), 0, 50);
        end();
    }
}

TEST(isolation, a_script_that_saw_the_state_before_a_job_has_no_later_time)
{
    static const char *const scripts[] = {
        "local now = " NOW " redis.call('set', 'done', 1)" LONG "return now",
        "local now = " NOW LONG "redis.call('set', 'done', 1) return now",
    };
    for (uint32_t i = 0; i < 2; i++) {
        begin();
        begin_long(1, scripts[i]);
        const int64_t before_ms = number_in(
            run("return redis.call('exists', 'done') == 0 and " NOW " or 0"));
        EXPECT_LE(before_ms, number_in(answer(1)));
        end();
    }
}

TEST(isolation, a_job_restarts_only_for_a_key_that_it_uses_and_has_not_declared)
{
    begin();
    post(1, "eval \"local now = redis.call('time')" LONG "return redis.call('incr', KEYS[1]) + "
            "redis.call('incr', 'fresh')\" 1 hot");
    pass(20);
    post(2, "incrby hot 100");
    EXPECT_TEXT(ask("incr other"), ":1 ");
    EXPECT_TEXT(answer(1), ":2 ");
    EXPECT_TEXT(answer(2), ":101 ");
    EXPECT_EQ(shard()->jobs.created_count, 1);
    EXPECT_TRUE(shard()->batches.recent == NULL);
    end();
}

TEST(recent_keys, a_key_counts_as_used_after_its_position_and_all_do_beyond_the_bound)
{
    struct recent_keys *recent = recent_keys_create();
    const struct slice key = slice_text("key");
    recent_keys_add(recent, 1, key, 5);
    EXPECT_TRUE(recent_keys_has(recent, 1, key, 4) && recent_keys_has_any(recent, 1, 4));
    EXPECT_FALSE(recent_keys_has(recent, 1, key, 5) || recent_keys_has_any(recent, 1, 5));
    EXPECT_FALSE(recent_keys_has(recent, 2, key, 0) || recent_keys_has_any(recent, 2, 0));
    for (uint64_t i = 0; i < RECENT_KEYS_MAX; i++)
        recent_keys_add(recent, 0, slice_of(&i, sizeof i), 6 + i);
    EXPECT_EQ(keydir_count(recent->keys), 1);
    EXPECT_TRUE(recent_keys_has(recent, 2, key, RECENT_KEYS_MAX));
    EXPECT_FALSE(recent_keys_has(recent, 2, key, 5 + RECENT_KEYS_MAX));
    recent_keys_destroy(recent);
}

/* ---- other jobs, flushes, users -------------------------------------------------------------------------- */

TEST(isolation, scripts_that_want_the_databases_of_each_other_all_end_within_their_own_time)
{
    begin();
    fixture.config.script_time_ms = 1000; /* It is less than all of them take together. */
    for (int at = 1; at <= 4; at++) {
        char script[512];
        (void)snprintf(script, sizeof script,
                       "redis.call('select', %d) redis.call('get', 'k') for _ = 1, 50 do " SPIN
                       " end redis.call('select', %d) local n = redis.call('dbsize')" LONG
                       "return n",
                       at, at % 4 + 1);
        post_script(at, script);
    }
    for (int at = 1; at <= 4; at++) EXPECT_TEXT(answer(at), ":0 ");
    end();
}

TEST(isolation, a_script_is_not_run_again_because_another_holds_database_0)
{
    begin();
    begin_long(1, "redis.call('dbsize')" LONG LONG LONG);
    EXPECT_TEXT(run("redis.call('select', 1)" LONG "return redis.call('incr', 'n')"), ":1 ");
    EXPECT_FALSE(is_answered(1));
    EXPECT_TEXT(answer(1), "$-1 ");
    end();
}

TEST(isolation, a_job_ends_although_its_database_is_flushed_again_and_again)
{
    begin();
    begin_long(1, "redis.call('incr', 'n')" LONG "return 7");
    for (int i = 0; !is_answered(1); i++) {
        EXPECT_LT(i, 50);
        EXPECT_TEXT(ask("flushdb"), "+OK ");
        pass(10);
    }
    EXPECT_TEXT(answer(1), ":7 ");
    end();
}

static void begin_with_user(void)
{
    begin();
    EXPECT_TEXT(ask("acl setuser app on nopass ~* +@all"), "+OK ");
    post(1, "auth app any");
    EXPECT_TEXT(answer(1), "+OK ");
}

TEST(isolation, a_script_does_not_outlive_the_permissions_of_its_user)
{
    static const char *const changes[] = {"resetkeys", "-set", "resetkeys %R~*"};
    for (uint32_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        begin_with_user();
        begin_long(1, "redis.call('set', 'key', 'late')" LONG);
        EXPECT_TEXT(ask("acl setuser app %s", changes[i]), "+OK ");
        EXPECT_BEGINS(answer(1), "-ERR ACL failure in script");
        EXPECT_TEXT(ask("exists key"), ":0 ");
        end();
    }
}

TEST(isolation, a_change_of_another_user_does_not_restart_a_job)
{
    begin_with_user();
    begin_long(1, "redis.call('set', 'key', 'late')" LONG "return 1");
    EXPECT_TEXT(ask("acl setuser other on nopass"), "+OK ");
    EXPECT_TEXT(answer(1), ":1 ");
    EXPECT_EQ(shard()->jobs.created_count, 1);
    end();
}

TEST(isolation, a_write_does_not_follow_the_entry_of_the_acl_change_that_forbids_it)
{
    begin_with_user();
    /* The disk stands still, so the change stays in flight. */
    const char *const lines[] = {"acl setuser app resetkeys", "set key late"};
    for (int at = 0; at < 2; at++) {
        post(at, lines[at]);
        for (int i = 0; i < 3; i++) core_turn(fixture.core, ++fixture.now_ms, ++fixture.wall_ms);
    }
    EXPECT_TEXT(answer(0), "+OK ");
    EXPECT_BEGINS(answer(1), "-NOPERM");
    end();
}

TEST(isolation, a_write_does_not_follow_an_acl_change_in_its_entry_and_is_not_starved_by_many)
{
    begin_with_user();
    post(0, "acl setuser app resetkeys");
    post(1, "set key late");
    EXPECT_BEGINS(answer(1), "-NOPERM");
    for (int i = 0; i < 100; i++)
        post(0, i % 2 == 0 ? "acl setuser app off" : "acl setuser app on");
    pass(3);
    post(2, "set other 1");
    EXPECT_TEXT(answer(2), "+OK ");
    EXPECT_FALSE(is_answered(0));
    end();
}

/* test_eval.c - scripts as commands: what is kept of them, their limits, and long ones beside other clients. */
#include "node/commands/script_cache/scripts.h"
#include "storage/base/prng.h"
#include "storage/base/sha1.h"
#include "tests/node/turn_fixture.h"

static const char *sha_of(const char *script)
{
    static char sha[SHA1_TEXT_SIZE + 1];
    sha1_text(slice_text(script), sha);
    return sha;
}

/* ---- what is kept ---------------------------------------------------------------------------------------- */

#define LIBRARY(name, body)                                                                        \
    "\"#!lua name=" name "\\nredis.register_function('f', function(keys) " body " end)\""

TEST(eval, scripts_and_functions_outlive_a_flush_and_a_power_cut)
{
    begin();
    EXPECT_BEGINS(ask("script load \"return 1\""), "$40 e0e1f9fa");
    EXPECT_TEXT(ask("eval \"return 2\" 0\r\neval_ro \"return 3\" 0"), ":2 :3 ");
    EXPECT_TEXT(ask("function load " LIBRARY("lib", "return redis.call('incr', keys[1])")),
                "$3 lib ");
    EXPECT_TEXT(ask("flushall\r\ndbsize"), "+OK :0 ");
    fixture_power_cut(&fixture);
    EXPECT_TEXT(ask("evalsha %s 0", sha_of("return 1")), ":1 ");
    EXPECT_TEXT(ask("evalsha %s 0", sha_of("return 2")), ":2 ");
    EXPECT_TEXT(ask("evalsha_ro %s 0", sha_of("return 3")), ":3 ");
    EXPECT_TEXT(ask("set k 1\r\nscan 0 count 2"), "+OK *2 $1 0 *1 $1 k ");
    EXPECT_TEXT(ask("select 3\r\nfcall F 1 n\r\nkeys *"), "+OK :1 *1 $1 n ");

    const uint64_t count = keydir_reserved(store_keys(shard()->store)).count;
    EXPECT_TEXT(ask("script flush\r\nfunction flush"), "+OK +OK ");
    EXPECT_EQ(keydir_reserved(store_keys(shard()->store)).count, count - 3 * 2 - 2 - 3);
    EXPECT_BEGINS(ask("evalsha %s 0", sha_of("return 1")), "-NOSCRIPT");
    EXPECT_TEXT(ask("fcall f 1 n"), "-ERR Function not found ");
    end();
}

TEST(eval, ever_new_scripts_push_out_the_oldest_of_their_kind_alone)
{
    char script[32];
    begin();
    EXPECT_BEGINS(ask("script load \"return 'loaded'\""), "$40 ");
    for (uint32_t i = 0; i < SCRIPTS_COUNT_MAX + 2; i++) {
        (void)snprintf(script, sizeof script, "return %u", i);
        post_script(0, script);
    }
    EXPECT_BEGINS(answer(0), ":0 :1 :2 ");
    EXPECT_TEXT(ask("script exists %s", sha_of("return 1")), "*1 :0 ");
    EXPECT_TEXT(ask("script exists %s", sha_of("return 2")), "*1 :1 ");
    EXPECT_TEXT(ask("script exists %s", sha_of("return 'loaded'")), "*1 :1 ");

    EXPECT_TRUE(strstr(ask("info memory"), "number_of_cached_scripts:1001 ") != NULL);

    struct buf large = {0};
    for (int letter = 'a'; letter < 'd'; letter++) {
        large.size = 0;
        memset(buf_extend(&large, SCRIPTS_TEXT_SIZE_MAX), letter, SCRIPTS_TEXT_SIZE_MAX);
        large.data[0] = large.data[1] = '-';
        post_words(0, slice_text("script"), slice_text("load"), buf_slice(&large));
        EXPECT_BEGINS(answer(0), "$40 ");
    }
    EXPECT_TEXT(ask("script exists %s", sha_of("return 'loaded'")), "*1 :0 ");
    buf_u8(&large, 'x');
    post_words(0, slice_text("eval"), buf_slice(&large), slice_text("0"));
    EXPECT_BEGINS(answer(0), "-TOOBIG a script or library must not exceed 1048576 bytes");
    buf_close(&large);
    end();
}

TEST(function, a_load_or_a_restore_that_fails_changes_nothing)
{
    struct buf payload = {0};
    struct resp_reply reply = {0};
    begin();
    EXPECT_TEXT(ask("function load " LIBRARY("one", "return 1")), "$3 one ");
    EXPECT_TEXT(ask("function load " LIBRARY("two", "return 2")),
                "-ERR Function f already exists ");
    EXPECT_BEGINS(ask("function load replace \"#!lua name=one\\nwhile true do end\""),
                  "-ERR Error registering functions: FUNCTION LOAD timeout");
    post(0, "function dump");
    UNTIL(is_answered(0))
    EXPECT_EQ(resp_read(&reply, buf_slice(&fixture.clients[0].out)), RESP_OK);
    buf_append(&payload, reply.nodes[0].text.data, reply.nodes[0].text.size);
    (void)fixture_got(&fixture, 0);

    EXPECT_TEXT(ask("function delete one\r\nfunction load " LIBRARY("two", "return 2")),
                "+OK $3 two ");
    post_words(0, slice_text("function"), slice_text("restore"), buf_slice(&payload));
    EXPECT_TEXT(answer(0), "-ERR Function f already exists ");
    EXPECT_TEXT(ask("fcall f 0\r\nfunction list libraryname o*\r\nfunction flush"), ":2 *0 +OK ");
    post_words(0, slice_text("function"), slice_text("restore"), buf_slice(&payload));
    EXPECT_TEXT(ask("fcall f 0"), "+OK :1 ");
    resp_reply_close(&reply);
    buf_close(&payload);
    end();
}

/* ---- how it ends ----------------------------------------------------------------------------------------- */

TEST(eval, an_error_leaves_what_was_done_and_a_limit_leaves_nothing)
{
    static const struct {
        const char *rest, *reply;
        bool stays;
    } ends[] = {
        {"error('no')", "-ERR user_script:1: no", true},
        {"redis.call('lpush', 'n', 1)", "-WRONGTYPE", true},
        {"local t = {} for i = 1, 99 do t[i] = ('x'):rep(99999 + i) end",
         "-TOOBIG the script needs more than 2097152 bytes of memory (script-memory-limit)", false},
        {"local s = ('x'):rep(4e5) return {s, s, s}",
         "-TOOBIG the reply of the script would be longer than output-limit", false},
        {"for i = 1, 4e4 do pcall(redis.call, 'incr', 'n') end",
         "-OOM the changes need more memory than transaction-memory-limit", false},
        {"for i = 1, 99 do redis.call('publish', 'c', ('x'):rep(1e5)) end",
         "-TOOBIG the messages of the script exceed max-output", false},
        {"while true do pcall(function() " FOR_EVER " end) end",
         "-TOOBIG the script ran for more than 300 ms (script-time-limit)", false},
        {"redis.call('flushall') " FOR_EVER, "-TOOBIG the script ran for more than 300 ms", false},
    };
    char script[512];
    begin();
    fixture.config.script_time_ms = 300;
    fixture.config.script_memory_size = fixture.config.transaction_memory_size = 2 * MIB;
    fixture.config.output_limit_size = MIB;
    fixture.config.max_output_size = 4 * MIB;
    for (uint32_t i = 0; i < 2 * sizeof ends / sizeof ends[0]; i++) {
        (void)snprintf(script, sizeof script, "redis.call('incr', 'n') %s %s", i % 2 ? SPIN : "",
                       ends[i / 2].rest);
        EXPECT_TEXT(ask("set n 0"), "+OK ");
        assert_memory_equal(run(script), ends[i / 2].reply, strlen(ends[i / 2].reply));
        EXPECT_TEXT(ask("get n"), ends[i / 2].stays ? "$1 1 " : "$1 0 ");
    }
    end();
}

TEST(eval, in_a_transaction_it_is_a_part_that_can_fail_the_whole)
{
    begin();
    fixture.config.script_time_ms = 300;
    EXPECT_TEXT(ask("multi\r\nincr n\r\neval \"redis.call('select', 1) " SPIN
                    " return redis.call('incr', 'n')\" 0\r\nincr n\r\nexec"),
                "+OK +QUEUED +QUEUED +QUEUED *3 :1 :1 :2 ");
    EXPECT_BEGINS(
        ask("multi\r\nincr n\r\neval \"" FOR_EVER "\" 0\r\nexec"),
        "+OK +QUEUED +QUEUED -EXECABORT Transaction discarded because of: TOOBIG the script ran");
    for (int i = 0; i < 2; i++)
        EXPECT_TEXT(ask("kv.once me 1 eval \"return redis.call('incr', 'n')\" 0"), ":3 ");
    EXPECT_BEGINS(ask("kv.once me 2 eval \"redis.call('incr', 'n') local t = {} "
                      "for i = 1, 40 do t = {t} end return t\" 0"),
                  "-TOOBIG");
    EXPECT_TEXT(ask("get n"), "$1 3 ");
    end();
}

TEST(eval, with_a_full_index_it_may_delete_but_is_not_left_half_done)
{
    begin();
    EXPECT_TEXT(ask("mset a 1 b 1"), "+OK ");
    fixture.config.max_index_memory = 1;
    EXPECT_BEGINS(run("return redis.pcall('set', 'c', 1).err"), "$");
    EXPECT_BEGINS(run("redis.call('del', 'a') redis.pcall('set', 'c', 1)"), "-OOM");
    EXPECT_BEGINS(
        run("redis.call('del', 'a') redis.call('xgroup', 'create', 'x', 'g', 0, 'mkstream')"),
        "-OOM");
    EXPECT_BEGINS(run("redis.call('del', 'a')" SPIN "redis.call('set', '', 1)"), "-TOOBIG");
    EXPECT_BEGINS(run("#!lua\nreturn 1"), "-OOM");
    EXPECT_TEXT(run("#!lua flags=allow-oom\nreturn redis.call('del', 'b')"), ":1 ");
    EXPECT_TEXT(ask("keys *"), "*1 $1 a ");
    end();
}

TEST(eval, messages_leave_once_and_only_with_the_entry)
{
    begin();
    fixture.config.script_time_ms = 300;
    post(1, "subscribe c");
    (void)answer(1);
    post_script(0, "redis.call('set', 'a', 1) return redis.call('publish', 'c', 'short')");
    core_turn(fixture.core, fixture.now_ms, fixture.wall_ms); /* The disk does nothing. */
    EXPECT_TEXT(fixture_got(&fixture, 1), "");
    EXPECT_TEXT(answer(0), ":1 ");
    EXPECT_TEXT(run("redis.call('publish', 'c', 'long')" SPIN), "$-1 ");
    EXPECT_BEGINS(ask("multi\r\neval \"redis.call('publish', 'c', 'undone')\" 0\r\neval \"" FOR_EVER
                      "\" 0\r\nexec"),
                  "+OK +QUEUED +QUEUED -EXECABORT");
    EXPECT_TEXT(answer(1), "*3 $7 message $1 c $5 short *3 $7 message $1 c $4 long ");
    end();
}

TEST(eval, the_users_rules_hold_for_what_it_calls_and_lists)
{
    begin();
    EXPECT_TEXT(ask("mset mine 1 other 1\r\nacl setuser u on nopass ~mine +@all -del"), "+OK +OK ");
    EXPECT_TEXT(ask("auth u x"), "+OK ");
    EXPECT_BEGINS(run("return redis.call('get', 'other')"),
                  "-ERR ACL failure in script: No permissions to access a key");
    EXPECT_BEGINS(run(SPIN "return redis.call('del', 'mine')"),
                  "-ERR ACL failure in script: User u");
    EXPECT_TEXT(run("return {redis.call('keys', '*'), redis.call('randomkey'), "
                    "redis.acl_check_cmd('get', 'mine'), redis.acl_check_cmd('get', 'other')}"),
                "*4 *1 $4 mine $4 mine :1 $-1 ");
    EXPECT_BEGINS(run("return redis.call('config', 'get', '*')"), "-ERR This Redis command is not");
    EXPECT_BEGINS(run("return redis.call('cluster', 'reset')"), "-ERR This Redis command is not");
    EXPECT_BEGINS(run("return redis.call('\\r\\nexec.w', '', 0)"), "-ERR Unknown Redis command");
    EXPECT_BEGINS(run("return redis.call('get', '\\0kv\\0level')"), "-ERR ACL failure");
    end();
}

TEST(eval, a_set_that_it_does_not_ask_to_be_sorted_is_so_all_the_same)
{
    begin();
    EXPECT_TEXT(ask("sadd s b c a"), ":3 ");
    EXPECT_TEXT(run("return redis.call('sort', 's', 'by', '_')"), "*3 $1 a $1 b $1 c ");
    end();
}

TEST(eval, the_cluster_face_holds_a_script_to_its_flags)
{
    begin();
    fixture_client(&fixture, 0)->session->mode = CLIENT_MODE_CLUSTER;
    EXPECT_TEXT(run("return redis.call('exists', 'a', 'b')"), ":0 ");
    EXPECT_TEXT(run("#!lua\nreturn redis.call('exists', 'a{x}', 'b{x}')"), ":0 ");
    EXPECT_TEXT(run("#!lua\nreturn redis.call('exists', 'a', 'b')"), ":0 ");
    EXPECT_TEXT(run("#!lua flags=allow-cross-slot-keys\nreturn redis.call('exists', 'a', 'b')"),
                ":0 ");
    EXPECT_BEGINS(run("#!lua flags=no-cluster\nreturn 1"), "-ERR Can not run script on cluster");
    EXPECT_BEGINS(run("redis.call('select', 1)"), "-ERR SELECT is not allowed in cluster mode");
    end();
}

TEST(eval, it_lists_keys_as_its_own_writes_and_those_in_flight_leave_them)
{
#define LIST                                                                                       \
    "redis.call('del', 'gone') redis.call('rpush', 'own', 1) redis.call('set', 'old', 2) "         \
    "local keys, page = redis.call('keys', '*'), redis.call('scan', 0, 'count', 99)[2] "           \
    "table.sort(keys) table.sort(page) return table.concat(keys, ',') .. ';' .. "                  \
    "table.concat(page, ',') .. ';' .. redis.call('dbsize') .. redis.call('scan', 0, 'type', "     \
    "'list', 'count', 99)[2][1]"
    for (int is_long = 0; is_long < 2; is_long++) {
        begin();
        EXPECT_TEXT(ask("mset old 1 gone 1 late 1\r\nset brief 1 px 50"), "+OK +OK ");
        shard()->expiry.sweep_ms = fixture.now_ms + 5000;
        pass(60);
        post(0, "set new 1\r\ndel late");
        EXPECT_TEXT(run(is_long ? SPIN LIST : LIST), "+OK :1 $28 new,old,own;new,old,own;3own ");
        EXPECT_TEXT(run("redis.call('flushdb') redis.call('set', 'old', 3) return {redis.call("
                        "'keys', '*'), redis.call('dbsize'), redis.call('randomkey')}"),
                    "*3 *1 $3 old :1 $3 old ");
        end();
    }
}

/* ---- long ones ------------------------------------------------------------------------------------------- */

TEST(write_set, only_writers_of_its_keys_wait_and_nobody_sees_a_part_of_it)
{
    begin();
    EXPECT_TEXT(ask("mset read 1 written 1"), "+OK ");
    begin_long(1, "redis.call('get', 'read') redis.call('set', 'written', 2)" FOR_EVER);
    post(2, "incr read");
    post_script(3, "redis.call('incr', 'other') return redis.call('incr', 'written')");
    EXPECT_TEXT(ask("get written\r\nincr free\r\nexists other"), "$1 1 :1 :0 ");
    EXPECT_TEXT(run(SPIN "return redis.call('incr', 'free')"), ":2 ");
    EXPECT_FALSE(is_answered(2) || is_answered(3));
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(1), "-ERR Script killed by user");
    EXPECT_TEXT(answer(2), ":2 ");
    EXPECT_TEXT(answer(3), ":2 ");
    EXPECT_BEGINS(ask("get other\r\nscript kill"), "$1 1 -NOTBUSY");
    end();
}

TEST(write_set, one_that_has_listed_the_keys_holds_its_database)
{
    begin();
    begin_long(1, "redis.call('dbsize')" FOR_EVER);
    post(2, "set a 1");
    EXPECT_TEXT(ask("select 1\r\nset a 1"), "+OK +OK ");
    EXPECT_FALSE(is_answered(2));
    EXPECT_TEXT(ask("client kill id %d", (int)fixture.clients[1].session->id), ":1 ");
    EXPECT_TEXT(answer(2), "+OK ");
    end();
}

TEST(write_set, one_that_lists_the_keys_comes_to_it_though_other_long_ones_overlap)
{
    begin();
    for (int i = 0; i < 20; i++) {
        post_script(1, "redis.call('incr', 'a')" SPIN SPIN SPIN);
        post_script(2, "redis.call('incr', 'b')" SPIN SPIN SPIN SPIN SPIN);
    }
    pass(30);
    EXPECT_TEXT(run(SPIN "redis.call('set', 'c', 1) return redis.call('dbsize') > 0"), ":1 ");
    EXPECT_FALSE(is_answered(1) || is_answered(2));
    (void)answer(1);
    (void)answer(2);
    EXPECT_TEXT(ask("mget a b"), "*2 $2 20 $2 20 ");
    end();
}

TEST(write_set, it_deletes_all_keys_of_a_cache_in_which_some_always_expire)
{
    begin();
    EXPECT_TEXT(run("for i = 1, 3000 do redis.call('set', i, 1, 'px', 100 + i) end"), "$-1 ");
    pass(100);
    EXPECT_TEXT(
        run("local keys = redis.call('keys', '*') table.sort(keys, function(a, b) return a + 0 "
            "< b + 0 end) for _, key in ipairs(keys) do redis.call('del', key) end"),
        "$-1 ");
    EXPECT_TEXT(ask("dbsize"), ":0 ");
    end();
}

TEST(write_set, it_reads_a_hash_of_which_very_many_fields_have_just_expired)
{
    begin();
    EXPECT_TEXT(run("redis.call('hset', 'h', 'stays', 1) for i = 1, 2000 do "
                    "redis.call('hsetex', 'h', 'px', 500, 'fields', 1, i, 1) end"),
                "$-1 ");
    pass(20);
    fixture.now_ms += 500;
    fixture.wall_ms += 500;
    shard()->gc.next_ms = shard()->gc.timer_ms = fixture.now_ms + 100;
    EXPECT_TEXT(run(SPIN "return redis.call('hlen', 'h')"), ":1 ");
    end();
}

static void expect_kept(const char *read)
{
    begin();
    EXPECT_TEXT(ask("set kept kept px 100"), "+OK ");
    /* The disk stands still. The read waits for the first write, and is evaluated beside the second. */
    const char *const lines[] = {"set other 1", read, "persist kept"};
    for (int at = 3; at >= 1; at--) {
        post(at, lines[3 - at]);
        for (int i = 0; i < 3; i++) core_turn(fixture.core, ++fixture.now_ms, ++fixture.wall_ms);
    }
    fixture.now_ms += 200;
    fixture.wall_ms += 200;
    EXPECT_TEXT(answer(1), ":1 ");
    EXPECT_TRUE(strstr(answer(2), "kept") != NULL);
    end();
}

TEST(eval, a_read_of_applied_keys_does_not_miss_a_key_that_a_write_in_flight_keeps)
{
    expect_kept("kv.get kept");
    expect_kept("keys *");
    expect_kept("scan 0");
    expect_kept("kv.range a z");
}

TEST(write_set, kill_also_ends_those_that_wait_for_their_turn)
{
    begin();
    for (int at = 1; at <= 6; at++) post_script(at, FOR_EVER);
    pass(50);
    EXPECT_EQ(shard()->jobs.write_set_count, 4);
    EXPECT_TEXT(ask("function kill"), "+OK ");
    for (int at = 1; at <= 6; at++) EXPECT_BEGINS(answer(at), "-ERR Script killed by user");
    end();
}

static void expect_no_lost_increment(bool is_disk_slow)
{
    begin();
    /* With the fast disk, each increment may be applied before the next slice of a script. */
    if (is_disk_slow) fixture.disk.latency_min = fixture.disk.latency_max = 10;
    post_script(1, SPIN SPIN SPIN "return redis.call('incrby', 'n', 1000)");
    post_script(2, SPIN "redis.call('incrby', 'm', 1)" SPIN "redis.call('incrby', 'n', 1000)");
    post_script(3, SPIN "redis.call('incrby', 'n', 1000)" SPIN "redis.call('incrby', 'm', 1)");
    int count = 0;
    for (; !is_answered(1) || !is_answered(2) || !is_answered(3); count++) {
        EXPECT_LT(count, 1000);
        post(4, "incr n");
        turn();
    }
    (void)answer(4);
    EXPECT_EQ(strtol(ask("incrby n 0") + 1, NULL, 10), 3000 + count);
    EXPECT_TEXT(ask("get m"), "$1 2 ");
    end();
}

TEST(write_set, it_sees_a_change_that_is_in_flight_when_it_first_comes_to_the_key)
{
    expect_no_lost_increment(false);
    expect_no_lost_increment(true);

    begin();
    begin_long(1, "for _ = 1, 50 do" SPIN "end return redis.call('incrby', 'n', 1000)");
    post(2, "incr n");
    /* The disk stands still, so the increment stays in flight. */
    for (int i = 0; i < 500; i++) core_turn(fixture.core, fixture.now_ms, fixture.wall_ms);
    EXPECT_TEXT(answer(2), ":1 ");
    EXPECT_TEXT(answer(1), ":1001 ");
    end();
}

TEST(write_set, it_begins_anew_when_a_key_goes_that_it_saw_but_its_own_do_not_expire)
{
    static const char *const ways[] = {"flushdb", "swapdb 0 1", "ping"};
    for (int i = 0; i < 3; i++) {
        begin();
        EXPECT_TEXT(ask("set lease 1 px %d", i == 2 ? 100 : 9000), "+OK ");
        begin_long(1, "redis.call('set', 'own', 1, 'px', 1) local had = redis.call('persist', "
                      "'lease') for _ = 1, 100 do " SPIN
                      " end return {had, redis.call('pttl', 'own')}");
        EXPECT_BEGINS(ask("%s", ways[i]), "+");
        EXPECT_TEXT(answer(1), "*2 :0 :1 ");
        EXPECT_TEXT(ask("exists lease"), ":0 ");
        end();
    }
}

TEST(write_set, code_that_was_replaced_meanwhile_changes_nothing)
{
    begin();
    EXPECT_TEXT(ask("function load " LIBRARY(
                    "lib", "redis.call('incr', 'old') for _ = 1, 50 do " SPIN " end")),
                "$3 lib ");
    post(1, "fcall f 0");
    pass(20);
    EXPECT_TRUE(strstr(ask("function stats"), "$4 name $1 f $7 command *3 $5 fcall") != NULL);
    EXPECT_TEXT(ask("function load replace " LIBRARY("lib", "return 7")), "$3 lib ");
    EXPECT_TEXT(answer(1), ":7 ");
    EXPECT_TEXT(ask("dbsize"), ":0 ");
    end();
}

TEST(write_set, those_who_wait_for_an_element_or_watch_a_key_learn_of_it_at_its_end)
{
    begin();
    post(1, "blpop l 0");
    post(2, "xgroup create x g 0 mkstream\r\nwatch l");
    EXPECT_TEXT(answer(2), "+OK +OK ");
    post(3, "xreadgroup group g c block 0 streams x >");
    pass(20);
    EXPECT_TRUE(strstr(ask("info clients"), "_keys:2 total_blocking_keys_on_nokey:1 ") != NULL);
    EXPECT_TEXT(run("redis.call('xadd', 'x', 1, 'f', 'v')" SPIN SPIN), "$-1 ");
    EXPECT_BEGINS(answer(3), "*1 *2 $1 x *1 *2 $3 1-0 ");
    EXPECT_TRUE(strstr(ask("info clients"), "_keys:1 total_blocking_keys_on_nokey:0 ") != NULL);
    EXPECT_TEXT(run("redis.call('rpush', 'l', 'x')" SPIN SPIN "return redis.call('llen', 'l')"),
                ":1 ");
    EXPECT_TEXT(answer(1), "*2 $1 l $1 x ");
    post(2, "multi\r\nexec");
    EXPECT_TEXT(answer(2), "+OK *-1 ");
    end();
}

TEST(write_set, one_command_of_it_pauses_and_can_be_dropped_there)
{
    begin();
    EXPECT_TEXT(run("for i = 1, 6000 do redis.call('zadd', 'z', i, i, -i, -i) end"), "$-1 ");
    const uint64_t turns = fixture.core->stats.turns_total;
    EXPECT_TEXT(run("return redis.call('zintercard', 2, 'z', 'z')"), ":12000 ");
    EXPECT_LT(turns + 8, fixture.core->stats.turns_total);
    begin_long(1, "while true do redis.call('zunion', 2, 'z', 'z') end");
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(1), "-ERR Script killed by user");
    end();
}

TEST(write_set, values_on_the_disk_are_waited_for)
{
    begin();
    for (int i = 0; i < 40; i++) EXPECT_TEXT(ask("setrange k%d 5000 x", i), ":5001 ");
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
    const uint64_t count = shard()->fetches.count;
    EXPECT_TEXT(run("for i = 0, 39 do redis.call('incrby', 'n', #redis.call('get', 'k' .. i)) end "
                    "return redis.call('get', 'n')"),
                "$6 200040 ");
    EXPECT_LE(count + 40, shard()->fetches.count);
    end();
}

/* Words between spaces. */
static void random_command(struct prng *prng, struct buf *line)
{
    static const char *const forms[] = {"incr s#",
                                        "del s# l# z#",
                                        "append s# 1",
                                        "rpush l# *",
                                        "lpop l# 9",
                                        "lrem l# 0 ?",
                                        "ltrim l# 1 -2",
                                        "lmove l# l# left right",
                                        "zadd z# **",
                                        "zpopmin z# 7",
                                        "zrem z# ? ? ?",
                                        "zunionstore z# 2 z# z#",
                                        "hset h# **",
                                        "hdel h# ? ? ?",
                                        "rename h# h#",
                                        "copy l# l# replace",
                                        "hexpire h# 999 fields 1 ?",
                                        "expire s# 999",
                                        "sort l# store l#"};
    for (const char *at = forms[prng_below(prng, sizeof forms / sizeof forms[0])]; *at != 0; at++) {
        if (*at == '#' || *at == '?') {
            buf_printf(line, "%d", (int)prng_below(prng, *at == '#' ? 2 : 300));
        } else if (*at == '*') {
            for (int i = 0; i < 100; i++) buf_printf(line, " %d", (int)prng_below(prng, 300));
        } else {
            buf_u8(line, (uint8_t)*at);
        }
    }
}

static void post_contents(int at)
{
    post(at, "mget s0 s1\r\nlrange l0 0 -1\r\nlrange l1 0 -1\r\nzrange z0 0 -1 withscores\r\n"
             "zrange z1 0 -1 withscores\r\nhlen h0\r\nhlen h1\r\ndbsize");
}

/* Database 0 gets commands from a long script, database 1 gets them one by one in the same turns: so the script's
 * effects join a batch that is not empty, and its collections are made beside others with the same names. */
TEST(write_set, random_commands_do_what_they_do_by_themselves)
{
    struct prng prng = prng_seed(3);
    struct buf script = {0};
    struct buf lines = {0};
    begin();
    post(1, "select 1");
    for (int round = 0; round < 40; round++) {
        script.size = lines.size = 0;
        buf_text(&script,
                 "local function run(line) local words = {} for word in line:gmatch('%S+') "
                 "do words[#words + 1] = word end redis.pcall(unpack(words)) end" SPIN);
        for (int i = 0; i < 12; i++) {
            const uint64_t at = lines.size;
            random_command(&prng, &lines);
            buf_printf(&script, "run('%.*s') ", (int)(lines.size - at), lines.data + at);
            buf_text(&lines, "\r\n");
        }
        post_words(0, slice_text("eval"), buf_slice(&script), slice_text("0"));
        pass((uint32_t)prng_below(&prng, 8));
        core_client_bytes(fixture.core, fixture.clients[1].session, lines.data, lines.size);
        for (; !is_answered(0); turn()) post(2, "select 2\r\nincr beside");
        EXPECT_TEXT(answer(0), "$-1 ");
        (void)answer(1);
        post_contents(0);
        post_contents(1);
        EXPECT_TEXT(answer(0), answer(1));
        core_check(fixture.core);
    }
    EXPECT_TEXT(ask("del s0 s1 l0 l1 z0 z1 h0 h1") + 2, " ");
    UNTIL(keydir_count(store_keydir(shard()->store, space_of_elements(0))) == 0)
    buf_close(&script);
    buf_close(&lines);
    end();
}

TEST(write_set, its_changes_of_one_key_name_each_other_in_a_batch_that_others_share)
{
    begin();
    post_script(0, SPIN "for i = 1, 3 do redis.call('set', 'k', 'v' .. i) end");
    for (; !is_answered(0); turn()) post(1, "mset a 1 b 1 c 1 d 1");
    (void)answer(0);
    const char *history = ask("kv.history k");
    EXPECT_BEGINS(history, "*3 ");
    EXPECT_TRUE(strstr(history, "v1") != NULL && strstr(history, "v2") != NULL);
    end();
}

/* test_ownership.c - the record of a shard's slots, and what it means for commands. */
#include "node/commands/ranges/query_inner.h"
#include "node/engine/slots/migration_record.h"
#include "node/resp/slot.h"
#include "tests/node/ownership_fixture.h"

#define COUNT(items) (sizeof(items) / sizeof((items)[0]))

/* ---- the record ------------------------------------------------------------------------------ */

static void expect_lower_half(struct shard *replica)
{
    struct ownership_record record;
    EXPECT_TRUE(ownership_owns(replica, 0, UPPER.first - 1u));
    EXPECT_FALSE(ownership_owns(replica, 0, UPPER.first));
    EXPECT_TRUE(ownership_is_whole(replica, 1));
    EXPECT_EQ(ownership_version(replica, 0), 2);
    EXPECT_TRUE(ownership_read(replica->store, 0, 0, &record));
    EXPECT_TRUE(record.is_split && record.has_foreign_keys && record.released_to == OTHER_SHARD);
    EXPECT_BYTES(record.slots, ownership_get(replica, 0)->slots, sizeof record.slots);
}

TEST(ownership, without_a_record_only_shard_0_owns_slots_and_keeps_no_state)
{
    struct ownership_record record;
    begin();
    EXPECT_TEXT(ask("mset a 1 b 2"), "+OK ");
    EXPECT_TRUE(ownership_owns(shard(), 15, SLOT_COUNT - 1));
    assert_null(shard()->ownership);
    EXPECT_FALSE(shard()->is_sharded);
    EXPECT_TRUE(ownership_read(shard()->store, 1, 0, &record));
    EXPECT_FALSE(ownership_has_slot(&record, 0));
    end();
}

TEST(ownership, the_record_survives_a_flush_and_a_power_cut)
{
    begin();
    split();
    release(UPPER);
    EXPECT_TEXT(evaluate(0, "flushall"), "+OK ");
    expect_lower_half(shard());
    fixture_power_cut(&fixture);
    EXPECT_TRUE(shard()->is_sharded);
    expect_lower_half(shard());
    end();
}

TEST(ownership, a_record_replaces_one_that_is_in_flight)
{
    begin();
    split();
    const uint64_t count = keydir_count(store_keys(shard()->store));
    struct ownership_record record = *ownership_get(shard(), 0);
    record.slots[0] = 0;
    ownership_put(shard(), 0, &record);
    EXPECT_TRUE(ownership_owns(shard(), 0, 0));
    record.slots[1] = 0;
    apply(0, &record);
    EXPECT_EQ(ownership_slot_count(shard(), 0), SLOT_COUNT - 128);
    EXPECT_EQ(ownership_version(shard(), 0), 3);
    EXPECT_EQ(keydir_count(store_keys(shard()->store)), count);
    end();
}

TEST(ownership, the_most_fragmented_record_fits_in_a_key_and_a_truncated_one_owns_nothing)
{
    struct ownership_state none, state, decoded;
    struct ownership_record record = {.is_split = true, .revision_offset = 1u << 20};
    struct buf key = {0};
    memset(record.slots, 0x55, sizeof record.slots);
    EXPECT_TRUE(ownership_state_decode((struct slice){0}, 1, 3, &none));
    ownership_state_next(&none, &record, 9, &state);
    ownership_state_encode(&state, &key);
    EXPECT_LE(key.size, KEY_SIZE_MAX);
    EXPECT_TRUE(ownership_state_decode(buf_slice(&key), 1, 3, &decoded));
    EXPECT_EQ(decoded.slot_count, SLOT_COUNT / 2);
    EXPECT_EQ(ownership_state_segment(&decoded, 4000)->revision_offset, 1u << 20);
    EXPECT_EQ(ownership_state_segment(&decoded, 4000)->floor_index, 9);
    ownership_state_close(&decoded);
    while (--key.size > 0) {
        EXPECT_FALSE(ownership_state_decode(buf_slice(&key), 0, 3, &decoded));
        EXPECT_EQ(decoded.slot_count, 0);
        ownership_state_close(&decoded);
    }
    ownership_state_close(&none);
    ownership_state_close(&state);
    buf_close(&key);
}

/* ---- commands -------------------------------------------------------------------------------- */

TEST(ownership, a_command_on_a_foreign_slot_is_redirected_and_changes_nothing)
{
    static const char *const commands[] = {
        "get a",
        "set a 2",
        "del a {a}x",
        "hset {a}h f v",
        "blpop {a}l 0",
        "object encoding a",
        "sintercard 1 {a}s",
        "msetex 1 a b",
        "xread streams {a}x 0",
        "watch a",
        "kv.get a",
        "kv.get a at 1",
        "kv.history a",
        "kv.watch key a",
        "kv.lock {a}l 1000 me",
        "kv.once me 1 incr a",
        "kv.txn if 1 absent a then 1 3 set a 5",
        "kv.txn if 1 exists a",
        "multi\r\nincr a\r\nexec",
        "eval \"return 1\" 1 a",
        ("multi\r\neval \"" SPIN "\" 0\r\nincr a\r\nexec"),
        "select 1\r\nget b",
        "select 1\r\neval \"return 1\" 0",
        "select 1\r\nkv.range a z",
        "select 1\r\nkv.watch prefix b",
        "multi\r\nselect 1\r\nset b 1\r\nexec",
    };
    begin();
    EXPECT_TEXT(ask("set a 1\r\nsadd {a}s 1"), "+OK :1 ");
    split();
    release(UPPER);
    release(WHOLE(1));
    const uint64_t effect_count = shard()->effect_count;
    for (uint32_t i = 0; i < COUNT(commands); i++) {
        post(1, commands[i]);
        UNTIL(is_redirected(1) || is_answered(1))
        if (is_answered(1)) fail_msg("%s: %s", commands[i], answer(1));
        disconnect(1);
    }
    pass(20);
    EXPECT_EQ(shard()->effect_count, effect_count);
    end();
}

TEST(ownership, a_command_that_needs_an_unreachable_shard_changes_nothing)
{
    static const char *const commands[] = {
        "mset b 2 a 2",
        "mget b a",
        "del b a",
        "rename b a",
        "copy b a",
        "watch b a",
        "blpop {b}none {a}l 0",
        "lmpop 2 {b}none {a}l left",
        "msetex 2 b 1 a 1",
        "zunionstore {b}z 1 {a}z",
        "xread block 0 streams {b}x {a}x 0 0",
        "sort {b}l store a",
        "sort {b}l by {a}*",
        "sort {b}l get {a}*",
        "move b 1",
        "copy b b db 1",
        "swapdb 0 2",
        "swapdb 1 2",
        "select 1\r\nmulti\r\ndbsize\r\nexec",
        "eval \"redis.call('incr', 'a')\" 0",
        "swapdb 2 1",
        "kv.once me 1 mset b 2 a 2",
        "kv.txn if 2 absent c absent a then 1 3 set b 5",
        "kv.txn if 2 exists b absent a then 1 3 set b 5",
        "multi\r\nincr b\r\nincr a\r\nexec",
        "multi\r\nincr b\r\nselect 1\r\nincr b\r\nexec",
        "multi\r\ndbsize\r\nexec",
        "multi\r\nincr b\r\nflushdb\r\nexec",
        "select 2\r\nmulti\r\nflushall\r\nexec",
        "select 2\r\nmove b 1",
        "eval \"redis.call('incr', 'b') pcall(redis.pcall, 'incr', 'a') return 1\" 1 b",
        "eval \"redis.call('incr', 'b') redis.call('keys', '*')\" 1 b",
        ("eval \"redis.call('incr', 'b')" SPIN "redis.pcall('incr', 'a')\" 1 b"),
        ("eval \"redis.call('incr', 'b')" SPIN "redis.pcall('sort', '{b}l', 'by', '{a}*')\" 1 b"),
        ("eval \"" SPIN "redis.call('flushdb')\" 1 b"),
        ("multi\r\neval \"for i = 1, 20 do" SPIN
         "end\" 1 b\r\nincr b\r\nkv.txn if 1 absent a\r\nexec"),
        ("select 2\r\neval \"redis.call('incr', 'b') redis.call('select', 1) redis.call('get', "
         "'b')\" 0"),
    };
    begin();
    fixture.config.park_ms = 10;
    EXPECT_TEXT(ask("set b 1\r\nrpush {b}l 1 2\r\ncopy b b db 2"), "+OK :2 :1 ");
    split();
    release(UPPER);
    release(WHOLE(1));
    const uint64_t effect_count = shard()->effect_count;
    for (uint32_t i = 0; i < COUNT(commands); i++) {
        post(1, commands[i]);
        const uint64_t id = fixture_client(&fixture, 1)->session->id;
        UNTIL(is_redirected(1) || is_answered(1))
        const char *reply = fixture_got_flat(&fixture, 1);
        while (*reply == '+') reply = strchr(reply, ' ') + 1;
        /* A blocking command marks a worker, which is disconnected instead. The fixture then reconnects. */
        const bool blocks = strstr(commands[i], "blpop") != NULL ||
                            strstr(commands[i], "block") != NULL;
        if (blocks ? *reply != 0 || fixture_client(&fixture, 1)->session->id == id
                   : strncmp(reply, "-CLUSTERDOWN ", 13) != 0)
            fail_msg("%s: %s", commands[i], reply);
        disconnect(1);
    }
    pass(20);
    EXPECT_EQ(shard()->effect_count, effect_count);
    end();
}

TEST(ownership, commands_within_one_shard_work)
{
    begin();
    fixture.config.entry_effects_max = 64;
    split();
    release((struct slot_range){0, 0, 0});
    EXPECT_TEXT(ask("mset b a {b}1 c\r\nmsetex 2 b a {b}2 a\r\nrpush {b}l 1 2"), "+OK :1 :2 ");
    EXPECT_TEXT(ask("sort {b}l get {b}*"), "*2 $1 c $1 a ");
    EXPECT_TEXT(ask("watch b\r\nmulti\r\nrename b {b}3\r\nexec"), "+OK +OK +QUEUED *1 +OK ");
    EXPECT_TEXT(ask("kv.once me 1 incr c\r\nkv.once me 1 incr c"), ":1 :1 ");
    EXPECT_TEXT(run("return 5"), ":5 ");
    EXPECT_TEXT(ask("mset x 1 y 2\r\nrename x z\r\nmove z 3"), "+OK +OK :1 ");
    repeat("c", 300, "r('set', '{c}' .. i, i)");
    EXPECT_EQ(shard()->roll_forward.count, 1);
    UNTIL(stored_count(1) == 0) /* The prewrite is collected, although slot 0 is foreign. */
    EXPECT_TEXT(ask("select 1\r\nmset a 1 b 2\r\nmove a 2\r\nswapdb 1 2\r\nmget a b"),
                "+OK +OK :1 +OK *2 $1 1 $-1 ");
    end();
}

TEST(ownership, a_job_that_crosses_slots_does_not_commit_after_one_has_left)
{
    begin();
    split();
    post(1, "eval \"redis.call('mset', 'b', 1, 'a', 1) for i = 1, 99 do" SPIN "end\" 1 b");
    UNTIL(shard()->jobs.count == 1)
    release(UPPER);
    EXPECT_BEGINS(answer(1), "-CLUSTERDOWN");
    EXPECT_EQ(stored_count(0), 0);
    end();
}

TEST(ownership, subkeys_follow_a_key_that_is_renamed_during_or_after_a_split)
{
    begin();
    release(WHOLE(1));
    repeat("a", 600, "r('hset', k, 'field' .. i, i)");
    post(1, "eval \"redis.call('rename', 'a', 'b') for i = 1, 99 do" SPIN "end\" 1 a");
    UNTIL(shard()->jobs.count == 1)
    split();
    EXPECT_TEXT(answer(1), "$-1 ");
    struct element_id id = id_of("b");
    EXPECT_EQ(id.bytes[0] << 8 | id.bytes[1], slot_of_key(slice_text("b")));
    EXPECT_TEXT(ask("rename b c"), "+OK ");
    id = id_of("c");
    EXPECT_EQ(id.bytes[0] << 8 | id.bytes[1], slot_of_key(slice_text("c")));
    end();
}

TEST(ownership, scans_and_counts_hide_foreign_keys)
{
    begin();
    repeat("a", 6000, "r('set', '{a}' .. i, i)");
    EXPECT_TEXT(ask("set b 1"), "+OK ");
    split();
    release(UPPER);
    EXPECT_TEXT(evaluate(0, "dbsize"), ":1 ");
    EXPECT_TEXT(evaluate(0, "keys *"), "*1 $1 b ");
    EXPECT_TEXT(evaluate(0, "randomkey"), "$1 b ");
    assert_null(strstr(evaluate(0, "scan 0 count 1000"), "{a}"));
    EXPECT_TEXT(evaluate(0, "del b"), ":1 ");
    EXPECT_TEXT(evaluate(0, "randomkey"), "$-1 ");
    repeat("b", 3000, "r('set', '{b}' .. i, i)");
    EXPECT_TEXT(evaluate(0, "dbsize"), ":3000 ");
    assert_in_range(ownership_total_key_count(shard()), 2950, 3050);
    end();
}

TEST(ownership, keys_and_dbsize_restart_when_slots_arrive)
{
    begin();
    repeat("a", 9000, "r('set', '{a}' .. i, i)");
    split();
    release(UPPER);
    release((struct slot_range){0, 0, 0});
    UNTIL(!attempt(1, "keys {a}1") &&
          fixture.clients[1].session->head.query->stage == QUERY_ELEMENTS)
    EXPECT_FALSE(attempt(2, "dbsize"));
    EXPECT_NE(fixture.clients[2].session->head.slots.cursor, 0);
    struct ownership_record record = *ownership_get(shard(), 0);
    memset(record.slots + 1, 0xFF, sizeof record.slots - sizeof record.slots[0]);
    apply(0, &record);
    EXPECT_TEXT(evaluate(1, "keys {a}1"), "*1 $4 {a}1 ");
    EXPECT_TEXT(evaluate(2, "dbsize"), ":9000 ");
    end();
}

TEST(ownership, a_flush_spares_a_database_without_owned_slots)
{
    begin();
    EXPECT_TEXT(ask("set b 1\r\ncopy b b db 1"), "+OK :1 ");
    release(WHOLE(0));
    EXPECT_TEXT(evaluate(0, "flushdb"), "+OK ");
    EXPECT_TEXT(evaluate(0, "flushall"), "+OK ");
    EXPECT_TEXT(evaluate(0, "dbsize"), ":0 ");
    EXPECT_EQ(stored_count(space_of_keys(0)), 1);
    EXPECT_EQ(stored_count(space_of_keys(1)), 0);
    end();
}

TEST(ownership, a_ready_copy_delays_flushes_and_its_own_commands)
{
    struct buf value = {0};
    begin();
    EXPECT_TEXT(ask("set a 1"), "+OK ");
    split();
    release(UPPER);
    migration_record_encode(
        &(struct migration_record){.state = MIGRATION_READY, .id = 1, .range = UPPER, .peer = 1},
        &value);
    shard_put_own(shard(), migration_record_key(), buf_slice(&value));
    post(2, "get a");
    pass(50);
    EXPECT_FALSE(is_redirected(2));
    UNTIL(is_redirected(2))
    EXPECT_FALSE(attempt(1, "flushall"));
    EXPECT_TRUE(stored("a").exists);
    buf_close(&value);
    end();
}

TEST(ownership, cross_slot_commands_are_counted_for_a_while)
{
    begin();
    release(WHOLE(1));
    for (int i = 0; i < 610; i++) post(0, "mget b {b}1\r\nmget b c");
    (void)answer(0);
    EXPECT_EQ(ownership_cross_slot_count(shard(), 0), 610);
    EXPECT_EQ(ownership_cross_slot_count(shard(), 2), 0);
    fixture.now_ms += 20 * 60 * 1000;
    turn();
    EXPECT_EQ(ownership_cross_slot_count(shard(), 0), 0);
    end();
}

/* ---- pauses ---------------------------------------------------------------------------------- */

TEST(ownership, a_pause_holds_everything_that_could_change_its_slots)
{
    static const char *const commands[] = {"incr a", "get {a}t", "multi\r\nincr a\r\nexec"};
    begin();
    split();
    repeat("{a}h", 200, "r('hset', k, i, i)");
    EXPECT_TEXT(ask("set {a}t 1 px 100\r\nhpexpire {a}h 100 fields 1 1"), "+OK *1 :1 ");
    ownership_pause(shard(), UPPER);
    EXPECT_TRUE(ownership_is_quiescent(shard()));
    const uint64_t effect_count = shard()->effect_count;
    pass(150);
    for (int i = 0; i < 3; i++) post(1 + i, commands[i]);
    pass(150);
    EXPECT_EQ(shard()->effect_count, effect_count);
    EXPECT_LT(fixture.now_ms, core_deadline(fixture.core));
    EXPECT_TEXT(ask("incr b"), ":1 ");
    for (int i = 0; i < 3; i++) EXPECT_FALSE(is_answered(1 + i));
    EXPECT_FALSE(attempt(4, "scan 0"));
    EXPECT_FALSE(attempt(5, "flushall"));
    const uint64_t subkey_count = stored_count(1);
    ownership_resume(shard());
    UNTIL(stored_count(1) < subkey_count)
    EXPECT_TEXT(ask("get a"), "$1 2 ");
    end();
}

TEST(ownership, a_paused_database_is_no_target_of_move_or_swapdb)
{
    begin();
    EXPECT_TEXT(ask("set b 1"), "+OK ");
    ownership_pause(shard(), WHOLE(1));
    post(1, "move b 1");
    post(2, "swapdb 0 1");
    pass(50);
    release(WHOLE(1));
    EXPECT_BEGINS(answer(1), "-CLUSTERDOWN");
    EXPECT_BEGINS(answer(2), "-CLUSTERDOWN");
    EXPECT_TEXT(ask("get b"), "$1 1 ");
    end();
}

TEST(ownership, a_pause_restarts_only_the_jobs_of_its_slots)
{
    begin();
    split();
    post(1, "eval \"for i = 1, 20 do" SPIN "end return redis.call('incr', 'b')\" 1 b");
    UNTIL(shard()->jobs.count == 1)
    EXPECT_TRUE(ownership_pause_is_cheap(shard(), UPPER));
    post(2, "eval \"for i = 1, 20 do" SPIN "end return redis.call('incr', 'a')\" 1 a");
    UNTIL(shard()->jobs.count == 2)
    EXPECT_FALSE(ownership_pause_is_cheap(shard(), UPPER));
    ownership_pause(shard(), UPPER);
    EXPECT_EQ(shard()->jobs.count, 1);
    EXPECT_TEXT(answer(1), ":1 ");
    EXPECT_EQ(shard()->jobs.count, 0);
    ownership_resume(shard());
    EXPECT_TEXT(answer(2), ":1 ");
    end();
}

TEST(ownership, a_pause_waits_for_a_committed_large_transaction)
{
    begin();
    fixture.config.entry_effects_max = 64;
    split();
    post(1, "eval \"for i = 1, 300 do redis.call('set', '{a}' .. i, i) end\" 1 a");
    UNTIL(shard()->jobs.roll_forward != NULL)
    EXPECT_FALSE(ownership_pause_is_cheap(shard(), UPPER));
    ownership_pause(shard(), UPPER);
    UNTIL(ownership_is_quiescent(shard()))
    EXPECT_EQ(stored_count(0), 300);
    end();
}

TEST(ownership, throttling_holds_only_writes_and_keeps_their_jobs)
{
    begin();
    split();
    post(1, "eval \"for i = 1, 9 do" SPIN "end redis.call('incr', 'a')\" 1 a");
    UNTIL(shard()->jobs.count == 1)
    ownership_throttle(shard(), UPPER);
    post(2, "incr {a}2");
    pass(200);
    EXPECT_TEXT(ask("mget a {a}2\r\nincr b"), "*2 $-1 $-1 :1 ");
    EXPECT_EQ(shard()->jobs.count, 1);
    ownership_resume(shard());
    UNTIL(is_answered(1) && is_answered(2))
    EXPECT_TEXT(ask("mget a {a}2"), "*2 $1 1 $1 1 ");
    end();
}

TEST(ownership, a_release_redirects_the_clients_that_wait_for_its_keys)
{
    begin();
    split();
    EXPECT_BEGINS(ask("kv.lock {a}lock 100000 me"), ":");
    post(1, "blpop a 0");
    post(2, "xread block 0 streams {a}x $");
    post(3, "kv.lock {a}lock 1000 you wait 100000");
    post(4, "kv.lock {a}lock 1000 she wait 100000");
    post(5, "blpop b 0");
    pass(20);
    release(UPPER);
    pass(2);
    for (int at = 1; at <= 4; at++) EXPECT_TRUE(is_redirected(at));
    EXPECT_EQ(fixture.core->blocking->place_count, 1);
    EXPECT_TEXT(ask("rpush b x"), ":1 ");
    EXPECT_TEXT(answer(5), "*2 $1 b $1 x ");
    end();
}

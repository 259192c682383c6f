/* test_ownership_filter.c - background work, notifications and revisions when slots have migrated. */
#include <inttypes.h>

#include "node/engine/slots/ownership_budget.h"
#include "node/sharding/control/control_budget.h"
#include "node/sharding/control/control_inner.h"
#include "storage/base/mem.h"
#include "tests/node/ownership_fixture.h"

/* ---- background work ------------------------------------------------------------------------- */

static void skip_ms(uint64_t ms)
{
    fixture.now_ms += ms;
    fixture.wall_ms += ms;
}

static void expect_idle(void)
{
    uint32_t busy_count = 0;
    pass(100);
    const uint64_t effect_count = shard()->effect_count;
    for (int i = 0; i < 100; i++) {
        turn();
        busy_count += core_deadline(fixture.core) <= fixture.now_ms;
    }
    EXPECT_LT(busy_count, 5);
    EXPECT_EQ(shard()->effect_count, effect_count);
}

TEST(ownership_filter, foreign_keys_neither_expire_nor_keep_owned_keys_from_expiring)
{
    begin();
    repeat("a", 2500, "r('set', '{a}' .. i, i, 'px', 9000)");
    repeat("b", 1500, "r('set', '{b}' .. i, i, 'px', 9500)");
    EXPECT_TEXT(ask("set b 1 ex 999\r\nset c 1 pxat %" PRIu64, fixture.wall_ms + 9000), "+OK +OK ");
    split();
    release(UPPER);
    skip_ms(10000);
    UNTIL(stored_count(0) == 2501)
    expect_idle();
    EXPECT_TRUE(stored("{a}1").exists && stored("b").exists);
    fixture.wall_ms -= 5000;
    UNTIL(shard()->now.wall_ms <= fixture.wall_ms + 50)
    acquire(UPPER);
    UNTIL(stored_count(0) == 1)
    end();
}

TEST(ownership_filter, foreign_fields_neither_expire_nor_keep_owned_fields_from_expiring)
{
    begin();
    repeat("a", 1500, "r('hsetex', '{a}' .. i, 'px', 5000 + i, 'fields', 1, 'f', 'v')");
    EXPECT_TEXT(ask("hsetex b px 9000 fields 1 f v"), ":1 ");
    split();
    release(UPPER);
    skip_ms(10000);
    UNTIL(!stored("b").exists)
    expect_idle();
    EXPECT_EQ(stored_count(0), 1500);
    acquire(UPPER);
    UNTIL(stored_count(0) + stored_count(1) == 0)
    end();
}

TEST(ownership_filter, foreign_garbage_tombstones_and_lists_are_left_alone)
{
    begin();
    split();
    repeat("a", 300, "r('sadd', k, i) r('rpush', '{a}l', i)");
    repeat("{a}z", 6000, "r('zadd', k, i, i)");
    post(0, "del a\r\nzremrangebyrank {a}z 10 5000");
    UNTIL(session_input(fixture.clients[0].session) == 0)
    release(UPPER);
    EXPECT_TEXT(answer(0), ":1 :4991 ");
    const uint64_t count = stored_count(1);
    EXPECT_LT(12600, count);
    fixture.config.block_entry_count = 8;
    fixture.config.block_after_ms = 0;
    repeat("b", 300, "r('sadd', k, i)");
    EXPECT_TEXT(ask("del b"), ":1 ");
    expect_idle();
    EXPECT_EQ(stored_count(1), count);
    EXPECT_FALSE(shard()->gc.has_gc_tasks);
    acquire(UPPER);
    UNTIL(stored_count(1) < 2 * 1009 + 100)
    end();
}

TEST(ownership_filter, writes_do_not_wait_for_the_memory_of_foreign_garbage)
{
    begin();
    split();
    repeat("a", 6000, "r('sadd', k, i)");
    post(0, "del a");
    UNTIL(session_input(fixture.clients[0].session) == 0)
    release(UPPER);
    EXPECT_TEXT(answer(0), ":1 ");
    EXPECT_LT(3000, stored_count(1));

    fixture.config.max_index_memory = memory_index_size(shard()) - 1;
    pass(100);
    const uint64_t sent_ms = fixture.now_ms;
    EXPECT_TRUE(strstr(ask("set b 1"), "-OOM") != NULL);
    EXPECT_LT(fixture.now_ms - sent_ms, 100);

    acquire(UPPER);
    EXPECT_TEXT(ask("set b 1"), "+OK ");
    end();
}

TEST(ownership_filter, eviction_counts_and_takes_only_owned_keys)
{
    begin();
    repeat("a", 400, "r('set', '{a}' .. 100 + i, 1000)");
    repeat("b", 400, "r('set', '{b}' .. 100 + i, 1000)");
    split();
    release(UPPER);
    EXPECT_EQ(budget_size(shard(), 0), 4000);
    EXPECT_TEXT(ask("kv.budget 0 maxbytes 2000 policy allkeys-random"), "+OK ");
    expect_idle();
    assert_in_range(ownership_key_count(shard(), 0), 190, 200);
    EXPECT_EQ(stored_count(0) - ownership_key_count(shard(), 0), 400);
    end();
}

static uint64_t limit_beside(uint64_t size, uint32_t slot_count, enum budget_policy stuck_policy)
{
    ownership_budget_of(shard())->usages[OTHER_SHARD][0] = (struct ownership_usage){
        size, slot_count, stuck_policy};
    return ownership_budget_limit(shard(), 0, (struct budget){BUDGET_ALLKEYS_LRU, 4000});
}

TEST(ownership_filter, a_shard_may_use_what_the_others_leave_of_a_budget)
{
    begin();
    repeat("b", 10, "r('set', '{b}' .. i, 1)");
    split();
    release(UPPER);
    EXPECT_TEXT(ask("kv.budget 0 maxbytes 4000 policy allkeys-lru"), "+OK ");
    EXPECT_EQ(limit_beside(500, SLOT_COUNT / 2, 0), 3500);
    EXPECT_EQ(limit_beside(9000, SLOT_COUNT / 2, 0), 2000);
    EXPECT_EQ(limit_beside(3000, SLOT_COUNT / 2, BUDGET_ALLKEYS_LRU), 1000);
    EXPECT_EQ(limit_beside(3000, SLOT_COUNT / 2, BUDGET_NOEVICTION), 2000);
    EXPECT_EQ(limit_beside(3000, SLOT_COUNT, 0), 4000);

    /* The reply of release 0.3 reserves the share of that shard's slots. */
    const uint8_t reply[8 + 24 * SPACE_DATABASES] = {0};
    struct shard_map *map = fixture.core->sharding->map = mem_zero(sizeof *map);
    map->shards[OTHER_SHARD].state = SHARD_ACTIVE;
    memset(map->owners[0] + SLOT_COUNT / 2, OTHER_SHARD, SLOT_COUNT / 2);
    (void)control_budget_turn(fixture.core); /* The test needs no deadline. */
    EXPECT_TRUE(control_budget_receive(fixture.core, (struct bus_address){2, OTHER_SHARD},
                                       CONTROL_USAGE, slice_of(reply, sizeof reply)));
    (void)control_budget_turn(fixture.core); /* Likewise. */
    EXPECT_EQ(shard()->eviction.limits[0].max, 2000);
    mem_free(map);
    fixture.core->sharding->map = NULL;
    end();
}

/* The other shard alone exceeds the budget. Release 0.5 omits the @expired_size. */
static void report_full(const uint64_t *expired_size)
{
    uint8_t body[(11 + 8) * SPACE_DATABASES] = {[10] = BUDGET_NOEVICTION};
    put_u64(body, 5000);
    put_u16(body + 8, SLOT_COUNT / 2);
    if (expired_size != NULL) put_u64(body + 11 * SPACE_DATABASES, *expired_size);
    (void)control_budget_turn(fixture.core); /* The test needs no deadline. */
    EXPECT_TRUE(control_budget_receive(
        fixture.core, (struct bus_address){2, OTHER_SHARD}, CONTROL_BUDGET,
        slice_of(body, expired_size != NULL ? sizeof body : 11 * SPACE_DATABASES)));
    (void)control_budget_turn(fixture.core); /* Likewise. */
    EXPECT_TRUE(eviction_is_full(&shard()->eviction, 0));
}

TEST(ownership_filter, the_shards_of_a_budget_count_each_others_expired_keys)
{
    begin();
    repeat("b", 10, "r('set', '{b}' .. i, 1, 'ex', 100)");
    split();
    release(UPPER);
    EXPECT_TEXT(ask("kv.budget 0 maxbytes 4000"), "+OK ");
    struct shard_map *map = fixture.core->sharding->map = mem_zero(sizeof *map);
    map->shards[OTHER_SHARD].state = SHARD_ACTIVE;

    report_full(&(uint64_t){3000});
    EXPECT_TRUE(reclaim_frees_room(shard(), 0, 0));
    report_full(NULL);
    EXPECT_FALSE(reclaim_frees_room(shard(), 0, 0));

    /* Nobody waits for a shard that has fallen silent. */
    report_full(&(uint64_t){3000});
    skip_ms(1000);
    fixture.core->now_ms = fixture.now_ms;
    EXPECT_FALSE(reclaim_frees_room(shard(), 0, 0));

    shard()->now.log_ms += 200000;
    reclaim_tick(shard());
    EXPECT_EQ(ownership_budget_of(shard())->expired_sizes[shard()->id][0], 51);
    mem_free(map);
    fixture.core->sharding->map = NULL;
    end();
}

/* ---- notifications --------------------------------------------------------------------------- */

/* As an import or a cleanup does. */
static void change(uint8_t kind, const char *key)
{
    view_change(shard(), (struct effect){.kind = kind, .key = slice_text(key)});
    pass(20);
}

TEST(ownership_filter, a_release_invalidates_caches_and_foreign_changes_notify_nobody)
{
    begin();
    EXPECT_TEXT(ask("config set notify-keyspace-events EA"), "+OK ");
    post(1, "subscribe __keyevent@0__:set __keyevent@0__:del");
    post(2, "hello 3\r\nclient tracking on bcast");
    (void)answer(1);
    (void)answer(2);
    split();
    EXPECT_TEXT(answer(2), "");
    /* This write shares its entry with the release. */
    view_change(shard(), (struct effect){.kind = EFFECT_PUT, .key = slice_text("a")});
    release(UPPER);
    expect_has(answer(1), ":set $1 a ");
    expect_has(answer(2), ">2 $10 invalidate _ ");
    change(EFFECT_DELETE, "a");
    change(EFFECT_PUT, "a");
    view_change(shard(), (struct effect){.kind = EFFECT_DELETE, .key = slice_text("a")});
    acquire(UPPER);
    EXPECT_TEXT(answer(1), "");
    EXPECT_TEXT(answer(2), "");
    EXPECT_TEXT(ask("set a 2"), "+OK ");
    expect_has(answer(1), ":set $1 a ");
    expect_has(answer(2), "*1 $1 a ");
    end();
}

TEST(ownership_filter, a_split_ends_range_feeds_and_a_release_ends_the_feeds_of_its_keys)
{
    begin();
    post(1, "kv.watch prefix b");
    post(2, "kv.watch key a");
    post(3, "kv.watch key b");
    for (int at = 1; at <= 3; at++) EXPECT_BEGINS(answer(at), "*2 :1 ");
    split();
    EXPECT_BEGINS(answer(1), "*5 $9 kv.closed :1 $9 COMPACTED ");
    EXPECT_TEXT(answer(2), "");
    release(UPPER);
    EXPECT_BEGINS(answer(2), "*5 $9 kv.closed :1 $9 COMPACTED ");
    acquire(UPPER);
    EXPECT_TEXT(ask("set b 1"), "+OK ");
    EXPECT_BEGINS(answer(3), "*4 $8 kv.watch ");
    end();
}

/* ---- revisions ------------------------------------------------------------------------------- */

static uint64_t revision(const char *key)
{
    return strtoull(strchr(ask("kv.get %s", key), ':') + 1, NULL, 10);
}

static void expect_revision(const char *reply, uint64_t expected)
{
    char text[32];
    (void)snprintf(text, sizeof text, " :%" PRIu64 " ", expected);
    expect_has(reply, text);
}

TEST(ownership_filter, arrived_keys_have_higher_revisions_and_no_history)
{
    begin();
    EXPECT_TEXT(ask("set a 0\r\nmset a 1 b 1"), "+OK +OK ");
    const uint64_t before = revision("a");
    const uint64_t unmoved = revision("b");
    split();
    release(UPPER);
    const uint64_t ceiling = ownership_revision_ceiling(shard());
    acquire(UPPER);
    const uint64_t arrived = revision("a");
    EXPECT_LT(ceiling, arrived);
    EXPECT_EQ(revision("b"), unmoved);
    EXPECT_BEGINS(ask("kv.get b at %" PRIu64, unmoved), "*3 $1 1 ");
    EXPECT_BEGINS(ask("kv.get a at %" PRIu64, before), "-COMPACTED ");
    EXPECT_BEGINS(ask("kv.get a at %" PRIu64, arrived - 1), "-COMPACTED ");
    EXPECT_BEGINS(ask("kv.watch key a from %" PRIu64, arrived - 1), "-COMPACTED ");
    EXPECT_BEGINS(ask("kv.history a"), "*1 ");
    expect_revision(ask("kv.history a"), arrived);
    EXPECT_TEXT(ask("set a 2 ifrev %" PRIu64, before), "$-1 ");
    EXPECT_TEXT(ask("kv.txn if 1 revision a = %" PRIu64, arrived), "*2 :1 *0 ");
    fixture_restart(&fixture);
    EXPECT_TEXT(ask("set a 2 ifrev %" PRIu64, arrived), "+OK ");
    const uint64_t changed = revision("a");
    EXPECT_LT(arrived, changed);
    expect_revision(ask("kv.get a at %" PRIu64, arrived), arrived);
    EXPECT_BEGINS(ask("kv.history a"), "*1 ");
    expect_revision(ask("kv.history a"), changed);
    expect_revision(ask("kv.watch key a from %" PRIu64, arrived), arrived);
    pass(100);
    expect_revision(answer(0), changed);
    end();
}

TEST(ownership_filter, a_merged_database_has_common_revisions_in_every_reply)
{
    static const char *const keys[] = {"a", "b", "c"};
    begin();
    EXPECT_TEXT(ask("set a 1\r\nsadd b 1"), "+OK :1 ");
    repeat("c", 200, "r('sadd', k, i)");
    split();
    release(UPPER);
    acquire(UPPER);
    const uint64_t before = revision("a");
    struct ownership_record record = *ownership_get(shard(), 0);
    record.is_split = false;
    apply(0, &record);
    const uint64_t merged = revision("a");
    EXPECT_LT(before, merged);
    for (int i = 0; i < 3; i++) {
        EXPECT_EQ(revision(keys[i]), merged);
        expect_revision(ask("kv.get %s at %" PRIu64, keys[i], merged), merged);
        expect_revision(ask("kv.range %s z limit 1", keys[i]), merged);
        expect_revision(ask("multi\r\nkv.get %s\r\nexec", keys[i]), merged);
        expect_revision(ask("multi\r\nkv.range %s z limit 1\r\nexec", keys[i]), merged);
    }
    const uint64_t newest = merged | BATCH_EFFECTS_MAX;
    expect_revision(ask("kv.range a z count revision"), newest);
    expect_revision(ask("kv.watch prefix a progress 10"), newest);
    pass(300);
    expect_revision(answer(0), newest);
    end();
}

TEST(ownership_filter, swapdb_changes_the_revision_of_an_arrived_key_and_new_ids_stay_unique)
{
    begin();
    EXPECT_TEXT(ask("set a 1\r\ncopy a a db 1"), "+OK :1 ");
    release(WHOLE(0));
    const uint64_t ceiling = ownership_revision_ceiling(shard());
    acquire(WHOLE(0));
    EXPECT_TEXT(ask("swapdb 0 1\r\nset a 2 ifrev %" PRIu64 "\r\nselect 1", revision("a")),
                "+OK $-1 +OK ");
    repeat("set", 200, "r('sadd', k, i)");
    const struct element_id id = id_of("set");
    EXPECT_LT(ceiling, element_number(id.bytes + 2));
    end();
}

TEST(ownership_filter, a_watch_from_before_a_migration_of_its_key_fails)
{
    static const char *const watches[] = {"watch a", "watch {a}absent", "watch b"};
    begin();
    EXPECT_TEXT(ask("mset a 1 b 1"), "+OK ");
    split();
    for (int i = 0; i < 3; i++) post(1 + i, watches[i]);
    pass(20);
    release(UPPER);
    acquire(UPPER);
    for (int i = 0; i < 3; i++) {
        post(1 + i, "multi\r\nexec");
        EXPECT_TEXT(answer(1 + i), i < 2 ? "+OK +OK *-1 " : "+OK +OK *0 ");
        EXPECT_TEXT(ask("%s", watches[i]), "+OK ");
        /* Every bucket counts as changed, so the revisions decide. */
        for (uint32_t at = 0; at < BATCH_TOUCHED_COUNT; at++)
            shard()->batches.touched[at] = ++shard()->batches.change_count;
        EXPECT_TEXT(ask("multi\r\nexec"), "+OK *0 ");
    }
    EXPECT_TEXT(ask("watch a\r\nincr a\r\nmulti\r\nexec"), "+OK :2 +OK *-1 ");
    end();
}

/* A lagging indexer and large searches delay no client that does not use them, on one node. */
#include "node/engine/jobs/job_inner.h"
#include "node/search/indexer.h"
#include "storage/store_changes.h"
#include "tests/node/turn_fixture.h"

#define LARGE_SEARCH "ft.search i * limit 0 1000"

static struct job *job_of(int client)
{
    return fixture_client(&fixture, client)->session->head.task.job;
}

static void begin_with_index(void)
{
    begin();
    fixture.config.memory_size = 128 * MIB;
    EXPECT_TEXT(ask("ft.create i prefix 1 doc: schema t text"), "+OK ");
    EXPECT_TEXT(ask("ft.search i * limit 0 0"), "*1 :0 ");
    pass(100);
}

/* ---- a lagging indexer ----------------------------------------------------------------------- */

static void set_indexer_retry(uint64_t retry_ms)
{
    indexer_find(fixture.core, indexer_next(fixture.core, NULL)->key)->retry_ms = retry_ms;
}

static void fill_window(void)
{
    set_indexer_retry(UINT64_MAX);
    for (uint32_t i = 0; !memory_throttles_documents(shard()); i++) {
        char script[256];
        assert_true(i < 2000);
        (void)snprintf(script, sizeof script,
                       "local words = {} for i = 1, 300 do words[i] = 'w%ux' .. i end "
                       "return redis.call('hset', 'doc:%u', 't', table.concat(words, ' '))",
                       i, i);
        EXPECT_TEXT(run(script), ":1 ");
    }
}

TEST(search_isolation, only_writes_of_documents_wait_for_the_indexer)
{
    static const char *const writes[] = {
        "hincrby doc:n t 1", "multi\r\nincr count\r\nhincrby doc:n t 1\r\nexec",
        "eval \"redis.call('incr', 'count') return redis.call('hincrby', 'doc:n', 't', 1)\" 0",
        "eval \"" SPIN "return redis.call('hincrby', 'doc:long', 't', 1)\" 0"};
    const int count = sizeof writes / sizeof writes[0];
    begin_with_index();
    fill_window();
    for (int i = 0; i < count; i++) post(1 + i, writes[i]);
    pass(300);

    EXPECT_TEXT(ask("set other 1 px 5"), "+OK ");
    EXPECT_TEXT(ask("hset hash t text"), ":1 ");
    EXPECT_TEXT(ask("multi\r\nincr count\r\nexec"), "+OK +QUEUED *1 :1 ");
    EXPECT_TEXT(run(SPIN "return redis.call('incr', 'count')"), ":2 ");
    EXPECT_TEXT(ask("del doc:0"), ":1 ");
    post(5, "blpop list 0");
    EXPECT_TEXT(ask("rpush list x"), ":1 ");
    EXPECT_TEXT(answer(5), "*2 $4 list $1 x ");
    UNTIL(keydir_find(store_keys(shard()->store), slice_text("other")) == NULL)
    for (int i = 0; i < count; i++) EXPECT_FALSE(is_answered(1 + i));

    set_indexer_retry(0);
    for (int i = 0; i < count; i++) assert_null(strchr(answer(1 + i), '-'));
    EXPECT_TEXT(ask("hget doc:n t\r\nhget doc:long t\r\nget count"), "$1 3 $1 1 $1 4 ");
    UNTIL(memory_search_reserved(shard()) == 0)
    end();
}

TEST(search_isolation, a_write_that_only_the_reservations_would_reject_waits)
{
    begin_with_index();
    fill_window();
    memory_reserve_for_search(shard(), shard()->memory.index_size_max);
    post(1, "set other 1");
    pass(100);
    EXPECT_FALSE(is_answered(1));
    set_indexer_retry(0);
    EXPECT_TEXT(answer(1), "+OK ");
    end();
}

TEST(search_isolation, a_throttled_write_ends_at_the_queue_timeout)
{
    begin_with_index();
    fill_window();
    fixture.config.queue_timeout_ms = 200;
    EXPECT_BEGINS(ask("hset doc:n t 1"), "-TRYAGAIN");
    EXPECT_TEXT(ask("exists doc:n"), ":0 ");
    end();
}

/* ---- memory of searches ---------------------------------------------------------------------- */

/* The documents and the list each take about 4 MB, far more than a small job may. */
static void begin_with_large_values(void)
{
    begin_with_index();
    for (uint32_t part = 0; part < 10; part++) {
        char script[256];
        (void)snprintf(script, sizeof script,
                       "for i = 1, 100 do local text = string.rep('x', 4000) "
                       "redis.call('hset', 'doc:%u:' .. i, 't', 'all', 'body', text) "
                       "redis.call('rpush', 'list', text) end return 1",
                       part);
        EXPECT_TEXT(run(script), ":1 ");
    }
    EXPECT_TEXT(ask("ft.search i * limit 0 0"), "*1 :1000 ");
    fixture.config.slice_units = 256;
}

static void suspend_large_search(int client)
{
    post(client, LARGE_SEARCH);
    UNTIL(shard()->jobs.large_search != NULL)
    (void)distributed_restart_of(job_of(client)->eval.session); /* Only such a session is parked. */
    job_of(client)->is_asleep = true;
}

TEST(search_isolation, a_search_in_a_transaction_takes_its_turn_too)
{
    begin_with_large_values();
    suspend_large_search(1);
    /* A large reply would count for the job itself. */
    post(2, "multi\r\nft.aggregate i * timeout 0 load 1 @body sortby 1 @body max 1000 groupby 1 "
            "@t\r\nexec");
    pass(8000); /* It would have ended by now. */
    assert_non_null(job_of(2));
    job_wake(job_of(1));
    EXPECT_BEGINS(answer(1), "*2001 :1000 ");
    EXPECT_BEGINS(answer(2), "+OK +QUEUED *1 *2 :1 ");
    end();
}

TEST(search_isolation, a_transaction_searches_inline_for_only_one_slice)
{
    begin_with_large_values();
    const uint64_t count = shard()->snapshots.read_count;
    EXPECT_BEGINS(ask("multi\r\nft.aggregate i * load 1 @t groupby 1 @t\r\nexec"),
                  "+OK +QUEUED *1 *2 :1 ");
    EXPECT_EQ(shard()->snapshots.read_count, count + 1);
    end();
}

/* An iteration ends when its budget is spent, so all other clients would wait for each of these. */
TEST(search_isolation, a_search_in_a_transaction_pays_only_for_its_work)
{
    begin_with_index();
    set_indexer_retry(UINT64_MAX);
    indexer_find(fixture.core, indexer_next(fixture.core, NULL)->key)->is_building = true;
    for (int i = 1; i <= 5; i++) post(i, "multi\r\nft.search i * limit 0 0\r\nexec");
    pass(100);
    for (int i = 0; i < 5; i++) {
        post(6, "ping");
        pass(1);
        EXPECT_TRUE(is_answered(6));
        EXPECT_TEXT(answer(6), "+PONG ");
    }
    set_indexer_retry(0);
    store_changes(shard()->store)->is_due = true;
    for (int i = 1; i <= 5; i++) EXPECT_TEXT(answer(i), "+OK +QUEUED *1 *1 :0 ");
    end();
}

TEST(search_isolation, a_large_search_holds_back_only_other_large_searches)
{
    begin_with_large_values();
    suspend_large_search(1);
    EXPECT_BEGINS(ask("lrange list 0 -1"), "*1000 ");

    post(2, LARGE_SEARCH);
    pass(2000);
    EXPECT_FALSE(is_answered(2));
    job_wake(job_of(1));
    EXPECT_BEGINS(answer(1), "*2001 :1000 ");
    EXPECT_BEGINS(answer(2), "*2001 :1000 ");
    EXPECT_EQ(shard()->snapshots.fallback_count, 0);
    end();
}

TEST(search_isolation, a_search_that_keeps_losing_its_snapshot_fails_without_a_lock)
{
    begin_with_large_values();
    fixture.config.snapshot_size_max = 1;
    const uint64_t created_count = shard()->jobs.created_count;
    post(1, LARGE_SEARCH);
    for (uint32_t i = 0; !is_answered(1); i++) {
        assert_true(i < 1000);
        EXPECT_BEGINS(ask("hincrby doc:0:1 n 1"), ":");
    }
    EXPECT_BEGINS(answer(1), "-OOM");
    EXPECT_EQ(shard()->jobs.created_count, created_count + 3);
    EXPECT_EQ(shard()->snapshots.fallback_count, 0);
    EXPECT_BEGINS(ask(LARGE_SEARCH), "*2001 :1000 ");
    end();
}

/* ---- fallbacks ------------------------------------------------------------------------------- */

TEST(search_isolation, a_search_that_was_restarted_too_often_locks_only_to_open_its_snapshot)
{
    begin_with_large_values();
    post(1, "ft.search i * sortby t limit 0 1000 return 1 body");
    for (uint32_t i = 0; i < 5; i++) {
        UNTIL(job_of(1) != NULL && !job_is_aborted(job_of(1)) && job_of(1)->snapshot != NULL)
        if (i < 4) job_abort(job_of(1));
    }
    EXPECT_EQ(shard()->snapshots.fallback_count, 1);
    EXPECT_TEXT(ask("del doc:0:1 doc:9:9"), ":2 ");
    EXPECT_FALSE(is_answered(1));
    EXPECT_BEGINS(answer(1), "*2001 :1000 ");
    end();
}

TEST(search_isolation, a_search_that_needs_a_lock_does_not_make_long_commands_wait_for_a_script)
{
    begin_with_large_values();
    begin_long(2, "redis.call('get', 'held')" FOR_EVER);
    post(1, LARGE_SEARCH);
    fixture_client(&fixture, 1)->session->head.task.snapshot_count = 4;
    UNTIL(job_of(1) != NULL)
    pass(10);
    EXPECT_TEXT(run(SPIN "return redis.call('incr', 'free')"), ":1 ");
    EXPECT_FALSE(is_answered(2));
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(1), "*2001 :1000 ");
    end();
}

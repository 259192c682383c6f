/* Long reads on snapshots, on one node. A reader is suspended while others write, and must then give the reply that it
 * gives on an idle node. */
#include "node/engine/read_snapshot.h"

#include "node/engine/jobs/job_inner.h"
#include "node/search/indexer.h"
#include "storage/base/mem.h"
#include "storage/store_past.h"
#include "tests/node/turn_fixture.h"
#include "storage/store_space.h"

#define READER 1
#define READERS_MAX 6

static struct job *job_of(int client)
{
    return fixture_client(&fixture, client)->session->head.task.job;
}

/* Runs @body for i from 1 to @count, with c() for redis.call(). */
static void repeat(uint32_t count, const char *body)
{
    char script[1024];
    (void)snprintf(script, sizeof script, "local c = redis.call for i = 1, %u do %s end return 1",
                   count, body);
    EXPECT_TEXT(run(script), ":1 ");
}

static void settle(void)
{
    for (uint64_t before = 0; before != store_newest_revision(shard()->store); pass(120))
        before = store_newest_revision(shard()->store);
}

/* Like answer(), for a reply that may have null bytes. */
static const char *binary_answer(int client)
{
    UNTIL(is_answered(client))
    const struct buf *out = &fixture_client(&fixture, client)->out;
    for (uint64_t i = 0; i < out->size; i++) out->data[i] = out->data[i] != 0 ? out->data[i] : 1;
    return answer(client);
}

/* Returns the reply to @read, and then leaves @client suspended in it, @slices after it has opened its snapshot. */
static char *suspend(int client, const char *read, uint32_t slices)
{
    const uint32_t units = fixture.config.slice_units;
    post(0, read);
    char *expected = strdup(binary_answer(0));
    EXPECT_TRUE(expected[0] != '-');
    fixture.config.slice_units = 8;
    post(client, read);
    UNTIL(job_of(client) != NULL && job_of(client)->snapshot != NULL)
    /* Searches share their slices. */
    pass(slices * (job_is_search(job_of(client)) ? shard()->jobs.search_count : 1));
    assert_non_null(job_of(client));
    (void)distributed_restart_of(job_of(client)->eval.session); /* Only such a session is parked. */
    job_of(client)->is_asleep = true;
    fixture.config.slice_units = units;
    return expected;
}

static const char *resume(int client)
{
    core_check(fixture.core);
    job_wake(job_of(client));
    return binary_answer(client);
}

static void expect_resumed(int client, char *expected)
{
    EXPECT_TEXT(resume(client), expected);
    free(expected);
}

static void end_with_fallbacks(uint64_t count)
{
    pass(5);
    EXPECT_EQ(shard()->snapshots.fallback_count, count);
    assert_null(shard()->snapshots.oldest);
    EXPECT_EQ(read_snapshots_size(&shard()->snapshots), 0);
    end();
}

/* ---- collections ----------------------------------------------------------------------------- */

#define FILL_HASH "c('hset', 'k', i, string.rep(i, 30))"
#define CHANGE_HASH "c('hdel', 'k', 3 * i) c('hset', 'k', 3 * i + 1, 'x', 'new' .. i, i)"

static const struct {
    const char *fill, *change;
    const char *reads[READERS_MAX];
} collections[] = {
    {FILL_HASH,
     CHANGE_HASH,
     {"hgetall k", "hscan k 0 count 900", "dump k",
      "multi\r\nhvals k\r\nhget k 4\r\nhlen k\r\nexec",
      "eval_ro \"return {redis.call('hkeys', 'k'), redis.call('hget', 'k', 4)}\" 0"}},
    {"c('sadd', 'k', i) c('sadd', 'other', 2 * i) c('set', 'w' .. i, -i)",
     "c('smove', 'k', 'other', 3 * i) c('sadd', 'k', -i) c('del', 'w' .. 2 * i)",
     {"smembers k", "sinter k other", "sdiff other k"}},
    {"c('zadd', 'k', i % 50, string.rep(i, i % 7 == 0 and 99 or 1))",
     "c('zincrby', 'k', 7, 2 * i) c('zpopmax', 'k')",
     {"zrange k 0 -1 withscores", "zrange k 45 3 byscore rev", "zunion 1 k",
      "zscan k 0 count 900"}},
    {"c('rpush', 'k', i)",
     "c('lpop', 'k') c('lset', 'k', -i, 'x') c('linsert', 'k', 'after', 700 + i, i)",
     {"lrange k 0 -1", "sort_ro k desc", "dump k"}},
    {"c('xadd', 'k', i, 'f', i) if i == 1 then c('xgroup', 'create', 'k', 'g', 0) end "
     "c('xreadgroup', 'group', 'g', 'c', 'streams', 'k', '>')",
     "c('xdel', 'k', 3 * i) c('xadd', 'k', '*', 'f', 0) c('xack', 'k', 'g', 2 * i)",
     {"xrange k - +", "xrevrange k + -", "xread streams k 0", "dump k"}},
    {"c('setrange', 'k', 300 * i, string.rep(i, 50))",
     "c('setrange', 'k', 900 * i, 'changed')",
     {"bitcount k 1 200000", "bitcount k 100000 290000"}},
};

static void check_collection(size_t at, bool has_blocks, bool deletes)
{
    const char *const *reads = collections[at].reads;
    char *expected[READERS_MAX] = {0};
    begin();
    fixture.config.block_entry_count = has_blocks ? 16 : 0;
    fixture.config.block_after_ms = 0;
    repeat(1000, collections[at].fill);
    settle();

    for (int i = 0; reads[i] != NULL; i++) expected[i] = suspend(READER + i, reads[i], 0);
    repeat(300, collections[at].change);
    if (deletes) EXPECT_TEXT(ask("set k string"), "+OK ");
    settle();
    EXPECT_LT(0, read_snapshots_size(&shard()->snapshots));
    for (int i = 0; reads[i] != NULL; i++) expect_resumed(READER + i, expected[i]);
    end_with_fallbacks(0);
}

TEST(read_snapshot, each_type_is_read_as_it_was_while_it_is_changed_or_replaced)
{
    for (size_t at = 0; at < sizeof collections / sizeof collections[0]; at++) {
        for (uint32_t i = 0; i < 4; i++) check_collection(at, i / 2, i % 2);
    }
}

static char *begin_with_hash(void)
{
    begin();
    repeat(1000, FILL_HASH);
    return suspend(READER, "hgetall k", 1);
}

TEST(read_snapshot, readers_of_one_revision_share_it_and_other_keys_cost_nothing)
{
    char *first = begin_with_hash();
    char *second = suspend(READER + 1, "hkeys k", 0);
    EXPECT_EQ(shard()->snapshots.oldest->reader_count, 2);
    repeat(1000, "c('set', i, i) c('hset', 'other', i, i)");
    EXPECT_EQ(read_snapshots_size(&shard()->snapshots), 0);
    expect_resumed(READER, first);
    expect_resumed(READER + 1, second);
    end_with_fallbacks(0);
}

TEST(read_snapshot, keys_and_fields_expire_on_time_under_a_reader)
{
    begin();
    repeat(1000, FILL_HASH);
    EXPECT_TEXT(ask("pexpire k 400\r\nhpexpire k 200 fields 1 999"), ":1 *1 :1 ");
    char *expected = suspend(READER, "hgetall k", 0);
    pass(250);
    EXPECT_TEXT(ask("hlen k"), ":999 ");
    pass(250);
    EXPECT_TEXT(ask("exists k"), ":0 ");
    expect_resumed(READER, expected);
    end_with_fallbacks(0);
}

TEST(read_snapshot, keys_expire_together_although_a_pause_ends_before_the_snapshot_opens)
{
    begin();
    repeat(99, "c('set', 'earlier' .. i, 1, 'px', 90)");
    repeat(6, "c('set', 'k' .. i, 1, 'px', 100)");
    shard()->expiry.sweep_ms = UINT64_MAX;
    fixture_client(&fixture, 2)->session->head.task.pauses_expiry = true;
    begin_long(2, FOR_EVER);
    pass(150);

    fixture.disk.latency_min = fixture.disk.latency_max = 50;
    /* The reader first deletes 100 keys, in an entry that has the time of the pause. */
    post(READER,
         "eval_ro \"" SPIN "return redis.call('exists', 'k1', 'k2', 'k3', 'k4', 'k5', 'k6')\" 0");
    UNTIL(job_of(READER) != NULL)
    pass(5);
    EXPECT_NE(shard()->jobs.paused_ms, 0);
    job_drop(job_of(2));
    fixture_client(&fixture, 2)->session->head.task.pauses_expiry = false;
    EXPECT_TEXT(answer(READER), ":0 ");
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(2), "-ERR");
    end_with_fallbacks(0);
}

TEST(read_snapshot, a_read_lies_between_the_writes_of_its_connection)
{
    begin();
    repeat(1000, "c('sadd', 'k', i)");
    fixture.config.slice_units = 8;
    fixture.disk.latency_min = fixture.disk.latency_max = 20;
    EXPECT_TEXT(ask("sadd k a\r\nsintercard 2 k k\r\nsadd k b"), ":1 :1001 :1 ");
    EXPECT_EQ(shard()->snapshots.read_count, 1);
    end_with_fallbacks(0);
}

TEST(read_snapshot, a_command_that_reads_undeclared_keys_gets_the_whole_database)
{
    begin();
    repeat(1000, "c('sadd', 'k', i) c('set', 'w' .. i, -i)");
    fixture.config.slice_units = 8;
    EXPECT_TEXT(ask("sort_ro k by w* limit 0 1"), "*1 $4 1000 ");
    end_with_fallbacks(0);
}

TEST(read_snapshot, a_flush_or_swap_restarts_the_reader)
{
    for (uint32_t i = 0; i < 2; i++) {
        free(begin_with_hash());
        EXPECT_TEXT(ask("%s\r\nhset k a b", i == 0 ? "flushdb" : "swapdb 0 1"), "+OK :1 ");
        EXPECT_TEXT(resume(READER), "*2 $1 a $1 b ");
        end_with_fallbacks(0);
    }
}

TEST(read_snapshot, one_that_outgrows_its_memory_is_freed_and_the_read_takes_a_lock)
{
    free(begin_with_hash());
    fixture.config.snapshot_size_max = 4 * KIB;
    repeat(300, CHANGE_HASH);
    pass(2);
    assert_null(shard()->snapshots.oldest);
    char *expected = strdup(ask("hgetall k"));
    fixture.config.slice_units = 8;
    expect_resumed(READER, expected);
    end_with_fallbacks(1);
}

TEST(read_snapshot, it_gives_way_before_commands_lack_memory)
{
    free(begin_with_hash());
    repeat(8000, "c('hset', 'k', string.rep('x', 40) .. i, i)");
    const uint64_t size = read_snapshots_size(&shard()->snapshots);
    const uint64_t limit = fixture.config.heap_size_max;
    EXPECT_LT(MEMORY_SMALL_SIZE, size);
    fixture.config.heap_size_max = mem_used() + fixture.config.memory_size / 16 + size / 2;
    read_snapshots_turn(shard());
    assert_null(shard()->snapshots.oldest);
    fixture.config.heap_size_max = limit;
    EXPECT_BEGINS(resume(READER), "*18000 ");
    end_with_fallbacks(1);
}

/* The files of a snapshot are kept only up to the retention. */
TEST(read_snapshot, a_read_outlives_the_compaction_of_its_values)
{
    for (uint32_t is_kept = 0; is_kept < 2; is_kept++) {
        fixture_open_sized(&fixture, 256 * KIB);
        fixture.config.compress_above_size = 0;
        store_set_rates(shard()->store, &(struct store_rates){.retention_size = 2 * MIB,
                                                              .compaction_rate = 100 * MIB});
        repeat(1000, FILL_HASH);
        char *expected = suspend(READER, "hgetall k", 0);
        const uint64_t index = store_applied_index(shard()->store);
        for (uint32_t i = 0; (is_kept ? store_first_index(shard()->store) <= index
                                      : shard()->snapshots.oldest != NULL);
             i++) {
            EXPECT_LT(i, 200);
            repeat(1000, FILL_HASH);
            store_compact(shard()->store);
            pass(300);
        }
        fixture.disk.cold_percent = 100;
        fixture.config.slice_units = 8;
        expect_resumed(READER, expected);
        end_with_fallbacks(!is_kept);
    }
}

TEST(read_snapshot, what_needs_the_present_takes_locks)
{
    begin();
    repeat(1000, FILL_HASH);
    fixture.config.slice_units = 8;
    assert_non_null(strstr(ask("multi\r\nhkeys k\r\ndbsize\r\nexec"), " :1 "));
    assert_non_null(strstr(ask("watch k\r\nmulti\r\nhkeys k\r\nexec"), "*1 *1000 "));
    EXPECT_TEXT(ask("eval_ro \"redis.call('hkeys', 'k') return #redis.call('time')\" 0"), ":2 ");
    assert_non_null(strstr(ask("multi\r\nhkeys k\r\nselect 1\r\nhlen k\r\nexec"), "+OK :0 "));
    end_with_fallbacks(4);
}

TEST(read_snapshot, an_invalidation_follows_the_reply_that_it_outdates)
{
    begin();
    repeat(1000, FILL_HASH);
    post(READER, "hello 3\r\nclient tracking on");
    (void)answer(READER);
    free(suspend(READER, "hkeys k", 0));
    EXPECT_TEXT(ask("hdel k 1"), ":1 ");
    job_wake(job_of(READER));
    pass(100);
    const char *received = answer(READER);
    EXPECT_BEGINS(received, "*1000 ");
    assert_non_null(strstr(received, "invalidate"));
    end_with_fallbacks(0);
}

/* ---- searches -------------------------------------------------------------------------------- */

#define LONG_KEY "'doc:' .. string.rep('long', i % 2 * 20) .. i"

static void begin_with_documents(void)
{
    begin();
    EXPECT_TEXT(ask("ft.create i prefix 1 doc: schema t text g tag n numeric"), "+OK ");
    repeat(1000, FILL_HASH);
    repeat(600, "c('hset', " LONG_KEY ", 't', 'all word' .. i .. ' all', 'g', i % 3, 'n', i)");
    settle();
}

TEST(read_snapshot, a_search_finds_no_expired_document_while_a_script_pauses_expiry)
{
    begin_with_documents();
    repeat(550, "c('pexpire', " LONG_KEY ", 100)");
    shard()->expiry.sweep_ms = UINT64_MAX;
    fixture_client(&fixture, 2)->session->head.task.pauses_expiry = true;
    begin_long(2, FOR_EVER);
    pass(150);

    fixture.config.slice_units = 8;
    post(READER, "ft.search i word* limit 0 0");
    UNTIL(job_of(READER) != NULL)
    pass(50);
    EXPECT_NE(shard()->jobs.paused_ms, 0);
    EXPECT_TEXT(ask("script kill"), "+OK ");
    EXPECT_BEGINS(answer(2), "-ERR");
    EXPECT_TEXT(answer(READER), "*1 :50 ");
    end_with_fallbacks(1); /* Without the sweep, each attempt deletes only 100 keys. */
}

static void change_documents(void)
{
    repeat(700, "local key = " LONG_KEY " local n = c('incr', 'n') % 11 "
                "if n == 0 then c('del', key) elseif n < 4 then "
                "c('hset', key, 't', 'all new' .. c('get', 'n'), 'g', n, 'n', -i) end");
}

/* The first command of each transaction delays its search until the index has moved on. */
TEST(read_snapshot, a_search_finds_and_scores_the_documents_of_its_snapshot)
{
    static const char *const searches[] = {
        "ft.search i all withscores limit 0 700",
        "ft.search i 'word1*|word22|\"all word33\"|*5' withscores limit 0 700",
        "ft.search i '@g:{0|2} -@n:[100 200]' sortby n limit 0 700",
        "ft.aggregate i * load 1 @absent groupby 2 @g @absent reduce sum 1 @n as s"};
    for (uint32_t i = 0; i < 3 * sizeof searches / sizeof searches[0]; i++) {
        char read[256];
        char *expected[3];
        (void)snprintf(read, sizeof read, "%s%s%s", i % 3 == 0 ? "multi\r\nhkeys k\r\n" : "",
                       searches[i / 3], i % 3 == 0 ? "\r\nexec" : "");
        begin_with_documents();
        for (int reader = 0; reader < 3; reader++) {
            expected[reader] = suspend(READER + reader, read, i % 3 == 0 ? 0 : 4);
            EXPECT_TRUE(job_of(READER + reader)->pinned != indexer_next(fixture.core, NULL));
            change_documents();
        }
        settle();
        EXPECT_TRUE(indexer_is_current(indexer_next(fixture.core, NULL)));
        EXPECT_LT(0, shard()->snapshots.index_size);
        for (int step = 0; step < 3; step++) {
            const int reader = i % 3 == 2 ? 2 - step : step;
            expect_resumed(READER + reader, expected[reader]);
        }
        end_with_fallbacks(0);
    }
}

TEST(read_snapshot, stems_and_fuzzy_words_match_terms_that_have_left_the_dictionary)
{
    static const char *const queries[] = {"w11walks|w22walked|w33walk|w44walk", "running|%word12%",
                                          "'run all' slop 0 scorer tfidf"};
    for (uint32_t i = 0; i < sizeof queries / sizeof queries[0]; i++) {
        char read[256];
        (void)snprintf(read, sizeof read,
                       "multi\r\nhkeys k\r\nft.search i %s withscores limit 0 700\r\nexec",
                       queries[i]);
        begin_with_documents();
        repeat(600, "c('hset', " LONG_KEY ", 't', 'word' .. i .. ' all runs w' .. i .. 'walked')");
        settle();
        char *expected = suspend(READER, read, 0);
        assert_non_null(strstr(expected, "w22walked"));
        change_documents();
        settle();
        expect_resumed(READER, expected);
        end_with_fallbacks(0);
    }
}

/* Each new word moves the entries behind it in the dictionary. */
TEST(read_snapshot, a_walk_of_the_dictionary_resumes_at_its_key)
{
    for (uint32_t slices = 1; slices < 8; slices += 2) {
        begin();
        EXPECT_TEXT(ask("ft.create i schema t text"), "+OK ");
        repeat(3000, "c('hset', i, 't', 'w' .. i .. 'x')");
        settle();
        char *expected = suspend(
            READER, "ft.aggregate i *x addscores scorer dismax groupby 0 reduce sum 1 @__score",
            slices);
        assert_non_null(strstr(expected, " 3000 "));
        repeat(3000, "c('hset', -i, 't', 'w' .. i .. 'a')");
        settle();
        expect_resumed(READER, expected);
        end_with_fallbacks(0);
    }
}

/* The indexer has to catch up with several snapshots. */
TEST(read_snapshot, a_lagging_index_passes_through_each_snapshot)
{
    static const char *const writes[] = {"hset doc:2 g x\r\nhset doc:y g x\r\ndel doc:y",
                                         "hset doc:y g x", "del doc:y doc:2\r\nhset doc:4 g x"};
    static const char *const replies[] = {"*2 :1 $5 doc:2 ", "*3 :2 $5 doc:2 $5 doc:y ",
                                          "*2 :1 $5 doc:4 "};
    begin_with_documents();
    char *expected = suspend(READER, "ft.search i word*", 1);
    struct indexer_index *index = indexer_find(fixture.core, indexer_next(fixture.core, NULL)->key);
    index->retry_ms = UINT64_MAX;
    for (int i = 0; i < 3; i++) {
        (void)ask("%s", writes[i]);
        post(READER + 1 + i, "ft.search i @g:{x} nocontent");
        pass(10);
    }
    EXPECT_TEXT(ask("del doc:4"), ":1 ");
    index->retry_ms = 0;
    expect_resumed(READER, expected);
    for (int i = 0; i < 3; i++) EXPECT_TEXT(answer(READER + 1 + i), replies[i]);
    EXPECT_TEXT(ask("ft.search i @g:{x}"), "*1 :0 ");
    end_with_fallbacks(0);
}

TEST(read_snapshot, a_search_whose_old_documents_take_too_much_memory_starts_again)
{
    const char *search = "ft.search i all limit 0 700";
    begin_with_documents();
    free(suspend(READER, search, 20));
    change_documents();
    settle();
    fixture.config.snapshot_size_max = (uint32_t)(read_snapshots_size(&shard()->snapshots) -
                                                  shard()->snapshots.index_size / 2);
    pass(2);
    EXPECT_EQ(read_snapshots_size(&shard()->snapshots), 0);
    char *expected = strdup(ask("%s", search));
    fixture.config.slice_units = 8;
    expect_resumed(READER, expected);
    end_with_fallbacks(0);
}

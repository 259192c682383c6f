/* Long members and range tombstones of sorted sets. */
#include "storage/format/long_name.h"
#include "tests/node/turn_fixture.h"

#define TIES 600u
#define BULK_COUNT 10000u
#define LONG_WIDTH 80

static uint64_t subkey_count(void)
{
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

static void end_with(uint64_t member_count)
{
    UNTIL(shard()->gc.seen_index == store_last_index(shard()->store) &&
          batches_open_empty(&shard()->batches))
    EXPECT_EQ(subkey_count(), 2 * member_count);
    end();
}

/* Adds the numbers below @count to z, with @width digits and the score @step times the number. */
static void fill(uint32_t count, int width, uint32_t step)
{
    EXPECT_TEXT(ask("eval \"for i = 0, %u do redis.call('zadd', 'z', i * %u, "
                    "string.format('%%0%dd', i)) end return 1\" 0",
                    count - 1, step, width),
                ":1 ");
}

static uint64_t revision_of_z(void)
{
    return keydir_info(keydir_find(store_keys(shard()->store), slice_text("z"))).revision;
}

/* The effects that precede the metadata in the last entry that changed z. */
static uint64_t last_effect_count(void)
{
    return revision_of_z() - revision_of(revision_index(revision_of_z()), 0);
}

static void expect_rank(int width, uint32_t number, uint32_t rank)
{
    char text[16];
    (void)snprintf(text, sizeof text, ":%u ", rank);
    EXPECT_TEXT(ask("zrank z %0*u", width, number), text);
}

/* ---- labels ---------------------------------------------------------------------------------- */

enum insertion { ASCENDING, DESCENDING, SCATTERED, CONVERGING };

/* Inserts ties between two existing ones, and returns how many members were relabelled. */
static uint64_t insert_ties(enum insertion order, uint32_t cold_percent)
{
    uint64_t relabelled = 0;
    begin();
    fixture.disk.cold_percent = cold_percent;
    fill(200, 1, 1);
    EXPECT_TEXT(ask("zadd z -1 %0*u -1 %0*u", LONG_WIDTH, 0, LONG_WIDTH, TIES + 1), ":2 ");
    for (uint32_t i = 1; i <= TIES; i++) {
        const uint32_t numbers[] = {i, TIES + 1 - i, i * 373 % (TIES + 1),
                                    i % 2 == 1 ? i / 2 + 1 : TIES + 1 - i / 2};
        if (cold_percent > 0 && i % 50 == 0) fixture_restart(&fixture);
        EXPECT_TEXT(ask("zadd z -1 %0*u", LONG_WIDTH, numbers[order]), ":1 ");
        relabelled += (last_effect_count() - 2) / 3;
    }
    for (uint32_t i = 0; i <= TIES + 1; i++) expect_rank(LONG_WIDTH, i, i);
    end_with(202 + TIES);
    return relabelled;
}

TEST(long_members, common_orders_of_insertion_relabel_nothing)
{
    for (enum insertion order = ASCENDING; order < CONVERGING; order++)
        EXPECT_EQ(insert_ties(order, 0), 0);
}

TEST(long_members, the_worst_order_relabels_a_few_members_each_even_if_uncached)
{
    assert_in_range(insert_ties(CONVERGING, 0), 1, 10 * TIES);
    assert_in_range(insert_ties(CONVERGING, 100), 1, 10 * TIES);
}

TEST(long_members, ties_find_their_ranks_while_other_scores_change_in_flight)
{
    begin();
    fill(200, 1, 1);
    for (uint32_t i = 0; i < TIES / 2; i++) {
        /* The first tie sees only applied ones, and the second sees the first in flight. */
        EXPECT_TEXT(ask("zadd z -1 low%u\r\nzadd z 999 %0*u\r\nzadd z 999 %0*u", i, LONG_WIDTH, i,
                        LONG_WIDTH, TIES - 1 - i),
                    ":1 :1 :1 ");
    }
    for (uint32_t i = 0; i < TIES; i++) expect_rank(LONG_WIDTH, i, 200 + TIES / 2 + i);
    end_with(200 + TIES / 2 + TIES);
}

/* Adds every second number from @first in one ZADD, in scattered order. Returns the event loop iterations. */
static uint64_t add_scattered(uint32_t first, bool are_tied)
{
    struct buf request = {0};
    char name[LONG_WIDTH + 1];
    resp_put_array(&request, 2 + 2 * BULK_COUNT);
    resp_put_text(&request, "zadd");
    resp_put_text(&request, "z");
    for (uint32_t i = 0; i < BULK_COUNT; i++) {
        const uint32_t number = first + 2 * (i * 3733 % BULK_COUNT);
        (void)snprintf(name, sizeof name, "%0*u", LONG_WIDTH, number);
        resp_put_decimal(&request, are_tied ? 0 : number);
        resp_put_text(&request, name);
    }
    const uint64_t first_turn = fixture.now_ms;
    core_client_bytes(fixture.core, fixture_client(&fixture, 0)->session, request.data,
                      request.size);
    EXPECT_TEXT(answer(0), ":10000 ");
    buf_close(&request);
    return fixture.now_ms - first_turn;
}

/* Sidekiq's push_bulk gives all jobs one score, and its client times out after 5 s. */
TEST(long_members, a_bulk_insertion_of_ties_costs_little_more_than_distinct_scores)
{
    uint64_t turns[2];
    for (uint32_t are_tied = 0; are_tied < 2; are_tied++) {
        begin();
        turns[are_tied] = add_scattered(0, are_tied);
        turns[are_tied] += add_scattered(1, are_tied);
        for (uint32_t i = 0; i < 2 * BULK_COUNT; i += 7) expect_rank(LONG_WIDTH, i, i);
        end_with(2 * BULK_COUNT);
    }
    assert_in_range(turns[1], 1, 3 * turns[0]);
}

TEST(long_members, a_new_score_among_similar_short_members_does_not_rewrite_them)
{
    begin();
    fill(400, 30, 0);
    EXPECT_TEXT(ask("zadd z 1 %030u%050u", 200, 0), ":1 ");
    EXPECT_TEXT(ask("zadd z 0 %030u%050u", 200, 0), ":0 ");
    EXPECT_EQ(last_effect_count(), 4);
    EXPECT_TEXT(ask("zrank z %030u%050u", 200, 0), ":201 ");
    end_with(401);
}

TEST(long_members, a_scan_matches_a_huge_name_in_slices)
{
    struct buf name = {0};
    begin();
    memset(buf_extend(&name, 2 * MIB), '0', 2 * MIB);
    post_words(0, slice_text("sadd"), slice_text("s"), buf_slice(&name));
    EXPECT_TEXT(answer(0), ":1 ");
    const uint64_t first_turn = fixture.now_ms;
    EXPECT_TEXT(ask("sscan s 0 match *%0990u*", 1), "*2 $1 0 *0 ");
    EXPECT_TRUE(fixture.now_ms - first_turn > 25);
    buf_close(&name);
    end();
}

/* ---- range tombstones ------------------------------------------------------------------------ */

TEST(long_members, a_tombstone_survives_a_power_cut_at_any_stage_of_its_purge)
{
    uint32_t cuts = 0;
    begin();
    fill(12000, LONG_WIDTH, 1);
    EXPECT_TEXT(ask("zremrangebyrank z 1 -2\r\nzadd z 11000 %0*u", LONG_WIDTH, 11000),
                ":11998 :1 ");
    for (; subkey_count() > 6; cuts++) {
        const uint64_t before = subkey_count();
        fixture_power_cut(&fixture);
        EXPECT_TEXT(ask("zcount z -inf inf\r\nzscore z %0*u\r\nzrank z %0*u", LONG_WIDTH, 11998,
                        LONG_WIDTH, 11000),
                    ":3 $-1 :1 ");
        UNTIL(subkey_count() < before)
    }
    EXPECT_TRUE(cuts >= 3);
    end_with(3);
}

TEST(long_members, a_read_at_any_revision_of_a_purge_omits_the_deleted_members)
{
    char wanted[256];
    begin();
    fill(3000, 1, 1);
    EXPECT_TEXT(ask("zremrangebyrank z 1 -2\r\nzadd z 2000 2000"), ":2998 :1 ");
    EXPECT_TRUE(subkey_count() > 3000);
    const uint64_t first = revision_of_z();
    (void)snprintf(wanted, sizeof wanted, "%s", ask("kv.get z"));
    assert_non_null(strstr(wanted, "zset *3 *3 $1 0 $1 0 :-1 *3 $4 2000 $4 2000 :-1 *3 $4 2999 "));
    UNTIL(subkey_count() == 6)
    const uint64_t last = revision_of(store_applied_index(shard()->store), BATCH_EFFECTS_MAX);
    for (uint64_t at = first; at <= last; at += revision_of(1, 0) / 2)
        EXPECT_TEXT(ask("kv.get z at %llu", (unsigned long long)at), wanted);
    end_with(3);
}

TEST(long_members, jobs_scans_and_long_scripts_see_the_same_members_throughout_a_purge)
{
    static const char *const cases[][2] = {
        {"zintercard 2 z z", ":3000 "},
        {"zrangestore z z 1 -1\r\nzadd z 1 a", ":2999 :1 "},
        {"zscan z 0 count 99999 match *05999", "*2 $1 0 *0 "},
        {"eval \"" SPIN "return redis.call('zcount', 'z', 0, 6000)\" 0", ":2 "}};
    for (uint32_t i = 0; i < 4; i++) {
        begin();
        fill(8999, LONG_WIDTH, 1);
        fixture_restart(&fixture);
        fixture.disk.cold_percent = 100;
        EXPECT_TEXT(ask("zremrangebyrank z 1 5999"), ":5999 ");
        EXPECT_TEXT(ask("%s", cases[i][0]), cases[i][1]);
        end_with(3000);
    }
}

TEST(long_members, a_key_that_is_deleted_or_emptied_during_its_purge_leaves_nothing)
{
    static const char *const lines[] = {"del z", "zrem z 0", "renamenx z y\r\nzrem y 0"};
    for (uint32_t i = 0; i < 3; i++) {
        begin();
        fill(3000, 1, 1);
        EXPECT_TEXT(ask("zremrangebyrank z 1 -1"), ":2999 ");
        EXPECT_BEGINS(ask("%s", lines[i]), ":1 ");
        end_with(0);
    }
}

TEST(long_members, removals_work_when_memory_and_its_reserve_are_full)
{
    begin();
    fill(3000, LONG_WIDTH, 1);
    struct memory *memory = &shard()->memory;
    memory->index_size_max = memory->reserve_size = memory->watch_size = 1;
    EXPECT_BEGINS(ask("zrem z %0*u\r\nzremrangebyrank z 0 -2\r\nzadd z 1 more", LONG_WIDTH, 0),
                  ":1 :2998 -OOM");
    end_with(1);
}

TEST(long_members, a_scan_page_ends_before_the_reply_limit)
{
    char line[64];
    unsigned long long cursor = 0;
    uint64_t total = 0;
    fixture_open(&fixture);
    for (int i = 0; i < 10; i++) {
        char add[128];
        (void)snprintf(add, sizeof add,
                       "EVAL \"return redis.call('SADD','s',string.rep('%d',50000))\" 0", i);
        EXPECT_TEXT(fixture_say(&fixture, add), ":1\r\n");
    }
    fixture.config.output_limit_size = 300 * KIB;
    fixture.config.max_value_size = 64 * KIB;
    EXPECT_BYTES(fixture_say(&fixture, "SMEMBERS s"), "-TOOBIG", 7);
    do {
        char *rest = NULL;
        (void)snprintf(line, sizeof line, "SSCAN s %llu", cursor);
        const char *reply = fixture_say(&fixture, line);
        EXPECT_BYTES(reply, "*2\r\n", 4);
        cursor = strtoull(strchr(reply + 4, '\n') + 1, &rest, 10);
        total += strtoull(rest + 3, NULL, 10);
    } while (cursor != 0 && total <= 10);
    EXPECT_EQ(total, 10);
    fixture_close(&fixture);
}

/* With this many subkeys, the names in a pipeline are prefetched (node/engine/warm.h). */
TEST(long_members, a_pipeline_finds_names_of_any_length_in_a_large_index)
{
    struct buf input = {0};
    char name[256];
    begin();
    fill(17000, 1, 1);
    for (int width = 120; width < 136; width++) {
        const int size = snprintf(name, sizeof name, "%0*u", width, 7u);
        const struct slice member = slice_of(name, (uint64_t)size);
        input.size = 0;
        resp_put_command(
            &input, (struct slice[]){slice_text("zadd"), slice_text("z"), slice_text("3"), member},
            4);
        resp_put_command(&input, (struct slice[]){slice_text("zscore"), slice_text("z"), member},
                         3);
        core_client_bytes(fixture.core, fixture_client(&fixture, 0)->session, input.data,
                          input.size);
        EXPECT_TEXT(answer(0), ":1 $1 3 ");
    }
    buf_close(&input);
    end_with(17016);
}

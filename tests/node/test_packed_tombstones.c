/* Range tombstones of sorted sets with keyed blocks, and scans during a purge. */
#include <inttypes.h>

#include "node/engine/memory/budget_size.h"
#include "storage/base/prng.h"
#include "storage/format/keyed_block.h"
#include "tests/node/turn_fixture.h"

#define MEMBER_COUNT 300u
#define SCORE_COUNT 60u
#define TEXT_SIZE 260u
#define ABSENT UINT32_MAX
#define STEPS 300u

static const struct keydir *subkeys(void)
{
    return store_keydir(shard()->store, space_of_elements(0));
}

static uint64_t newest(void)
{
    return store_newest_revision(shard()->store);
}

static bool is_purging(void)
{
    const uint8_t first = ELEMENT_PURGE;
    return keydir_rank(subkeys(), slice_of(&first, 1)) < keydir_count(subkeys());
}

static void delay_purge(uint64_t delay_ms)
{
    shard()->gc.next_ms = fixture.now_ms + delay_ms;
}

/* Runs until the packer and the garbage collector are idle. */
static void settle(void)
{
    delay_purge(0);
    for (uint64_t before = 0; before != newest() || is_purging(); pass(200)) {
        assert_true(fixture.now_ms < 100000000);
        before = newest();
    }
}

static void pack(uint32_t entry_count)
{
    fixture.config.block_entry_count = entry_count;
    fixture.config.block_after_ms = 40;
    settle();
    fixture.config.block_after_ms = 600000;
}

static void drop_caches(void)
{
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
}

static void end_without_garbage(void)
{
    EXPECT_BEGINS(ask("del z other"), ":");
    settle();
    EXPECT_EQ(keydir_count(subkeys()), 0);
    end();
}

/* Packs the numbers below @count, each with itself as the score. */
static void begin_with_numbers(uint32_t count, uint32_t entry_count)
{
    begin();
    EXPECT_TEXT(ask("eval \"for i = 0, %u do redis.call('zadd', 'z', i, i) end\" 0", count - 1),
                "$-1 ");
    pack(entry_count);
}

static uint64_t integer_of(const char *reply)
{
    EXPECT_BEGINS(reply, ":");
    return strtoull(reply + 1, NULL, 10);
}

/* ---- single cases ---------------------------------------------------------------------------- */

TEST(packed_tombstones, a_cold_removal_reads_two_blocks_and_logs_four_effects)
{
    begin_with_numbers(6000, 256);
    const uint64_t size = integer_of(ask("memory usage z"));
    drop_caches();
    delay_purge(5000);
    EXPECT_TEXT(ask("zremrangebyrank z 1000 3999"), ":3000 ");
    EXPECT_EQ(fixture.core->stats.blocks_read, 2);
    const uint64_t revision = keydir_find(store_keys(shard()->store), slice_text("z"))->revision;
    EXPECT_EQ(revision - revision_of(revision_index(revision), 0), 3);
    EXPECT_LT(integer_of(ask("memory usage z")), size * 6 / 10);

    /* The purge unpacks nothing. */
    const uint64_t count = keydir_count(subkeys());
    delay_purge(0);
    for (uint32_t turns = 0; is_purging(); turns++, turn()) {
        assert_true(turns < 20000);
        assert_true(keydir_count(subkeys()) <= count);
    }
    EXPECT_TEXT(ask("zrange z 999 1000\r\nzscore z 3999"), "*2 $3 999 $4 4000 $-1 ");
    end_without_garbage();
}

TEST(packed_tombstones, a_budget_counts_no_removed_member_during_or_after_the_purge)
{
    begin_with_numbers(6000, 64);
    const uint64_t full_size = budget_measure(shard(), 0).size;
    delay_purge(5000);
    EXPECT_TEXT(ask("zremrangebyrank z 500 5499"), ":5000 ");
    EXPECT_TRUE(is_purging());
    const uint64_t size = budget_measure(shard(), 0).size;

    delay_purge(0);
    for (uint32_t turns = 0; is_purging(); turns++, turn()) assert_true(turns < 20000);
    const uint64_t purged_size = budget_stored_size(shard(), 0);
    assert_in_range(size, full_size / 8, full_size / 3);
    assert_in_range(purged_size, full_size / 8, full_size / 4);
    end_without_garbage();
}

TEST(packed_tombstones, a_purge_survives_power_cuts_and_ends_with_the_marker)
{
    uint32_t cuts = 0;
    begin_with_numbers(6000, 16);
    fixture.config.block_entry_count = 0;
    EXPECT_TEXT(ask("zadd z -1 first\r\nzremrangebyrank z 1 -1\r\nzadd z 5000 5000"),
                ":1 :6000 :1 ");
    for (; is_purging(); cuts++) {
        const uint64_t before = keydir_count(subkeys());
        fixture_power_cut(&fixture);
        fixture.disk.cold_percent = 100;
        EXPECT_TEXT(ask("zrange z 0 -1\r\nzscore z 5999\r\nzrank z 5000"),
                    "*2 $5 first $4 5000 $-1 :1 ");
        UNTIL(keydir_count(subkeys()) < before || !is_purging())
    }
    EXPECT_LT(2, cuts);
    EXPECT_EQ(keydir_count(subkeys()), 4);
    end_without_garbage();
}

TEST(packed_tombstones, jobs_keep_their_ranks_and_do_not_starve_the_purge)
{
    begin_with_numbers(6000, 16);
    drop_caches();
    fixture.config.slice_units = 64;
    EXPECT_TEXT(ask("zremrangebyrank z 1 5499"), ":5499 ");

    /* Each job begins as soon as the previous one has ended. */
    for (uint32_t round = 0; is_purging(); round++) {
        assert_true(round < 30);
        post(1, "zrangestore other z 0 -1");
        EXPECT_TEXT(ask("zrangestore other z 0 -1"), ":501 ");
        EXPECT_TEXT(answer(1), ":501 ");
        EXPECT_TEXT(ask("zcount other 5500 5999"), ":500 ");
    }
    end_without_garbage();
}

TEST(packed_tombstones, a_hot_set_is_unpacked_during_its_purge)
{
    begin_with_numbers(3000, 256);
    delay_purge(60000);
    EXPECT_TEXT(ask("zremrangebyrank z 1 2500"), ":2500 ");
    for (uint32_t round = 0; keydir_count(subkeys()) < 6003; round++) {
        assert_true(round < 2000);
        for (uint32_t i = 0; i < 10; i++) post(0, "zrange z 0 1");
        EXPECT_BEGINS(answer(0), "*2 $1 0 $4 2501 ");
    }
    settle();
    EXPECT_EQ(keydir_count(subkeys()), 1000);
    end_without_garbage();
}

TEST(packed_tombstones, a_removal_works_when_memory_and_its_reserve_are_full)
{
    begin_with_numbers(3000, 256);
    struct memory *memory = &shard()->memory;
    memory->index_size_max = memory->reserve_size = memory->watch_size = 1;
    EXPECT_BEGINS(ask("zremrangebyrank z 0 -2\r\nzadd z 1 more"), ":2999 -OOM");
    settle();
    EXPECT_EQ(keydir_count(subkeys()), 5);
    end();
}

TEST(packed_tombstones, scans_and_read_only_scripts_do_not_wait_for_the_purge)
{
    for (uint32_t entry_count = 0; entry_count <= 256; entry_count += 256) {
        begin_with_numbers(3000, entry_count);
        delay_purge(60000);
        EXPECT_TEXT(ask("zremrangebyrank z 100 -1"), ":2900 ");
        char *page = strdup(ask("zscan z 0 count 30"));
        EXPECT_TEXT(ask("eval_ro \"" SPIN "return redis.call('zcount', 'z', 50, 500)\" 0"), ":50 ");
        assert_true(is_purging());

        settle();
        EXPECT_TEXT(ask("zscan z 0 count 30"), page);
        free(page);
        end_without_garbage();
    }
}

/* ---- random commands against a model ---------------------------------------------------------- */

/* The names sort like their numbers. */
static struct {
    uint32_t scores[MEMBER_COUNT];
    uint32_t order[MEMBER_COUNT]; /* The members by rank. */
    uint32_t count;
} model;

/* Some names are long, and some are too long for a block. */
static const char *name_of(uint32_t member)
{
    static const int paddings[] = {0, 0, 0, 13, 70, 0, 250};
    static char name[TEXT_SIZE];
    (void)snprintf(name, sizeof name, "name%03u%.*u", member, paddings[member % 7], 0);
    return name;
}

static void sort_model(void)
{
    model.count = 0;
    for (uint32_t score = 0; score < SCORE_COUNT; score++) {
        for (uint32_t member = 0; member < MEMBER_COUNT; member++) {
            if (model.scores[member] == score) model.order[model.count++] = member;
        }
    }
}

/* The number of members before (@score, @member). */
static uint32_t rank_of(uint32_t score, uint32_t member)
{
    uint32_t rank = 0;
    for (uint32_t other = 0; other < MEMBER_COUNT; other++)
        rank += model.scores[other] < score || (model.scores[other] == score && other < member);
    return rank;
}

static void add_member(uint32_t member, uint32_t score)
{
    EXPECT_EQ(integer_of(ask("zadd z %u %s", score, name_of(member))),
              model.scores[member] == ABSENT);
    model.scores[member] = score;
}

static void expect_removal(const char *reply, uint32_t first, uint32_t end)
{
    EXPECT_EQ(integer_of(reply), end - first);
    for (uint32_t rank = first; rank < end; rank++) model.scores[model.order[rank]] = ABSENT;
}

static void expect_members(const char *reply, uint32_t first, uint32_t end, bool is_reverse)
{
    for (uint32_t i = first; i < end; i++) {
        const char *name = name_of(model.order[is_reverse ? model.count - 1 - i : i]);
        reply = strstr(reply, "name");
        assert_non_null(reply);
        assert_memory_equal(reply, name, strlen(name));
        reply += strlen(name);
    }
    assert_null(strstr(reply, "name"));
}

static void expect_scan(uint32_t page_count)
{
    bool is_seen[MEMBER_COUNT] = {0};
    uint32_t seen_count = 0;
    uint64_t cursor = 0;
    do {
        const uint32_t before = seen_count;
        const char *reply = ask("zscan z %" PRIu64 " count %u", cursor, page_count);
        EXPECT_BEGINS(reply, "*2 $");
        cursor = strtoull(strchr(reply + 4, ' '), NULL, 10);
        for (const char *at = strstr(reply, "name"); at != NULL; at = strstr(at + 1, "name")) {
            const char digits[] = {at[4], at[5], at[6], 0};
            const uint64_t member = strtoull(digits, NULL, 10);
            EXPECT_EQ(strtoull(strchr(strchr(at, '$'), ' '), NULL, 10), model.scores[member]);
            assert_false(is_seen[member]);
            is_seen[member] = true;
            seen_count++;
        }
        if (cursor != 0) EXPECT_EQ(seen_count - before, page_count);
    } while (cursor != 0);
    EXPECT_EQ(seen_count, model.count);
}

static void expect_member(uint32_t member)
{
    const uint32_t score = model.scores[member];
    const char *reply = ask("zrank z %s", name_of(member));
    if (score == ABSENT) {
        EXPECT_TEXT(reply, "$-1 ");
        EXPECT_TEXT(ask("zscore z %s", name_of(member)), "$-1 ");
    } else {
        EXPECT_EQ(integer_of(reply), rank_of(score, member));
    }
}

static void change_randomly(struct prng *prng, uint32_t first, uint32_t end)
{
    const uint32_t member = (uint32_t)prng_below(prng, MEMBER_COUNT);
    const uint32_t score = (uint32_t)prng_below(prng, SCORE_COUNT);
    const uint64_t kind = model.count < 150 ? 0 : prng_below(prng, 6);
    if (kind < 2) {
        /* Half of them return to their place under a tombstone. */
        for (uint32_t i = 0; i < 12; i++) {
            const uint32_t other = (member + 23 * i) % MEMBER_COUNT;
            add_member(other, i % 2 == 0 ? other % SCORE_COUNT : score);
        }
    } else if (kind == 2) {
        expect_removal(ask("zremrangebyrank z %u %u", first, end - 1), first, end);
    } else if (kind == 3) {
        expect_removal(ask("zremrangebyscore z %u (%u", score, score + 3), rank_of(score, 0),
                       rank_of(score + 3, 0));
    } else if (kind == 4) {
        EXPECT_EQ(integer_of(ask("zrem z %s", name_of(member))), model.scores[member] != ABSENT);
        model.scores[member] = ABSENT;
    } else {
        expect_members(ask("zpopmax z 2"), 0, 2, true);
        expect_removal(":2", model.count - 2, model.count);
    }
    sort_model();
}

static void read_randomly(struct prng *prng, uint32_t first, uint32_t end)
{
    const uint32_t score = (uint32_t)prng_below(prng, SCORE_COUNT);
    const uint64_t kind = prng_below(prng, 8);
    if (kind == 0) expect_members(ask("zrange z %u %u", first, end - 1), first, end, false);
    if (kind == 1) expect_members(ask("zrevrange z %u -1", first), first, model.count, true);
    if (kind == 2) expect_members(ask("kv.get z"), 0, model.count, false);
    if (kind == 3) expect_scan(end - first + 20);
    if (kind == 4) EXPECT_EQ(integer_of(ask("zcount z -inf (%u", score)), rank_of(score, 0));
    if (kind == 5) {
        EXPECT_TEXT(ask("copy z other replace"), ":1 ");
        expect_members(ask("zrange other 0 -1"), 0, model.count, false);
        EXPECT_TEXT(ask("del other"), ":1 ");
    }
    for (uint32_t i = 0; i < 3; i++) expect_member((uint32_t)prng_below(prng, MEMBER_COUNT));
}

static void run_random(uint64_t seed, uint32_t entry_count)
{
    struct prng prng = {seed};
    uint32_t purging_count = 0;
    begin();
    fixture.config.range_tombstone_count = 2;
    if (seed % 2 == 1) fixture.config.index_name_size = 1000;
    if (seed % 4 >= 2) fixture.config.slice_units = 40;
    if (seed % 4 == 2) fixture.config.snapshot_size_max = 0;
    for (uint32_t member = 0; member < MEMBER_COUNT; member++) model.scores[member] = ABSENT;
    for (uint32_t member = 0; member < MEMBER_COUNT; member++)
        add_member(member, member % SCORE_COUNT);
    sort_model();

    for (uint32_t step = 0; step < STEPS; step++) {
        if (step % 100 == 0) pack(entry_count);
        if (step % 70 == 35) drop_caches();
        if (step % 5 == 0) delay_purge(prng_below(&prng, 400));
        if (step % 7 == 0) fixture.disk.stalled_until = fixture.now_ms + 15;

        const uint32_t first = (uint32_t)prng_below(&prng, model.count - 40);
        const uint32_t end = first + 1 + (uint32_t)prng_below(&prng, 40);
        purging_count += is_purging();
        (step % 2 == 0 ? change_randomly : read_randomly)(&prng, first, end);
    }
    EXPECT_LT(STEPS / 10, purging_count);
    end_without_garbage();
}

TEST(packed_tombstones, random_commands_match_a_model)
{
    static const uint32_t entry_counts[] = {3, 256, 16, 2, 64, 0, 0};
    for (uint64_t seed = 0; seed < sizeof entry_counts / sizeof entry_counts[0]; seed++)
        run_random(seed, entry_counts[seed]);
}

/* The digests by which kvctl import verifies a copy: what counts as a difference, and what does not. */
#include "client/kvctl/copy/ctl_import_digest.h"

#include "tests/test.h"

#define HORIZON_MS 5000u

static const struct ctl_digest absent = {.horizon_ms = HORIZON_MS};

/* Each letter of @names is an element. */
static struct ctl_digest digest_of(enum key_type type, const char *names, uint64_t expiry_ms)
{
    struct ctl_digest digest = {.horizon_ms = HORIZON_MS, .expiry_ms = expiry_ms};
    for (uint64_t i = 0; names[i] != 0; i++) {
        ctl_digest_add(&digest, type, &(struct element){.name = slice_of(names + i, 1)},
                       type == KEY_LIST ? i : 0);
    }
    return digest;
}

static struct ctl_digest with_field(struct ctl_digest digest, uint64_t expiry_ms)
{
    ctl_digest_add(&digest, KEY_HASH,
                   &(struct element){.name = slice_text("f"), .expiry_ms = expiry_ms}, 0);
    return digest;
}

static enum ctl_match match(struct ctl_digest source, struct ctl_digest copy)
{
    return ctl_digest_compare(&source, &copy, 10);
}

TEST(ctl_digest, type_matters_and_order_only_in_a_list)
{
    EXPECT_EQ(match(digest_of(KEY_SET, "ab", 0), digest_of(KEY_SET, "ba", 0)), CTL_MATCH_EQUAL);
    EXPECT_EQ(match(digest_of(KEY_LIST, "ab", 0), digest_of(KEY_LIST, "ba", 0)),
              CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(digest_of(KEY_SET, "ab", 0), digest_of(KEY_ZSET, "ab", 0)),
              CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(absent, digest_of(KEY_SET, "a", 0)), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(absent, absent), CTL_MATCH_EQUAL);
}

TEST(ctl_digest, expiries_are_equal_within_the_tolerance)
{
    const struct ctl_digest source = digest_of(KEY_SET, "a", HORIZON_MS);
    EXPECT_EQ(match(source, digest_of(KEY_SET, "a", HORIZON_MS + 10)), CTL_MATCH_EQUAL);
    EXPECT_EQ(match(source, digest_of(KEY_SET, "a", HORIZON_MS + 11)), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(digest_of(KEY_SET, "a", 1), digest_of(KEY_SET, "a", 0)), CTL_MATCH_DIFFERENT);
}

TEST(ctl_digest, only_what_expires_before_the_horizon_may_be_missing)
{
    const struct ctl_digest hash = digest_of(KEY_HASH, "a", 0);
    EXPECT_EQ(match(digest_of(KEY_SET, "a", HORIZON_MS), absent), CTL_MATCH_EXPIRING);
    EXPECT_EQ(match(digest_of(KEY_SET, "a", HORIZON_MS + 1), absent), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(with_field(hash, HORIZON_MS), hash), CTL_MATCH_EXPIRING);
    EXPECT_EQ(match(with_field(hash, HORIZON_MS + 1), hash), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(absent, with_field(absent, HORIZON_MS)), CTL_MATCH_EXPIRING);
}

/* The consumers "a" and "b", of which @owner has a pending entry. */
static struct ctl_digest stream_of(char owner, uint64_t read_count, int64_t time_ms)
{
    struct ctl_digest digest = absent;
    ctl_digest_add_item(&digest,
                        &(struct rdb_stream_item){.kind = RDB_STREAM_GROUP, .count = read_count});
    for (const char *name = "ab"; *name != 0; name++) {
        const struct rdb_stream_item consumer = {
            .kind = RDB_STREAM_CONSUMER, .bytes = slice_of(name, 1), .time_ms = time_ms};
        const struct rdb_stream_item pending = {
            .kind = RDB_STREAM_PENDING, .id = {1, 0}, .time_ms = time_ms};
        ctl_digest_add_item(&digest, &consumer);
        if (*name == owner) ctl_digest_add_item(&digest, &pending);
    }
    return digest;
}

TEST(ctl_digest, a_stream_is_compared_without_its_times_and_an_old_one_without_counters)
{
    struct ctl_digest source = stream_of('a', 1, 1);
    EXPECT_EQ(match(source, stream_of('a', 1, 2)), CTL_MATCH_EQUAL);
    EXPECT_EQ(match(source, stream_of('b', 1, 1)), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(source, stream_of('a', 2, 1)), CTL_MATCH_DIFFERENT);
    source.lacks_counters = true;
    EXPECT_EQ(match(source, stream_of('a', 2, 1)), CTL_MATCH_EQUAL);
}

/* A string of @size bytes with "x" at its start and at @offset, which is read in pages of @page_size. */
static struct ctl_digest string_of(uint64_t size, uint64_t offset, uint64_t page_size)
{
    static const struct ctl_cost_model model = {.value_size_max = MIB};
    struct ctl_digest digest = {.horizon_ms = HORIZON_MS, .model = &model};
    uint8_t bytes[4 * KIB] = {'x'};
    bytes[offset] = 'x';
    for (struct rdb_extent rest = {0}, extent; rest.offset < sizeof bytes;) {
        rest.bytes = slice_of(bytes + rest.offset, page_size);
        while (rdb_sparse_split(&rest, &extent)) ctl_digest_add_extent(&digest, extent);
    }
    ctl_digest_end_string(&digest, size);
    return digest;
}

TEST(ctl_digest, the_holes_of_a_string_matter_but_cost_nothing)
{
    const struct ctl_digest source = string_of(300 * MIB, KIB, KIB);
    EXPECT_EQ(match(source, string_of(300 * MIB, KIB, 4 * KIB)), CTL_MATCH_EQUAL);
    EXPECT_EQ(match(source, string_of(300 * MIB, 2 * KIB, KIB)), CTL_MATCH_DIFFERENT);
    EXPECT_EQ(match(source, string_of(300 * MIB + 1, KIB, KIB)), CTL_MATCH_DIFFERENT);
    assert_true(ctl_digest_cost(&source, 1).size < 100);
}

static uint64_t memory_of(enum key_type type, uint32_t count, struct element element,
                          uint64_t block_entry_count)
{
    const struct ctl_cost_model model = {.name_size = 128, .block_entry_count = block_entry_count};
    struct ctl_digest digest = {.model = &model};
    for (uint32_t i = 0; i < count; i++) ctl_digest_add(&digest, type, &element, 0);
    return ctl_digest_cost(&digest, 1).memory;
}

static bool is_packed(enum key_type type, uint32_t count, struct element element)
{
    const uint64_t loose = memory_of(type, count, element, 0);
    const uint64_t packed = memory_of(type, count, element, 256);
    assert_true(packed == loose || packed < loose / 8);
    return packed < loose;
}

TEST(ctl_digest, only_what_a_block_can_hold_costs_less_memory)
{
    static const uint8_t large[3000];
    const struct slice name = slice_text("a name");
    EXPECT_TRUE(is_packed(KEY_SET, 1000, (struct element){.name = name}));
    EXPECT_TRUE(is_packed(KEY_ZSET, 1000, (struct element){.name = name}));
    EXPECT_TRUE(is_packed(KEY_LIST, 200, (struct element){.value = name}));
    EXPECT_FALSE(is_packed(KEY_SET, 70000, (struct element){.name = name}));
    EXPECT_FALSE(is_packed(KEY_HASH, 1000, (struct element){.name = name, .expiry_ms = 1}));
    EXPECT_FALSE(is_packed(KEY_HASH, 1000,
                           (struct element){.name = name, .value = slice_of(large, sizeof large)}));
}

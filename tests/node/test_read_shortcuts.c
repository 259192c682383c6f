/* Reads that skip most of the work, compared with the plain way of doing them. */
#include <math.h>

#include "node/types/geo.h"
#include "tests/node/turn_fixture.h"

#define LIST_COUNT_MAX 4000u
#define KIND_COUNT 8u
#define TEXT_SIZE_MAX 200u

static struct prng prng;

static uint32_t below(uint32_t end)
{
    return (uint32_t)prng_below(&prng, end);
}

static void drop_caches(void)
{
    fixture_restart(&fixture);
    fixture.disk.cold_percent = 100;
}

/* ---- list searches --------------------------------------------------------------------------- */

/* A model of the list l, with pipelined requests and their expected replies. */
static struct {
    uint8_t kinds[LIST_COUNT_MAX];
    uint32_t count;
    struct buf requests, replies;
} model;

/* Pairs of values differ only in the last byte. They are inline, in the log, or compressed. */
static const char *value_of(uint32_t kind)
{
    static const int sizes[KIND_COUNT / 2] = {1, 20, 100, 1500};
    static char texts[KIND_COUNT][1501];
    (void)snprintf(texts[kind], sizeof texts[kind], "%0*u", sizes[kind / 2], kind);
    return texts[kind];
}

static void insert(uint32_t rank, uint32_t kind)
{
    assert_true(model.count < LIST_COUNT_MAX);
    memmove(model.kinds + rank + 1, model.kinds + rank, model.count++ - rank);
    model.kinds[rank] = (uint8_t)kind;
    buf_printf(&model.replies, ":%u ", model.count);
}

static void push(uint32_t kind, bool is_front)
{
    buf_printf(&model.requests, "%cpush l %s\r\n", is_front ? 'l' : 'r', value_of(kind));
    insert(is_front ? 0 : model.count, kind);
}

static void change_list(void)
{
    const uint32_t kind = below(KIND_COUNT);
    uint32_t rank = below(model.count);
    push(kind, below(2) == 0);
    buf_printf(&model.requests, "lset l %u pivot\r\n", rank);
    buf_text(&model.replies, "+OK ");
    for (uint32_t left = below(3); left > 0; left--) {
        buf_printf(&model.requests, "linsert l before pivot %s\r\n", value_of(kind));
        insert(rank++, kind);
    }
    buf_printf(&model.requests, "lrem l %d pivot\r\n", (int)below(3) - 1);
    buf_text(&model.replies, ":1 ");
    memmove(model.kinds + rank, model.kinds + rank + 1, --model.count - rank);
}

static void search_list(void)
{
    const uint32_t kind = below(KIND_COUNT);
    const bool is_reverse = below(2) == 0;
    const uint32_t skipped = below(3);
    const uint32_t wanted = below(2) * below(50);
    const uint32_t compared = below(2) * below(model.count + 5);
    buf_printf(&model.requests, "lpos l %s rank %s%u count %u maxlen %u\r\n", value_of(kind),
               is_reverse ? "-" : "", skipped + 1, wanted, compared);

    struct buf ranks = {0};
    uint32_t count = 0;
    for (uint32_t at = 0, found = 0; at < model.count && (compared == 0 || at < compared); at++) {
        const uint32_t rank = is_reverse ? model.count - 1 - at : at;
        if (model.kinds[rank] != kind || ++found <= skipped) continue;
        buf_printf(&ranks, ":%u ", rank);
        if (++count == wanted) break;
    }
    buf_printf(&model.replies, "*%u ", count);
    buf_append(&model.replies, ranks.data, ranks.size);
    buf_close(&ranks);
}

static void read_range(void)
{
    const uint32_t first = below(model.count);
    const uint32_t count = 1 + below(model.count - first) % 40;
    buf_printf(&model.requests, "lrange l %u %u\r\n", first, first + count - 1);
    buf_printf(&model.replies, "*%u ", count);
    for (uint32_t rank = first; rank < first + count; rank++) {
        const char *value = value_of(model.kinds[rank]);
        buf_printf(&model.replies, "$%zu %s ", strlen(value), value);
    }
}

static void check_replies(void)
{
    buf_u8(&model.requests, 0);
    buf_u8(&model.replies, 0);
    fixture_put(&fixture, 0, (const char *)model.requests.data);
    EXPECT_TEXT(answer(0), (const char *)model.replies.data);
    buf_close(&model.requests);
    buf_close(&model.replies);
}

static void check_list(uint32_t count, uint32_t block_entry_count)
{
    prng = prng_seed(count);
    begin();
    fixture.config.block_entry_count = block_entry_count;
    fixture.config.block_after_ms = 0;
    for (model.count = 0; model.count < count;) push(below(count < 10 ? 2 : KIND_COUNT), false);
    check_replies();
    pass(500);
    EXPECT_EQ(fixture.core->stats.blocks_written > 0, block_entry_count > 0);

    for (uint32_t round = 0; round < 200; round++) {
        if (round == 100) drop_caches();
        if (round == 150) fixture.config.slice_units = 40;
        /* The reads follow a change that is still in flight. */
        if (round > 20 && round % 2 == 0) change_list();
        search_list();
        read_range();
        check_replies();
    }
    end();
}

TEST(read_shortcuts, searches_of_a_short_list_match_a_model)
{
    check_list(5, 0);
}

TEST(read_shortcuts, searches_of_loose_entries_match_a_model)
{
    check_list(900, 0);
}

TEST(read_shortcuts, searches_and_ranks_among_blocks_match_a_model)
{
    check_list(300, 3);
    check_list(2000, 64);
}

TEST(read_shortcuts, a_value_is_not_read_if_its_size_decides)
{
    begin();
    EXPECT_TEXT(run("for i = 100, 399 do redis.call('rpush', 'l', string.rep(i, 30)) "
                    "redis.call('hset', 'h', i, string.rep(i, 30)) end "
                    "redis.call('hset', 'h', 'compressed', string.rep('a', 5000)) "
                    "return redis.call('hstrlen', 'h', 100)"),
                ":90 ");
    drop_caches();
    EXPECT_TEXT(ask("lrem l 0 none\r\nhstrlen h 100\r\nhstrlen h none"), ":0 :90 :0 ");
    EXPECT_EQ(shard()->fetches.count, 0);
    EXPECT_TEXT(ask("lrem l 0 %090d\r\nhstrlen h compressed", 0), ":0 :5000 ");
    EXPECT_TRUE(shard()->fetches.count > 300);
    end();
}

/* ---- LCS ------------------------------------------------------------------------------------- */

static uint32_t random_text(char *text, uint32_t letter_count)
{
    const uint32_t size = below(2) == 0 ? 1 + below(TEXT_SIZE_MAX) : 63 + 64 * below(3) + below(3);
    for (uint32_t at = 0; at < size; at++) text[at] = (char)('a' + below(letter_count));
    text[size] = 0;
    return size;
}

TEST(read_shortcuts, lcs_is_that_of_the_textbook_algorithm)
{
    static uint32_t lengths[TEXT_SIZE_MAX + 1][TEXT_SIZE_MAX + 1];
    prng = prng_seed(1);
    begin();
    for (uint32_t round = 0; round < 300; round++) {
        char a[TEXT_SIZE_MAX + 1];
        char b[TEXT_SIZE_MAX + 1];
        const uint32_t a_size = random_text(a, 1 + below(26));
        const uint32_t b_size = random_text(b, 1 + below(26));
        for (uint32_t i = 0; i < a_size; i++) {
            for (uint32_t j = 0; j < b_size; j++) {
                const uint32_t above = lengths[i][j + 1];
                const uint32_t longer = above > lengths[i + 1][j] ? above : lengths[i + 1][j];
                lengths[i + 1][j + 1] = a[i] == b[j] ? lengths[i][j] + 1 : longer;
            }
        }

        char common[TEXT_SIZE_MAX + 1] = "";
        for (uint32_t i = a_size, j = b_size; i > 0 && j > 0;) {
            const bool is_match = a[i - 1] == b[j - 1];
            const bool drops_a = lengths[i - 1][j] > lengths[i][j - 1];
            if (is_match) common[lengths[i][j] - 1] = a[i - 1];
            i -= is_match || drops_a;
            j -= is_match || !drops_a;
        }
        char reply[TEXT_SIZE_MAX + 32];
        (void)snprintf(reply, sizeof reply, "+OK $%u %s ", lengths[a_size][b_size], common);
        EXPECT_TEXT(ask("mset a %s b %s\r\nlcs a b", a, b), reply);
    }
    end();
}

/* ---- geospatial searches --------------------------------------------------------------------- */

/* Within @degrees of @point. Many results are on the edge of the map. */
static struct geo_point random_point(struct geo_point point, double degrees)
{
    double longitude = point.longitude + degrees * (below(2000001) / 1e6 - 1) * (below(8) > 0);
    const double latitude = point.latitude + degrees * (below(2000001) / 1e6 - 1) * (below(8) > 0);
    if (below(2) == 0) longitude = remainder(longitude, 360);
    return (struct geo_point){fmax(-180, fmin(longitude, 180)),
                              fmax(-85.05112878, fmin(latitude, 85.05112878))};
}

TEST(read_shortcuts, the_bounds_of_a_shape_keep_the_points_on_its_border)
{
    uint32_t covered_count = 0;
    prng = prng_seed(1);
    for (uint32_t round = 0; round < 100000; round++) {
        struct geo_shape shape = {.centre = random_point((struct geo_point){0}, 50 << below(3)),
                                  .is_box = below(2) == 0};
        const double score = geo_score(random_point(shape.centre, ldexp(360, -(int)below(28))));
        const struct geo_point point = geo_point_of(score);
        const struct geo_point corner = {shape.centre.longitude, point.latitude};
        shape.half_width = geo_distance(shape.is_box ? corner : shape.centre, point);
        shape.half_height = geo_distance(shape.centre, shape.is_box ? corner : point);
        double distance = 0;
        EXPECT_TRUE(geo_contains(&shape, point, &distance));

        const struct geo_bounds bounds = geo_bounds_of(&shape);
        struct geo_range ranges[GEO_RANGES_MAX];
        EXPECT_TRUE(geo_bounds_contain(bounds, score));
        for (uint32_t at = geo_cover(&shape, ranges); at-- > 0;) {
            const bool is_covered = ranges[at].first <= score && score < ranges[at].end;
            const bool is_left = geo_bounds_clip(bounds, &ranges[at]);
            EXPECT_EQ(is_left && ranges[at].first <= score && score < ranges[at].end, is_covered);
            covered_count += is_covered;
        }
    }
    EXPECT_TRUE(covered_count > 50000);
}

TEST(read_shortcuts, the_bounds_of_a_shape_exclude_points_just_outside)
{
    const struct geo_bounds bounds = geo_bounds_of(
        &(struct geo_shape){.centre = {10, 60}, .half_width = 1100, .half_height = 1100});
    const struct geo_point points[] = {{10, 60.01}, {10, 59.99}, {10.02, 60}, {9.98, 60}};
    for (uint32_t at = 0; at < 4; at++)
        EXPECT_TRUE(!geo_bounds_contain(bounds, geo_score(points[at])));
}

/* Tests of the overview's flushes and search indexes, which merge the reports of several shards. */
#include "node/metadata/map/shard_map.h"
#include "node/monitoring/flush_list.h"
#include "node/monitoring/search_view.h"
#include "node/runtime/sharding.h"
#include "storage/base/json.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

static struct flush_report report(uint64_t time_ms, uint16_t databases, int64_t shard,
                                  uint64_t revision)
{
    return (struct flush_report){.time_ms = time_ms + 1,
                                 .before_time_ms = time_ms,
                                 .databases = databases,
                                 .shard = shard,
                                 .revision_before = revision,
                                 .undo.state = UNDO_FLUSH_PROTECTED};
}

static void expect_flush(struct flush_list *list, const char *before, const char *undo)
{
    struct flush_list_item item;
    EXPECT_TRUE(flush_list_next(list, &item));
    EXPECT_TEXT(item.before, before);
    EXPECT_TEXT(item.undo, undo);
}

TEST(overview_views, each_flush_is_listed_once_with_the_command_that_reaches_it)
{
    struct flush_report reports[] = {report(50, 1u << 2, 3, 900),   report(40, 1u << 5, 1, 800),
                                     report(50, 1u << 2, 1, 700),   report(30, UINT16_MAX, 2, 60),
                                     report(30, UINT16_MAX, 1, 50), report(20, 1u << 7, 1, 40)};
    struct flush_list list = {.reports = reports, .count = sizeof reports / sizeof reports[0]};
    struct flush_list_item item;
    reports[5].undo.state = UNDO_FLUSH_GONE;
    flush_list_sort(reports, list.count);
    expect_flush(&list, "1:700,3:900", "kvctl undo flush --db 2");
    expect_flush(&list, "1:800", "kvctl undo flush --db 5");
    expect_flush(&list, "1:50,2:60", "kvctl undo commit 1:51");
    expect_flush(&list, "1:40", "");
    EXPECT_FALSE(flush_list_next(&list, &item));
}

#define SORTED(reports) sorted(reports, sizeof(reports) / sizeof(reports)[0])

static struct flush_list sorted(struct flush_report *reports, size_t count)
{
    flush_list_sort(reports, count);
    return (struct flush_list){.reports = reports, .count = count};
}

TEST(overview_views, flushes_are_ordered_by_commit_time_and_not_by_arrival)
{
    struct flush_report reports[] = {report(30, UINT16_MAX, 2, 60), report(31, 1u << 2, 1, 70),
                                     report(30, UINT16_MAX, 1, 50)};
    struct flush_list list = SORTED(reports);
    expect_flush(&list, "1:70", "kvctl undo flush --db 2");
    expect_flush(&list, "1:50,2:60", "kvctl undo commit 1:51");
}

TEST(overview_views, flushes_in_an_uncertain_order_are_undone_by_position)
{
    struct flush_report tied[] = {report(30, UINT16_MAX, 0, 90), report(30, 1u << 2, 1, 70),
                                  report(30, UINT16_MAX, 1, 50)};
    struct flush_list list = SORTED(tied);
    expect_flush(&list, "1:70", "kvctl undo commit 1:71");
    expect_flush(&list, "0:90,1:50", "kvctl undo commit 0:91");

    struct flush_report untimed[] = {report(30, 1u << 2, 1, 70), report(0, 0, -1, 30)};
    (void)snprintf(untimed[1].text, sizeof untimed[1].text,
                   "(shard 4) executed FLUSHDB"); /* release 0.3 */
    list = SORTED(untimed);
    expect_flush(&list, "1:70", "kvctl undo commit 1:71");
    expect_flush(&list, "4:30", "kvctl undo commit 4:31");

    /* The second leader's clock is behind. */
    struct flush_report skewed[] = {report(30, 1, -1, 70), report(20, 1, -1, 80)};
    list = SORTED(skewed);
    expect_flush(&list, "70", "kvctl undo commit 71");
}

static void expect_indexes(const struct core *core, const char *part)
{
    struct buf out = {0};
    struct json json = {.out = &out};
    json_map(&json, NULL);
    search_view_json(core, 0, &json);
    json_end(&json);
    buf_u8(&out, 0);
    if (strstr((const char *)out.data, part) == NULL) EXPECT_TEXT((const char *)out.data, part);
    buf_close(&out);
}

TEST(overview_views, search_totals_say_when_they_lack_a_shard)
{
    static struct shard_map map = {.shards[1].state = SHARD_ACTIVE};
    struct fixture fixture;
    struct buf older = {0};
    struct buf current = {0};
    fixture_open(&fixture);
    struct core *core = fixture.core;
    (void)fixture_say(&fixture, "HSET doc n 1");
    EXPECT_TEXT(fixture_say(&fixture, "FT.CREATE index SCHEMA n NUMERIC"), "+OK\r\n");
    EXPECT_TRUE(search_view_encode(core, &older));
    EXPECT_TEXT(fixture_say(&fixture, "FT.DROPINDEX index"), "+OK\r\n");
    EXPECT_TEXT(fixture_say(&fixture, "FT.CREATE index SCHEMA n NUMERIC"), "+OK\r\n");
    fixture_run(&fixture, 10);
    EXPECT_TRUE(search_view_encode(core, &current));

    core->sharding->map = &map;
    search_view_receive(core, 1, buf_slice(&older));
    search_view_receive(core, 1, slice_of(current.data, current.size - 1));
    expect_indexes(core, "\"missing_shards\":1");
    search_view_receive(core, 1, buf_slice(&current));
    expect_indexes(
        core,
        "\"name\":null,\"db\":0,\"state\":\"ready\",\"indexed_percent\":100,\"documents\":2,");
    expect_indexes(core, "\"missing_shards\":0");
    core->now_ms += 10000;
    expect_indexes(core, "\"missing_shards\":1");

    core->sharding->map = NULL;
    buf_close(&older);
    buf_close(&current);
    fixture_close(&fixture);
}

/* Cursors without GROUPBY on one node. tests/cluster/test_search_exports.py has several nodes and shards. */
#include "node/engine/shard.h"
#include "node/search/search_batch.h"
#include "storage/base/hash.h"
#include "tests/node/search_fixture.h"

static char id[24];

/* Sets `id` from the end of the last reply, and returns @reply without it. */
static const char *without_id(const char *reply)
{
    static char text[4096];
    const struct buf *out = &node.clients[0].out;
    if (out->data[0] == '-') return reply;
    const uint8_t *colon = memrchr(out->data, ':', out->size);
    (void)snprintf(id, sizeof id, "%.*s", (int)(out->data + out->size - colon - 3), colon + 1);
    (void)snprintf(text, sizeof text, "%s", reply);
    *strrchr(text, ' ') = 0;
    return text;
}

static void expect_as_without_cursor(const char *command)
{
    char expected[4096];
    char actual[4096];
    (void)snprintf(expected, sizeof expected, "%s: %s", command, ask("%s", command));
    (void)snprintf(actual, sizeof actual, "%s: %s", command,
                   without_id(ask("%s WITHCURSOR", command)));
    EXPECT_TEXT(actual, expected);
}

TEST(search_export, any_pipeline_has_the_rows_and_total_that_it_has_without_a_cursor)
{
    static const char *const queries[] = {"*", "fox ADDSCORES", "'*=>[KNN 9 @v $q]'",
                                          "'@v:[VECTOR_RANGE 30000 $q]=>{$yield_distance_as:d}'"};
    static const char *const steps[] = {"SORTBY 1 @n",
                                        "SORTBY 2 @g DESC",
                                        "SORTBY 2 @x @n MAX 11",
                                        "SORTBY 2 @t DESC MAX 14",
                                        "LIMIT 2 12",
                                        "LIMIT 0 0",
                                        "LIMIT 1 99",
                                        "FILTER @n>1",
                                        "FILTER exists(@x)",
                                        "APPLY 5-@n AS n",
                                        "APPLY upper(@g) AS y",
                                        "APPLY @n*2 AS x"};
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC g TAG SORTABLE t TEXT v VECTOR FLAT 6 TYPE UINT8 DIM 2 "
        "DISTANCE_METRIC L2");
    for (int i = 0; i < 40; i++) {
        ask("HSET k%d %s %d g %c t '%s' v %c%c %s %d", i, i % 9 ? "n" : "m", i % 5, "aBc"[i % 3],
            i % 4 ? "red fox" : "fox", 'a' + i % 7, 'a' + i % 2, i % 6 ? "x" : "z", i % 4);
    }
    for (uint64_t seed = 0; seed < 1500; seed++) {
        struct buf line = {0};
        uint64_t bits = hash64(&seed, sizeof seed);
        buf_printf(&line, "FT.AGGREGATE i %s LOAD 2 @__key @x " ORIGIN, queries[seed % 4]);
        for (uint64_t left = seed / 4 % 7; left > 0; left--, bits >>= 8)
            buf_printf(&line, " %s", steps[bits % (sizeof steps / sizeof steps[0])]);
        buf_u8(&line, 0);
        expect_as_without_cursor((const char *)line.data);
        buf_close(&line);
    }
    fixture_close(&node);
}

TEST(search_export, an_error_counts_only_for_a_row_that_reaches_its_step)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC");
    ask("HSET a n 1 f %%s");
    ask("HSET b n 2 f %%d");
    const char *command =
        "FT.AGGREGATE i * LOAD 1 @f SORTBY 1 @n MAX %d FILTER \"format(@f,'x')=='x'\" WITHCURSOR";
    char line[256];
    (void)snprintf(line, sizeof line, command, 1);
    EXPECT_TEXT(ask("%s", line), "1 f %s n 1 0");
    (void)snprintf(line, sizeof line, command, 2);
    EXPECT_HAS(ask("%s", line), "ERR");
    fixture_close(&node);
}

/* The sorter has many runs, and merges them early if there is a limit. */
TEST(search_export, long_sort_values_are_merged_in_order)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC");
    for (int i = 0; i < 300; i++)
        ask("EVAL \"redis.call('HSET', KEYS[1], 'n', %d, 't', ('%03d'):rep(3000))\" 1 k%d", i,
            i * 77 % 300, i);
    expect_as_without_cursor("FT.AGGREGATE i * LOAD 1 @t SORTBY 1 @t APPLY @n AS t");
    expect_as_without_cursor("FT.AGGREGATE i * LOAD 1 @t SORTBY 1 @t LIMIT 20 5 APPLY @n AS t");
    fixture_close(&node);
}

/* Each row has 400 KB, and the cursors of a user may keep 3 MiB. */
static void open_large(int count, const char *steps)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCHEMA n NUMERIC");
    for (int i = 0; i < count; i++)
        ask("EVAL \"redis.call('HSET', KEYS[1], 'n', %d, 't', ('x'):rep(400000))\" 1 k%d", i, i);
    node.config.memory_size = 64 * MIB;
    send_as(0, steps);
    EXPECT_HAS(reply_of(0), " n 0 t xxx");
    const struct buf *out = &node.clients[0].out;
    const uint8_t *colon = memrchr(out->data, ':', out->size);
    (void)snprintf(id, sizeof id, "%.*s", (int)(out->data + out->size - colon - 3), colon + 1);
}

#define LARGE "FT.AGGREGATE i * LOAD 2 @n @t SORTBY 1 @n WITHCURSOR COUNT 1"

TEST(search_export, rows_are_fixed_exactly_as_long_as_they_fit)
{
    for (int count = 8; count <= 9; count++) {
        open_large(count, LARGE);
        ask("HSET k1 t new");
        EXPECT_HAS(ask("FT.CURSOR READ i %s", id), count == 8 ? "8 n 1 t xxx" : "9 n 1 t new");
        fixture_close(&node);
    }
}

TEST(search_export, a_batch_of_deleted_keys_is_empty_and_the_cursor_goes_on)
{
    open_large(9, LARGE);
    ask("DEL k1 k2 k3 k4 k5 k6 k7");
    EXPECT_TEXT(without_id(ask("FT.CURSOR READ i %s COUNT 7", id)), "9");
    EXPECT_TRUE(slice_has_prefix(buf_slice(&node.clients[0].out), slice_text("*2\r\n*1\r\n")));
    ask("HSET k8 t last");
    EXPECT_TEXT(ask("FT.CURSOR READ i %s", id), "9 n 8 t last 0");
    fixture_close(&node);
}

TEST(search_export, a_failed_batch_takes_no_rows)
{
    open_large(9, LARGE " LOAD 1 @f APPLY format(@f,1) AS g");
    ask("HSET k1 t new f %%d");
    EXPECT_HAS(ask("FT.CURSOR READ i %s", id), "ERR");
    ask("HSET k1 f %%s");
    EXPECT_HAS(ask("FT.CURSOR READ i %s", id), "9 n 1 t new f %s g 1 ");
    fixture_close(&node);
}

TEST(search_export, an_idle_one_expires)
{
    open_large(9, LARGE " MAXIDLE 500");
    EXPECT_HAS(ask("FT.CURSOR READ i %s", id), "9 n 1 ");
    fixture_run(&node, 700);
    EXPECT_TEXT(ask("FT.CURSOR READ i %s", id), "Cursor not found");
    fixture_close(&node);
}

static void put_row(uint64_t number, const char *row, struct buf *out)
{
    const uint64_t begin = search_batch_begin_row(number, out);
    buf_text(out, row);
    search_batch_end_row(begin, out);
}

TEST(search_export, a_batch_ends_before_a_key_for_which_no_shard_has_a_valid_row)
{
    struct buf bufs[5] = {0};
    struct pair_writer writer = {.out = &bufs[2], .name = &bufs[3]};
    fixture_open_sized(&node, MIB);
    for (int i = 0; i < 6; i++) pair_list_put(&writer, (struct pair){.name = slice_text("k")});
    put_row(0, ":0\r\n", &bufs[0]);
    put_row(1, "", &bufs[1]);
    put_row(2, ":2\r\n", &bufs[0]); /* Both shards have owned this key. */
    put_row(2, ":2\r\n", &bufs[1]);
    put_row(4, ":4\r\n", &bufs[1]);
    put_row(5, "*1\r\n", &bufs[1]);

    struct search_batch_keys keys = {.list = buf_slice(&bufs[2]), .count = 6};
    const struct slice replies[] = {buf_slice(&bufs[0]), buf_slice(&bufs[1])};
    EXPECT_EQ(search_batch_take(node.core->shard, &keys, 9, replies, 2, &bufs[4]), 2);
    EXPECT_EQ(keys.next.number, 3);
    keys.next.number = 4;
    EXPECT_EQ(search_batch_take(node.core->shard, &keys, 9, replies, 2, &bufs[4]), 1);
    EXPECT_EQ(keys.next.number, 5);
    EXPECT_TRUE(slice_equal(buf_slice(&bufs[4]), slice_text(":0\r\n:2\r\n:4\r\n")));
    for (int i = 0; i < 5; i++) buf_close(&bufs[i]);
    fixture_close(&node);
}

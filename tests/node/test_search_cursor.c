/* The cursors of FT.AGGREGATE on one node. tests/cluster/test_search_cursors.py reads them through others. */
#include "node/search/search_cursor.h"
#include "node/commands/command.h"
#include "tests/node/search_fixture.h"

static char id[24];

static void open_with_documents(void)
{
    fixture_open_sized(&node, MIB);
    for (int i = 1; i <= 6; i++) ask("HSET k%d n %d", i, i);
    EXPECT_TEXT(ask("FT.CREATE i SCHEMA n NUMERIC"), "OK");
}

/* Sets `id` from the end of the last reply. */
static void take_id(void)
{
    const struct buf *out = &node.clients[0].out;
    const uint8_t *colon = memrchr(out->data, ':', out->size);
    EXPECT_TRUE(out->data[0] == '*');
    (void)snprintf(id, sizeof id, "%.*s", (int)(out->data + out->size - colon - 3), colon + 1);
}

static const char *open_cursor(const char *options)
{
    const char *reply = ask("FT.AGGREGATE i * WITHCURSOR %s LOAD 1 @n SORTBY 1 @n", options);
    take_id();
    return reply;
}

static const char *read_cursor(const char *options)
{
    return ask("FT.CURSOR READ i %s %s", id, options);
}

TEST(search_cursor, batches_have_the_rows_of_the_first_command)
{
    open_with_documents();
    EXPECT_TEXT(open_cursor("COUNT 6"), "6 n 1 n 2 n 3 n 4 n 5 n 6 0");
    EXPECT_HAS(open_cursor("COUNT 1"), "6 n 1 ");
    ask("FT.DROPINDEX i DD");
    EXPECT_HAS(read_cursor(""), "6 n 2 ");
    EXPECT_HAS(read_cursor("COUNT 2"), "6 n 3 n 4 ");
    EXPECT_TEXT(read_cursor(""), "6 n 5 n 6 0");
    EXPECT_TEXT(read_cursor(""), "Cursor not found");
    fixture_close(&node);
}

TEST(search_cursor, a_rejected_read_takes_no_rows)
{
    open_with_documents();
    ask("HELLO 3");
    open_cursor("COUNT 5");
    EXPECT_TEXT(ask("FT.CURSOR READ i x"), "Bad cursor ID");
    EXPECT_HAS(read_cursor("COUNT -1"), "COUNT needs an integer");
    EXPECT_HAS(read_cursor("ALL"), "does not support 'ALL'");
    ask("HELLO 2");
    EXPECT_HAS(read_cursor(""), "RESP3");
    ask("HELLO 3");
    EXPECT_HAS(read_cursor(""), "total_results 6 results values extra_attributes n 6 0");
    fixture_close(&node);
}

TEST(search_cursor, it_belongs_to_a_database_and_to_a_user_with_its_permissions)
{
    open_with_documents();
    ask("ACL SETUSER u on nopass ~k* +@all");
    ask("ACL SETUSER v on nopass ~k* +@all");
    ask("AUTH u any");
    open_cursor("COUNT 1");
    ask("SELECT 1");
    EXPECT_TEXT(read_cursor(""), "Cursor not found");
    ask("SELECT 0");
    ask("AUTH v any");
    EXPECT_TEXT(read_cursor(""), "Cursor not found");
    EXPECT_TEXT(ask("FT.CURSOR DEL i %s", id), "Cursor does not exist");
    ask("AUTH u any");
    EXPECT_HAS(read_cursor(""), "6 n 2 ");
    EXPECT_TEXT(ask("ACL SETUSER u resetkeys ~k1"), "OK");
    EXPECT_TEXT(read_cursor(""), "Cursor not found");
    fixture_close(&node);
}

TEST(search_cursor, only_an_idle_one_expires)
{
    open_with_documents();
    open_cursor("MAXIDLE 500 COUNT 1");
    for (int i = 0; i < 3; i++) {
        fixture_run(&node, 300);
        EXPECT_HAS(read_cursor(""), "6 n ");
    }
    fixture_run(&node, 700);
    EXPECT_TEXT(read_cursor(""), "Cursor not found");
    fixture_close(&node);
}

TEST(search_cursor, their_number_is_limited_for_each_user_and_for_all)
{
    open_with_documents();
    for (int user = 0; user < 3; user++) {
        ask("ACL SETUSER u%d on nopass ~* +@all", user);
        ask("AUTH u%d any", user);
        for (uint32_t i = 0; user < 2 && i < SEARCH_CURSORS_MAX / 2; i++) open_cursor("COUNT 1");
        EXPECT_HAS(ask("FT.AGGREGATE i * WITHCURSOR COUNT 1"), "TOOBIG too many cursors");
    }
    ask("AUTH u1 any");
    EXPECT_TEXT(ask("FT.CURSOR DEL i %s", id), "OK");
    EXPECT_HAS(open_cursor("COUNT 1"), "6 n 1 ");
    fixture_close(&node);
}

TEST(search_cursor, their_memory_is_limited)
{
    open_with_documents();
    for (int i = 1; i <= 6; i++)
        ask("EVAL \"redis.call('HSET', KEYS[1], 't', ('x'):rep(500000))\" 1 k%d", i);
    node.config.memory_size = 64 * MIB;
    open_cursor("COUNT 1 LOAD 1 @t");
    EXPECT_HAS(ask("FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 1"), "OOM the unread rows");
    EXPECT_TEXT(ask("FT.CURSOR DEL i %s", id), "OK");
    open_cursor("COUNT 1 LOAD 1 @t");
    fixture_close(&node);
}

TEST(search_cursor, one_user_leaves_memory_for_others)
{
    open_with_documents();
    ask("EVAL \"redis.call('HSET', KEYS[1], 't', ('x'):rep(1000000))\" 1 k6");
    node.config.memory_size = 64 * MIB;
    for (int user = 0; user < 2; user++) {
        ask("ACL SETUSER u%d on nopass ~* +@all", user);
        ask("AUTH u%d any", user);
        for (int i = 0; i < (user == 0 ? 3 : 1); i++)
            EXPECT_HAS(open_cursor("COUNT 1 LOAD 1 @t"), "6 ");
        EXPECT_HAS(ask("FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 1"), "OOM the unread rows");
    }
    fixture_close(&node);
}

TEST(search_cursor, a_read_whose_reply_is_lost_is_not_sent_again)
{
    struct pending_queue queue = {0};
    struct pending_request *request = pending_push(&queue, slice_text("read"));
    request->retry = (uint8_t)pending_retry_of(command_find(slice_text("ft.cursor")));
    EXPECT_TRUE(pending_lose(&queue, 1, NULL));
    EXPECT_EQ(request->answer, SESSION_UNCERTAIN);
    pending_close(&queue);
}

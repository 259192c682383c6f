/* SCAN with a COUNT that takes several event loop iterations, and scans beside writes in a transaction. */
#include "tests/node/turn_fixture.h"

#define ALL "scan 0 match price:* count 1000000"

/* 20,000 keys, of which 200 match. */
static void begin_filled(void)
{
    begin();
    EXPECT_TEXT(run("for i = 0, 19999 do redis.call('set', (i % 100 == 0 and 'price:' or 'other:') "
                    ".. i, 1) end return 1"),
                ":1 ");
    EXPECT_TEXT(ask("dbsize"), ":20000 ");
}

static void begin_scan(const char *command)
{
    post(1, command);
    UNTIL(fixture_client(&fixture, 1)->session->head.scan != NULL)
}

TEST(scan_count, a_large_count_returns_all_matches_while_others_are_served)
{
    begin_filled();
    begin_scan(ALL);
    EXPECT_TEXT(ask("ping"), "+PONG ");
    assert_false(is_answered(1));
    EXPECT_BEGINS(answer(1), "*2 $1 0 *200 ");
    EXPECT_BEGINS(ask("scan 0 match price:* count 9223372036854775807"), "*2 $1 0 *200 ");
    end();
}

TEST(scan_count, each_call_examines_about_count_keys_and_none_twice)
{
    uint64_t total = 0;
    uint64_t cursor = 0;
    begin_filled();
    for (uint32_t calls = 1; calls <= 4; calls++) {
        char *end_of_cursor = NULL;
        const char *reply = ask("scan %llu count 6000", (unsigned long long)cursor);
        cursor = strtoull(strchr(strchr(reply, '$'), ' '), &end_of_cursor, 10);
        const uint64_t count = strtoull(end_of_cursor + 2, NULL, 10);
        if (calls < 4) assert_in_range(count, 6000, 6100);
        total += count;
    }
    EXPECT_EQ(cursor, 0);
    EXPECT_EQ(total, 20000);
    end();
}

TEST(scan_count, a_script_or_transaction_honors_count)
{
    begin_filled();
    EXPECT_TEXT(run("return #redis.call('scan', 0, 'match', 'price:*', 'count', 30000)[2]"),
                ":200 ");
    EXPECT_BEGINS(ask("multi\r\n" ALL "\r\nexec"), "+OK +QUEUED *1 *2 $1 0 *200 ");
    EXPECT_BEGINS(ask("multi\r\nset price:new 1\r\ndel price:0 price:100\r\n" ALL "\r\nexec"),
                  "+OK +QUEUED +QUEUED +QUEUED *3 +OK :2 *2 $1 0 *199 ");
    end();
}

TEST(scan_count, swapdb_restarts_a_call)
{
    begin_filled();
    EXPECT_TEXT(ask("select 1\r\nset price:only 1\r\nselect 0"), "+OK +OK +OK ");
    begin_scan(ALL);
    EXPECT_TEXT(ask("swapdb 0 1"), "+OK ");
    EXPECT_TEXT(answer(1), "*2 $1 0 *1 $10 price:only ");
    end();
}

TEST(scan_count, a_user_gets_no_keys_that_were_collected_under_its_old_rules)
{
    begin_filled();
    EXPECT_TEXT(ask("acl setuser reader on nopass ~* +@all"), "+OK ");
    post(1, "auth reader any");
    EXPECT_TEXT(answer(1), "+OK ");
    begin_scan("scan 0 count 1000000");
    EXPECT_TEXT(ask("acl setuser reader resetkeys ~price:100"), "+OK ");
    EXPECT_TEXT(answer(1), "*2 $1 0 *1 $9 price:100 ");
    end();
}

TEST(scan_count, a_reply_stays_below_the_output_limit)
{
    begin();
    EXPECT_TEXT(run("for i = 1, 3000 do redis.call('set', ('k'):rep(1000) .. i, 1) end return 1"),
                ":1 ");
    EXPECT_TEXT(ask("config set output-limit 2mb"), "+OK ");
    EXPECT_TEXT(run("local reply = redis.call('scan', 0, 'count', 1000000) "
                    "return reply[1] ~= '0' and #reply[2] > 200 and #reply[2] < 1000"),
                ":1 ");
    begin_scan("scan 0 count 1000000"); /* Closing the fixture must free its keys. */
    end();
}

TEST(scan_count, scans_in_a_transaction_see_its_earlier_writes)
{
    begin();
    EXPECT_TEXT(ask("set old 1"), "+OK ");
    EXPECT_TEXT(ask("multi\r\nkeys *\r\nset new 1\r\ndel old\r\nkeys *\r\nscan 0\r\nrandomkey\r\n"
                    "flushdb\r\ndbsize\r\nexec"),
                "+OK +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED *8 *1 $3 old "
                "+OK :1 *1 $3 new *2 $1 0 *1 $3 new $3 new +OK :0 ");
    end();
}

TEST(scan_count, a_script_ignores_the_block_option_of_stream_reads)
{
    begin();
    EXPECT_TEXT(ask("xgroup create s g $ mkstream"), "+OK ");
    EXPECT_TEXT(run("return {redis.call('xread', 'block', 0, 'streams', 's', '$') or 'none', "
                    "redis.call('xreadgroup', 'group', 'g', 'c', 'block', 0, 'streams', 's', '>') "
                    "or 'none'}"),
                "*2 $4 none $4 none ");
    EXPECT_TEXT(ask("xadd s 1-1 f v"), "$3 1-1 ");
    EXPECT_TEXT(run("return redis.call('xread', 'block', 0, 'streams', 's', 0)[1][2][1][1]"),
                "$3 1-1 ");
    end();
}

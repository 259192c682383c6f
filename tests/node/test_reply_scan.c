#include "node/runtime/reply_scan.h"

#include "tests/test.h"

static void expect_reply(const char *text)
{
    struct buf stream = {0};
    buf_printf(&stream, "%s+next\r\n", text);
    for (uint64_t cut = 0; cut < strlen(text); cut++) {
        struct reply_scan scan = {0};
        uint64_t size = 0;
        EXPECT_EQ(reply_scan(&scan, slice_of(stream.data, cut), &size), RESP_MORE);
        EXPECT_EQ(reply_scan(&scan, slice_of(stream.data + cut, stream.size - cut), &size),
                  RESP_OK);
        EXPECT_EQ(cut + size, strlen(text));
        EXPECT_EQ(reply_scan(&scan, slice_text("+next\r\n"), &size), RESP_OK);
    }
    buf_close(&stream);
}

static enum resp_status status_of(const char *text)
{
    return reply_scan(&(struct reply_scan){0}, slice_text(text), &(uint64_t){0});
}

TEST(reply_scan, finds_the_end_of_a_reply_wherever_it_is_cut)
{
    expect_reply("+OK\r\n");
    expect_reply("$-1\r\n");
    expect_reply("*+1\r\n$-0\r\n\r\n");
    expect_reply("*0\r\n");
    expect_reply("$0\r\n\r\n");
    expect_reply("$10\r\n\r\n*3\r\n$1\r\n\r\n");
    expect_reply("*3\r\n*-1\r\n*2\r\n:-5\r\n-ERR x\r\n*0\r\n");
    expect_reply("%2\r\n_\r\n#t\r\n,1.5\r\n~1\r\n(12\r\n");
    expect_reply(">2\r\n=5\r\ntxt:a\r\n|1\r\n+a\r\n+b\r\n!1\r\nx\r\n");
}

TEST(reply_scan, has_no_depth_limit)
{
    struct reply_scan scan = {0};
    uint64_t size = 0;
    for (uint32_t i = 0; i < 10 * RESP_DEPTH_MAX; i++)
        EXPECT_EQ(reply_scan(&scan, slice_text("*1\r\n"), &size), RESP_MORE);
    EXPECT_EQ(reply_scan(&scan, slice_text(":1\r\n"), &size), RESP_OK);
}

TEST(reply_scan, rejects_lost_framing)
{
    EXPECT_EQ(status_of("OK\r\n"), RESP_BAD);
    EXPECT_EQ(status_of("*1x\r\n"), RESP_BAD);
    EXPECT_EQ(status_of("$18446744073709551616\r\n\r\n"), RESP_BAD);
}

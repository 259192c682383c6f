/* Tests of what kvctl top makes of replies, and of its picture in terminals of all sizes. */
#include "client/kvctl/ctl_top.h"

#include <stdio.h>

#include "tests/test.h"

#define TEXT(text)                                                                                 \
    {                                                                                              \
        .type = KV_STRING, .data = (text), .size = sizeof(text) - 1                                \
    }
#define NUMBER(value)                                                                              \
    {                                                                                              \
        .type = KV_INTEGER, .integer = (value)                                                     \
    }
#define OF(kind, list)                                                                             \
    {                                                                                              \
        .type = (kind), .items = (list), .count = sizeof(list) / sizeof((list)[0])                 \
    }
#define EVIL "\033]0;title\007\302\233\r\n\344\270\255"
#define WORDS "words that go on and on, and are more than any line of a narrow terminal can take. "

static const struct kv_reply member[] = {
    TEXT("name"),       TEXT("a-member-with-a-very-long-name-0" EVIL),
    TEXT("role"),       TEXT("leader"),
    TEXT("state"),      TEXT("up"),
    TEXT("health"),     TEXT(EVIL WORDS),
    TEXT("version"),    TEXT(EVIL),
    TEXT("commands_s"), NUMBER(999950),
    TEXT("p99_us"),     NUMBER(2140),
    TEXT("clients"),    NUMBER(INT64_MAX)};
static const struct kv_reply note[] = {
    TEXT("member"),         TEXT(EVIL),   TEXT("severity"), TEXT("warning"), TEXT("what"),
    TEXT(WORDS WORDS EVIL), TEXT("text"), TEXT(EVIL WORDS), TEXT("time_ms"), NUMBER(INT64_MAX)};
static const struct kv_reply members[] = {OF(KV_MAP, member), OF(KV_ARRAY, member), NUMBER(1)};
static const struct kv_reply notes[] = {OF(KV_MAP, note), OF(KV_MAP, note)};
static const struct kv_reply fields[] = {TEXT("cluster"),  TEXT(EVIL),
                                         TEXT("leader"),   TEXT(EVIL),
                                         TEXT("members"),  OF(KV_ARRAY, members),
                                         TEXT("findings"), OF(KV_ARRAY, notes),
                                         TEXT("events"),   OF(KV_ARRAY, notes)};
static const struct kv_reply overview = OF(KV_MAP, fields);
static const struct kv_reply points[] = {NUMBER(0), {.type = KV_NIL}, NUMBER(50), NUMBER(100)};
static const struct kv_reply lines[] = {TEXT("step_ms"), NUMBER(5000), TEXT("commands_s"),
                                        OF(KV_ARRAY, points)};
static const struct kv_reply history = OF(KV_MAP, lines);

static struct ctl_top_view view;

static const char *picture(size_t columns, size_t rows)
{
    static char text[65536];
    struct buf out = {0};
    ctl_top_draw(&view, (struct ctl_top_viewport){.columns = columns, .rows = rows}, &out);
    (void)snprintf(text, sizeof text, "%.*s", (int)out.size, (const char *)out.data);
    buf_close(&out);
    return text;
}

static void fill(void)
{
    memset(&view, 0, sizeof view);
    EXPECT_FALSE(ctl_top_load_overview(&view, &history));
    EXPECT_TRUE(ctl_top_load_overview(&view, &overview));
    ctl_top_load_history(&view, &history);
    ctl_top_load_commands(&view, "a", "#\r\ncmdstat_get:calls=10,usec=10,x\r\n", 1000);
    ctl_top_load_commands(&view, "a",
                          "#\r\ncmdstat_get:calls=30,usec=110\r\ncmdstat_set:calls=600,usec=600\r\n"
                          "cmdstat_\033[2J:calls=2,usec=0\r\ncmdstat_cut:calls=",
                          3000);
}

TEST(ctl_top, the_picture_fits_any_terminal_and_has_no_byte_that_it_would_obey)
{
    fill();
    for (size_t columns = 1; columns < 170; columns += 1 + columns / 20) {
        for (size_t rows = 0; rows < 40; rows += 1 + rows / 10) {
            size_t column = 0;
            size_t row = 0;
            for (const char *at = picture(columns, rows); *at != 0; at++) {
                EXPECT_TRUE(*at == '\n' || (*at >= ' ' && *at <= '~'));
                column = *at == '\n' ? 0 : column + 1;
                row += *at == '\n';
                EXPECT_LE(column, columns);
            }
            EXPECT_LT(0, row);
            if (rows > 0) EXPECT_LE(row, rows);
        }
    }
}

TEST(ctl_top, a_member_of_an_older_release_is_not_said_to_be_up)
{
    fill();
    EXPECT_TRUE(strstr(picture(160, 30), " up  term") != NULL);
    (void)snprintf(view.members[0].state, sizeof view.members[0].state, "old");
    EXPECT_TRUE(strstr(picture(160, 30), " connected  term") != NULL);
}

TEST(ctl_top, metrics_charts_and_rates_of_commands_are_those_that_were_told)
{
    fill();
    const char *text = picture(80, 0);
    EXPECT_TRUE(strstr(text, " 1.0M ") != NULL);
    EXPECT_TRUE(strstr(text, " 2.1ms ") != NULL);
    EXPECT_TRUE(strstr(text, "last 3m, up to 100") != NULL);
    EXPECT_TRUE(strstr(text, "    #\n") != NULL);
    EXPECT_TRUE(strstr(text, "   o#\n") != NULL);
    EXPECT_TRUE(strstr(text, " _ ##\n") != NULL);
    EXPECT_TRUE(strstr(text, "\nset                          300     1us\n"
                             "get                           10     5us\n") != NULL);
    /* Another leader's counters have nothing to do with these. */
    ctl_top_load_commands(&view, "b", "#\r\ncmdstat_get:calls=9000,usec=10\r\n", 4000);
    EXPECT_TRUE(strstr(picture(80, 0), "BUSIEST") == NULL);
}

TEST(ctl_top, any_reply_becomes_json)
{
    static const struct kv_reply deep = {.type = KV_ARRAY, .items = &deep, .count = 1};
    static const struct kv_reply odd[] = {NUMBER(1), TEXT("\033\377"), TEXT("alone")};
    struct buf out = {0};
    ctl_top_json(&history, &out);
    ctl_top_json(&deep, &out);
    ctl_top_json(&(const struct kv_reply)OF(KV_MAP, odd), &out);
    buf_u8(&out, 0);
    EXPECT_TEXT((const char *)out.data, "{\"step_ms\":5000,\"commands_s\":[0,null,50,100]}\n"
                                        "[[[[null]]]]\n{\"\":\"\\u001b\\ufffd\"}\n");
    buf_close(&out);
}

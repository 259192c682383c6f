/* Tests of text as people type and save it. */
#include "storage/base/input.h"
#include "tests/test.h"

static uint64_t size_of(const char *text)
{
    uint64_t size = UINT64_MAX;
    return input_size(slice_text(text), &size) == NULL ? size : UINT64_MAX;
}

static uint64_t ms_of(const char *text)
{
    uint64_t ms = UINT64_MAX;
    return input_ms(slice_text(text), &ms) == NULL ? ms : UINT64_MAX;
}

TEST(input, sizes)
{
    const char *const same[] = {"64mb",  "64MB",    "64 mb",   "64 MB",  "64m",      "64M",
                                "64MiB", " 64 mb ", "65536kb", "65536k", "67108864", "0.0625gb"};
    for (uint32_t i = 0; i < 12; i++) EXPECT_EQ(size_of(same[i]), 64ull << 20);
    EXPECT_EQ(size_of("0"), 0);
    EXPECT_EQ(size_of("12 bytes"), 12);
    EXPECT_EQ(size_of("1.5gb"), 3ull << 29);
    EXPECT_EQ(size_of("1t"), 1ull << 40);
    EXPECT_EQ(size_of("9223372036854775807"), INT64_MAX);
    const char *const bad[] = {"",
                               "kb",
                               "-1kb",
                               "+1",
                               "0x10",
                               "01kb",
                               "1,5mb",
                               "1.5",
                               "1.mb",
                               "1..mb",
                               "5 5",
                               "5mb5mb",
                               "1e3",
                               "1xb",
                               "64 m b",
                               "9223372036854775808",
                               "9223372036854775807kb",
                               "8388608tb",
                               "0.1234567gb"};
    for (uint32_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (size_of(bad[i]) != UINT64_MAX) EXPECT_TEXT(bad[i], "refused");
    }
}

/* 1.500 is one and a half to some and fifteen hundred to others. */
TEST(input, what_may_be_thousands_is_refused)
{
    uint64_t number = 0;
    const char *why = input_size(slice_text("1.500mb"), &number);
    EXPECT_TRUE(why != NULL && strstr(why, "thousands") != NULL);
    EXPECT_TRUE(input_ms(slice_text("2.000s"), &number) != NULL);
    EXPECT_EQ(ms_of("0.125s"), 125);
}

TEST(input, times)
{
    const char *const same[] = {"5000",  "5000ms", "5s",        "5 s",  "5S",
                                "5 sec", "5.0s",   "5 seconds", "4s1s", "4s 1000ms"};
    for (uint32_t i = 0; i < 10; i++) EXPECT_EQ(ms_of(same[i]), 5000);
    EXPECT_EQ(ms_of("1m"), 60000);
    EXPECT_EQ(ms_of("1h30m"), 5400000);
    EXPECT_EQ(ms_of("7d"), 604800000);
    const char *const bad[] = {"", "s", "-5s", "1m30", "30 1m", "5us", "5mb", "1.5", "05", "5s!"};
    for (uint32_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (ms_of(bad[i]) != UINT64_MAX) EXPECT_TEXT(bad[i], "refused");
    }
}

TEST(input, long_times)
{
    static const struct {
        const char *text;
        uint64_t hours;
    } cases[] = {{"2 hrs", 2},       {"1D", 24},
                 {"2w", 14 * 24},    {"1 Week 1 day", 8 * 24},
                 {"6mo", 180 * 24},  {"6MO", 180 * 24},
                 {"1 mon", 30 * 24}, {"0.5 months", 15 * 24},
                 {"1y", 365 * 24},   {"1y1mo1w1d1h60m", 403 * 24 + 2},
                 {"60MIN", 1},       {"3600000MS", 1}};
    uint64_t us = 0;
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        EXPECT_EQ(ms_of(cases[i].text), cases[i].hours * 3600000);
        EXPECT_TRUE(input_us(slice_text(cases[i].text), &us) == NULL);
        EXPECT_EQ(us, cases[i].hours * 3600000000);
    }
    EXPECT_TRUE(input_us(slice_text("0.999999y"), &us) == NULL);
    EXPECT_EQ(us, 31535968464000);
    EXPECT_EQ(ms_of("292471209y"), UINT64_MAX);
}

TEST(input, upper_case_m_is_no_unit_of_a_period)
{
    const char *const texts[] = {"6M", "6 M", "0.05M", "1Y6M", "1h30M"};
    uint64_t number = 0;
    for (uint32_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        const char *why = input_period_ms(slice_text(texts[i]), &number);
        EXPECT_TRUE(why != NULL && strstr(why, "write m or mo") != NULL);
    }
    EXPECT_EQ(ms_of("6M"), 360000); /* As in earlier releases. */
    EXPECT_TRUE(input_period_ms(slice_text("3600"), &number) != NULL);
    EXPECT_TRUE(input_period_ms(slice_text("6MO 1MS"), &number) == NULL);
}

static void expect_meant(const char *text, const char *expected)
{
    struct slice value;
    const char *why = input_value(slice_text(text), &value);
    if (why != NULL) EXPECT_TEXT(why, "");
    EXPECT_EQ(value.size, strlen(expected));
    EXPECT_BYTES(value.data, expected, value.size);
}

TEST(input, quotes_and_blanks_around_a_value)
{
    struct slice value;
    expect_meant(" a b\t\r\n", "a b");
    expect_meant("\xef\xbb\xbf\xc2\xa0"
                 "a\xc2\xa0",
                 "a");
    expect_meant("\" a 'b' \"", " a 'b' ");
    expect_meant("'\"a\"'", "\"a\"");
    expect_meant("\"\"", "");
    expect_meant("a\"b\"", "a\"b\"");
    /* The last one has typographic quotes. */
    const char *const bad[] = {"\"a", "'", "\"a\" b", "\342\200\234a\342\200\235"};
    for (uint32_t i = 0; i < 4; i++) EXPECT_TRUE(input_value(slice_text(bad[i]), &value) != NULL);
}

TEST(input, where_a_comment_begins)
{
    EXPECT_EQ(input_value_size(slice_text("a#b ;c")), 4);
    EXPECT_EQ(input_value_size(slice_text("# c")), 0);
    EXPECT_EQ(input_value_size(slice_text(" \"a # b\" # c")), 9);
    EXPECT_EQ(input_value_size(slice_text("\"a # b")), 6);
    EXPECT_EQ(input_value_size(slice_text("")), 0);
}

TEST(input, lines_end_in_three_ways)
{
    struct slice line;
    struct slice rest = slice_text("a\r\nb\r\rc\n\nd");
    static const char *const lines[] = {"a", "b", "", "c", "", "d"};
    for (uint32_t i = 0; i < 6; i++) {
        EXPECT_TRUE(input_line(&rest, &line));
        EXPECT_TRUE(slice_equal(line, slice_text(lines[i])));
    }
    EXPECT_FALSE(input_line(&rest, &line));
}

TEST(input, utf16_of_all_planes)
{
    struct slice text;
    struct buf room = {0};
    EXPECT_TRUE(input_decode(slice_of("\xff\xfe"
                                      "a\0\xe9\0\xac\x20\x3d\xd8\0\xde",
                                      12),
                             &room, &text) == NULL);
    EXPECT_TRUE(slice_equal(text, slice_text("\xef\xbb\xbf"
                                             "a\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80")));
    const struct slice bad[] = {slice_of("a\0b", 3), slice_of("a\0\x3d\xd8", 4),
                                slice_of("a\0\0\xde", 4),
                                slice_of("a\0\x3d\xd8"
                                         "a\0",
                                         6)};
    for (uint32_t i = 0; i < 4; i++) {
        room.size = 0;
        const char *why = input_decode(bad[i], &room, &text);
        EXPECT_TRUE(why != NULL && strstr(why, "UTF-16") != NULL);
    }
    buf_close(&room);
}

static const char *guess(const char *name)
{
    static const char *const words[] = {"park", "peer", "status", "max-connections", "get", "set"};
    struct input_guess guess = {0};
    for (uint32_t i = 0; i < 6; i++) input_guess(&guess, slice_text(name), words[i]);
    return guess.word != NULL ? guess.word : "";
}

TEST(input, only_slips_of_the_fingers_are_guessed)
{
    EXPECT_TEXT(guess("stauts"), "status");
    EXPECT_TEXT(guess("prak"), "park");
    EXPECT_TEXT(guess("MAX-CONECTION"), "max-connections");
    EXPECT_TEXT(guess("port"), "");
    EXPECT_TEXT(guess("keys"), "");
    EXPECT_TEXT(guess("x"), "");
    EXPECT_TEXT(guess("a-name-that-is-longer-than-every-option-there-is"), "");
}

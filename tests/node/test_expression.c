/* The operators and functions of search expressions. */
#include "node/search/expression.h"

#include <stdlib.h>
#include <time.h>

#include "tests/node/document_fixture.h"
#include "tests/test.h"

/* The result as text, or the error. Every property has the value @property. */
static const char *result_of(const char *text, struct cell property)
{
    static char error[ARGUMENTS_ERROR_SIZE];
    char room[CELL_TEXT_SIZE];
    struct expression expression;
    if (!expression_parse(&context, slice_text(text), SCHEMA_VERSION_2, &expression, error))
        return error;
    const struct cell result = expression_evaluate(&context, &expression, &property);
    if (expression_error(&expression) != NULL) return expression_error(&expression);
    if (result.kind == CELL_NONE) return "null";

    struct buf *out = arena_buf(&arena);
    const bool is_list = result.kind == CELL_LIST;
    const struct cell *cells = is_list ? (const void *)result.text.data : &result;
    for (uint64_t i = 0; i < (is_list ? result.text.size / sizeof result : 1); i++) {
        const struct slice part = cell_as_text(&cells[i], room);
        buf_append(out, part.data, part.size);
        if (is_list) buf_u8(out, '|');
    }
    buf_u8(out, 0);
    return (const char *)out->data;
}

#define EXPECT_RESULT(text, expected) EXPECT_TEXT(result_of(text, cell_none()), expected)
#define EXPECT_ERROR(text, part) EXPECT_TRUE(strstr(result_of(text, cell_none()), part) != NULL)

TEST(expression, calls_nest_among_operators)
{
    EXPECT_RESULT("1 + case(2 > 1, -ABS (1 - 3) ^ 2, (7)) * 2", "-7");
    EXPECT_RESULT("case(@a, 1, case('', 2, 'c'))", "c");
    EXPECT_RESULT("abs -2", "2");
    EXPECT_RESULT("!2 == 1 && !0", "1");
    EXPECT_RESULT("format('%s%s%s%s', @a == NULL, NULL != @a, '' == NULL, @a == @b)", "1000");
    EXPECT_RESULT("to_number('1e3') + exists(to_number('x'))", "1000");
    release();
}

TEST(expression, mistakes_are_named)
{
    EXPECT_ERROR("1 + absolute(2)", "Unknown function name 'absolute'");
    EXPECT_ERROR("matched_terms()", "'matched_terms'");
    EXPECT_ERROR("substr('a', 1)", "arguments for function 'substr'");
    EXPECT_ERROR("substr 'a'", "arguments for function 'substr'");
    EXPECT_ERROR("abs(1, 2)", "arguments for function 'abs'");
    EXPECT_ERROR("format( )", "arguments for function 'format'");
    EXPECT_ERROR("format('%s')", "Not enough arguments");
    EXPECT_ERROR("format('%d', 1)", "Unknown format specifier");
    EXPECT_ERROR("format('%')", "Unknown format specifier");
    EXPECT_ERROR("abs((1, 2))", "Syntax error");
    EXPECT_ERROR("1, 2", "Syntax error");
    EXPECT_ERROR("split('a',)", "Syntax error");
    EXPECT_ERROR("abs(1", "Syntax error");
    release();
}

TEST(expression, strings)
{
    EXPECT_RESULT("format('%s %s', upper('é\xff-z'), lower('ÄB'))", "É\xff-Z äb");
    EXPECT_RESULT("format('%s%% %s %s', 1 / 3, 2 ^ 50, @a, 0)",
                  "0.333333333333% 1125899906842624 (null)");
    EXPECT_RESULT("strlen(to_str(@a)) + strlen(to_str(-1.5))", "4");
    EXPECT_RESULT("substr('abcdef', 1, -1)", "bcde");
    EXPECT_RESULT("substr('abcdef', -2.9, inf)", "ef");
    EXPECT_RESULT("substr('abcdef', 1e30, 2)", "");
    EXPECT_RESULT("substr('abcdef', 'x', 2)", "null");
    EXPECT_RESULT("upper(1)", "null");
    EXPECT_RESULT("split(' a b ,, ,c')", "a b|c|");
    EXPECT_RESULT("split('_a_; b/c', ';/', '_')", "a| b|c|");
    EXPECT_EQ(strlen(result_of(text_with_run("split('", "a,", 2000, "')"), cell_none())), 2048);
    EXPECT_RESULT("contains('aabaabaaab', 'aabaa')", "2");
    EXPECT_RESULT("contains('abc', '')", "4");
    EXPECT_RESULT("startswith('ab', 'a') + 2 * startswith('a', 'ab')", "1");
    release();
}

/* 1709213845 is Thursday, 29 February 2024, 13:37:25 UTC. */
TEST(expression, dates_ignore_the_time_zone)
{
    EXPECT_EQ(setenv("TZ", "XYZ-5:30", 1), 0);
    tzset();
    const struct cell moment = cell_number(1709213845.5);
    EXPECT_TEXT(result_of("timefmt(@t)", moment), "2024-02-29T13:37:25Z");
    EXPECT_TEXT(result_of("timefmt(@t, '%a %s %%s %-s%z')", moment),
                "Thu 1709213845 %s 1709213845+0000");
    EXPECT_TEXT(
        result_of("format('%s %s %s %s', minute(@t), hour(@t), day(@t), month(@t))", moment),
        "1709213820 1709211600 1709164800 1706745600");
    EXPECT_TEXT(result_of("format('%s %s %s %s %s', year(@t), monthofyear(@t), dayofyear(@t), "
                          "dayofmonth(@t), dayofweek(@t))",
                          moment),
                "2024 1 59 29 4");
    EXPECT_RESULT("parsetime('29 Feb 2024 13:37:25', '%d %b %Y %T')", "1709213845");
    EXPECT_RESULT("parsetime('at 1709213845.', 'at %s.')", "1709213845");
    EXPECT_RESULT("parsetime('2024-13-01', '%F')", "null");
    EXPECT_RESULT("timefmt(-1)", "1969-12-31T23:59:59Z");
    EXPECT_RESULT("timefmt(0, '%2000000000Y')", "null");
    EXPECT_RESULT("exists(day(-1)) + exists(year(-1)) + exists(year(1e300)) + exists(year(@a))",
                  "0");
    release();
}

TEST(expression, a_point_is_text_or_two_numbers)
{
    EXPECT_RESULT("geodistance('0,0', '0, 1')", "111226.3");
    EXPECT_RESULT("geodistance(0, 0, '1 0')", "111226.3");
    EXPECT_RESULT("geodistance(7, 50, 7, 51)", "111226.3");
    EXPECT_RESULT("geodistance('0,0', 1)", "null");
    EXPECT_RESULT("geodistance(0, 1)", "null");
    EXPECT_RESULT("geodistance('0,0', 'x,1')", "null");
    release();
}

TEST(expression, long_text_takes_bounded_time_and_memory)
{
    const struct cell text = cell_text(slice_text(text_with_run("", "aaaaaaaa", 250000, "")));
    EXPECT_TEXT(result_of("contains(@t, substr(@t, 0, 1000000))", text), "1000001");
    EXPECT_LT(40000, units);
    EXPECT_LT(units_at_once_max, 5000);
    const char *copies = text_with_run(text_with_run("", "to_str(", 100, "@t"), ")", 100, "");
    EXPECT_BYTES(result_of(copies, text), "TOOBIG", 6);
    EXPECT_LT(arena_size(&arena), EXPRESSION_MEMORY_MAX + 8000000);
    release();
}

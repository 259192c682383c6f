/* The operator =~ of JSON paths. */
#include <setjmp.h>

#include "node/types/json/jsonpath.h"
#include "storage/base/mem.h"
#include "tests/node/document_fixture.h"
#include "tests/test.h"

/* The matches without separators, "limit", or the error. */
static const char *select_text(const char *text, const char *document)
{
    static char error[DOCUMENT_ERROR_SIZE];
    const struct jsonpath *path = jsonpath_parse(&context, slice_text(text), error);
    if (path == NULL) return error;
    EXPECT_TRUE(jsonpath_has_regex(path));
    const struct jsonpath_matches matches = jsonpath_select(&context, path, slice_text(document));
    struct buf *out = arena_buf(&arena);
    for (uint64_t i = 0; i < matches.count; i++)
        buf_append(out, matches.values[i].data, matches.values[i].size);
    buf_u8(out, 0);
    return matches.exceeds_limit ? "limit" : (const char *)out->data;
}

static const char *filter(const char *pattern, const char *document)
{
    return select_text(text_with_run("$[?(@ =~ '", pattern, 1, "')]"), document);
}

TEST(jsonpath_regex, a_pattern_matches_anywhere_in_a_string)
{
    char error[DOCUMENT_ERROR_SIZE];
    EXPECT_TEXT(filter("1", "[1,\"a1b\",[\"1\"],\"\"]"), "\"a1b\"");
    EXPECT_TEXT(filter("", "[null,\"\"]"), "\"\"");
    EXPECT_TEXT(filter("(?i)^é\\\\w$", "[\"Éß\",\"éa\\n\",\"é-\"]"), "\"Éß\"");
    EXPECT_TEXT(filter("(?P<x>a)(?<y>\\n)(?:b|[(?=])", "[\"a\\nb\",\"anb\"]"), "\"a\\nb\"");
    EXPECT_TEXT(select_text("$[?(@=~'a' && !(@=~'b'))]", "[\"ab\",\"a\"]"), "\"a\"");
    EXPECT_FALSE(jsonpath_has_regex(jsonpath_parse(&context, slice_text("$['=~']"), error)));
    release();
}

TEST(jsonpath_regex, the_document_may_have_the_pattern)
{
    EXPECT_TEXT(
        select_text(
            "$[?(@[0] =~ @[1])][0]",
            "[[\"a\",\"^a\"],[\"b\",\"^a\"],[\"(\",\"(\"],[\"1\",1],[\"c\",\".\"],[\"d\"]]"),
        "\"a\"\"c\"");
    const char *many = text_with_run("[", "\"a\\n$x\",\"b$x\",", 5000, "\"c\"]");
    const uint64_t size = arena_size(&arena);
    EXPECT_TEXT(select_text("$[?(@ =~ @)]", many), "\"c\"");
    EXPECT_LT(arena_size(&arena), size + 200000);
    release();
}

TEST(jsonpath_regex, unbounded_constructs_are_rejected)
{
    static const char *const patterns[] = {"(?=a)", "a(?<!b)", "(?<n>a)\\\\k<n>", "a(?R)",
                                           "\\\\X", "(?>a)",   "a(*SKIP)"};
    for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++)
        EXPECT_TRUE(strstr(filter(patterns[i], "[]"), "are not supported") != NULL);
    EXPECT_TRUE(strstr(filter(text_with_run("", "a", 1025, ""), "[]"), "1024 bytes") != NULL);
    EXPECT_TRUE(strstr(filter(text_with_run("", "(", 500, ""), "[]"), "deeply nested") != NULL);
    EXPECT_TRUE(strstr(filter(text_with_run("(?i)", "[a-\xf4\x8f\xbf\xbf]", 99, ""), "[]"),
                       "wide ranges") != NULL);
    EXPECT_TRUE(strstr(select_text(text_with_run("$[?", "@=~''||", 33, "@]"), "[]"), "than 32") !=
                NULL);
    release();
}

TEST(jsonpath_regex, exceeding_a_limit_is_not_a_mismatch)
{
    const char *run = text_with_run("[\"", "a", 200000, "!\"]");
    EXPECT_EQ(strlen(filter("^[a-z]+!$", run)), 200003);
    EXPECT_TEXT(filter("(a+)+$", text_with_run("[\"", "a", 60, "!\"]")), "limit");
    EXPECT_TEXT(filter("[a-z]+$", run), "limit");
    EXPECT_TEXT(filter("^(a|b)*!", run), "limit");
    EXPECT_TEXT(filter(text_with_run("[", "\\\\w", 99, "]+"), run), "limit");
    EXPECT_TEXT(select_text("$[?(@ =~ @)]", run), "limit");
    EXPECT_LT(units_at_once_max, 10000);
    EXPECT_LT(arena_size(&arena), 30000000);
    release();
}

static void abandon(void *target, uint64_t more)
{
    if ((units += more) > 10000) longjmp(*(jmp_buf *)target, 1);
}

/* LeakSanitizer finds memory that did not come from the arena. */
TEST(jsonpath_regex, a_match_can_be_abandoned)
{
    static jmp_buf target;
    char error[DOCUMENT_ERROR_SIZE];
    const uint64_t used = mem_used();
    if (setjmp(target) == 0) {
        (void)jsonpath_select(&(struct document_context){&arena, abandon, &target},
                              jsonpath_parse(&context, slice_text("$[?@=~'(a|aa)+$']"), error),
                              slice_text(text_with_run("[\"", "a", 3000, "!\"]")));
    }
    EXPECT_TRUE(units > 10000 && units < 10100);
    release();
    EXPECT_EQ(mem_used(), used);
}

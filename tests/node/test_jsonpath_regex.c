/* The operator =~ of JSON paths. */
#include <setjmp.h>

#include "node/types/json/jsonpath.h"
#include "node/types/json/jsonpath_regex_inner.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"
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

TEST(jsonpath_regex, an_error_names_the_mistake)
{
    static const char *const cases[][2] = {{"\\u00fc(", "missing closing"},
                                           {"a)", "unmatched closing"},
                                           {"[a", "missing terminating ]"},
                                           {"[b-a]", "invalid range"},
                                           {"[\\w-a]", "invalid range"},
                                           {"[[:word]]\\u0041", "POSIX class"},
                                           {"*", "repeatable item"},
                                           {"a{2,1}", "n <= m"},
                                           {"a\\", "at end"},
                                           {"\\ud800", "scalar value"},
                                           {"\\u{110000}", "scalar value"},
                                           {"\\u12", "scalar value"},
                                           {"\\p{Nonsense}", "unknown Unicode property"},
                                           {"\\p{L", "needs the name"},
                                           {"\xff", "not UTF-8"},
                                           {"(ab){99999999999}", "too large"},
                                           {"(?i)[a-\\U0010ffff][b-\\U0010ffff][c-\\u{10ffff}]"
                                            "[d-\\u{10ffff}]",
                                            "wide ranges"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *problem = "";
        bool exceeds_limit = false;
        EXPECT_TRUE(jsonpath_regex_compile(jsonpath_regex_engine(&context, &exceeds_limit),
                                           slice_text(cases[i][0]), NULL, &problem) == NULL);
        EXPECT_TEXT(strstr(problem, cases[i][1]) != NULL ? cases[i][1] : problem, cases[i][1]);
    }
    release();
}

TEST(jsonpath_regex, the_work_is_linear_in_the_subject)
{
    static const char *const patterns[] = {"(a+)+$", "[a-z]+$", ".*a.*a.*b",   "(.|\\\\n)*refund",
                                           "(a*)*b", "(|a)+b",  "\\\\w{2,20}@"};
    for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++) {
        EXPECT_TEXT(filter(patterns[i], text_with_run("[\"", "a", 200000, "!\"]")), "");
        EXPECT_LT(units, 200000);
        EXPECT_LT(units_at_once_max, 1000);
        EXPECT_LT(arena_size(&arena), 1000000);
        release();
    }

    /* Neither the length of a class nor that of the subject is limited. */
    const char *large = text_with_run("[\"", "-", 9000000, "é\"]");
    EXPECT_EQ(strlen(filter(text_with_run("[", "\\\\w", 99, "]+"), large)), 9000004);
    EXPECT_LT(units_at_once_max, 1000);
    release();
}

TEST(jsonpath_regex, exceeding_a_limit_is_not_a_mismatch)
{
    const char *run = text_with_run("[\"", "a", 200000, "!\"]");
    EXPECT_EQ(strlen(filter("^[a-z]+!$", run)), 200003);
    EXPECT_TEXT(filter("a{5000}b", run), "limit");
    EXPECT_TEXT(select_text("$[?(@ =~ @)]", run), "limit");

    /* With `\Z`, a pattern is matched by backtracking. */
    EXPECT_EQ(strlen(filter("^[a-z]+!\\\\Z", run)), 200003);
    EXPECT_TEXT(filter("(a+)+\\\\Z", text_with_run("[\"", "a", 60, "!\"]")), "limit");
    EXPECT_TEXT(filter("[a-z]+\\\\Z", run), "limit");
    EXPECT_TEXT(filter("^(a|b)*!\\\\Z", run), "limit");
    EXPECT_TEXT(filter(text_with_run("[", "\\\\w", 99, "]+\\\\Z"), run), "limit");
    EXPECT_LT(units_at_once_max, 10000);
    EXPECT_LT(arena_size(&arena), 30000000);
    release();
}

TEST(jsonpath_regex, patterns_of_release_0_5_keep_their_meaning)
{
    /* A pattern, a subject that it matches, and one that it does not. Subjects have the escapes of JSON. */
    static const char *const cases[][3] = {{"\\Qa.\\E", "a.", "ab"},
                                           {"^a*+[ab]", "aab", "aaa"},
                                           {"a\\h\\R\\Z", "a \\r\\n\\n", "a\\n\\n"},
                                           {"{a}(?#comment)", "{a}", "a"},
                                           {"\\101\\cA\\e", "A\\u0001\\u001b", "A"},
                                           {"(*UCP)[[:<:]]a", " a", "ba"},
                                           {"^[a&&b][[c]]\\<", "&[]<", "ac"},
                                           {"\\v", "\\n", "v"},
                                           {"(?x)[ ] a", " a", "a"},
                                           {"(?xx)[ a]", "a", " "},
                                           {"^(a{0,60000}){9}$", "aa", "b"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *problem = NULL;
        bool exceeds_limit = false;
        uint64_t cost = 0;
        struct jsonpath_regex_engine *engine = jsonpath_regex_engine(&context, &exceeds_limit);
        const struct jsonpath_regex *regex = jsonpath_regex_compile(engine, slice_text(cases[i][0]),
                                                                    &cost, &problem);
        EXPECT_TEXT(regex != NULL ? cases[i][0] : problem, cases[i][0]);
        EXPECT_FALSE(jsonpath_regex_needs_release_0_6(engine, regex));
        for (size_t side = 1; side <= 2; side++) {
            const char *string = text_with_run("\"", cases[i][side], 1, "\"");
            EXPECT_EQ(jsonpath_regex_matches(engine, regex, slice_text(string)), side == 1);
        }
        EXPECT_FALSE(exceeds_limit);
    }
    release();
}

TEST(jsonpath_regex, an_ascii_boundary_does_not_depend_on_case_folding)
{
    EXPECT_TEXT(filter("(?i-u)\\\\b", "[\"ſ\",\"s\"]"), "\"s\"");
    release();
}

TEST(jsonpath_regex, a_class_is_not_confused_with_that_of_an_earlier_pattern)
{
    EXPECT_TEXT(select_text("$[?(@[0] =~ @[1])][1]",
                            "[[\"é\",\"[é]\"],[\"é\",\"[è]\"],[\"é\",\"[^è]\"],[\"é\",\"[^é]\"]]"),
                "\"[é]\"\"[^è]\"");
    release();
}

#define PICK(prng, texts) ((texts)[prng_below(prng, sizeof(texts) / sizeof((texts)[0]))])

static void append_pattern(struct prng *prng, struct buf *out)
{
    static const char *const atoms[] = {"a",   "a",   "b",    "B",     "é",     ".",       "\\n",
                                        "\\w", "\\W", "[ab]", "[^aÉ]", "[\\W]", "[^\\Wa]", "\\s"};
    static const char *const others[] = {"|", "|", "^", "$", "\\b", "\\B", "\\A", "\\z", "(?i)"};
    static const char *const groups[] = {"(", "(?:", "(?i:", "(?-i:", "(?s:", "(?m:"};
    static const char *const quantifiers[] = {"",   "",    "",      "",      "*",    "+",   "?",
                                              "+?", "{2}", "{0,2}", "{1,3}", "{2,}", "{0,}"};
    uint32_t depth = 0;
    for (uint64_t left = 1 + prng_below(prng, 10); left > 0 || depth > 0; left -= left > 0) {
        const uint64_t choice = left > 0 ? prng_below(prng, 10) : 0;
        const bool closes = choice < 2 && depth > 0;
        if (choice == 2 || choice == 3) {
            buf_text(out, PICK(prng, others));
        } else if (choice == 4 && depth < 3) {
            buf_text(out, PICK(prng, groups));
            depth++;
        } else {
            buf_text(out, closes ? ")" : PICK(prng, atoms));
            buf_text(out, PICK(prng, quantifiers));
            depth -= closes;
        }
    }
}

TEST(jsonpath_regex, the_automaton_agrees_with_backtracking)
{
    /* A subject does not end in a newline, after which PCRE2's `^` does not match. */
    static const char *const pieces[] = {"a", "a", "b", "A", "B", "é", "É", " ", "\na", "\n-"};
    struct prng prng = prng_seed(1);
    uint64_t match_count = 0;
    for (uint32_t round = 0; round < 5000; round++) {
        const char *problem = NULL;
        bool exceeds_limit = false;
        struct jsonpath_regex_engine *engine = jsonpath_regex_engine(&context, &exceeds_limit);
        struct buf *text = arena_buf(&arena);
        struct regex_backtracker backtracker;
        append_pattern(&prng, text);
        const struct jsonpath_regex *regex = jsonpath_regex_compile(engine, buf_slice(text), NULL,
                                                                    &problem);
        EXPECT_TRUE(regex != NULL && regex->automaton.state_count > 0);
        EXPECT_TRUE(
            jsonpath_regex_compile_backtracker(engine, slice_text(regex->pattern), &backtracker));
        for (uint32_t size = 0; size < 10; size++) {
            text->size = 0;
            for (uint32_t i = 0; i < size; i++) buf_text(text, PICK(&prng, pieces));
            const bool matches = jsonpath_regex_simulate(engine, &regex->automaton,
                                                         buf_slice(text));
            if (matches != jsonpath_regex_backtrack(engine, &backtracker, buf_slice(text)))
                fail_msg("%s on \"%.*s\": %d", regex->pattern, (int)text->size, text->data,
                         matches);
            match_count += matches;
        }
        release();
    }
    EXPECT_TRUE(match_count > 10000 && match_count < 40000);
}

static void abandon(void *target, uint64_t more)
{
    if ((units += more) > 10000) longjmp(*(jmp_buf *)target, 1);
}

/* LeakSanitizer finds memory that did not come from the arena. */
static void expect_abandoned(const char *path)
{
    static jmp_buf target;
    char error[DOCUMENT_ERROR_SIZE];
    const uint64_t used = mem_used();
    if (setjmp(target) == 0) {
        (void)jsonpath_select(&(struct document_context){&arena, abandon, &target},
                              jsonpath_parse(&context, slice_text(path), error),
                              slice_text(text_with_run("[\"", "a", 200000, "!\"]")));
    }
    EXPECT_TRUE(units > 10000 && units < 10100);
    release();
    EXPECT_EQ(mem_used(), used);
}

TEST(jsonpath_regex, a_match_can_be_abandoned)
{
    expect_abandoned("$[?@=~'(\\\\w|aa)+$']");
    expect_abandoned("$[?@=~'(a|aa)+\\\\Z']");
}

/* fuzz_regex.c - any bytes as a regular expression, optionally followed by a zero and a subject. The automaton
 * agrees with PCRE2's backtracking wherever both mean the same. */
#include "node/types/json/jsonpath_regex_inner.h"
#include "storage/base/check.h"

#define SUBJECT_SIZE_MAX 24u
#define UNITS_MAX 100000u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct work {
    uint64_t units;
    bool exceeds_limit;
};

static void charge(void *argument, uint64_t units)
{
    struct work *work = argument;
    work->exceeds_limit |= (work->units += units) > UNITS_MAX;
}

/* PCRE2 has its own rules for properties, POSIX classes, and `^` after the last newline. */
static bool is_comparable(struct slice pattern, struct slice subject)
{
    static const char *const constructs[] = {"\\p", "\\P", "[:"};
    for (size_t i = 0; i < sizeof constructs / sizeof constructs[0]; i++) {
        if (memmem(pattern.data, pattern.size, constructs[i], 2) != NULL) return false;
    }
    for (uint64_t i = 0; i < subject.size; i++) {
        const uint8_t byte = subject.data[i];
        if (byte >= 0x7F || (byte < ' ' && (byte != '\n' || i + 1 == subject.size))) return false;
    }
    return subject.size <= SUBJECT_SIZE_MAX;
}

static void check_pattern(struct jsonpath_regex_engine *engine, struct slice pattern,
                          struct slice subject)
{
    const char *problem = NULL;
    const struct jsonpath_regex *regex = jsonpath_regex_compile(engine, pattern, NULL, &problem);
    CHECK((regex == NULL) == (problem != NULL));
    if (regex == NULL || regex->backtracker.code != NULL) return;

    const bool matches = jsonpath_regex_simulate(engine, &regex->automaton, subject);
    if (!is_comparable(pattern, subject) || jsonpath_regex_needs_release_0_6(engine, regex)) return;
    struct regex_backtracker backtracker;
    CHECK(jsonpath_regex_compile_backtracker(engine, slice_of(regex->pattern, regex->size),
                                             &backtracker));
    const bool expected = jsonpath_regex_backtrack(engine, &backtracker, subject);
    if (!*engine->exceeds_limit) CHECK(matches == expected);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct work work = {0};
    struct arena arena = {0};
    struct arena_block *blocks = NULL;
    const struct document_context context = {&arena, charge, &work};
    const uint8_t *zero = memchr(data, 0, size);
    const uint64_t pattern_size = zero != NULL ? (uint64_t)(zero - data) : size;
    check_pattern(
        jsonpath_regex_engine(&context, &work.exceeds_limit), slice_of(data, pattern_size),
        zero != NULL ? slice_of(zero + 1, size - pattern_size - 1) : slice_text("ab Aa-1\nb_"));
    for (arena_close(&arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
    return 0;
}

#include "node/types/json/jsonpath_regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <stdlib.h>

#include "node/types/json/document_inner.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"

#define NESTING_MAX 64u /* The compiler recurses. */
#define HEAP_KIB_MAX 8192u
#define PROBLEM_SIZE 120u

/* A step compares one byte of the subject with one byte of the pattern. */
#define STEPS_PER_UNIT 256u
#define STEPS_PER_ITEM 32u
#define STEPS_PER_FOLD 2u
#define UNINTERRUPTED_STEPS_MAX (8u * MIB)
#define COMPILE_STEPS_MIN (UNINTERRUPTED_STEPS_MAX / 16) /* Repeated groups make long code. */

#define OPTIONS                                                                                    \
    (PCRE2_UTF | PCRE2_UCP | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C |                      \
     PCRE2_NO_AUTO_CAPTURE | PCRE2_AUTO_CALLOUT)

struct jsonpath_regex {
    pcre2_code *code;
    uint64_t item_size_max;
    char pattern[]; /* Terminated. */
};

struct block {
    struct block *next;
    uint64_t size;
};

struct jsonpath_regex_engine {
    const struct document_context *context;
    bool *exceeds_limit;
    struct block *free_blocks;
    pcre2_compile_context *compiler;
    pcre2_match_context *matcher;
    pcre2_match_data *match;
    char problem[PROBLEM_SIZE];
    void *decoded; /* The memory of the last result of decode(). */

    /* The last argument and result of jsonpath_regex_of(). */
    struct slice cached_string;
    struct jsonpath_regex *cached;

    /* The running match, at its last item. */
    const struct jsonpath_regex *regex;
    uint64_t position, item_size;
    uint64_t steps; /* Not charged yet. */
};

/* ---- memory ---------------------------------------------------------------------------------- */

/* Sizes are powers of two, so few blocks are ever free. */
static void *allocate(size_t size, void *argument)
{
    struct jsonpath_regex_engine *engine = argument;
    uint64_t rounded = 64;
    while (rounded < size) rounded *= 2;
    for (struct block **link = &engine->free_blocks; *link != NULL; link = &(*link)->next) {
        struct block *block = *link;
        if (block->size != rounded) continue;
        *link = block->next;
        return block + 1;
    }
    struct block *block = arena_alloc(engine->context->arena, sizeof *block + rounded);
    block->size = rounded;
    return block + 1;
}

static void release(void *memory, void *argument)
{
    struct jsonpath_regex_engine *engine = argument;
    if (memory == NULL) return;
    struct block *block = (struct block *)memory - 1;
    block->next = engine->free_blocks;
    engine->free_blocks = block;
}

static void release_regex(struct jsonpath_regex_engine *engine, struct jsonpath_regex *regex)
{
    if (regex != NULL) pcre2_code_free(regex->code);
    release(regex, engine);
}

/* Like document_string(), but valid only until the next call: a filter may test one string very often. */
static struct slice decode(struct jsonpath_regex_engine *engine, struct slice string)
{
    release(engine->decoded, engine);
    engine->decoded = allocate(string.size, engine);
    return document_string_into(engine->context, string, engine->decoded);
}

/* ---- compiling ------------------------------------------------------------------------------- */

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* An upper bound. To ignore case, the compiler looks up every code point of a range. */
static uint64_t folding_steps(const char *pattern, uint64_t size)
{
    bool ignores_case = false;
    uint64_t range_count = 0;
    uint64_t range_size = 0x800;
    for (const char *at = pattern; at < pattern + size; at++) {
        if (begins(at, "(?")) ignores_case |= at[strcspn(at, "i:<)")] == 'i';
        range_count += *at == '-';
        if ((uint8_t)*at >= 0xE0 && range_size < 0x10000) range_size = 0x10000;
        if ((uint8_t)*at >= 0xF0 || begins(at, "\\x{") || begins(at, "\\o") || begins(at, "\\N"))
            range_size = 0x110000;
    }
    return ignores_case ? STEPS_PER_FOLD * range_count * range_size : 0;
}

bool jsonpath_regex_add_cost(struct slice pattern, uint64_t *cost)
{
    char terminated[JSONPATH_REGEX_SIZE_MAX + 1] = {0};
    if (pattern.size > JSONPATH_REGEX_SIZE_MAX) return false;
    memcpy(terminated, pattern.data, pattern.size);
    const uint64_t steps = folding_steps(terminated, pattern.size);
    *cost += steps > COMPILE_STEPS_MIN ? steps : COMPILE_STEPS_MIN;
    return *cost <= UNINTERRUPTED_STEPS_MAX;
}

/* Of the special groups, only those with a name or with flags are supported. */
static bool is_supported(const char *item)
{
    if (!begins(item, "(?"))
        return !begins(item, "(*") && !begins(item, "\\X") && !begins(item, "\\g");
    if (item[2] == '<') return strchr("=!*", item[3]) == NULL;
    return begins(item, "(?P<") || strchr(":)", item[2 + strspn(item + 2, "imsxU-")]) != NULL;
}

static int inspect_item(pcre2_callout_enumerate_block *item, void *argument)
{
    struct jsonpath_regex *regex = argument;
    if (item->next_item_length > regex->item_size_max)
        regex->item_size_max = item->next_item_length;
    return !is_supported(regex->pattern + item->pattern_position);
}

/* Sets regex.code. Returns NULL, or what is wrong. */
static const char *translate(struct jsonpath_regex_engine *engine, struct jsonpath_regex *regex,
                             uint64_t size)
{
    const uint64_t steps = folding_steps(regex->pattern, size);
    if (steps > UNINTERRUPTED_STEPS_MAX) {
        *engine->exceeds_limit = true;
        return "a regular expression that ignores case has too many wide ranges";
    }

    int error = 0;
    size_t offset = 0;
    document_charge(engine->context, 4 + size + steps / STEPS_PER_UNIT);
    regex->code = pcre2_compile((const uint8_t *)regex->pattern, size, OPTIONS, &error, &offset,
                                engine->compiler);
    if (regex->code == NULL) {
        *engine->exceeds_limit |= error == PCRE2_ERROR_PATTERN_TOO_LARGE ||
                                  error == PCRE2_ERROR_QUANTIFIER_TOO_BIG ||
                                  error == PCRE2_ERROR_PARENTHESES_NEST_TOO_DEEP;
        /* A truncated message is still terminated. */
        (void)pcre2_get_error_message(error, (uint8_t *)engine->problem, PROBLEM_SIZE);
        return engine->problem;
    }

    uint32_t backreference = 0;
    size_t code_size = 0;
    CHECK(pcre2_pattern_info(regex->code, PCRE2_INFO_BACKREFMAX, &backreference) == 0);
    CHECK(pcre2_pattern_info(regex->code, PCRE2_INFO_SIZE, &code_size) == 0);
    document_charge(engine->context, code_size / 8);
    if (backreference > 0 || pcre2_callout_enumerate(regex->code, inspect_item, regex) != 0)
        return "lookaround, backreferences and other Perl extensions are not supported";
    return NULL;
}

static struct jsonpath_regex *compile(struct jsonpath_regex_engine *engine, struct slice pattern,
                                      const char **problem)
{
    if (pattern.size > JSONPATH_REGEX_SIZE_MAX) {
        *engine->exceeds_limit = true;
        *problem = "a regular expression has more than 1024 bytes";
        return NULL;
    }
    struct jsonpath_regex *regex = allocate(sizeof *regex + pattern.size + 1, engine);
    *regex = (struct jsonpath_regex){.item_size_max = 1};
    memcpy(regex->pattern, pattern.data, pattern.size);
    regex->pattern[pattern.size] = 0;
    *problem = translate(engine, regex, pattern.size);
    if (*problem == NULL) return regex;
    release_regex(engine, regex);
    return NULL;
}

const struct jsonpath_regex *jsonpath_regex_compile(struct jsonpath_regex_engine *engine,
                                                    struct slice pattern, const char **problem)
{
    return compile(engine, pattern, problem);
}

const struct jsonpath_regex *jsonpath_regex_of(struct jsonpath_regex_engine *engine,
                                               struct slice string)
{
    const char *problem = NULL;
    if (slice_equal(string, engine->cached_string)) return engine->cached;
    release_regex(engine, engine->cached);
    engine->cached_string = string;
    engine->cached = compile(engine, decode(engine, string), &problem);
    return engine->cached;
}

/* ---- matching -------------------------------------------------------------------------------- */

/* An item such as `a{500}` can fail after many characters, without having advanced. Returns a bound on their number. */
static uint64_t repeat_count(const char *item, uint64_t size)
{
    uint64_t count = 1;
    for (uint64_t at = 0; at < size; at++) {
        if (item[at] == '{') count += (uint16_t)strtoul(item + at + 1, NULL, 10);
    }
    return count;
}

static int charge_item(pcre2_callout_block *item, void *argument)
{
    struct jsonpath_regex_engine *engine = argument;
    const uint64_t position = item->current_position;
    const uint64_t left = item->subject_length - position;
    const uint64_t count = repeat_count(engine->regex->pattern + item->pattern_position,
                                        item->next_item_length);
    if (position > engine->position)
        engine->steps += (position - engine->position) * engine->item_size;
    engine->position = position;
    engine->item_size = item->next_item_length;
    engine->steps += STEPS_PER_ITEM + engine->regex->item_size_max +
                     (count < left ? count : left) * engine->item_size;

    document_charge(engine->context, engine->steps / STEPS_PER_UNIT);
    engine->steps %= STEPS_PER_UNIT;
    return *engine->exceeds_limit ? PCRE2_ERROR_CALLOUT : 0;
}

bool jsonpath_regex_matches(struct jsonpath_regex_engine *engine,
                            const struct jsonpath_regex *regex, struct slice string)
{
    const struct slice subject = decode(engine, string);
    *engine->exceeds_limit |= subject.size * regex->item_size_max > UNINTERRUPTED_STEPS_MAX;
    if (*engine->exceeds_limit) return false;
    document_charge(engine->context, 1 + subject.size / STEPS_PER_UNIT);
    engine->regex = regex;
    engine->position = engine->item_size = 0;
    const int result = pcre2_match(regex->code, subject.data, subject.size, 0, 0, engine->match,
                                   engine->matcher);
    *engine->exceeds_limit |= result < 0 && result != PCRE2_ERROR_NOMATCH;
    return result >= 0;
}

struct jsonpath_regex_engine *jsonpath_regex_engine(const struct document_context *context,
                                                    bool *exceeds_limit)
{
    struct jsonpath_regex_engine *engine = arena_alloc(context->arena, sizeof *engine);
    *engine = (struct jsonpath_regex_engine){.context = context, .exceeds_limit = exceeds_limit};
    pcre2_general_context *memory = pcre2_general_context_create(allocate, release, engine);
    engine->compiler = pcre2_compile_context_create(memory);
    engine->matcher = pcre2_match_context_create(memory);
    engine->match = pcre2_match_data_create(1, memory);
    CHECK(pcre2_set_newline(engine->compiler, PCRE2_NEWLINE_LF) == 0);
    CHECK(pcre2_set_parens_nest_limit(engine->compiler, NESTING_MAX) == 0);
    CHECK(pcre2_set_heap_limit(engine->matcher, HEAP_KIB_MAX) == 0);
    CHECK(pcre2_set_callout(engine->matcher, charge_item, engine) == 0);
    return engine;
}

/* jsonpath_regex.c - the memory and the limits of regular expressions, and the choice of a matcher. */
#include "node/types/json/jsonpath_regex_inner.h"

#include "node/types/json/document_inner.h"
#include "storage/base/check.h"

#define HEAP_KIB_MAX 8192u
/* Repeated groups make long code. */
#define COMPILE_STEPS_MIN (REGEX_UNINTERRUPTED_STEPS_MAX / 16)

struct regex_block {
    struct regex_block *next;
    uint64_t size;
};

/* ---- memory ---------------------------------------------------------------------------------- */

/* Sizes are powers of two, so few blocks are ever free. */
void *jsonpath_regex_allocate(struct jsonpath_regex_engine *engine, uint64_t size)
{
    uint64_t rounded = 64;
    while (rounded < size) rounded *= 2;
    for (struct regex_block **link = &engine->free_blocks; *link != NULL; link = &(*link)->next) {
        struct regex_block *block = *link;
        if (block->size != rounded) continue;
        *link = block->next;
        return block + 1;
    }
    struct regex_block *block = arena_alloc(engine->context->arena, sizeof *block + rounded);
    block->size = rounded;
    return block + 1;
}

void jsonpath_regex_release(struct jsonpath_regex_engine *engine, void *memory)
{
    if (memory == NULL) return;
    struct regex_block *block = (struct regex_block *)memory - 1;
    block->next = engine->free_blocks;
    engine->free_blocks = block;
}

void *jsonpath_regex_grow(struct jsonpath_regex_engine *engine, void *items, uint64_t item_size,
                          uint64_t count, uint64_t more)
{
    const uint64_t size = (count + more) * item_size;
    if (items == NULL) return jsonpath_regex_allocate(engine, size);
    if (((struct regex_block *)items - 1)->size >= size) return items;
    void *larger = memcpy(jsonpath_regex_allocate(engine, size), items, count * item_size);
    jsonpath_regex_release(engine, items);
    return larger;
}

static void *allocate_for_pcre2(size_t size, void *engine)
{
    return jsonpath_regex_allocate(engine, size);
}

static void release_for_pcre2(void *memory, void *engine)
{
    jsonpath_regex_release(engine, memory);
}

static void release_regex(struct jsonpath_regex_engine *engine, struct jsonpath_regex *regex)
{
    if (regex == NULL) return;
    jsonpath_regex_close_automaton(engine, &regex->automaton);
    pcre2_code_free(regex->backtracker.code);
    jsonpath_regex_release(engine, regex);
}

/* Like document_string(), but valid only until the next call: a filter may test one string very often. */
static struct slice decode(struct jsonpath_regex_engine *engine, struct slice string)
{
    jsonpath_regex_release(engine, engine->decoded);
    engine->decoded = jsonpath_regex_allocate(engine, string.size);
    return document_string_into(engine->context, string, engine->decoded);
}

/* ---- compiling ------------------------------------------------------------------------------- */

/* The upper bound of release 0.5. Stored definitions were accepted by it, so it must not grow. */
static uint64_t folding_steps(const char *pattern, uint64_t size)
{
    bool ignores_case = false;
    uint64_t range_count = 0;
    uint64_t range_size = 0x800;
    for (const char *at = pattern; at < pattern + size; at++) {
        if (regex_begins(at, "(?")) ignores_case |= at[strcspn(at, "i:<)")] == 'i';
        range_count += *at == '-';
        if ((uint8_t)*at >= 0xE0 && range_size < 0x10000) range_size = 0x10000;
        if ((uint8_t)*at >= 0xF0 || regex_begins(at, "\\x{") || regex_begins(at, "\\o") ||
            regex_begins(at, "\\N"))
            range_size = 0x110000;
    }
    return ignores_case ? REGEX_STEPS_PER_FOLD * range_count * range_size : 0;
}

/* True if release 0.5 accepts the pattern of @regex. The caller frees backtracker.code. */
static bool compile_as_0_5(struct jsonpath_regex_engine *engine, const struct jsonpath_regex *regex,
                           struct regex_backtracker *backtracker)
{
    const uint64_t steps = folding_steps(regex->pattern, regex->size);
    if (steps > REGEX_UNINTERRUPTED_STEPS_MAX) return false;
    document_charge(engine->context, steps / REGEX_STEPS_PER_UNIT);
    return jsonpath_regex_compile_backtracker(engine, slice_of(regex->pattern, regex->size),
                                              backtracker);
}

static struct regex_problem translate(struct jsonpath_regex_engine *engine,
                                      struct jsonpath_regex *regex, uint64_t *cost)
{
    uint64_t steps = 0;
    struct regex_problem problem = jsonpath_regex_parse(
        engine, slice_of(regex->pattern, regex->size), &steps, &regex->automaton);
    if (problem.text != NULL) {
        jsonpath_regex_close_automaton(engine, &regex->automaton);
        if (!compile_as_0_5(engine, regex, &regex->backtracker)) return problem;
        problem = (struct regex_problem){0};
        steps = 0;
    }
    if (cost == NULL) return problem;

    /* Only a range that ends in `\u` or `\U` exceeds the estimate, so a definition that both releases can parse has the
     * same cost in both. */
    const uint64_t estimate = folding_steps(regex->pattern, regex->size);
    if (steps < estimate) steps = estimate;
    *cost += steps > COMPILE_STEPS_MIN ? steps : COMPILE_STEPS_MIN;
    if (*cost > REGEX_UNINTERRUPTED_STEPS_MAX)
        problem.text = "an index has at most 16 regular expressions, and fewer if they ignore case "
                       "in wide ranges";
    return problem;
}

static struct jsonpath_regex *compile(struct jsonpath_regex_engine *engine, struct slice pattern,
                                      uint64_t *cost, const char **problem)
{
    if (pattern.size > JSONPATH_REGEX_SIZE_MAX) {
        *engine->exceeds_limit = true;
        *problem = "a regular expression has more than 1024 bytes";
        return NULL;
    }
    struct jsonpath_regex *regex = jsonpath_regex_allocate(engine,
                                                           sizeof *regex + pattern.size + 1);
    *regex = (struct jsonpath_regex){.size = pattern.size};
    memcpy(regex->pattern, pattern.data, pattern.size);
    regex->pattern[pattern.size] = 0;

    const struct regex_problem found = translate(engine, regex, cost);
    *engine->exceeds_limit |= found.is_limit;
    *problem = found.text;
    if (found.text == NULL) return regex;
    release_regex(engine, regex);
    return NULL;
}

const struct jsonpath_regex *jsonpath_regex_compile(struct jsonpath_regex_engine *engine,
                                                    struct slice pattern, uint64_t *cost,
                                                    const char **problem)
{
    return compile(engine, pattern, cost, problem);
}

bool jsonpath_regex_needs_release_0_6(struct jsonpath_regex_engine *engine,
                                      const struct jsonpath_regex *regex)
{
    struct regex_backtracker backtracker = {0};
    if (regex->backtracker.code != NULL) return false;
    const bool is_accepted = compile_as_0_5(engine, regex, &backtracker);
    pcre2_code_free(backtracker.code);
    return !is_accepted;
}

const struct jsonpath_regex *jsonpath_regex_of(struct jsonpath_regex_engine *engine,
                                               struct slice string)
{
    const char *problem = NULL;
    if (slice_equal(string, engine->cached_string)) return engine->cached;
    release_regex(engine, engine->cached);
    engine->cached_string = string;
    engine->cached = compile(engine, decode(engine, string), NULL, &problem);
    return engine->cached;
}

/* ---- matching -------------------------------------------------------------------------------- */

bool jsonpath_regex_matches(struct jsonpath_regex_engine *engine,
                            const struct jsonpath_regex *regex, struct slice string)
{
    const struct slice subject = decode(engine, string);
    return regex->backtracker.code != NULL
               ? jsonpath_regex_backtrack(engine, &regex->backtracker, subject)
               : jsonpath_regex_simulate(engine, &regex->automaton, subject);
}

struct jsonpath_regex_engine *jsonpath_regex_engine(const struct document_context *context,
                                                    bool *exceeds_limit)
{
    struct jsonpath_regex_engine *engine = arena_alloc(context->arena, sizeof *engine);
    *engine = (struct jsonpath_regex_engine){.context = context,
                                             .exceeds_limit = exceeds_limit,
                                             .members = arena_buf(context->arena),
                                             .complements = arena_buf(context->arena)};
    pcre2_general_context *memory = pcre2_general_context_create(allocate_for_pcre2,
                                                                 release_for_pcre2, engine);
    engine->compiler = pcre2_compile_context_create(memory);
    engine->matcher = pcre2_match_context_create(memory);
    engine->match = pcre2_match_data_create(1, memory);
    CHECK(pcre2_set_newline(engine->compiler, PCRE2_NEWLINE_LF) == 0);
    CHECK(pcre2_set_parens_nest_limit(engine->compiler, REGEX_NESTING_MAX) == 0);
    CHECK(pcre2_set_heap_limit(engine->matcher, HEAP_KIB_MAX) == 0);
    return engine;
}

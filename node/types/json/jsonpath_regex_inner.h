/* jsonpath_regex_inner.h - what the parser and the two matchers of regular expressions share. */
#ifndef KV_TYPES_JSON_JSONPATH_REGEX_INNER_H
#define KV_TYPES_JSON_JSONPATH_REGEX_INNER_H

#include "node/types/json/jsonpath_regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "storage/base/limits.h"

#define REGEX_NESTING_MAX 64u
#define REGEX_STATES_MAX 16384u
#define REGEX_NO_CHARACTER (-1)

/* A step of PCRE2 compares one byte of the subject with one byte of the pattern. */
#define REGEX_STEPS_PER_UNIT 256u
#define REGEX_STEPS_PER_FOLD 2u /* To ignore case, PCRE2 looks up every code point of a range. */
#define REGEX_UNINTERRUPTED_STEPS_MAX (8u * MIB)

/* If its condition holds, a state leads to the one that follows it. */
enum regex_opcode {
    REGEX_CHARACTER, /* Consumes the code point in the argument. */
    REGEX_CLASS,     /* Consumes a member of the class with that number. */
    REGEX_ANY,       /* Consumes any character except the argument. */
    REGEX_SPLIT,     /* Also leads to the state at the distance in the argument. */
    REGEX_JUMP,      /* Only leads there. */
    REGEX_TEXT_START,
    REGEX_TEXT_END,
    REGEX_LINE_START,
    REGEX_LINE_END,
    REGEX_BOUNDARY, /* Exactly one of the adjacent characters is in the class. */
    REGEX_NO_BOUNDARY,
    REGEX_MATCH,
};

struct regex_state {
    enum regex_opcode opcode;
    int32_t argument;
};

struct regex_ascii_set {
    uint64_t bits[2];
};

struct regex_class {
    struct slice source; /* With `flags`, this identifies the class within its pattern. */
    uint32_t flags;
    uint32_t size;    /* Of its text for PCRE2, which bounds the steps of a test. */
    pcre2_code *code; /* Matches a run of members. */
    struct regex_ascii_set ascii;
};

struct regex_automaton {
    struct regex_state *states; /* The first is the initial state. */
    struct regex_class *classes;
    uint32_t state_count, class_count;
    bool is_anchored;             /* A match can start only at the start of the subject. */
    struct regex_ascii_set first; /* No match starts at a later ASCII character outside this set. */
};

struct regex_backtracker {
    pcre2_code *code;
    const char *pattern;
    uint64_t item_size_max;
};

/* Has either states or the backtracker's code. */
struct jsonpath_regex {
    struct regex_automaton automaton;
    struct regex_backtracker backtracker;
    uint64_t size;
    char pattern[]; /* Terminated. */
};

struct regex_problem {
    const char *text; /* Static. NULL: none. */
    bool is_limit;
};

struct jsonpath_regex_engine {
    const struct document_context *context;
    bool *exceeds_limit;
    struct regex_block *free_blocks;
    pcre2_compile_context *compiler;
    pcre2_match_context *matcher;
    pcre2_match_data *match;
    struct buf *members, *complements; /* The class that is being parsed. */
    void *decoded;                     /* The memory of the last decoded string. */

    /* The last argument and result of jsonpath_regex_of(). */
    struct slice cached_string;
    struct jsonpath_regex *cached;

    /* The memory of the automaton's matches. Each array has `state_capacity` items. */
    uint64_t *visits; /* The last `generation` in which each state was reached. */
    uint32_t *stacks[2];
    uint32_t state_capacity;
    uint64_t generation;
    struct regex_test *tests; /* A cache for characters outside ASCII. NULL until it is needed. */
};

static inline bool regex_ascii_has(const struct regex_ascii_set *set, uint32_t character)
{
    return (set->bits[character / 64] >> character % 64 & 1) != 0;
}

static inline void regex_ascii_add(struct regex_ascii_set *set, uint32_t character)
{
    set->bits[character / 64] |= UINT64_C(1) << character % 64;
}

static inline bool regex_begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* jsonpath_regex.c. Released memory is reused, since a filter may compile a pattern for each item. */
void *jsonpath_regex_allocate(struct jsonpath_regex_engine *engine, uint64_t size);
void jsonpath_regex_release(struct jsonpath_regex_engine *engine, void *memory);
/* Makes room for @more items in an array that has @count. Returns the array, which may have moved. */
void *jsonpath_regex_grow(struct jsonpath_regex_engine *engine, void *items, uint64_t item_size,
                          uint64_t count, uint64_t more);

/* jsonpath_regex_parse.c. @pattern is terminated, and @automaton borrows from it. Adds the work of case folding to
 * @steps. After a problem, @automaton must still be closed. */
struct regex_problem jsonpath_regex_parse(struct jsonpath_regex_engine *engine,
                                          struct slice pattern, uint64_t *steps,
                                          struct regex_automaton *automaton);

/* jsonpath_regex_automaton.c. Compiles the class `(?:text)`. False if PCRE2 rejects it. */
bool jsonpath_regex_compile_class(struct jsonpath_regex_engine *engine, struct slice text,
                                  uint32_t options, struct regex_class *class);
/* Computes where the complete @automaton can start. */
void jsonpath_regex_analyze(struct jsonpath_regex_engine *engine,
                            struct regex_automaton *automaton);
bool jsonpath_regex_simulate(struct jsonpath_regex_engine *engine,
                             const struct regex_automaton *automaton, struct slice subject);
void jsonpath_regex_close_automaton(struct jsonpath_regex_engine *engine,
                                    struct regex_automaton *automaton);

/* jsonpath_regex_backtrack.c. True if release 0.5 accepts the terminated @pattern, from which @backtracker borrows.
 * The caller frees backtracker.code. */
bool jsonpath_regex_compile_backtracker(struct jsonpath_regex_engine *engine, struct slice pattern,
                                        struct regex_backtracker *backtracker);
bool jsonpath_regex_backtrack(struct jsonpath_regex_engine *engine,
                              const struct regex_backtracker *backtracker, struct slice subject);

#endif

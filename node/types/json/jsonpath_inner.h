/* jsonpath_inner.h - a compiled path, which jsonpath_parse.c builds and jsonpath.c evaluates. */
#ifndef KV_TYPES_JSON_JSONPATH_INNER_H
#define KV_TYPES_JSON_JSONPATH_INNER_H

#include "node/types/json/document_inner.h"
#include "node/types/json/jsonpath.h"
#include "node/types/json/jsonpath_regex.h"

/* Pending operators and parentheses. The results of a filter's tests therefore fit in the bits of a u64. */
#define JSONPATH_NESTING_MAX 32u

enum jsonpath_step_kind {
    STEP_NAME,
    STEP_INDEX,
    STEP_SLICE,
    STEP_WILDCARD,
    STEP_DESCENDANTS, /* A value and all containers in it. Another step always follows. */
    STEP_FILTER,
};

struct jsonpath_step {
    enum jsonpath_step_kind kind;
    bool is_alternative; /* It forms a union with the previous step. */
    struct slice name;   /* A canonical JSON string. */
    /* Array indexes, which count from the end if negative. For a filter, its range of instructions. */
    int64_t begin, end, stride;
};

struct jsonpath_operand {
    struct slice literal; /* Canonical text; empty for a path. */
    bool is_absolute;
    uint32_t first_step, step_count; /* In jsonpath.operand_steps, which has no filters. */
};

enum jsonpath_opcode {
    OPCODE_NOT,
    OPCODE_AND,
    OPCODE_OR,
    OPCODE_EXISTS,
    OPCODE_MATCHES,
    OPCODE_EQUAL,
    OPCODE_NOT_EQUAL,
    OPCODE_LESS,
    OPCODE_LESS_OR_EQUAL,
    OPCODE_GREATER,
    OPCODE_GREATER_OR_EQUAL,
};

/* A filter is a sequence of these in postfix order. */
struct jsonpath_instruction {
    enum jsonpath_opcode opcode;
    struct jsonpath_operand operands[2];
    const struct jsonpath_regex *regex; /* Of OPCODE_MATCHES with a literal string. */
};

struct jsonpath {
    struct slice text;
    bool is_legacy, needs_release_0_6;
    struct jsonpath_step *steps, *operand_steps;
    uint32_t step_count;
    struct jsonpath_instruction *instructions;
    uint32_t instruction_count, regex_count;
};

#endif

/* expression.h - the expressions of APPLY and FILTER in FT.AGGREGATE: numbers, strings, properties, arithmetic,
 * comparisons, logic, and functions (expression_function.h). */
#ifndef KV_SEARCH_EXPRESSION_H
#define KV_SEARCH_EXPRESSION_H

#include "node/search/arguments.h"
#include "node/search/cell.h"
#include "node/search/schema.h"

#define EXPRESSION_SIZE_MAX (64u * 1024u)
#define EXPRESSION_MEMORY_MAX (64u * 1024u * 1024u) /* Bytes that one evaluation may allocate. */

struct expression_step {
    uint8_t operation;
    bool is_property; /* Its constant is then the name, and the caller sets `slot`. */
    uint32_t slot;
    struct cell constant;
    const struct expression_function *function;
    uint32_t argument_count;
};

/* In postfix order. */
struct expression {
    struct expression_step *steps;
    uint32_t count;
    struct cell *stack;
    struct expression_call *call;
};

/* @expression borrows from @text and the arena. False: @error has the reply. */
bool expression_parse(const struct document_context *context, struct slice text,
                      enum schema_version version, struct expression *expression,
                      char error[ARGUMENTS_ERROR_SIZE]);
/* Arithmetic on anything but numbers gives no value, and a comparison with no value is false, except for !=. The
 * result borrows from @row, @expression or the arena of @context, which need not be the one that parsed it. */
struct cell expression_evaluate(const struct document_context *context,
                                const struct expression *expression, const struct cell *row);
/* The error reply if the last evaluation failed, which then gave no value; otherwise NULL. */
const char *expression_error(const struct expression *expression);
bool expression_is_true(const struct cell *cell);

#endif

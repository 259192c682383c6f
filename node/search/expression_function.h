/* expression_function.h - the functions that expressions call. See docs/reference/search-expressions.md.
 *
 *   expression_function.c  lookup, and the functions of numbers and locations
 *   expression_text.c      strings
 *   expression_time.c      dates */
#ifndef KV_SEARCH_EXPRESSION_FUNCTION_H
#define KV_SEARCH_EXPRESSION_FUNCTION_H

#include <time.h>

#include "node/search/expression.h"

/* The state of one evaluation, with the arguments of its current call. */
struct expression_call {
    const struct document_context *context;
    const struct cell *args;
    uint32_t count;
    struct buf *scratch; /* Empty at the start of a call. */
    uint64_t size_left;  /* Bytes that the evaluation may still allocate. */
    const char *error;   /* A whole error reply; NULL: none. */
};

struct expression_function {
    const char *name;
    /* A letter for each parameter: t for text, n for a number or numeric text, and a for anything. Those in upper case
     * are optional, and a final * allows any further arguments. */
    const char *parameters;
    /* Exactly one of these is set. */
    struct cell (*of_cells)(struct expression_call *call);
    double (*of_number)(double number);
    double (*of_date)(struct tm date);
};

/* Each table ends with a row without a name. */
extern const struct expression_function expression_text_functions[];
extern const struct expression_function expression_time_functions[];

/* Ignores case. NULL: there is no such function. */
const struct expression_function *expression_function_find(struct slice name);
bool expression_function_accepts(const struct expression_function *function, uint32_t count);
/* An argument of the wrong type gives no value. */
struct cell expression_function_call(const struct expression_function *function,
                                     struct expression_call *call);
/* Call before allocating @size bytes. False: the evaluation has failed. */
bool expression_function_reserve(struct expression_call *call, uint64_t size);
/* Returns a copy of @text in the arena, or no value if the evaluation has failed. */
struct cell expression_function_copy(struct expression_call *call, struct slice text);

/* Converts a Unix time to UTC. False if it is out of range. */
bool expression_time_date(double seconds, struct tm *date);

#endif

/* document.h - JSON documents in canonical text form.
 *
 * A document is stored as canonical text: valid JSON without white space or duplicate member names, with one spelling
 * for each string and number. There is no tree. A value is a slice of that text, and a change is a splice, so a command
 * needs about as much memory as the text has.
 *
 * Only document_parse() validates. The other functions expect canonical text, but stay within any slice. */
#ifndef KV_TYPES_JSON_DOCUMENT_H
#define KV_TYPES_JSON_DOCUMENT_H

#include "node/runtime/arena.h"

#define DOCUMENT_DEPTH_MAX 128u
#define DOCUMENT_ERROR_SIZE 192u
#define DOCUMENT_NUMBER_SIZE 32u /* Holds any canonical number. */

/* Where the functions of this directory get memory, and report their work. */
struct document_context {
    struct arena *arena;
    /* Called with about every 250 ns of work (node/engine/batch/work_budget.h), in portions. It may pause or never
     * return, so all memory comes from the arena. NULL: work is not counted. */
    void (*charge)(void *argument, uint64_t units);
    void *argument;
};

static inline void document_charge(const struct document_context *context, uint64_t units)
{
    if (units > 0 && context->charge != NULL) context->charge(context->argument, units);
}

enum document_kind {
    DOCUMENT_NULL,
    DOCUMENT_BOOLEAN,
    DOCUMENT_INTEGER,
    DOCUMENT_NUMBER, /* It has a fraction or an exponent. */
    DOCUMENT_STRING,
    DOCUMENT_ARRAY,
    DOCUMENT_OBJECT,
};

/* Appends the canonical form of @text to @out. False: @error says what is wrong and where, without an error code. */
bool document_parse(const struct document_context *context, struct slice text, struct buf *out,
                    char error[DOCUMENT_ERROR_SIZE]);

enum document_kind document_kind_of(struct slice value);
static inline bool document_is_number(struct slice value)
{
    const enum document_kind kind = document_kind_of(value);
    return kind == DOCUMENT_INTEGER || kind == DOCUMENT_NUMBER;
}
/* The bytes of a string, without quotes or escapes. Borrows from @value or the arena. */
struct slice document_string(const struct document_context *context, struct slice value);
double document_number(struct slice value);

/* Iterates over the elements of an array or the members of an object. */
struct document_iterator {
    struct slice rest;
    bool is_object;
};
struct document_iterator document_iterate(struct slice container);
/* False at the end. @name, which may be NULL, receives a member's name as a JSON string. */
bool document_next(const struct document_context *context, struct document_iterator *iterator,
                   struct slice *name, struct slice *value);
/* Advances by at most @count items, and returns the text of those, which commas separate. */
struct slice document_take(const struct document_context *context,
                           struct document_iterator *iterator, uint64_t count);
/* The number of elements or members. */
uint64_t document_count(const struct document_context *context, struct slice container);
/* The largest number of nested containers; 0 for a scalar. */
uint64_t document_depth(const struct document_context *context, struct slice value);

/* Replaces the value of a member that is being removed. No JSON text has these brackets outside a string. */
#define DOCUMENT_HOLE "[}"
/* Appends @text to @out without such members. As in RedisJSON, the last member of the object fills each gap. */
void document_fill_holes(const struct document_context *context, struct slice text,
                         struct buf *out);

/* The order of members does not matter, but 3 and 3.0 differ. */
bool document_equal(const struct document_context *context, struct slice a, struct slice b);
/* Appends to @out the result of applying @patch to @target, as RFC 7396 (JSON Merge Patch) defines. */
void document_merge(const struct document_context *context, struct slice target, struct slice patch,
                    struct buf *out);

enum document_operator { DOCUMENT_ADD, DOCUMENT_MULTIPLY };
/* Combines two numbers. The result borrows from @text. It is an integer if both are, and empty if out of range. */
struct slice document_calculate(const struct document_context *context, struct slice a,
                                enum document_operator operation, struct slice b,
                                char text[DOCUMENT_NUMBER_SIZE]);

struct document_style {
    struct slice indent;  /* Once for each level. */
    struct slice newline; /* Before each item, and before the end of a container that has items. */
    struct slice space;   /* Between a name and its value. */
};
/* Appends @value to @out, with white space. */
void document_format(const struct document_context *context, struct slice value,
                     const struct document_style *style, struct buf *out);

#endif

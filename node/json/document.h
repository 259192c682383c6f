/* document.h - JSON documents in canonical text form.
 *
 * A document is stored as canonical text: valid JSON without white space or duplicate member names, with one spelling
 * for each string and number. There is no tree. A value is a slice of that text, and a change is a splice, so a command
 * needs about as much memory as the text has.
 *
 * Only document_parse() validates. The other functions expect canonical text, but stay within any slice. */
#ifndef KV_JSON_DOCUMENT_H
#define KV_JSON_DOCUMENT_H

#include "node/util/arena.h"

#define DOCUMENT_DEPTH_MAX 128u
#define DOCUMENT_ERROR_SIZE 192u

/* Where the functions of this directory get memory, and report their work. */
struct document_context {
    struct arena *arena;
    /* Called with about every 250 ns of work (node/batch/work_budget.h), in portions. It may pause or never return, so
     * all memory comes from the arena. NULL: work is not counted. */
    void (*charge)(void *argument, uint64_t units);
    void *argument;
};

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

#endif

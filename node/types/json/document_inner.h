/* document_inner.h - internals shared by the source files of document.h and jsonpath.h.
 *
 *   document.c          navigation and formatting
 *   document_parse.c    validation and the canonical form
 *   document_number.c   numbers
 *   document_members.c  operations that look up members by name */
#ifndef KV_TYPES_JSON_DOCUMENT_INNER_H
#define KV_TYPES_JSON_DOCUMENT_INNER_H

#include "node/types/json/document.h"

#define DOCUMENT_BYTES_PER_UNIT 128u
#define DOCUMENT_WINDOW_SIZE 4096u /* A scanner charges its work at least this often. */
#define DOCUMENT_EACH_BYTE(byte) (UINT64_C(0x0101010101010101) * (uint8_t)(byte))

struct document_scanner {
    const struct document_context *context;
    const uint8_t *at, *end;
    uint64_t units_left; /* For the text that remained at the last charge. */
};

static inline struct document_scanner document_scanner_of(const struct document_context *context,
                                                          struct slice text)
{
    const struct reader reader = reader_of(text);
    return (struct document_scanner){context, reader.at, reader.end,
                                     text.size / DOCUMENT_BYTES_PER_UNIT};
}

static inline uint64_t document_scanner_left(const struct document_scanner *scanner)
{
    return (uint64_t)(scanner->end - scanner->at);
}

/* Rounds the remaining size and not the distance, so that many short scans of one text add up. */
static inline void document_scanner_charge(struct document_scanner *scanner)
{
    const uint64_t units = scanner->units_left -
                           document_scanner_left(scanner) / DOCUMENT_BYTES_PER_UNIT;
    scanner->units_left -= units;
    document_charge(scanner->context, units);
}

static inline const uint8_t *document_scanner_window(const struct document_scanner *scanner)
{
    const uint64_t left = document_scanner_left(scanner);
    return scanner->at + (left < DOCUMENT_WINDOW_SIZE ? left : DOCUMENT_WINDOW_SIZE);
}

static inline struct slice document_between(const uint8_t *begin, const uint8_t *end)
{
    return slice_of(begin, (uint64_t)(end - begin));
}

/* A growing array in the arena. Zero-initialized. */
struct document_list {
    struct slice *items;
    uint64_t count, capacity;
};

/* ---- document.c ------------------------------------------------------------------------------ */

void document_list_add(const struct document_context *context, struct document_list *list,
                       struct slice item);
/* Appends @bytes, which may be very large and do not borrow from @out. */
void document_append(const struct document_context *context, struct buf *out, struct slice bytes);
/* The value with which @text begins. */
struct slice document_first(const struct document_context *context, struct slice text);
/* Advances @rest past the next opening bracket, at any depth. @container begins there and ends where @rest does, so it
 * is only fit for iteration. False at the end. */
bool document_next_container(const struct document_context *context, struct slice *rest,
                             struct slice *container);
/* Like document_string(). The result is always in @bytes, which has room for the text between the quotes. */
struct slice document_string_into(const struct document_context *context, struct slice value,
                                  uint8_t *bytes);
/* Decodes the escape sequence with which @text begins, and returns its size; 0 if it is invalid. */
uint32_t document_unescape(struct slice text, uint32_t *point);
/* Returns the size. */
uint32_t document_put_utf8(uint8_t out[4], uint32_t point);

/* ---- document_number.c ----------------------------------------------------------------------- */

struct document_spelling {
    uint32_t source_size;
    uint32_t size; /* 0: the source is canonical. */
    char text[DOCUMENT_NUMBER_SIZE];
};
/* Spells the number with which @text begins. Returns NULL, or what is wrong. */
const char *document_spell_number(const struct document_context *context, struct slice text,
                                  struct document_spelling *spelling);
/* Negative, zero or positive. Two integers are compared exactly. */
int document_compare_numbers(struct slice a, struct slice b);

/* ---- document_members.c ---------------------------------------------------------------------- */

/* The names of an object, sorted. Zero-initialized; its memory is reused for the next object. */
struct document_index {
    struct slice object;
    struct document_list names, spare;
};
/* Indexes @object, and returns true if two of its members have the same name. */
bool document_has_duplicates(const struct document_context *context, struct document_index *index,
                             struct slice object);
/* Appends the indexed object to @out. A repeated name keeps its first position and its last value. */
void document_deduplicate(const struct document_context *context,
                          const struct document_index *index, struct buf *out);

#endif

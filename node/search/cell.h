/* cell.h - a value that rows are sorted by, or that FT.AGGREGATE computes. */
#ifndef KV_SEARCH_CELL_H
#define KV_SEARCH_CELL_H

#include "node/types/json/document.h"

#define CELL_TEXT_SIZE 32u
#define CELL_EXACT_END 0x1p53   /* From here on, several integers round to one double. */
#define CELL_INTEGER_END 0x1p63 /* From here on, a double is printed with an exponent. */

/* In sort order. */
enum cell_kind { CELL_NUMBER, CELL_TEXT, CELL_LIST, CELL_NONE };

struct cell {
    enum cell_kind kind;
    bool is_false;        /* It is JSON's false, which an index of version 1 has as text. */
    bool sorts_as_number; /* It is a JSON number, likewise. */
    double number;        /* Never NaN. */
    /* Of a list: its cells, which are numbers and text. Of a number: empty, or as in cell_spelled(). */
    struct slice text;
};

static inline struct cell cell_none(void)
{
    return (struct cell){.kind = CELL_NONE};
}
/* NaN gives no value. */
struct cell cell_number(double number);
/* Also keeps the @spelling of a 64-bit integer that @number may have rounded, so that it stays exact. */
struct cell cell_spelled(double number, struct slice spelling);
static inline struct cell cell_text(struct slice text)
{
    return (struct cell){.kind = CELL_TEXT, .text = text};
}

/* The value of a number, or of text that is one; otherwise NaN. */
double cell_as_number(const struct cell *cell);
/* Likewise, as a cell. */
struct cell cell_to_number(const struct cell *cell);
/* The exact value of a number minus cell.number. */
int16_t cell_rounding_error(const struct cell *cell);
/* The text, or the number in a form that round-trips; otherwise empty. */
struct slice cell_as_text(const struct cell *cell, char room[CELL_TEXT_SIZE]);
/* A total order, apart from lists, which are all equal. A missing value comes last in both directions. */
int cell_compare(const struct document_context *context, const struct cell *a, const struct cell *b,
                 bool is_descending);

#endif

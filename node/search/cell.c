#include "node/search/cell.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "node/types/score.h"

#define INTEGER_MAX 0x1p63

struct cell cell_number(double number)
{
    return isnan(number) ? cell_none() : (struct cell){.kind = CELL_NUMBER, .number = number};
}

double cell_as_number(const struct cell *cell)
{
    double number = cell->number;
    return cell->kind == CELL_NUMBER ||
                   (cell->kind == CELL_TEXT && score_parse(cell->text, &number))
               ? number
               : NAN;
}

struct slice cell_as_text(const struct cell *cell, char room[CELL_TEXT_SIZE])
{
    if (cell->kind != CELL_NUMBER) return cell->kind == CELL_TEXT ? cell->text : slice_text("");
    if (cell->text.size > 0) return cell->text;
    if (fabs(cell->number) >= INTEGER_MAX || cell->number != trunc(cell->number))
        return slice_of(room, score_text(cell->number, room));
    (void)snprintf(room, CELL_TEXT_SIZE, "%" PRId64, (int64_t)cell->number);
    return slice_text(room);
}

int cell_compare(const struct document_context *context, const struct cell *a, const struct cell *b,
                 bool is_descending)
{
    int order = (a->kind > b->kind) - (a->kind < b->kind);
    if (a->kind == CELL_NONE || b->kind == CELL_NONE) return order;
    if (order == 0 && a->kind == CELL_TEXT) {
        document_charge(context,
                        (a->text.size < b->text.size ? a->text.size : b->text.size) / 1024);
        order = slice_compare(a->text, b->text);
    }
    if (order == 0 && a->kind == CELL_NUMBER)
        order = (a->number > b->number) - (a->number < b->number);
    if (order == 0) return 0;
    return (order > 0) != is_descending ? 1 : -1;
}

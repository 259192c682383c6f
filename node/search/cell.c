#include "node/search/cell.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "node/types/score.h"

struct cell cell_number(double number)
{
    return isnan(number) ? cell_none() : (struct cell){.kind = CELL_NUMBER, .number = number};
}

/* False unless @number is large, and @spelling is an integer with a 64-bit @magnitude and no leading zero. */
static bool parse_large(double number, struct slice spelling, uint64_t *magnitude)
{
    *magnitude = 0;
    if (!isfinite(number) || fabs(number) < CELL_EXACT_END) return false;
    for (uint64_t at = number < 0; at < spelling.size; at++) {
        const uint64_t digit = (uint64_t)spelling.data[at] - '0';
        if (digit > 9 || *magnitude > (UINT64_MAX - digit) / 10) return false;
        *magnitude = *magnitude * 10 + digit;
        if (*magnitude == 0) return false;
    }
    return *magnitude > 0;
}

struct cell cell_spelled(double number, struct slice spelling)
{
    struct cell cell = cell_number(number);
    uint64_t magnitude = 0;
    if (parse_large(number, spelling, &magnitude)) cell.text = spelling;
    return cell;
}

struct cell cell_to_number(const struct cell *cell)
{
    return cell_spelled(cell_as_number(cell), cell->text);
}

int16_t cell_rounding_error(const struct cell *cell)
{
    uint64_t magnitude = 0;
    if (!parse_large(cell->number, cell->text, &magnitude)) return 0;
    /* The largest integers round to 2^64, so the difference is taken modulo that. */
    const uint64_t rounded = (uint64_t)fmod(fabs(cell->number), 0x1p64);
    return (int16_t)(cell->number < 0 ? rounded - magnitude : magnitude - rounded);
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
    if (fabs(cell->number) >= CELL_INTEGER_END || cell->number != trunc(cell->number))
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
    if (order == 0 && a->kind == CELL_NUMBER)
        order = cell_rounding_error(a) - cell_rounding_error(b);
    if (order == 0) return 0;
    return (order > 0) != is_descending ? 1 : -1;
}

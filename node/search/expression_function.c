#include "node/search/expression_function.h"

#include <math.h>

#include "node/search/words.h"
#include "node/types/geo.h"
#include "node/types/score.h"

#define POINT_SIZE_MAX 128u

static struct cell exists(struct expression_call *call)
{
    return cell_number(call->args[0].kind != CELL_NONE);
}

static struct cell choose(struct expression_call *call)
{
    return call->args[expression_is_true(&call->args[0]) ? 1 : 2];
}

static double identity(double number)
{
    return number;
}

/* A comma or a space follows the longitude. */
static bool parse_point(struct slice text, struct geo_point *point)
{
    uint64_t at = 0;
    if (text.size > POINT_SIZE_MAX) return false;
    while (at < text.size && text.data[at] != ',' && text.data[at] != ' ') at++;
    return at < text.size && score_parse(slice_of(text.data, at), &point->longitude) &&
           score_parse(words_trim(slice_of(text.data + at + 1, text.size - at - 1)),
                       &point->latitude);
}

/* Consumes two numbers or one string, from the argument @at on. */
static bool take_point(const struct expression_call *call, uint32_t *at, struct geo_point *point)
{
    if (*at == call->count) return false;
    const struct cell *first = &call->args[(*at)++];
    point->longitude = cell_as_number(first);
    if (isnan(point->longitude)) return first->kind == CELL_TEXT && parse_point(first->text, point);
    if (*at == call->count) return false;
    point->latitude = cell_as_number(&call->args[(*at)++]);
    return !isnan(point->latitude);
}

static struct cell geodistance(struct expression_call *call)
{
    struct geo_point from, to;
    uint32_t at = 0;
    if (!take_point(call, &at, &from) || !take_point(call, &at, &to)) return cell_none();
    return cell_number(round(geo_distance(from, to) * 100) / 100);
}

static const struct expression_function functions[] = {
    {"abs", "n", .of_number = fabs},
    {"ceil", "n", .of_number = ceil},
    {"floor", "n", .of_number = floor},
    {"sqrt", "n", .of_number = sqrt},
    {"log", "n", .of_number = log},
    {"log2", "n", .of_number = log2},
    {"exp", "n", .of_number = exp},
    {"to_number", "n", .of_number = identity},
    {"exists", "a", .of_cells = exists},
    {"case", "aaa", .of_cells = choose},
    {"geodistance", "aaAA", .of_cells = geodistance},
    {0},
};

const struct expression_function *expression_function_find(struct slice name)
{
    static const struct expression_function *const tables[] = {functions, expression_text_functions,
                                                               expression_time_functions};
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        for (const struct expression_function *row = tables[i]; row->name != NULL; row++) {
            if (slice_equal_fold(name, row->name)) return row;
        }
    }
    return NULL;
}

bool expression_function_accepts(const struct expression_function *function, uint32_t count)
{
    const char *parameters = function->parameters;
    return count >= strspn(parameters, "tna") &&
           (count <= strlen(parameters) || strchr(parameters, '*') != NULL);
}

static bool has_types(const struct expression_call *call, const char *parameters)
{
    for (uint32_t i = 0; i < call->count && parameters[i] != '*'; i++) {
        const int type = parameters[i] | 0x20;
        if (type == 't' && call->args[i].kind != CELL_TEXT) return false;
        if (type == 'n' && isnan(cell_as_number(&call->args[i]))) return false;
    }
    return true;
}

struct cell expression_function_call(const struct expression_function *function,
                                     struct expression_call *call)
{
    document_charge(call->context, 1);
    call->scratch->size = 0;
    if (function->of_cells != NULL)
        return has_types(call, function->parameters) ? function->of_cells(call) : cell_none();

    struct tm date;
    const double number = cell_as_number(&call->args[0]);
    if (function->of_number != NULL) return cell_number(function->of_number(number));
    if (number < 0 || !expression_time_date(number, &date)) return cell_none();
    return cell_number(function->of_date(date));
}

bool expression_function_reserve(struct expression_call *call, uint64_t size)
{
    if (size > call->size_left)
        call->error = "TOOBIG an expression needs more than 64 MiB for one row: shorten its "
                      "strings with substr()";
    if (call->error != NULL) return false;
    call->size_left -= size;
    document_charge(call->context, size / 1024);
    return true;
}

struct cell expression_function_copy(struct expression_call *call, struct slice text)
{
    if (!expression_function_reserve(call, text.size)) return cell_none();
    return cell_text(arena_copy(call->context->arena, text));
}

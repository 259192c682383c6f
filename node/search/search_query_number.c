/* search_query_number.c - see search_query_inner.h. */
#include <math.h>

#include "node/search/search_query_inner.h"
#include "node/types/score.h"

#define CIRCLE_NUMBERS 3u /* Longitude, latitude and radius. */
#define CIRCLE_UNITS 8u

struct bound {
    double number;
    bool is_exclusive;
};

static bool read_number(struct search_parser *parser, double *number)
{
    struct search_token token;
    const bool is_negated = !search_accept_in(parser, SEARCH_MODE_VALUE, "+") &&
                            search_accept_in(parser, SEARCH_MODE_VALUE, "-");
    if (!search_read_text(parser, SEARCH_MODE_VALUE, "a number", &token)) return false;
    if (!score_parse(token.text, number)) {
        parser->input.at = token.begin;
        return search_syntax_error(parser, "a number");
    }
    if (is_negated) *number = -*number;
    return true;
}

static bool parse_argument(const struct search_parser *parser, const char *option,
                           struct slice text, double *number)
{
    return score_parse(text, number) ||
           arguments_fail(parser->error, "%s needs a number, got '%.*s'", option,
                          ARGUMENTS_SHOW(text));
}

/* Adds the term of @number, or one that @is_after it and before the next number. */
static void add_bound(const struct search_parser *parser, uint32_t field, double number,
                      bool is_after)
{
    parser->scratch->size = 0;
    search_term_number(parser->scratch, field, number);
    if (is_after) buf_u8(parser->scratch, 0);
    search_keep_term(parser);
}

/* ---- ranges ---------------------------------------------------------------------------------- */

static bool read_bound(struct search_parser *parser, struct bound *bound)
{
    bound->is_exclusive = search_accept_in(parser, SEARCH_MODE_VALUE, "(");
    return read_number(parser, &bound->number);
}

static bool add_range(struct search_parser *parser, uint32_t field, struct bound low,
                      struct bound high)
{
    add_bound(parser, field, low.number, low.is_exclusive);
    add_bound(parser, field, high.number, !high.is_exclusive);
    return search_add_terms(parser, (struct search_node){.kind = SEARCH_RANGE, .field = field}, 0);
}

bool search_parse_range(struct search_parser *parser, uint32_t field)
{
    struct bound low = {0};
    struct bound high = {0};
    if (!read_bound(parser, &low)) return false;
    if (search_accept_in(parser, SEARCH_MODE_VALUE, "]")) return add_range(parser, field, low, low);
    return read_bound(parser, &high) && search_expect(parser, "]") &&
           add_range(parser, field, low, high);
}

bool search_parse_comparison(struct search_parser *parser, uint32_t field)
{
    static const char *const operators[] = {"==", "!=", "<", "<=", ">", ">="};
    for (uint32_t i = 0; i < sizeof operators / sizeof operators[0]; i++) {
        if (!search_accept_in(parser, SEARCH_MODE_COMPARISON, operators[i])) continue;
        const char sign = operators[i][0];
        struct bound bound = {0};
        if (!read_bound(parser, &bound)) return false;
        bound.is_exclusive = operators[i][1] != '=';
        return add_range(parser, field, sign == '<' ? (struct bound){.number = -INFINITY} : bound,
                         sign == '>' ? (struct bound){.number = INFINITY} : bound) &&
               (sign != '!' || search_add_operator(parser, SEARCH_NOT));
    }
    return search_syntax_error(parser, ":[min max] or a comparison");
}

bool search_add_range_filter(struct search_parser *parser, uint32_t field,
                             const struct slice values[2])
{
    struct bound bounds[2] = {0};
    for (uint32_t i = 0; i < 2; i++) {
        struct slice text = values[i];
        bounds[i].is_exclusive = slice_has_prefix(text, slice_text("("));
        if (bounds[i].is_exclusive) text = slice_of(text.data + 1, text.size - 1);
        if (!parse_argument(parser, "FILTER", text, &bounds[i].number)) return false;
    }
    return add_range(parser, field, bounds[0], bounds[1]);
}

/* ---- circles --------------------------------------------------------------------------------- */

static bool add_circle(struct search_parser *parser, uint32_t field,
                       const double numbers[CIRCLE_NUMBERS], struct slice unit)
{
    const struct geo_point centre = {numbers[0], numbers[1]};
    if (geo_unit(unit) == 0)
        return arguments_fail(parser->error, "Invalid GeoFilter unit '%.*s': use m, km, mi or ft",
                              ARGUMENTS_SHOW(unit));
    if (!geo_is_on_map(centre))
        return arguments_fail(parser->error, "Invalid GeoFilter lat/lon: give a longitude within "
                                             "180 degrees, and then a latitude within 85.05");
    if (numbers[2] <= 0)
        return arguments_fail(parser->error, "Invalid GeoFilter radius: it must be positive");

    const double radius = numbers[2] * geo_unit(unit);
    struct geo_shape *circle = arena_alloc(parser->context->arena, sizeof *circle);
    struct geo_range ranges[GEO_RANGES_MAX];
    *circle = (struct geo_shape){.centre = centre, .half_width = radius, .half_height = radius};
    document_charge(parser->context, CIRCLE_UNITS);
    const uint32_t count = location_cover(circle, ranges);
    for (uint32_t i = 0; i < count; i++) {
        add_bound(parser, field, ranges[i].first, false);
        add_bound(parser, field, ranges[i].end, false);
    }
    return search_add_terms(
        parser, (struct search_node){.kind = SEARCH_CIRCLE, .field = field, .circle = circle}, 0);
}

bool search_parse_circle(struct search_parser *parser, uint32_t field)
{
    double numbers[CIRCLE_NUMBERS] = {0};
    struct slice unit;
    for (uint32_t i = 0; i < CIRCLE_NUMBERS; i++) {
        if (!read_number(parser, &numbers[i])) return false;
    }
    return search_read_value(parser, &unit) && search_expect(parser, "]") &&
           add_circle(parser, field, numbers, unit);
}

bool search_add_circle_filter(struct search_parser *parser, uint32_t field,
                              const struct slice values[4])
{
    double numbers[CIRCLE_NUMBERS] = {0};
    for (uint32_t i = 0; i < CIRCLE_NUMBERS; i++) {
        if (!parse_argument(parser, "GEOFILTER", values[i], &numbers[i])) return false;
    }
    return add_circle(parser, field, numbers, values[CIRCLE_NUMBERS]);
}

/* expression_time.c - the date functions of expressions, in UTC.
 *
 * The server never calls setlocale(), so names are English. The C library converts %s in the local time zone, so that
 * directive is handled here. */
#include "node/search/expression_function.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <time.h>

#define TEXT_SIZE 1024u    /* Of a format or a date, with its terminator. */
#define SECONDS_MAX 0x1p53 /* The year fits in an int. */
#define BYTES_PER_UNIT 4u
#define MINUTE 60.0
#define HOUR 3600.0
#define DAY 86400.0

bool expression_time_date(double seconds, struct tm *date)
{
    return fabs(seconds) <= SECONDS_MAX && gmtime_r(&(time_t){(time_t)seconds}, date) != NULL;
}

/* ---- text ------------------------------------------------------------------------------------ */

/* False if @text has been truncated. */
static bool terminate(const struct expression_call *call, struct slice text, char out[TEXT_SIZE])
{
    const uint64_t size = text.size < TEXT_SIZE ? text.size : TEXT_SIZE - 1;
    document_charge(call->context, size / BYTES_PER_UNIT);
    if (size > 0) memcpy(out, text.data, size);
    out[size] = 0;
    return size == text.size;
}

/* Ends @format before its first %s, and returns what follows that. NULL: it has none. */
static char *cut_at_seconds(char *format)
{
    for (char *at = strchr(format, '%'); at != NULL;) {
        char *conversion = at + 1 + strspn(at + 1, "_-^#0123456789");
        conversion += *conversion == 'E' || *conversion == 'O';
        if (*conversion == 's') {
            *at = 0;
            return conversion + 1;
        }
        at = *conversion != 0 ? strchr(conversion + 1, '%') : NULL;
    }
    return NULL;
}

/* Any format is safe for strftime(), which has no variable arguments. */
#pragma GCC diagnostic ignored "-Wformat-nonliteral"

static struct cell timefmt(struct expression_call *call)
{
    char format[TEXT_SIZE];
    struct tm date;
    struct buf *out = call->scratch;
    const double seconds = cell_as_number(&call->args[0]);
    if (!expression_time_date(seconds, &date) ||
        !terminate(call, call->count > 1 ? call->args[1].text : slice_text("%FT%TZ"), format))
        return cell_none();

    for (char *part = format, *rest; part != NULL; part = rest) {
        rest = cut_at_seconds(part);
        const size_t size = strftime((char *)buf_reserve(out, TEXT_SIZE), TEXT_SIZE, part, &date);
        out->size += size;
        if (rest != NULL) buf_printf(out, "%" PRId64, (int64_t)seconds);
        if ((size == 0 && *part != 0) || out->size == 0 || out->size >= TEXT_SIZE)
            return cell_none();
    }
    return expression_function_copy(call, buf_slice(out));
}

/* Like strptime() with %s. */
static const char *parse_seconds(const char *text, struct tm *date)
{
    char *end = NULL;
    if (*text < '0' || *text > '9') return NULL;
    return expression_time_date((double)strtoull(text, &end, 10), date) ? end : NULL;
}

static struct cell parsetime(struct expression_call *call)
{
    char text[TEXT_SIZE];
    char format[TEXT_SIZE];
    struct tm date = {0};
    const char *at = text;
    const bool is_whole = terminate(call, call->args[0].text, text);
    if (!terminate(call, call->args[1].text, format)) return cell_none();

    for (char *part = format, *rest; part != NULL && at != NULL; part = rest) {
        rest = cut_at_seconds(part);
        at = strptime(at, part, &date);
        if (at != NULL && rest != NULL) at = parse_seconds(at, &date);
    }
    /* A week number can name a day outside the year, for which strptime() leaves an invalid month. */
    if (at == NULL || (!is_whole && *at == 0) || date.tm_mon < 0 || date.tm_mon > 11)
        return cell_none();
    return cell_number((double)timegm(&date));
}

/* ---- rounding -------------------------------------------------------------------------------- */

static double round_down(double seconds, double unit)
{
    return seconds < 0 ? (double)NAN : seconds - fmod(seconds, unit);
}

static double minute(double seconds)
{
    return round_down(seconds, MINUTE);
}

static double hour(double seconds)
{
    return round_down(seconds, HOUR);
}

static double day(double seconds)
{
    return round_down(seconds, DAY);
}

/* ---- the calendar ---------------------------------------------------------------------------- */

static double month(struct tm date)
{
    return (double)timegm(
        &(struct tm){.tm_year = date.tm_year, .tm_mon = date.tm_mon, .tm_mday = 1});
}

static double year(struct tm date)
{
    return date.tm_year + 1900;
}

static double monthofyear(struct tm date)
{
    return date.tm_mon;
}

static double dayofyear(struct tm date)
{
    return date.tm_yday;
}

static double dayofmonth(struct tm date)
{
    return date.tm_mday;
}

static double dayofweek(struct tm date)
{
    return date.tm_wday;
}

const struct expression_function expression_time_functions[] = {
    {"timefmt", "nT", .of_cells = timefmt},   {"parsetime", "tt", .of_cells = parsetime},
    {"minute", "n", .of_number = minute},     {"hour", "n", .of_number = hour},
    {"day", "n", .of_number = day},           {"month", "n", .of_date = month},
    {"year", "n", .of_date = year},           {"monthofyear", "n", .of_date = monthofyear},
    {"dayofyear", "n", .of_date = dayofyear}, {"dayofmonth", "n", .of_date = dayofmonth},
    {"dayofweek", "n", .of_date = dayofweek}, {0},
};

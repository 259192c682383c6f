#include "client/kvctl/timestamp.h"

#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

#include "storage/base/input.h"

#define UNSET INT_MIN
#define DAY_S INT64_C(86400)
#define DIGITS "0123456789"

/* Programs print these in different orders, but each has its own syntax. OFFSET is in minutes east of UTC. */
enum field { YEAR, MONTH, DAY, WEEKDAY, HOUR, MINUTE, SECOND, MS, IS_PM, OFFSET, FIELD_COUNT };

struct parser {
    struct reader reader;
    int fields[FIELD_COUNT];
    struct slice zone; /* An abbreviation; empty if there is none. */
};

/* Consumes the next byte if it is in @set. */
static bool accept_any(struct reader *reader, const char *set)
{
    if (reader->at == reader->end || strchr(set, *reader->at) == NULL) return false;
    reader->at++;
    return true;
}

/* The text ends with a zero byte, a blank or a quote, so this stays within it. */
static size_t count_digits(const struct reader *reader)
{
    return strspn((const char *)reader->at, DIGITS);
}

static int read_number(struct reader *reader, size_t digits, int max)
{
    int value = 0;
    for (size_t i = 0; i < digits; i++) {
        const uint8_t digit = reader_u8(reader);
        if (!isdigit(digit)) reader->bad = true;
        value = value * 10 + (digit - '0');
    }
    if (value > max) reader->bad = true;
    return value;
}

static int read_milliseconds(struct reader *reader)
{
    int ms = 0;
    if (!accept_any(reader, ".,")) return 0;
    for (int unit = 100; accept_any(reader, DIGITS); unit /= 10)
        ms += unit * (reader->at[-1] - '0');
    return ms;
}

/* Only the offset may occur twice: Go prints "+0400 +04" for a zone without a name. */
static void set(struct parser *parser, enum field field, int value)
{
    const int old = parser->fields[field];
    if (old != UNSET && (field != OFFSET || old != value)) parser->reader.bad = true;
    parser->fields[field] = value;
}

/* 14:30, 14:30:00.25, or the same without colons. */
static void read_time(struct parser *parser)
{
    struct reader *reader = &parser->reader;
    set(parser, HOUR, read_number(reader, count_digits(reader) == 1 ? 1 : 2, 23));
    const bool is_extended = accept_any(reader, ":");
    set(parser, MINUTE, read_number(reader, 2, 59));
    const bool has_seconds = is_extended ? accept_any(reader, ":") : count_digits(reader) > 0;
    set(parser, SECOND, has_seconds ? read_number(reader, 2, 60) : 0);
    set(parser, MS, has_seconds ? read_milliseconds(reader) : 0);
}

/* A date that starts with its year, a time, a year or a day. */
static void read_digits(struct parser *parser)
{
    struct reader *reader = &parser->reader;
    const size_t digits = count_digits(reader);
    const uint8_t next = reader->at[digits];
    if (digits == 8 || (digits == 4 && (next == '-' || next == '/'))) {
        set(parser, YEAR, read_number(reader, 4, 9999));
        const bool is_extended = accept_any(reader, "-/");
        set(parser, MONTH, read_number(reader, 2, 12) - 1);
        if (accept_any(reader, "-/") != is_extended) reader->bad = true;
        set(parser, DAY, read_number(reader, 2, 31));
        if (accept_any(reader, "Tt")) read_time(parser);
    } else if (digits == 4) {
        set(parser, YEAR, read_number(reader, 4, 9999));
    } else if (next == ':') {
        read_time(parser);
    } else {
        set(parser, DAY, read_number(reader, digits == 1 ? 1 : 2, 31));
    }
}

/* +01, +0100 or +01:00, after its sign. */
static void read_offset(struct parser *parser)
{
    struct reader *reader = &parser->reader;
    const int sign = reader->at[-1] == '-' ? -1 : 1;
    int minutes = 60 * read_number(reader, 2, 23);
    if (accept_any(reader, ":") || count_digits(reader) > 0) minutes += read_number(reader, 2, 59);
    if (parser->fields[HOUR] == UNSET) reader->bad = true;
    set(parser, OFFSET, sign * minutes);
}

static void read_word(struct parser *parser)
{
    static const char *const names[] = {"january",   "february", "march",  "april",     "may",
                                        "june",      "july",     "august", "september", "october",
                                        "november",  "december", "sunday", "monday",    "tuesday",
                                        "wednesday", "thursday", "friday", "saturday"};
    struct reader *reader = &parser->reader;
    const char *text = (const char *)reader->at;
    size_t size = 0;
    while (isalpha((uint8_t)text[size])) size++;
    const struct slice word = reader_bytes(reader, size);
    for (int i = 0; i < 12 + 7; i++) {
        if (size < 3 || strncasecmp(names[i], text, size) != 0) continue;
        set(parser, i < 12 ? MONTH : WEEKDAY, i % 12);
        return;
    }
    if (slice_equal_fold(word, "am") || slice_equal_fold(word, "pm")) {
        set(parser, IS_PM, tolower((uint8_t)text[0]) == 'p');
    } else if (slice_equal_fold(word, "m") && accept_any(reader, "=")) {
        while (accept_any(reader, "+-." DIGITS)) continue; /* Go's monotonic clock. */
    } else if (slice_equal_fold(word, "z") || slice_equal_fold(word, "utc") ||
               slice_equal_fold(word, "gmt")) {
        set(parser, OFFSET, 0);
    } else {
        if (size < 3 || size > 5 || parser->zone.size > 0) reader->bad = true;
        parser->zone = word;
    }
}

/* Returns the offset of the zone @name when its clocks show @local, or UNSET if that is in doubt. */
static int find_offset(struct slice name, time_t local)
{
    /* Names that several zones share, such as CST, CDT, PST, IST, BST and AST, must not be added. */
    static const struct {
        const char *name;
        int hours;
    } zones[] = {{"wet", 0},   {"west", 1},  {"cet", 1},   {"cest", 2},  {"eet", 2},
                 {"eest", 3},  {"msk", 3},   {"sast", 2},  {"hkt", 8},   {"jst", 9},
                 {"kst", 9},   {"awst", 8},  {"aest", 10}, {"aedt", 11}, {"nzst", 12},
                 {"nzdt", 13}, {"est", -5},  {"edt", -4},  {"mst", -7},  {"mdt", -6},
                 {"pdt", -7},  {"akst", -9}, {"akdt", -8}, {"hst", -10}};
    int offset = UNSET;
    struct tm parts = {0};
    tzset();
    const bool is_own = slice_equal_fold(name, tzname[0]) || slice_equal_fold(name, tzname[1]);
    /* Near a change of the clocks, the machine's zone may have the offset of the day before or of the day after. */
    for (time_t near = local - DAY_S; near <= local + DAY_S; near += 2 * DAY_S) {
        const long east = localtime_r(&near, &parts) != NULL ? parts.tm_gmtoff : 0;
        const time_t utc = local - east;
        if (localtime_r(&utc, &parts) == NULL || parts.tm_gmtoff != east ||
            !slice_equal_fold(name, parts.tm_zone))
            continue;
        if (offset != UNSET && offset != east / 60) return UNSET;
        offset = (int)(east / 60);
    }
    /* In summer, a user in Berlin who writes CET may mean CEST. */
    if (is_own || offset != UNSET) return offset;
    for (size_t i = 0; i < sizeof zones / sizeof zones[0]; i++) {
        if (slice_equal_fold(name, zones[i].name)) return 60 * zones[i].hours;
    }
    return UNSET;
}

/* This and the next two functions return 0 or less if @text does not have their form. */
static int64_t parse_date(struct slice text)
{
    struct parser parser = {.reader = reader_of(text)};
    struct reader *reader = &parser.reader;
    int *fields = parser.fields;
    for (int i = 0; i < FIELD_COUNT; i++) fields[i] = UNSET;
    while (reader->at < reader->end && !reader->bad) {
        if (accept_any(reader, " \t,")) continue;
        if (accept_any(reader, "+-")) {
            read_offset(&parser);
        } else if (isdigit(*reader->at)) {
            read_digits(&parser);
        } else {
            read_word(&parser);
        }
        if (count_digits(reader) > 0) return 0; /* A number has too many digits. */
    }
    if (reader->bad || fields[YEAR] == UNSET || fields[MONTH] == UNSET || fields[DAY] == UNSET ||
        fields[HOUR] == UNSET)
        return 0;
    if (fields[IS_PM] != UNSET) {
        if (fields[HOUR] < 1 || fields[HOUR] > 12) return 0;
        fields[HOUR] = fields[HOUR] % 12 + 12 * fields[IS_PM];
    }
    struct tm parts = {.tm_year = fields[YEAR] - 1900,
                       .tm_mon = fields[MONTH],
                       .tm_mday = fields[DAY],
                       .tm_hour = fields[HOUR],
                       .tm_min = fields[MINUTE]};
    const time_t local = timegm(&parts) + fields[SECOND];
    /* timegm() moves a day that does not exist into another month. */
    if (parts.tm_mon != fields[MONTH]) return 0;
    if (fields[WEEKDAY] != UNSET && fields[WEEKDAY] != parts.tm_wday) return 0;
    if (fields[OFFSET] == UNSET && parser.zone.size > 0)
        fields[OFFSET] = find_offset(parser.zone, local);
    return fields[OFFSET] == UNSET ? 0 : (local - 60 * (int64_t)fields[OFFSET]) * 1000 + fields[MS];
}

/* Unix time in seconds, or in ms, us or ns, which have 13, 16 and 19 digits. */
static int64_t parse_unix(struct slice text, int64_t now_ms)
{
    struct reader reader = reader_of(text);
    const bool is_marked = accept_any(&reader, "@");
    const size_t digits = count_digits(&reader);
    int64_t ms = 0;
    if (digits == 0 || (digits > 10 && digits != 13 && digits != 16 && digits != 19)) return 0;
    for (size_t i = 0; accept_any(&reader, DIGITS); i++) {
        if (i < 13) ms = ms * 10 + (reader.at[-1] - '0');
    }
    if (digits <= 10) ms = ms * 1000 + read_milliseconds(&reader);
    /* A bare number could also be an age or a revision, so it must be a recent time. */
    const bool is_recent = digits >= 10 && ms > now_ms - 365 * DAY_S * 1000 &&
                           ms < now_ms + DAY_S * 1000;
    return reader.at == reader.end && (is_marked || is_recent) ? ms : 0;
}

static int64_t parse_age(struct slice text, int64_t now_ms)
{
    uint64_t age_ms = 0;
    if (text.size > 4 && slice_equal_fold(slice_of(text.data + text.size - 4, 4), " ago"))
        text.size -= 4;
    return input_period_ms(text, &age_ms) == NULL ? now_ms - (int64_t)age_ms : 0;
}

bool timestamp_parse(const char *text, uint64_t now_ms, uint64_t *ms)
{
    struct slice value;
    if (input_value(slice_text(text), &value) != NULL) return false;
    int64_t result = parse_date(value);
    if (result <= 0) result = parse_unix(value, (int64_t)now_ms);
    if (result <= 0) result = parse_age(value, (int64_t)now_ms);
    if (result > 0) *ms = (uint64_t)result;
    return result > 0;
}

const char *timestamp_format(uint64_t ms, char text[TIMESTAMP_SIZE])
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm parts = {0};
    (void)gmtime_r(&seconds, &parts); /* The year always fits in an int. */
    const size_t size = strftime(text, TIMESTAMP_SIZE, "%Y-%m-%dT%H:%M:%S", &parts);
    (void)snprintf(text + size, TIMESTAMP_SIZE - size, ".%03" PRIu64 "Z", ms % 1000);
    return text;
}

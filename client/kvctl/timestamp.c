#include "client/kvctl/timestamp.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "storage/base/input.h"

/* Consumes the next byte if it is in @set. */
static bool accept_any(struct reader *reader, const char *set)
{
    if (reader->at == reader->end || strchr(set, *reader->at) == NULL) return false;
    reader->at++;
    return true;
}

/* Reads @digits digits, then one of @separators unless that is NULL. */
static int read_field(struct reader *reader, int digits, int max, const char *separators)
{
    int value = 0;
    for (int i = 0; i < digits; i++) {
        const uint8_t digit = reader_u8(reader);
        if (!isdigit(digit)) reader->bad = true;
        value = value * 10 + (digit - '0');
    }
    if (value > max || (separators != NULL && !accept_any(reader, separators))) reader->bad = true;
    return value;
}

static int read_milliseconds(struct reader *reader)
{
    if (!accept_any(reader, ".,")) return 0;
    int ms = 100 * read_field(reader, 1, 9, NULL);
    for (int unit = 10; accept_any(reader, "0123456789"); unit /= 10)
        ms += unit * (reader->at[-1] - '0');
    return ms;
}

/* Returns the zone's offset from UTC in minutes. */
static int read_zone(struct reader *reader)
{
    (void)accept_any(reader, " ");
    const struct slice rest = slice_of(reader->at, (uint64_t)(reader->end - reader->at));
    if (slice_equal_fold(rest, "z") || slice_equal_fold(rest, "utc")) return 0;
    const bool is_west = accept_any(reader, "-");
    if (!is_west && !accept_any(reader, "+")) reader->bad = true;
    int minutes = 60 * read_field(reader, 2, 23, NULL);
    (void)accept_any(reader, ":");
    minutes += read_field(reader, 2, 59, NULL);
    if (reader->at != reader->end) reader->bad = true;
    return is_west ? -minutes : minutes;
}

static bool parse_absolute(struct slice text, uint64_t *ms)
{
    struct reader reader = reader_of(text);
    struct tm parts = {0};
    parts.tm_year = read_field(&reader, 4, 9999, "-") - 1900;
    const int month = read_field(&reader, 2, 12, "-") - 1;
    parts.tm_mon = month;
    parts.tm_mday = read_field(&reader, 2, 31, "Tt ");
    parts.tm_hour = read_field(&reader, 2, 23, ":");
    parts.tm_min = read_field(&reader, 2, 59, NULL);
    const bool has_seconds = accept_any(&reader, ":");
    const int64_t second = has_seconds ? read_field(&reader, 2, 60, NULL) : 0;
    const int64_t fraction = has_seconds ? read_milliseconds(&reader) : 0;
    const int64_t zone = read_zone(&reader);
    if (reader.bad) return false;
    const int64_t result = (timegm(&parts) + second - 60 * zone) * 1000 + fraction;
    /* timegm() moves a day that does not exist into another month. */
    if (parts.tm_mon != month || result <= 0) return false;
    *ms = (uint64_t)result;
    return true;
}

bool timestamp_parse(const char *text, uint64_t now_ms, uint64_t *ms)
{
    struct slice rest = input_trim(slice_text(text));
    uint64_t age_ms = 0;
    if (parse_absolute(rest, ms)) return true;
    if (rest.size > 4 && slice_equal_fold(slice_of(rest.data + rest.size - 4, 4), " ago"))
        rest.size -= 4;
    /* A bare number could be an age, a Unix time or a revision. */
    if (rest.size == 0 || !isalpha(rest.data[rest.size - 1])) return false;
    if (input_ms(rest, &age_ms) != NULL || age_ms >= now_ms) return false;
    *ms = now_ms - age_ms;
    return true;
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

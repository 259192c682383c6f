#include "storage/base/input.h"

#include "storage/base/check.h"

#define GUESS_SIZE_MAX 32u /* names longer than this get no suggestion */
#define FRACTION_DIGITS_MAX 6u

/* ---- encodings ---------------------------------------------------------------------------------------------- */

static bool starts_with(struct slice text, const char *with, uint64_t size)
{
    return text.size >= size && memcmp(text.data, with, size) == 0;
}

static void put_utf8(struct buf *out, uint32_t point)
{
    if (point < 0x80) {
        buf_u8(out, (uint8_t)point);
        return;
    }
    const uint32_t more = point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
    static const uint8_t first[] = {0, 0xc0, 0xe0, 0xf0};
    buf_u8(out, (uint8_t)(first[more] | point >> (6 * more)));
    for (uint32_t left = more; left-- > 0;) {
        buf_u8(out, (uint8_t)(0x80 | ((point >> (6 * left)) & 0x3f)));
    }
}

static const char *decode_utf16(struct slice bytes, bool is_big_endian, struct buf *out)
{
    uint32_t high = 0; /* A pending high surrogate. */
    if (bytes.size % 2 != 0) return "it is UTF-16 with half a character at its end";
    for (uint64_t i = 0; i < bytes.size; i += 2) {
        const uint32_t unit = is_big_endian ? (uint32_t)bytes.data[i] << 8 | bytes.data[i + 1]
                                            : (uint32_t)bytes.data[i + 1] << 8 | bytes.data[i];
        const bool is_low = unit >= 0xdc00 && unit < 0xe000;
        if (is_low != (high != 0)) return "it is UTF-16 with broken characters";
        if (unit >= 0xd800 && unit < 0xdc00) {
            high = unit;
            continue;
        }
        put_utf8(out, is_low ? 0x10000 + ((high - 0xd800) << 10) + (unit - 0xdc00) : unit);
        high = 0;
    }
    return high != 0 ? "it is UTF-16 with broken characters" : NULL;
}

/* Without a byte order mark, the first character decides; it is ASCII in every input read here. */
bool input_is_wide(struct slice bytes)
{
    if (bytes.size < 2) return false;
    return starts_with(bytes, "\xff\xfe", 2) || starts_with(bytes, "\xfe\xff", 2) ||
           (bytes.data[0] == 0) != (bytes.data[1] == 0) || starts_with(bytes, "\0\0\xfe\xff", 4);
}

const char *input_decode(struct slice bytes, struct buf *room, struct slice *text)
{
    *text = bytes;
    if (!input_is_wide(bytes)) return NULL;
    if (starts_with(bytes, "\xff\xfe\0\0", 4) || starts_with(bytes, "\0\0\xfe\xff", 4)) {
        return "it is UTF-32; save it as UTF-8";
    }
    const bool is_big_endian = bytes.data[0] == 0 || bytes.data[0] == 0xfe;
    const char *error = decode_utf16(bytes, is_big_endian, room);
    *text = buf_slice(room);
    return error;
}

bool input_line(struct slice *rest, struct slice *line)
{
    uint64_t size = 0;
    if (rest->size == 0) return false;
    while (size < rest->size && rest->data[size] != '\n' && rest->data[size] != '\r') size++;
    *line = slice_of(rest->data, size);
    uint64_t taken = size < rest->size ? size + 1 : size;
    if (taken < rest->size && rest->data[size] == '\r' && rest->data[taken] == '\n') taken++;
    *rest = slice_of(rest->data + taken, rest->size - taken);
    return true;
}

/* ---- blanks and quotes -------------------------------------------------------------------------------------- */

static const struct mark {
    const char *bytes;
    uint64_t size;
} blanks[] = {{" ", 1},  {"\t", 1}, {"\r", 1},       {"\n", 1},
              {"\v", 1}, {"\f", 1}, {"\xc2\xa0", 2}, {"\xef\xbb\xbf", 3}},
  curly[] = {{"\xe2\x80\x98", 3}, {"\xe2\x80\x99", 3}, {"\xe2\x80\x9a", 3}, {"\xe2\x80\x9c", 3},
             {"\xe2\x80\x9d", 3}, {"\xe2\x80\x9e", 3}, {"\xc2\xab", 2},     {"\xc2\xbb", 2}};
#define MARKS 8u

/* Returns the size of the one of @marks that @text starts with (or ends with, if @at_end), or 0. */
static uint64_t mark_size(const struct mark *marks, struct slice text, bool at_end)
{
    for (uint32_t i = 0; i < MARKS; i++) {
        const uint64_t size = marks[i].size;
        if (size > text.size) continue;
        const uint8_t *at = at_end ? text.data + text.size - size : text.data;
        if (memcmp(at, marks[i].bytes, size) == 0) return size;
    }
    return 0;
}

struct slice input_item(struct slice *rest)
{
    uint64_t size = 0;
    while (size < rest->size && rest->data[size] != ',') size++;
    const struct slice item = slice_of(rest->data, size);
    const uint64_t skip = size < rest->size ? size + 1 : size;
    *rest = slice_of(rest->data + skip, rest->size - skip);
    return item;
}

struct slice input_trim(struct slice text)
{
    uint64_t size = 0;
    while ((size = mark_size(blanks, text, false)) > 0) {
        text = slice_of(text.data + size, text.size - size);
    }
    while ((size = mark_size(blanks, text, true)) > 0) text.size -= size;
    return text;
}

bool input_is_curly(struct slice text, bool at_end)
{
    return mark_size(curly, text, at_end) > 0;
}

static bool is_quoted(struct slice text)
{
    return text.size > 0 && (text.data[0] == '"' || text.data[0] == '\'');
}

/* Returns the offset of the closing quote, or the size of @text if there is none. */
static uint64_t quote_end(struct slice text)
{
    uint64_t at = 1;
    while (at < text.size && text.data[at] != text.data[0]) at++;
    return at;
}

const char *input_value(struct slice text, struct slice *value)
{
    *value = input_trim(text);
    if (input_is_curly(*value, false)) {
        return "it contains typographic quotes; write \" or '";
    }
    if (!is_quoted(*value)) return NULL;
    const uint64_t end = quote_end(*value);
    if (end == value->size) return "its quote is not closed";
    if (end + 1 != value->size) return "something follows its closing quote";
    *value = slice_of(value->data + 1, end - 1);
    return NULL;
}

uint64_t input_value_size(struct slice line)
{
    uint64_t at = 0;
    const struct slice value = input_trim(line);
    if (is_quoted(value)) {
        at = (uint64_t)(value.data - line.data) + quote_end(value);
        if (at < line.size) at++;
    }
    for (; at < line.size; at++) {
        if (line.data[at] != '#' && line.data[at] != ';') continue;
        if (at == 0 || mark_size(blanks, slice_of(line.data, at), true) > 0) break;
    }
    return at;
}

/* ---- numbers with units ------------------------------------------------------------------------------------- */

/* In a list of units, the first is that of the result and of a bare number. */
struct unit {
    const char *names; /* Separated by spaces. */
    uint64_t factor;
};

static uint8_t to_lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte;
}

/* Returns whether @name is one of the space-separated @names, ignoring case. */
static bool is_among(const char *names, struct slice name)
{
    while (*names != 0) {
        const uint64_t size = strcspn(names, " ");
        if (size == name.size) {
            uint64_t i = 0;
            while (i < size && to_lower(name.data[i]) == (uint8_t)names[i]) i++;
            if (i == size) return true;
        }
        names += size + (names[size] == ' ');
    }
    return false;
}

static bool is_digit(struct slice text, uint64_t at)
{
    return at < text.size && text.data[at] >= '0' && text.data[at] <= '9';
}

/* Parses the digits at *@at and advances past them. Returns false if there are none, or on overflow. */
static bool parse_digits(struct slice text, uint64_t *at, uint64_t *number)
{
    const uint64_t begin = *at;
    *number = 0;
    for (; is_digit(text, *at); *at += 1) {
        const uint64_t digit = text.data[*at] - (uint64_t)'0';
        if (*number > (INT64_MAX - digit) / 10) return false;
        *number = *number * 10 + digit;
    }
    return *at > begin;
}

/* Parses an optional fraction at *@at as @part / @whole: ".25" is 25 / 100. */
static const char *parse_fraction(struct slice text, uint64_t *at, uint64_t number, uint64_t *part,
                                  uint64_t *whole)
{
    const uint64_t begin = *at + 1;
    *part = 0;
    *whole = 1;
    if (*at == text.size || text.data[*at] != '.') return NULL;
    *at = begin;
    if (!parse_digits(text, at, part) || *at - begin > FRACTION_DIGITS_MAX) return "";
    if (*at - begin == 3 && number > 0) {
        return "three digits after a point may be thousands or a fraction; write it without them";
    }
    for (uint64_t i = begin; i < *at; i++) *whole *= 10;
    return NULL;
}

/* Non-ASCII bytes are accepted for the micro sign. */
static bool is_unit_char(uint8_t byte)
{
    return (to_lower(byte) >= 'a' && to_lower(byte) <= 'z') || byte >= 0x80;
}

/* Parses one number and its unit at *@at, advances past them, and adds the amount to *@value. */
static const char *parse_amount(struct slice text, uint64_t *at, const struct unit *units,
                                uint64_t *value, bool *has_unit)
{
    const uint64_t scale = units->factor;
    uint64_t number;
    uint64_t part;
    uint64_t whole;
    if (is_digit(text, *at) && text.data[*at] == '0' && is_digit(text, *at + 1)) return "";
    if (!parse_digits(text, at, &number)) return "";
    const char *error = parse_fraction(text, at, number, &part, &whole);
    if (error != NULL) return error;
    struct slice rest = input_trim(slice_of(text.data + *at, text.size - *at));
    uint64_t size = 0;
    while (size < rest.size && is_unit_char(rest.data[size])) size++;
    *has_unit = size > 0;
    if (size == 0 && whole > 1) return "a fraction needs a unit";
    const struct slice name = slice_of(rest.data, size);
    while (size > 0 && units->names != NULL && !is_among(units->names, name)) units++;
    if (units->names == NULL) return "its unit is not known";
    const uint64_t factor = units->factor / scale;
    if (number > INT64_MAX / factor) return "it is too large";
    const uint64_t sum = number * factor + (uint64_t)((__uint128_t)part * factor / whole);
    if (sum > INT64_MAX - *value) return "it is too large";
    *value += sum;
    *at = (uint64_t)(rest.data + size - text.data);
    return NULL;
}

static const char *parse_sum(struct slice text, const struct unit *units, bool is_time,
                             uint64_t *value)
{
    uint64_t at = 0;
    uint64_t sum = 0;
    bool has_unit;
    text = input_trim(text);
    do {
        const bool is_first = at == 0;
        const char *error = parse_amount(text, &at, units, &sum, &has_unit);
        if (error != NULL) return error;
        if (!has_unit && !is_first) return "a number in it has no unit";
        while (at < text.size && text.data[at] == ' ') at++;
    } while (at < text.size && has_unit && is_time);
    if (at < text.size) return "";
    *value = sum;
    return NULL;
}

const char *input_size(struct slice text, uint64_t *size)
{
    static const struct unit units[] = {{"b byte bytes", 1},      {"k kb kib", 1ull << 10},
                                        {"m mb mib", 1ull << 20}, {"g gb gib", 1ull << 30},
                                        {"t tb tib", 1ull << 40}, {NULL, 0}};
    return parse_sum(text, units, false, size);
}

#define DAY_US UINT64_C(86400000000)

static const struct unit time_units[] = {{"us \u00b5s \u03bcs usec microsecond microseconds", 1},
                                         {"ms msec millisecond milliseconds", 1000},
                                         {"s sec secs second seconds", 1000000},
                                         {"m min mins minute minutes", 60000000},
                                         {"h hr hrs hour hours", 3600000000},
                                         {"d day days", DAY_US},
                                         {"w wk wks week weeks", 7 * DAY_US},
                                         {"mo mos mon mons month months", 30 * DAY_US},
                                         {"y yr yrs year years", 365 * DAY_US},
                                         {NULL, 0}};

const char *input_ms(struct slice text, uint64_t *ms)
{
    return parse_sum(text, time_units + 1, true, ms);
}

const char *input_period_ms(struct slice text, uint64_t *ms)
{
    text = input_trim(text);
    for (uint64_t at = 1; at < text.size; at++) {
        if (text.data[at] == 'M' && !is_unit_char(text.data[at - 1]) &&
            (at + 1 == text.size || !is_unit_char(text.data[at + 1])))
            return "M may mean minutes or months; write m or mo";
    }
    if (text.size > 0 && !is_unit_char(text.data[text.size - 1])) return "it needs a unit";
    return input_ms(text, ms);
}

const char *input_us(struct slice text, uint64_t *us)
{
    return parse_sum(text, time_units, true, us);
}

bool input_flag(struct slice text, bool *flag)
{
    text = input_trim(text);
    *flag = is_among("yes true on 1", text);
    return *flag || is_among("no false off 0", text);
}

/* ---- did you mean ------------------------------------------------------------------------------------------- */

static uint32_t min_u32(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* Returns the case-insensitive edit distance, counting insertions, deletions, substitutions and adjacent
 * transpositions. */
static uint32_t edit_distance(struct slice a, struct slice b)
{
    uint32_t lines[3][GUESS_SIZE_MAX + 1]; /* Row i and the two before it, as a ring. */
    CHECK(b.size <= GUESS_SIZE_MAX);
    for (uint32_t j = 0; j <= b.size; j++) lines[0][j] = j;
    for (uint32_t i = 1; i <= a.size; i++) {
        uint32_t *line = lines[i % 3];
        const uint32_t *above = lines[(i + 2) % 3];
        const uint8_t letter = to_lower(a.data[i - 1]);
        line[0] = i;
        for (uint32_t j = 1; j <= b.size; j++) {
            const uint8_t other = to_lower(b.data[j - 1]);
            line[j] = min_u32(above[j - 1] + (letter != other), min_u32(above[j], line[j - 1]) + 1);
            if (i > 1 && j > 1 && letter == to_lower(b.data[j - 2]) &&
                to_lower(a.data[i - 2]) == other) {
                line[j] = min_u32(line[j], lines[(i + 1) % 3][j - 2] + 1);
            }
        }
    }
    return lines[a.size % 3][b.size];
}

void input_guess(struct input_guess *guess, struct slice name, const char *word)
{
    const struct slice candidate = slice_text(word);
    if (name.size < 2 || name.size > GUESS_SIZE_MAX || candidate.size > GUESS_SIZE_MAX) return;
    const uint32_t distance_max = min_u32(3, (uint32_t)(name.size + 2) /
                                                 4); /* More edits are not a typo. */
    const uint32_t distance = edit_distance(name, candidate);
    if (distance > distance_max || (guess->word != NULL && distance >= guess->distance)) return;
    *guess = (struct input_guess){.word = word, .distance = distance};
}

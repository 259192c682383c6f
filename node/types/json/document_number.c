/* document_number.c - the numbers of a document.
 *
 * An integer from -2^63 to 2^64 - 1 is exact. Any other number is a double, spelled as RedisJSON does: the shortest
 * decimal that identifies it, and the nearest of those. decimal_of() does not always find that one. */
#include "node/types/json/document_inner.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/base/decimal.h"

#define SOURCE_SIZE_MAX 2048u /* The exact expansion of any double is shorter. */
#define DIGITS_MAX 19u        /* So many digits fit in a u64. */
#define FIVES_MAX 27          /* The largest power of five that fits in a u64. */
#define EXPONENT_MAX 100000
#define NORMAL_POINT_MAX 300 /* Within 10^-300 and 10^300, every double has full precision. */
#define PLAIN_POINT_MIN (-4) /* From 0.00001 to below 10^16, the spelling has no exponent. */
#define PLAIN_POINT_MAX 16
#define LIBC_UNITS 8u /* For one conversion by snprintf() and strtod(). */

struct literal {
    struct decimal decimal; /* Its first DIGITS_MAX significant digits. */
    uint32_t digit_count;
    uint32_t size;
    bool is_negative, has_fraction, has_exponent;
    bool is_truncated; /* A later digit is not zero. */
};

/* ---- reading --------------------------------------------------------------------------------- */

static bool is_digit(struct slice text, uint32_t at)
{
    return at < text.size && text.data[at] >= '0' && text.data[at] <= '9';
}

/* False if there is no digit. */
static bool scan_digits(struct slice text, struct literal *literal)
{
    uint64_t digits = literal->decimal.digits;
    uint32_t count = literal->digit_count;
    uint32_t at = literal->size;
    for (; count < DIGITS_MAX && is_digit(text, at); at++) {
        digits = 10 * digits + (uint64_t)(text.data[at] - '0');
        count += digits != 0;
    }
    if (literal->has_fraction) literal->decimal.exponent -= (int32_t)(at - literal->size);
    for (; is_digit(text, at); at++) {
        literal->is_truncated |= text.data[at] != '0';
        literal->decimal.exponent += !literal->has_fraction;
    }
    const bool has_digits = at > literal->size;
    literal->decimal.digits = digits;
    literal->digit_count = count;
    literal->size = at;
    return has_digits;
}

static bool scan_exponent(struct slice text, struct literal *literal)
{
    uint32_t at = literal->size + 1;
    const bool is_negative = at < text.size && text.data[at] == '-';
    int32_t exponent = 0;
    at += is_negative || (at < text.size && text.data[at] == '+');
    if (!is_digit(text, at)) return false;
    for (; is_digit(text, at); at++) {
        if (exponent < EXPONENT_MAX) exponent = 10 * exponent + (text.data[at] - '0');
    }
    literal->decimal.exponent += is_negative ? -exponent : exponent;
    literal->size = at;
    return true;
}

/* False unless @text begins with a JSON number of at most SOURCE_SIZE_MAX bytes. */
static bool scan(struct slice text, struct literal *literal)
{
    if (text.size > SOURCE_SIZE_MAX + 1) text.size = SOURCE_SIZE_MAX + 1;
    const bool is_negative = text.size > 0 && text.data[0] == '-';
    *literal = (struct literal){.is_negative = is_negative, .size = is_negative};
    if (is_digit(text, literal->size + 1) && text.data[literal->size] == '0') return false;
    if (!scan_digits(text, literal)) return false;
    literal->has_fraction = literal->size < text.size && text.data[literal->size] == '.';
    literal->size += literal->has_fraction;
    if (literal->has_fraction && !scan_digits(text, literal)) return false;
    literal->has_exponent = literal->size < text.size && (text.data[literal->size] | 0x20) == 'e';
    if (literal->has_exponent && !scan_exponent(text, literal)) return false;
    return literal->size <= SOURCE_SIZE_MAX;
}

static bool is_in_range(__int128_t integer)
{
    return integer >= INT64_MIN && integer <= UINT64_MAX;
}

/* False unless all of @text is an integer that is stored exactly. */
static bool read_integer(struct slice text, __int128_t *integer)
{
    const bool is_negative = text.size > 0 && text.data[0] == '-';
    *integer = 0;
    if (text.size > DIGITS_MAX + 1) return false;
    for (uint32_t at = is_negative; at < text.size; at++) {
        if (!is_digit(text, at)) return false;
        *integer = 10 * *integer + (text.data[at] - '0');
    }
    if (is_negative) *integer = -*integer;
    return is_in_range(*integer);
}

static double read_with_libc(struct slice text)
{
    char copy[SOURCE_SIZE_MAX + 1];
    memcpy(copy, text.data, text.size);
    copy[text.size] = 0;
    return strtod(copy, NULL);
}

/* A decimal next to the nearest double, in a unit in which both are integers. */
struct rounding {
    uint64_t mantissa;
    int32_t exponent;        /* The double is mantissa * 2^exponent. */
    __int128_t error;        /* The decimal minus the double. */
    __int128_t decimal_step; /* The distance to the next decimal of the same length, */
    __int128_t binary_step;  /* and to the next double. */
};

/* Rounds a typical fraction exactly, with one division. False: use strtod(). */
static bool round_exactly(const struct literal *literal, struct rounding *rounding)
{
    const struct decimal decimal = literal->decimal;
    if (literal->is_truncated || decimal.digits == 0) return false;
    if (decimal.exponent > 0 || decimal.exponent < -FIVES_MAX) return false;
    uint64_t divisor = 1;
    uint64_t square = 5;
    for (int32_t left = -decimal.exponent; left > 0; left /= 2) {
        if (left % 2 != 0) divisor *= square;
        if (left > 1) square *= square;
    }
    /* The shift gives the quotient exactly as many bits as a mantissa has. */
    int32_t shift = DBL_MANT_DIG - 1 + __builtin_clzll(decimal.digits) - __builtin_clzll(divisor);
    if (shift < 0) return false;
    shift += (__uint128_t)decimal.digits << shift < (__uint128_t)divisor << (DBL_MANT_DIG - 1);
    const __uint128_t dividend = (__uint128_t)decimal.digits << shift;
    /* The divisor is odd, so there is no tie. */
    rounding->mantissa = (uint64_t)((dividend + divisor / 2) / divisor);
    rounding->exponent = decimal.exponent - shift;
    rounding->error = (__int128_t)dividend - (__int128_t)rounding->mantissa * divisor;
    rounding->decimal_step = (__int128_t)1 << shift;
    rounding->binary_step = divisor;
    return rounding->mantissa < UINT64_C(1) << DBL_MANT_DIG;
}

double document_number(struct slice value)
{
    struct literal literal;
    struct rounding rounding;
    if (!scan(value, &literal)) return 0;
    if (literal.decimal.digits == 0) return literal.is_negative ? -0.0 : 0.0;
    if (!round_exactly(&literal, &rounding))
        return read_with_libc(slice_of(value.data, literal.size));
    const double magnitude = ldexp((double)rounding.mantissa, rounding.exponent);
    return literal.is_negative ? -magnitude : magnitude;
}

/* ---- spelling -------------------------------------------------------------------------------- */

/* The position of the decimal point, counted from the first significant digit. */
static int32_t point_of(const struct literal *literal)
{
    return (int32_t)literal->digit_count + literal->decimal.exponent;
}

static void strip_zeros(struct literal *literal)
{
    if (literal->decimal.digits == 0) literal->decimal.exponent = 0;
    for (; literal->digit_count > 0 && literal->decimal.digits % 10 == 0; literal->digit_count--) {
        literal->decimal.digits /= 10;
        literal->decimal.exponent++;
    }
}

/* True if the digits of @literal, which has no trailing zeros, are provably the canonical ones. */
static bool has_canonical_digits(const struct literal *literal)
{
    struct rounding to;
    if (literal->is_truncated || abs(point_of(literal)) > NORMAL_POINT_MAX) return false;
    if (literal->digit_count <= DBL_DIG) return true; /* No two of these round to one double. */
    if (!round_exactly(literal, &to)) return false;
    /* It is the nearest of its length, and both shorter neighbors round to other doubles. */
    const __int128_t last = (__int128_t)(literal->decimal.digits % 10);
    return 2 * (to.error < 0 ? -to.error : to.error) < to.decimal_step &&
           2 * (last * to.decimal_step - to.error) > to.binary_step &&
           2 * ((10 - last) * to.decimal_step + to.error) > to.binary_step;
}

static struct literal shortest(const struct document_context *context, double value)
{
    const double magnitude = fabs(value);
    struct literal literal;
    char text[DOCUMENT_NUMBER_SIZE];
    int exponent = 0;
    for (int count = magnitude < DBL_MIN ? 1 : DBL_DIG;; count++) {
        document_charge(context, LIBC_UNITS);
        (void)snprintf(text, sizeof text, "%.*e", count - 1, magnitude);
        (void)scan(slice_text(text), &literal); /* It is a valid number. */
        if (count == DBL_DECIMAL_DIG || strtod(text, NULL) == magnitude) break;
        if (frexp(magnitude, &exponent) != 0.5) continue;
        /* Doubles are twice as far apart above a power of two, so the next decimal may still round to it. */
        (void)snprintf(text, sizeof text, "%" PRIu64 "e%d", literal.decimal.digits + 1,
                       literal.decimal.exponent);
        (void)scan(slice_text(text), &literal);
        if (strtod(text, NULL) == magnitude) break;
    }
    literal.is_negative = signbit(value) != 0;
    strip_zeros(&literal);
    return literal;
}

static char *put_digits(char *at, uint64_t number)
{
    char digits[DIGITS_MAX + 1];
    const char *first = decimal_digits_before(digits + sizeof digits, number);
    return mempcpy(at, first, (size_t)(digits + sizeof digits - first));
}

static uint32_t put_double(const struct literal *literal, char text[DOCUMENT_NUMBER_SIZE])
{
    static const char zeros[] = "0000000000000000";
    char digits[DIGITS_MAX + 1];
    const size_t count = (size_t)(put_digits(digits, literal->decimal.digits) - digits);
    const int32_t point = (int32_t)count + literal->decimal.exponent;
    char *at = text;
    if (literal->is_negative) *at++ = '-';
    if (point < PLAIN_POINT_MIN || point > PLAIN_POINT_MAX) {
        *at++ = digits[0];
        if (count > 1) *at++ = '.';
        at = mempcpy(at, digits + 1, count - 1);
        at = mempcpy(at, "e-", point < 0 ? 2 : 1);
        at = put_digits(at, (uint64_t)abs(point - 1));
    } else if (point <= 0) {
        at = mempcpy(at, "0.", 2);
        at = mempcpy(at, zeros, (size_t)-point);
        at = mempcpy(at, digits, count);
    } else if ((size_t)point < count) {
        at = mempcpy(at, digits, (size_t)point);
        *at++ = '.';
        at = mempcpy(at, digits + point, count - (size_t)point);
    } else {
        at = mempcpy(at, digits, count);
        at = mempcpy(at, zeros, (size_t)point - count);
        at = mempcpy(at, ".0", 2);
    }
    return (uint32_t)(at - text);
}

const char *document_spell_number(const struct document_context *context, struct slice text,
                                  struct document_spelling *spelling)
{
    struct literal literal;
    __int128_t integer = 0;
    if (!scan(text, &literal))
        return literal.size > SOURCE_SIZE_MAX ? "number is too long" : "invalid number";
    text.size = spelling->source_size = literal.size;
    spelling->size = 0;
    const bool is_minus_zero = literal.is_negative && literal.decimal.digits == 0;
    if (!literal.has_fraction && !literal.has_exponent && !is_minus_zero &&
        (literal.size < DIGITS_MAX || read_integer(text, &integer)))
        return NULL;
    strip_zeros(&literal);
    if (!has_canonical_digits(&literal)) {
        const double value = read_with_libc(text);
        if (isinf(value)) return "number out of range";
        literal = shortest(context, value);
    } else if (!literal.has_exponent && text.data[text.size - 1] != '0' &&
               point_of(&literal) >= PLAIN_POINT_MIN && point_of(&literal) <= PLAIN_POINT_MAX) {
        return NULL;
    }
    spelling->size = put_double(&literal, spelling->text);
    return NULL;
}

/* ---- arithmetic ------------------------------------------------------------------------------ */

int document_compare_numbers(struct slice a, struct slice b)
{
    __int128_t first = 0;
    __int128_t second = 0;
    if (read_integer(a, &first) && read_integer(b, &second))
        return (first > second) - (first < second);
    const double left = document_number(a);
    const double right = document_number(b);
    return (left > right) - (left < right);
}

static __uint128_t magnitude_of(__int128_t integer)
{
    return (__uint128_t)(integer < 0 ? -integer : integer);
}

struct slice document_calculate(const struct document_context *context, struct slice a,
                                enum document_operator operation, struct slice b,
                                char text[DOCUMENT_NUMBER_SIZE])
{
    const bool adds = operation == DOCUMENT_ADD;
    __int128_t first = 0;
    __int128_t second = 0;
    if (read_integer(a, &first) && read_integer(b, &second)) {
        if (!adds && magnitude_of(first) * magnitude_of(second) > UINT64_MAX)
            return slice_of(text, 0);
        const __int128_t integer = adds ? first + second : first * second;
        if (!is_in_range(integer)) return slice_of(text, 0);
        text[0] = '-';
        const char *end = put_digits(text + (integer < 0), (uint64_t)magnitude_of(integer));
        return slice_of(text, (uint64_t)(end - text));
    }
    const double value = adds ? document_number(a) + document_number(b)
                              : document_number(a) * document_number(b);
    if (!isfinite(value)) return slice_of(text, 0);
    const struct literal literal = shortest(context, value);
    return slice_of(text, put_double(&literal, text));
}

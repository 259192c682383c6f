/* decimal.h - converts a double to a short decimal that identifies it uniquely.
 *
 * This is Grisu2, from Florian Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers". For
 * about one double in a thousand, a shorter decimal exists. Newer algorithms find it, but Redis prints the Grisu2
 * digits, and applications compare scores as text. */
#ifndef KV_BASE_DECIMAL_H
#define KV_BASE_DECIMAL_H

#include <stdint.h>

#define DECIMAL_TEXT_SIZE 32u

/* digits * 10^exponent */
struct decimal {
    uint64_t digits;
    int32_t exponent;
};

/* @value is finite and above zero. */
struct decimal decimal_of(double value);
/* Formats any double as Redis 7.2 does, and returns the size. The text is not NUL-terminated. */
uint32_t decimal_text(double value, char text[DECIMAL_TEXT_SIZE]);

/* Writes @number so that it ends at @end, and returns its start. */
static inline char *decimal_digits_before(char *end, uint64_t number)
{
    do {
        *--end = (char)('0' + number % 10);
        number /= 10;
    } while (number != 0);
    return end;
}

#endif

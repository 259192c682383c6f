/* number.h - parsing and formatting for increments of strings and hash fields. As in Redis, floats are long double. */
#ifndef KV_TYPES_NUMBER_H
#define KV_TYPES_NUMBER_H

#include "storage/base/bytes.h"

#define NUMBER_INT_SIZE 24u
#define NUMBER_FLOAT_SIZE 5120u

#define NUMBER_NO_FLOAT "ERR value is not a valid float"
#define NUMBER_OVERFLOWS "ERR increment or decrement would overflow"
#define NUMBER_NOT_FINITE "ERR increment would produce NaN or Infinity"

struct slice number_int_text(int64_t value, char text[NUMBER_INT_SIZE]);

/* Accepts what strtold() accepts, except leading white space, NaN and out-of-range values. */
bool number_float_parse(struct slice bytes, long double *value);
/* Formats with at most 17 decimal places, without trailing zeros. */
struct slice number_float_text(long double value, char text[NUMBER_FLOAT_SIZE]);

#endif

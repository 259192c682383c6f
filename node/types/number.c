#include "node/types/number.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/base/check.h"

struct slice number_int_text(int64_t value, char text[NUMBER_INT_SIZE])
{
    const int size = snprintf(text, NUMBER_INT_SIZE, "%" PRId64, value);
    CHECK(size > 0);
    return slice_of(text, (uint64_t)size);
}

bool number_float_parse(struct slice bytes, long double *value)
{
    char text[NUMBER_FLOAT_SIZE];
    char *end = NULL;
    if (bytes.size == 0 || bytes.size >= sizeof text || isspace(bytes.data[0])) return false;
    memcpy(text, bytes.data, bytes.size);
    text[bytes.size] = 0;
    errno = 0;
    *value = strtold(text, &end);
    if ((uint64_t)(end - text) != bytes.size || isnan(*value)) return false;
    return errno != ERANGE || (!isinf(*value) && *value != 0.0L);
}

struct slice number_float_text(long double value, char text[NUMBER_FLOAT_SIZE])
{
    const int printed = snprintf(text, NUMBER_FLOAT_SIZE, "%.17Lf", value);
    CHECK(printed > 0);
    CHECK((uint64_t)printed < NUMBER_FLOAT_SIZE);
    uint64_t end = (uint64_t)printed;
    if (memchr(text, '.', end) != NULL) {
        while (text[end - 1] == '0') end--;
        if (text[end - 1] == '.') end--;
    }
    if (end == 2 && text[0] == '-' && text[1] == '0') {
        text[0] = '0';
        end = 1;
    }
    return slice_of(text, end);
}

#include "node/types/score.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "node/resp/resp.h"
#include "storage/base/check.h"
#include "storage/base/decimal.h"

STATIC_CHECK(SCORE_TEXT_SIZE == DECIMAL_TEXT_SIZE, "a score is any double");

#define DECIMAL_SIZE_MAX 19u /* So many digits fit in a u64. */

enum reading { READ_NO_NUMBER, READ_LOOSELY, READ_STRICTLY };

/* Reads a plain decimal number, such as a timestamp, without strtod(). If the digits and the power of ten are exact
 * doubles, their quotient is correctly rounded (Clinger, 1990). */
static bool read_decimal(struct slice text, double *score)
{
    if (text.size == 0 || text.size > DECIMAL_SIZE_MAX) return false;
    const bool is_negative = text.data[0] == '-';
    uint64_t digits = 0;
    uint64_t divisor = 0; /* 0: before the point. */
    for (uint64_t at = is_negative; at < text.size; at++) {
        const uint8_t digit = (uint8_t)(text.data[at] - '0');
        if (digit <= 9) {
            digits = 10 * digits + digit;
            divisor *= 10;
        } else if (text.data[at] == '.' && divisor == 0) {
            divisor = 1;
        } else {
            return false;
        }
    }
    if (digits > UINT64_C(1) << 53 || !isdigit(text.data[text.size - 1])) return false;
    const double value = divisor == 0 ? (double)digits : (double)digits / (double)divisor;
    *score = is_negative ? -value : value;
    return true;
}

static enum reading read_double(struct slice text, double *score)
{
    int64_t integer = 0;
    if (slice_int64(text, &integer)) {
        *score = (double)integer;
        return READ_STRICTLY;
    }
    if (read_decimal(text, score)) return READ_STRICTLY;
    if (text.size > SCORE_INPUT_SIZE_MAX) return READ_NO_NUMBER;
    char copy[SCORE_INPUT_SIZE_MAX + 1];
    if (text.size > 0) memcpy(copy, text.data, text.size);
    copy[text.size] = 0;
    char *end = NULL;
    errno = 0;
    *score = strtod(copy, &end);
    if (*end != 0 || isnan(*score)) return READ_NO_NUMBER;
    const bool is_out_of_range = errno == ERANGE && (isinf(*score) || *score == 0);
    const bool is_bare = text.size > 0 && !isspace(text.data[0]) && end == copy + text.size;
    return is_bare && !is_out_of_range ? READ_STRICTLY : READ_LOOSELY;
}

bool score_parse(struct slice text, double *score)
{
    return read_double(text, score) == READ_STRICTLY;
}

bool score_parse_bound(struct slice text, double *score)
{
    return read_double(text, score) != READ_NO_NUMBER;
}

uint32_t score_text(double score, char text[SCORE_TEXT_SIZE])
{
    CHECK(!isnan(score));
    return decimal_text(score, text);
}

void score_reply_text(struct buf *out, struct slice text, int protocol)
{
    if (protocol == 2) {
        resp_put_bulk(out, text);
        return;
    }
    buf_u8(out, RESP_DOUBLE);
    buf_append(out, text.data, text.size);
    buf_text(out, "\r\n");
}

void score_reply(struct buf *out, double score, int protocol)
{
    char text[SCORE_TEXT_SIZE];
    score_reply_text(out, slice_of(text, score_text(score, text)), protocol);
}

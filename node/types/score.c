#include "node/types/score.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "client/resp/resp.h"
#include "storage/base/check.h"
#include "storage/base/decimal.h"

STATIC_CHECK(SCORE_TEXT_SIZE == DECIMAL_TEXT_SIZE, "a score is any double");

enum reading { READ_NO_NUMBER, READ_LOOSELY, READ_STRICTLY };

static enum reading read_double(struct slice text, double *score)
{
    int64_t integer = 0;
    if (slice_int64(text, &integer)) {
        *score = (double)integer;
        return READ_STRICTLY;
    }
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

/* cmd_increx.c - INCREX of Redis 8.8: a counter with bounds and an expiry. */
#include <float.h>
#include <math.h>

#include "node/commands/data/cmd_expiry.h"
#include "node/commands/data/cmd_string.h"
#include "node/types/number.h"
#include "node/types/score.h"
#include "storage/base/check.h"

STATIC_CHECK(LDBL_MANT_DIG >= 64, "sums of two integers are exact, so one arithmetic serves all");

struct request {
    bool is_float, saturates, persists, if_no_expiry;
    uint32_t delta_at, min_at, max_at, expiry_at; /* Argument positions; 0 if absent. */
    enum expiry_kind expiry_kind;
    long double delta, min, max;
    uint64_t expiry_ms;
};

/* The parsers below return false after writing an error reply. */

static bool read_number(struct eval *eval, const struct request *request, const char *name,
                        struct slice text, long double *number)
{
    int64_t integer = 0;
    if (request->is_float) {
        return number_float_parse(text, number) ||
               eval_errorf(eval, "ERR %s is not a valid float", name);
    }
    if (!slice_int64(text, &integer)) {
        return eval_errorf(eval, "ERR %s is not an integer or out of range", name);
    }
    *number = (long double)integer;
    return true;
}

/* Parses the option @word, whose value is argument @at. */
static bool read_pair(struct eval *eval, struct request *request, struct slice word, uint32_t at)
{
    const bool is_float = slice_equal_fold(word, "byfloat");
    const enum expiry_kind kind = cmd_expiry_named(word);
    if (at == eval->count) return eval_syntax_error(eval);
    if ((is_float || slice_equal_fold(word, "byint")) && request->delta_at == 0) {
        request->is_float = is_float;
        request->delta_at = at;
        if (!read_number(eval, request, "Increment", eval->args[at], &request->delta)) return false;
        if (isinf(request->delta))
            return eval_error(eval, "ERR BYFLOAT increment cannot be Infinity");
    } else if (slice_equal_fold(word, "lbound") && request->min_at == 0) {
        request->min_at = at;
    } else if (slice_equal_fold(word, "ubound") && request->max_at == 0) {
        request->max_at = at;
    } else if (kind != EXPIRY_NONE && request->expiry_at == 0 && !request->persists) {
        request->expiry_kind = kind;
        request->expiry_at = at;
    } else {
        return eval_syntax_error(eval);
    }
    return true;
}

static bool read_bounds(struct eval *eval, struct request *request)
{
    request->min = request->is_float ? -LDBL_MAX : (long double)INT64_MIN;
    request->max = request->is_float ? LDBL_MAX : (long double)INT64_MAX;
    if (request->min_at != 0 &&
        !read_number(eval, request, "LBOUND", eval->args[request->min_at], &request->min)) {
        return false;
    }
    if (request->max_at != 0 &&
        !read_number(eval, request, "UBOUND", eval->args[request->max_at], &request->max)) {
        return false;
    }
    return request->min <= request->max ||
           eval_error(eval, "ERR LBOUND can't be greater than UBOUND");
}

static bool read_request(struct eval *eval, struct request *request)
{
    for (uint32_t at = 2; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_neither = !request->persists && !request->if_no_expiry;
        if (slice_equal_fold(word, "saturate") && !request->saturates) {
            request->saturates = true;
        } else if (slice_equal_fold(word, "enx") && has_neither) {
            request->if_no_expiry = true;
        } else if (slice_equal_fold(word, "persist") && has_neither && request->expiry_at == 0) {
            request->persists = true;
        } else if (!read_pair(eval, request, word, ++at)) {
            return false;
        }
    }
    if (!read_bounds(eval, request)) return false;
    if (request->expiry_at == 0) {
        return !request->if_no_expiry || eval_error(eval, "ERR ENX flag requires an expiration");
    }
    return cmd_expiry_read(eval, request->expiry_at, request->expiry_kind, 1, INT64_MAX,
                           &request->expiry_ms);
}

static bool read_counter(struct eval *eval, const struct request *request, struct item *item,
                         long double *number)
{
    struct slice text;
    *item = eval_find(eval, eval->args[1]);
    if (item->exists && (!eval_value_prefix(eval, item, NUMBER_FLOAT_SIZE, &text) ||
                         !read_number(eval, request, "value", text, number)))
        return false;
    return !isinf(*number) || eval_error(eval, "ERR value cannot be Infinity");
}

/* The distance from the value to a bound may not fit in the reply. */
static bool step_fits(struct eval *eval, const struct request *request, long double step)
{
    if (request->is_float)
        return !isinf(step) || eval_error(eval, "ERR applied increment would be Infinity");
    if (step >= (long double)INT64_MIN && step <= (long double)INT64_MAX) return true;
    return eval_error(eval, "ERR applied increment would overflow");
}

static void store(struct eval *eval, const struct request *request, const struct item *item,
                  long double number)
{
    char text[NUMBER_FLOAT_SIZE];
    const bool keeps_expiry = request->if_no_expiry ? item->expiry_ms != 0
                                                    : request->expiry_at == 0 && !request->persists;
    const uint64_t expiry_ms = keeps_expiry ? item->expiry_ms : request->expiry_ms;
    if (eval_is_past(eval, expiry_ms)) {
        if (item->exists) eval_delete(eval, eval->args[1], item);
        return;
    }
    const struct slice value = request->is_float ? number_float_text(number, text)
                                                 : number_int_text((int64_t)number, text);
    enum metadata_event event = request->is_float ? EVENT_INCRBYFLOAT : EVENT_INCRBY;
    if (!keeps_expiry && expiry_ms != 0) {
        event = request->is_float ? EVENT_INCRBYFLOAT_EXPIRE : EVENT_INCRBY_EXPIRE;
    } else if (expiry_ms == 0 && item->expiry_ms != 0) {
        event = request->is_float ? EVENT_INCRBYFLOAT_PERSIST : EVENT_INCRBY_PERSIST;
    }
    eval_put_as(eval, eval->args[1], value, expiry_ms, item, event);
}

static void reply_number(struct eval *eval, const struct request *request, long double number)
{
    char text[NUMBER_FLOAT_SIZE];
    if (request->is_float) {
        score_reply_text(eval->out, number_float_text(number, text), eval->protocol);
    } else {
        resp_put_int(eval->out, (int64_t)number);
    }
}

void cmd_increx(struct eval *eval)
{
    struct request request = {.delta = 1};
    struct item item;
    long double old = 0;
    if (!read_request(eval, &request) || !read_counter(eval, &request, &item, &old)) return;
    const long double sum = old + request.delta;
    long double number = fminl(fmaxl(sum, request.min), request.max);
    if (request.saturates || (number == sum && !isinf(sum))) {
        if (!step_fits(eval, &request, number - old)) return;
        store(eval, &request, &item, number);
    } else {
        number = old;
    }
    resp_put_array(eval->out, 2);
    reply_number(eval, &request, number);
    reply_number(eval, &request, number - old);
}

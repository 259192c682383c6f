/* cmd_count.c - commands on values that are numbers. */
#include <math.h>

#include "node/engine/eval.h"
#include "node/types/number.h"

static void add_to(struct eval *eval, int64_t delta)
{
    char text[NUMBER_INT_SIZE];
    int64_t value = 0;
    struct slice old;
    struct item item = eval_find(eval, eval->args[1]);
    if (item.exists) {
        if (!eval_value_prefix(eval, &item, NUMBER_INT_SIZE, &old)) return;
        if (!slice_int64(old, &value)) {
            eval_error(eval, "ERR value is not an integer or out of range");
            return;
        }
    }
    if (__builtin_add_overflow(value, delta, &value)) {
        eval_error(eval, NUMBER_OVERFLOWS);
        return;
    }
    eval_put_as(eval, eval->args[1], number_int_text(value, text), item.expiry_ms, &item,
                EVENT_INCRBY);
    resp_put_int(eval->out, value);
}

void cmd_incr(struct eval *eval)
{
    add_to(eval, 1);
}

void cmd_decr(struct eval *eval)
{
    add_to(eval, -1);
}

void cmd_incrby(struct eval *eval)
{
    int64_t delta = 0;
    if (eval_int(eval, 2, &delta)) add_to(eval, delta);
}

void cmd_decrby(struct eval *eval)
{
    int64_t delta = 0;
    if (!eval_int(eval, 2, &delta)) return;
    if (delta == INT64_MIN) {
        eval_error(eval, "ERR decrement would overflow");
        return;
    }
    add_to(eval, -delta);
}

void cmd_incrbyfloat(struct eval *eval)
{
    char text[NUMBER_FLOAT_SIZE];
    long double value = 0;
    long double delta = 0;
    struct slice old;
    struct item item = eval_find(eval, eval->args[1]);
    if (item.exists && !eval_value_prefix(eval, &item, NUMBER_FLOAT_SIZE, &old)) return;
    if ((item.exists && !number_float_parse(old, &value)) ||
        !number_float_parse(eval->args[2], &delta)) {
        eval_error(eval, NUMBER_NO_FLOAT);
        return;
    }
    value += delta;
    if (isnan(value) || isinf(value)) {
        eval_error(eval, NUMBER_NOT_FINITE);
        return;
    }
    const struct slice sum = number_float_text(value, text);
    eval_put_as(eval, eval->args[1], sum, item.expiry_ms, &item, EVENT_INCRBYFLOAT);
    resp_put_bulk(eval->out, sum);
}

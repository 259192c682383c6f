/* cmd_hash.c - hash commands. The commands that take FIELDS are in cmd_fields.c. */
#include <math.h>

#include "node/commands/data/cmd_elements.h"
#include "node/types/number.h"

static struct collection *open_hash(struct eval *eval)
{
    return collection_open(eval, eval->args[1], KEY_HASH);
}

/* ---- reading -------------------------------------------------------------------------------------------- */

void cmd_hlen(struct eval *eval)
{
    const uint64_t count = collection_count(open_hash(eval));
    resp_put_int(eval->out, (int64_t)count);
}

void cmd_hexists(struct eval *eval)
{
    const bool exists = collection_has(open_hash(eval), eval->args[2], NULL);
    resp_put_int(eval->out, exists);
}

void cmd_hstrlen(struct eval *eval)
{
    resp_put_int(eval->out, (int64_t)collection_field_size(open_hash(eval), eval->args[2]));
}

void cmd_hget(struct eval *eval)
{
    struct element field;
    (void)cmd_elements_value(eval, open_hash(eval), eval->args[2], &field);
}

void cmd_hmget(struct eval *eval)
{
    struct element field;
    struct collection *hash = open_hash(eval);
    resp_put_array(eval->out, eval->count - 2);
    for (uint32_t i = 2; i < eval->count; i++) {
        (void)cmd_elements_value(eval, hash, eval->args[i], &field);
    }
}

void cmd_hgetall(struct eval *eval)
{
    struct collection *hash = open_hash(eval);
    resp_put_map(eval->out, collection_count(hash), eval->protocol);
    cmd_elements_all(eval, hash, SHOW_NAME | SHOW_VALUE);
}

static void reply_column(struct eval *eval, enum cmd_show show)
{
    struct collection *hash = open_hash(eval);
    resp_put_array(eval->out, collection_count(hash));
    cmd_elements_all(eval, hash, show);
}

CMD_VARIANT(cmd_hkeys, reply_column, SHOW_NAME);
CMD_VARIANT(cmd_hvals, reply_column, SHOW_VALUE);
CMD_VARIANT(cmd_hscan, cmd_elements_scan, KEY_HASH);
CMD_VARIANT(cmd_hrandfield, cmd_elements_random, KEY_HASH);

/* ---- writing -------------------------------------------------------------------------------------------- */

/* Sets the fields and clears their expiry. Returns the number of new fields. */
static int64_t put_pairs(struct eval *eval)
{
    int64_t count = 0;
    if (eval->count % 2 != 0) {
        eval_errorf(eval, "ERR wrong number of arguments for '%s' command", eval->command->name);
        task_abort(eval);
    }
    struct collection *hash = open_hash(eval);
    collection_event(hash, EVENT_HSET);
    for (uint32_t i = 2; i < eval->count; i += 2) {
        const struct element field = {.name = eval->args[i], .value = eval->args[i + 1]};
        count += collection_put(hash, &field);
    }
    return count;
}

void cmd_hset(struct eval *eval)
{
    const int64_t count = put_pairs(eval);
    resp_put_int(eval->out, count);
}

void cmd_hmset(struct eval *eval)
{
    (void)put_pairs(eval);
    eval_ok(eval);
}

void cmd_hsetnx(struct eval *eval)
{
    if (collection_has(open_hash(eval), eval->args[2], NULL)) {
        resp_put_int(eval->out, 0);
    } else {
        cmd_hset(eval);
    }
}

CMD_VARIANT(cmd_hdel, cmd_elements_remove, KEY_HASH, EVENT_HDEL);

/* Returns the field to increment, with its expiry. A missing field has the value 0. */
static struct element counter_of(struct collection *hash, struct slice name)
{
    struct element field;
    if (!collection_get(hash, name, &field)) field = (struct element){.value = slice_text("0")};
    field.name = name;
    return field;
}

void cmd_hincrby(struct eval *eval)
{
    char text[NUMBER_INT_SIZE];
    int64_t value = 0;
    int64_t delta = 0;
    if (!eval_int(eval, 3, &delta)) return;
    struct collection *hash = open_hash(eval);
    struct element field = counter_of(hash, eval->args[2]);
    if (!slice_int64(field.value, &value)) task_fail(eval, "ERR hash value is not an integer");
    if (__builtin_add_overflow(value, delta, &value)) task_fail(eval, NUMBER_OVERFLOWS);
    field.value = number_int_text(value, text);
    collection_event(hash, EVENT_HINCRBY);
    (void)collection_put(hash, &field);
    resp_put_int(eval->out, value);
}

void cmd_hincrbyfloat(struct eval *eval)
{
    char text[NUMBER_FLOAT_SIZE];
    long double value = 0;
    long double delta = 0;
    if (!number_float_parse(eval->args[3], &delta)) task_fail(eval, NUMBER_NO_FLOAT);
    if (isinf(delta)) task_fail(eval, "ERR value is NaN or Infinity");
    struct collection *hash = open_hash(eval);
    struct element field = counter_of(hash, eval->args[2]);
    if (!number_float_parse(field.value, &value)) task_fail(eval, "ERR hash value is not a float");
    if (!isfinite(value + delta)) task_fail(eval, NUMBER_NOT_FINITE);
    field.value = number_float_text(value + delta, text);
    collection_event(hash, EVENT_HINCRBYFLOAT);
    (void)collection_put(hash, &field);
    resp_put_bulk(eval->out, field.value);
}

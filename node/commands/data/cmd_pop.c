/* cmd_pop.c - blocking and non-blocking pops from lists and sorted sets. */
#include "node/commands/data/cmd_pop.h"

#include "node/commands/data/cmd_elements.h"
#include "node/engine/blocking.h"
#include "node/types/score.h"

#define SYNTAX_TEXT "ERR syntax error"
#define POSITIVE_TEXT "ERR value is out of range, must be positive"

/* A request to pop from the first existing key of a list of keys. */
struct pop {
    enum key_type type;
    enum pop_end end;
    const struct slice *keys;
    uint32_t key_count;
    uint64_t count;
    bool is_paired; /* Each member and its score form a nested array. */
};

/* ---- arguments -------------------------------------------------------------------------------------------- */

static enum pop_end read_end(struct eval *eval, uint32_t at, enum key_type type)
{
    if (slice_equal_fold(eval->args[at], type == KEY_LIST ? "left" : "min")) return POP_FRONT;
    if (slice_equal_fold(eval->args[at], type == KEY_LIST ? "right" : "max")) return POP_BACK;
    task_fail(eval, SYNTAX_TEXT);
}

/* Rounds up, because 0 means no timeout. */
bool cmd_pop_read_timeout(struct eval *eval, uint32_t at, uint64_t *timeout_ms)
{
    double seconds = 0;
    if (!score_parse(eval->args[at], &seconds))
        return eval_error(eval, "ERR timeout is not a float or out of range");
    const double ms = seconds * 1000;
    if (ms <= -1) return eval_error(eval, "ERR timeout is negative");
    if (ms + (double)eval->now.wall_ms >= 0x1p63)
        return eval_error(eval, "ERR timeout is out of range");
    const uint64_t whole = (uint64_t)ms;
    *timeout_ms = (double)whole < ms ? whole + 1 : whole;
    return true;
}

/* numkeys key [key ...] end [COUNT count] */
static struct pop read_many(struct eval *eval, enum key_type type)
{
    uint32_t at = eval->command->key_count_arg;
    const uint64_t keys = cmd_elements_count(eval, at++, 1, "ERR numkeys should be greater than 0");
    if (keys >= eval->count - at) task_fail(eval, SYNTAX_TEXT);
    struct pop pop = {.type = type,
                      .keys = eval->args + at,
                      .key_count = (uint32_t)keys,
                      .count = 1,
                      .is_paired = true};
    at += pop.key_count;
    pop.end = read_end(eval, at++, type);
    if (at + 1 < eval->count && slice_equal_fold(eval->args[at], "count")) {
        pop.count = cmd_elements_count(eval, at + 1, 1, "ERR count should be greater than 0");
        at += 2;
    }
    if (at < eval->count) task_fail(eval, SYNTAX_TEXT);
    return pop;
}

/* Returns a request for one element of the first key. */
static struct pop pop_of(const struct eval *eval, enum key_type type, enum pop_end end)
{
    return (struct pop){
        .type = type, .end = end, .keys = eval->args + 1, .key_count = 1, .count = 1};
}

/* ---- pushing and popping --------------------------------------------------------------------------------- */

static enum metadata_event push_event(enum pop_end end)
{
    return end == POP_FRONT ? EVENT_LPUSH : EVENT_RPUSH;
}

static enum metadata_event pop_event(const struct pop *pop)
{
    if (pop->type == KEY_LIST) return pop->end == POP_FRONT ? EVENT_LPOP : EVENT_RPOP;
    return pop->end == POP_FRONT ? EVENT_ZPOPMIN : EVENT_ZPOPMAX;
}

static void push(struct collection *list, enum pop_end end, struct slice value)
{
    collection_insert(list, end == POP_FRONT ? 0 : collection_count(list), value);
}

void cmd_pop_push(struct collection *list, enum pop_end end, const struct slice *values,
                  uint32_t count)
{
    collection_event(list, push_event(end));
    for (uint32_t i = 0; i < count; i++) push(list, end, values[i]);
}

/* Opens the first existing key, narrows @pop to it and caps the count at its size. Returns NULL if no key exists. */
static struct collection *open_first(struct eval *eval, struct pop *pop)
{
    /* A client that polls other shards stays blocked if a key gets another type. */
    const struct blocked *blocked = eval->session->head.blocked;
    const bool polls = blocked != NULL && blocked->is_distributed;
    for (uint32_t i = 0; i < pop->key_count; i++) {
        if (polls && eval_peek(eval, pop->keys[i]).type != pop->type) continue;
        struct collection *collection = collection_open(eval, pop->keys[i], pop->type);
        const uint64_t count = collection_count(collection);
        if (count == 0) continue;
        pop->keys += i;
        pop->key_count = 1;
        if (pop->count > count) pop->count = count;
        return collection;
    }
    return NULL;
}

/* Like open_first(), but if no key exists, ends the task and blocks with the timeout in argument @at. */
static struct collection *open_first_or_block(struct eval *eval, struct pop *pop, uint32_t at)
{
    uint64_t timeout_ms = 0;
    if (!cmd_pop_read_timeout(eval, at, &timeout_ms)) task_abort(eval);
    if (pop->key_count > BLOCKING_KEYS_MAX) {
        eval_errorf(eval, "TOOBIG a command waits for at most %u keys", BLOCKING_KEYS_MAX);
        task_abort(eval);
    }
    struct collection *collection = open_first(eval, pop);
    if (collection != NULL) return collection;
    blocking_wait(eval, &(struct blocking_request){.type = pop->type,
                                                   .keys = pop->keys,
                                                   .key_count = pop->key_count,
                                                   .timeout_ms = timeout_ms});
    return NULL;
}

static uint64_t first_rank(const struct collection *collection, const struct pop *pop)
{
    return pop->end == POP_FRONT ? 0 : collection_count(collection) - pop->count;
}

static void reply_element(struct eval *eval, const struct pop *pop, const struct element *element)
{
    if (pop->type == KEY_LIST) {
        resp_put_bulk(eval->out, element->value);
        return;
    }
    if (pop->is_paired) resp_put_array(eval->out, 2);
    resp_put_bulk(eval->out, element->name);
    score_reply(eval->out, element->score, eval->protocol);
}

/* Writes the elements to the reply, without an array header, and removes them. */
static void pop_elements(struct eval *eval, struct collection *collection, const struct pop *pop)
{
    struct element element;
    if (pop->count == 0) return;
    collection_event(collection, pop_event(pop));
    if (pop->count == 1) {
        element = collection_pop(collection, pop->end == POP_FRONT);
        reply_element(eval, pop, &element);
        return;
    }
    struct collection_walk *walk = pop->end == POP_FRONT
                                       ? collection_walk(collection, 0, pop->count, 0)
                                       : collection_walk(collection,
                                                         collection_count(collection) - 1,
                                                         pop->count, WALK_REVERSE);
    while (collection_next(walk, &element)) reply_element(eval, pop, &element);
    collection_remove_range(collection, first_rank(collection, pop), pop->count);
}

/* ---- single-key pops ------------------------------------------------------------------------------------- */

static void pop_list(struct eval *eval, enum pop_end end)
{
    struct pop pop = pop_of(eval, KEY_LIST, end);
    const bool has_count = eval->count == 3;
    if (eval->count > 3) {
        eval_errorf(eval, "ERR wrong number of arguments for '%s' command", eval->command->name);
        return;
    }
    if (has_count) pop.count = cmd_elements_count(eval, 2, 0, POSITIVE_TEXT);
    struct collection *list = open_first(eval, &pop);
    if (list != NULL) {
        if (has_count) resp_put_array(eval->out, pop.count);
        pop_elements(eval, list, &pop);
    } else if (has_count) {
        resp_put_null_array(eval->out, eval->protocol);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

static void pop_zset(struct eval *eval, enum pop_end end)
{
    struct pop pop = pop_of(eval, KEY_ZSET, end);
    if (eval->count > 3) task_fail(eval, SYNTAX_TEXT);
    if (eval->count == 3) {
        pop.count = cmd_elements_count(eval, 2, 0, POSITIVE_TEXT);
        pop.is_paired = eval->protocol == 3;
    }
    struct collection *zset = open_first(eval, &pop);
    if (zset == NULL) {
        resp_put_array(eval->out, 0);
        return;
    }
    resp_put_array(eval->out, pop.is_paired ? pop.count : 2 * pop.count);
    pop_elements(eval, zset, &pop);
}

CMD_VARIANT(cmd_lpop, pop_list, POP_FRONT);
CMD_VARIANT(cmd_rpop, pop_list, POP_BACK);
CMD_VARIANT(cmd_zpopmin, pop_zset, POP_FRONT);
CMD_VARIANT(cmd_zpopmax, pop_zset, POP_BACK);

/* ---- multi-key pops -------------------------------------------------------------------------------------- */

/* Pops for a multi-key command. @collection is NULL if no key exists. The *MPOP commands nest the elements. */
static void reply_keyed(struct eval *eval, struct collection *collection, const struct pop *pop)
{
    if (collection == NULL) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    resp_put_array(eval->out, pop->is_paired || pop->type == KEY_LIST ? 2 : 3);
    resp_put_bulk(eval->out, pop->keys[0]);
    if (pop->is_paired) resp_put_array(eval->out, pop->count);
    pop_elements(eval, collection, pop);
}

static void blocking_pop(struct eval *eval, enum key_type type, enum pop_end end)
{
    struct pop pop = pop_of(eval, type, end);
    pop.key_count = eval->count - 2;
    reply_keyed(eval, open_first_or_block(eval, &pop, eval->count - 1), &pop);
}

CMD_VARIANT(cmd_blpop, blocking_pop, KEY_LIST, POP_FRONT);
CMD_VARIANT(cmd_brpop, blocking_pop, KEY_LIST, POP_BACK);
CMD_VARIANT(cmd_bzpopmin, blocking_pop, KEY_ZSET, POP_FRONT);
CMD_VARIANT(cmd_bzpopmax, blocking_pop, KEY_ZSET, POP_BACK);

static void pop_many(struct eval *eval, enum key_type type)
{
    struct pop pop = read_many(eval, type);
    struct collection *collection = blocking_is_pop(eval->command)
                                        ? open_first_or_block(eval, &pop, 1)
                                        : open_first(eval, &pop);
    reply_keyed(eval, collection, &pop);
}

CMD_VARIANT(cmd_lmpop, pop_many, KEY_LIST); /* Also BLMPOP. */
CMD_VARIANT(cmd_zmpop, pop_many, KEY_ZSET); /* Also BZMPOP. */

/* ---- from one list to another ----------------------------------------------------------------------------- */

static void move(struct eval *eval, enum pop_end from, enum pop_end to)
{
    struct pop pop = pop_of(eval, KEY_LIST, from);
    const bool blocks = blocking_is_pop(eval->command);
    struct collection *source = blocks ? open_first_or_block(eval, &pop, eval->count - 1)
                                       : open_first(eval, &pop);
    if (source == NULL) {
        /* Redis replies to every timeout with a null array, whatever the command's usual reply type. */
        if (blocks && blocking_is_allowed(eval)) {
            resp_put_null_array(eval->out, eval->protocol);
        } else {
            resp_put_null(eval->out, eval->protocol);
        }
        return;
    }
    struct collection *target = collection_open(eval, eval->args[2], KEY_LIST);

    collection_event(target, push_event(to)); /* Redis emits the push event first. */
    collection_event(source, pop_event(&pop));
    const struct slice value = task_copy(eval, collection_pop(source, from == POP_FRONT).value);
    push(target, to, value);
    resp_put_bulk(eval->out, value);
}

/* Also BLMOVE. */
void cmd_lmove(struct eval *eval)
{
    move(eval, read_end(eval, 3, KEY_LIST), read_end(eval, 4, KEY_LIST));
}

CMD_VARIANT(cmd_rpoplpush, move, POP_BACK, POP_FRONT); /* Also BRPOPLPUSH. */

/* cmd_object.c - how a value is kept. */
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/types/collection.h"
#include "node/types/type.h"

#define INT_SIZE_MAX 20u      /* the longest text of an integer */
#define EMBEDDED_SIZE_MAX 44u /* what Redis keeps beside the key */

/* The name that Redis would give: clients decide by it what they can do with a value. */
static void encoding(struct eval *eval, struct item *item)
{
    int64_t number = 0;
    uint64_t size = 0;
    struct slice value;
    if (!eval_value_size(eval, item, &size)) return;
    if (size <= INT_SIZE_MAX) {
        if (!eval_value(eval, item, &value)) return;
        if (slice_int64(value, &number)) {
            resp_put_text(eval->out, "int");
            return;
        }
    }
    resp_put_text(eval->out, size <= EMBEDDED_SIZE_MAX ? "embstr" : "raw");
}

static bool has_integers_only(struct collection *set)
{
    struct element member;
    int64_t number = 0;
    for (struct collection_walk *walk = collection_walk(set, 0, UINT64_MAX, 0);
         collection_next(walk, &member);) {
        if (!slice_int64(member.name, &number)) return false;
    }
    return true;
}

/* Redis' names of its compact forms stand for small collections. */
static void encoding_of_collection(struct eval *eval)
{
    eval->hits = 0; /* Opening counts it again. */
    const enum key_type type = collection_type(eval, eval->args[2]);
    struct collection *collection = collection_open(eval, eval->args[2], type);
    const bool is_small = collection_is_small(collection);
    if (!is_small && !collection_is_compact_in_redis(collection)) {
        resp_put_text(eval->out, type_table[type].encoding);
    } else if (!is_small && type == KEY_HASH) {
        resp_put_text(eval->out, "listpackex");
    } else {
        resp_put_text(eval->out,
                      type == KEY_SET && has_integers_only(collection) ? "intset" : "listpack");
    }
}

static void put_usage(struct eval *eval, const struct item *item, bool wants_counter)
{
    const enum budget_policy policy = budget_reported(eval->shard, eval->selected).policy;
    if (wants_counter != budget_is_lfu(policy)) {
        eval_errorf(
            eval,
            "ERR An LFU maxmemory policy is %s not tracked. Please note that when switching "
            "between policies at runtime LRU and LFU data will take some time to adjust.",
            wants_counter ? "not selected, access frequency" : "selected, idle time");
    } else if (wants_counter) {
        resp_put_int(
            eval->out,
            touches_find(eval->shard, eval->database, eval->args[2], item->revision).counter);
    } else {
        /* A key without a revision has a write in flight. */
        resp_put_int(eval->out,
                     item->revision != 0 ? (int64_t)idle_seconds(eval->shard, item->entry) : 0);
    }
}

void cmd_object(struct eval *eval)
{
    const struct slice sub = eval->args[1];
    struct item item = eval_peek(eval, eval->args[2]);
    eval->hits += item.exists;
    eval->misses += !item.exists; /* Redis counts this miss, but sends no `keymiss`. */
    if (!item.exists) {
        resp_put_null(eval->out, eval->protocol);
    } else if (slice_equal_fold(sub, "encoding")) {
        const enum key_type type = key_type_visible(item.type);
        if (type == KEY_STRING) encoding(eval, &item);
        if (type == KEY_JSON) resp_put_text(eval->out, type_table[KEY_JSON].encoding);
        if (key_type_is_collection(type)) task_run(eval, encoding_of_collection);
    } else if (slice_equal_fold(sub, "refcount")) {
        resp_put_int(eval->out, 1);
    } else {
        put_usage(eval, &item, slice_equal_fold(sub, "freq"));
    }
}

/* cmd_object.c - how a value is kept. */
#include "node/shard/eval.h"
#include "node/shard/shard.h"
#include "node/types/collection.h"
#include "node/types/type.h"

#define SAMPLE_COUNT 16u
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

/* Redis' names of its compact forms stand for embedded, the others for subkeys. */
static void encoding_of_collection(struct eval *eval)
{
    eval->hits = 0; /* Opening counts it again. */
    const enum key_type type = collection_type(eval, eval->args[2]);
    struct collection *collection = collection_open(eval, eval->args[2], type);
    if (!collection_is_embedded(collection)) {
        resp_put_text(eval->out, type_table[type].encoding);
    } else {
        resp_put_text(eval->out,
                      type == KEY_SET && has_integers_only(collection) ? "intset" : "listpack");
    }
}

void cmd_object(struct eval *eval)
{
    const struct slice sub = eval->args[1];
    struct item item = eval_find(eval, eval->args[2]);
    if (!item.exists) {
        resp_put_null(eval->out, eval->protocol);
    } else if (slice_equal_fold(sub, "encoding")) {
        if (item.type == KEY_STRING) encoding(eval, &item);
        if (item.type != KEY_STRING) task_run(eval, encoding_of_collection);
    } else if (slice_equal_fold(sub, "refcount")) {
        resp_put_int(eval->out, 1);
    } else if (slice_equal_fold(sub, "freq")) {
        eval_error(eval, "ERR An LFU maxmemory policy is not selected, access frequency not "
                         "tracked. Please note that when switching between policies at runtime LRU "
                         "and LFU data will take some time to adjust.");
    } else {
        eval_error(eval, "ERR idle times of keys are not tracked: reads change nothing here");
    }
}

/* An estimate from the first elements. */
static uint64_t memory_of_elements(struct eval *eval, const struct metadata *metadata)
{
    const struct keydir_entry *entries[SAMPLE_COUNT];
    uint64_t memory = 0;
    const bool is_stream = (metadata->flags & METADATA_STREAM) != 0;
    const uint8_t last = is_stream ? ELEMENT_OWNED : ELEMENT_DUE;
    for (uint8_t section = is_stream ? ELEMENT_ENTRY : ELEMENT_NAME; section <= last; section++) {
        const struct order_range range = order_range(eval->shard, space_of_elements(eval->database),
                                                     &metadata->id, section,
                                                     eval->is_local || eval->is_applied);
        const uint32_t count = order_count(&range) < SAMPLE_COUNT ? (uint32_t)order_count(&range)
                                                                  : SAMPLE_COUNT;
        uint64_t sampled = 0;
        order_list(&range, 0, count, entries);
        for (uint32_t i = 0; i < count; i++) {
            const struct keydir_info info = keydir_info(entries[i]);
            sampled += keydir_cost(range.applied.keys, info.key.size, info.value_size,
                                   info.expiry_ms != 0);
        }
        if (count > 0) memory += sampled * order_count(&range) / count;
    }
    return memory;
}

void cmd_memory_usage(struct eval *eval)
{
    uint64_t size = 0;
    int64_t samples = 0;
    for (uint32_t at = 3; at < eval->count; at += 2) {
        if (!slice_equal_fold(eval->args[at], "samples") || at + 1 >= eval->count) {
            eval_syntax_error(eval);
            return;
        }
        if (!eval_int(eval, at + 1, &samples)) return;
        if (samples < 0) {
            eval_syntax_error(eval);
            return;
        }
    }
    struct item item = eval_find(eval, eval->args[2]);
    if (!item.exists) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    uint64_t elements = 0;
    if (item.type != KEY_STRING) {
        struct metadata metadata;
        struct slice value;
        if (!eval_any_value(eval, &item, &value)) return;
        size = value.size;
        if (metadata_decode(value, &metadata) && (metadata.flags & METADATA_SUBKEYS) != 0)
            elements = memory_of_elements(eval, &metadata);
    } else if (!eval_value_size(eval, &item, &size)) {
        return;
    }
    const struct keydir *keys = eval_keys(eval);
    resp_put_int(eval->out, (int64_t)(elements + keydir_cost(keys, eval->args[2].size, size,
                                                             item.expiry_ms != 0)));
}

/* cmd_hll.c - HyperLogLog commands.
 *
 * A dense HyperLogLog is changed register by register, like a bitmap. A sparse one is short, and is written whole.
 * Redis' PFCOUNT caches its count in the value; this PFCOUNT is read-only, and caches it in memory. */
#include "node/engine/eval_cache.h"
#include "node/engine/notices.h"
#include "node/types/hll.h"
#include "node/types/string_key.h"

#define PASS_UNITS 16u  /* The cost of one pass over all registers. */
#define SPLICES_MAX 16u /* For more elements, it is faster to decode a sparse HyperLogLog. */
#define CORRUPT_TEXT "INVALIDOBJ Corrupted HLL object detected"

struct hll_key {
    struct string_key *string;
    bool exists;
    uint8_t header[HLL_HEADER_SIZE];
};

static struct hll_key open_key(struct eval *eval, uint32_t at)
{
    struct hll_key key = {.string = string_key_open(eval, eval->args[at])};
    key.exists = string_key_item(key.string)->exists;
    string_key_read(key.string, 0, key.header, sizeof key.header);
    if (key.exists && !hll_is_valid(key.header, string_key_size(key.string)))
        task_fail(eval, "WRONGTYPE Key is not a valid HyperLogLog string value.");
    return key;
}

/* Overwrites @value. */
static struct slice read_value(struct eval *eval, const struct hll_key *key, struct buf *value)
{
    const uint64_t size = string_key_size(key->string);
    if (size > HLL_SIZE_MAX) task_fail(eval, CORRUPT_TEXT);
    task_work(eval, PASS_UNITS);
    if (!key->exists) return hll_empty(value);
    value->size = 0;
    string_key_append_to(key->string, 0, size, value);
    return buf_slice(value);
}

static void merge(struct eval *eval, struct hll *hll, struct slice value)
{
    if (!hll_merge(hll, value)) task_fail(eval, CORRUPT_TEXT);
}

/* Merges all keys after the first into @hll. */
static void merge_others(struct eval *eval, struct hll *hll, struct buf *scratch)
{
    for (uint32_t at = 2; at < eval->count; at++) {
        const struct hll_key key = open_key(eval, at);
        eval_note_source(eval, eval->args[at], key.exists);
        merge(eval, hll, read_value(eval, &key, scratch));
    }
}

static void store(struct eval *eval, struct slice value)
{
    if (!eval_value_fits(eval, value.size)) task_abort(eval);
    const struct item item = eval_find(eval, eval->args[1]);
    eval_put_as(eval, eval->args[1], value, item.expiry_ms, &item, EVENT_PFADD);
}

/* ---- PFADD: these return true if the key has changed ------------------------------------------- */

static struct hll_register hash_argument(struct eval *eval, uint32_t at)
{
    task_work(eval, 1 + eval->args[at].size / KIB);
    return hll_hash(eval->args[at]);
}

static bool add_to_dense(struct eval *eval, struct hll_key *key)
{
    bool is_changed = false;
    for (uint32_t at = 2; at < eval->count; at++) {
        const struct hll_register target = hash_argument(eval, at);
        const uint64_t offset = hll_dense_offset(target.index);
        uint8_t bytes[2];
        string_key_read(key->string, offset, bytes, sizeof bytes);
        if (!hll_dense_add(bytes, target)) continue;
        string_key_write(key->string, offset, slice_of(bytes, sizeof bytes));
        is_changed = true;
    }
    if (!is_changed) return false;

    hll_forget_count(key->header);
    string_key_write(key->string, 0, slice_of(key->header, sizeof key->header));
    string_key_commit(key->string, EVENT_PFADD);
    return true;
}

/* Adds the arguments from @first on to @value, which may become dense. */
static bool add_decoded(struct eval *eval, struct buf *value, uint32_t first)
{
    struct hll hll = {0};
    bool is_changed = false;
    merge(eval, &hll, buf_slice(value));
    for (uint32_t at = first; at < eval->count; at++)
        is_changed |= hll_add(&hll, hash_argument(eval, at));
    if (is_changed) (void)hll_encode(&hll, value);
    return is_changed;
}

static bool add_to_sparse(struct eval *eval, const struct hll_key *key)
{
    struct buf *value = task_buf(eval);
    bool is_changed = !key->exists;
    uint32_t at = 2;
    (void)read_value(eval, key, value);
    for (; at < eval->count && eval->count - 2 <= SPLICES_MAX; at++) {
        const enum hll_splice result = hll_sparse_add(value, hash_argument(eval, at));
        if (result == HLL_NOT_SPLICED) break;
        is_changed |= result == HLL_SPLICED;
    }
    if (at < eval->count) is_changed |= add_decoded(eval, value, at);
    if (is_changed) store(eval, buf_slice(value));
    return is_changed;
}

void cmd_pfadd(struct eval *eval)
{
    struct hll_key key = open_key(eval, 1);
    const bool is_dense = key.exists && hll_is_dense(key.header);
    resp_put_int(eval->out, is_dense ? add_to_dense(eval, &key) : add_to_sparse(eval, &key));
}

/* ---- PFMERGE and PFCOUNT ----------------------------------------------------------------------- */

void cmd_pfmerge(struct eval *eval)
{
    const struct hll_key key = open_key(eval, 1);
    struct buf *value = task_buf(eval);
    struct hll before = {0};
    eval_note_source(eval, eval->args[1], key.exists);
    merge(eval, &before, read_value(eval, &key, value));
    struct hll after = before;
    merge_others(eval, &after, value);
    const bool is_changed = !key.exists || memcmp(&before, &after, sizeof after) != 0;
    if (is_changed && before.is_dense) {
        /* Only the chunks that differ are logged. */
        string_key_write(key.string, 0, hll_encode(&after, value));
        string_key_commit(key.string, EVENT_PFADD);
    } else if (is_changed) {
        store(eval, hll_encode(&after, value));
    } else {
        notices_add(eval, eval->args[1], EVENT_PFADD);
    }
    eval_ok(eval);
}

static int64_t count_keys(struct eval *eval)
{
    const struct hll_key key = open_key(eval, 1);
    int64_t count = 0;
    if (eval->count == 2 && (!key.exists || hll_stored_count(key.header, &count))) return count;

    struct buf *value = task_buf(eval);
    struct hll hll = {0};
    merge(eval, &hll, read_value(eval, &key, value));
    merge_others(eval, &hll, value);
    task_work(eval, PASS_UNITS);
    return hll_count(&hll);
}

void cmd_pfcount(struct eval *eval)
{
    const struct slice key = eval->args[1];
    const uint64_t revision = eval->count == 2 ? eval_peek(eval, key).revision : 0;
    if (revision == 0) {
        resp_put_int(eval->out, count_keys(eval));
        return;
    }

    int64_t count = 0;
    if (eval_cache_find_count(eval, key, revision, &count)) {
        eval_note_read(eval, key, true);
    } else {
        count = count_keys(eval);
        eval_cache_put_count(eval, key, revision, count);
    }
    resp_put_int(eval->out, count);
}

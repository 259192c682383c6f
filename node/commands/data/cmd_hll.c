/* cmd_hll.c - HyperLogLog commands. Redis' PFCOUNT caches its count in the value; this PFCOUNT is read-only. */
#include "node/engine/jobs/task.h"
#include "node/types/hll.h"
#include "storage/base/limits.h"

#define DECODE_UNITS 16u
#define PASS_UNITS 128u /* The cost of one pass over all registers. */

/* Returns the value of the key in argument @at, or an empty slice if the key is missing. */
static struct slice value_of(struct eval *eval, uint32_t at)
{
    struct slice value;
    task_work(eval, DECODE_UNITS);
    if (!task_string(eval, eval->args[at], &value)) return (struct slice){0};
    if (!hll_is_valid(value)) {
        task_fail(eval, "WRONGTYPE Key is not a valid HyperLogLog string value.");
    }
    return value;
}

/* For a missing key, clears @hll and returns false. */
static bool decode(struct eval *eval, struct slice value, struct hll *hll)
{
    if (value.size == 0) {
        memset(hll, 0, sizeof *hll);
        return false;
    }
    if (!hll_decode(value, hll)) task_fail(eval, "INVALIDOBJ Corrupted HLL object detected");
    return true;
}

/* Merges all keys after the first into @hll. Returns whether @hll changed. */
static bool merge_others(struct eval *eval, struct hll *hll)
{
    struct hll other;
    bool is_changed = false;
    for (uint32_t at = 2; at < eval->count; at++) {
        if (!decode(eval, value_of(eval, at), &other)) continue;
        task_work(eval, PASS_UNITS);
        is_changed |= hll_merge(hll, &other);
    }
    return is_changed;
}

static void store(struct eval *eval, const struct hll *hll)
{
    const struct slice value = hll_encode(hll, task_buf(eval));
    if (!eval_value_fits(eval, value.size)) task_abort(eval);
    const struct item item = eval_find(eval, eval->args[1]);
    eval_put(eval, eval->args[1], value, item.expiry_ms, &item);
}

void cmd_pfadd(struct eval *eval)
{
    struct hll hll;
    bool is_changed = !decode(eval, value_of(eval, 1), &hll);
    for (uint32_t at = 2; at < eval->count; at++) {
        task_work(eval, 1 + eval->args[at].size / KIB);
        is_changed |= hll_add(&hll, eval->args[at]);
    }
    if (is_changed) store(eval, &hll);
    resp_put_int(eval->out, is_changed);
}

void cmd_pfmerge(struct eval *eval)
{
    struct hll hll;
    const bool exists = decode(eval, value_of(eval, 1), &hll);
    if (merge_others(eval, &hll) || !exists) store(eval, &hll);
    eval_ok(eval);
}

void cmd_pfcount(struct eval *eval)
{
    struct hll hll;
    int64_t count = 0;
    const struct slice value = value_of(eval, 1);
    if (eval->count > 2 || (value.size > 0 && !hll_stored_count(value, &count))) {
        (void)decode(eval, value, &hll);
        (void)merge_others(eval, &hll);
        task_work(eval, PASS_UNITS);
        count = hll_count(&hll);
    }
    resp_put_int(eval->out, count);
}

/* cmd_msetex.c - MSETEX: sets several keys with one expiry and one condition. */
#include "node/commands/data/cmd_expiry.h"

#define FIRST_KEY 2u

struct msetex {
    uint32_t end; /* The position after the last value. */
    bool if_absent, if_present, keeps_ttl;
    uint64_t expiry_ms;
};

static bool read_key_count(struct eval *eval, struct msetex *call)
{
    int64_t count = 0;
    if (!slice_int64(eval->args[1], &count) || count < 1 || count > INT32_MAX)
        return eval_error(eval, "ERR invalid numkeys value");
    if (2 * count > eval->count - FIRST_KEY)
        return eval_error(eval, "ERR wrong number of key-value pairs");
    call->end = FIRST_KEY + 2 * (uint32_t)count;
    return true;
}

/* As in SET, an option may be repeated, and the last one counts. */
static bool read_options(struct eval *eval, struct msetex *call)
{
    enum expiry_kind kind = EXPIRY_NONE;
    uint32_t expiry_at = 0;
    for (uint32_t at = call->end; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const enum expiry_kind named = cmd_expiry_named(word);
        if (slice_equal_fold(word, "nx") && !call->if_present) {
            call->if_absent = true;
        } else if (slice_equal_fold(word, "xx") && !call->if_absent) {
            call->if_present = true;
        } else if (slice_equal_fold(word, "keepttl") && kind == EXPIRY_NONE) {
            call->keeps_ttl = true;
        } else if (named != EXPIRY_NONE && at + 1 < eval->count && !call->keeps_ttl &&
                   (kind == EXPIRY_NONE || kind == named)) {
            kind = named;
            expiry_at = ++at;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return kind == EXPIRY_NONE ||
           cmd_expiry_read(eval, expiry_at, kind, 1, INT64_MAX, &call->expiry_ms);
}

/* The keys are not at fixed positions, so shard_admits() has not checked them. */
static bool pairs_fit(struct eval *eval, const struct msetex *call)
{
    uint64_t size = 0;
    for (uint32_t at = FIRST_KEY; at < call->end; at += 2) {
        const struct slice key = eval->args[at];
        const struct slice value = eval->args[at + 1];
        if (!eval_key_fits(eval, key) || !eval_value_fits(eval, value.size)) return false;
        size += EFFECT_HEADER_SIZE + sizeof call->expiry_ms + key.size + value.size;
    }
    return eval_room(eval, (call->end - FIRST_KEY) / 2, size);
}

static bool condition_holds(struct eval *eval, const struct msetex *call)
{
    if (!call->if_absent && !call->if_present) return true;
    for (uint32_t at = FIRST_KEY; at < call->end; at += 2) {
        if (eval_find(eval, eval->args[at]).exists != call->if_present) return false;
    }
    return true;
}

void cmd_msetex(struct eval *eval)
{
    struct msetex call = {0};
    if (!read_key_count(eval, &call) || !read_options(eval, &call) || !pairs_fit(eval, &call))
        return;
    const bool holds = condition_holds(eval, &call);
    const bool is_past = eval_is_past(eval, call.expiry_ms);
    const enum metadata_event event = call.expiry_ms != 0 ? EVENT_EXPIRE_SET : EVENT_NONE;
    for (uint32_t at = FIRST_KEY; holds && at < call.end; at += 2) {
        const struct slice key = eval->args[at];
        const struct item item = eval_find(eval, key);
        const uint64_t expiry_ms = call.keeps_ttl ? item.expiry_ms : call.expiry_ms;
        if (!is_past) eval_put_as(eval, key, eval->args[at + 1], expiry_ms, &item, event);
        if (is_past && item.exists) eval_delete(eval, key, &item);
    }
    resp_put_int(eval->out, holds);
}

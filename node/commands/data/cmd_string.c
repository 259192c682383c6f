#include "node/commands/data/cmd_string.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/eval.h"
#include "node/engine/jobs/task_run.h"
#include "node/engine/jobs/write_set.h"
#include "node/engine/shard.h"
#include "node/types/string_key.h"
#include "storage/base/hash.h"
#include "storage/store_value.h"

#define MGET_GROUP_COUNT 256u
#define MGET_READ_UNITS 12u /* The system calls for one value. */

#define DIGEST_SIZE 16u

FLATTEN bool cmd_reply_value(struct eval *eval, struct item *item)
{
    struct slice value;
    eval_note_source(eval, eval->args[1], item->exists);
    if (!item->exists) {
        resp_put_null(eval->out, eval->protocol);
        return true;
    }
    if (!eval_value(eval, item, &value)) return false;
    eval_reply(eval, value);
    return true;
}

/* The same for one of many, among which a collection is null, too. */
static bool add_value(struct eval *eval, struct item *item)
{
    struct slice value;
    if (!item->exists || !key_type_is_string(item->type)) {
        resp_put_null(eval->out, eval->protocol);
        return true;
    }
    if (!eval_value(eval, item, &value)) return false;
    if (!eval->waits) resp_put_bulk(eval->out, value);
    return true;
}

/* A task assembles a long string in slices, and directly in the reply. */
static void get_chunked(struct eval *eval)
{
    eval->hits = 0; /* Opening counts it again. */
    struct string_key *string = string_key_open(eval, eval->args[1]);
    if (string_key_item(string)->exists) {
        string_key_reply(string, 0, string_key_size(string));
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

FLATTEN void cmd_get(struct eval *eval)
{
    struct item item = eval_find(eval, eval->args[1]);
    if (item.type == KEY_CHUNKED_STRING) {
        task_run(eval, get_chunked);
    } else {
        (void)cmd_reply_value(eval, &item);
    }
}

void cmd_getdel(struct eval *eval)
{
    struct item item = eval_find(eval, eval->args[1]);
    if (!cmd_reply_value(eval, &item)) return;
    if (item.exists) eval_delete(eval, eval->args[1], &item);
}

/* Appends the value of the key at @at to the reply at @begin. False if an error has replaced that reply. */
static inline bool add_key(struct eval *eval, uint32_t at, uint64_t begin, uint64_t limit)
{
    const uint64_t before = eval->out->size;
    struct item item = eval_find(eval, eval->args[at]);
    const bool ok = add_value(eval, &item) || eval->waits;
    const uint64_t size = eval->out->size - begin;
    /* Other shards may be building large replies too. */
    if (ok && size <= limit && (size <= MEMORY_SMALL_SIZE || memory_is_available(eval->shard, 0)))
        return true;
    if (ok) {
        eval->out->size = begin;
        return eval_error(
            eval, size <= limit
                      ? MEMORY_OOM_TEXT
                      : "TOOBIG the reply would be longer than output-limit: request fewer keys");
    }
    memmove(eval->out->data + begin, eval->out->data + before, eval->out->size - before);
    eval->out->size -= before - begin;
    return false;
}

/* Extrapolates from the first group. Growing a large reply would copy it in one step. */
static void reserve_reply(struct eval *eval, uint64_t group_size, uint64_t limit)
{
    const uint64_t size = (group_size + group_size / 8) * (eval->count / MGET_GROUP_COUNT);
    if (size > MIB && size <= limit && memory_is_available(eval->shard, 2 * size))
        (void)buf_reserve_exact(eval->out, size);
}

/* A job requests the values of a group of keys together, and repeats only that group. */
static NOINLINE void mget_in_groups(struct eval *eval, uint64_t begin, uint64_t limit)
{
    for (uint32_t first = 1; first < eval->count;) {
        const uint32_t end = eval->count - first < MGET_GROUP_COUNT ? eval->count
                                                                    : first + MGET_GROUP_COUNT;
        const uint64_t size = eval->out->size;
        const uint32_t hits = eval->hits;
        const uint32_t misses = eval->misses;
        const uint32_t notice_size = eval->notice_size;
        for (uint32_t at = first; at < end && eval_wants_more(eval); at++) {
            const uint64_t read_count = store_read_count(eval->shard->store);
            if (!add_key(eval, at, begin, limit)) return;
            if (store_read_count(eval->shard->store) != read_count)
                work_charge_units(&eval->shard->work, MGET_READ_UNITS);
        }
        if (!eval->waits) {
            task_release_values(eval);
            if (first == 1) reserve_reply(eval, eval->out->size - size, limit);
            first = end;
            continue;
        }
        if (eval->session->head.applied_batch != 0) return; /* It waits for more than the disk. */
        eval->out->size = size;
        eval->hits = hits;
        eval->misses = misses;
        eval->notice_size = notice_size;
        write_set_await_values(eval);
    }
}

/* Thousands of reads from files would stall other clients, even if they hit the page cache. Only the leader runs such
 * a job, and a follower's read must not come to depend on it. */
static bool mget_needs_job(const struct eval *eval, uint64_t read_count)
{
    return eval->whole == NULL && !eval->is_local && eval->count > FETCH_COUNT_MAX &&
           store_read_count(eval->shard->store) - read_count >= MGET_GROUP_COUNT;
}

void cmd_mget(struct eval *eval)
{
    const uint64_t begin = eval->out->size;
    const uint64_t limit = shard_reply_limit(eval->shard);
    const uint64_t read_count = store_read_count(eval->shard->store);
    if (!(write_set_is_promoted(eval) ? write_set_slice_keys(eval) : eval_can_read(eval))) return;
    resp_put_array(eval->out, eval->count - 1);
    if (eval->is_sliced) {
        mget_in_groups(eval, begin, limit);
        return;
    }
    for (uint32_t at = 1; at < eval->count; at++) {
        if (!add_key(eval, at, begin, limit) || !eval_wants_more(eval)) return;
        if (mget_needs_job(eval, read_count)) {
            write_set_promote(eval);
            return;
        }
    }
}

void cmd_strlen(struct eval *eval)
{
    uint64_t size = 0;
    struct item item = eval_find(eval, eval->args[1]);
    if (item.exists && !eval_value_size(eval, &item, &size)) return;
    resp_put_int(eval->out, (int64_t)size);
}

/* ---- pieces of a value --------------------------------------------------------------------------------- */

bool cmd_clamp_range(int64_t count, int64_t *start, int64_t *end)
{
    if (*start < 0) *start = *start < -count ? 0 : *start + count;
    if (*end < 0) *end = *end < -count ? 0 : *end + count;
    if (*end >= count) *end = count - 1;
    return *start <= *end;
}

void cmd_getrange(struct eval *eval)
{
    int64_t start = 0;
    int64_t end = 0;
    if (!eval_int(eval, 2, &start) || !eval_int(eval, 3, &end)) return;
    struct string_key *string = string_key_open(eval, eval->args[1]);
    if ((start < 0 && end < 0 && start > end) ||
        !cmd_clamp_range((int64_t)string_key_size(string), &start, &end)) {
        resp_put_text(eval->out, "");
    } else {
        string_key_reply(string, (uint64_t)start, (uint64_t)end + 1);
    }
}

/* Replies with the new size. */
static void overwrite(struct eval *eval, struct string_key *string, uint64_t offset,
                      struct slice bytes, enum metadata_event event)
{
    /* Neither is above 2^63, so the sum does not wrap. */
    if (!eval_value_fits(eval, bytes.size) || !eval_string_fits(eval, offset + bytes.size)) return;
    string_key_grow(string, offset + bytes.size);
    string_key_write(string, offset, bytes);
    string_key_commit(string, event);
    resp_put_int(eval->out, (int64_t)string_key_size(string));
}

void cmd_setrange(struct eval *eval)
{
    int64_t start = 0;
    if (!eval_int(eval, 2, &start)) return;
    if (start < 0) task_fail(eval, "ERR offset is out of range");
    if (eval->args[3].size == 0) {
        cmd_strlen(eval);
    } else {
        overwrite(eval, string_key_open(eval, eval->args[1]), (uint64_t)start, eval->args[3],
                  EVENT_SETRANGE);
    }
}

void cmd_append(struct eval *eval)
{
    struct string_key *string = string_key_open(eval, eval->args[1]);
    overwrite(eval, string, string_key_size(string), eval->args[2], EVENT_APPEND);
}

/* ---- conditions --------------------------------------------------------------------------------------- */

static void digest_of(struct slice value, char text[DIGEST_SIZE + 1])
{
    (void)snprintf(text, DIGEST_SIZE + 1, "%016" PRIx64, hash64(value.data, value.size));
}

void cmd_digest(struct eval *eval)
{
    char text[DIGEST_SIZE + 1];
    struct slice value;
    struct item item = eval_find(eval, eval->args[1]);
    if (!item.exists) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    if (!eval_value(eval, &item, &value) || !eval_may_digest(eval, value.size)) return;
    digest_of(value, text);
    resp_put_text(eval->out, text);
}

bool cmd_condition_named(struct cmd_condition *condition, struct slice word)
{
    static const char *const names[] = {[CMD_IF_EQ] = "ifeq",
                                        [CMD_IF_NE] = "ifne",
                                        [CMD_IF_DIGEST_EQ] = "ifdeq",
                                        [CMD_IF_DIGEST_NE] = "ifdne"};
    for (uint32_t kind = CMD_IF_EQ; kind <= CMD_IF_DIGEST_NE; kind++) {
        if (!slice_equal_fold(word, names[kind])) continue;
        condition->kind = kind;
        return true;
    }
    return false;
}

bool cmd_condition_valid(struct eval *eval, const struct cmd_condition *condition)
{
    const bool is_digest = condition->kind == CMD_IF_DIGEST_EQ ||
                           condition->kind == CMD_IF_DIGEST_NE;
    bool is_hex = condition->wanted.size == DIGEST_SIZE;
    if (!is_digest) return true;
    for (uint64_t i = 0; i < DIGEST_SIZE && is_hex; i++) {
        const uint8_t byte = condition->wanted.data[i];
        is_hex = (byte >= '0' && byte <= '9') || (byte >= 'a' && byte <= 'f') ||
                 (byte >= 'A' && byte <= 'F');
    }
    if (!is_hex) eval_error(eval, "ERR a digest must be exactly 16 hexadecimal characters");
    return is_hex;
}

NOINLINE bool cmd_condition_check(struct eval *eval, struct item *item,
                                  const struct cmd_condition *condition, bool *holds)
{
    char text[DIGEST_SIZE + 1];
    struct slice value;
    const bool is_equal_wanted = condition->kind == CMD_IF_EQ ||
                                 condition->kind == CMD_IF_DIGEST_EQ;
    if (condition->kind == CMD_IF_NONE) {
        *holds = true;
        return true;
    }
    *holds = !is_equal_wanted;
    if (!item->exists) return true;
    bool is_equal = false;
    if (condition->kind == CMD_IF_EQ || condition->kind == CMD_IF_NE) {
        if (!eval_value_prefix(eval, item, condition->wanted.size + 1, &value)) return false;
        is_equal = slice_equal(value, condition->wanted);
    } else {
        if (!eval_value(eval, item, &value) || !eval_may_digest(eval, value.size)) return false;
        digest_of(value, text);
        is_equal = slice_equal_fold(condition->wanted, text);
    }
    *holds = is_equal == is_equal_wanted;
    return true;
}

/* cmd_lock.c - KV.LOCK, KV.RENEW, KV.UNLOCK, KV.FENCE.
 *
 * A lock is an ordinary key: its value is the owner, its expiry the end of the lock unless it is renewed. Who gets a
 * lock gets a token, from one counter for all locks: each token is larger than all before it, so that whatever the lock
 * protects can refuse an owner of the past. The counter is a key of the server's own, changed in the same entry.
 */
#include <inttypes.h>
#include <stdio.h>

#include "node/engine/eval.h"
#include "node/engine/kvlock.h"
#include "node/engine/pins.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

#define WAIT_MS_MAX (24ull * 3600 * 1000)
#define FENCE_MAX (1ull << 52) /* Tokens stay exact in clients whose numbers are doubles. */

static bool read_ttl(struct eval *eval, uint32_t at, uint64_t *expiry_ms)
{
    int64_t ttl = 0;
    if (!eval_int(eval, at, &ttl)) return false;
    if (ttl < 1 || (uint64_t)ttl > LOCK_TTL_MS_MAX) {
        return eval_error(eval, "ERR the TTL of a lock must be 1 to 31536000000 milliseconds");
    }
    *expiry_ms = eval_now(eval).log_ms + (uint64_t)ttl;
    return true;
}

static bool owner_fits(struct eval *eval, uint32_t at)
{
    const uint64_t size = eval->args[at].size;
    if (size > 0 && size <= LOCK_OWNER_SIZE_MAX) return true;
    return eval_error(eval, "ERR the owner of a lock must be 1 to 1024 bytes long");
}

/* Is the key there, and whose is it? False: not known yet, or an error was replied. */
static bool find_owner(struct eval *eval, struct slice owner, struct item *item, bool *is_own)
{
    struct slice value;
    *item = eval_find(eval, eval->args[1]);
    *is_own = false;
    if (!item->exists) return true;
    uint64_t size = 0;
    if (!eval_value_size(eval, item, &size)) return false;
    if (size != owner.size) return true;
    if (!eval_value(eval, item, &value)) return false;
    *is_own = slice_equal(value, owner);
    return true;
}

/* The next token, which is at least @least. False: as find_owner. */
static bool take_token(struct eval *eval, int64_t least, int64_t *token)
{
    char text[24];
    const struct slice key = slice_of(LOCK_TOKEN_KEY, sizeof LOCK_TOKEN_KEY - 1);
    struct slice value;
    *token = 0;
    struct item item = eval_find(eval, key);
    bool ok = !item.exists || eval_value(eval, &item, &value);
    if (ok) {
        const bool is_sound = !item.exists ||
                              (slice_int64(value, token) && *token >= 0 && *token < INT64_MAX);
        if (is_sound) {
            if (!item.exists) pins_note_first_lock(eval);
            *token += 1;
            if (*token < least) *token = least;
            (void)snprintf(text, sizeof text, "%" PRId64, *token);
            eval_put(eval, key, slice_text(text), 0, &item);
        } else { /* A token from a new beginning would be smaller than those before. */
            eval_error(eval,
                       "ERR the fencing token counter is not a number: the lock was not granted");
            ok = false;
        }
    }
    return ok;
}

/* The lock is another's, or others came first. */
static void wait_or_give_up(struct eval *eval, int64_t wait_ms)
{
    struct session *session = eval->session;
    struct core *core = eval->core;
    const bool is_over = session->head.lock != NULL ? core->now_ms >= session->head.lock->until_ms
                                                    : wait_ms == 0 || eval->whole != NULL;
    if (is_over) {
        if (session->head.lock != NULL) kvlock_keep_place(eval, eval->args[1], eval->args[3]);
        resp_put_null(eval->out, eval->protocol);
    } else if (kvlock_wait(eval, eval->args[1], eval->args[3], core->now_ms + (uint64_t)wait_ms)) {
        eval_defer(eval, WAIT_KV_LOCK);
    } else {
        eval_error(eval, "TRYAGAIN too many clients wait for locks");
    }
}

static bool read_wait(struct eval *eval, int64_t *wait_ms)
{
    *wait_ms = 0;
    if (eval->count == 4) return true;
    if (eval->count != 6 || !slice_equal_fold(eval->args[4], "wait")) {
        return eval_syntax_error(eval);
    }
    if (!eval_int(eval, 5, wait_ms)) return false;
    if (*wait_ms >= 0 && (uint64_t)*wait_ms <= WAIT_MS_MAX) return true;
    return eval_error(eval, "ERR WAIT must be 0 to 86400000 milliseconds");
}

void cmd_kv_lock(struct eval *eval)
{
    struct item item;
    uint64_t expiry_ms = 0;
    int64_t wait_ms = 0;
    int64_t token = 0;
    bool is_own = false;
    const struct slice owner = eval->args[3];
    if (!read_ttl(eval, 2, &expiry_ms) || !owner_fits(eval, 3) || !read_wait(eval, &wait_ms)) {
        return;
    }
    if (!find_owner(eval, owner, &item, &is_own)) return;
    const struct kvlock_waiter *wait = eval->session->head.lock;
    const bool is_turn = wait != NULL ? wait->is_first : !kvlock_waited(eval, eval->args[1]);
    /* Its owner may ask again, for it may not know that it is the owner: the answer was lost. */
    if (!is_own && (item.exists || !is_turn)) {
        wait_or_give_up(eval, wait_ms);
        return;
    }
    if (!pins_admit(eval, eval->args[1]) || !take_token(eval, 1, &token)) return;
    eval_put_as(eval, eval->args[1], owner, expiry_ms, &item, EVENT_SET_EXPIRE);
    pins_put(eval, eval->args[1], expiry_ms);
    resp_put_int(eval->out, token);
}

void cmd_kv_fence(struct eval *eval)
{
    uint64_t least = 0;
    int64_t token = 0;
    if (!eval_uint(eval, 1, &least)) return;
    if (least > FENCE_MAX) {
        eval_error(eval, "ERR the token must be at most 4503599627370496");
    } else if (!shard_may_delete_elements(eval->shard)) {
        eval_error(eval, "NOSPACE the fencing tokens were not raised, because the remaining disk "
                         "space is reserved for deletes: free disk space");
    } else if (take_token(eval, (int64_t)least, &token)) {
        eval_ok(eval);
    }
}

void cmd_kv_renew(struct eval *eval)
{
    struct item item;
    uint64_t expiry_ms = 0;
    bool is_own = false;
    if (!read_ttl(eval, 2, &expiry_ms) || !owner_fits(eval, 3)) return;
    if (!find_owner(eval, eval->args[3], &item, &is_own)) return;
    if (is_own) eval_expire(eval, eval->args[1], expiry_ms, &item);
    if (is_own) pins_put(eval, eval->args[1], expiry_ms);
    resp_put_int(eval->out, is_own ? 1 : 0);
}

void cmd_kv_unlock(struct eval *eval)
{
    struct item item;
    bool is_own = false;
    if (!owner_fits(eval, 2)) return;
    if (!find_owner(eval, eval->args[2], &item, &is_own)) return;
    if (is_own) eval_delete(eval, eval->args[1], &item);
    resp_put_int(eval->out, is_own ? 1 : 0);
}

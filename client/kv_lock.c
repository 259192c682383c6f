/* The lock API: KV.LOCK, KV.RENEW and KV.UNLOCK, all of which are safe to retry. */
#include "client/kv_handle.h"

#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#define WAIT_ROUND_MS 30000 /* Retry after this long: the leader may have failed silently. */
#define NUMBER_SIZE 24u
#define EXPIRED_MESSAGE "the lock has expired and may have another owner"

/* Generates a unique owner name. */
static bool generate_owner(char *owner, size_t size)
{
    char host[32] = "";
    uint64_t number = 0;
    if (getrandom(&number, sizeof number, 0) != (ssize_t)sizeof number) return false;
    /* A long host name is truncated; the random number keeps the owner unique. */
    (void)gethostname(host, sizeof host - 1);
    (void)snprintf(owner, size, "%s:%ld:%016llx", host, (long)getpid(), (unsigned long long)number);
    return true;
}

static struct kv_bytes format_integer(char *text, int64_t number)
{
    (void)snprintf(text, NUMBER_SIZE, "%lld", (long long)number);
    return kv_text(text);
}

/* A child process inherits a copy of the lock, and using that copy would affect the parent's lock. */
static bool is_inherited(const struct kv_lock *lock)
{
    return lock->process != kv_process();
}

static enum kv_err reject_inherited(struct kv *kv)
{
    return kv_say(kv, KV_ERR_INVALID,
                  "the lock belongs to the parent process: acquire a new one after a fork");
}

/* Sends a lock command. A nil or non-positive reply gives KV_ERR_CONDITION with @message. @number may be NULL. */
static enum kv_err lock_call(struct kv *kv, const struct kv_bytes *args, size_t count,
                             const char *message, int64_t *number)
{
    const struct kv_reply *reply = NULL;
    const enum kv_err err = kv_call_idempotent(kv, args, count, &reply);
    if (err != KV_OK) return err;
    if (number != NULL) *number = reply->integer;
    if (reply->type == KV_INTEGER && reply->integer > 0) return KV_OK;
    if (reply->type != KV_INTEGER && reply->type != KV_NIL) return kv_strange(kv, false);
    return kv_say(kv, KV_ERR_CONDITION, "%s", message);
}

static enum kv_err request_lock(struct kv *kv, struct kv_bytes name, int64_t ttl_ms,
                                int64_t wait_ms, int64_t timeout_ms, struct kv_lock *lock)
{
    char ttl[NUMBER_SIZE];
    char wait[NUMBER_SIZE];
    const struct kv_bytes args[] = {KV_TEXT("KV.LOCK"),
                                    name,
                                    format_integer(ttl, ttl_ms),
                                    kv_text(lock->owner),
                                    KV_TEXT("WAIT"),
                                    format_integer(wait, wait_ms)};
    kv->next_timeout_ms = kv_after(wait_ms, timeout_ms);
    return lock_call(kv, args, 6, "the lock is held by another owner", &lock->token);
}

static bool is_final(enum kv_err err)
{
    return err == KV_OK || err == KV_ERR_INVALID || err == KV_ERR_FAILED || err == KV_ERR_NOMEM;
}

enum kv_err kv_lock(struct kv *kv, struct kv_bytes name, int64_t ttl_ms, int64_t wait_ms,
                    struct kv_lock *lock)
{
    const int64_t end_ms = kv_after(kv_now_ms(), wait_ms > 0 ? wait_ms : 0);
    const int64_t timeout_ms = kv_time_left(kv);
    enum kv_err err = KV_OK;
    *lock = (struct kv_lock){.process = kv_process()};
    if (ttl_ms < 1) return kv_say(kv, KV_ERR_INVALID, "the TTL of a lock must be at least 1 ms");
    if (!generate_owner(lock->owner, sizeof lock->owner)) {
        return kv_say(kv, KV_ERR_INVALID, "cannot get random bytes from the kernel");
    }
    do {
        const int64_t requested_ms = kv_now_ms();
        const int64_t left_ms = end_ms > requested_ms ? end_ms - requested_ms : 0;
        err = request_lock(kv, name, ttl_ms, left_ms < WAIT_ROUND_MS ? left_ms : WAIT_ROUND_MS,
                           timeout_ms, lock);
        lock->until_ms = kv_after(requested_ms, ttl_ms);
        /* After a wait the lock's expiry time is unknown, and a renewal establishes it. */
        if (err == KV_OK && kv_lock_left(lock) <= ttl_ms / 2) {
            kv_next_timeout(kv, timeout_ms);
            err = kv_lock_renew(kv, name, ttl_ms, lock);
        }
    } while (!is_final(err) && kv_now_ms() < end_ms);
    if (err != KV_OK) lock->until_ms = 0;
    return err;
}

int64_t kv_lock_left(const struct kv_lock *lock)
{
    const int64_t left_ms = lock->until_ms - kv_now_ms();
    return left_ms > 0 && !is_inherited(lock) ? left_ms : 0;
}

enum kv_err kv_lock_renew(struct kv *kv, struct kv_bytes name, int64_t ttl_ms, struct kv_lock *lock)
{
    char ttl[NUMBER_SIZE];
    const struct kv_bytes args[] = {KV_TEXT("KV.RENEW"), name, format_integer(ttl, ttl_ms),
                                    kv_text(lock->owner)};
    const int64_t requested_ms = kv_now_ms();
    if (is_inherited(lock)) return reject_inherited(kv);
    const enum kv_err err = lock_call(kv, args, 4, EXPIRED_MESSAGE, NULL);
    if (err == KV_OK) lock->until_ms = kv_after(requested_ms, ttl_ms);
    if (err == KV_ERR_CONDITION) lock->until_ms = 0;
    return err;
}

enum kv_err kv_unlock(struct kv *kv, struct kv_bytes name, struct kv_lock *lock)
{
    const struct kv_bytes args[] = {KV_TEXT("KV.UNLOCK"), name, kv_text(lock->owner)};
    if (is_inherited(lock)) return reject_inherited(kv);
    const enum kv_err err = lock_call(kv, args, 3, EXPIRED_MESSAGE, NULL);
    if (err == KV_OK || err == KV_ERR_CONDITION) lock->until_ms = 0;
    /* An earlier attempt that got no reply may have released the lock. */
    return err == KV_ERR_CONDITION && kv->op.batch.items[0].doubt ? KV_OK : err;
}

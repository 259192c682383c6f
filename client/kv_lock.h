/* kv_lock.h - libkvclient: distributed locks. client/kv.h includes this header.
 *
 *     struct kv_lock lock;
 *     enum kv_err err = kv_lock(kv, kv_text("nightly"), 10000, 60000, &lock);
 *     …
 *     while (err == KV_OK && work_left > 0) {
 *         work_for_a_second(lock.token);
 *         if (kv_lock_left(&lock) < 5000) err = kv_lock_renew(kv, kv_text("nightly"), 10000, &lock);
 *     }
 *     kv_unlock(kv, kv_text("nightly"), &lock);
 *
 * A lock is a key whose value is its owner. The lock expires after its TTL unless it is renewed, so a dead owner cannot
 * hold it forever. A paused owner may resume after the expiry and still believe that it holds the lock, and the cluster
 * cannot detect that. Each lock therefore has a fencing token, which is larger than all earlier tokens in its database,
 * or in its hash slot if the database is split. Send the token with every request to the protected resource, and make
 * the resource reject a token lower than one it has seen.
 *
 * These calls are idempotent, so the library retries them after any failure until their deadline, with or without
 * options.once. Any thread may renew or release a lock with any handle, one thread at a time. A lock belongs to the
 * process that acquired it: in a forked child, calls with that lock return KV_ERR_INVALID and change nothing. */
#ifndef KV_CLIENT_KV_LOCK_H
#define KV_CLIENT_KV_LOCK_H

#ifndef KV_CLIENT_KV_H
#error "include client/kv.h, which includes this"
#endif

#ifdef __cplusplus
extern "C" {
#endif

struct kv_lock {
    int64_t token;    /* the fencing token */
    int64_t until_ms; /* private, see kv_lock_left() */
    char owner[64];   /* the value of the key: host, process and a random number */
    int64_t process;  /* private */
    int64_t spare;    /* private */
};

/* Acquires the lock @name for @ttl_ms. If another owner holds the lock, waits up to @wait_ms (0: no wait); the
 * call's timeout applies on top of that. Waiters are served in arrival order, which a failover may change.
 *   KV_ERR_CONDITION  Another owner held the lock for the whole wait.
 *   KV_ERR_UNKNOWN    No reply arrived. If the lock was granted, it stays held for @ttl_ms.
 *   KV_ERR_INVALID    @ttl_ms is below 1.
 * Other errors are as for kv_set(). */
KV_API enum kv_err kv_lock(struct kv *kv, struct kv_bytes name, int64_t ttl_ms, int64_t wait_ms,
                           struct kv_lock *lock);
/* Returns the milliseconds for which no other owner can hold the lock, provided that this process keeps running. 0: the
 * lock may have another owner. */
KV_API int64_t kv_lock_left(const struct kv_lock *lock);
/* Makes the lock expire @ttl_ms from now. KV_ERR_CONDITION: the lock has expired and may have another owner. Any
 * other error leaves *@lock unchanged; retry while kv_lock_left() is above 0. After KV_ERR_UNKNOWN the new TTL may
 * be in effect, so kv_lock_left() is reliable only if @ttl_ms was not below it. */
KV_API enum kv_err kv_lock_renew(struct kv *kv, struct kv_bytes name, int64_t ttl_ms,
                                 struct kv_lock *lock);
/* Releases the lock. KV_ERR_CONDITION: the lock had already expired. */
KV_API enum kv_err kv_unlock(struct kv *kv, struct kv_bytes name, struct kv_lock *lock);

#ifdef __cplusplus
}
#endif

#endif

/* pins.h - protects the keys of KV.LOCK from eviction.
 *
 * A lock is an ordinary key, so a reserved key without a value marks it. This pin expires together with the lock:
 *
 *   RESERVED_PREFIX "pin:", u8 stored database, u64 XXH3-64 of the lock's key, seeded with the storage id
 *
 * Locks are pinned in every database, because a policy may be set while they are held. If there is no room for a
 * pin, the pin of the empty key covers the whole database until that lock would expire. */
#ifndef KV_SHARD_PINS_H
#define KV_SHARD_PINS_H

#include "node/shard/eval.h"

/* Pins share RESERVED_COUNT_MAX with KV.ONCE. Beyond this count, only databases with an eviction policy get pins. */
#define PINS_OPTIONAL_MAX 2048u
#define PINS_MAX 8192u

/* Call before a lock is granted. Returns false after an error reply if the lock needs a pin and there is no room. */
bool pins_admit(struct eval *eval, struct slice key);
/* Creates or extends the pin of @key, or that of its database. */
void pins_put(struct eval *eval, struct slice key, uint64_t expiry_ms);
void pins_remove(struct eval *eval, struct slice key);
uint64_t pins_count(const struct shard *shard); /* Applied pins. */
/* Includes the effects in flight. */
bool pins_has(const struct shard *shard, uint32_t database, struct slice key);

#endif

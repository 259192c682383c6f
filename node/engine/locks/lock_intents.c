/* lock_intents.c - finds the locks of prepared transactions (intents.h), applied or in flight. See lock_inner.h. */
#include "node/engine/databases.h"
#include "node/engine/locks/lock_inner.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"

/* Only the keys that expired first are examined, to bound the work. */
#define EXPIRED_KEYS_MAX 1024u

static bool has_bit(uint32_t databases, uint32_t database)
{
    return (databases >> database & 1) != 0;
}

static bool has_wide_lock(const struct shard *shard, uint32_t database, struct slice key)
{
    if (!has_bit(shard->intents.wide_databases, database)) return false;
    struct intent_walk walk = intent_walk(shard->store, database, ELEMENT_WIDE_LOCK);
    while (intent_next(&walk)) {
        const struct slice value = keydir_info(walk.entry).inline_value;
        if (value.size != INTENTS_WIDE_LOCK_SIZE) {
            if (reserved_key(key)) continue;
            return true;
        }
        const struct prewrite prewrite = {.id = element_id_at(value.data),
                                          .database = value.data[ELEMENT_ID_SIZE] % SPACE_DATABASES,
                                          .databases = UINT16_MAX};
        if (prewrite_locks(shard->store, &prewrite, database, key)) return true;
    }
    return false;
}

static bool has_wide_lock_in_flight(const struct shard *shard, uint32_t database, struct slice key)
{
    const struct buf *locks = &shard->intents.wide_in_flight;
    for (uint64_t at = 0; at < locks->size; at += sizeof(struct intents_wide_lock)) {
        const struct intents_wide_lock *lock = (const struct intents_wide_lock *)(locks->data + at);
        if (lock->batch <= shard->batches.retired_number) continue;
        if (has_bit(lock->whole_databases, database)
                ? !reserved_key(key)
                : prewrite_locks(shard->store, &lock->prewrite, database, key))
            return true;
    }
    return false;
}

static bool locks_key(struct shard *shard, const struct lock_request *request, struct slice key)
{
    const uint32_t database = request->database;
    const bool is_applied = request->access == LOCK_READ_APPLIED;
    if (!has_bit(shard->intents.databases, database)) return false;
    if (has_wide_lock(shard, database, key) ||
        (!is_applied && has_wide_lock_in_flight(shard, database, key)))
        return true;
    const struct item lock = view_find(shard, space_of_elements(database),
                                       intents_lock_key(shard, database, key), is_applied);
    if (request->batch != NULL && lock.flight > *request->batch) *request->batch = lock.flight;
    return lock.exists;
}

static bool locks_expired_key(struct shard *shard, const struct lock_request *request)
{
    struct keydir_cursor cursor;
    if (!has_bit(shard->intents.databases, request->database)) return false;
    struct keydir *keys = store_keydir(shard->store, space_of_keys(request->database));
    const struct keydir_entry *entry = keydir_expired(keys, request->time, &cursor);
    for (uint32_t i = 0; entry != NULL && i < EXPIRED_KEYS_MAX; i++) {
        if (locks_key(shard, request, keydir_entry_key(entry))) return true;
        entry = keydir_expired_next(keys, request->time, &cursor);
    }
    return false;
}

static bool locks_range(const struct shard *shard, const struct lock_request *request)
{
    const struct prewrite locks = intent_key_locks(request->database);
    return has_bit(shard->intents.wide_databases, request->database) ||
           prewrite_locks_range(shard->store, &locks, request->database, request->key,
                                request->end);
}

static bool locks_slots(const struct shard *shard, struct slot_range range)
{
    const uint32_t database = databases_stored(shard, range.database);
    struct intent_walk walk = intent_walk(shard->store, database, ELEMENT_LOCK);
    while (intent_next(&walk)) {
        const uint32_t slot = ownership_slot_of(shard, database, walk.name);
        if (slot >= range.first && slot <= range.last) return true;
    }
    return intents_are_in_flight(shard, database) ||
           has_bit(shard->intents.wide_databases, database);
}

static bool locks_any_key(const struct shard *shard, uint32_t databases, uint64_t revision)
{
    for (uint32_t left = databases & shard->intents.databases; left != 0; left &= left - 1) {
        const uint32_t database = (uint32_t)__builtin_ctz(left);
        if (revision == 0 && intents_are_in_flight(shard, database)) return true;
        struct intent_walk walk = intent_walk(shard->store, database, 0);
        while (intent_next(&walk)) {
            if (revision == 0 || keydir_info(walk.entry).revision <= revision) return true;
        }
    }
    return false;
}

bool lock_intents_exclude(struct shard *shard, const struct lock_request *request)
{
    switch (request->scope) {
    case LOCK_KEY: return locks_key(shard, request, request->key);
    case LOCK_RANGE: return locks_range(shard, request);
    case LOCK_EXPIRED_KEYS: return locks_expired_key(shard, request);
    case LOCK_SLOTS: return locks_slots(shard, request->slots);
    case LOCK_ANY_KEY: return locks_any_key(shard, request->databases, request->revision);
    case LOCK_NEW_KEYS: return has_bit(shard->intents.wide_databases, request->database);
    default: return false;
    }
}

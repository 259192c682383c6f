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

static bool only_reads(const struct lock_request *request)
{
    if (request->is_for_read) return true;
    return request->access != LOCK_WRITE && request->access != LOCK_EXPIRE &&
           !request->is_for_update;
}

/* A leader goes by its clock, and other reads by the log. */
static bool has_passed(const struct shard *shard, uint64_t expiry_ms)
{
    return moment_passed(shard->now, expiry_ms) ||
           moment_passed(store_moment(shard->store), expiry_ms);
}

/* The transaction has seen the key and its fields alive, and may yet commit. A client that found them expired could
 * then read another key without the transaction's write, which would place it both after and before the transaction. */
static bool is_due(struct shard *shard, uint32_t database, struct slice key)
{
    const struct item item = view_find(shard, space_of_keys(database), key, true);
    struct metadata metadata;
    if (has_passed(shard, item.expiry_ms)) return true;
    return item.type == KEY_HASH && item.has_value && metadata_decode(item.value, &metadata) &&
           (has_passed(shard, metadata.dues[0]) || has_passed(shard, metadata.dues[1]));
}

/* True if the lock on @key that has the stored @value excludes @request. */
static bool excludes(struct shard *shard, const struct lock_request *request, struct slice key,
                     struct slice value)
{
    return intent_reader_count(value) == 0 || !only_reads(request) ||
           is_due(shard, request->database, key);
}

static bool prewrite_excludes(struct shard *shard, const struct lock_request *request,
                              const struct prewrite *prewrite, struct slice key)
{
    if (!has_bit(prewrite->databases, request->database)) return false;
    const struct keydir_entry *lock = view_entry(
        shard, space_of_elements(prewrite->database),
        prewrite_lock_key(&shard->intents.key, &prewrite->id, request->database, key));
    return lock != NULL && excludes(shard, request, key, keydir_info(lock).inline_value);
}

static bool has_wide_lock(struct shard *shard, const struct lock_request *request, struct slice key)
{
    if (!has_bit(shard->intents.wide_databases, request->database)) return false;
    struct intent_walk walk = intent_walk(shard->store, request->database, ELEMENT_WIDE_LOCK);
    while (intent_next(&walk)) {
        const struct slice value = keydir_info(walk.entry).inline_value;
        if (value.size != INTENTS_WIDE_LOCK_SIZE) {
            if (reserved_key(key)) continue;
            return true;
        }
        const struct prewrite prewrite = {.id = element_id_at(value.data),
                                          .database = value.data[ELEMENT_ID_SIZE] % SPACE_DATABASES,
                                          .databases = UINT16_MAX};
        if (prewrite_excludes(shard, request, &prewrite, key)) return true;
    }
    return false;
}

static bool has_wide_lock_in_flight(struct shard *shard, const struct lock_request *request,
                                    struct slice key)
{
    const struct buf *locks = &shard->intents.wide_in_flight;
    for (uint64_t at = 0; at < locks->size; at += sizeof(struct intents_wide_lock)) {
        const struct intents_wide_lock *lock = (const struct intents_wide_lock *)(locks->data + at);
        if (lock->batch <= shard->batches.retired_number) continue;
        if (has_bit(lock->whole_databases, request->database)
                ? !reserved_key(key)
                : prewrite_excludes(shard, request, &lock->prewrite, key))
            return true;
    }
    return false;
}

static struct item find_lock(struct shard *shard, uint32_t database, struct slice key,
                             bool is_applied)
{
    return view_find(shard, space_of_elements(database), intents_lock_key(shard, database, key),
                     is_applied);
}

/* True if a lock that is not in flight, and whose transaction may therefore be acknowledged, excludes @request. */
static bool has_applied_lock(struct shard *shard, const struct lock_request *request,
                             struct slice key)
{
    const struct item lock = find_lock(shard, request->database, key, true);
    return lock.exists && excludes(shard, request, key, lock.value);
}

static bool locks_key(struct shard *shard, const struct lock_request *request, struct slice key)
{
    const bool is_applied = request->access == LOCK_READ_APPLIED;
    if (!has_bit(shard->intents.databases, request->database)) return false;
    if (has_wide_lock(shard, request, key) ||
        (!is_applied && has_wide_lock_in_flight(shard, request, key)))
        return true;
    const struct item lock = find_lock(shard, request->database, key, is_applied);
    if (request->batch != NULL && lock.flight > *request->batch &&
        has_applied_lock(shard, request, key))
        *request->batch = lock.flight;
    return lock.exists && excludes(shard, request, key, lock.value);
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

/* An empty end stands for the end of the database. */
static bool has_lock_in_range(struct shard *shard, const struct lock_request *request)
{
    struct intent_walk walk = intent_walk(shard->store, request->database, ELEMENT_LOCK);
    for (bool is_found =
             intent_seek(&walk, intents_lock_key(shard, request->database, request->key));
         is_found; is_found = intent_next(&walk)) {
        const struct keydir_info lock = keydir_info(walk.entry);
        if (request->end.size > 0 && slice_compare(walk.name, request->end) >= 0) break;
        /* The revision of a read lock is that of its last change, so an earlier intent may share it. */
        const bool is_later = request->revision != 0 && lock.revision > request->revision &&
                              intent_reader_count(lock.inline_value) == 0;
        if (!is_later && excludes(shard, request, walk.name, lock.inline_value)) return true;
    }
    return false;
}

static bool locks_range(struct shard *shard, const struct lock_request *request)
{
    return has_bit(shard->intents.wide_databases, request->database) ||
           has_lock_in_range(shard, request);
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

static bool locks_any_key(struct shard *shard, const struct lock_request *request)
{
    const uint64_t revision = request->revision;
    for (uint32_t left = request->databases & shard->intents.databases; left != 0;
         left &= left - 1) {
        const uint32_t database = (uint32_t)__builtin_ctz(left);
        if (revision == 0 && intents_are_in_flight(shard, database)) return true;
        struct intent_walk walk = intent_walk(shard->store, database,
                                              only_reads(request) ? ELEMENT_WIDE_LOCK : 0);
        while (intent_next(&walk)) {
            if (revision == 0 || keydir_info(walk.entry).revision <= revision) return true;
        }
        if (only_reads(request) &&
            has_lock_in_range(shard,
                              &(struct lock_request){.database = database, .revision = revision}))
            return true;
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
    case LOCK_ANY_KEY: return locks_any_key(shard, request);
    case LOCK_NEW_KEYS: return has_bit(shard->intents.wide_databases, request->database);
    default: return false;
    }
}

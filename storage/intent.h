/* intent.h - the stored state of a two-phase commit (docs/internals/two-phase-commit.md).
 *
 * A participant prepares a transaction by logging an intent: its locks and its write set. The coordinator commits the
 * transaction by logging a decision. A transaction that has ended without a decision is aborted.
 *
 * Intents are subkeys (element.h) of one fixed id that belongs to no slot. Locks are in the database of their key.
 *
 *   subkey                               value
 *   LOCK, u8 stored database, key        none: a write lock. Otherwise a read lock: u32 number of its intents. Release
 *                                        0.4 ignores the value, so a number above 1 needs cluster version 8.
 *   INTENT, transaction id               the intent record
 *   WIDE_LOCK, transaction id            none: all keys are locked. Otherwise the id and the u8 stored database of a
 *                                        prewrite (prewrite.h), whose locks apply. They have the same values.
 *
 *   transaction id   u8 coordinator shard   u64 version of its shard map   u64 its term   u64 number
 *   intent record    u8 format (1)   u16 databases with a wide lock   u16 databases to flush
 *                    prewrite, or zeros: id, u8 database, u16 locked databases, u64 size
 *                    u32 size, locks: {u8 database, u32 size, key}...   effects, unless they are in the prewrite
 *   decision         a reserved key: INTENT_DECISION_PREFIX, transaction id. Value: u64 mask of the participants. */
#ifndef KV_STORAGE_INTENT_H
#define KV_STORAGE_INTENT_H

#include "storage/index/keydir.h"
#include "storage/prewrite.h"

#define INTENT_DECISION_PREFIX RESERVED_PREFIX "decision:"
#define INTENT_ID_SIZE 25u

struct intent_id {
    uint8_t bytes[INTENT_ID_SIZE];
};

/* An intent record. Databases are bit masks of stored numbers. */
struct intent {
    uint16_t wide_databases, flushed_databases;
    struct prewrite prewrite; /* Its id is none if there is no prewrite. Its size may be 0. */
    struct slice locks, effects;
};

struct intent_id intent_id_make(uint8_t shard, uint64_t map_version, uint64_t term,
                                uint64_t number);
static inline uint8_t intent_id_shard(const struct intent_id *id)
{
    return id->bytes[0];
}
static inline uint64_t intent_id_map_version(const struct intent_id *id)
{
    return get_u64(id->bytes + 1);
}

void intent_encode(const struct intent *intent, struct buf *out);
/* False if @value is malformed. @intent borrows from it. */
bool intent_decode(struct slice value, struct intent *intent);

/* The number of intents that share the lock with @value; 0: it is a write lock. */
static inline uint32_t intent_reader_count(struct slice value)
{
    return value.size == sizeof(uint32_t) ? get_u32(value.data) : 0;
}
/* A prewrite whose locks are the key locks of all intents in the stored @database. */
struct prewrite intent_key_locks(uint32_t database);
/* These build a key in @out, overwriting its contents. @section is ELEMENT_INTENT or ELEMENT_WIDE_LOCK. */
struct slice intent_key(struct buf *out, uint8_t section, const struct intent_id *id);
struct slice intent_decision_key(struct buf *out, const struct intent_id *id);

/* Iterator over the applied subkeys of one section, or over the decisions. */
struct intent_walk {
    const struct keydir *keys;
    uint8_t prefix[16];
    uint32_t prefix_size;
    struct keydir_cursor cursor;
    const struct keydir_entry *entry;
    struct slice name; /* The key without the prefix. */
};
/* Section 0 stands for all sections. */
struct intent_walk intent_walk(struct store *store, uint32_t database, uint8_t section);
struct intent_walk intent_walk_decisions(struct store *store);
bool intent_next(struct intent_walk *walk);
/* Replaces the first call of that, to begin at the whole @subkey or after it. */
bool intent_seek(struct intent_walk *walk, struct slice subkey);
/* Skips the keys whose name is no transaction id. */
bool intent_next_id(struct intent_walk *walk, struct intent_id *id);

#endif

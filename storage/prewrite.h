/* prewrite.h - the stored form of a large transaction: a script, transaction or command whose effects do not fit in
 * one log entry (docs/internals/decisions/0021).
 *
 * The leader commits a large transaction in three steps. Entries of other clients interleave with all of them.
 *
 *   prewrite       The write set and one lock per key are stored as subkeys (element.h) of a new id. The id is marked
 *                  as garbage from the start, so an abandoned prewrite is reclaimed by any leader.
 *   commit         One entry removes the garbage mark and puts the commit record. This is the commit point, and its
 *                  revision is the transaction's place in the history.
 *   roll forward   Any leader copies the write set into ordinary effects, which carry EFFECT_FLAG_ROLLED. Each of these
 *                  entries also advances the offset in the commit record. The last one deletes the record and marks the
 *                  id as garbage again. These changes of the record carry the flag too.
 *
 * While the commit record exists, the locked keys are incomplete, and no node may read or change them. At most one
 * large transaction is between its commit and the end of its roll forward.
 *
 *   subkey                                  value
 *   id, CHUNK, u64 number                   PREWRITE_CHUNK_SIZE bytes of the write set; the last chunk has the rest
 *   id, LOCK, u8 stored database, key       none. A key is truncated to ELEMENT_NAME_SIZE_MAX bytes.
 *
 * The write set is a sequence of effects (effect.h). EFFECT_FLAG_JOINED is clear on the first effect of each command.
 * Their checksums and previous revisions have no meaning.
 *
 *   commit record    0  id       10  u8 stored database of the subkeys      11  u16 mask of the locked databases
 *                   13  u64 size of the write set                          21  u64 offset of its next effect */
#ifndef KV_STORAGE_PREWRITE_H
#define KV_STORAGE_PREWRITE_H

#include "storage/base/limits.h"
#include "storage/format/effect.h"
#include "storage/format/element.h"

#define PREWRITE_KEY RESERVED_PREFIX "commit"
#define PREWRITE_RECORD_SIZE 29u
#define PREWRITE_CHUNK_SIZE (256u * KIB)

struct store;

/* A commit record. */
struct prewrite {
    struct element_id id;
    uint8_t database;
    uint16_t databases;
    uint64_t size;
    uint64_t offset;
};

/* The key of the commit record, in RESERVED_SPACE. */
static inline struct slice prewrite_key(void)
{
    return slice_of(PREWRITE_KEY, sizeof PREWRITE_KEY - 1);
}
static inline struct slice prewrite_name(const struct prewrite *prewrite)
{
    return slice_of(prewrite->id.bytes, ELEMENT_ID_SIZE);
}
static inline bool prewrite_is_record(const struct effect *effect)
{
    return effect->space == RESERVED_SPACE && slice_equal(effect->key, prewrite_key());
}
/* True for the commit point of a large transaction. */
static inline bool prewrite_is_commit(const struct effect *effect)
{
    return (effect->flags & EFFECT_FLAG_ROLLED) == 0 && effect->kind == EFFECT_PUT &&
           prewrite_is_record(effect);
}
/* True for the effect that ends a roll forward. */
static inline bool prewrite_is_end(const struct effect *effect)
{
    return effect->kind == EFFECT_DELETE && prewrite_is_record(effect);
}

/* The result borrows from @bytes. */
struct slice prewrite_encode(const struct prewrite *prewrite, uint8_t bytes[PREWRITE_RECORD_SIZE]);
/* False if @value is malformed. */
bool prewrite_decode(struct slice value, struct prewrite *prewrite);
/* Reads the applied commit record. False if no roll forward is in progress. */
bool prewrite_applied(struct store *store, struct prewrite *prewrite);

/* These build a subkey in @out, overwriting its contents. */
struct slice prewrite_chunk_key(struct buf *out, const struct element_id *id, uint64_t number);
struct slice prewrite_lock_key(struct buf *out, const struct element_id *id, uint32_t database,
                               struct slice key);

/* True if @prewrite locks @key of the stored @database. */
bool prewrite_locks(struct store *store, const struct prewrite *prewrite, uint32_t database,
                    struct slice key);
/* The same for any key from @from (inclusive) to @to (exclusive; empty: no end). */
bool prewrite_locks_range(struct store *store, const struct prewrite *prewrite, uint32_t database,
                          struct slice from, struct slice to);

#endif

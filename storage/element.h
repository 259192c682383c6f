/* element.h - the elements of spread collections (metadata.h), as keys in the space of elements (space.h).
 *
 * Numbers in keys are big-endian, so that the order of the bytes is theirs. A key begins with the id of its
 * collection, 2 bytes of slot and 8 that no other collection of this log has, and one byte for the section:
 *
 *   section   rest of the key                value
 *   NAME      u32 hash of the name, name     hash: the field's, with its expiry; sorted set: the score; set: none
 *   SCORE     u64 ordered score, name        none
 *   POSITION  u64, then any number of u32    the list's element
 *   DUE       u64 expiry, name               none
 *
 * Streams have sections of their own (stream.h).
 *
 * A stage has an id of its own. It holds changes for another collection under the keys that they will have there; each
 * value has one more byte in front: the kind of the effect.
 *
 * Chores of the sweeper (node/shard/gc.h) begin with a byte that no slot begins with:
 *
 *   MERGE     id of a stage                  id of the collection that is to get its changes
 *   TRASH     id                             none: the elements are to be deleted
 *   TIMER     u64 expiry, key of a hash      none: then its first field expires
 */
#ifndef KV_STORAGE_ELEMENT_H
#define KV_STORAGE_ELEMENT_H

#include "storage/base/bytes.h"
#include "storage/space.h"
#include "storage/stream.h"

#define ELEMENT_ID_SIZE 10u
#define ELEMENT_PREFIX_SIZE 11u      /* id and section */
#define ELEMENT_NAME_SIZE_MAX 65500u /* of a field or a member */

enum element_section {
    ELEMENT_NAME = 1,
    ELEMENT_SCORE,
    ELEMENT_POSITION,
    ELEMENT_DUE,
    ELEMENT_ENTRY,
    ELEMENT_NOTES,
    ELEMENT_GROUP,
    ELEMENT_CONSUMER,
    ELEMENT_ALIAS,
    ELEMENT_PENDING,
    ELEMENT_OWNED,
};
enum element_gc_task { ELEMENT_MERGE = 0xF0, ELEMENT_TRASH, ELEMENT_TIMER };

/* All zero: none. */
struct element_id {
    uint8_t bytes[ELEMENT_ID_SIZE];
};

/* What a type does not have is zero. */
struct element {
    /* Field or member; in a spread list the position, in a stream the id, whose bytes give the order. */
    struct slice name;
    struct slice value; /* Of a hash, a list or a stream. */
    double score;
    uint64_t expiry_ms; /* Of a field (moment.h). */
};

struct element_id element_id_make(uint16_t slot, uint64_t number);
struct element_id element_id_at(const uint8_t *bytes);
static inline bool element_id_equal(const struct element_id *a, const struct element_id *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}
static inline bool element_id_is_none(const struct element_id *id)
{
    return get_u64(id->bytes + 2) == 0;
}

/* These make a key in @key, in the place of what it held. @seed is the storage id. */
struct slice element_prefix(struct buf *key, const struct element_id *id, uint8_t section);
struct slice element_key_name(struct buf *key, const struct element_id *id, uint64_t seed,
                              struct slice name);
/* Of the other sections. */
struct slice element_key(struct buf *key, const struct element_id *id, uint8_t section,
                         uint64_t number, struct slice rest);
struct slice element_key_gc_task(struct buf *key, enum element_gc_task gc_task,
                                 const struct element_id *id);
struct slice element_key_timer(struct buf *key, uint64_t expiry_ms, struct slice hash);

/* Scores, but for NaN, as numbers in the same order. Both zeros are one. */
uint64_t element_score_order(double score);
static inline uint64_t element_number(const uint8_t *at)
{
    return __builtin_bswap64(get_u64(at));
}

/* The section that has the elements of a @type in their order. */
uint8_t element_section_of(enum key_type type);
/* What @key and @value, which may be empty, say of an element; it borrows from them. False: it is none. */
bool element_decode(enum key_type type, struct slice key, struct slice value,
                    struct element *element);

#endif

/* flat.h - a flat collection: a list, set or sorted set in one value, with tables that find an element by rank and by
 * name. Commands such as ZUNIONSTORE log their result this way, as one effect instead of one or two per element.
 *
 * The body follows the flags and events of the metadata (metadata.h). Layout (little-endian):
 *
 *   0  u16 count of elements, 1 or more     2  u16 count of slots; 0 in a list     4  u32 seed
 *   8  for each rank, the u16 offset of its element from the first one
 *      for each slot, a u16: a rank plus 1, or 0 if the slot is free
 *      the elements in rank order, as in an embedded collection
 *
 * The slots are a hash table with linear probing. The first slot of a name is the low half of its seeded XXH3-64, times
 * the count of slots, divided by 2^32. */
#ifndef KV_FORMAT_FLAT_H
#define KV_FORMAT_FLAT_H

#include "storage/base/limits.h"
#include "storage/format/element.h"

#define FLAT_COUNT_MAX 2000u
/* Total size of the elements; each command that opens the collection reads all of them. */
#define FLAT_SIZE_MAX (32u * KIB)

/* Borrows from the body. */
struct flat {
    struct slice body, elements;
    uint32_t count, slot_count, seed;
};

/* Appends a body to @out. The @elements are in rank order, within the limits above, and have distinct names. */
void flat_encode(enum key_type type, const struct element *elements, uint32_t count, uint32_t seed,
                 struct buf *out);

/* These return false if the part of the body that they read is malformed. */
bool flat_decode(struct slice body, struct flat *flat);
bool flat_at(const struct flat *flat, enum key_type type, uint64_t rank, struct element *element);
/* *@rank receives the count if @name is not found. */
bool flat_find(const struct flat *flat, enum key_type type, struct slice name, uint64_t *rank);

#endif

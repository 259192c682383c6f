/* insertion_order.h - the order record of a hash or set that has subkeys and METADATA_SMALL (metadata.h). It is the
 * value of the collection's NOTES subkey, and has an entry for each name, in the order of their insertion:
 *
 *   short   the low 3 bytes of the name's unseeded XXH3-64 (its tag)
 *   long    all 8 bytes and a zero, if the record already had that tag at a multiple of 3 bytes
 *
 * The integers of a set have no entry until it gets another member. The record is only advisory, because release 0.3
 * changes the elements without it: entries may be missing or extra. */
#ifndef KV_FORMAT_INSERTION_ORDER_H
#define KV_FORMAT_INSERTION_ORDER_H

#include "storage/format/element.h"

#define INSERTION_ORDER_COUNT_MAX 512u
#define INSERTION_ORDER_SIZE_MAX 1800u /* Leaves space for 44 long entries. */

struct insertion_order {
    uint32_t size;
    uint8_t bytes[INSERTION_ORDER_SIZE_MAX];
};

/* A malformed @value gives an empty record. */
void insertion_order_decode(struct insertion_order *order, struct slice value);
static inline struct slice insertion_order_value(const struct insertion_order *order)
{
    return slice_of(order->bytes, order->size);
}

/* Adds a name that the collection did not have. False if the record is full. */
bool insertion_order_append(struct insertion_order *order, struct slice name);
/* Removes a name that the collection had. False if it has no entry. */
bool insertion_order_remove(struct insertion_order *order, struct slice name);

/* Fills @ranks with the positions in @elements, in the order that clients see. Integers of a set come first and ascend
 * if they have no entry, or if the set has no other members. Other names without an entry come last.
 * @count is at most INSERTION_ORDER_COUNT_MAX. @is_whole: the collection has no other elements. */
void insertion_order_sort(const struct insertion_order *order, enum key_type type,
                          const struct element *elements, uint32_t count, bool is_whole,
                          uint16_t *ranks);

#endif

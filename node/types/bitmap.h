/* bitmap.h - bit operations on strings. Bit 0 is the most significant bit of the first byte. Integers are stored
 * most significant bit first. */
#ifndef KV_TYPES_BITMAP_H
#define KV_TYPES_BITMAP_H

#include "storage/base/bytes.h"

#define BITMAP_BITS_MAX (UINT64_C(1) << 32) /* As in Redis. */

/* Returns the integer in the @width bits (1 to 64) starting at @first. Bits past the end are 0. */
uint64_t bitmap_get(struct slice bytes, uint64_t first, uint32_t width);
/* Writes the low @width bits of @number at @first. The range must be within @bytes. */
void bitmap_set(uint8_t *bytes, uint64_t first, uint32_t width, uint64_t number);

/* For the bits in [@first, @end): count the set bits; find the first bit equal to @bit, or return @end. */
uint64_t bitmap_count(const uint8_t *bytes, uint64_t first, uint64_t end);
uint64_t bitmap_find(const uint8_t *bytes, uint64_t first, uint64_t end, bool bit);
/* Returns @bytes without the zeros at their end. */
struct slice bitmap_trim(struct slice bytes);

enum bitmap_op { BITMAP_AND, BITMAP_OR, BITMAP_XOR, BITMAP_NOT, BITMAP_OPS };
/* For each byte of @other, sets result = result @op other, or result = NOT other. */
void bitmap_combine(enum bitmap_op op, uint8_t *result, struct slice other);
/* Clears the bits of @result that are set in @other. */
void bitmap_subtract(uint8_t *result, struct slice other);

#endif

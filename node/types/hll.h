/* hll.h - HyperLogLogs in Redis' string format.
 *
 * Each of the 16,384 registers holds the maximum, over its hashes, of the position of the lowest set bit (from 1).
 *
 *            0 "HYLL"   4 u8 1: sparse   5 unused   8 u64 cached count, stale if its highest bit is set
 *   dense   16 all registers, 6 bits each, from the lowest bit of a byte on
 *   sparse  16 runs of equal registers, 16,384 in total:
 *                00nnnnnn            n + 1 zeros
 *                01nnnnnn nnnnnnnn   n + 1 zeros
 *                1vvvvvnn            n + 1 times v + 1 */
#ifndef KV_TYPES_HLL_H
#define KV_TYPES_HLL_H

#include "storage/base/bytes.h"

#define HLL_REGISTERS 16384u
#define HLL_REGISTERS_SIZE (HLL_REGISTERS * 6u / 8u)
#define HLL_HEADER_SIZE 16u
#define HLL_SPARSE_SIZE_MAX 3000u /* Largest sparse encoding; Redis' default. */

/* All zero: an empty HyperLogLog. */
struct hll {
    bool is_dense; /* A dense HyperLogLog never becomes sparse again. */
    /* Dense encoding, zero-padded so that a u64 can be read at any offset. */
    uint8_t registers[HLL_REGISTERS_SIZE + 8];
};

/* True if @value has a valid header and, if dense, the right size. The next two functions require this. */
bool hll_is_valid(struct slice value);
/* Reads the count that Redis cached in @value. False if it is stale. */
bool hll_stored_count(struct slice value, int64_t *count);
/* False if the runs cover too few or too many registers. */
bool hll_decode(struct slice value, struct hll *hll);

/* These two return true if @hll changed. */
bool hll_add(struct hll *hll, struct slice element);
bool hll_merge(struct hll *hll, const struct hll *other);
int64_t hll_count(const struct hll *hll);

/* Overwrites @out. */
struct slice hll_encode(const struct hll *hll, struct buf *out);

#endif

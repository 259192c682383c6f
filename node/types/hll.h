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
#define HLL_SIZE_MAX (HLL_HEADER_SIZE + 2u * HLL_REGISTERS) /* A longer value is corrupt. */

/* A decoded HyperLogLog. All zero: an empty one. */
struct hll {
    uint8_t registers[HLL_REGISTERS];
    bool is_dense; /* A dense HyperLogLog never becomes sparse again. */
};

/* What an element contributes. */
struct hll_register {
    uint32_t index, rank;
};

struct hll_register hll_hash(struct slice element);

/* ---- encoded values --------------------------------------------------------------------------- */

/* True if a value of @size bytes has a valid @header and, if dense, the right size. The others require this. */
bool hll_is_valid(const uint8_t *header, uint64_t size);
bool hll_is_dense(const uint8_t *header);
/* Reads the count that Redis cached. False if it is stale. */
bool hll_stored_count(const uint8_t *header, int64_t *count);
void hll_forget_count(uint8_t *header);
/* Overwrites @out. */
struct slice hll_empty(struct buf *out);

/* The offset of two bytes in a dense value that contain the register @index. */
uint64_t hll_dense_offset(uint32_t index);
/* Adds @target to those @bytes. True if they changed. */
bool hll_dense_add(uint8_t bytes[2], struct hll_register target);

enum hll_splice {
    HLL_UNCHANGED,
    HLL_SPLICED,
    HLL_NOT_SPLICED, /* The value is corrupt or may have to become dense: decode it instead. */
};
/* Adds @target to the sparse @value in place. */
enum hll_splice hll_sparse_add(struct buf *value, struct hll_register target);

/* ---- decoded HyperLogLogs --------------------------------------------------------------------- */

/* Makes @hll the union with the encoded @value. False if its runs cover too few or too many registers. */
bool hll_merge(struct hll *hll, struct slice value);
/* True if @hll changed. */
bool hll_add(struct hll *hll, struct hll_register target);
int64_t hll_count(const struct hll *hll);
/* Overwrites @out. */
struct slice hll_encode(const struct hll *hll, struct buf *out);

#endif

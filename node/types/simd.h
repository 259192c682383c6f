/* simd.h - the inner loops of bitmaps and HyperLogLogs, with the vector instructions of this CPU.
 *
 * AVX2 is detected at run time. The baseline uses what every CPU of the architecture has: SSE2 or NEON. */
#ifndef KV_TYPES_SIMD_H
#define KV_TYPES_SIMD_H

#include "node/types/bitmap.h"

#define SIMD_BLOCK_SIZE 128u /* Each size and count below is a multiple of this. */

enum simd_level { SIMD_BASELINE, SIMD_AVX2 };

/* The best level of this CPU. The functions below accept that or a lower one, and give the same results. */
enum simd_level simd_level(void);

uint64_t simd_popcount(enum simd_level level, const uint8_t *bytes, uint64_t size);
/* Returns the offset of the first block that has a byte other than @byte, or @size. */
uint64_t simd_skip(enum simd_level level, const uint8_t *bytes, uint64_t size, uint8_t byte);
/* As bitmap_combine(). */
void simd_combine(enum simd_level level, enum bitmap_op op, uint8_t *result, const uint8_t *other,
                  uint64_t size);
/* Raises each of the @count @registers to its counterpart in @packed, which has 6 bits for each (hll.h). */
void simd_merge_registers(enum simd_level level, uint8_t *registers, const uint8_t *packed,
                          uint64_t count);
/* Adds to @histogram how often each value occurs among the @count @registers. */
void simd_count_registers(enum simd_level level, const uint8_t *registers, uint64_t count,
                          uint32_t *histogram);

#endif

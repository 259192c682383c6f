/* binary_codes.h - binary quantization: one bit for each dimension, which tells the side of the mean.
 *
 * The distance from a query is the sum of the weights of the dimensions on opposite sides. A weight grows with the
 * query's deviation from the mean. Codes are transposed in blocks: byte b of row r is at b * BINARY_CODES_ROWS + r. One
 * shuffle instruction then looks up the distances of half a byte for many rows. */
#ifndef KV_SEARCH_BINARY_CODES_H
#define KV_SEARCH_BINARY_CODES_H

#include "storage/base/bytes.h"

#define BINARY_CODES_ROWS 64u

/* The distances of a query from each value of the halves of one byte. */
struct binary_codes_lookup {
    uint8_t halves[2][16];
};

/* The bytes of one code: a multiple of 8. */
static inline uint32_t binary_codes_size(uint32_t dimensions)
{
    return (dimensions + 63) / 64 * 8;
}
static inline uint32_t binary_codes_distance_max(uint32_t dimensions)
{
    return 2 * dimensions - dimensions / 8;
}

void binary_codes_encode(const float *vector, const float *mean, uint32_t dimensions,
                         uint8_t *block, uint32_t row);
/* Fills one of the @lookups for each byte of a code. */
void binary_codes_prepare(const float *query, const float *mean, uint32_t dimensions,
                          struct binary_codes_lookup *lookups);
/* Computes the @distances of all rows of a @block of codes with @size bytes, and prefetches the block @next. */
void binary_codes_measure(const struct binary_codes_lookup *lookups, uint32_t size,
                          const uint8_t *block, uint16_t distances[BINARY_CODES_ROWS],
                          const uint8_t *next);

#endif

/* quantize.h - a compact form of a vector, which a scan reads instead of its floats.
 *
 * Scalar quantization keeps 8 bits of each dimension and the length of the rounding error, which gives a lower bound on
 * the exact distance. */
#ifndef KV_SEARCH_QUANTIZE_H
#define KV_SEARCH_QUANTIZE_H

#include "node/search/vector.h"

#define QUANTIZE_GROUP 32u

struct quantized {
    float scale;    /* An element is about its code times this. */
    float error;    /* Infinite if the vector is too long or too short to be quantized. */
    float length;   /* Of the original. */
    int8_t codes[]; /* Padded with zeros to a multiple of QUANTIZE_GROUP. */
};

static inline uint64_t quantize_size(uint32_t dimensions)
{
    return sizeof(struct quantized) + align_up(dimensions, QUANTIZE_GROUP);
}
static inline bool quantize_is_normalized(const struct quantized *vector)
{
    return vector->length > 0.98f && vector->length < 1.02f;
}
void quantize_scalar(const float *vector, uint32_t dimensions, struct quantized *out);
/* Returns how many of the @count @rows, from the first on, certainly have a vector_distance() above @limit. */
uint32_t quantize_count_beyond(const struct vector_format *format, const struct quantized *query,
                               const struct quantized *const *rows, uint32_t count, double limit);

#endif

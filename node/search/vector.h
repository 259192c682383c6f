/* vector.h - vectors and their distances.
 *
 * A vector is kept as floats, and for the cosine metric scaled to length 1. Sums have a fixed order whatever vector
 * instructions the CPU has, so all nodes compute the same distance, to the last bit. */
#ifndef KV_SEARCH_VECTOR_H
#define KV_SEARCH_VECTOR_H

#include "storage/base/bytes.h"

#define VECTOR_DIMENSIONS_MAX 32768u

/* The encodings of an element. A float holds all but the last exactly. */
enum vector_type {
    VECTOR_FLOAT32,
    VECTOR_FLOAT16,
    VECTOR_BFLOAT16,
    VECTOR_INT8,
    VECTOR_UINT8,
    VECTOR_FLOAT64,
    VECTOR_TYPES,
};
/* The squared Euclidean distance, 1 - the inner product, and 1 - the cosine. */
enum vector_metric { VECTOR_L2, VECTOR_IP, VECTOR_COSINE, VECTOR_METRICS };

extern const char *const vector_type_names[VECTOR_TYPES];
extern const char *const vector_metric_names[VECTOR_METRICS];

struct vector_format {
    enum vector_type type;
    enum vector_metric metric;
    uint32_t dimensions;
};

/* The size of the little-endian form, which hashes and query parameters have. */
uint64_t vector_blob_size(const struct vector_format *format);
/* Decodes @blob into @vector. False if it has another size, or as vector_prepare(). */
bool vector_decode(const struct vector_format *format, struct slice blob, float *vector);
/* Scales @vector as the metric requires. False if an element is not finite. */
bool vector_prepare(const struct vector_format *format, float *vector);
/* Never NaN. Meanwhile prefetches as many floats at the address @next, which need not be valid. */
float vector_distance(const struct vector_format *format, const float *a, const float *b,
                      uintptr_t next);

#endif

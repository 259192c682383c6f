#include "node/search/vector.h"

#include <float.h>
#include <math.h>

/* Element i is added to sum i % LANES. */
#define LANES 32u
#define GROUP 8u
#define GROUPS (LANES / GROUP)
#define CACHE_LINE_SIZE 64u

/* The compiler maps this to one AVX register, or to two of SSE or NEON. */
#define FLOATS float __attribute__((vector_size(GROUP * sizeof(float))))

const char *const vector_type_names[VECTOR_TYPES] = {"FLOAT32", "FLOAT16", "BFLOAT16",
                                                     "INT8",    "UINT8",   "FLOAT64"};
const char *const vector_metric_names[VECTOR_METRICS] = {"L2", "IP", "COSINE"};

uint64_t vector_blob_size(const struct vector_format *format)
{
    static const uint8_t sizes[VECTOR_TYPES] = {4, 2, 2, 1, 1, 8};
    return (uint64_t)format->dimensions * sizes[format->type];
}

static float from_half(uint32_t bits)
{
    const int exponent = (int)(bits >> 10 & 31);
    const uint32_t fraction = bits & 1023;
    if (exponent == 31) return NAN;
    const float size = exponent == 0 ? ldexpf((float)fraction, -24)
                                     : ldexpf((float)(fraction + 1024), exponent - 25);
    return bits >> 15 != 0 ? -size : size;
}

static float from_double(const uint8_t *bytes)
{
    double value = 0;
    memcpy(&value, bytes, sizeof value);
    return fabs(value) <= FLT_MAX ? (float)value : NAN;
}

static float element_at(enum vector_type type, const uint8_t *blob, uint64_t at)
{
    float value = 0;
    if (type == VECTOR_INT8) return (float)(int8_t)blob[at];
    if (type == VECTOR_UINT8) return (float)blob[at];
    if (type == VECTOR_FLOAT16) return from_half(get_u16(blob + 2 * at));
    if (type == VECTOR_FLOAT64) return from_double(blob + 8 * at);
    const uint32_t bits = type == VECTOR_FLOAT32 ? get_u32(blob + 4 * at)
                                                 : (uint32_t)get_u16(blob + 2 * at) << 16;
    memcpy(&value, &bits, sizeof value);
    return value;
}

bool vector_decode(const struct vector_format *format, struct slice blob, float *vector)
{
    if (blob.size != vector_blob_size(format)) return false;
    for (uint32_t i = 0; i < format->dimensions; i++)
        vector[i] = element_at(format->type, blob.data, i);
    return vector_prepare(format, vector);
}

bool vector_prepare(const struct vector_format *format, float *vector)
{
    double squares = 0;
    for (uint32_t i = 0; i < format->dimensions; i++) squares += (double)vector[i] * vector[i];
    if (!isfinite(squares)) return false;
    if (format->metric != VECTOR_COSINE || squares == 0) return true;
    const double factor = 1 / sqrt(squares);
    for (uint32_t i = 0; i < format->dimensions; i++) vector[i] = (float)(vector[i] * factor);
    return true;
}

/* The sum of the squared differences, or of the products. */
static inline __attribute__((always_inline)) float sum(const float *a, const float *b,
                                                       uint32_t count, bool is_l2, uintptr_t next)
{
    FLOATS sums[GROUPS] = {{0}};
    uint64_t at = 0;
    for (; at + LANES <= count; at += LANES) {
        /* NOLINTBEGIN(performance-no-int-to-ptr): the address may lie outside any object. */
        __builtin_prefetch((const void *)(next + at * sizeof *a));
        __builtin_prefetch((const void *)(next + at * sizeof *a + CACHE_LINE_SIZE));
        /* NOLINTEND(performance-no-int-to-ptr) */
#pragma GCC unroll 4
        for (uint64_t group = 0; group < GROUPS; group++) {
            FLOATS x;
            FLOATS y;
            memcpy(&x, a + at + group * GROUP, sizeof x);
            memcpy(&y, b + at + group * GROUP, sizeof y);
            sums[group] += is_l2 ? (x - y) * (x - y) : x * y;
        }
    }
    const FLOATS all = (sums[0] + sums[1]) + (sums[2] + sums[3]);
    float total = ((all[0] + all[1]) + (all[2] + all[3])) + ((all[4] + all[5]) + (all[6] + all[7]));
    for (; at < count; at++) total += is_l2 ? (a[at] - b[at]) * (a[at] - b[at]) : a[at] * b[at];
    return total;
}

static inline __attribute__((always_inline)) float
distance(const struct vector_format *format, const float *a, const float *b, uintptr_t next)
{
    return format->metric == VECTOR_L2 ? sum(a, b, format->dimensions, true, next)
                                       : 1 - sum(a, b, format->dimensions, false, next);
}

#ifdef __x86_64__
__attribute__((target("avx"))) static float distance_with_avx(const struct vector_format *format,
                                                              const float *a, const float *b,
                                                              uintptr_t next)
{
    return distance(format, a, b, next);
}
#endif

static float best_distance(const struct vector_format *format, const float *a, const float *b,
                           uintptr_t next)
{
#ifdef __x86_64__
    if (__builtin_cpu_supports("avx")) return distance_with_avx(format, a, b, next);
#endif
    return distance(format, a, b, next);
}

float vector_distance(const struct vector_format *format, const float *a, const float *b,
                      uintptr_t next)
{
    const float result = best_distance(format, a, b, next);
    /* Products of opposite sign can both overflow. */
    return isnan(result) ? INFINITY : result;
}

#include "node/search/quantize.h"

#include <math.h>

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

#define CODE_MAX 127
#define PREFETCH_ROWS 8u
/* Within these bounds on the largest element, sums of products neither overflow nor lose precision by underflow. */
#define ELEMENT_MIN 1e-12f
#define ELEMENT_MAX 1e15f
#define ROUNDER 0x1.8p23f /* Adding this to a small float rounds it to an integer. */

/* ---- encoding: the inner loops have a fixed length, so that the compiler vectorizes them ------ */

/* Returns the group that begins @at that element. The last one is padded in @room. */
static const float *group_at(const float *vector, uint32_t dimensions, uint32_t at,
                             float room[QUANTIZE_GROUP])
{
    if (at + QUANTIZE_GROUP <= dimensions) return vector + at;
    memset(room, 0, QUANTIZE_GROUP * sizeof *room);
    return memcpy(room, vector + at, (dimensions - at) * sizeof *room);
}

static inline __attribute__((always_inline)) float largest_element(const float *vector,
                                                                   uint32_t dimensions)
{
    float room[QUANTIZE_GROUP];
    float lanes[QUANTIZE_GROUP] = {0};
    float largest = 0;
    for (uint32_t at = 0; at < dimensions; at += QUANTIZE_GROUP) {
        const float *group = group_at(vector, dimensions, at, room);
        for (uint32_t i = 0; i < QUANTIZE_GROUP; i++)
            lanes[i] = fabsf(group[i]) > lanes[i] ? fabsf(group[i]) : lanes[i];
    }
    for (uint32_t i = 0; i < QUANTIZE_GROUP; i++) largest = lanes[i] > largest ? lanes[i] : largest;
    return largest;
}

static float root_of_sum(const float squares[QUANTIZE_GROUP])
{
    float sum = 0;
    for (uint32_t i = 0; i < QUANTIZE_GROUP; i++) sum += squares[i];
    return sqrtf(sum);
}

static inline __attribute__((always_inline)) void encode(const float *vector, uint32_t dimensions,
                                                         struct quantized *out)
{
    const float largest = largest_element(vector, dimensions);
    if (largest < ELEMENT_MIN || largest > ELEMENT_MAX) {
        memset(out, 0, quantize_size(dimensions));
        out->error = INFINITY;
        return;
    }

    const float scale = largest / CODE_MAX;
    const float factor = CODE_MAX / largest;
    float room[QUANTIZE_GROUP];
    float errors[QUANTIZE_GROUP] = {0};
    float squares[QUANTIZE_GROUP] = {0};
    for (uint32_t at = 0; at < dimensions; at += QUANTIZE_GROUP) {
        const float *group = group_at(vector, dimensions, at, room);
        int8_t codes[QUANTIZE_GROUP];
        for (uint32_t i = 0; i < QUANTIZE_GROUP; i++) {
            const float code = group[i] * factor + ROUNDER - ROUNDER;
            const float error = group[i] - code * scale;
            codes[i] = (int8_t)code;
            errors[i] += error * error;
            squares[i] += group[i] * group[i];
        }
        memcpy(out->codes + at, codes, sizeof codes);
    }
    out->scale = scale;
    out->error = root_of_sum(errors);
    out->length = root_of_sum(squares);
}

#if defined(__x86_64__)
__attribute__((target("avx2"))) static void
encode_with_avx2(const float *vector, uint32_t dimensions, struct quantized *out)
{
    encode(vector, dimensions, out);
}
#endif

void quantize_scalar(const float *vector, uint32_t dimensions, struct quantized *out)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) {
        encode_with_avx2(vector, dimensions, out);
        return;
    }
#endif
    encode(vector, dimensions, out);
}

/* ---- distances ------------------------------------------------------------------------------- */

#if defined(__x86_64__)
__attribute__((target("avx2"))) static int32_t dot_with_avx2(const int8_t *a, const int8_t *b,
                                                             uint32_t count, const int8_t *next)
{
    __m256i sums = _mm256_setzero_si256();
#pragma GCC unroll 4
    for (uint64_t at = 0; at < count; at += QUANTIZE_GROUP) {
        const __m256i x = _mm256_loadu_si256((const void *)(a + at));
        const __m256i y = _mm256_loadu_si256((const void *)(b + at));
        /* The first factor must be unsigned. No pair saturates, because no code is -128. */
        const __m256i pairs = _mm256_maddubs_epi16(_mm256_abs_epi8(x), _mm256_sign_epi8(y, x));
        sums = _mm256_add_epi32(sums, _mm256_madd_epi16(pairs, _mm256_set1_epi16(1)));
        __builtin_prefetch(next + at);
    }
    __m128i sum = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256(sums, 1));
    sum = _mm_add_epi32(sum, _mm_srli_si128(sum, 8));
    return _mm_cvtsi128_si32(_mm_add_epi32(sum, _mm_srli_si128(sum, 4)));
}
#endif

#if defined(__aarch64__)
static int32_t dot(const int8_t *a, const int8_t *b, uint32_t count, const int8_t *next)
{
    int32x4_t sums = vdupq_n_s32(0);
    for (uint32_t at = 0; at < count; at += sizeof(int8x16_t)) {
        const int8x16_t x = vld1q_s8(a + at);
        const int8x16_t y = vld1q_s8(b + at);
        sums = vpadalq_s16(sums, vmlal_high_s8(vmull_s8(vget_low_s8(x), vget_low_s8(y)), x, y));
        __builtin_prefetch(next + at);
    }
    return vaddvq_s32(sums);
}
#else
static int32_t dot(const int8_t *a, const int8_t *b, uint32_t count, const int8_t *next)
{
    int32_t sum = 0;
    for (uint64_t at = 0; at < count; at += QUANTIZE_GROUP) {
        for (uint64_t i = 0; i < QUANTIZE_GROUP; i++) sum += a[at + i] * b[at + i];
        __builtin_prefetch(next + at);
    }
    return sum;
}
#endif

/* An infinite error makes a bound negative or NaN, so that its row is not beyond the limit. */
static inline __attribute__((always_inline)) uint32_t count_beyond(
    const struct vector_format *format, const struct quantized *query,
    const struct quantized *const *rows, uint32_t count, double limit,
    int32_t (*multiply)(const int8_t *a, const int8_t *b, uint32_t count, const int8_t *next))
{
    const double x = query->length;
    /* Exceeds the relative rounding error of all float sums, here and in vector_distance(). */
    const double slack = (format->dimensions + 512.0) * 0x1p-25;
    /* By the Cauchy-Schwarz inequality, these factors of a row's error and length bound the error of the product. */
    const double per_error = x + query->error;
    const double per_length = query->error + slack * x;
    for (uint32_t at = 0; at < count; at++) {
        const struct quantized *row = rows[at];
        const struct quantized *next = rows[at + PREFETCH_ROWS < count ? at + PREFETCH_ROWS : at];
        const double y = row->length;
        __builtin_prefetch(next);
        const double estimate = (double)query->scale * row->scale *
                                multiply(query->codes, row->codes, format->dimensions, next->codes);
        const double product_max = estimate + per_error * row->error + per_length * y;
        const double bound = format->metric == VECTOR_L2
                                 ? (x * x + y * y) * (1 - slack) - 2 * product_max
                                 : 1 - slack - product_max;
        if (!(bound > limit)) return at;
    }
    return count;
}

#if defined(__x86_64__)
__attribute__((target("avx2"))) static uint32_t
count_beyond_with_avx2(const struct vector_format *format, const struct quantized *query,
                       const struct quantized *const *rows, uint32_t count, double limit)
{
    return count_beyond(format, query, rows, count, limit, dot_with_avx2);
}
#endif

uint32_t quantize_count_beyond(const struct vector_format *format, const struct quantized *query,
                               const struct quantized *const *rows, uint32_t count, double limit)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2"))
        return count_beyond_with_avx2(format, query, rows, count, limit);
#endif
    return count_beyond(format, query, rows, count, limit, dot);
}

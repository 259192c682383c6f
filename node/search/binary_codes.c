#include "node/search/binary_codes.h"

#include <math.h>

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

/* The distances of a group add up within 8 bits. Bit k of its byte j is its dimension 8k + j. */
#define GROUP_SIZE 8u
#define GROUP_DIMENSIONS 64u
#define WEIGHT_MAX 3
#define MEAN_WEIGHT 1.25 /* With rounding, the sum stays below binary_codes_distance_max(). */

void binary_codes_encode(const float *vector, const float *mean, uint32_t dimensions,
                         uint8_t *block, uint32_t row)
{
    for (uint64_t at = 0; at < dimensions; at += GROUP_DIMENSIONS) {
        uint8_t flags[GROUP_DIMENSIONS] = {0};
        uint64_t bytes = 0;
        /* The compiler vectorizes only the loop with a fixed length. */
        if (at + GROUP_DIMENSIONS <= dimensions) {
            for (uint64_t i = 0; i < GROUP_DIMENSIONS; i++)
                flags[i] = vector[at + i] > mean[at + i];
        } else {
            for (uint64_t i = 0; at + i < dimensions; i++) flags[i] = vector[at + i] > mean[at + i];
        }
        for (uint64_t bit = 0; bit < 8; bit++) bytes |= get_u64(flags + bit * GROUP_SIZE) << bit;
        for (uint64_t i = 0; i < GROUP_SIZE; i++)
            block[(at / 8 + i) * BINARY_CODES_ROWS + row] = (uint8_t)(bytes >> 8 * i);
    }
}

void binary_codes_prepare(const float *query, const float *mean, uint32_t dimensions,
                          struct binary_codes_lookup *lookups)
{
    double sum = 0;
    memset(lookups, 0, binary_codes_size(dimensions) * sizeof *lookups);
    for (uint32_t i = 0; i < dimensions; i++) sum += fabs((double)query[i] - mean[i]);
    if (sum == 0 || !isfinite(sum)) return;

    const double factor = MEAN_WEIGHT * dimensions / sum;
    for (uint32_t i = 0; i < dimensions; i++) {
        const uint32_t rounded = (uint32_t)(fabs((double)query[i] - mean[i]) * factor + 0.5);
        const uint32_t weight = rounded < WEIGHT_MAX ? rounded : WEIGHT_MAX;
        const uint32_t bit = i % GROUP_DIMENSIONS / GROUP_SIZE;
        const uint32_t side = query[i] > mean[i];
        uint8_t *half = lookups[i / GROUP_DIMENSIONS * GROUP_SIZE + i % GROUP_SIZE].halves[bit / 4];
        for (uint32_t value = 0; value < 16; value++)
            half[value] = (uint8_t)(half[value] + ((value >> bit % 4 & 1) ^ side) * weight);
    }
}

#if defined(__x86_64__)
__attribute__((target("avx2"))) static __m256i look_up(const uint8_t half[16], __m256i values)
{
    return _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(_mm_loadu_si128((const void *)half)),
                               _mm256_and_si256(values, _mm256_set1_epi8(15)));
}

__attribute__((target("avx2"))) static void
measure_with_avx2(const struct binary_codes_lookup *lookups, uint32_t size, const uint8_t *block,
                  uint16_t *distances, const uint8_t *next)
{
    for (uint64_t row = 0; row < BINARY_CODES_ROWS; row += sizeof(__m256i)) {
        __m256i low = _mm256_setzero_si256();
        __m256i high = low;
        for (uint64_t group = 0; group < size; group += GROUP_SIZE) {
            __m256i sums = _mm256_setzero_si256();
#pragma GCC unroll 8
            for (uint64_t i = 0; i < GROUP_SIZE; i++) {
                const __m256i bytes = _mm256_loadu_si256(
                    (const void *)(block + (group + i) * BINARY_CODES_ROWS + row));
                sums = _mm256_add_epi8(sums, look_up(lookups[group + i].halves[0], bytes));
                sums = _mm256_add_epi8(
                    sums, look_up(lookups[group + i].halves[1], _mm256_srli_epi16(bytes, 4)));
                if (i % 2 == 0) __builtin_prefetch(next + row * size + (group + i) * sizeof bytes);
            }
            low = _mm256_add_epi16(low, _mm256_cvtepu8_epi16(_mm256_castsi256_si128(sums)));
            high = _mm256_add_epi16(high, _mm256_cvtepu8_epi16(_mm256_extracti128_si256(sums, 1)));
        }
        _mm256_storeu_si256((void *)(distances + row), low);
        _mm256_storeu_si256((void *)(distances + row + 16), high);
    }
}
#endif

#if defined(__aarch64__)
void binary_codes_measure(const struct binary_codes_lookup *lookups, uint32_t size,
                          const uint8_t *block, uint16_t distances[BINARY_CODES_ROWS],
                          const uint8_t *next)
{
    for (uint64_t row = 0; row < BINARY_CODES_ROWS; row += sizeof(uint8x16_t)) {
        uint16x8_t low = vdupq_n_u16(0);
        uint16x8_t high = low;
        for (uint64_t at = 0; at < size; at++) {
            const uint8x16_t bytes = vld1q_u8(block + at * BINARY_CODES_ROWS + row);
            const uint8x16_t sums = vaddq_u8(
                vqtbl1q_u8(vld1q_u8(lookups[at].halves[0]), vandq_u8(bytes, vdupq_n_u8(15))),
                vqtbl1q_u8(vld1q_u8(lookups[at].halves[1]), vshrq_n_u8(bytes, 4)));
            low = vaddw_u8(low, vget_low_u8(sums));
            high = vaddw_high_u8(high, sums);
            __builtin_prefetch(next + row * size + at * sizeof bytes);
        }
        vst1q_u16(distances + row, low);
        vst1q_u16(distances + row + 8, high);
    }
}
#else
void binary_codes_measure(const struct binary_codes_lookup *lookups, uint32_t size,
                          const uint8_t *block, uint16_t distances[BINARY_CODES_ROWS],
                          const uint8_t *next)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) {
        measure_with_avx2(lookups, size, block, distances, next);
        return;
    }
#endif
    for (uint64_t row = 0; row < BINARY_CODES_ROWS; row++) {
        uint32_t sum = 0;
        __builtin_prefetch(next + row * size);
        for (uint64_t at = 0; at < size; at++) {
            const uint8_t byte = block[at * BINARY_CODES_ROWS + row];
            sum += (uint32_t)lookups[at].halves[0][byte & 15] + lookups[at].halves[1][byte >> 4];
        }
        distances[row] = (uint16_t)sum;
    }
}
#endif

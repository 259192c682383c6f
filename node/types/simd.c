#include "node/types/simd.h"

#if defined(__x86_64__)
#include <immintrin.h>
#define TARGET_AVX2 __attribute__((target("avx2")))
#define DISPATCH(level, function, ...)                                                             \
    ((level) == SIMD_AVX2 ? function##_avx2(__VA_ARGS__) : function(__VA_ARGS__))
#else
#define DISPATCH(level, function, ...) ((void)(level), function(__VA_ARGS__))
#endif
#if defined(__aarch64__)
#include <arm_neon.h>
#endif

/* The compiler vectorizes these loops of a fixed length, for the target of their caller. */
#define PORTABLE inline __attribute__((always_inline))
#define LANES 32u
#define LANE_STEPS 128u /* Keeps a counter of one byte from overflowing. */

/* ---- baseline --------------------------------------------------------------------------------- */

static uint64_t popcount(const uint8_t *bytes, uint64_t size)
{
    uint64_t count = 0;
#if defined(__aarch64__)
    for (uint64_t at = 0; at < size; at += SIMD_BLOCK_SIZE) {
        uint8x16_t sums = vdupq_n_u8(0);
        for (uint32_t i = 0; i < SIMD_BLOCK_SIZE; i += 16)
            sums = vaddq_u8(sums, vcntq_u8(vld1q_u8(bytes + at + i)));
        count += vaddlvq_u8(sums);
    }
#else
    for (uint64_t at = 0; at < size; at += 8)
        count += (uint64_t)__builtin_popcountll(get_u64(bytes + at));
#endif
    return count;
}

static PORTABLE uint64_t skip(const uint8_t *bytes, uint64_t size, uint8_t byte)
{
    const uint64_t word = byte * (UINT64_MAX / UINT8_MAX);
    for (uint64_t at = 0; at < size; at += SIMD_BLOCK_SIZE) {
        uint64_t difference = 0;
        for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i += 8)
            difference |= get_u64(bytes + at + i) ^ word;
        if (difference != 0) return at;
    }
    return size;
}

static PORTABLE void combine(enum bitmap_op op, uint8_t *restrict result,
                             const uint8_t *restrict other, uint64_t size)
{
    for (uint64_t at = 0; at < size; at += SIMD_BLOCK_SIZE) {
        if (op == BITMAP_AND) {
            for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i++) result[at + i] &= other[at + i];
        } else if (op == BITMAP_OR) {
            for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i++) result[at + i] |= other[at + i];
        } else if (op == BITMAP_XOR) {
            for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i++) result[at + i] ^= other[at + i];
        } else {
            for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i++) result[at + i] = (uint8_t)~other[at + i];
        }
    }
}

static void merge_registers(uint8_t *registers, const uint8_t *packed, uint64_t count)
{
    for (uint64_t at = 0; at < count; at += SIMD_BLOCK_SIZE) {
        uint8_t other[SIMD_BLOCK_SIZE];
        /* Each step moves the upper half of every field away from the lower one. */
        for (uint32_t i = 0; i < SIMD_BLOCK_SIZE; i += 8, packed += 6) {
            uint64_t word = (get_u32(packed) & 0xFFFFFFu) | (uint64_t)(get_u32(packed + 2) >> 8)
                                                                << 32;
            word = (word & 0x00000FFF00000FFFu) | (word << 4 & 0x0FFF00000FFF0000u);
            put_u64(other + i, (word & 0x003F003F003F003Fu) | (word << 2 & 0x3F003F003F003F00u));
        }
        for (uint64_t i = 0; i < SIMD_BLOCK_SIZE; i++)
            registers[at + i] = registers[at + i] > other[i] ? registers[at + i] : other[i];
    }
}

/* Registers take few distinct values, so one pass for each is faster than an increment for each register. */
static PORTABLE void count_registers(const uint8_t *registers, uint64_t count, uint32_t *histogram)
{
    const uint64_t group_size = (uint64_t)LANES * LANE_STEPS;
    for (uint64_t first = 0; first < count; first += group_size) {
        const uint64_t size = count - first < group_size ? count - first : group_size;
        uint64_t left = size;
        for (uint8_t value = 0; left > 0; value++) {
            uint8_t sums[LANES] = {0};
            uint32_t sum = 0;
#pragma GCC unroll 4
            for (uint64_t at = first; at < first + size; at += LANES) {
                for (uint64_t i = 0; i < LANES; i++)
                    sums[i] = (uint8_t)(sums[i] + (registers[at + i] == value));
            }
            for (uint32_t i = 0; i < LANES; i++) sum += sums[i];
            histogram[value] += sum;
            left -= sum;
        }
    }
}

/* ---- AVX2 ------------------------------------------------------------------------------------- */

#if defined(__x86_64__)
/* A shuffle looks up the count of each half of a byte. */
static TARGET_AVX2 uint64_t popcount_avx2(const uint8_t *bytes, uint64_t size)
{
    const __m256i table = _mm256_broadcastsi128_si256(
        _mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    const __m256i mask = _mm256_set1_epi8(0x0F);
    const __m256i zero = _mm256_setzero_si256();
    __m256i total = zero;
    for (uint64_t at = 0; at < size; at += SIMD_BLOCK_SIZE) {
        __m256i sums = zero;
#pragma GCC unroll 4
        for (uint32_t i = 0; i < SIMD_BLOCK_SIZE; i += LANES) {
            const __m256i word = _mm256_loadu_si256((const void *)(bytes + at + i));
            sums = _mm256_add_epi8(sums, _mm256_shuffle_epi8(table, word & mask));
            sums = _mm256_add_epi8(sums,
                                   _mm256_shuffle_epi8(table, _mm256_srli_epi16(word, 4) & mask));
        }
        total += _mm256_sad_epu8(sums, zero);
    }
    return (uint64_t)(total[0] + total[1] + total[2] + total[3]);
}

static TARGET_AVX2 uint64_t skip_avx2(const uint8_t *bytes, uint64_t size, uint8_t byte)
{
    return skip(bytes, size, byte);
}

static TARGET_AVX2 void combine_avx2(enum bitmap_op op, uint8_t *restrict result,
                                     const uint8_t *restrict other, uint64_t size)
{
    combine(op, result, other, size);
}

static TARGET_AVX2 void merge_registers_avx2(uint8_t *registers, const uint8_t *packed,
                                             uint64_t count)
{
    /* The two loads overlap, so that neither leaves the 24 bytes. Each u32 then gets three of them. */
    const __m256i spread = _mm256_setr_m128i(
        _mm_setr_epi8(0, 1, 2, -1, 3, 4, 5, -1, 6, 7, 8, -1, 9, 10, 11, -1),
        _mm_setr_epi8(4, 5, 6, -1, 7, 8, 9, -1, 10, 11, 12, -1, 13, 14, 15, -1));
    for (uint64_t at = 0; at < count; at += LANES, packed += 24) {
        __m256i word = _mm256_shuffle_epi8(
            _mm256_loadu2_m128i((const void *)(packed + 8), (const void *)packed), spread);
        word = (word & _mm256_set1_epi32(0x0FFF)) |
               (_mm256_slli_epi32(word, 4) & _mm256_set1_epi32(0x0FFF0000));
        word = (word & _mm256_set1_epi16(0x3F)) |
               (_mm256_slli_epi16(word, 2) & _mm256_set1_epi16(0x3F00));
        void *target = registers + at;
        _mm256_storeu_si256(target, _mm256_max_epu8(word, _mm256_loadu_si256(target)));
    }
}

static TARGET_AVX2 void count_registers_avx2(const uint8_t *registers, uint64_t count,
                                             uint32_t *histogram)
{
    count_registers(registers, count, histogram);
}
#endif

/* ---- dispatch --------------------------------------------------------------------------------- */

enum simd_level simd_level(void)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) return SIMD_AVX2;
#endif
    return SIMD_BASELINE;
}

uint64_t simd_popcount(enum simd_level level, const uint8_t *bytes, uint64_t size)
{
    return DISPATCH(level, popcount, bytes, size);
}

uint64_t simd_skip(enum simd_level level, const uint8_t *bytes, uint64_t size, uint8_t byte)
{
    return DISPATCH(level, skip, bytes, size, byte);
}

void simd_combine(enum simd_level level, enum bitmap_op op, uint8_t *result, const uint8_t *other,
                  uint64_t size)
{
    DISPATCH(level, combine, op, result, other, size);
}

void simd_merge_registers(enum simd_level level, uint8_t *registers, const uint8_t *packed,
                          uint64_t count)
{
    DISPATCH(level, merge_registers, registers, packed, count);
}

void simd_count_registers(enum simd_level level, const uint8_t *registers, uint64_t count,
                          uint32_t *histogram)
{
    DISPATCH(level, count_registers, registers, count, histogram);
}

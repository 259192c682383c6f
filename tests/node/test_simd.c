/* Each level of vector instructions that this CPU has gives the results of a loop over bits or bytes. */
#include "node/types/simd.h"

#include "storage/base/prng.h"
#include "tests/test.h"

#define SIZE (67ull * SIMD_BLOCK_SIZE)

static uint8_t room[2][SIZE + 1];

/* Returns SIZE unaligned bytes. */
static uint8_t *random_bytes(uint32_t which, uint8_t mask)
{
    struct prng prng = prng_seed(which);
    for (uint64_t i = 0; i <= SIZE; i++) room[which][i] = (uint8_t)prng_next(&prng) & mask;
    return room[which] + 1;
}

TEST(simd, bits_are_counted)
{
    for (enum simd_level level = SIMD_BASELINE; level <= simd_level(); level++) {
        uint8_t *bytes = random_bytes(0, 0xFF);
        uint64_t count = 0;
        for (uint64_t bit = 0; bit < 8 * SIZE; bit++)
            count += (uint32_t)bytes[bit / 8] >> bit % 8 & 1u;
        EXPECT_EQ(simd_popcount(level, bytes, SIZE), count);
        EXPECT_EQ(simd_popcount(level, memset(bytes, 0xFF, SIZE), SIZE), 8 * SIZE);
    }
}

TEST(simd, equal_blocks_are_skipped)
{
    for (enum simd_level level = SIMD_BASELINE; level <= simd_level(); level++) {
        for (uint64_t at = 0; at < SIZE; at += 29) {
            const uint8_t byte = at % 3 == 0 ? 0 : 0xFF;
            uint8_t *bytes = memset(room[0] + 1, byte, SIZE);
            EXPECT_EQ(simd_skip(level, bytes, SIZE, byte), SIZE);
            bytes[at] ^= 0x10;
            EXPECT_EQ(simd_skip(level, bytes, SIZE, byte), at - at % SIMD_BLOCK_SIZE);
        }
    }
}

TEST(simd, bytes_are_combined)
{
    static uint8_t result[SIZE];
    const uint8_t *a = random_bytes(0, 0xFF), *b = random_bytes(1, 0xFF);
    for (enum simd_level level = SIMD_BASELINE; level <= simd_level(); level++) {
        for (enum bitmap_op op = BITMAP_AND; op < BITMAP_OPS; op++) {
            simd_combine(level, op, memcpy(result, a, SIZE), b, SIZE);
            for (uint64_t i = 0; i < SIZE; i++) {
                const int expected[BITMAP_OPS] = {a[i] & b[i], a[i] | b[i], a[i] ^ b[i],
                                                  255 - b[i]};
                EXPECT_EQ(result[i], expected[op]);
            }
        }
    }
}

TEST(simd, registers_are_merged_and_counted)
{
    static uint8_t result[SIZE];
    const uint8_t *own = random_bytes(0, 0x1F), *packed = random_bytes(1, 0xFF);
    for (enum simd_level level = SIMD_BASELINE; level <= simd_level(); level++) {
        uint32_t expected[64] = {0}, histogram[64] = {0};
        simd_merge_registers(level, memcpy(result, own, SIZE), packed, SIZE);
        for (uint64_t i = 0; i < SIZE; i++) {
            const int other = get_u16(packed + 6 * i / 8) >> 6 * i % 8 & 63;
            EXPECT_EQ(result[i], own[i] > other ? own[i] : other);
            expected[result[i]]++;
        }
        simd_count_registers(level, result, SIZE, histogram);
        EXPECT_BYTES(histogram, expected, sizeof expected);
        simd_count_registers(level, memset(result, 63, SIZE), SIZE, histogram);
        EXPECT_EQ(histogram[63], expected[63] + SIZE);
    }
}

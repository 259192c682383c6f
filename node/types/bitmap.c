#include "node/types/bitmap.h"

#include "node/types/simd.h"

static uint64_t whole_blocks(uint64_t size)
{
    return size - size % SIMD_BLOCK_SIZE;
}

static bool bit_at(const uint8_t *bytes, uint64_t at)
{
    return (bytes[at / 8] & (0x80u >> at % 8)) != 0;
}

uint64_t bitmap_get(struct slice bytes, uint64_t first, uint32_t width)
{
    uint64_t number = 0;
    for (uint64_t at = first; at < first + width; at++) {
        number = number << 1 | (at / 8 < bytes.size && bit_at(bytes.data, at));
    }
    return number;
}

void bitmap_set(uint8_t *bytes, uint64_t first, uint32_t width, uint64_t number)
{
    for (uint64_t at = first + width; at-- > first; number >>= 1) {
        if (bit_at(bytes, at) != (number & 1)) bytes[at / 8] ^= (uint8_t)(0x80u >> at % 8);
    }
}

uint64_t bitmap_count(const uint8_t *bytes, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    uint64_t at = first;
    for (; at < end && at % 8 != 0; at++) count += bit_at(bytes, at);
    const uint64_t size = whole_blocks((end - at) / 8);
    if (size > 0) count += simd_popcount(simd_level(), bytes + at / 8, size);
    for (at += 8 * size; at + 64 <= end; at += 64)
        count += (uint64_t)__builtin_popcountll(get_u64(bytes + at / 8));
    for (; at + 8 <= end; at += 8) count += (uint64_t)__builtin_popcount(bytes[at / 8]);
    for (; at < end; at++) count += bit_at(bytes, at);
    return count;
}

uint64_t bitmap_find(const uint8_t *bytes, uint64_t first, uint64_t end, bool bit)
{
    const uint8_t skipped = bit ? 0 : UINT8_MAX;
    uint64_t at = first;
    while (at < end && bit_at(bytes, at) != bit) {
        if (++at % 8 != 0) continue;
        at += 8 * simd_skip(simd_level(), bytes + at / 8, whole_blocks((end - at) / 8), skipped);
        while (at + 8 <= end && bytes[at / 8] == skipped) at += 8;
    }
    return at;
}

struct slice bitmap_trim(struct slice bytes)
{
    while (bytes.size >= 8 && get_u64(bytes.data + bytes.size - 8) == 0) bytes.size -= 8;
    while (bytes.size > 0 && bytes.data[bytes.size - 1] == 0) bytes.size--;
    return bytes;
}

static uint64_t combined(enum bitmap_op op, uint64_t a, uint64_t b)
{
    switch (op) {
    case BITMAP_AND: return a & b;
    case BITMAP_OR: return a | b;
    case BITMAP_XOR: return a ^ b;
    default: return ~b;
    }
}

void bitmap_combine(enum bitmap_op op, uint8_t *result, struct slice other)
{
    uint64_t at = whole_blocks(other.size);
    simd_combine(simd_level(), op, result, other.data, at);
    for (; at + 8 <= other.size; at += 8) {
        put_u64(result + at, combined(op, get_u64(result + at), get_u64(other.data + at)));
    }
    for (; at < other.size; at++) result[at] = (uint8_t)combined(op, result[at], other.data[at]);
}

void bitmap_subtract(uint8_t *result, struct slice other)
{
    bitmap_combine(BITMAP_OR, result, other);
    bitmap_combine(BITMAP_XOR, result, other);
}

#include "node/types/bitmap.h"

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
    for (; at + 64 <= end; at += 64)
        count += (uint64_t)__builtin_popcountll(get_u64(bytes + at / 8));
    for (; at < end; at++) count += bit_at(bytes, at);
    return count;
}

uint64_t bitmap_find(const uint8_t *bytes, uint64_t first, uint64_t end, bool bit)
{
    const uint64_t skipped_word = bit ? 0 : UINT64_MAX;
    uint64_t at = first;
    while (at < end && bit_at(bytes, at) != bit) {
        at++;
        while (at % 8 == 0 && at + 64 <= end && get_u64(bytes + at / 8) == skipped_word) at += 64;
    }
    return at;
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
    uint64_t at = 0;
    for (; at + 8 <= other.size; at += 8) {
        put_u64(result + at, combined(op, get_u64(result + at), get_u64(other.data + at)));
    }
    for (; at < other.size; at++) result[at] = (uint8_t)combined(op, result[at], other.data[at]);
}

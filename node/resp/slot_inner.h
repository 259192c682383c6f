/* slot_inner.h - the hash function and the hash tags that slot.c and slot_rules.c share. */
#ifndef KV_RESP_SLOT_INNER_H
#define KV_RESP_SLOT_INNER_H

#include "storage/base/bytes.h"

/* Returns @word * x^16 modulo x^16 + x^12 + x^5 + 1. The polynomial is so sparse that shifts beat a table:
 * with a = x^-4 + x^-11 + x^-16, the quotient is word / (1 + a) = word (1 + a)(1 + a^2)(1 + a^4)(1 + a^8). */
static inline uint16_t slot_reduce(uint64_t word)
{
    word ^= word >> 4 ^ word >> 11 ^ word >> 16;
    word ^= word >> 8 ^ word >> 22 ^ word >> 32;
    word ^= word >> 16 ^ word >> 44;
    word ^= word >> 32;
    return (uint16_t)(word << 12 ^ word << 5 ^ word);
}

/* CRC-16/XMODEM, eight bytes at a time. Leading zeros do not change it, so the partial word comes first. */
static inline uint16_t slot_crc16(struct slice bytes)
{
    uint64_t word = 0;
    uint64_t at = 0;
    for (; at < bytes.size % sizeof word; at++) word = word << 8 | bytes.data[at];
    for (; at < bytes.size; at += sizeof word)
        word = (uint64_t)slot_reduce(word) << 48 ^ __builtin_bswap64(get_u64(bytes.data + at));
    return slot_reduce(word);
}

/* For a typical key, this is several times faster than a call of memchr(). */
static inline bool slot_has_brace(struct slice key)
{
    const uint64_t ones = UINT64_MAX / 0xff;
    uint64_t found = 0;
    uint64_t at = 0;
    for (; at < key.size % sizeof ones; at++) found |= key.data[at] == '{';
    for (; at < key.size; at += sizeof ones) {
        const uint64_t word = get_u64(key.data + at) ^ ones * '{';
        found |= (word - ones) & ~word & ones << 7; /* Nonzero if a byte of the word is zero. */
    }
    return found != 0;
}

/* What is hashed of @key: the tag between the first '{' and the next '}', when it is not empty. */
static inline struct slice slot_hashed_part(struct slice key)
{
    const uint8_t *open = slot_has_brace(key) ? memchr(key.data, '{', key.size) : NULL;
    if (open == NULL) return key;
    const uint8_t *tag = open + 1;
    const uint64_t rest = key.size - (uint64_t)(tag - key.data);
    const uint8_t *close = rest > 0 ? memchr(tag, '}', rest) : NULL;
    return close != NULL && close > tag ? slice_of(tag, (uint64_t)(close - tag)) : key;
}

#endif

#include "client/resp/slot.h"

/* CRC-16/XMODEM. Its polynomial, x^16 + x^12 + x^5 + 1, is so sparse that shifts reduce a byte faster than a table. */
static uint16_t crc16(struct slice bytes)
{
    uint32_t crc = 0;
    for (uint64_t i = 0; i < bytes.size; i++) {
        uint32_t quotient = crc >> 8 ^ bytes.data[i];
        quotient ^= quotient >> 4;
        crc = (crc << 8 ^ quotient << 12 ^ quotient << 5 ^ quotient) & 0xffff;
    }
    return (uint16_t)crc;
}

/* What is hashed of @key: the tag between the first '{' and the next '}', when it is not empty. */
static struct slice hashed_part(struct slice key)
{
    const uint8_t *open = key.size > 0 ? memchr(key.data, '{', key.size) : NULL;
    if (open == NULL) return key;
    const uint8_t *tag = open + 1;
    const uint64_t rest = key.size - (uint64_t)(tag - key.data);
    const uint8_t *close = rest > 0 ? memchr(tag, '}', rest) : NULL;
    return close != NULL && close > tag ? slice_of(tag, (uint64_t)(close - tag)) : key;
}

uint32_t slot_of_key(struct slice key)
{
    return crc16(hashed_part(key)) % SLOT_COUNT;
}

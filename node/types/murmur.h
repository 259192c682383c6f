/* murmur.h - Austin Appleby's MurmurHash64A. It is part of Redis' formats of HyperLogLogs and Bloom filters. */
#ifndef KV_TYPES_MURMUR_H
#define KV_TYPES_MURMUR_H

#include "storage/base/bytes.h"

static inline uint64_t murmur_hash(struct slice bytes, uint64_t seed)
{
    const uint64_t factor = 0xC6A4A7935BD1E995u;
    uint64_t hash = seed ^ bytes.size * factor;
    uint64_t at = 0;
    for (; at + 8 <= bytes.size; at += 8) {
        const uint64_t word = get_u64(bytes.data + at) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (at < bytes.size) {
        uint64_t rest = 0;
        memcpy(&rest, bytes.data + at, bytes.size - at);
        hash = (hash ^ rest) * factor;
    }
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

#endif

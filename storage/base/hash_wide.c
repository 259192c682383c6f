/* The build compiles this file, and no other, with -mavx2. */
#include "storage/base/hash_wide.h"

#include "storage/base/inlining.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

FLATTEN uint64_t hash_wide64(const void *data, uint64_t size, uint64_t seed)
{
    if (size <= HASH_WIDE_ABOVE) __builtin_unreachable();
    return seed == 0 ? XXH3_64bits(data, size) : XXH3_64bits_withSeed(data, size, seed);
}

FLATTEN struct hash128 hash_wide128(const void *data, uint64_t size)
{
    if (size <= HASH_WIDE_ABOVE) __builtin_unreachable();
    const XXH128_hash_t hash = XXH3_128bits(data, size);
    return (struct hash128){.low = hash.low64, .high = hash.high64};
}

/* hash_wide.h - AVX2 versions of the hashes in hash.h, for use by hash.c only. They give the same results, in half
 * the time on long input. */
#ifndef KV_BASE_HASH_WIDE_H
#define KV_BASE_HASH_WIDE_H

#include "storage/base/hash.h"

/* XXH3 uses vector instructions only above this size. */
#define HASH_WIDE_ABOVE 240u

static inline bool hash_wide_applies(uint64_t size)
{
#ifdef __x86_64__
    return size > HASH_WIDE_ABOVE && __builtin_cpu_supports("avx2");
#else
    (void)size;
    return false;
#endif
}

/* These require hash_wide_applies(@size). */
uint64_t hash_wide64(const void *data, uint64_t size, uint64_t seed);
struct hash128 hash_wide128(const void *data, uint64_t size);

#endif

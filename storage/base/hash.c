#include "storage/base/hash.h"

#include "storage/base/bytes.h"
#include "storage/base/check.h"
#include "storage/base/hash_wide.h"
#include "storage/base/inlining.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/* XXH3 has one algorithm up to each of these sizes. With a function for each, the compiler drops the others, and a
 * short key does not pay for saving the registers that they need. */
#define SHORT_SIZE_MAX 16u
#define SMALL_SIZE_MAX 32u
#define MEDIUM_SIZE_MAX 128u

static FLATTEN NOINLINE uint64_t hash_small(const void *data, uint64_t size)
{
    if (size <= SHORT_SIZE_MAX || size > SMALL_SIZE_MAX) __builtin_unreachable();
    return XXH3_64bits(data, size);
}

static FLATTEN NOINLINE uint64_t hash_small_seeded(const void *data, uint64_t size, uint64_t seed)
{
    if (size <= SHORT_SIZE_MAX || size > SMALL_SIZE_MAX) __builtin_unreachable();
    return XXH3_64bits_withSeed(data, size, seed);
}

static FLATTEN NOINLINE uint64_t hash_medium(const void *data, uint64_t size)
{
    if (size <= SMALL_SIZE_MAX || size > MEDIUM_SIZE_MAX) __builtin_unreachable();
    return XXH3_64bits(data, size);
}

static FLATTEN NOINLINE uint64_t hash_medium_seeded(const void *data, uint64_t size, uint64_t seed)
{
    if (size <= SMALL_SIZE_MAX || size > MEDIUM_SIZE_MAX) __builtin_unreachable();
    return XXH3_64bits_withSeed(data, size, seed);
}

static FLATTEN NOINLINE uint64_t hash_long(const void *data, uint64_t size, uint64_t seed)
{
    if (size <= MEDIUM_SIZE_MAX) __builtin_unreachable();
    if (hash_wide_applies(size)) return hash_wide64(data, size, seed);
    return XXH3_64bits_withSeed(data, size, seed);
}

FLATTEN uint64_t hash64(const void *data, uint64_t size)
{
    if (size <= SHORT_SIZE_MAX) return XXH3_64bits(data, size);
    if (size <= SMALL_SIZE_MAX) return hash_small(data, size);
    return size <= MEDIUM_SIZE_MAX ? hash_medium(data, size) : hash_long(data, size, 0);
}

FLATTEN uint64_t hash64_seeded(const void *data, uint64_t size, uint64_t seed)
{
    if (size <= SHORT_SIZE_MAX) return XXH3_64bits_withSeed(data, size, seed);
    if (size <= SMALL_SIZE_MAX) return hash_small_seeded(data, size, seed);
    return size <= MEDIUM_SIZE_MAX ? hash_medium_seeded(data, size, seed)
                                   : hash_long(data, size, seed);
}

struct hash128 hash128(const void *data, uint64_t size)
{
    if (hash_wide_applies(size)) return hash_wide128(data, size);
    const XXH128_hash_t hash = XXH3_128bits(data, size);
    return (struct hash128){.low = hash.low64, .high = hash.high64};
}

/* XXH3 wants its state aligned more strictly than memory is given out. */
#define STATE_ALIGNMENT 64u

STATIC_CHECK(sizeof(XXH3_state_t) + STATE_ALIGNMENT <= sizeof(struct hash_stream),
             "the state fits, wherever it begins");

static uint64_t skip_of(const struct hash_stream *stream)
{
    return align_up((uintptr_t)stream->room, STATE_ALIGNMENT) - (uintptr_t)stream->room;
}

static XXH3_state_t *state_of(struct hash_stream *stream)
{
    return (XXH3_state_t *)(void *)(stream->room + skip_of(stream));
}

void hash_stream_init(struct hash_stream *stream)
{
    CHECK(XXH3_64bits_reset(state_of(stream)) == XXH_OK);
}

void hash_stream_add(struct hash_stream *stream, const void *data, uint64_t size)
{
    CHECK(XXH3_64bits_update(state_of(stream), data, size) == XXH_OK);
}

uint64_t hash_stream_end(const struct hash_stream *stream)
{
    return XXH3_64bits_digest((const XXH3_state_t *)(const void *)(stream->room + skip_of(stream)));
}

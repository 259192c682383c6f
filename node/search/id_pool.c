#include "node/search/id_pool.h"

#include <string.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"

#define GROUP_IDS 4096u

static uint64_t bit_of(uint32_t number)
{
    return UINT64_C(1) << number % 64;
}

static void free_bitmaps(struct id_pool *pool)
{
    mem_free(pool->free);
    mem_free(pool->summary);
    *pool = (struct id_pool){.end = pool->end};
}

static void unmark(struct id_pool *pool, uint32_t word, uint64_t bits)
{
    pool->free[word] &= ~bits;
    if (pool->free[word] == 0) pool->summary[word / 64] &= ~bit_of(word);
    pool->free_count -= (uint32_t)__builtin_popcountll(bits);
    if (pool->free_count == 0) free_bitmaps(pool);
}

uint32_t id_pool_take(struct id_pool *pool)
{
    if (pool->free_count == 0) {
        CHECK(pool->end < INT32_MAX);
        return pool->end++;
    }
    uint32_t group = 0;
    while (pool->summary[group] == 0) group++;
    const uint32_t word = 64 * group + (uint32_t)__builtin_ctzll(pool->summary[group]);
    const uint32_t id = 64 * word + (uint32_t)__builtin_ctzll(pool->free[word]);
    unmark(pool, word, bit_of(id));
    return id;
}

static uint64_t *extend(uint64_t *words, uint64_t old_count, uint64_t count)
{
    words = mem_resize(words, count * sizeof *words);
    memset(words + old_count, 0, (count - old_count) * sizeof *words);
    return words;
}

static void mark(struct id_pool *pool, uint32_t id)
{
    if (id / GROUP_IDS >= pool->group_count) {
        const uint32_t count = pool->end / GROUP_IDS + 1;
        pool->free = extend(pool->free, UINT64_C(64) * pool->group_count, UINT64_C(64) * count);
        pool->summary = extend(pool->summary, pool->group_count, count);
        pool->group_count = count;
    }
    CHECK((pool->free[id / 64] & bit_of(id)) == 0);
    pool->free[id / 64] |= bit_of(id);
    pool->summary[id / GROUP_IDS] |= bit_of(id / 64);
    pool->free_count++;
}

void id_pool_release(struct id_pool *pool, uint32_t id)
{
    CHECK(id < pool->end);
    if (id + 1 < pool->end) {
        mark(pool, id);
        return;
    }

    for (pool->end--; pool->free_count > 0 && (pool->end - 1) / GROUP_IDS < pool->group_count;) {
        const uint32_t last = pool->end - 1;
        const uint64_t word = pool->free[last / 64];
        if ((word & bit_of(last)) == 0) return;
        pool->end -= word == UINT64_MAX ? 64 : 1;
        unmark(pool, last / 64, word == UINT64_MAX ? word : bit_of(last));
    }
}

void id_pool_close(struct id_pool *pool)
{
    pool->end = 0;
    free_bitmaps(pool);
}

uint32_t id_pool_capacity(const struct id_pool *pool, uint32_t capacity)
{
    const uint32_t wanted = pool->end + pool->end / 8 + 4;
    return pool->end > capacity || wanted < capacity / 2 ? wanted : capacity;
}

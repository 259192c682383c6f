/* Postings and the pool of ids, against plain arrays. */
#include "node/search/id_pool.h"
#include "node/search/postings.h"
#include "storage/base/mem.h"
#include "storage/base/prng.h"
#include "tests/test.h"

#define COUNT 10000u

static void expect_postings(const struct postings *postings, const uint8_t *model, uint64_t size)
{
    EXPECT_EQ(postings_check(postings), size);
    uint32_t next = COUNT;
    for (uint32_t slot = COUNT; slot-- > 0;) {
        const struct postings_run run = postings_seek(postings, slot);
        if (model[slot] > 0) next = slot;
        EXPECT_EQ(run.at < run.end ? run.at->slot : COUNT, next);
        if (next < COUNT) EXPECT_EQ(run.at->frequency, model[next]);
    }
}

TEST(postings, random_changes_split_and_remove_blocks)
{
    static const uint32_t put_percents[] = {90, 50, 2, 70, 0};
    static uint8_t model[COUNT];
    struct prng prng = prng_seed(1);
    struct postings postings = {0};
    const uint64_t used = mem_used();
    uint64_t size = 0;
    for (uint32_t phase = 0; phase < 5; phase++) {
        for (uint32_t i = 0; i < 15 * COUNT; i++) {
            const uint32_t slot = (uint32_t)prng_below(&prng, COUNT);
            const uint32_t frequency = 1 + (uint32_t)prng_below(&prng, 300);
            if (prng_below(&prng, 100) < put_percents[phase]) {
                EXPECT_EQ(postings_put(&postings, slot, frequency, &size), model[slot] == 0);
                model[slot] = (uint8_t)(frequency < 255 ? frequency : 255);
            } else {
                EXPECT_EQ(postings_remove(&postings, slot, &size), model[slot] > 0);
                model[slot] = 0;
            }
            if (i % 5000 == 0) expect_postings(&postings, model, size);
        }
    }
    EXPECT_EQ(postings.count, 0);
    EXPECT_EQ(size, 0);
    EXPECT_EQ(mem_used(), used);
}

TEST(postings, a_posting_takes_little_more_than_five_bytes)
{
    for (uint32_t stride = 1; stride < 10000; stride += 7918) {
        struct postings postings = {0};
        uint64_t size = 0;
        for (uint32_t i = 0; i < COUNT; i++) postings_put(&postings, i * stride % COUNT, 1, &size);
        EXPECT_EQ(postings.count, COUNT);
        EXPECT_LT((double)size, COUNT * (stride == 1 ? 5.4 : 9));
        postings_close(&postings, &size);
        EXPECT_EQ(size, 0);
    }
}

TEST(id_pool, gives_the_lowest_free_id_and_shrinks)
{
    static bool is_used[COUNT];
    struct prng prng = prng_seed(2);
    struct id_pool pool = {0};
    const uint64_t used = mem_used();
    for (uint32_t round = 0; round < 60; round++) {
        uint32_t lowest = 0;
        for (uint64_t left = prng_below(&prng, COUNT); left > 0; left--) {
            while (lowest < COUNT && is_used[lowest]) lowest++;
            if (lowest == COUNT) break;
            EXPECT_EQ(id_pool_take(&pool), lowest);
            is_used[lowest] = true;
        }
        const uint64_t percent = round % 3 == 2 ? 100 : prng_below(&prng, 100);
        const uint32_t first = round == 59 ? 0 : (uint32_t)prng_below(&prng, COUNT);
        for (uint32_t id = first; id < COUNT; id++) {
            if (!is_used[id] || prng_below(&prng, 100) >= percent) continue;
            id_pool_release(&pool, id);
            is_used[id] = false;
        }
        uint32_t end = COUNT;
        while (end > 0 && !is_used[end - 1]) end--;
        EXPECT_EQ(pool.end, end);
    }
    EXPECT_EQ(pool.end, 0);
    EXPECT_EQ(mem_used(), used);
}

/* Tests of storage/value_cache.c and storage/base/mem_cache.c. */
#include "storage/value_cache.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/base/mem_cache.h"
#include "storage/base/prng.h"
#include "tests/test.h"

#define VALUE_SIZE 300u

static struct value_cache cache;

static struct place place_of(uint32_t number)
{
    return (struct place){.file = 1 + number / 1000, .offset = number % 1000 * 512};
}

static struct value_cache_key key_of(uint32_t number)
{
    struct value_cache_key key = value_cache_key_of(VALUE_CACHE_STORED, place_of(number));
    key.tag = number;
    return key;
}

static struct slice value_of(uint32_t number, uint64_t size)
{
    static uint8_t bytes[MIB];
    memset(bytes, (int)(number % 251), size);
    put_u32(bytes, number);
    return slice_of(bytes, size);
}

static void begin(uint64_t size_max)
{
    value_cache_init(&cache);
    value_cache_set_limit(&cache, size_max);
}

static void end(void)
{
    value_cache_check(&cache);
    value_cache_close(&cache);
    EXPECT_EQ(mem_cache_used(), 0);
    mem_cache_set_limit(UINT64_MAX, NULL);
}

static void settle(void)
{
    for (uint32_t i = 0; i < 1000 && cache.is_due; i++) value_cache_step(&cache);
    EXPECT_FALSE(cache.is_due);
    EXPECT_LE(value_cache_stats(&cache).size, cache.size_max);
}

/* Reads as the store does, and returns true for a hit. */
static bool read_value(struct value_cache_key key, struct slice value)
{
    const struct slice cached = value_cache_get(&cache, key);
    if (cached.data != NULL) {
        EXPECT_TRUE(slice_equal(cached, value));
    } else if (value_cache_admits(&cache, key, value.size)) {
        (void)value_cache_put(&cache, key, value, NULL);
    }
    settle();
    return cached.data != NULL;
}

/* Returns the number of hits. */
static uint32_t read_range(uint32_t first, uint32_t count)
{
    uint32_t hits = 0;
    for (uint32_t i = first; i < first + count; i++)
        hits += read_value(key_of(i), value_of(i, VALUE_SIZE));
    return hits;
}

TEST(value_cache, a_first_read_is_admitted_while_there_is_room)
{
    begin(MIB);
    EXPECT_EQ(read_range(0, 2000), 0);
    EXPECT_EQ(read_range(0, 2000), 2000);
    end();
}

TEST(value_cache, a_cycle_larger_than_the_cache_keeps_the_hot_values)
{
    begin(MIB);
    (void)read_range(0, 1000);
    for (uint32_t i = 0; i < 3; i++) (void)read_range(1000, 20000);
    EXPECT_EQ(read_range(0, 1000), 1000);
    EXPECT_EQ(value_cache_stats(&cache).eviction_count, 0);
    end();
}

TEST(value_cache, a_new_hot_set_replaces_the_old_one)
{
    begin(MIB);
    for (uint32_t i = 0; i < 4; i++) (void)read_range(0, 2500);
    for (uint32_t i = 0; i < 5; i++) (void)read_range(10000, 2000);
    EXPECT_LE(1950, read_range(10000, 2000));
    end();
}

TEST(value_cache, frequent_values_outlive_those_that_are_read_twice)
{
    begin(MIB);
    (void)read_range(0, 500);
    for (uint32_t first = 1000; first < 20000; first += 500) {
        EXPECT_EQ(read_range(0, 500), 500);
        for (uint32_t i = 0; i < 2; i++) (void)read_range(first, 500);
    }
    EXPECT_LT(10000, value_cache_stats(&cache).eviction_count);
    end();
}

TEST(value_cache, a_full_cache_makes_room_for_a_large_value)
{
    const struct value_cache_key key = {.kind = VALUE_CACHE_DECODED, .location = 1};
    begin(MIB);
    (void)read_range(0, 5000);
    for (uint32_t i = 0; i < 4; i++) EXPECT_EQ(read_value(key, value_of(1, 400000)), i == 3);
    end();
}

TEST(value_cache, a_lower_limit_keeps_the_hot_values)
{
    begin(8 * MIB);
    (void)read_range(0, 15000);
    (void)read_range(0, 1000);
    value_cache_set_limit(&cache, MIB);
    settle();
    EXPECT_EQ(read_range(0, 1000), 1000);

    value_cache_set_limit(&cache, 0);
    settle();
    EXPECT_EQ(mem_cache_used(), 0);
    end();
}

TEST(value_cache, deleted_values_free_their_memory)
{
    begin(64 * MIB);
    (void)read_range(0, 20000);
    for (uint32_t i = 100; i < 20000; i++)
        value_cache_replace(&cache, place_of(i), (struct place){0}, (struct slice){0});
    settle();
    EXPECT_LT(mem_cache_used(), MIB);
    EXPECT_EQ(read_range(0, 100), 100);
    end();
}

TEST(value_cache, a_value_that_is_only_written_is_dropped)
{
    begin(MIB);
    (void)read_range(0, 1);
    for (uint32_t i = 0; i <= VALUE_CACHE_WRITES_MAX; i++) {
        EXPECT_TRUE(value_cache_has(&cache, key_of(i)));
        value_cache_replace(&cache, place_of(i), place_of(i + 1), value_of(i, VALUE_SIZE + i));
    }
    EXPECT_FALSE(cache.is_used);
    end();
}

TEST(value_cache, a_hit_is_reported_once_per_round)
{
    struct buf tags = {0};
    begin(MIB);
    value_cache_take_reports(&cache, &tags, 2);
    (void)read_range(0, 10);
    for (uint32_t i = 0; i < 4; i++) {
        if (i == 3) value_cache_next_round(&cache);
        (void)read_range(5, 3);
        value_cache_take_reports(&cache, &tags, 2);
    }
    EXPECT_EQ(tags.size, 5 * sizeof(uint64_t));
    for (uint64_t i = 0; i < 5; i++) EXPECT_EQ(get_u64(tags.data + 8 * i), 5 + i % 3);
    buf_close(&tags);
    end();
}

TEST(value_cache, an_allocation_reclaims_all_but_the_borrowed_value)
{
    begin(8 * MIB);
    mem_cache_set_limit(mem_used() + 8 * MIB, value_cache_reclaim);
    (void)read_range(0, 15000);
    const struct slice borrowed = value_cache_get(&cache, key_of(0));
    void *heap = mem_alloc(6 * MIB);
    EXPECT_LE(mem_cache_used(), 2 * MIB);
    EXPECT_LT(MIB, mem_cache_used());

    heap = mem_resize(heap, 9 * MIB);
    (void)read_range(20000, 1000);
    EXPECT_LT(mem_cache_used(), 256 * KIB);
    EXPECT_TRUE(slice_equal(borrowed, value_of(0, VALUE_SIZE)));
    mem_free(heap);
    end();
}

static void *allocate_on_request(void *context)
{
    for (uint32_t i = 0; i < 100; i++) {
        (void)pthread_barrier_wait(context);
        mem_free(mem_alloc((uint64_t)i % 10 * 256 * KIB));
    }
    return NULL;
}

TEST(value_cache, random_changes_beside_a_reclaiming_thread_return_the_right_values)
{
    static struct {
        uint32_t place, content, size;
    } keys[3000];
    struct prng prng = prng_seed(1);
    pthread_barrier_t barrier;
    pthread_t thread;
    begin(MIB);
    mem_cache_set_limit(mem_used() + 2 * MIB, value_cache_reclaim);
    CHECK(pthread_barrier_init(&barrier, NULL, 2) == 0);
    CHECK(pthread_create(&thread, NULL, allocate_on_request, &barrier) == 0);

    for (uint32_t step = 1; step <= 100000; step++) {
        const uint64_t at = prng_below(&prng, 1 + prng_below(&prng, 3000));
        const uint64_t choice = keys[at].place == 0 ? 0 : prng_below(&prng, 10);
        const struct place from = place_of(keys[at].place);
        if (choice == 0) keys[at].size = 4 + (uint32_t)prng_below(&prng, at % 20 == 0 ? 9000 : 500);
        if (choice <= 1) keys[at].content = step;
        if (choice <= 2) keys[at].place = step;

        const struct slice value = value_of(keys[at].content, keys[at].size);
        if (choice <= 1) value_cache_replace(&cache, from, place_of(step), value);
        if (choice == 2) value_cache_move(&cache, from, place_of(step));
        if (choice > 2) (void)read_value(key_of(keys[at].place), value);
        if (step % 1000 != 0) continue;

        value_cache_check(&cache);
        value_cache_set_limit(&cache, prng_below(&prng, 2 * MIB));
        if (step % 17000 == 0) value_cache_clear(&cache);
        (void)pthread_barrier_wait(&barrier);
    }
    CHECK(pthread_join(thread, NULL) == 0);
    CHECK(pthread_barrier_destroy(&barrier) == 0);
    EXPECT_LT(10000, cache.hit_count);
    end();
}

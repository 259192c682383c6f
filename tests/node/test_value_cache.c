/* The admission and eviction of the value cache. test_string_key.c tests it with commands. */
#include "node/engine/batch/value_cache.h"

#include "tests/test.h"

#define VALUE_SIZE 1000u
#define CACHE_SIZE 3500u /* Three values. */

/* Reads the value of each letter in @names. Returns an H for each hit, and a dot for each miss. */
static const char *read_all(struct value_cache **cache, const char *names, uint64_t now_ms)
{
    static char results[32];
    size_t i = 0;
    for (; names[i] != '\0'; i++) {
        const struct value_cache_key key = {.location = (uint8_t)names[i]};
        uint8_t bytes[VALUE_SIZE];
        const struct slice stored = slice_of(memset(bytes, names[i], sizeof bytes), sizeof bytes);
        struct slice value;
        results[i] = value_cache_get(*cache, key, now_ms, &value) ? 'H' : '.';
        if (results[i] == 'H') {
            EXPECT_TRUE(slice_equal(value, stored));
        } else if (value_cache_admits(cache, key, stored.size, CACHE_SIZE)) {
            (void)value_cache_put(*cache, key, stored, CACHE_SIZE, now_ms);
        }
        EXPECT_LE(value_cache_size(*cache), CACHE_SIZE);
    }
    results[i] = '\0';
    return results;
}

TEST(value_cache, the_least_recently_used_value_is_evicted)
{
    struct value_cache *cache = NULL;
    EXPECT_TEXT(read_all(&cache, "abcabcabca", 0), "......HHHH");
    EXPECT_TEXT(read_all(&cache, "dddacb", 0), "..HHH.");
    value_cache_destroy(cache);
}

TEST(value_cache, a_cycle_larger_than_the_cache_evicts_nothing)
{
    struct value_cache *cache = NULL;
    EXPECT_TEXT(read_all(&cache, "aawxyzwxyzwxyza", 0), "..............H");
    value_cache_destroy(cache);
}

TEST(value_cache, idle_values_are_evicted)
{
    struct value_cache *cache = NULL;
    EXPECT_TEXT(read_all(&cache, "aabb", 0), "....");
    EXPECT_TEXT(read_all(&cache, "a", 1), "H");
    value_cache_trim(cache, CACHE_SIZE, VALUE_CACHE_IDLE_MS);
    EXPECT_TEXT(read_all(&cache, "ab", VALUE_CACHE_IDLE_MS), "H.");
    value_cache_destroy(cache);
}

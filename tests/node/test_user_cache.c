/* Tests of user_cache.h. */
#include <stdio.h>

#include "node/acl/user_cache.h"
#include "node/commands/catalog.h"
#include "tests/test.h"

static struct catalog catalog;
static struct user_cache cache;

static struct user_cache_entry *acquire(const char *rules)
{
    return user_cache_acquire(&cache, &catalog.words, slice_text(rules));
}

static bool sees(const struct user_cache_entry *entry, const char *key)
{
    return user_sees_key(entry->user, 0, slice_text(key), &(uint64_t){0});
}

TEST(user_cache, equal_rules_share_a_user_that_outlives_eviction)
{
    catalog_init(&catalog);
    user_cache_init(&cache);
    struct user_cache_entry *held = acquire("on ~a +get");
    user_cache_release(&cache, held);
    EXPECT_TRUE(acquire("on ~a +get") == held);
    EXPECT_TRUE(acquire("on ~a +get") == held);
    user_cache_release(&cache, held);
    EXPECT_TRUE(acquire("on (~a") == NULL);

    for (uint32_t i = 0; i < 2 * USER_CACHE_IDLE_MAX; i++) {
        char rules[32];
        (void)snprintf(rules, sizeof rules, "on ~%u +get", i);
        struct user_cache_entry *other = acquire(rules);
        EXPECT_TRUE(!sees(other, "a"));
        user_cache_release(&cache, other);
    }
    EXPECT_EQ(cache.idle_count, USER_CACHE_IDLE_MAX);
    EXPECT_TRUE(sees(held, "a"));
    user_cache_release(&cache, held);
    user_cache_close(&cache);
}

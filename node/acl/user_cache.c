#include "node/acl/user_cache.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

void user_cache_init(struct user_cache *cache)
{
    list_init(&cache->used);
    list_init(&cache->idle);
    cache->idle_count = 0;
}

static void evict(struct user_cache *cache, struct user_cache_entry *entry)
{
    CHECK(entry->reference_count == 0);
    cache->idle_count--;
    list_remove(&entry->link);
    user_destroy(entry->user);
    buf_close(&entry->rules);
    mem_free(entry);
}

void user_cache_close(struct user_cache *cache)
{
    CHECK(list_empty(&cache->used));
    LIST_EACH(struct user_cache_entry, entry, &cache->idle, link) evict(cache, entry);
    CHECK(cache->idle_count == 0);
}

static struct user_cache_entry *find(const struct list *entries, struct slice rules)
{
    LIST_EACH(struct user_cache_entry, entry, entries, link) {
        if (slice_equal(buf_slice(&entry->rules), rules)) return entry;
    }
    return NULL;
}

struct user_cache_entry *user_cache_acquire(struct user_cache *cache,
                                            const struct rules_commands *words, struct slice rules)
{
    struct user_cache_entry *entry = find(&cache->used, rules);
    if (entry == NULL) entry = find(&cache->idle, rules);

    if (entry != NULL) {
        if (entry->reference_count == 0) cache->idle_count--;
        list_remove(&entry->link);
    } else {
        struct user *user = rules_read(words, slice_text("?"), rules);
        if (user == NULL) return NULL;
        entry = mem_zero(sizeof *entry);
        entry->user = user;
        buf_append(&entry->rules, rules.data, rules.size);
    }

    entry->reference_count++;
    list_append(&cache->used, &entry->link);
    return entry;
}

void user_cache_release(struct user_cache *cache, struct user_cache_entry *entry)
{
    CHECK(entry->reference_count > 0);
    entry->reference_count--;
    if (entry->reference_count > 0) return;

    list_remove(&entry->link);
    list_append(&cache->idle, &entry->link);
    cache->idle_count++;
    if (cache->idle_count > USER_CACHE_IDLE_MAX)
        evict(cache, LIST_ITEM(cache->idle.next, struct user_cache_entry, link));
}

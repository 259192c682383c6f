#include "storage/store_cache.h"

#include "storage/base/hash.h"
#include "storage/store_inner.h"

struct value_cache *store_cache(struct store *store)
{
    return &store->cache;
}

struct store_cache_stats store_cache_stats(struct store *store)
{
    const struct store_preload *preload = &store->preload;
    return (struct store_cache_stats){.cache = value_cache_stats(&store->cache),
                                      .miss_count = store->tail_misses - preload->read_count,
                                      .preload_count = preload->read_count,
                                      .backlog_count = (preload->ids.size - preload->next_offset) /
                                                       sizeof(uint64_t)};
}

uint64_t store_cache_key_id(const struct store *store, uint16_t space, struct slice key)
{
    return hash64_seeded(key.data, key.size, store->spaces.hash_seed) >> 16 << 16 | space;
}

void store_cache_put(struct store *store, struct place place, struct slice put)
{
    const struct effect effect = effect_head(put);
    const struct slice value = slice_of(effect.key.data + effect.key.size, effect.value.size);
    struct value_cache_key key = value_cache_key_of(VALUE_CACHE_STORED, place);
    key.tag = store_cache_key_id(store, effect.space, effect.key);
    (void)value_cache_put(&store->cache, key, value, NULL); /* The next read tries again. */
}

NOINLINE void store_cache_offer(struct store *store, struct place place, struct slice put)
{
    const struct value_cache_key key = value_cache_key_of(VALUE_CACHE_STORED, place);
    if (put.size <= STORE_READ_NOW_MAX && !value_cache_touch(&store->cache, key) &&
        value_cache_admits(&store->cache, key, put.size))
        store_cache_put(store, place, put);
}

/* Returns the value that @entry puts, if a read would look for it in the cache. */
static struct slice cacheable_value(const struct hint_entry *entry)
{
    const bool is_inline = entry->value_size <= VALUE_INLINE_MAX &&
                           (hint_keydir_flags(entry) & KEYDIR_PACKED) == 0;
    const uint64_t size = EFFECT_HEADER_SIZE + entry->key.size + entry->value_size;
    if (entry->kind != EFFECT_PUT || is_inline || size > STORE_READ_NOW_MAX)
        return (struct slice){0};
    CHECK(entry->value.size == entry->value_size);
    return entry->value;
}

NOINLINE void store_cache_follow(struct store *store, uint32_t file,
                                 const struct hint_entry *entries, const struct keydir_dead *dead,
                                 uint32_t count)
{
    struct place places[KEYDIR_WARM_MAX];
    struct slice found[KEYDIR_WARM_MAX];
    uint32_t changes[KEYDIR_WARM_MAX];
    uint32_t place_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        /* New keys and inline values need no lookup. */
        const bool is_short = dead[i].size <=
                              EFFECT_HEADER_SIZE + entries[i].key.size + VALUE_INLINE_MAX;
        if (dead[i].size == 0 || (is_short && !store->cache.had_short_item)) continue;
        changes[place_count] = i;
        places[place_count++] = (struct place){.file = dead[i].file, .offset = dead[i].offset};
    }
    if (place_count == 0) return;

    value_cache_locate(&store->cache, places, place_count, found);
    for (uint32_t i = 0; i < place_count; i++) {
        const struct hint_entry *entry = &entries[changes[i]];
        /* A large value is cached only in its decoded form. */
        if (found[i].data == NULL && dead[changes[i]].size <= STORE_READ_NOW_MAX) continue;
        value_cache_replace(&store->cache, places[i],
                            (struct place){.file = file, .offset = entry->offset},
                            cacheable_value(entry));
    }
}

void store_cache_note_flush(struct store *store)
{
    /* Flushing a small database must not cost the others their hot values. */
    if (store->cache.is_used &&
        spaces_sum(&store->spaces, keydir_count) < value_cache_stats(&store->cache).item_count / 4)
        value_cache_clear(&store->cache);
}

#include "node/search/intern.h"

#include "storage/base/hash.h"

#define BUCKETS_PER_UNIT 32u /* That are cleared; also the size of the first table. */

static void grow(struct intern *intern)
{
    const struct hashtable before = intern->table;
    const uint64_t count = before.used > 0 ? 2 * before.used : BUCKETS_PER_UNIT;
    intern->table = hashtable_of(arena_alloc(intern->context.arena, count * sizeof(void *)), count);
    for (uint64_t i = 0; i < count; i += BUCKETS_PER_UNIT) {
        document_charge(&intern->context, 1);
        memset(intern->table.buckets + i, 0, BUCKETS_PER_UNIT * sizeof(void *));
    }
    for (uint64_t i = 0; i < before.used; i++) {
        document_charge(&intern->context, i % 2);
        for (struct hashtable_node *at = before.buckets[i], *next; at != NULL; at = next) {
            next = at->next;
            hashtable_link(&intern->table, at, at->hash);
        }
    }
}

struct intern_entry *intern_get(struct intern *intern, struct intern_list *list, struct slice key)
{
    if (list->id == 0) list->id = ++intern->list_count;
    document_charge(&intern->context, 1 + key.size / 512);
    /* Equal keys of different lists never have the same hash. */
    const uint64_t hash = hash64_seeded(key.data, key.size, intern->seed) + list->id;
    HASHTABLE_EACH(struct intern_entry, found, &intern->table, hash, link) {
        if (slice_equal(found->key, key)) return found;
    }

    if (intern->entry_count++ == intern->table.used) grow(intern);
    const uint64_t size = sizeof(struct intern_entry) + intern->value_size;
    struct intern_entry *entry = memset(arena_alloc(intern->context.arena, size), 0, size);
    entry->key = arena_copy(intern->context.arena, key);
    entry->next = list->newest;
    list->newest = entry;
    list->count++;
    hashtable_link(&intern->table, &entry->link, hash);
    return entry;
}

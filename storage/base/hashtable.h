/* hashtable.h - intrusive chained hash table. The caller computes hashes, compares keys and owns the items.
 *
 * A chain is ordered newest first, also after growth. Use a table in one of two ways:
 *   - Zero-initialized, with hashtable_insert() and hashtable_remove(). The table grows by one bucket at a time (linear
 *     hashing), so it never stalls the event loop. It holds no memory while it is empty.
 *   - From hashtable_of(), with hashtable_link() and hashtable_unlink(), which do not allocate, free or count. */
#ifndef KV_BASE_HASHTABLE_H
#define KV_BASE_HASHTABLE_H

#include <stdint.h>

#include "storage/base/list.h"

struct hashtable_node {
    struct hashtable_node *next;
    uint64_t hash;
};

struct hashtable {
    struct hashtable_node **buckets;
    uint64_t mask;  /* The capacity of `buckets`, a power of two, minus 1. */
    uint64_t used;  /* Buckets in use: more than half of the capacity. */
    uint64_t count; /* Items added by hashtable_insert(). */
};

/* Visits the items whose hash is @wanted, newest first. The table must not change meanwhile. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define HASHTABLE_EACH(type, item, table, wanted, member)                                          \
    for (struct hashtable_node *item##_at = (table)->used > 0 ? *hashtable_bucket(table, wanted)   \
                                                              : NULL;                              \
         item##_at != NULL; item##_at = item##_at->next)                                           \
        for (type *item = LIST_ITEM(item##_at, type, member);                                      \
             item != NULL && item##_at->hash == (wanted); item = NULL)
/* NOLINTEND(bugprone-macro-parentheses) */

/* Returns an empty table that keeps @buckets: @count null pointers, a power of two. */
static inline struct hashtable hashtable_of(struct hashtable_node **buckets, uint64_t count)
{
    return (struct hashtable){.buckets = buckets, .mask = count - 1, .used = count};
}
/* Returns the head of the chain for @hash. The table must have buckets. */
static inline struct hashtable_node **hashtable_bucket(const struct hashtable *table, uint64_t hash)
{
    const uint64_t at = hash & table->mask;
    return &table->buckets[at < table->used ? at : at & table->mask >> 1];
}
static inline void hashtable_link(struct hashtable *table, struct hashtable_node *node,
                                  uint64_t hash)
{
    struct hashtable_node **bucket = hashtable_bucket(table, hash);
    *node = (struct hashtable_node){.next = *bucket, .hash = hash};
    *bucket = node;
}
static inline void hashtable_unlink(struct hashtable *table, const struct hashtable_node *node)
{
    struct hashtable_node **at = hashtable_bucket(table, node->hash);
    while (*at != node) at = &(*at)->next;
    *at = node->next;
}
/* Adds one bucket. The buckets must come from mem.h, and may move. */
void hashtable_split(struct hashtable *table);

void hashtable_insert(struct hashtable *table, struct hashtable_node *node, uint64_t hash);
void hashtable_remove(struct hashtable *table, const struct hashtable_node *node);

#endif

#include "storage/base/hashtable.h"

#include "storage/base/mem.h"

#define BUCKETS_MIN 64u

void hashtable_split(struct hashtable *table)
{
    if (table->used > table->mask) {
        table->mask = 2 * table->mask + 1;
        table->buckets = mem_resize(table->buckets, (table->mask + 1) * sizeof(void *));
    }
    struct hashtable_node **tails[] = {&table->buckets[table->used & table->mask >> 1],
                                       &table->buckets[table->used]};
    for (struct hashtable_node *node = *tails[0]; node != NULL; node = node->next) {
        const bool moves = (node->hash & table->mask) == table->used;
        *tails[moves] = node;
        tails[moves] = &node->next;
    }
    *tails[0] = *tails[1] = NULL;
    table->used++;
}

void hashtable_insert(struct hashtable *table, struct hashtable_node *node, uint64_t hash)
{
    if (table->count == 0)
        *table = hashtable_of(mem_zero(BUCKETS_MIN * sizeof(void *)), BUCKETS_MIN);
    if (table->count++ == table->used) hashtable_split(table);
    hashtable_link(table, node, hash);
}

void hashtable_remove(struct hashtable *table, const struct hashtable_node *node)
{
    hashtable_unlink(table, node);
    if (--table->count > 0) return;
    mem_free(table->buckets);
    *table = (struct hashtable){0};
}

/* intern.h - a hash table in an arena that maps byte strings to values of one size. */
#ifndef KV_SEARCH_INTERN_H
#define KV_SEARCH_INTERN_H

#include "node/types/json/document.h"
#include "storage/base/hashtable.h"

struct intern_entry {
    struct hashtable_node link;
    struct intern_entry *next; /* In the list that it has joined. */
    struct slice key;
    uint64_t value[]; /* Zero at first. */
};

/* Zero-initialized. Each list is a set of its own, although many may share one table. */
struct intern_list {
    struct intern_entry *newest;
    uint64_t count;
    uint64_t id; /* Within the table; 0: the list is empty. */
};

/* Zero-initialized, apart from the first three fields. */
struct intern {
    struct document_context context;
    uint64_t seed;
    uint64_t value_size;
    struct hashtable table;
    uint64_t entry_count, list_count;
};

/* Returns the entry of @key in @list, which gets a copy of the key if it is new. */
struct intern_entry *intern_get(struct intern *intern, struct intern_list *list, struct slice key);

#endif

/* keysort.h - sorts the entries of a keydir, all at once, for building its trees.
 *
 * A radix sort by 8 bytes at a time, which are kept beside each reference: entries lie anywhere in memory, so
 * they are read seldom, and then with their cache misses side by side. Bytes that all of a group
 * begin with are passed over. It takes 16 bytes an entry while it runs. */
#ifndef KV_INDEX_KEYSORT_H
#define KV_INDEX_KEYSORT_H

#include <stdint.h>

#include "storage/index/btree.h"
#include "storage/index/slab.h"

/* Puts @refs into the order of a tree with @order. All keys differ. */
void keysort_run(const struct slab *slab, enum btree_order order, uint32_t *refs, uint64_t count);

/* Makes one order of lists that are sorted already, in shares that can be made at the same time: fill @slab and @order,
 * begin, which says how many entries share @share of @share_count has, and take them. Nothing is copied, so the lists
 * stay until then. */
#define KEYSORT_LISTS_MAX 4u
struct keysort_list {
    uint32_t *refs;
    uint64_t count;
};
struct keysort_merge {
    const struct slab *slab;
    enum btree_order order;
    const uint32_t *at[KEYSORT_LISTS_MAX];
    const uint32_t *end[KEYSORT_LISTS_MAX];
    uint32_t count; /* of lists that are not at their end */
};
uint64_t keysort_merge_begin(struct keysort_merge *merge, const struct keysort_list *lists,
                             uint32_t count, uint32_t share, uint32_t share_count);
void keysort_merge_some(struct keysort_merge *merge, uint32_t *refs, uint64_t count);

#endif

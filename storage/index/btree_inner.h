/* btree_inner.h - B+-tree nodes and entry ordering, for btree*.c. */
#ifndef KV_INDEX_BTREE_INNER_H
#define KV_INDEX_BTREE_INNER_H

#include "storage/index/btree.h"
#include "storage/index/keydir_entry.h"

struct btree_node {
    uint16_t count;
    uint16_t level; /* 0: leaf. */
    uint32_t skip;  /* Length of the prefix that all entries of the node share. */
    struct btree_node *next;
    struct btree_node *previous;
    uint32_t head[BTREE_SLOTS]; /* The four bytes after the prefix, big-endian, zero-padded. */
    uint32_t ref[BTREE_SLOTS];  /* Entries; in an inner node, the first entry under each child. */
    /* Inner nodes only: BTREE_SLOTS children, followed by their weights. */
    struct btree_node *child[];
};

static inline uint64_t node_size(uint32_t level)
{
    const uint64_t child_size = sizeof(struct btree_node *) + sizeof(uint32_t);
    return sizeof(struct btree_node) + (level > 0 ? BTREE_SLOTS * child_size : 0);
}

/* Returns the number of entries under each child of an inner node. 32 bits suffice, as entry references are 32-bit. */
static inline uint32_t *node_weights(struct btree_node *node)
{
    return (uint32_t *)(void *)(node->child + BTREE_SLOTS);
}

/* Returns the number of entries in or under the slots before @slot. */
static inline uint32_t node_weight_before(struct btree_node *node, uint32_t slot)
{
    uint32_t weight = 0;
    if (node->level == 0) return slot;
    for (uint32_t i = 0; i < slot; i++) weight += node_weights(node)[i];
    return weight;
}

static inline uint32_t node_weight(struct btree_node *node)
{
    return node_weight_before(node, node->count);
}

/* ---- points: the sort keys of entries -------------------------------------------------------- */

struct point {
    uint64_t expiry_ms; /* 0 in a tree ordered by key. */
    struct slice key;
};

static inline struct point point_of(const struct btree *tree, uint32_t ref)
{
    const struct keydir_entry *entry = slab_at(tree->slab, ref);
    const bool by_expiry = tree->order == BTREE_BY_EXPIRY;
    return (struct point){.expiry_ms = by_expiry ? keydir_entry_expiry(entry) : 0,
                          .key = keydir_entry_key(entry)};
}

static inline int point_compare(struct point a, struct point b)
{
    if (a.expiry_ms != b.expiry_ms) return a.expiry_ms < b.expiry_ms ? -1 : 1;
    /* Most keys differ within a few words, for which a call of memcmp() costs more than the comparison. */
    const uint64_t size = a.key.size < b.key.size ? a.key.size : b.key.size;
    if (size < 8) return slice_compare(a.key, b.key);
#pragma GCC unroll 4
    for (uint64_t at = 0; at < 32; at += 8) {
        if (at >= size) break;
        const uint64_t from = at + 8 <= size ? at : size - 8;
        const uint64_t left = get_u64(a.key.data + from), right = get_u64(b.key.data + from);
        if (left != right) return __builtin_bswap64(left) < __builtin_bswap64(right) ? -1 : 1;
    }
    return slice_compare(a.key, b.key);
}

/* Size of the byte string that represents @point. */
static inline uint64_t point_size(enum btree_order order, struct point point)
{
    return point.key.size + (order == BTREE_BY_EXPIRY ? 8 : 0);
}

/* Length of the common prefix of two points' byte strings. */
static inline uint64_t point_common(enum btree_order order, struct point a, struct point b)
{
    const uint64_t before = order == BTREE_BY_EXPIRY ? 8 : 0;
    const uint64_t size = a.key.size < b.key.size ? a.key.size : b.key.size;
    uint64_t common = 0;
    if (a.expiry_ms != b.expiry_ms) {
        return (uint64_t)__builtin_clzll(a.expiry_ms ^ b.expiry_ms) / 8;
    }
    while (common + 8 <= size) {
        const uint64_t differs = get_u64(a.key.data + common) ^ get_u64(b.key.data + common);
        if (differs != 0) return before + common + (uint64_t)__builtin_ctzll(differs) / 8;
        common += 8;
    }
    while (common < size && a.key.data[common] == b.key.data[common]) common++;
    return before + common;
}

/* Four bytes of @key starting at @at, big-endian, zero-padded. */
static inline uint32_t key_head(struct slice key, uint64_t at)
{
    uint32_t head = 0;
    if (at + 4 <= key.size) return __builtin_bswap32(get_u32(key.data + at));
    for (uint64_t i = at; i < key.size; i++) head |= (uint32_t)key.data[i] << 8 * (3 - (i - at));
    return head;
}

/* Like key_head(), for the byte string of @point. */
static inline uint32_t point_head(enum btree_order order, struct point point, uint64_t skip)
{
    if (order == BTREE_BY_KEY) return key_head(point.key, skip);
    if (skip >= 8) return key_head(point.key, skip - 8);
    const uint32_t head = (uint32_t)(point.expiry_ms << 8 * skip >> 32);
    return skip <= 4 ? head : head | key_head(point.key, 0) >> 8 * (8 - skip);
}

/* ---- searches, in a tree that is not empty --------------------------------------------------- */

/* Finds the leaf slot where @point is or belongs. */
void btree_search(const struct btree *tree, struct point point, struct btree_path *path);
/* These move the finger to the entry @ref, which is about to be inserted or removed, respectively. */
void btree_search_gap(struct btree *tree, uint32_t ref);
void btree_search_entry(struct btree *tree, uint32_t ref);

#endif

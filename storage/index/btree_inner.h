/* btree_inner.h - the nodes of a tree and the order of its entries, for btree.c and btree_check.c. */
#ifndef KV_INDEX_BTREE_INNER_H
#define KV_INDEX_BTREE_INNER_H

#include "storage/index/btree.h"
#include "storage/index/keydir_entry.h"

struct btree_node {
    uint16_t count;
    uint16_t level; /* 0: leaf. */
    uint32_t skip;  /* Bytes that all entries of the node begin with. */
    struct btree_node *next;
    struct btree_node *previous;
    uint32_t head[BTREE_SLOTS]; /* The bytes after those, big-endian, zeros at the end. */
    uint32_t ref[BTREE_SLOTS];  /* Entries; in an inner node the first one below each child. */
    struct btree_node
        *child[]; /* In an inner node only: BTREE_SLOTS of them, then their weights. */
};

static inline uint64_t node_size(uint32_t level)
{
    const uint64_t child_size = sizeof(struct btree_node *) + sizeof(uint32_t);
    return sizeof(struct btree_node) + (level > 0 ? BTREE_SLOTS * child_size : 0);
}

/* Of an inner node: how many entries lie below each child. They have references of 32 bits, so that is enough. */
static inline uint32_t *node_weights(struct btree_node *node)
{
    return (uint32_t *)(void *)(node->child + BTREE_SLOTS);
}

/* The entries in or below the slots before @slot. */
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

/* ---- points: what entries are ordered by ----------------------------------------------------- */

struct point {
    uint64_t expiry_ms; /* 0 in the order of keys. */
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
    return slice_compare(a.key, b.key);
}

/* Bytes of the string that stands for @point. */
static inline uint64_t point_size(enum btree_order order, struct point point)
{
    return point.key.size + (order == BTREE_BY_EXPIRY ? 8 : 0);
}

/* How many first bytes of their strings two points share. */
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

/* Four bytes of @key from @at on, big-endian, zeros behind its end. */
static inline uint32_t key_head(struct slice key, uint64_t at)
{
    uint32_t head = 0;
    if (at + 4 <= key.size) return __builtin_bswap32(get_u32(key.data + at));
    for (uint64_t i = at; i < key.size; i++) head |= (uint32_t)key.data[i] << 8 * (3 - (i - at));
    return head;
}

/* The same of the string that stands for @point. */
static inline uint32_t point_head(enum btree_order order, struct point point, uint64_t skip)
{
    if (order == BTREE_BY_KEY) return key_head(point.key, skip);
    if (skip >= 8) return key_head(point.key, skip - 8);
    const uint32_t head = (uint32_t)(point.expiry_ms << 8 * skip >> 32);
    return skip <= 4 ? head : head | key_head(point.key, 0) >> 8 * (8 - skip);
}

#endif

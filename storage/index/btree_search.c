/* btree_search.c - finds the path to a position in a B+-tree. See btree.h. */
#include <stddef.h>

#include "storage/base/check.h"
#include "storage/index/btree_inner.h"

#define CACHE_LINE 64u

/* Compares @point with what all entries of @node begin with: zero when it begins so too. */
static int prefix_compare(const struct btree *tree, struct point point,
                          const struct btree_node *node)
{
    const enum btree_order order = tree->order;
    const struct point first = point_of(tree, node->ref[0]);
    uint64_t skip = node->skip;
    if (order == BTREE_BY_EXPIRY) {
        const uint64_t taken = skip < 8 ? skip : 8;
        const uint64_t differs = point.expiry_ms ^ first.expiry_ms;
        if (taken > 0 && differs >> (64 - 8 * taken) != 0) {
            return point.expiry_ms < first.expiry_ms ? -1 : 1;
        }
        skip -= taken;
    }
    const uint64_t size = point.key.size < skip ? point.key.size : skip;
    const int result = size > 0 ? memcmp(point.key.data, first.key.data, size) : 0;
    return result != 0 || size == skip ? result : -1;
}

/* The first of entries [@low, @high) of @node that is not before @point; @equal: it is at the
 * point. */
static uint32_t search_entries(const struct btree *tree, const struct btree_node *node,
                               struct point point, uint32_t low, uint32_t high, bool *equal)
{
    while (low < high) {
        const uint32_t middle = (low + high) / 2;
        const int side = point_compare(point_of(tree, node->ref[middle]), point);
        if (side == 0) {
            *equal = true;
            return middle;
        }
        if (side < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Counts the heads of @node below @limit. The search has no data-dependent branch, which would be unpredictable. */
static inline uint32_t heads_below(const struct btree_node *node, uint64_t limit)
{
    uint64_t low = 0;
    for (uint64_t count = node->count; count > 1; count -= count / 2) {
        const uint64_t middle = low + count / 2;
        low = node->head[middle] < limit ? middle : low;
    }
    return (uint32_t)low + (node->head[low] < limit);
}

/* Counts the entries of @node before @point, which has the node's prefix followed by @head. */
static inline uint32_t search_heads(const struct btree *tree, const struct btree_node *node,
                                    struct point point, uint32_t head, bool *equal)
{
    const uint32_t low = heads_below(node, head);
    if (low == node->count || node->head[low] != head) return low;
    uint32_t high = low + 1;
    if (high < node->count && node->head[high] == head) high = heads_below(node, head + 1ull);
    return search_entries(tree, node, point, low, high, equal);
}

/* Prefetches the header, heads and references of @node. */
static inline void node_prefetch(const struct btree_node *node)
{
#pragma GCC unroll 16
    for (uint32_t at = 0; at < sizeof *node; at += CACHE_LINE)
        __builtin_prefetch((const uint8_t *)node + at);
}

/* A search in progress. */
struct descent {
    struct point point;
    struct btree_node *node;
    /* Length of the prefix that @point is known to share with the first entry of @node. Bytes that the parent's head
     * shows need no comparison with an entry, which would be a cache miss. */
    uint64_t shared;
    uint32_t
        slot; /* This and the flags describe the node searched last, as in struct btree_path. */
    bool found, inside;
};

/* Searches descent.node, without moving to the child. */
static inline void search_node(const struct btree *tree, struct descent *descent)
{
    const struct btree_node *node = descent->node;
    const struct point point = descent->point;
    const int side = node->skip > descent->shared ? prefix_compare(tree, point, node) : 0;
    const uint32_t head = point_head(tree->order, point, node->skip);
    descent->found = false;
    descent->inside = side == 0;
    descent->slot = side < 0 ? 0 : node->count;
    if (side == 0) descent->slot = search_heads(tree, node, point, head, &descent->found);
    if (node->level == 0) return;
    /* An inner slot starts at its entry. Points before the first slot belong to that slot too. */
    if (!descent->found && descent->slot > 0) descent->slot--;
    const uint32_t differs = head ^ node->head[descent->slot];
    const uint64_t shared = node->skip + (differs == 0 ? 4 : (uint64_t)__builtin_clz(differs) / 8);
    const uint64_t size = point_size(tree->order, point); /* The padding of a head is not shared. */
    descent->shared = side != 0 ? 0 : shared < size ? shared : size;
}

static inline void enter_child(struct descent *descent)
{
    descent->node = descent->node->child[descent->slot];
    node_prefetch(descent->node);
}

FLATTEN NOINLINE void btree_search(const struct btree *tree, struct point point,
                                   struct btree_path *path)
{
    struct descent descent = {.point = point, .node = tree->root};
    for (uint32_t level = tree->height - 1;; level--) {
        search_node(tree, &descent);
        path->node[level] = descent.node;
        path->slot[level] = descent.slot;
        if (level == 0) break;
        enter_child(&descent);
    }
    path->found = descent.found;
    path->inside = descent.inside;
}

FLATTEN NOINLINE void btree_warm(const struct btree *tree, const struct slice *keys, uint32_t count)
{
    struct descent descents[KEYDIR_WARM_MAX];
    CHECK(tree->order == BTREE_BY_KEY);
    CHECK(count <= KEYDIR_WARM_MAX);
    for (uint32_t i = 0; i < count; i++)
        descents[i] = (struct descent){.point = {.key = keys[i]}, .node = tree->root};
    /* All searches advance one level at a time, so that their cache misses overlap. */
    for (uint32_t height = tree->height; height > 1; height--) {
        for (struct descent *at = descents; at < descents + count; at++) {
            search_node(tree, at);
            __builtin_prefetch(&at->node->child[at->slot]);
            __builtin_prefetch(&node_weights(at->node)[at->slot]);
        }
        for (uint32_t i = 0; i < count; i++) enter_child(&descents[i]);
    }
}

/* ---- the finger ------------------------------------------------------------------------------ */

static void move_finger(struct btree *tree, struct point point)
{
    const struct btree_node *leaf = tree->has_finger ? tree->finger.node[0] : NULL;
    btree_search(tree, point, &tree->finger);
    if (leaf != NULL) tree->is_sequential = leaf == tree->finger.node[0];
    tree->has_finger = true;
}

/* True if @point belongs directly before or after the finger's entry, in the same leaf. The finger moves there. */
static bool step_to_gap(struct btree *tree, struct point point)
{
    struct btree_path *finger = &tree->finger;
    const struct btree_node *leaf = finger->node[0];
    uint32_t slot = finger->slot[0] < leaf->count ? finger->slot[0] : leaf->count - 1u;
    const int side = point_compare(point, point_of(tree, leaf->ref[slot]));
    if (side == 0) return false;
    if (side > 0) {
        slot++;
        const uint32_t next = slot < leaf->count   ? leaf->ref[slot]
                              : leaf->next != NULL ? leaf->next->ref[0]
                                                   : 0;
        if (next != 0 && point_compare(point, point_of(tree, next)) >= 0) return false;
    } else if (slot > 0 ? point_compare(point, point_of(tree, leaf->ref[slot - 1])) <= 0
                        : leaf->previous != NULL) {
        return false;
    }
    finger->slot[0] = slot;
    finger->found = false;
    finger->inside = slot > 0 && slot < leaf->count;
    return true;
}

FLATTEN void btree_search_gap(struct btree *tree, uint32_t ref)
{
    const struct point point = point_of(tree, ref);
    if (!tree->has_finger || !tree->is_sequential || !step_to_gap(tree, point))
        move_finger(tree, point);
}

void btree_search_entry(struct btree *tree, uint32_t ref)
{
    struct btree_path *finger = &tree->finger;
    /* After a removal, the entry's successor has its slot, and its predecessor the one before. */
    for (uint32_t back = 0; tree->has_finger && back < 2 && back <= finger->slot[0]; back++) {
        const uint32_t slot = finger->slot[0] - back;
        if (slot >= finger->node[0]->count || finger->node[0]->ref[slot] != ref) continue;
        finger->slot[0] = slot;
        finger->found = tree->is_sequential = true;
        return;
    }
    move_finger(tree, point_of(tree, ref));
}

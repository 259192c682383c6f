/* btree_check.c - verifies a whole tree. See btree.h. */
#include "storage/base/check.h"
#include "storage/index/btree_inner.h"

static void check_node(const struct btree *tree, const struct btree_node *node,
                       const struct btree_node *previous)
{
    uint32_t before = previous != NULL ? previous->ref[previous->count - 1] : 0;
    CHECK(node->count > 0);
    CHECK(node->count <= BTREE_SLOTS);
    const struct point first = point_of(tree, node->ref[0]);
    for (uint32_t i = 0; i < node->count; i++) {
        const struct point point = point_of(tree, node->ref[i]);
        if (before != 0) CHECK(point_compare(point_of(tree, before), point) < 0);
        if (tree->order == BTREE_BY_EXPIRY) CHECK(point.expiry_ms > 0);
        CHECK(node->skip <= point_size(tree->order, point));
        CHECK(point_common(tree->order, first, point) >= node->skip);
        CHECK(node->head[i] == point_head(tree->order, point, node->skip));
        if (node->level > 0) CHECK(node->child[i]->ref[0] == node->ref[i]);
        before = node->ref[i];
    }
}

static void check_finger(const struct btree *tree)
{
    const struct btree_path *finger = &tree->finger;
    CHECK(tree->height > 0);
    CHECK(finger->node[tree->height - 1] == tree->root);
    for (uint32_t level = tree->height - 1; level > 0; level--) {
        CHECK(finger->slot[level] < finger->node[level]->count);
        CHECK(finger->node[level]->child[finger->slot[level]] == finger->node[level - 1]);
    }
}

void btree_check(const struct btree *tree)
{
    uint64_t count = 0;
    uint64_t memory = 0;
    struct btree_node *first = tree->root;
    if (first != NULL) CHECK(tree->height == first->level + 1u);
    if (first == NULL) CHECK(tree->height == 0);
    if (tree->has_finger) check_finger(tree);
    while (first != NULL) {
        /* The children of a level, from left to right, must match the linked list of the level below. */
        struct btree_node *below = first->level > 0 ? first->child[0] : NULL;
        const struct btree_node *child = below;
        const struct btree_node *previous = NULL;
        for (struct btree_node *node = first; node != NULL; node = node->next) {
            CHECK(node->previous == previous);
            CHECK(node->level == first->level);
            check_node(tree, node, previous);
            for (uint32_t i = 0; node->level > 0 && i < node->count; i++) {
                CHECK(child == node->child[i]);
                CHECK(node_weights(node)[i] == node_weight(node->child[i]));
                child = child->next;
            }
            if (node->level == 0) count += node->count;
            memory += node_size(node->level);
            previous = node;
        }
        CHECK(child == NULL);
        first = below;
    }
    CHECK(count == tree->count);
    CHECK(memory == tree->memory);
}

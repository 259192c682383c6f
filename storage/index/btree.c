#include "storage/index/btree.h"

#include <stddef.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/index/btree_inner.h"

/* Starts reading what the head of the entry @ref behind @skip needs. */
static inline void entry_prefetch(const struct btree *tree, uint32_t ref, uint32_t skip)
{
    const struct keydir_entry *entry = slab_at(tree->slab, ref);
    __builtin_prefetch(&entry->access);
    __builtin_prefetch(entry->bytes + skip + 4);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

/* A node linked behind @left, which may be NULL. */
static struct btree_node *node_create(struct btree *tree, uint32_t level, struct btree_node *left)
{
    struct btree_node *node = mem_zero(node_size(level));
    tree->memory += node_size(level);
    tree->has_finger = false;
    node->level = (uint16_t)level;
    if (left != NULL) {
        node->previous = left;
        node->next = left->next;
        left->next = node;
        if (node->next != NULL) node->next->previous = node;
    }
    return node;
}

static void node_free(struct btree *tree, struct btree_node *node)
{
    if (node->previous != NULL) node->previous->next = node->next;
    if (node->next != NULL) node->next->previous = node->previous;
    tree->memory -= node_size(node->level);
    tree->has_finger = false;
    mem_free(node);
}

/* Computes the shared bytes and all heads anew from the entries. */
static void node_measure(const struct btree *tree, struct btree_node *node)
{
    const struct point first = point_of(tree, node->ref[0]);
    const struct point last = point_of(tree, node->ref[node->count - 1]);
    node->skip = (uint32_t)point_common(tree->order, first, last);
    for (uint32_t i = 0; i < node->count; i++) entry_prefetch(tree, node->ref[i], node->skip);
    for (uint32_t i = 0; i < node->count; i++) {
        node->head[i] = point_head(tree->order, point_of(tree, node->ref[i]), node->skip);
    }
}

/* Lets heads of a node that skipped @before bytes begin at @skip, earlier. What they lack in front is the same
 * for all of them: @front is the head of any of them there. */
static void heads_lower(uint32_t *head, uint32_t count, uint32_t before, uint32_t skip,
                        uint32_t front)
{
    const uint32_t bits = before - skip < 4 ? 8 * (before - skip) : 32;
    for (uint32_t i = 0; i < count; i++) {
        head[i] = bits == 32 ? front : (front & ~(UINT32_MAX >> bits)) | head[i] >> bits;
    }
}

/* The node skips at most @skip bytes from now on. @any is one of its entries. */
static void node_lower(const struct btree *tree, struct btree_node *node, uint64_t skip,
                       struct point any)
{
    if (skip >= node->skip) return;
    heads_lower(node->head, node->count, node->skip, (uint32_t)skip,
                point_head(tree->order, any, skip));
    node->skip = (uint32_t)skip;
}

/* After an entry was put into slot @at, whose head nobody computed so far: gives it its head. The others
 * keep theirs, unless this entry shares less with them than they do with each other. */
static void node_measure_one(const struct btree *tree, struct btree_node *node, uint32_t at)
{
    const struct point point = point_of(tree, node->ref[at]);
    const struct point other = point_of(tree, node->ref[at == 0 ? node->count - 1 : 0]);
    if (node->count == 1) {
        node->skip = (uint32_t)point_size(tree->order, point);
    } else {
        node_lower(tree, node, point_common(tree->order, point, other), other);
    }
    node->head[at] = point_head(tree->order, point, node->skip);
}

/* After entries moved to or from the child in @slot. */
static void node_reweigh(struct btree_node *node, uint32_t slot)
{
    node_weights(node)[slot] = node_weight(node->child[slot]);
}

/* @inside: it is known already that the entry @ref begins like all others of the node. */
static inline void node_add(const struct btree *tree, struct btree_node *node, uint32_t at,
                            uint32_t ref, struct btree_node *child, bool inside)
{
    CHECK(node->count < BTREE_SLOTS);
    CHECK(at <= node->count);
    const size_t behind = node->count - at;
    memmove(node->head + at + 1, node->head + at, behind * sizeof node->head[0]);
    memmove(node->ref + at + 1, node->ref + at, behind * sizeof node->ref[0]);
    /* NOLINTNEXTLINE(clang-analyzer-security.ArrayBound): the two checks above bound the index. */
    node->ref[at] = ref;
    if (node->level > 0) {
        memmove(node->child + at + 1, node->child + at, behind * sizeof(struct btree_node *));
        CHECK(child != NULL);
        node->child[at] = child;
        memmove(node_weights(node) + at + 1, node_weights(node) + at, behind * sizeof(uint32_t));
        node_reweigh(node, at);
    }
    node->count++;
    if (inside) {
        node->head[at] = point_head(tree->order, point_of(tree, ref), node->skip);
    } else {
        node_measure_one(tree, node, at);
    }
}

static void node_drop(struct btree_node *node, uint32_t at, uint32_t count)
{
    CHECK(at + count <= node->count);
    node->count = (uint16_t)(node->count - count);
    const size_t behind = node->count - at;
    memmove(node->head + at, node->head + at + count, behind * sizeof node->head[0]);
    memmove(node->ref + at, node->ref + at + count, behind * sizeof node->ref[0]);
    if (node->level > 0) {
        memmove(node->child + at, node->child + at + count, behind * sizeof(struct btree_node *));
        memmove(node_weights(node) + at, node_weights(node) + at + count,
                behind * sizeof(uint32_t));
    }
}

/* Gives the @count slots of @to from @at on the heads that they had in @from, from slot @first on. */
static void heads_move(const struct btree *tree, struct btree_node *to, uint32_t at,
                       const struct btree_node *from, uint32_t first, uint32_t count)
{
    if (from->skip >= to->skip) {
        memcpy(to->head + at, from->head + first, count * sizeof to->head[0]);
        if (from->skip == to->skip) return;
        heads_lower(to->head + at, count, from->skip, to->skip,
                    point_head(tree->order, point_of(tree, to->ref[at]), to->skip));
        return;
    }
    /* Their heads there do not reach far enough. */
    for (uint32_t i = at; i < at + count; i++) entry_prefetch(tree, to->ref[i], to->skip);
    for (uint32_t i = at; i < at + count; i++) {
        to->head[i] = point_head(tree->order, point_of(tree, to->ref[i]), to->skip);
    }
}

/* Moves @count slots of @from, from @first on, to the beginning (@at 0) or the end of its neighbour @to. */
static void node_move(const struct btree *tree, struct btree_node *to, uint32_t at,
                      struct btree_node *from, uint32_t first, uint32_t count)
{
    CHECK(to->count + count <= BTREE_SLOTS);
    if (to->count == 0) {
        to->skip = from->skip;
    } else {
        const struct point moved = point_of(tree, from->ref[at == 0 ? first : first + count - 1]);
        const struct point other = point_of(tree, to->ref[at == 0 ? to->count - 1 : 0]);
        node_lower(tree, to, point_common(tree->order, moved, other), other);
    }
    const size_t behind = to->count - at;
    memmove(to->head + at + count, to->head + at, behind * sizeof to->head[0]);
    memmove(to->ref + at + count, to->ref + at, behind * sizeof to->ref[0]);
    memcpy(to->ref + at, from->ref + first, count * sizeof to->ref[0]);
    if (to->level > 0) {
        memmove(to->child + at + count, to->child + at, behind * sizeof(struct btree_node *));
        memcpy(to->child + at, from->child + first, count * sizeof(struct btree_node *));
        memmove(node_weights(to) + at + count, node_weights(to) + at, behind * sizeof(uint32_t));
        memcpy(node_weights(to) + at, node_weights(from) + first, count * sizeof(uint32_t));
    }
    heads_move(tree, to, at, from, first, count);
    to->count = (uint16_t)(to->count + count);
    node_drop(from, first, count);
}

/* After slots went: skips more bytes if the heads do not tell the entries apart well enough. Measuring
 * reads every entry, so heads that do are left alone even if more could be skipped. */
static void node_tighten(const struct btree *tree, struct btree_node *node)
{
    uint32_t alike = 0;
    for (uint32_t i = 1; i < node->count; i++) alike += node->head[i] == node->head[i - 1];
    if (alike > node->count / 8u) node_measure(tree, node);
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* After the first entry of the node at @level changed: tells the nodes above. */
static void path_first_changed(const struct btree *tree, const struct btree_path *path,
                               uint32_t level)
{
    for (; level + 1 < tree->height; level++) {
        struct btree_node *parent = path->node[level + 1];
        const uint32_t slot = path->slot[level + 1];
        parent->ref[slot] = path->node[level]->ref[0];
        node_measure_one(tree, parent, slot);
        if (slot > 0) return;
    }
}

/* An entry comes to (1) or leaves (-1) the leaf of @path. */
static void path_count(const struct btree *tree, const struct btree_path *path, int sign)
{
    for (uint32_t level = 1; level < tree->height; level++) {
        node_weights(path->node[level])[path->slot[level]] += (uint32_t)sign;
    }
}

/* ---- life ------------------------------------------------------------------------------------ */

void btree_init(struct btree *tree, const struct slab *slab, enum btree_order order)
{
    *tree = (struct btree){.slab = slab, .order = order};
}

bool btree_close_some(struct btree *tree, struct btree_node **below, uint32_t count)
{
    for (uint32_t i = 0; i < count && tree->root != NULL; i++) {
        struct btree_node *node = tree->root;
        /* Each level from the left; its first node knows where the next one begins. */
        if (*below == NULL && node->level > 0) *below = node->child[0];
        tree->root = node->next;
        node_free(tree, node);
        if (tree->root != NULL) continue;
        tree->root = *below;
        *below = NULL;
    }
    return tree->root != NULL;
}

void btree_close(struct btree *tree)
{
    struct btree_node *below = NULL;
    while (btree_close_some(tree, &below, UINT32_MAX)) {}
    CHECK(tree->memory == 0);
    btree_init(tree, tree->slab, tree->order);
}

/* ---- change ---------------------------------------------------------------------------------- */

/* Makes room at @at in the full @node: the upper part goes to a new node behind it, which is
 * returned. At the very end of a level nothing moves, so that keys inserted in rising order
 * leave full nodes. */
static struct btree_node *node_split(struct btree *tree, struct btree_node *node, uint32_t at)
{
    const bool rising = at == BTREE_SLOTS && node->next == NULL;
    struct btree_node *right = node_create(tree, node->level, node);
    if (!rising) {
        node_move(tree, right, 0, node, BTREE_SLOTS / 2, BTREE_SLOTS / 2);
        node_tighten(tree, node);
        node_tighten(tree, right);
    }
    return right;
}

static void grow_root(struct btree *tree, struct btree_path *path)
{
    struct btree_node *root = node_create(tree, tree->height, NULL);
    CHECK(tree->height < BTREE_HEIGHT_MAX);
    if (tree->root != NULL) node_add(tree, root, 0, tree->root->ref[0], tree->root, false);
    path->node[tree->height] = root;
    path->slot[tree->height] = 0;
    tree->root = root;
    tree->height++;
}

/* Makes room in the full leaf of @path by moving entries to a neighbour of the same parent. False: both are
 * nearly full, too. True: @path tells where what is to be inserted belongs now. */
static bool shift(struct btree *tree, struct btree_path *path)
{
    if (tree->height < 2) return false;
    struct btree_node *node = path->node[0];
    struct btree_node *parent = path->node[1];
    const uint32_t slot = path->slot[1];
    struct btree_node *left = slot > 0 ? parent->child[slot - 1] : NULL;
    struct btree_node *right = slot + 1u < parent->count ? parent->child[slot + 1] : NULL;
    const uint32_t left_count = left != NULL ? left->count : BTREE_SLOTS;
    const uint32_t right_count = right != NULL ? right->count : BTREE_SLOTS;
    const uint32_t count = (BTREE_SLOTS - (left_count < right_count ? left_count : right_count)) /
                           2;
    if (count < BTREE_SHIFT_MIN) return false;
    if (left_count < right_count) {
        node_move(tree, left, left_count, node, 0, count);
        node_reweigh(parent, slot - 1);
        parent->ref[slot] = node->ref[0];
        node_measure_one(tree, parent, slot);
        if (path->slot[0] > count) {
            path->slot[0] -= count;
        } else { /* It may belong at the very end of the left one. */
            path->slot[0] += left_count;
            path->slot[1]--;
            path->node[0] = left;
        }
    } else {
        node_move(tree, right, 0, node, BTREE_SLOTS - count, count);
        node_reweigh(parent, slot + 1);
        parent->ref[slot + 1] = right->ref[0];
        node_measure_one(tree, parent, slot + 1);
        if (path->slot[0] > node->count) {
            path->slot[0] -= node->count;
            path->slot[1]++;
            path->node[0] = right;
        }
    }
    node_reweigh(parent, slot);
    node_weights(parent)[path->slot[1]]++; /* What is to be inserted counts already. */
    path->inside = false;
    return true;
}

void btree_insert(struct btree *tree, uint32_t ref)
{
    struct btree_path *path = &tree->finger;
    uint32_t added = ref;
    struct btree_node *child = NULL;
    tree->count++;
    if (tree->height == 0) {
        grow_root(tree, path);
        path->inside = false;
    } else {
        btree_search_gap(tree, ref);
        CHECK(!path->found);
        path_count(tree, path, 1);
    }
    for (uint32_t level = 0;; level++) {
        if (level == tree->height) grow_root(tree, path);
        struct btree_node *node = path->node[level];
        if (level > 0) node_reweigh(node, path->slot[level]);
        /* A new child stands behind the one that was split, a new entry where the search ended. */
        uint32_t at = path->slot[level] + (level > 0 ? 1 : 0);
        struct btree_node *right = NULL;
        if (node->count == BTREE_SLOTS) {
            const bool rising = at == BTREE_SLOTS && node->next == NULL;
            if (level == 0 && !rising && shift(tree, path)) {
                node = path->node[0];
                at = path->slot[0];
            } else {
                right = node_split(tree, node, at);
            }
        }
        if (right != NULL && (at > node->count || node->count == BTREE_SLOTS)) {
            node_add(tree, right, at - node->count, added, child, false);
        } else {
            node_add(tree, node, at, added, child, level == 0 && right == NULL && path->inside);
        }
        if (level == 0 && at == 0) path_first_changed(tree, path, 0);
        if (right == NULL) return;
        added = right->ref[0];
        child = right;
    }
}

/* ---- building -------------------------------------------------------------------------------- */

void btree_leaf(struct btree *share, const uint32_t *refs, uint32_t count)
{
    CHECK(count > 0 && count <= BTREE_SLOTS);
    CHECK(share->root == NULL || share->root->level == 0);
    struct btree_node *leaf = node_create(share, 0, share->root);
    leaf->count = (uint16_t)count;
    memcpy(leaf->ref, refs, count * sizeof *refs);
    node_measure(share, leaf);
    share->root = leaf;
    share->count += count;
}

/* The nodes of one level over the @count ones that @below links. */
static struct btree_node *build_level(struct btree *tree, uint64_t count, struct btree_node *below)
{
    struct btree_node *first = NULL;
    struct btree_node *last = NULL;
    const uint64_t nodes = (count + BTREE_BUILD_SLOTS - 1) / BTREE_BUILD_SLOTS;
    for (uint64_t i = 0; i < nodes; i++) {
        last = node_create(tree, tree->height, last);
        if (first == NULL) first = last;
        /* All the same size but for one, so that the last one is not sparse. */
        last->count = (uint16_t)(count * (i + 1) / nodes - count * i / nodes);
        for (uint32_t k = 0; k < last->count; k++) {
            last->ref[k] = below->ref[0];
            last->child[k] = below;
            node_reweigh(last, k);
            below = below->next;
        }
        node_measure(tree, last);
    }
    return first;
}

void btree_crown(struct btree *tree, struct btree *shares, uint32_t share_count)
{
    struct btree_node *first = NULL;
    struct btree_node *last = NULL;
    uint64_t nodes = 0;
    CHECK(tree->count == 0);
    for (uint32_t i = 0; i < share_count; i++) {
        struct btree_node *leaf = shares[i].root;
        if (leaf == NULL) continue;
        for (nodes++; leaf->previous != NULL; nodes++) leaf = leaf->previous;
        leaf->previous = last;
        if (last != NULL) last->next = leaf;
        if (first == NULL) first = leaf;
        last = shares[i].root;
        tree->count += shares[i].count;
        tree->memory += shares[i].memory;
        btree_init(&shares[i], tree->slab, tree->order);
    }
    tree->height = nodes > 0 ? 1 : 0;
    while (nodes > 1) {
        CHECK(tree->height < BTREE_HEIGHT_MAX);
        first = build_level(tree, nodes, first);
        tree->height++;
        nodes = (nodes + BTREE_BUILD_SLOTS - 1) / BTREE_BUILD_SLOTS;
    }
    tree->root = first;
}

/* ---- removal --------------------------------------------------------------------------------- */

/* Merges the node at @level with a neighbour if it is sparse and both fit. Returns the slot of the
 * parent that thereby lost its child, or 0. */
static uint32_t merge(struct btree *tree, const struct btree_path *path, uint32_t level)
{
    struct btree_node *node = path->node[level];
    struct btree_node *parent = path->node[level + 1];
    const uint32_t slot = path->slot[level + 1];
    if (node->count >= BTREE_MERGE_BELOW) return 0;
    struct btree_node *left = slot > 0 ? parent->child[slot - 1] : NULL;
    struct btree_node *right = slot + 1u < parent->count ? parent->child[slot + 1] : NULL;
    uint32_t lost = 0;
    if (left != NULL && left->count + node->count <= BTREE_MERGE_MAX) {
        right = node;
        lost = slot;
    } else if (right != NULL && right->count + node->count <= BTREE_MERGE_MAX) {
        left = node;
        lost = slot + 1;
    }
    if (lost == 0) return 0;
    node_move(tree, left, left->count, right, 0, right->count);
    node_tighten(tree, left);
    node_reweigh(parent, lost - 1);
    node_free(tree, right);
    return lost;
}

static void shrink_root(struct btree *tree)
{
    while (tree->height > 0 &&
           (tree->root->count == 0 || (tree->root->level > 0 && tree->root->count == 1))) {
        struct btree_node *root = tree->root;
        tree->root = root->count > 0 ? root->child[0] : NULL;
        tree->height = root->count > 0 ? tree->height - 1 : 0;
        node_free(tree, root);
    }
}

void btree_remove(struct btree *tree, uint32_t ref)
{
    struct btree_path *path = &tree->finger;
    CHECK(tree->count > 0);
    btree_search_entry(tree, ref);
    CHECK(path->found);
    CHECK(path->node[0]->ref[path->slot[0]] == ref);
    tree->count--;
    path_count(tree, path, -1);
    uint32_t at = path->slot[0];
    for (uint32_t level = 0;; level++) {
        struct btree_node *node = path->node[level];
        node_drop(node, at, 1);
        if (level + 1 == tree->height) break;
        if (node->count == 0) {
            node_free(tree, node);
            at = path->slot[level + 1];
            continue;
        }
        if (at == 0) path_first_changed(tree, path, level);
        at = merge(tree, path, level);
        if (at == 0) return;
    }
    shrink_root(tree);
}

void btree_replace(struct btree *tree, uint32_t before, uint32_t after)
{
    struct btree_path path;
    CHECK(tree->count > 0);
    btree_search(tree, point_of(tree, before), &path);
    CHECK(path.found);
    CHECK(path.node[0]->ref[path.slot[0]] == before);
    for (uint32_t level = 0; level < tree->height; level++) {
        uint32_t *ref = &path.node[level]->ref[path.slot[level]];
        if (*ref == before) *ref = after;
    }
}

/* ---- cursors --------------------------------------------------------------------------------- */

/* Lets @cursor stand on @slot of @leaf, which may be one behind its last, or -1 for the one before. */
static struct keydir_entry *stand(const struct slab *slab, struct keydir_cursor *cursor,
                                  const struct btree_node *leaf, int64_t slot)
{
    if (leaf != NULL && slot < 0) {
        leaf = leaf->previous;
        slot = leaf != NULL ? leaf->count - 1 : 0;
    } else if (leaf != NULL && slot == leaf->count) {
        leaf = leaf->next;
        slot = 0;
    }
    *cursor = (struct keydir_cursor){.slab = slab, .leaf = leaf, .slot = (uint32_t)slot};
    return leaf != NULL ? slab_at(slab, leaf->ref[slot]) : NULL;
}

struct keydir_entry *btree_first(const struct btree *tree, struct keydir_cursor *cursor)
{
    const struct btree_node *node = tree->root;
    while (node != NULL && node->level > 0) node = node->child[0];
    return stand(tree->slab, cursor, node, 0);
}

struct keydir_entry *btree_last(const struct btree *tree, struct keydir_cursor *cursor)
{
    const struct btree_node *node = tree->root;
    while (node != NULL && node->level > 0) node = node->child[node->count - 1];
    return stand(tree->slab, cursor, node, node != NULL ? node->count - 1 : 0);
}

/* The entry @by slots behind the place where @point is or belongs. */
static struct keydir_entry *seek(const struct btree *tree, struct point point, int64_t by,
                                 struct keydir_cursor *cursor)
{
    struct btree_path path;
    if (tree->height == 0) return stand(tree->slab, cursor, NULL, 0);
    btree_search(tree, point, &path);
    return stand(tree->slab, cursor, path.node[0], (int64_t)path.slot[0] + by);
}

struct keydir_entry *btree_seek(const struct btree *tree, struct slice key,
                                struct keydir_cursor *cursor)
{
    CHECK(tree->order == BTREE_BY_KEY);
    return seek(tree, (struct point){.key = key}, 0, cursor);
}

struct keydir_entry *btree_seek_expiry(const struct btree *tree, uint64_t expiry_ms,
                                       struct keydir_cursor *cursor)
{
    CHECK(tree->order == BTREE_BY_EXPIRY);
    return seek(tree, (struct point){.expiry_ms = expiry_ms}, 0, cursor);
}

struct keydir_entry *btree_seek_before(const struct btree *tree, struct slice key,
                                       struct keydir_cursor *cursor)
{
    CHECK(tree->order == BTREE_BY_KEY);
    return seek(tree, (struct point){.key = key}, -1, cursor);
}

bool btree_has_prefix(const struct btree *tree, struct slice prefix)
{
    struct btree_path path;
    struct keydir_cursor cursor;
    CHECK(tree->order == BTREE_BY_KEY);
    if (tree->height == 0) return false;
    btree_search(tree, (struct point){.key = prefix}, &path);

    /* The head of the next entry usually decides, which saves the cache miss of reading its key. */
    const struct btree_node *leaf = path.node[0];
    const uint32_t slot = path.slot[0];
    if (slot < leaf->count && leaf->skip + sizeof leaf->head[0] <= prefix.size &&
        leaf->head[slot] != key_head(prefix, leaf->skip))
        return false;
    const struct keydir_entry *next = stand(tree->slab, &cursor, leaf, slot);
    return next != NULL && slice_has_prefix(keydir_entry_key(next), prefix);
}

#define SCAN_AHEAD 6u

struct keydir_entry *btree_next(struct keydir_cursor *cursor)
{
    const struct btree_node *leaf = cursor->leaf;
    /* Adjacent keys may lie anywhere in memory. */
    if (leaf != NULL && cursor->slot + SCAN_AHEAD < leaf->count)
        __builtin_prefetch(slab_at(cursor->slab, leaf->ref[cursor->slot + SCAN_AHEAD]));
    return stand(cursor->slab, cursor, leaf, (int64_t)cursor->slot + 1);
}

struct keydir_entry *btree_previous(struct keydir_cursor *cursor)
{
    return stand(cursor->slab, cursor, cursor->leaf, (int64_t)cursor->slot - 1);
}

/* ---- ranks ----------------------------------------------------------------------------------- */

static uint64_t rank_of(const struct btree *tree, struct point point)
{
    struct btree_path path;
    uint64_t rank = 0;
    if (tree->height == 0) return 0;
    btree_search(tree, point, &path);
    for (uint32_t level = 0; level < tree->height; level++) {
        rank += node_weight_before(path.node[level], path.slot[level]);
    }
    return rank;
}

uint64_t btree_rank(const struct btree *tree, struct slice key)
{
    CHECK(tree->order == BTREE_BY_KEY);
    return rank_of(tree, (struct point){.key = key});
}

uint64_t btree_expiring(const struct btree *tree, uint64_t after_ms, uint64_t until_ms)
{
    CHECK(tree->order == BTREE_BY_EXPIRY);
    if (after_ms >= until_ms) return 0;
    return rank_of(tree, (struct point){.expiry_ms = until_ms + 1}) -
           rank_of(tree, (struct point){.expiry_ms = after_ms + 1});
}

struct keydir_entry *btree_at(const struct btree *tree, uint64_t rank, struct keydir_cursor *cursor)
{
    struct btree_node *node = tree->root;
    if (rank >= tree->count) return stand(tree->slab, cursor, NULL, 0);
    while (node->level > 0) {
        const uint32_t *weights = node_weights(node);
        uint32_t slot = 0;
        while (rank >= weights[slot]) rank -= weights[slot++];
        node = node->child[slot];
    }
    return stand(tree->slab, cursor, node, (int64_t)rank);
}

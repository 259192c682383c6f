#include "node/pubsub/span.h"

#include "storage/base/check.h"

/* ---- bounds -------------------------------------------------------------------------------------------------- */

static bool starts_after(const struct span *span, struct slice key)
{
    return slice_compare(buf_slice(&span->from), key) > 0;
}

static bool ends_after(const struct span *span, struct slice key)
{
    return span->is_open || slice_compare(buf_slice(&span->to), key) > 0;
}

bool span_has(const struct span *span, struct slice key)
{
    return !starts_after(span, key) && ends_after(span, key);
}

static const struct span *farther(const struct span *a, const struct span *b)
{
    if (b == NULL || a->is_open) return a;
    return ends_after(b, buf_slice(&a->to)) ? b : a;
}

static void update_farthest(struct span *span)
{
    span->farthest = span;
    if (span->left != NULL) span->farthest = farther(span->farthest, span->left->farthest);
    if (span->right != NULL) span->farthest = farther(span->farthest, span->right->farthest);
}

/* ---- the tree ------------------------------------------------------------------------------------------------ */

/* Returns the address of the pointer to @span. */
static struct span **link_to(struct spans *spans, const struct span *span)
{
    if (span->parent == NULL) return &spans->root;
    return span->parent->left == span ? &span->parent->left : &span->parent->right;
}

/* Rotates @span above its parent. */
static void rotate_up(struct spans *spans, struct span *span)
{
    struct span *parent = span->parent;
    const bool is_left = parent->left == span;
    struct span *moved = is_left ? span->right : span->left;
    *link_to(spans, parent) = span;
    span->parent = parent->parent;
    parent->parent = span;
    if (moved != NULL) moved->parent = parent;
    *(is_left ? &parent->left : &parent->right) = moved;
    *(is_left ? &span->right : &span->left) = parent;
    update_farthest(parent);
    update_farthest(span);
}

static void insert(struct spans *spans, struct span *span)
{
    struct span **link = &spans->root;
    span->rank = prng_next(&spans->prng);
    span->farthest = span;
    while (*link != NULL) {
        span->parent = *link;
        link = starts_after(*link, buf_slice(&span->from)) ? &(*link)->left : &(*link)->right;
    }
    *link = span;
    while (span->parent != NULL && span->rank < span->parent->rank) rotate_up(spans, span);
    for (struct span *ancestor = span->parent; ancestor != NULL; ancestor = ancestor->parent) {
        ancestor->farthest = farther(ancestor->farthest, span);
    }
}

void spans_add(struct spans *spans, struct span *span, struct slice from, struct slice to)
{
    buf_append(&span->from, from.data, from.size);
    buf_append(&span->to, to.data, to.size);
    span->is_open = to.size == 0;
    insert(spans, span);
}

void spans_add_key(struct spans *spans, struct span *span, struct slice key)
{
    buf_append(&span->from, key.data, key.size);
    buf_append(&span->to, key.data, key.size);
    buf_u8(&span->to, 0);
    insert(spans, span);
}

void spans_add_prefix(struct spans *spans, struct span *span, struct slice prefix)
{
    buf_append(&span->from, prefix.data, prefix.size);
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == 0xff) prefix.size--;
    buf_append(&span->to, prefix.data, prefix.size);
    span->is_open = prefix.size == 0;
    if (!span->is_open) span->to.data[prefix.size - 1]++;
    insert(spans, span);
}

void spans_remove(struct spans *spans, struct span *span)
{
    while (span->left != NULL || span->right != NULL) {
        const bool is_left = span->right == NULL ||
                             (span->left != NULL && span->left->rank < span->right->rank);
        rotate_up(spans, is_left ? span->left : span->right);
    }
    *link_to(spans, span) = NULL;
    for (struct span *ancestor = span->parent; ancestor != NULL; ancestor = ancestor->parent)
        update_farthest(ancestor);
    buf_close(&span->from);
    buf_close(&span->to);
    *span = (struct span){0};
}

/* ---- lookup -------------------------------------------------------------------------------------------------- */

/* If a range in the left subtree ends after @key, the first match is in that subtree or nowhere: if that range
 * starts after @key, so do all later ranges. */
static struct span *first_in_subtree(struct span *span, struct slice key)
{
    while (span != NULL && ends_after(span->farthest, key)) {
        if (span->left != NULL && ends_after(span->left->farthest, key)) {
            span = span->left;
        } else if (starts_after(span, key)) {
            return NULL;
        } else if (ends_after(span, key)) {
            return span;
        } else {
            span = span->right;
        }
    }
    return NULL;
}

struct span *spans_first(const struct spans *spans, struct slice key)
{
    return first_in_subtree(spans->root, key);
}

struct span *spans_next(const struct span *span, struct slice key)
{
    struct span *found = first_in_subtree(span->right, key);
    while (found == NULL && span->parent != NULL) {
        struct span *ancestor = span->parent;
        const bool is_next = ancestor->left == span;
        span = ancestor;
        if (!is_next) continue;
        if (starts_after(ancestor, key)) return NULL;
        found = ends_after(ancestor, key) ? ancestor : first_in_subtree(ancestor->right, key);
    }
    return found;
}

void spans_check(const struct spans *spans)
{
    const struct span *span = spans->root;
    if (span == NULL) return;
    CHECK(span->parent == NULL);
    while (span->left != NULL) span = span->left;
    while (span != NULL) {
        const struct span *next = span->right;
        const struct span *children[] = {span->left, span->right};
        CHECK(!ends_after(span, buf_slice(&span->farthest->to)) || span->farthest->is_open ||
              span->farthest == span);
        for (uint32_t i = 0; i < 2; i++) {
            if (children[i] == NULL) continue;
            CHECK(children[i]->parent == span);
            CHECK(children[i]->rank >= span->rank);
            CHECK(farther(span->farthest, children[i]->farthest) == span->farthest);
        }
        while (next != NULL && next->left != NULL) next = next->left;
        if (next == NULL) {
            next = span->parent;
            while (next != NULL && next->right == span) {
                span = next;
                next = next->parent;
            }
        }
        if (next != NULL) CHECK(slice_compare(buf_slice(&span->from), buf_slice(&next->from)) <= 0);
        span = next;
    }
}

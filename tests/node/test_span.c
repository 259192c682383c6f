/* Which of many ranges hold a key. */
#include "node/pubsub/span.h"

#include <stdio.h>

#include "storage/base/list.h"
#include "storage/base/prng.h"
#include "tests/test.h"

#define COUNT 600u

struct one {
    struct span span;
    uint32_t kind;
    uint64_t age;
    struct buf from;
    struct buf to;
};

/* Short keys of few letters, so that many are equal or begin others; among them the last one. */
static void make_key(struct prng *prng, struct buf *key)
{
    static const uint8_t letters[] = {0, 'a', 'b', 0xff};
    key->size = 0;
    for (uint64_t size = prng_below(prng, 5); size > 0; size--) {
        buf_u8(key, letters[prng_below(prng, 4)]);
    }
    (void)buf_reserve(key, 1);
}

static bool holds(const struct one *one, struct slice key)
{
    const struct slice from = buf_slice(&one->from);
    if (one->kind == 0) return slice_equal(key, from);
    if (one->kind == 1) {
        return key.size >= from.size && slice_equal(slice_of(key.data, from.size), from);
    }
    return slice_compare(key, from) >= 0 &&
           (one->to.size == 0 || slice_compare(key, buf_slice(&one->to)) < 0);
}

static void put(struct spans *spans, struct one *one, struct prng *prng, uint64_t age)
{
    one->kind = (uint32_t)prng_below(prng, 3);
    one->age = age;
    make_key(prng, &one->from);
    make_key(prng, &one->to);
    if (one->kind == 0) spans_add_key(spans, &one->span, buf_slice(&one->from));
    if (one->kind == 1) spans_add_prefix(spans, &one->span, buf_slice(&one->from));
    if (one->kind == 2) {
        spans_add(spans, &one->span, buf_slice(&one->from), buf_slice(&one->to));
    }
}

/* As many as hold it, each once, in their order. */
static void expect_found(const struct spans *spans, const struct one *all, struct slice key)
{
    uint32_t expected = 0;
    uint32_t count = 0;
    const struct one *last = NULL;
    for (uint32_t i = 0; i < COUNT; i++) expected += all[i].age > 0 && holds(&all[i], key);
    for (const struct span *at = spans_first(spans, key); at != NULL; at = spans_next(at, key)) {
        const struct one *one = LIST_ITEM(at, const struct one, span);
        EXPECT_TRUE(holds(one, key));
        if (last != NULL) {
            const int order = slice_compare(buf_slice(&last->from), buf_slice(&one->from));
            EXPECT_TRUE(order < 0 || (order == 0 && last->age < one->age));
        }
        last = one;
        count++;
    }
    EXPECT_EQ(count, expected);
}

TEST(span, those_that_hold_a_key_are_found_whatever_was_added_and_removed)
{
    static struct one all[COUNT];
    struct spans spans = {0};
    struct prng prng = prng_seed(5);
    struct buf key = {0};
    for (uint64_t round = 1; round < 6000; round++) {
        struct one *one = &all[prng_below(&prng, COUNT)];
        if (one->age > 0) spans_remove(&spans, &one->span);
        one->age = 0;
        if (prng_below(&prng, 4) > 0) put(&spans, one, &prng, round);
        make_key(&prng, &key);
        expect_found(&spans, all, buf_slice(&key));
        if (round % 100 == 0) spans_check(&spans);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        if (all[i].age > 0) spans_remove(&spans, &all[i].span);
        buf_close(&all[i].from);
        buf_close(&all[i].to);
    }
    EXPECT_TRUE(spans.root == NULL);
    buf_close(&key);
}

/* In the order of their keys, which is the worst for a plain tree. */
TEST(span, ten_thousand_in_a_row_make_a_flat_tree)
{
    static struct span all[10000];
    struct spans spans = {0};
    char key[16];
    uint32_t deepest = 0;
    for (uint32_t i = 0; i < 10000; i++) {
        (void)snprintf(key, sizeof key, "key:%05u:", i);
        spans_add_prefix(&spans, &all[i], slice_text(key));
    }
    for (uint32_t i = 0; i < 10000; i++) {
        uint32_t depth = 0;
        for (const struct span *at = &all[i]; at != NULL; at = at->parent) depth++;
        if (depth > deepest) deepest = depth;
    }
    EXPECT_TRUE(deepest < 50);
    EXPECT_TRUE(spans_first(&spans, slice_text("key:04711:x")) == &all[4711]);
    EXPECT_TRUE(spans_next(&all[4711], slice_text("key:04711:x")) == NULL);
    EXPECT_TRUE(spans_first(&spans, slice_text("key:04711")) == NULL);
    for (uint32_t i = 0; i < 10000; i++) spans_remove(&spans, &all[i]);
}

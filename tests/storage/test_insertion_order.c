/* The order record, also with names whose tags collide. */
#include <stdio.h>

#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/insertion_order.h"
#include "tests/test.h"

#define POOL_COUNT 600u
#define PAIR_COUNT 20u
#define CANDIDATE_COUNT 60000u

static char pool[POOL_COUNT][16];

static uint32_t tag_of(const char *name)
{
    return (uint32_t)hash64(name, strlen(name)) & 0xFFFFFF;
}

/* The first names are pairs with equal tags. */
static void fill_pool(void)
{
    uint16_t *seen = mem_zero(sizeof *seen << 24);
    uint32_t count = 0;
    for (uint32_t i = 1; i < CANDIDATE_COUNT && count < 2 * PAIR_COUNT; i++) {
        (void)snprintf(pool[count], sizeof pool[0], "n%u", i);
        uint16_t *first = &seen[tag_of(pool[count])];
        if (*first != 0) {
            (void)snprintf(pool[count + 1], sizeof pool[0], "n%u", *first);
            count += 2;
        }
        *first = (uint16_t)i;
    }
    mem_free(seen);
    EXPECT_EQ(count, 2 * PAIR_COUNT);
    for (; count < POOL_COUNT; count++) (void)snprintf(pool[count], sizeof pool[0], "f%u", count);
}

/* Sorts the @names from the reverse of their order, and expects that order. */
static void expect_order(const struct insertion_order *order, enum key_type type,
                         const char *const *names, uint32_t count)
{
    struct element elements[INSERTION_ORDER_COUNT_MAX] = {0};
    uint16_t ranks[INSERTION_ORDER_COUNT_MAX];
    struct insertion_order stored;
    insertion_order_decode(&stored, insertion_order_value(order));
    for (uint32_t i = 0; i < count; i++) elements[count - 1 - i].name = slice_text(names[i]);
    insertion_order_sort(&stored, type, elements, count, true, ranks);
    for (uint32_t i = 0; i < count; i++) EXPECT_EQ(ranks[i], count - 1 - i);
}

TEST(insertion_order, random_changes_keep_the_order_of_a_model)
{
    struct insertion_order order = {0};
    const char *model[INSERTION_ORDER_COUNT_MAX];
    uint32_t count = 0;
    uint32_t size_max = 0;
    fill_pool();
    for (uint64_t step = 0; step < 6000; step++) {
        const uint64_t random = hash64(&step, sizeof step);
        const char *name = pool[(random >> 8) % (random % 2 == 0 ? 2 * PAIR_COUNT : POOL_COUNT)];
        uint32_t at = 0;
        while (at < count && model[at] != name) at++;
        if (at < count) {
            assert_true(insertion_order_remove(&order, slice_text(name)));
            memmove((void *)&model[at], (void *)&model[at + 1], (--count - at) * sizeof *model);
        } else if (count < INSERTION_ORDER_COUNT_MAX) {
            assert_true(insertion_order_append(&order, slice_text(name)));
            model[count++] = name;
        }
        if (order.size - 3 * count > size_max) size_max = order.size - 3 * count;
        expect_order(&order, KEY_HASH, model, count);
    }
    assert_true(size_max >= 5 * 6); /* Several long entries existed at once. */

    while (count > 0) assert_true(insertion_order_remove(&order, slice_text(model[--count])));
    EXPECT_EQ(order.size, 0);
}

TEST(insertion_order, integers_of_a_set_ascend_until_it_has_another_member)
{
    struct insertion_order order = {0};
    expect_order(&order, KEY_SET, (const char *[]){"-9223372036854775808", "-1", "2", "10"}, 4);
    assert_true(insertion_order_append(&order, slice_text("007")));
    assert_true(insertion_order_append(&order, slice_text("1")));
    expect_order(&order, KEY_SET, (const char *[]){"2", "10", "007", "1"}, 4);
    expect_order(&order, KEY_SET, (const char *[]){"1", "2", "10"}, 3);
    expect_order(&order, KEY_HASH, (const char *[]){"007", "1", "2"}, 3);
}

TEST(insertion_order, integers_that_are_only_a_part_of_a_set_keep_their_order)
{
    const struct element added[] = {{.name = slice_text("3")}, {.name = slice_text("5")}};
    struct insertion_order order = {0};
    uint16_t ranks[2];
    assert_true(insertion_order_append(&order, slice_text("word")));
    assert_true(insertion_order_append(&order, slice_text("5")));
    assert_true(insertion_order_append(&order, slice_text("3")));
    insertion_order_sort(&order, KEY_SET, added, 2, false, ranks);
    EXPECT_EQ(ranks[0], 1);
}

TEST(insertion_order, a_full_or_malformed_record_loses_only_the_order)
{
    struct insertion_order order = {0};
    fill_pool();
    uint32_t count = 0;
    while (count < POOL_COUNT && insertion_order_append(&order, slice_text(pool[count]))) count++;
    assert_in_range(count, INSERTION_ORDER_COUNT_MAX, POOL_COUNT - 1);
    assert_true(order.size <= INSERTION_ORDER_SIZE_MAX);
    assert_false(insertion_order_remove(&order, slice_text("missing")));
    expect_order(&order, KEY_HASH, (const char *[]){pool[100], "missing"}, 2);

    insertion_order_decode(&order, slice_text("four"));
    EXPECT_EQ(order.size, 0);
}

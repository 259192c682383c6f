#include "storage/base/hashtable.h"

#include "storage/base/mem.h"
#include "tests/test.h"

#define ITEM_COUNT 3000u
#define HASH_COUNT 1000u

struct item {
    uint64_t number;
    struct hashtable_node node;
};

static uint64_t hash_of(uint64_t number)
{
    return number % HASH_COUNT * UINT64_C(0x9E3779B97F4A7C15) >> 20;
}

/* Expects the items from @oldest to @newest that have the hash of @newest, newest first. */
static void expect_chain(const struct hashtable *table, uint64_t oldest, uint64_t newest)
{
    uint64_t count = 0;
    HASHTABLE_EACH(const struct item, item, table, hash_of(newest), node) {
        EXPECT_EQ(item->number, newest - count * HASH_COUNT);
        count++;
    }
    EXPECT_EQ(count, (newest - oldest) / HASH_COUNT + 1);
}

TEST(hashtable, grows_one_bucket_at_a_time_keeps_order_and_frees_when_empty)
{
    static struct item items[ITEM_COUNT];
    struct hashtable table = {0};
    const uint64_t used = mem_used();
    for (uint64_t i = 0; i < ITEM_COUNT; i++) {
        items[i].number = i;
        hashtable_insert(&table, &items[i].node, hash_of(i));
        EXPECT_EQ(table.used, i < 64 ? 64 : i + 1);
        expect_chain(&table, 0, i);
    }
    for (uint64_t i = 0; i < ITEM_COUNT; i++) {
        expect_chain(&table, i, i % HASH_COUNT + ITEM_COUNT - HASH_COUNT);
        hashtable_remove(&table, &items[i].node);
    }
    EXPECT_EQ(table.count, 0);
    EXPECT_EQ(mem_used(), used);
    HASHTABLE_EACH(const struct item, item, &table, 0, node) EXPECT_TRUE(item == NULL);
}

TEST(hashtable, borrowed_buckets_neither_grow_nor_move)
{
    struct item items[100];
    struct hashtable_node *bucket = NULL;
    struct hashtable table = hashtable_of(&bucket, 1);
    for (uint64_t i = 0; i < 100; i++) {
        items[i].number = i;
        hashtable_link(&table, &items[i].node, hash_of(i));
        EXPECT_TRUE(bucket == &items[i].node);
    }
    for (uint64_t i = 0; i < 100; i++) {
        expect_chain(&table, i, i);
        hashtable_unlink(&table, &items[i].node);
    }
    EXPECT_TRUE(bucket == NULL);
}

/* The keydir's count of the bytes that removed entries take in blocks. */
#include "tests/test.h"

#include "storage/base/prng.h"
#include "storage/index/keydir_blocks.h"

#define BLOCK_COUNT 50u
#define PART_COUNT 4u

static const uint8_t id[ELEMENT_ID_SIZE] = {1, 2, 3};

static struct slice key_of(struct keyed_block_key *key, uint32_t number, bool is_mask)
{
    return keyed_block_key_make(key, id, is_mask ? ELEMENT_NAME_MASK : ELEMENT_NAME_BLOCK,
                                slice_of(&number, sizeof number));
}

static void put_block(struct keydir *keydir, struct slice key, uint32_t size)
{
    static const uint8_t bytes[1000];
    keydir_put(keydir, key, slice_of(bytes, size), 0, 1, 0, (struct place){0}, NULL);
}

/* Of 15 equal entries. */
static void put_mask(struct keydir *keydir, struct slice key, uint32_t removed_count)
{
    struct keyed_block_mask mask = {.count = 15, .live_count = 15};
    for (uint32_t i = 0; i < removed_count; i++)
        keyed_block_mask_remove(&mask, i, KEYED_BLOCK_SHARES / 15);
    keydir_put(keydir, key, slice_of(&mask, sizeof mask), 0, 1, 0, (struct place){0}, NULL);
}

TEST(keydir_blocks, blocks_and_masks_change_in_any_order)
{
    struct keydir *keydir = keydir_create(1);
    struct keyed_block_key key;
    struct prng prng = prng_seed(1);
    uint32_t sizes[BLOCK_COUNT] = {0};
    uint32_t removed_counts[BLOCK_COUNT] = {0};
    for (uint32_t step = 0; step < 5000; step++) {
        const uint32_t at = (uint32_t)prng_below(&prng, BLOCK_COUNT);
        const bool is_mask = prng_below(&prng, 2) == 0;
        const uint32_t amount = (uint32_t)prng_below(&prng, 10);
        if (amount == 0) {
            (void)keydir_remove(keydir, key_of(&key, at, is_mask), NULL);
        } else if (is_mask) {
            put_mask(keydir, key_of(&key, at, true), amount);
        } else {
            put_block(keydir, key_of(&key, at, false), 90 * amount);
        }
        *(is_mask ? &removed_counts[at] : &sizes[at]) = is_mask ? amount : 90 * amount;

        uint64_t expected = 0;
        for (uint32_t i = 0; i < BLOCK_COUNT; i++) expected += sizes[i] / 15 * removed_counts[i];
        EXPECT_EQ(keydir_removed_size(keydir), expected);
    }
    keydir_check(keydir);
    keydir_clear(keydir);
    EXPECT_EQ(keydir_removed_size(keydir), 0);
    keydir_destroy(keydir);
}

TEST(keydir_blocks, a_parallel_load_counts_every_block)
{
    struct keydir *parts[PART_COUNT];
    struct keyed_block_key key;
    for (uint32_t i = 0; i < PART_COUNT; i++) {
        parts[i] = keydir_create(1);
        keydir_bulk_begin(parts[i], 0);
    }
    for (uint32_t i = 0; i < BLOCK_COUNT; i++) {
        const struct slice block = key_of(&key, i, false);
        put_block(parts[keydir_partition(parts[0], block, PART_COUNT)], block, 1000);
        const struct slice mask = key_of(&key, i, true);
        put_mask(parts[keydir_partition(parts[0], mask, PART_COUNT)], mask, 3);
    }

    for (uint32_t i = 0; i < PART_COUNT; i++) keydir_bulk_sort(parts[i]);
    keydir_bulk_join(parts[0], parts + 1, PART_COUNT - 1);
    keydir_bulk_build(parts[0], 0, 1);
    keydir_bulk_end(parts[0]);
    EXPECT_EQ(keydir_removed_size(parts[0]), BLOCK_COUNT * 200);
    keydir_check(parts[0]);
    keydir_destroy(parts[0]);
}

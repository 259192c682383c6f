/* What the index may take: at most 48 bytes a key beside the key, at any number of keys. */
#include "tests/test.h"

#include "storage/base/limits.h"
#include "storage/base/prng.h"
#include "storage/index/spaces.h"

static uint64_t load_of(const struct spaces *spaces)
{
    struct spaces_memory memory;
    spaces_measure(spaces, &memory);
    return memory.load;
}

enum {
    KEY_SIZE = 32,
    BESIDE_MAX = 48,
    COUNT = 420000, /* The table grows four times from COUNT_MIN on. */
    COUNT_STEP = 43000,
    COUNT_MIN = 120000,
};

/* A key of 32 bytes for each number, in no order; @common of them are the same for all. */
static struct slice key_of(uint8_t bytes[KEY_SIZE], uint64_t number, uint32_t common)
{
    struct prng prng = prng_seed(number);
    memset(bytes, 'k', KEY_SIZE);
    for (uint32_t i = common; i < KEY_SIZE; i += 4) put_u32(bytes + i, (uint32_t)prng_next(&prng));
    return slice_of(bytes, KEY_SIZE);
}

static void put(struct keydir *keydir, uint64_t number, uint32_t common)
{
    uint8_t bytes[KEY_SIZE];
    const struct place place = {.file = 1, .offset = (uint32_t)number * 8};
    keydir_put(keydir, key_of(bytes, number, common), slice_of(NULL, 256), 0, number + 1, 0, place,
               NULL);
}

static void expect_small(const struct keydir *keydir)
{
    const uint64_t count = keydir_count(keydir);
    /* Entries come out of regions of up to 1 MiB, the last of which is not used up yet. */
    EXPECT_LE(keydir_memory(keydir), count * (KEY_SIZE + BESIDE_MAX) + MIB);
    EXPECT_LE(keydir_used(keydir), keydir_memory(keydir));
}

TEST(keydir_memory, is_at_most_48_bytes_beside_a_key_in_random_order)
{
    for (uint32_t common = 0; common <= 20; common += 20) {
        struct keydir *keydir = keydir_create(1);
        for (uint64_t i = 0; i < COUNT; i++) {
            put(keydir, i, common);
            if (i >= COUNT_MIN && i % 2000 == 0) expect_small(keydir);
        }
        expect_small(keydir);
        keydir_destroy(keydir);
    }
}

TEST(keydir_memory, is_at_most_48_bytes_beside_a_key_after_a_start)
{
    for (uint64_t count = COUNT_MIN; count <= COUNT; count += COUNT_STEP) {
        struct keydir *keydir = keydir_create(2);
        keydir_bulk_begin(keydir, 0);
        for (uint64_t i = 0; i < count; i++) put(keydir, i, 4);
        keydir_bulk_end(keydir);
        expect_small(keydir);
        if (count + COUNT_STEP > COUNT) keydir_check(keydir);
        keydir_destroy(keydir);
    }
}

/* A full index that lost keys has room for as many others, and says so. */
TEST(keydir_memory, what_removed_keys_leave_behind_counts_as_room)
{
    struct spaces spaces;
    spaces_init(&spaces, 3);
    struct keydir *keydir = spaces_keydir(&spaces, 3);
    uint8_t bytes[KEY_SIZE];
    for (uint64_t i = 0; i < COUNT_MIN; i++) put(keydir, i, 0);
    const uint64_t max = load_of(&spaces);
    EXPECT_EQ(max, keydir_used(keydir) + keydir_used(spaces_keydir(&spaces, 0)));
    for (uint64_t i = 0; i < COUNT_MIN / 2; i++) {
        EXPECT_TRUE(keydir_remove(keydir, key_of(bytes, i, 0), NULL));
    }
    EXPECT_LT(load_of(&spaces), max);
    EXPECT_LT(keydir_used(keydir), max * 3 / 4);
    for (uint64_t i = 0; i < COUNT_MIN / 4; i++) put(keydir, i, 0);
    EXPECT_LT(load_of(&spaces), max);
    /* Gaps of one size are no room for others for ever: the limit holds for what they take together, too. */
    for (uint64_t i = 0; i < COUNT_MIN; i++) {
        if (i % 100 != 0) (void)keydir_remove(keydir, key_of(bytes, i, 0), NULL);
    }
    EXPECT_LT(spaces_sum(&spaces, keydir_used), load_of(&spaces));
    spaces_close(&spaces);
}

/* Entries with keys of 4 bytes have the size of the hash table's further buckets. */
static void change_sized(struct keydir *keydir, uint32_t number, bool is_put)
{
    uint8_t bytes[160] = {0};
    const struct slice key = slice_of(bytes, 4 + number % 4 * 50);
    put_u32(bytes, number);
    if (is_put) {
        keydir_put(keydir, key, slice_text("v"), 0, 1, number % 5 == 0 ? number : 0,
                   (struct place){.file = 1}, NULL);
    } else {
        EXPECT_TRUE(keydir_remove(keydir, key, NULL));
    }
}

TEST(keydir_memory, defragmentation_frees_what_scattered_deletes_left)
{
    struct keydir *keydir = keydir_create(1);
    uint32_t steps = 0;
    for (uint32_t i = 0; i < 150000; i++) change_sized(keydir, i, true);
    for (uint32_t i = 0; i < 150000; i += 3) change_sized(keydir, i, false);
    EXPECT_LT(keydir_used(keydir) + 5 * MIB, keydir_memory(keydir));
    const uint64_t hash = keydir_hash(keydir);
    for (uint32_t cursor = 0; keydir_defrag(keydir, &cursor); steps++) {
        change_sized(keydir, 1 + 3 * steps, false);
        change_sized(keydir, 1 + 3 * steps, true);
        if (steps % 1000 == 500) keydir_check(keydir);
    }
    keydir_check(keydir);
    EXPECT_EQ(keydir_hash(keydir), hash);
    EXPECT_LT(keydir_memory(keydir), keydir_used(keydir) + 2 * MIB);
    keydir_destroy(keydir);
}

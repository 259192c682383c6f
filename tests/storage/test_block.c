/* The stored form of blocks of list and stream entries. */
#include "storage/format/block.h"
#include "tests/test.h"

#define VALUE "0000000b0000000c0000000f\1\0\0\0\2\0xyz"

static const struct block_key key = {.last = "0000000f",
                                     .first = "0000000b",
                                     .name_size = 8,
                                     .count = 3,
                                     .serial = UINT32_MAX,
                                     .base = 7};
static const struct element_id id = {{0, 1, 2}};

TEST(block, entries_are_found_by_name_unless_masked)
{
    const struct element entries[] = {{.name = slice_text("0000000b"), .value = slice_text("x")},
                                      {.name = slice_text("0000000c"), .value = slice_text("")},
                                      {.name = slice_text("0000000f"), .value = slice_text("yz")}};
    struct buf value = {0};
    struct block block = {0};
    struct block_mask mask = {0};
    uint32_t at = 0;
    block_encode(&key, entries, &value);
    EXPECT_TRUE(slice_equal(buf_slice(&value), slice_of(VALUE, sizeof VALUE - 1)));
    EXPECT_TRUE(block_decode(&block, &key, buf_slice(&value)));
    EXPECT_FALSE(block_find(&block, &mask, slice_text("0000000d"), &at));
    EXPECT_EQ(0, block_rank(&block, slice_text("0000000a")));
    EXPECT_EQ(1, block_rank(&block, slice_text("0000000bhalf")));
    EXPECT_EQ(2, block_rank(&block, slice_text("0000000d")));
    EXPECT_EQ(3, block_rank(&block, slice_text("0000000g")));
    for (uint32_t i = 0; i < key.count; i++) {
        EXPECT_TRUE(block_find(&block, &mask, entries[i].name, &at));
        EXPECT_TRUE(slice_equal(block_entry(&block, at).value, entries[i].value));
        block_mask_set(&mask, at);
        EXPECT_FALSE(block_find(&block, &mask, entries[i].name, &at));
    }
    block_close(&block);
    buf_close(&value);
}

TEST(block, a_wrong_size_order_or_bound_is_rejected)
{
    static const struct {
        uint8_t offset;
        char byte;
    } faults[] = {{7, 'a'}, {15, 'b'}, {15, 'g'}, {23, 'g'}, {24, 2}, {25, 127}};
    struct block block = {0};
    for (uint64_t size = 0; size <= sizeof VALUE; size++)
        EXPECT_EQ(size == sizeof VALUE - 1, block_decode(&block, &key, slice_of(VALUE, size)));
    EXPECT_EQ(0, block.key.count);
    for (uint32_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        char value[] = VALUE;
        value[faults[i].offset] = faults[i].byte;
        EXPECT_FALSE(block_decode(&block, &key, slice_of(value, sizeof value - 1)));
    }
    block_close(&block);
}

TEST(block, a_key_needs_a_valid_size_and_count)
{
    struct buf buffer = {0};
    struct block_key decoded;
    struct slice subkey = block_key_encode(&buffer, &id, ELEMENT_BLOCK, &key);
    EXPECT_TRUE(block_key_decode(subkey, &decoded));
    EXPECT_EQ(0, memcmp(&key, &decoded, sizeof key));
    while (subkey.size-- > 0) EXPECT_FALSE(block_key_decode(subkey, &decoded));
    for (struct block_key other = {.name_size = STREAM_ID_SIZE}; other.count < 300; other.count++)
        EXPECT_EQ(
            other.count >= 1 && other.count <= 256,
            block_key_decode(block_key_encode(&buffer, &id, ELEMENT_BLOCK, &other), &decoded));
    buf_close(&buffer);
}

TEST(block, a_probe_follows_the_blocks_that_end_before_its_name)
{
    static const char *const names[] = {"0000000a", "0000000ezzzz", "0000000f", "0000000f!!!!",
                                        "0000000g"};
    struct buf buffer = {0};
    struct buf probe = {0};
    const struct slice subkey = block_key_encode(&buffer, &id, ELEMENT_BLOCK, &key);
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++)
        EXPECT_EQ(i > 2, slice_compare(block_key_probe(&probe, &id, KEY_LIST, slice_text(names[i])),
                                       subkey) > 0);
    buf_close(&buffer);
    buf_close(&probe);
}

TEST(block, a_mask_has_a_bit_for_each_entry)
{
    const uint8_t bytes[33] = {2, [31] = 128};
    struct block_mask mask = {0};
    for (uint64_t size = 0; size <= sizeof bytes; size++)
        EXPECT_EQ(size == 32, block_mask_decode(slice_of(bytes, size), &mask));
    EXPECT_EQ(2, block_mask_count(&mask));
    EXPECT_TRUE(block_mask_has(&mask, 1) && block_mask_has(&mask, 255));
}

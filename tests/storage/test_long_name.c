/* The stored form of long fields and members. */
#include "storage/base/limits.h"
#include "storage/format/long_name.h"
#include "tests/test.h"

static struct slice name_key(struct buf *key, uint64_t size)
{
    const struct element_id id = element_id_make(1, 2);
    return element_key_name(key, &id, 3, slice_of(LONG_NAME_MAGIC "01234567890123456789x", size));
}

TEST(long_name, a_record_is_never_inline_and_any_truncation_is_rejected)
{
    static const uint8_t bytes[100] = {1, 2, 3};
    const struct slice value = slice_text("value");
    struct buf buffer = {0};
    struct element element = {0};
    for (uint64_t size = 0; size <= sizeof bytes; size++) {
        struct slice record = long_name_encode(&buffer, slice_of(bytes, size), &value);
        EXPECT_TRUE(record.size > VALUE_INLINE_MAX && long_name_decode(record, &element));
        EXPECT_TRUE(slice_equal(element.name, slice_of(bytes, size)));
        EXPECT_TRUE(slice_equal(element.value, value));
        while (record.size-- > 0) EXPECT_FALSE(long_name_decode(record, &element));
    }
    put_u32(buffer.data, UINT32_MAX);
    EXPECT_FALSE(long_name_decode(buf_slice(&buffer), &element));
    buf_close(&buffer);
}

TEST(long_name, a_removal_record_counts_only_at_a_reference)
{
    const struct slice empty = slice_text("");
    struct buf key = {0};
    struct buf buffer = {0};
    const struct slice removal = long_name_encode(&buffer, slice_text("name"), NULL);
    EXPECT_FALSE(long_name_is_removal(name_key(&key, LONG_NAME_REFERENCE_SIZE + 1), removal));
    EXPECT_TRUE(long_name_is_removal(name_key(&key, LONG_NAME_REFERENCE_SIZE), removal));
    EXPECT_FALSE(long_name_is_removal(buf_slice(&key),
                                      long_name_encode(&buffer, slice_text("name"), &empty)));
    buf_close(&key);
    buf_close(&buffer);
}

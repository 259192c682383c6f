/* The encoding of intents and decisions. tests/client/test_dataset.c reads them from a store. */
#include "storage/intent_parse.h"
#include "tests/test.h"

#define BYTES(text) slice_of(text, sizeof(text) - 1)
#define ID "\3\4\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0\6\0\0\0\0\0\0\0"

static const char record[] = "\1\6\0\2\0"
                             "\x40\0\0\0\0\0\0\0\0\7\2\4\0\x08\0\0\0\0\0\0\0"
                             "\6\0\0\0\3\1\0\0\0k";

TEST(intent, a_record_has_the_documented_layout)
{
    const struct element_id prewrite = element_id_make(16384, 7);
    struct buf bytes = {0};
    struct intent intent;
    EXPECT_TRUE(intent_decode(BYTES(record), &intent));
    EXPECT_EQ(intent.wide_databases, 6);
    EXPECT_EQ(intent.flushed_databases, 2);
    EXPECT_TRUE(element_id_equal(&intent.prewrite.id, &prewrite));
    EXPECT_EQ(intent.prewrite.database, 2);
    EXPECT_EQ(intent.prewrite.databases, 4);
    EXPECT_EQ(intent.prewrite.size, 8);
    EXPECT_TRUE(slice_equal(intent.locks, BYTES("\3\1\0\0\0k")));
    intent_encode(&intent, &bytes);
    EXPECT_TRUE(slice_equal(buf_slice(&bytes), BYTES(record)));
    buf_close(&bytes);
}

TEST(intent, malformed_records_are_rejected)
{
    /* The format, the prewrite's database, the size of the locks, and a lock's database and size. */
    static const uint32_t offsets[] = {0, 15, 26, 30, 31};
    struct buf bytes = {0};
    struct intent intent;
    buf_append(&bytes, record, sizeof record - 1);
    effect_encode(&(struct effect){.kind = EFFECT_PUT, .key = BYTES("k")}, &bytes);
    for (uint64_t size = 0; size <= bytes.size; size++) {
        EXPECT_EQ(intent_decode(slice_of(bytes.data, size), &intent),
                  size == sizeof record - 1 || size == bytes.size);
    }
    for (size_t i = 0; i < sizeof offsets / sizeof offsets[0]; i++) {
        bytes.data[offsets[i]] ^= 16;
        EXPECT_FALSE(intent_decode(buf_slice(&bytes), &intent));
        bytes.data[offsets[i]] ^= 16;
    }
    effect_encode(&(struct effect){.kind = EFFECT_FLUSH}, &bytes);
    EXPECT_FALSE(intent_decode(buf_slice(&bytes), &intent));
    buf_close(&bytes);
}

TEST(intent, keys_have_the_documented_layout_and_count_only_in_their_space)
{
    const struct intent_id id = intent_id_make(3, 4, 5, 6);
    struct intent_id found;
    struct buf key = {0};
    EXPECT_TRUE(slice_equal(intent_decision_key(&key, &id), BYTES("\0kv\0decision:" ID)));
    EXPECT_FALSE(intent_is_decision(space_of_keys(1), buf_slice(&key), &found));
    EXPECT_TRUE(intent_is_decision(RESERVED_SPACE, buf_slice(&key), &found));
    EXPECT_EQ(intent_id_shard(&found), 3);
    EXPECT_EQ(intent_id_map_version(&found), 4);
    EXPECT_TRUE(
        slice_equal(intent_key(&key, ELEMENT_INTENT, &id), BYTES("\x40\0\0\0\0\0\0\0\0\1\x11" ID)));
    EXPECT_FALSE(intent_is_record(space_of_keys(1), buf_slice(&key), &found));
    EXPECT_TRUE(intent_is_record(space_of_elements(1), buf_slice(&key), &found));
    EXPECT_FALSE(
        intent_is_record(space_of_elements(1), intent_key(&key, ELEMENT_WIDE_LOCK, &id), &found));
    buf_close(&key);
}

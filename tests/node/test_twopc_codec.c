/* test_twopc_codec.c - the wire and storage formats of two-phase commit. */
#include "node/transactions/twopc/protocol/operation.h"
#include "node/transactions/twopc/protocol/twopc_link.h"
#include "tests/test.h"

#define BYTES(text) slice_of(text, sizeof(text) - 1)

static struct slice frame_of(const struct buf *stream)
{
    EXPECT_EQ(get_u32(stream->data), stream->size - sizeof(uint32_t));
    return slice_of(stream->data + sizeof(uint32_t), stream->size - sizeof(uint32_t));
}

TEST(twopc_codec, a_message_needs_a_whole_header_and_a_known_type)
{
    uint8_t bytes[] = {TWOPC_FAILED, TWOPC_REJECTED, 5, [27] = 6, [35] = 7, [43] = 'x'};
    struct bus_message raw = {.body = slice_of(bytes, sizeof bytes)};
    struct twopc_message message;
    EXPECT_TRUE(twopc_link_decode(&raw, &message));
    EXPECT_TRUE(message.type == TWOPC_FAILED && message.code == TWOPC_REJECTED);
    EXPECT_TRUE(intent_id_shard(&message.id) == 5 && message.offset == 6 && message.received == 7);
    EXPECT_TRUE(slice_equal(message.data, BYTES("x")));
    EXPECT_FALSE(twopc_link_decode(&(struct bus_message){.body = slice_of(bytes, 42)}, &message));
    bytes[0] = 0;
    EXPECT_FALSE(twopc_link_decode(&raw, &message));
    bytes[0] = TWOPC_CLOCK + 1;
    EXPECT_FALSE(twopc_link_decode(&raw, &message));
}

TEST(twopc_codec, an_operation_has_the_documented_layout)
{
    const struct slice words[] = {BYTES("get"), BYTES("")};
    struct operation operation = {
        OPERATION_CALL_WITH, OPERATION_SCRIPTED, 3, 4, BYTES("d"), words, 2};
    struct buf stream = {0};
    struct buf args = {0};
    operation_encode(&operation, &stream);
    const struct slice frame = frame_of(&stream);
    EXPECT_TRUE(slice_equal(frame, BYTES("\1\2\3\4\0\0\0\0\0\0\0\1\0\0\0d\3\0\0\0get\0\0\0\0")));
    for (uint64_t size = 0; size < frame.size; size++) /* It may end before any argument. */
        EXPECT_EQ(operation_decode(slice_of(frame.data, size), &args, &operation),
                  size == 16 || size == 23);
    EXPECT_TRUE(operation_decode(frame, &args, &operation));
    EXPECT_TRUE(operation.database == 3 && operation.number == 4 && operation.count == 2);
    EXPECT_TRUE(slice_equal(operation.args[0], words[0]) && operation.args[1].size == 0);
    stream.data[4] = OPERATION_VALIDATE + 1;
    EXPECT_FALSE(operation_decode(frame, &args, &operation));
    stream.data[4] = OPERATION_CALL;
    stream.data[6] = SPACE_DATABASES;
    EXPECT_FALSE(operation_decode(frame, &args, &operation));
    buf_close(&stream);
    buf_close(&args);
}

TEST(twopc_codec, a_result_holds_exactly_one_reply)
{
    static const char *const replies[] = {"*1\r\n:1\r\n", "", "*2\r\n:1\r\n", ":1\r\n:1\r\n",
                                          "$9\r\nx\r\n"};
    for (uint32_t i = 0; i < sizeof replies / sizeof replies[0]; i++) {
        const struct operation_result sent = {
            .hits = 1, .misses = 2, .reply = slice_text(replies[i])};
        struct operation_result result;
        struct buf stream = {0};
        operation_encode_result(&sent, &stream);
        EXPECT_EQ(operation_decode_result(frame_of(&stream), &result), i == 0);
        if (i == 0)
            EXPECT_TRUE(result.hits == 1 && result.misses == 2 &&
                        slice_equal(result.reply, sent.reply));
        buf_close(&stream);
    }
}

TEST(twopc_codec, a_damaged_intent_is_rejected)
{
    const struct intent stored = {
        .wide_databases = 3, .flushed_databases = 2, .locks = BYTES("\17\1\0\0\0k")};
    struct intent intent;
    struct buf record = {0};
    intent_encode(&stored, &record);
    for (uint64_t size = 0; size <= record.size; size++)
        EXPECT_EQ(intent_decode(slice_of(record.data, size), &intent), size == record.size);
    EXPECT_TRUE(intent.wide_databases == 3 && intent.flushed_databases == 2);
    EXPECT_TRUE(slice_equal(intent.locks, stored.locks));
    buf_u8(&record, 0); /* A truncated effect. */
    EXPECT_FALSE(intent_decode(buf_slice(&record), &intent));
    record.size--;
    record.data[record.size - stored.locks.size] = SPACE_DATABASES;
    EXPECT_FALSE(intent_decode(buf_slice(&record), &intent));
    buf_close(&record);
}

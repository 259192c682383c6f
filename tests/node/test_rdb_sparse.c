/* Strings with holes in the RDB format, compared with the decoder of whole strings. */
#include "node/types/rdb_sparse.h"

#include "storage/base/prng.h"
#include "storage/format/string_chunk.h"
#include "tests/test.h"

static struct buf payload, window;
static const struct rdb_scratch room = {.value = &window, .size_max = MIB};

/* Encodes @data as the only contents of a string of @size bytes. The pieces of the first pass have @step bytes. */
static struct rdb_value encode(uint64_t size, struct rdb_extent data, uint64_t step)
{
    const struct rdb_writer writer = {.out = &payload, .room = &room};
    struct rdb_value value;
    payload.size = 0;
    for (struct rdb_sparse_writer string = {.to = &writer, .size = size};
         rdb_sparse_next_pass(&string); step += 7) {
        for (uint64_t at = 0; at < data.bytes.size; at += step) {
            const uint64_t left = data.bytes.size - at;
            const struct slice piece = slice_of(data.bytes.data + at, left < step ? left : step);
            rdb_sparse_write(&string, (struct rdb_extent){data.offset + at, piece});
        }
    }
    rdb_write_end(&writer);
    assert_true(rdb_payload_open(buf_slice(&payload), &room, &value));
    return value;
}

static void expect_decoded(const struct rdb_value *value, struct slice expected)
{
    struct rdb_reader reader;
    struct element whole;
    struct buf assembled = {0};
    rdb_read_begin(&reader, value, &room);
    assert_true(rdb_read(&reader, &whole));
    assert_true(slice_equal(whole.value, expected));
    assert_true(reader.in.at == reader.in.end);

    rdb_read_begin(&reader, value, &room);
    struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    memset(buf_extend(&assembled, string.size), 0, string.size);
    for (struct rdb_extent extent; rdb_sparse_read(&string, &extent);) {
        EXPECT_EQ(extent.offset % RDB_SPARSE_BLOCK_SIZE, 0);
        memcpy(assembled.data + extent.offset, extent.bytes.data, extent.bytes.size);
    }
    EXPECT_EQ(reader.status, RDB_OK);
    assert_true(slice_equal(buf_slice(&assembled), expected));
    buf_close(&assembled);
}

TEST(rdb_sparse, holes_of_every_length_are_preserved)
{
    static uint8_t bytes[3000];
    const struct slice text = slice_of(bytes, sizeof bytes);
    for (uint32_t hole = 0; hole < 600; hole++) {
        memset(bytes, 0, sizeof bytes);
        bytes[hole] = bytes[2 * hole + 1] = bytes[sizeof bytes - 1 - hole] = 1;
        const struct rdb_value value = encode(text.size, (struct rdb_extent){0, text}, KIB);
        assert_true(value.body.size < 100);
        expect_decoded(&value, text);
    }
}

TEST(rdb_sparse, random_strings_are_preserved_and_do_not_grow)
{
    static uint8_t bytes[200 * KIB];
    struct prng prng = prng_seed(1);
    for (uint32_t round = 0; round < 100; round++) {
        const struct slice text = slice_of(bytes, 1 + prng_below(&prng, sizeof bytes >> round % 9));
        memset(bytes, 0, text.size);
        for (uint64_t at = 0; at < text.size; at += 1 + prng_below(&prng, 1u << round % 17))
            bytes[at] = (uint8_t)prng_below(&prng, 256);
        const struct rdb_value value = encode(text.size, (struct rdb_extent){0, text},
                                              1u << round % 14);
        assert_true(value.body.size <= text.size + 11);
        expect_decoded(&value, text);
    }
}

TEST(rdb_sparse, a_back_reference_reaches_across_steps)
{
    enum { PERIOD = 8192, MATCH_COUNT = 1000 };
    static uint8_t bytes[PERIOD + MATCH_COUNT * 264];
    for (uint32_t at = 0; at < sizeof bytes; at++) bytes[at] = (uint8_t)(at % PERIOD % 251);
    payload.size = 0;
    buf_text(&payload, "\xc3\x80");
    buf_u32(&payload, __builtin_bswap32(2 * PERIOD + 3 * MATCH_COUNT));
    buf_u8(&payload, 0x80);
    buf_u32(&payload, __builtin_bswap32(sizeof bytes));
    for (uint32_t at = 0; at < PERIOD; at++) buf_u16(&payload, (uint16_t)(bytes[at] << 8));
    for (uint32_t i = 0; i < MATCH_COUNT; i++) buf_text(&payload, "\xff\xff\xff");
    expect_decoded(&(struct rdb_value){.body = buf_slice(&payload)}, slice_of(bytes, sizeof bytes));
}

TEST(rdb_sparse, the_longest_string_needs_little_memory)
{
    const uint64_t size = STRING_SIZE_MAX + STRING_OVERHANG_SIZE;
    const struct rdb_extent last = {size - 1, slice_text("x")};
    struct rdb_value value = encode(size, last, 1);
    struct rdb_reader reader;
    struct rdb_extent extent;
    assert_true(value.body.size < 6 * MIB);
    buf_close(&window);
    rdb_read_begin(&reader, &value, &room);
    struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    assert_true(rdb_sparse_read(&string, &extent));
    EXPECT_EQ(rdb_sparse_trim(extent).offset, last.offset);
    assert_false(rdb_sparse_read(&string, &extent));
    EXPECT_EQ(reader.status, RDB_OK);
    assert_true(window.capacity <= 256 * KIB);

    value = encode(size + 1, last, 1);
    rdb_read_begin(&reader, &value, &room);
    string = rdb_sparse_open(&reader);
    assert_false(rdb_sparse_read(&string, &extent));
    EXPECT_EQ(reader.status, RDB_TOO_LONG);
}

/* An RDB file reads the same through a window as from memory. */
#include <unistd.h>

#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/copy/rdb_cursor.h"
#include "node/types/rdb_inner.h"
#include "tests/test.h"

#define EOF_MARK "0123456789012345678901234567890123456789"
#define FIRST_LENGTH_OFFSET 12u

static const struct rdb_scratch room;

/* Has @count strings of @size bytes, a function library and a short key. */
static struct buf make_file(uint32_t count, uint64_t size, const char *trailer)
{
    struct buf bytes = {0};
    buf_text(&bytes, "REDIS0011");
    for (uint32_t i = 0; i < count; i++) {
        buf_append(&bytes, "\0\1k", 3);
        rdb_put_length(&bytes, size);
        memset(buf_extend(&bytes, size), (int)(1 + i % 255), size);
    }
    buf_append(&bytes, "\365\4code\0\1z\1v\377", 12);
    buf_u64(&bytes, rdb_checksum_update(0, buf_slice(&bytes)));
    buf_text(&bytes, trailer);
    return bytes;
}

static struct rdb_input spool(const struct buf *bytes)
{
    struct rdb_input input = {.spool = temporary_file_create(temporary_root()),
                              .size = bytes->size};
    CHECK(temporary_file_append(input.spool, buf_slice(bytes)));
    return input;
}

/* Takes @bytes. Returns the largest window that a call left. */
static uint64_t compare(struct buf bytes)
{
    struct rdb_input input = spool(&bytes);
    struct rdb_cursor cursor = {0};
    struct rdb_file file;
    struct rdb_entry expected, entry;
    uint64_t window_size = 0;
    rdb_file_begin(&file, buf_slice(&bytes));
    rdb_cursor_begin(&cursor, &input);
    file.functions = &(struct buf){0};
    cursor.file.functions = &(struct buf){0};
    for (bool has_entry = true; has_entry;) {
        has_entry = rdb_file_next(&file, &room, &expected);
        EXPECT_EQ(rdb_cursor_next(&cursor, &room, &entry), has_entry);
        EXPECT_TRUE(!has_entry || slice_equal(entry.value.body, expected.value.body));
        if (cursor.window.size > window_size) window_size = cursor.window.size;
    }
    EXPECT_EQ(strcmp(cursor.file.wrong != NULL ? cursor.file.wrong : "",
                     file.wrong != NULL ? file.wrong : ""),
              0);
    EXPECT_EQ(cursor.file.functions->size, file.functions->size);
    if (file.wrong == NULL)
        EXPECT_EQ(rdb_cursor_checksum(&cursor, cursor.offset - 8, &room), file.checksum);
    buf_close(file.functions);
    buf_close(cursor.file.functions);
    rdb_cursor_close(&cursor);
    temporary_file_destroy(input.spool);
    buf_close(&bytes);
    return window_size;
}

TEST(rdb_cursor, the_window_may_end_at_any_byte)
{
    for (uint64_t size = RDB_WINDOW_SIZE - 80; size < RDB_WINDOW_SIZE - 14; size++) {
        (void)compare(make_file(1, size, EOF_MARK));
        (void)compare(make_file(1, size, EOF_MARK "x"));
    }
}

TEST(rdb_cursor, the_window_grows_only_for_a_large_value)
{
    EXPECT_EQ(compare(make_file(3000, 1000, "")), RDB_WINDOW_SIZE);
    EXPECT_LT(compare(make_file(8, MIB, "")), 3 * MIB);
    (void)compare(make_file(1, RDB_WINDOW_UNCHECKED_MAX, ""));
    (void)compare(make_file(1, RDB_WINDOW_UNCHECKED_MAX, EOF_MARK));
}

TEST(rdb_cursor, a_corrupt_length_does_not_load_the_whole_file)
{
    struct buf bytes = make_file(10, MIB, "");
    bytes.data[FIRST_LENGTH_OFFSET + 1] = 0x7F;
    EXPECT_LT(compare(bytes), RDB_WINDOW_UNCHECKED_MAX + 1);
}

TEST(rdb_cursor, a_failed_read_is_reported)
{
    struct buf bytes = make_file(1, MIB, "");
    struct rdb_input input = spool(&bytes);
    struct rdb_cursor cursor = {0};
    rdb_cursor_begin(&cursor, &input);
    EXPECT_EQ(ftruncate(input.spool->handle, 0), 0);
    EXPECT_TRUE(!rdb_cursor_next(&cursor, &room, &(struct rdb_entry){0}));
    EXPECT_TRUE(input.error != OK && cursor.file.wrong != NULL);
    rdb_cursor_close(&cursor);
    temporary_file_destroy(input.spool);
    buf_close(&bytes);
}

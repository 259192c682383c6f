/* RDB data is read from an encrypted temporary file through a small window. */
#include <sys/wait.h>
#include <unistd.h>

#include "client/kvctl/copy/spill.h"
#include "client/kvctl/ctl.h"
#include "node/types/rdb_inner.h"
#include "node/types/rdb_sparse.h"
#include "tests/test.h"

static struct spill spill;
static struct buf bytes, name, value;
static const struct rdb_scratch room = {.name = &name, .value = &value};

static void append_pattern(uint64_t size)
{
    for (uint64_t i = 0; i < size; i++) buf_u8(&bytes, (uint8_t)(i % 251));
}

static struct slice store(void)
{
    CHECK(spill_append(&spill, buf_slice(&bytes)));
    return slice_of(spill_finish(&spill), bytes.size);
}

static void clean_up(void)
{
    spill_close(&spill);
    buf_close(&bytes);
    buf_close(&name);
    buf_close(&value);
}

static void expect_view(uint64_t offset, uint64_t size)
{
    EXPECT_TRUE(slice_equal(rdb_view(&spill.source, slice_of(spill.addresses + offset, size)),
                            slice_of(bytes.data + offset, size)));
}

TEST(spill, a_view_may_cross_or_exceed_the_window)
{
    append_pattern(MIB);
    (void)store();
    for (uint64_t offset = SPILL_WINDOW_SIZE - 9; offset <= SPILL_WINDOW_SIZE; offset++) {
        expect_view(0, 1);
        expect_view(offset, 8);
    }
    expect_view(MIB - 1, 1);
    expect_view(1, MIB - 1);
    clean_up();
}

TEST(spill, a_field_stays_valid_while_its_long_value_is_read)
{
    struct rdb_reader reader;
    struct element field;
    buf_text(&bytes, "\1\4name");
    rdb_put_length(&bytes, MIB);
    append_pattern(MIB);
    rdb_read_begin(&reader,
                   &(struct rdb_value){.code = 4, .body = store(), .source = &spill.source}, &room);
    EXPECT_TRUE(rdb_read(&reader, &field));
    EXPECT_TRUE(slice_equal(field.name, slice_text("name")));
    EXPECT_TRUE(slice_equal(field.value, slice_of(bytes.data + bytes.size - MIB, MIB)));
    EXPECT_LT(spill.window.capacity, MIB);
    clean_up();
}

/* Literals of one byte take the most input for a step. */
TEST(spill, a_compressed_string_is_read_in_steps)
{
    struct rdb_reader reader;
    uint64_t size = 0;
    buf_u8(&bytes, RDB_STRING_LZF);
    rdb_put_length(&bytes, 2 * (MIB - 1) + 33);
    rdb_put_length(&bytes, MIB + 31);
    for (uint64_t i = 0; i < MIB - 1; i++) buf_append(&bytes, "\0x", 2);
    buf_u8(&bytes, 31);
    append_pattern(32);
    rdb_read_begin(&reader, &(struct rdb_value){.body = store(), .source = &spill.source}, &room);
    struct rdb_sparse_reader string = rdb_sparse_open(&reader);
    for (struct rdb_extent extent; rdb_sparse_read(&string, &extent);) size += extent.bytes.size;
    EXPECT_EQ(reader.status, RDB_OK);
    EXPECT_EQ(size, MIB + 31);
    EXPECT_LT(spill.window.capacity + value.capacity, MIB);
    clean_up();
}

TEST(spill, a_corrupt_length_does_not_load_the_whole_file)
{
    struct rdb_file file;
    buf_append(&bytes, "REDIS0011\0\1k", 12);
    rdb_put_length(&bytes, 3 * MIB);
    append_pattern(2 * MIB);
    rdb_file_begin_range(&file, &spill.source, store());
    EXPECT_TRUE(!rdb_file_next(&file, &room, &(struct rdb_entry){0}) && file.wrong != NULL);
    EXPECT_LT(spill.window.capacity + value.capacity, MIB);
    clean_up();
}

TEST(spill, a_failed_read_ends_the_process)
{
    int status = 0;
    append_pattern(MIB);
    const struct slice range = store();
    EXPECT_EQ(ftruncate(spill.file->handle, 0), 0);
    const pid_t child = fork();
    if (child == 0) {
        (void)rdb_view(&spill.source, range);
        _exit(0);
    }
    EXPECT_EQ(waitpid(child, &status, 0), child);
    EXPECT_TRUE(WIFEXITED(status) && WEXITSTATUS(status) == CTL_REFUSED);
    clean_up();
}

/* An overlay shows its changes, and its base does not. */
#include "storage/overlay_disk.h"
#include "tests/sim/sim_disk.h"
#include "tests/test.h"

#define BYTES(text) slice_of(text, sizeof(text) - 1)

static void expect_file(struct disk *disk, const char *name, struct slice expected)
{
    struct buf bytes = {0};
    EXPECT_EQ(disk_read_whole(disk, name, 100, &bytes), OK);
    EXPECT_TRUE(slice_equal(buf_slice(&bytes), expected));
    buf_close(&bytes);
}

static void expect_names(struct disk *disk, const char *folder, struct slice expected)
{
    struct buf names = {0};
    EXPECT_EQ(disk->list(disk->context, folder, &names), OK);
    EXPECT_TRUE(slice_equal(buf_slice(&names), expected));
    buf_close(&names);
}

TEST(overlay_disk, changes_stay_in_memory)
{
    static struct sim_disk sim;
    struct disk *base = &sim.disk;
    disk_file file = -1;
    sim_disk_init(&sim, 1);
    EXPECT_EQ(base->make_folder(base->context, "f"), OK);
    EXPECT_EQ(base->replace(base->context, "f/b", BYTES("stored")), OK);
    EXPECT_EQ(base->replace(base->context, "f/c", BYTES("kept")), OK);
    EXPECT_EQ(base->replace(base->context, "f/d", BYTES("removed")), OK);

    struct disk *disk = overlay_disk_create(base);
    EXPECT_EQ(disk->open(disk->context, "f/b", true, &file), OK);
    EXPECT_EQ(disk->write_sync(disk->context, file, 2, BYTES("ORE")), OK);
    struct disk_op trim = {.kind = DISK_TRIM, .file = file, .size = 3};
    struct disk_op write = {.kind = DISK_WRITE, .file = file, .offset = 6, .data = BYTES("x")};
    disk->submit(disk->context, &trim);
    disk->submit(disk->context, &write);
    disk->wait(disk->context, &write);
    EXPECT_EQ(disk->rename(disk->context, "f/b", "f/a"), OK);
    EXPECT_EQ(disk->remove(disk->context, "f/d"), OK);
    EXPECT_EQ(disk->remove(disk->context, "f/d"), ERR_NOT_FOUND);
    EXPECT_EQ(disk->create(disk->context, "f/a", 0, BYTES(""), &file), ERR_EXISTS);
    EXPECT_EQ(disk->create(disk->context, "f/g/new", 3, BYTES("n"), &file), OK);
    expect_file(disk, "f/a", BYTES("stO\0\0\0x"));
    expect_file(disk, "f/g/new", BYTES("n\0\0"));
    expect_names(disk, "f", BYTES("a\0c\0"));
    overlay_disk_destroy(disk);

    expect_file(base, "f/b", BYTES("stored"));
    expect_names(base, "f", BYTES("b\0c\0d\0"));
    sim_disk_close(&sim);
}

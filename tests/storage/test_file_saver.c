/* Tests of storage/file_saver.c. */
#include "tests/test.h"

#include "storage/file_saver.h"
#include "tests/sim/sim_disk.h"

TEST(file_saver, only_the_last_of_the_waiting_versions_is_written)
{
    struct sim_disk disk;
    uint64_t wakeup_ms = 1;
    struct file_saver saver = {.wakeup_ms = &wakeup_ms};
    sim_disk_init(&disk, 1);
    disk.is_serving = true;
    file_saver_save(&saver, &disk.disk, "file", slice_text("1"));
    file_saver_save(&saver, &disk.disk, "file", slice_text("2"));
    file_saver_save(&saver, &disk.disk, "file", slice_text("3"));
    EXPECT_TRUE(sim_disk_step(&disk));
    EXPECT_TRUE(saver.is_busy);
    EXPECT_EQ(wakeup_ms, 1);

    EXPECT_TRUE(sim_disk_step(&disk));
    EXPECT_FALSE(saver.is_busy);
    EXPECT_EQ(wakeup_ms, 0);
    EXPECT_TRUE(slice_equal(sim_disk_file(&disk, "file"), slice_text("3")));
    sim_disk_close(&disk);
}

TEST(file_saver, a_full_disk_is_reported_unless_a_later_version_fits)
{
    struct sim_disk disk;
    struct file_saver saver = {0};
    sim_disk_init(&disk, 1);
    disk.capacity = 0;
    file_saver_save(&saver, &disk.disk, "file", slice_text("1"));
    file_saver_wait(&saver);
    EXPECT_EQ(file_saver_take_error(&saver), ERR_NOSPACE);

    file_saver_save(&saver, &disk.disk, "file", slice_text("2"));
    file_saver_save(&saver, &disk.disk, "file", slice_text("3"));
    EXPECT_TRUE(sim_disk_step(&disk));
    disk.capacity = UINT64_MAX;
    file_saver_wait(&saver);
    EXPECT_EQ(file_saver_take_error(&saver), OK);
    sim_disk_close(&disk);
}

#include "tests/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_reclaim.h"

#define FILE_SIZE (HOST_RECLAIM_STEP_SIZE + 5)

static char path[32];
static int handle;
static bool urgent;

static void make(void)
{
    memcpy(path, "/tmp/kv_reclaim_XXXXXX", sizeof "/tmp/kv_reclaim_XXXXXX");
    handle = mkstemp(path);
    urgent = false;
    EXPECT_TRUE(handle >= 0);
    EXPECT_EQ(ftruncate(handle, FILE_SIZE), 0);
}

static bool is_urgent(void *context)
{
    return *(const bool *)context;
}

static uint64_t size_after_reclaim(void)
{
    struct stat status;
    host_reclaim(handle, is_urgent, &urgent);
    EXPECT_EQ(fstat(handle, &status), 0);
    return (uint64_t)status.st_size;
}

TEST(host_reclaim, file_with_another_name_stays_whole)
{
    char other[40];
    make();
    (void)snprintf(other, sizeof other, "%s.link", path);
    EXPECT_EQ(link(path, other), 0);
    EXPECT_EQ(unlink(path), 0);
    EXPECT_EQ(size_after_reclaim(), FILE_SIZE);
    EXPECT_EQ(unlink(other), 0);
    EXPECT_EQ(size_after_reclaim(), 5);
    EXPECT_EQ(close(handle), 0);
}

TEST(host_reclaim, file_that_somebody_reads_stays_whole)
{
    make();
    const int reader = open(path, O_RDONLY);
    EXPECT_TRUE(reader >= 0);
    EXPECT_EQ(unlink(path), 0);
    EXPECT_EQ(size_after_reclaim(), FILE_SIZE);
    EXPECT_EQ(close(reader), 0);
    EXPECT_EQ(size_after_reclaim(), 5);
    EXPECT_EQ(close(handle), 0);
}

TEST(host_reclaim, it_ends_without_a_pause_when_that_is_urgent)
{
    make();
    EXPECT_EQ(ftruncate(handle, (off_t)(3 * HOST_RECLAIM_STEP_SIZE + 5)), 0);
    EXPECT_EQ(unlink(path), 0);
    urgent = true;
    EXPECT_EQ(size_after_reclaim(), 2 * HOST_RECLAIM_STEP_SIZE + 5);
    urgent = false;
    EXPECT_EQ(size_after_reclaim(), 5);
    EXPECT_EQ(close(handle), 0);
}

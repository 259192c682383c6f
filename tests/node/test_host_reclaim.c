#include "tests/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/host/host_reclaim.h"

#define FILE_SIZE (HOST_RECLAIM_STEP_SIZE + 5)

static char path[32];
static int handle;

static void make(void)
{
    memcpy(path, "/tmp/kv_reclaim_XXXXXX", sizeof "/tmp/kv_reclaim_XXXXXX");
    handle = mkstemp(path);
    EXPECT_TRUE(handle >= 0);
    EXPECT_EQ(ftruncate(handle, FILE_SIZE), 0);
}

static uint64_t size_after_reclaim(void)
{
    struct stat status;
    host_reclaim(handle);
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

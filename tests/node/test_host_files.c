/* Files that the store has open and the system has not. */
#include "tests/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_files.h"

#define COUNT 40
#define OPEN_MAX 5u
#define FLAGS (O_RDWR | O_CLOEXEC)

struct fixture {
    char path[64];
    struct host_files files;
    disk_file list[COUNT];
};

static void name_of(int at, char name[16])
{
    (void)snprintf(name, 16, "f%d", at);
}

/* COUNT files, each with its number in it. */
static void start(struct fixture *f)
{
    char name[16];
    memcpy(f->path, "/tmp/kv_files_XXXXXX", sizeof "/tmp/kv_files_XXXXXX");
    EXPECT_TRUE(mkdtemp(f->path) != NULL);
    const int folder = open(f->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    EXPECT_TRUE(folder >= 0);
    host_files_init(&f->files, folder, OPEN_MAX);
    for (int i = 0; i < COUNT; i++) {
        name_of(i, name);
        const int handle = host_files_openat(&f->files, name, FLAGS | O_CREAT | O_EXCL);
        EXPECT_EQ(pwrite(handle, &i, sizeof i, 0), sizeof i);
        EXPECT_EQ(host_files_add(&f->files, name, FLAGS | O_CREAT | O_EXCL, handle, &f->list[i]),
                  OK);
    }
}

static void stop(struct fixture *f)
{
    char name[16];
    for (int i = 0; i < COUNT; i++) {
        name_of(i, name);
        bool is_unlinked = false;
        if (f->list[i] >= 0) (void)close(host_files_detach(&f->files, f->list[i], &is_unlinked));
        (void)unlinkat(f->files.folder, name, 0);
    }
    EXPECT_EQ(f->files.open_count, 0);
    (void)close(f->files.folder);
    host_files_destroy(&f->files);
    EXPECT_EQ(rmdir(f->path), 0);
}

/* What the file says; -1: it cannot be had. */
static int number_in(struct fixture *f, int at)
{
    enum err err;
    int number = -1;
    const int handle = host_files_acquire(&f->files, f->list[at], false, &err);
    if (handle < 0) return -1;
    EXPECT_EQ(pread(handle, &number, sizeof number, 0), sizeof number);
    host_files_release(&f->files, f->list[at]);
    return number;
}

struct racer {
    struct fixture *fixture;
    enum err err;
};

static void *acquire_first(void *argument)
{
    struct racer *racer = argument;
    struct fixture *f = racer->fixture;
    if (host_files_acquire(&f->files, f->list[0], false, &racer->err) >= 0)
        host_files_release(&f->files, f->list[0]);
    return NULL;
}

/* A FIFO stands for the re-encrypted copy, and holds the reader in open(). */
TEST(host_files, a_reader_survives_a_replacement_while_it_reopens_the_file)
{
    struct fixture f;
    struct racer racer = {.fixture = &f};
    pthread_t thread;
    start(&f);
    const int folder = f.files.folder;
    EXPECT_EQ(f.files.list[f.list[0]].handle, -1);
    f.files.list[f.list[0]].flags = O_RDONLY | O_CLOEXEC;
    EXPECT_EQ(mkfifoat(folder, "copy", 0600), 0);
    EXPECT_EQ(renameat(folder, "f0", folder, "original"), 0);
    EXPECT_EQ(linkat(folder, "copy", folder, "f0", 0), 0);
    EXPECT_EQ(pthread_create(&thread, NULL, acquire_first, &racer), 0);
    (void)usleep(100000);

    EXPECT_EQ(renameat(folder, "original", folder, "f0"), 0);
    host_files_before_unlink(&f.files, "f0");
    EXPECT_EQ(renameat(folder, "copy", folder, "f0"), 0);
    const int writer = openat(folder, "f0", FLAGS);
    EXPECT_EQ(pthread_join(thread, NULL), 0);
    EXPECT_EQ(close(writer), 0);
    EXPECT_EQ(racer.err, OK);
    EXPECT_EQ(number_in(&f, 0), 0);
    stop(&f);
}

TEST(host_files, few_are_open_and_all_can_be_used)
{
    struct fixture f;
    enum err err;
    start(&f);
    EXPECT_LE(f.files.open_count, OPEN_MAX);
    for (int i = 0; i < 3 * COUNT; i++) {
        EXPECT_EQ(number_in(&f, i * 7 % COUNT), i * 7 % COUNT);
        EXPECT_LE(f.files.open_count, OPEN_MAX);
    }
    /* Who may not wait is told so. */
    uint32_t quick = 0;
    for (int i = 0; i < COUNT; i++) {
        if (host_files_acquire(&f.files, f.list[i], true, &err) < 0) {
            EXPECT_EQ(err, ERR_AGAIN);
            continue;
        }
        host_files_release(&f.files, f.list[i]);
        quick++;
    }
    EXPECT_TRUE(quick > 0 && quick <= OPEN_MAX);
    stop(&f);
}

TEST(host_files, only_sequential_misses_are_read_ahead)
{
    static const uint64_t steps[][2] = {
        {1000000, 300}, {40960, 300},    {45056, 8192},    {46000, 300},     {53248, 16384},
        {69632, 32768}, {102400, 65536}, {167936, 131072}, {299008, 131072}, {900000, 300}};
    struct fixture f;
    enum err err;
    start(&f);
    EXPECT_TRUE(host_files_acquire(&f.files, f.list[0], false, &err) >= 0);
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++)
        EXPECT_EQ(host_files_plan_read(&f.files, f.list[0], steps[i][0], 300), steps[i][1]);
    host_files_release(&f.files, f.list[0]);
    stop(&f);
}

TEST(host_files, those_in_use_or_written_stay_open)
{
    struct fixture f;
    enum err err;
    start(&f);
    const int used = host_files_acquire(&f.files, f.list[1], false, &err);
    const int written = host_files_acquire(&f.files, f.list[2], false, &err);
    host_files_synced(&f.files, f.list[2], false);
    host_files_release(&f.files, f.list[2]);
    for (int i = 3; i < COUNT; i++) EXPECT_EQ(number_in(&f, i), i);
    EXPECT_EQ(f.files.list[f.list[1]].handle, used);
    EXPECT_EQ(f.files.list[f.list[2]].handle, written);
    host_files_release(&f.files, f.list[1]);
    host_files_synced(&f.files, f.list[2], true);
    for (int i = 3; i < COUNT; i++) EXPECT_EQ(number_in(&f, i), i);
    EXPECT_EQ(f.files.list[f.list[1]].handle, -1);
    EXPECT_EQ(f.files.list[f.list[2]].handle, -1);
    stop(&f);
}

TEST(host_files, a_file_without_its_name_is_kept)
{
    struct fixture f;
    start(&f);
    for (int i = 0; i < 10; i++) {
        char name[16];
        name_of(i, name);
        host_files_before_unlink(&f.files, name);
        EXPECT_EQ(i % 2 == 0 ? unlinkat(f.files.folder, name, 0)
                             : renameat(f.files.folder, "f39", f.files.folder, name),
                  i == 1 || i % 2 == 0 ? 0 : -1);
    }
    for (int i = 10; i < COUNT - 1; i++) EXPECT_EQ(number_in(&f, i), i);
    for (int i = 0; i < 10; i++) EXPECT_EQ(number_in(&f, i), i);
    stop(&f);
}

/* Behind our back: what is there now is not what was opened. */
TEST(host_files, another_file_under_the_name_is_not_taken_for_it)
{
    struct fixture f;
    start(&f);
    EXPECT_EQ(number_in(&f, 30), 30);
    EXPECT_EQ(f.files.list[f.list[1]].handle, -1);
    EXPECT_EQ(renameat(f.files.folder, "f2", f.files.folder, "f1"), 0);
    EXPECT_EQ(number_in(&f, 1), -1);
    EXPECT_EQ(number_in(&f, 2), -1);
    EXPECT_EQ(number_in(&f, 3), 3);
    stop(&f);
}

/* Fewer than files.open_max: what is idle, and only read, makes way for what is opened. */
TEST(host_files, the_system_gives_fewer_handles_than_expected)
{
    struct fixture f;
    struct rlimit before;
    start(&f);
    f.files.open_max = COUNT;
    for (int i = 0; i < COUNT; i++) f.files.list[f.list[i]].flags = O_RDONLY | O_CLOEXEC;
    for (int i = 0; i < COUNT; i++) EXPECT_EQ(number_in(&f, i), i);
    EXPECT_EQ(f.files.open_count, COUNT);
    EXPECT_EQ(getrlimit(RLIMIT_NOFILE, &before), 0);
    struct rlimit small = before;
    small.rlim_cur = 10;
    EXPECT_EQ(setrlimit(RLIMIT_NOFILE, &small), 0);
    const int another = host_files_openat(&f.files, "f0", O_RDONLY | O_CLOEXEC);
    EXPECT_TRUE(another >= 0);
    for (int i = 0; i < COUNT; i++) EXPECT_EQ(number_in(&f, i), i);
    EXPECT_EQ(setrlimit(RLIMIT_NOFILE, &before), 0);
    (void)close(another);
    stop(&f);
}

#include "tests/test.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <uv.h>

#include "node/server/host/host_page_cache.h"
#include "node/server/host/host_process.h"
#include "storage/base/limits.h"

#define SIZE (4 * MIB)

static uint8_t content[SIZE], got[SIZE];

static int fill(int handle)
{
    for (uint64_t i = 0; i < SIZE; i++) content[i] = (uint8_t)(i % 251);
    EXPECT_EQ(pwrite(handle, content, SIZE, 0), SIZE);
    EXPECT_EQ(fsync(handle), 0);
    return handle;
}

/* Unlike /tmp, this directory is on a disk. */
static int create_on_disk(void)
{
    char path[] = "/var/tmp/kv_pages_XXXXXX";
    const int handle = mkstemp(path);
    EXPECT_EQ(unlink(path), 0);
    return fill(handle);
}

static void expect_cached_reads(enum host_residency method, int handle)
{
    static const uint64_t ranges[][2] = {{0, 1}, {4095, 2}, {SIZE - 300, 300}, {5, 2 * MIB}};
    for (size_t i = 0; i < sizeof ranges / sizeof ranges[0]; i++) {
        EXPECT_TRUE(host_page_cache_read(method, handle, ranges[i][0], got, ranges[i][1]));
        EXPECT_BYTES(got, content + ranges[i][0], ranges[i][1]);
    }
    EXPECT_FALSE(host_page_cache_read(method, handle, SIZE - 1, got, 2));
    EXPECT_FALSE(host_page_cache_read(method, handle, UINT64_MAX - 1, got, 3));
}

/* The exit code of a child whose filter forbids both checks. Only the first call in a process tries them. */
static int choose_under_filter(uint32_t verdict)
{
    const uint32_t cachestat_number = 451;
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_mincore, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, cachestat_number, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, verdict),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog filter = {.len = 5, .filter = steps};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return 1;
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) return 2;
    return host_page_cache_method(memfd_create("pages", 0)) == HOST_RESIDENCY_UNKNOWN ? 0 : 3;
}

TEST(host_page_cache, a_filter_that_forbids_the_checks_does_not_kill_the_process)
{
    const uint32_t verdicts[] = {SECCOMP_RET_ERRNO | EPERM, SECCOMP_RET_KILL_PROCESS};
    for (uint32_t i = 0; i < 2; i++) {
        int status = -1;
        const pid_t child = fork();
        if (child == 0) _exit(choose_under_filter(verdicts[i]));
        EXPECT_EQ(waitpid(child, &status, 0), child);
        EXPECT_EQ(status, 0);
    }
}

TEST(host_page_cache, cached_bytes_are_read_on_a_disk_and_on_tmpfs)
{
    const int handles[] = {create_on_disk(), fill(memfd_create("pages", 0))};
    for (uint32_t i = 0; i < 2; i++) {
        expect_cached_reads(host_page_cache_method(handles[i]), handles[i]);
        expect_cached_reads(HOST_RESIDENCY_MINCORE, handles[i]);
        EXPECT_FALSE(host_page_cache_read(HOST_RESIDENCY_UNKNOWN, handles[i], 0, got, 1));
        EXPECT_EQ(close(handles[i]), 0);
    }
}

static long blocks_read(void)
{
    struct rusage usage;
    EXPECT_EQ(getrusage(RUSAGE_THREAD, &usage), 0);
    return usage.ru_inblock;
}

TEST(host_page_cache, a_miss_starts_no_io)
{
    const int handle = create_on_disk();
    const enum host_residency methods[] = {host_page_cache_method(handle), HOST_RESIDENCY_MINCORE};
    for (uint32_t i = 0; i < 2; i++) expect_cached_reads(methods[i], handle);
    EXPECT_EQ(posix_fadvise(handle, SIZE / 2, 0, POSIX_FADV_DONTNEED), 0);

    const long before = blocks_read();
    for (uint32_t i = 0; i < 2; i++) {
        EXPECT_FALSE(host_page_cache_read(methods[i], handle, 3 * MIB, got, 300));
        EXPECT_FALSE(host_page_cache_read(methods[i], handle, 0, got, SIZE / 2 + 1));
    }
    EXPECT_EQ(blocks_read(), before);
    EXPECT_EQ(close(handle), 0);
}

TEST(host_process, pages_of_files_do_not_count_as_resident)
{
    size_t all = 0;
    const int handle = create_on_disk();
    uint8_t *bytes = mmap(NULL, SIZE, PROT_READ, MAP_SHARED, handle, 0);
    EXPECT_BYTES(bytes, content, SIZE);
    const uint64_t own = host_process_resident_size();
    EXPECT_EQ(uv_resident_set_memory(&all), 0);
    EXPECT_LT(0, own);
    EXPECT_LT(own + SIZE / 2, all);
    EXPECT_EQ(munmap(bytes, SIZE), 0);
    EXPECT_EQ(close(handle), 0);
}

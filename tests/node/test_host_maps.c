/* Reads through maps: of files that are cached or not, that grow, are cut, and are closed. */
#include "tests/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "node/server/host/host_maps.h"
#include "storage/base/limits.h"
#include "storage/base/prng.h"

#define SIZE (1u * MIB)
#define FLAGS (O_RDWR | O_CLOEXEC)
#define WAITS_MAX 60000u /* of a millisecond */

struct fixture {
    char path[64];
    uv_loop_t loop; /* It never runs: its time stands until a test updates it. */
    struct host_files files;
    struct host_maps maps;
    disk_file file;
    int handle; /* another one of that file */
    uint8_t salt;
};

static uint8_t byte_at(const struct fixture *f, uint64_t offset)
{
    return (uint8_t)(offset % 251 + f->salt);
}

static void fill(const struct fixture *f, uint64_t offset)
{
    static uint8_t bytes[SIZE];
    for (uint64_t i = 0; i < SIZE; i++) bytes[i] = byte_at(f, offset + i);
    EXPECT_EQ(pwrite(f->handle, bytes, SIZE, (off_t)offset), SIZE);
}

static void add_file(struct fixture *f)
{
    f->salt++;
    f->handle = openat(f->files.folder, "f", FLAGS | O_CREAT | O_EXCL, 0600);
    fill(f, 0);
    EXPECT_EQ(host_files_add(&f->files, "f", FLAGS, dup(f->handle), &f->file), OK);
}

static void remove_file(struct fixture *f)
{
    host_maps_forget(&f->maps, f->file);
    host_files_close(&f->files, f->file);
    (void)close(f->handle);
    EXPECT_EQ(unlinkat(f->files.folder, "f", 0), 0);
}

static void start(struct fixture *f, uint64_t size_max)
{
    *f = (struct fixture){.path = "/tmp/kv_maps_XXXXXX"};
    EXPECT_TRUE(mkdtemp(f->path) != NULL);
    EXPECT_EQ(uv_loop_init(&f->loop), 0);
    host_files_init(&f->files, open(f->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), 8);
    host_maps_init(&f->maps, &f->files);
    host_maps_allow(&f->maps, &f->loop, size_max);
    add_file(f);
}

static void stop(struct fixture *f)
{
    remove_file(f);
    EXPECT_EQ(f->maps.size, 0);
    host_maps_close(&f->maps);
    (void)close(f->files.folder);
    host_files_destroy(&f->files);
    EXPECT_EQ(uv_loop_close(&f->loop), 0);
    EXPECT_EQ(rmdir(f->path), 0);
}

/* What is given must be right. */
static enum err read_now(struct fixture *f, uint64_t offset, uint64_t size)
{
    static uint8_t bytes[SIZE];
    const enum err err = host_maps_read(&f->maps, f->file, offset, bytes, size);
    uint64_t right = 0;
    while (err == OK && right < size && bytes[right] == byte_at(f, offset + right)) right++;
    EXPECT_EQ(right, err == OK ? size : 0);
    return err;
}

/* By a copy, even if this process has just had to wait for a page of its own code. */
static enum err read_trusting(struct fixture *f, uint64_t offset, uint64_t size)
{
    f->maps.fallback_until_ms = 0;
    return read_now(f, offset, size);
}

/* Mappings of files of the fixture that the system knows. */
static uint32_t mapped_count(const struct fixture *f)
{
    char line[512];
    uint32_t count = 0;
    FILE *maps = fopen("/proc/self/maps", "re");
    while (fgets(line, sizeof line, maps) != NULL) count += strstr(line, f->path) != NULL;
    (void)fclose(maps);
    return count;
}

static bool is_in_cache(const struct fixture *f, uint64_t offset)
{
    unsigned char page = 0;
    void *bytes = mmap(NULL, 1, PROT_READ, MAP_SHARED, f->handle, (off_t)offset);
    EXPECT_EQ(mincore(bytes, 1, &page), 0);
    (void)munmap(bytes, 1);
    return (page & 1u) != 0;
}

/* Of what is not mapped. False: this file system is in memory. */
static bool evict(const struct fixture *f)
{
    EXPECT_EQ(fdatasync(f->handle), 0);
    EXPECT_EQ(posix_fadvise(f->handle, 0, 0, POSIX_FADV_DONTNEED), 0);
    return !is_in_cache(f, SIZE / 4) && !is_in_cache(f, SIZE / 2);
}

TEST(host_maps, any_bytes_of_a_cached_file_are_copied_without_its_handle)
{
    struct fixture f;
    struct prng prng = prng_seed(1);
    start(&f, SIZE);
    EXPECT_EQ(read_trusting(&f, SIZE - 1, 1), OK);
    EXPECT_EQ(mapped_count(&f), 1);
    const int handle = f.files.list[f.file].handle;
    f.files.list[f.file].handle = -1;
    for (uint32_t i = 0; i < 300; i++) {
        const uint64_t size = 1 + prng_below(&prng, HOST_MAPS_COPY_MAX);
        const uint64_t offset = i % 2 == 0 ? prng_below(&prng, SIZE - size)
                                           : SIZE / 4 - prng_below(&prng, size);
        host_maps_warm(&f.maps, f.file, offset, size);
        EXPECT_EQ(read_trusting(&f, offset, size), OK);
    }
    f.files.list[f.file].handle = handle;
    EXPECT_EQ(read_now(&f, SIZE - 1, 2), ERR_AGAIN);
    EXPECT_EQ(read_now(&f, UINT64_MAX - 1, 3), ERR_AGAIN);
    stop(&f);
}

TEST(host_maps, nothing_is_mapped_beyond_the_option_or_under_a_limit_of_addresses)
{
    struct fixture f;
    struct rlimit before;
    start(&f, SIZE - 1);
    (void)read_now(&f, 0, 100);
    EXPECT_EQ(mapped_count(&f), 0);
    stop(&f);
    start(&f, SIZE);
    EXPECT_EQ(getrlimit(RLIMIT_AS, &before), 0);
    EXPECT_EQ(setrlimit(RLIMIT_AS, &(struct rlimit){(rlim_t)1 << 62, before.rlim_max}), 0);
    (void)read_now(&f, 0, 100);
    EXPECT_EQ(setrlimit(RLIMIT_AS, &before), 0);
    EXPECT_EQ(mapped_count(&f), 0);
    stop(&f);
}

TEST(host_maps, a_closed_file_is_unmapped_and_its_number_means_the_next_one)
{
    struct fixture f;
    start(&f, SIZE);
    const disk_file first = f.file;
    EXPECT_EQ(read_trusting(&f, 5000, 300), OK);
    remove_file(&f);
    for (uint32_t i = 0; i < WAITS_MAX && mapped_count(&f) > 0; i++) uv_sleep(1);
    EXPECT_EQ(mapped_count(&f), 0);
    add_file(&f);
    EXPECT_EQ(f.file, first);
    EXPECT_EQ(read_trusting(&f, 5000, 300), OK);
    stop(&f);
}

TEST(host_maps, a_file_that_grows_is_mapped_anew)
{
    struct fixture f;
    start(&f, 2 * SIZE);
    EXPECT_EQ(read_trusting(&f, 0, 300), OK);
    fill(&f, SIZE);
    for (uint32_t i = 0; i < WAITS_MAX && f.maps.size == SIZE; i++) {
        (void)read_trusting(&f, SIZE - 100, 300);
        uv_sleep(1);
        uv_update_time(&f.loop);
    }
    EXPECT_EQ(f.maps.size, 2 * SIZE);
    EXPECT_EQ(read_trusting(&f, 2 * SIZE - 300, 300), OK);
    stop(&f);
}

TEST(host_maps, a_file_that_is_cut_under_its_map_is_no_crash)
{
    struct fixture f;
    start(&f, SIZE);
    for (uint32_t i = 0; i < 3; i++) {
        fill(&f, 0);
        EXPECT_EQ(read_trusting(&f, SIZE / 2, 300), OK);
        EXPECT_EQ(ftruncate(f.handle, 0), 0);
        EXPECT_EQ(read_trusting(&f, SIZE / 2, 300), ERR_AGAIN);
        EXPECT_NE(f.maps.fallback_until_ms, 0);
    }
    stop(&f);
}

/* Lets @ms pass and a copy fail. Returns the length of the resulting fallback period. */
static uint64_t fallback_ms_after(struct fixture *f, uint64_t ms)
{
    const uint64_t until_ms = f->maps.fallback_until_ms;
    const uint64_t fallback_ms = f->maps.fallback_ms;
    f->loop.time += ms;
    fill(f, 0);
    EXPECT_EQ(read_trusting(f, SIZE / 2, 300), OK);
    f->maps.fallback_until_ms = until_ms; /* A wait for a page of this program is not to count. */
    f->maps.fallback_ms = fallback_ms;
    EXPECT_EQ(ftruncate(f->handle, 0), 0);
    EXPECT_EQ(read_now(f, SIZE / 2, 300), ERR_AGAIN);
    return f->maps.fallback_until_ms - uv_now(&f->loop);
}

TEST(host_maps, they_are_wary_for_longer_when_it_happens_again_soon)
{
    struct fixture f;
    start(&f, SIZE);
    uint64_t ms = fallback_ms_after(&f, 4 * (uint64_t)HOST_MAPS_FALLBACK_MS);
    EXPECT_EQ(ms, HOST_MAPS_FALLBACK_MS_MIN);
    while (2 * ms < HOST_MAPS_FALLBACK_MS) {
        EXPECT_EQ(fallback_ms_after(&f, ms + 1), 2 * ms);
        ms *= 2;
    }
    EXPECT_EQ(fallback_ms_after(&f, ms + 1), HOST_MAPS_FALLBACK_MS);
    EXPECT_EQ(fallback_ms_after(&f, 4 * (uint64_t)HOST_MAPS_FALLBACK_MS),
              HOST_MAPS_FALLBACK_MS_MIN);
    stop(&f);
}

TEST(host_maps, what_is_not_cached_is_requested_and_not_waited_for)
{
    struct fixture f;
    start(&f, SIZE);
    if (evict(&f)) {
        host_maps_warm(&f.maps, f.file, SIZE / 4, 300);
        EXPECT_EQ(read_trusting(&f, SIZE / 2, 300), ERR_AGAIN);
    }
    for (uint32_t i = 0; i < WAITS_MAX; i++) {
        if (is_in_cache(&f, SIZE / 4) && is_in_cache(&f, SIZE / 2)) break;
        uv_sleep(1);
    }
    EXPECT_EQ(read_trusting(&f, SIZE / 4, 300), OK);
    EXPECT_EQ(read_trusting(&f, SIZE / 2, 300), OK);
    stop(&f);
}

TEST(host_maps, hints_at_a_file_that_was_closed_since_are_dropped)
{
    struct fixture f;
    start(&f, SIZE);
    host_maps_warm(&f.maps, f.file, SIZE / 2, 300);
    host_maps_forget(&f.maps, f.file);
    EXPECT_EQ(read_trusting(&f, SIZE / 4, 300), OK);
    stop(&f);
}

TEST(host_maps, who_reads_page_after_page_is_read_ahead_for)
{
    struct fixture f;
    const uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE);
    start(&f, SIZE);
    (void)evict(&f);
    (void)read_now(&f, SIZE / 2, 300);
    (void)read_now(&f, SIZE / 2 + page, 300);
    for (uint32_t i = 0; i < WAITS_MAX && !is_in_cache(&f, SIZE / 2 + 3 * page); i++) uv_sleep(1);
    EXPECT_TRUE(is_in_cache(&f, SIZE / 2 + 3 * page));
    stop(&f);
}

TEST(host_maps, a_wait_for_a_page_that_was_believed_cached_makes_them_wary)
{
    struct fixture f;
    start(&f, SIZE);
    for (uint32_t i = 0; i < HOST_MAPS_HINTS_MAX; i++)
        host_maps_warm(&f.maps, f.file, SIZE / 2, 300);
    if (evict(&f)) {
        EXPECT_EQ(read_trusting(&f, SIZE / 2, 300), OK);
        for (uint32_t i = 0; i < HOST_MAPS_COPIES_UNCHECKED; i++) (void)read_now(&f, SIZE / 2, 300);
        EXPECT_LT(uv_now(&f.loop), f.maps.fallback_until_ms);
    }
    stop(&f);
}

TEST(host_maps, pages_of_files_do_not_count_as_resident)
{
    struct fixture f;
    size_t all = 0;
    start(&f, SIZE);
    for (uint64_t at = 0; at < SIZE; at += 4096) EXPECT_EQ(read_trusting(&f, at, 1), OK);
    const uint64_t own = host_maps_resident();
    EXPECT_EQ(uv_resident_set_memory(&all), 0);
    EXPECT_LT(0, own);
    EXPECT_LT(own + SIZE / 2, all);
    stop(&f);
}

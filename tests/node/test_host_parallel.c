/* Parts of a start on threads: an index made so is whole, and thread sanitizer finds nothing in common. */
#include "node/server/host/host_parallel.h"

#include <errno.h>
#include <sched.h>
#include <unistd.h>

#include "node/server/host/host_process.h"
#include "storage/base/bytes.h"
#include "storage/index/keydir.h"
#include "tests/test.h"

#define KEYS 20000u
#define PARTS 4u

struct part {
    struct keydir *keys;
    struct keydir *whole;
    uint32_t number;
    uint32_t runs;
};

static struct slice key_of(uint64_t number, uint8_t bytes[16])
{
    memset(bytes, 'k', 16);
    put_u64(bytes + 4, number * 0x9E3779B97F4A7C15u);
    return slice_of(bytes, 12 + number % 5);
}

static void load(void *context)
{
    struct part *part = context;
    uint8_t bytes[16];
    part->runs++;
    for (uint64_t i = 0; i < 2 * KEYS; i++) {
        const struct slice key = key_of(i % KEYS, bytes);
        if (keydir_partition(part->keys, key, PARTS) != part->number) continue;
        keydir_put(part->keys, key, key, 0, i + 1, i % 3, (struct place){.file = 1}, NULL);
        if (i % 7 == 0) (void)keydir_remove(part->keys, key, NULL);
    }
    keydir_bulk_sort(part->keys);
}

static void build(void *context)
{
    const struct part *part = context;
    keydir_bulk_build(part->whole, part->number, PARTS);
}

TEST(host_parallel, threads_make_an_index_of_parts)
{
    struct part parts[PARTS];
    struct keydir *others[PARTS];
    void *list[PARTS];
    uint8_t bytes[16];
    EXPECT_TRUE(host_parallel_usable_cpus() > 0);
    for (uint32_t i = 0; i < PARTS; i++) {
        parts[i] = (struct part){.keys = keydir_create(3), .number = i};
        keydir_bulk_begin(parts[i].keys, KEYS);
        parts[i].whole = parts[0].keys;
        others[i] = parts[i].keys;
        list[i] = &parts[i];
    }
    host_parallel(NULL, load, list, PARTS);
    for (uint32_t i = 0; i < PARTS; i++) EXPECT_EQ(parts[i].runs, 1);
    keydir_bulk_join(parts[0].keys, others + 1, PARTS - 1);
    host_parallel(NULL, build, list, PARTS);
    keydir_bulk_end(parts[0].keys);
    keydir_check(parts[0].keys);
    uint64_t count = 0;
    for (uint64_t i = 0; i < KEYS; i++) {
        const bool is_there = keydir_find(parts[0].keys, key_of(i, bytes)) != NULL;
        EXPECT_EQ(is_there, (i + KEYS) % 7 != 0);
        count += is_there;
    }
    EXPECT_EQ(keydir_count(parts[0].keys), count);
    keydir_destroy(parts[0].keys);
}

static void count_one(void *context)
{
    ++*(uint32_t *)context;
}

TEST(host_parallel, more_parts_than_threads_run_once_each)
{
    uint32_t runs[3 * HOST_PARALLEL_MAX + 1] = {0};
    void *list[3 * HOST_PARALLEL_MAX + 1];
    for (uint32_t i = 0; i <= 3 * HOST_PARALLEL_MAX; i++) list[i] = &runs[i];
    host_parallel(NULL, count_one, list, 3 * HOST_PARALLEL_MAX + 1);
    for (uint32_t i = 0; i <= 3 * HOST_PARALLEL_MAX; i++) EXPECT_EQ(runs[i], 1);
}

/* The machine that sched_getaffinity() reports in this program. */
static struct {
    uint32_t possible_count;
    uint32_t allowed_count; /* the highest-numbered ones */
    int error;
} machine = {.possible_count = 2, .allowed_count = 2};

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *mask)
{
    (void)pid;
    errno = size * 8 < machine.possible_count ? EINVAL : machine.error;
    if (errno != 0) return -1;
    CPU_ZERO_S(size, mask);
    for (uint32_t i = 1; i <= machine.allowed_count; i++) {
        CPU_SET_S(machine.possible_count - i, size, mask);
    }
    return 0;
}

TEST(host_parallel, cpus_are_counted_in_an_affinity_mask_of_any_size)
{
    const uint32_t counts[][2] = {{1, 1}, {16, 5}, {1024, 1024}, {1025, 3}, {8192, 5000}};
    const uint32_t quota = host_process_quota("");
    for (uint32_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        machine.possible_count = counts[i][0];
        machine.allowed_count = counts[i][1];
        EXPECT_EQ(host_parallel_cpu_count(), counts[i][1]);
        EXPECT_EQ(host_parallel_usable_cpus(), quota < counts[i][1] ? quota : counts[i][1]);
    }
}

TEST(host_parallel, online_cpus_are_counted_when_the_mask_cannot_be_read)
{
    const int errors[] = {EPERM, EINVAL};
    for (uint32_t i = 0; i < 2; i++) {
        machine.error = errors[i];
        EXPECT_EQ(host_parallel_cpu_count(), sysconf(_SC_NPROCESSORS_ONLN));
    }
    machine.error = 0;
}

#include "node/server/host/host_process.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <uv.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/base/mem_cache.h"

#define SPARE_MARGIN 16u               /* This part of a machine or cgroup is never spare. */
#define SPARE_BIAS (UINT64_C(1) << 60) /* Keeps a shortage positive. */

/* Like the page cache, the value cache fills free memory and gives way, so it must not raise alerts. Some of its pages
 * may be untouched or swapped out, so no more than the excess over the heap is deducted. */
static uint64_t resident_size_without_cache(void)
{
    const uint64_t resident = host_process_resident_size();
    const uint64_t heap = mem_used(), cache = mem_cache_used();
    if (resident <= heap) return resident;
    return resident - heap > cache ? resident - cache : heap;
}

/* For INFO. All but the last two are set before a second core exists. */
static struct {
    char executable[PATH_MAX], config_file[PATH_MAX];
    bool is_supervised;
    _Atomic uint64_t spawn_count, spawn_us;
} facts;

void host_process_note_config_file(const char *path)
{
    if (facts.config_file[0] == 0 && realpath(path, facts.config_file) == NULL)
        (void)snprintf(facts.config_file, sizeof facts.config_file, "%s", path);
}

void host_process_note_supervised(void)
{
    facts.is_supervised = true;
}

void host_process_note_spawn(uint64_t duration_us)
{
    facts.spawn_count++;
    facts.spawn_us = duration_us;
}

static void read_usage(int who, uint64_t *user_us, uint64_t *system_us)
{
    struct rusage usage;
    if (getrusage(who, &usage) != 0) return;
    *user_us = (uint64_t)usage.ru_utime.tv_sec * 1000000 + (uint64_t)usage.ru_utime.tv_usec;
    *system_us = (uint64_t)usage.ru_stime.tv_sec * 1000000 + (uint64_t)usage.ru_stime.tv_usec;
}

static void net_process(void *context, struct net_process *process)
{
    (void)context;
    *process = (struct net_process){.id = (uint64_t)getpid(),
                                    .spawn_count = facts.spawn_count,
                                    .spawn_us = facts.spawn_us,
                                    .executable = facts.executable,
                                    .config_file = facts.config_file,
                                    .is_supervised = facts.is_supervised};
    process->resident_size = resident_size_without_cache();
    const long pages = sysconf(_SC_PHYS_PAGES);
    if (pages > 0) process->host_memory_size = (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE);
    read_usage(RUSAGE_THREAD, &process->thread_user_us, &process->thread_system_us);
    read_usage(RUSAGE_SELF, &process->user_us, &process->system_us);
    read_usage(RUSAGE_CHILDREN, &process->children_user_us, &process->children_system_us);
}

static bool net_files(void *context, uint64_t *open_count, uint64_t *open_max)
{
    struct rlimit limit;
    struct stat status;
    (void)context;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || stat("/proc/self/fd", &status) != 0) return false;
    *open_max = limit.rlim_cur;
    *open_count = (uint64_t)status.st_size; /* since Linux 6.2 */
    if (*open_count > 0) return true;
    DIR *folder = opendir("/proc/self/fd");
    if (folder == NULL) {
        *open_count = *open_max;
        return errno == EMFILE;
    }
    for (const struct dirent *entry = readdir(folder); entry != NULL; entry = readdir(folder)) {
        *open_count += entry->d_name[0] != '.';
    }
    *open_count -= 1; /* the directory's own descriptor */
    (void)closedir(folder);
    return true;
}

static uint64_t net_clock_ns(void *context)
{
    (void)context;
    return uv_hrtime();
}

static uint64_t net_boot_ms(void *context)
{
    struct timespec now;
    (void)context;
    CHECK(clock_gettime(CLOCK_BOOTTIME, &now) == 0);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

uint64_t host_process_busy_ns(void)
{
    struct timespec busy;
    if (clock_gettime(CLOCK_THREAD_CPUTIME_ID, &busy) != 0) return 0;
    return (uint64_t)busy.tv_sec * 1000000000 + (uint64_t)busy.tv_nsec;
}

uint64_t host_process_random(void)
{
    uint64_t number = 0;
    while (getrandom(&number, sizeof number, 0) != (ssize_t)sizeof number) CHECK(errno == EINTR);
    return number;
}

static uint64_t net_busy_ns(void *context)
{
    (void)context;
    return host_process_busy_ns();
}

void host_process_bind(struct net *net)
{
    /* The path stays empty without /proc. */
    if (facts.executable[0] == 0 && realpath("/proc/self/exe", facts.executable) == NULL)
        facts.executable[0] = 0;
    net->process = net_process;
    net->files = net_files;
    net->clock_ns = net_clock_ns;
    net->busy_ns = net_busy_ns;
    net->boot_ms = net_boot_ms;
}

/* ---- control groups: cgroup-v2.rst and sched-bwc.rst of Linux' documentation ----------------------------- */

/* Reads up to two numbers. A field that is not a number, such as "max", gives 0. */
static void read_numbers(const char *folder, const char *name, long long *first, long long *second)
{
    char path[PATH_MAX + 32];
    char line[64] = "";
    char *rest = NULL;
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    FILE *file = fopen(path, "re");
    if (file != NULL && fgets(line, sizeof line, file) == NULL) line[0] = 0;
    if (file != NULL) (void)fclose(file);
    *first = strtoll(line, &rest, 10);
    if (second != NULL) *second = strtoll(rest, NULL, 10);
}

static uint64_t read_quota(const char *folder)
{
    long long quota_us = 0;
    long long period_us = 0;
    read_numbers(folder, "cpu.max", &quota_us, &period_us);
    if (quota_us <= 0) {
        read_numbers(folder, "cpu.cfs_quota_us", &quota_us, NULL);
        read_numbers(folder, "cpu.cfs_period_us", &period_us, NULL);
    }
    if (quota_us <= 0 || period_us <= 0) return UINT64_MAX;
    return quota_us < period_us ? 1 : (uint64_t)(quota_us / period_us);
}

/* Returns the sum of the numbers after the NULL-terminated @labels in a file such as memory.stat. */
static uint64_t read_fields(const char *folder, const char *name, const char *const *labels)
{
    char path[PATH_MAX + 32];
    char line[128];
    uint64_t sum = 0;
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) return 0;
    while (fgets(line, sizeof line, file) != NULL) {
        for (const char *const *label = labels; *label != NULL; label++) {
            if (strncmp(line, *label, strlen(*label)) == 0)
                sum += strtoull(line + strlen(*label), NULL, 10);
        }
    }
    (void)fclose(file);
    return sum;
}

static uint64_t read_field(const char *folder, const char *name, const char *label)
{
    return read_fields(folder, name, (const char *const[]){label, NULL});
}

/* Version 1 reports the lowest limit of all ancestors, including those outside the container's namespace. */
static uint64_t read_hierarchical_limit(const char *folder)
{
    const uint64_t limit = read_field(folder, "memory.stat", "hierarchical_memory_limit ");
    return limit > 0 ? limit : UINT64_MAX;
}

/* Above memory.high the kernel throttles the process, which stalls the node. */
static uint64_t read_memory_limit(const char *folder)
{
    static const char *const names[] = {"memory.max", "memory.high", "memory.limit_in_bytes"};
    uint64_t least = UINT64_MAX;
    long long size = 0;
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        read_numbers(folder, names[i], &size, NULL);
        if (size > 0 && (uint64_t)size < least) least = (uint64_t)size;
    }
    /* The kernel sums memory.stat over all descendants, so skip it in version 2 and at the root of the machine, which
     * alone has a release_agent. */
    char path[PATH_MAX + 32];
    (void)snprintf(path, sizeof path, "%s/release_agent", folder);
    if (size <= 0 || access(path, F_OK) == 0) return least;
    const uint64_t inherited = read_hierarchical_limit(folder);
    return inherited < least ? inherited : least;
}

static uint64_t read_memory_less_sockets(const char *folder)
{
    const uint64_t limit = read_memory_limit(folder);
    /* The kernel sums memory.stat over all descendants, so skip it without a limit. Version 1 shows none as 2^63. */
    if (limit > INT64_MAX / 2) return limit;
    const uint64_t sockets = read_field(folder, "memory.stat", "sock ");
    return sockets < limit ? limit - sockets : 0;
}

static uint64_t read_memory_used(const char *folder)
{
    /* What the kernel cannot reclaim, in version 2 and in version 1. */
    static const char *const labels[] = {"anon ", "shmem ", "sock ", NULL};
    static const char *const old_labels[] = {"total_rss ", "total_shmem ", NULL};
    const uint64_t used = read_fields(folder, "memory.stat", old_labels);
    return used > 0 ? used : read_fields(folder, "memory.stat", labels);
}

/* Returns SPARE_BIAS plus the spare memory. */
static uint64_t read_memory_spare(const char *folder)
{
    const uint64_t limit = read_memory_limit(folder);
    if (limit > INT64_MAX / 2) return UINT64_MAX;
    return SPARE_BIAS + limit - limit / SPARE_MARGIN - read_memory_used(folder);
}

static uint64_t read_memory_available(const char *folder)
{
    const uint64_t limit = read_memory_limit(folder);
    if (limit > INT64_MAX / 2) return UINT64_MAX;
    const uint64_t used = read_memory_used(folder);
    return limit > used ? limit - used : 0;
}

/* Returns the minimum of @least and the limits of the process's cgroup for @controller and of its ancestors. A
 * container may see only its own cgroup, at the top. */
static uint64_t cgroup_limit(const char *root, const char *controller,
                             uint64_t (*read_limit)(const char *folder), uint64_t least)
{
    char text[4 * PATH_MAX];
    char folder[PATH_MAX];
    (void)snprintf(folder, sizeof folder, "%s/proc/self/cgroup", root);
    FILE *file = fopen(folder, "re");
    if (file == NULL) return least;
    text[fread(text, 1, sizeof text - 1, file)] = 0;
    (void)fclose(file);
    /* "0::/path" of version 2, "4:cpu,cpuacct:/path" of version 1. */
    for (char *lines = text; lines != NULL;) {
        char *rest = strsep(&lines, "\n");
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        if (rest == NULL) continue;
        const bool is_unified = controllers[0] == 0;
        bool is_wanted = is_unified;
        while (controllers != NULL) is_wanted |= strcmp(strsep(&controllers, ","), controller) == 0;
        const int size = snprintf(folder, sizeof folder, "%s/sys/fs/cgroup/%s%s", root,
                                  is_unified ? "" : controller, rest);
        if (!is_wanted || size < 0 || (size_t)size >= sizeof folder) continue;
        for (char *end = folder + size; end != NULL;
             end = strrchr(folder + size - strlen(rest), '/')) {
            *end = 0;
            const uint64_t limit = read_limit(folder);
            if (limit < least) least = limit;
        }
    }
    return least;
}

uint32_t host_process_quota(const char *root)
{
    return (uint32_t)cgroup_limit(root, "cpu", read_quota, UINT32_MAX);
}

uint64_t host_process_memory_limit(const char *root)
{
    return cgroup_limit(root, "memory", read_memory_limit, UINT64_MAX);
}

uint64_t host_process_memory_less_sockets(const char *root)
{
    return cgroup_limit(root, "memory", read_memory_less_sockets, UINT64_MAX);
}

uint64_t host_process_resident_size(void)
{
    char text[160];
    char *at = text;
    const int handle = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (handle < 0) return 0;
    const ssize_t got = read(handle, text, sizeof text - 1);
    (void)close(handle);
    if (got <= 0) return 0;
    text[got] = 0;
    (void)strtoull(at, &at, 10); /* The fields are total, resident and file-backed pages. */
    const uint64_t resident = strtoull(at, &at, 10);
    const uint64_t file_backed = strtoull(at, &at, 10);
    return resident > file_backed ? (resident - file_backed) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

uint64_t host_process_memory_available(const char *root)
{
    const uint64_t machine = 1024 * read_field(root, "proc/meminfo", "MemAvailable:");
    return cgroup_limit(root, "memory", read_memory_available, machine > 0 ? machine : UINT64_MAX);
}

int64_t host_process_memory_spare(const char *root)
{
    const uint64_t total = 1024 * read_field(root, "proc/meminfo", "MemTotal:");
    const uint64_t available = 1024 * read_field(root, "proc/meminfo", "MemAvailable:");
    const uint64_t machine = available > 0 ? SPARE_BIAS + available - total / SPARE_MARGIN
                                           : 2 * SPARE_BIAS;
    return (int64_t)cgroup_limit(root, "memory", read_memory_spare, machine) - (int64_t)SPARE_BIAS;
}

#include "node/host/host_process.h"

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

#include "node/host/host_maps.h"
#include "storage/base/check.h"

static void net_process(void *context, struct net_process *process)
{
    (void)context;
    struct rusage usage;
    *process = (struct net_process){.id = (uint64_t)getpid()};
    process->resident_size = host_maps_resident();
    const long pages = sysconf(_SC_PHYS_PAGES);
    if (pages > 0) process->host_memory_size = (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE);
    if (getrusage(RUSAGE_SELF, &usage) != 0) return;
    process->user_us = (uint64_t)usage.ru_utime.tv_sec * 1000000 + (uint64_t)usage.ru_utime.tv_usec;
    process->system_us = (uint64_t)usage.ru_stime.tv_sec * 1000000 +
                         (uint64_t)usage.ru_stime.tv_usec;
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
    net->process = net_process;
    net->files = net_files;
    net->clock_ns = net_clock_ns;
    net->busy_ns = net_busy_ns;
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

/* Returns the minimum of @cpus_max and the quotas of the cgroup in @folder and its ancestors, up to the first @top_size
 * bytes of the path. A container may see only its own cgroup, at the top. */
static uint32_t min_ancestor_quota(char *folder, size_t top_size, uint32_t cpus_max)
{
    for (;;) {
        long long quota_us = 0;
        long long period_us = 0;
        read_numbers(folder, "cpu.max", &quota_us, &period_us);
        if (quota_us <= 0) {
            read_numbers(folder, "cpu.cfs_quota_us", &quota_us, NULL);
            read_numbers(folder, "cpu.cfs_period_us", &period_us, NULL);
        }
        if (quota_us > 0 && period_us > 0 && quota_us / period_us < cpus_max) {
            cpus_max = quota_us < period_us ? 1 : (uint32_t)(quota_us / period_us);
        }
        char *last = strrchr(folder + top_size, '/');
        if (last == NULL) return cpus_max;
        *last = 0;
    }
}

uint32_t host_process_quota(const char *root)
{
    char line[PATH_MAX / 2];
    char folder[PATH_MAX];
    uint32_t cpus_max = UINT32_MAX;
    (void)snprintf(folder, sizeof folder, "%s/proc/self/cgroup", root);
    FILE *file = fopen(folder, "re");
    if (file == NULL) return cpus_max;
    /* "0::/path" of version 2, "4:cpu,cpuacct:/path" of version 1. */
    while (fgets(line, sizeof line, file) != NULL) {
        line[strcspn(line, "\n")] = 0;
        char *rest = line;
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        if (rest == NULL) continue;
        const bool is_unified = controllers[0] == 0;
        bool has_cpu = is_unified;
        while (controllers != NULL) has_cpu |= strcmp(strsep(&controllers, ","), "cpu") == 0;
        const int size = snprintf(folder, sizeof folder, "%s/sys/fs/cgroup%s%s", root,
                                  is_unified ? "" : "/cpu", rest);
        if (!has_cpu || size < 0 || (size_t)size >= sizeof folder) continue;
        cpus_max = min_ancestor_quota(folder, (size_t)size - strlen(rest), cpus_max);
    }
    (void)fclose(file);
    return cpus_max;
}

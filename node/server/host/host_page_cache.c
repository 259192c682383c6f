#include "node/server/host/host_page_cache.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <linux/magic.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_seccomp.h"
#include "storage/base/bytes.h"

#ifndef SYS_cachestat
#define SYS_cachestat 451 /* Debian 12's headers predate it. */
#endif
#define MINCORE_PAGES 256u

static bool has_cachestat, has_mincore;
static uint64_t page_size;

/* Returns the number of cached pages, or -1. */
static int64_t count_cached(int handle, uint64_t offset, uint64_t size)
{
    const uint64_t range[2] = {offset, size};
    uint64_t counts[5] = {0};
    return syscall(SYS_cachestat, handle, range, counts, 0) == 0 ? (int64_t)counts[0] : -1;
}

static bool is_in_core(int handle, uint64_t offset, uint64_t page_count)
{
    uint8_t *bytes = mmap(NULL, page_count * page_size, PROT_NONE, MAP_SHARED, handle,
                          (off_t)offset);
    if (bytes == MAP_FAILED) return false;

    bool is_resident = true;
    for (uint64_t first = 0; first < page_count && is_resident; first += MINCORE_PAGES) {
        unsigned char pages[MINCORE_PAGES];
        const uint64_t count = page_count - first < MINCORE_PAGES ? page_count - first
                                                                  : MINCORE_PAGES;
        is_resident = mincore(bytes + first * page_size, count * page_size, pages) == 0;
        for (uint64_t i = 0; i < count && is_resident; i++) is_resident = (pages[i] & 1u) != 0;
    }
    (void)munmap(bytes, page_count * page_size);
    return is_resident;
}

bool host_page_cache_read(enum host_residency method, int handle, uint64_t offset, void *data,
                          uint64_t size)
{
    if (method == HOST_RESIDENCY_UNKNOWN || size == 0 || offset > INT64_MAX) return false;
    const uint64_t start = offset - offset % page_size;
    const uint64_t page_count = (align_up(offset + size, page_size) - start) / page_size;
    if (method == HOST_RESIDENCY_CACHESTAT &&
        count_cached(handle, offset, size) < (int64_t)page_count)
        return false;
    if (method == HOST_RESIDENCY_MINCORE && !is_in_core(handle, start, page_count)) return false;

    /* cachestat() also counts pages that are still being read. mincore() does not, so it needs no RWF_NOWAIT. */
    const struct iovec into = {.iov_base = data, .iov_len = size};
    ssize_t got = preadv2(handle, &into, 1, (off_t)offset, RWF_NOWAIT);
    if (got < 0 && errno == EOPNOTSUPP && method == HOST_RESIDENCY_MINCORE)
        got = pread(handle, data, size, (off_t)offset);
    return got == (ssize_t)size;
}

/* ---- choosing the method --------------------------------------------------------------------- */

static void try_cachestat(void)
{
    has_cachestat = count_cached(-1, 0, 0) < 0 && errno == EBADF;
}

static void try_mincore(void)
{
    unsigned char none = 0;
    has_mincore = mincore(NULL, 0, &none) == 0;
}

static void try_system_calls(void)
{
    page_size = (uint64_t)sysconf(_SC_PAGESIZE);
    if (host_seccomp_survives(try_cachestat)) try_cachestat();
    if (host_seccomp_survives(try_mincore)) try_mincore();
}

static bool nowait_starts_no_io(void)
{
    struct utsname system;
    char *rest = NULL;
    if (uname(&system) != 0) return false;
    const unsigned long major = strtoul(system.release, &rest, 10);
    const unsigned long minor = *rest == '.' ? strtoul(rest + 1, NULL, 10) : 0;
    return (major == 5 && minor >= 9) || (major == 6 && minor <= 11);
}

enum host_residency host_page_cache_method(int folder)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct statfs status;
    (void)pthread_once(&once, try_system_calls);

    /* Others, such as tmpfs and overlayfs, may lack RWF_NOWAIT or keep their pages in another file. */
    const bool has_nowait = fstatfs(folder, &status) == 0 && (status.f_type == EXT4_SUPER_MAGIC ||
                                                              status.f_type == XFS_SUPER_MAGIC ||
                                                              status.f_type == BTRFS_SUPER_MAGIC);
    if (has_nowait && has_cachestat) return HOST_RESIDENCY_CACHESTAT;
    if (has_nowait && nowait_starts_no_io()) return HOST_RESIDENCY_NOWAIT;
    if (has_mincore) return HOST_RESIDENCY_MINCORE;

    host_log_line(1, "no_maps",
                  "mincore() is not allowed, so values in the page cache are read by a disk "
                  "thread, which is slower: allow it in the system call filter");
    return HOST_RESIDENCY_UNKNOWN;
}

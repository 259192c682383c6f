#include "node/server/host/host_maps.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_memory.h"
#include "node/server/host/host_seccomp.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"

#define SPAN_PAGES 64u
#define RETRY_MS 1000u /* between two attempts to map one file */
/* Per munmap() call, which blocks the main thread's memory allocations. */
#define UNMAP_SIZE (2u * MIB)
#define FAULT_CHECK_MS 2u /* at a low read rate, check for faults sooner than every 64 copies */
#define MEMORY_FACTOR 4u
/* A fallback period that starts within this multiple of the last one's length is twice as long. */
#define FALLBACK_REPEAT_FACTOR 2u

/* The assumed residency of SPAN_PAGES pages, one bit per page. */
struct span {
    uint64_t cached;
    uint64_t requested; /* pages queued for the helper thread */
    uint64_t until_ms;
};

struct host_map {
    uint8_t *bytes;
    uint64_t size; /* 0: not mapped */
    struct span *spans;
    uint64_t retry_ms;
    uint64_t readahead_begin, readahead_end; /* the pages requested last */
};

struct host_maps_range {
    uint8_t *bytes;
    uint64_t size;
    struct host_maps_range *next;
};

/* The mappings of all shards. Threads that map at the same time can exceed a limit by one file each. */
static _Atomic uint64_t total_size, total_count;

/* ---- helper thread ----------------------------------------------------------------------------------- */

static void unmap(struct host_maps_range *range)
{
    for (uint64_t at = 0; at < range->size; at += UNMAP_SIZE) {
        const uint64_t left = range->size - at;
        (void)munmap(range->bytes + at, (size_t)(left < UNMAP_SIZE ? left : UNMAP_SIZE));
    }
    mem_free(range);
}

static void thread_main(void *argument)
{
    struct host_maps *maps = argument;
    (void)pthread_mutex_lock(&maps->mutex);
    while (maps->retired != NULL || !maps->is_stopping) {
        host_watchdog_set(HOST_BACKGROUND);
        if (maps->retired != NULL) {
            /* Unmap first, because a deleted file keeps its disk space while it is mapped. */
            struct host_maps_range *range = maps->retired;
            maps->retired = range->next;
            (void)pthread_mutex_unlock(&maps->mutex);
            unmap(range);
            (void)pthread_mutex_lock(&maps->mutex);
        } else if (maps->request_count > 0) {
            const struct host_maps_range request = maps->requests[maps->request_first];
            maps->request_first = (maps->request_first + 1) % HOST_MAPS_QUEUE_MAX;
            maps->request_count--;
            (void)pthread_mutex_unlock(&maps->mutex);
            /* The range may have been unmapped meanwhile. This advice is harmless for any memory. */
            (void)madvise(request.bytes, (size_t)request.size, MADV_WILLNEED);
            (void)pthread_mutex_lock(&maps->mutex);
        } else {
            host_watchdog_set(HOST_IDLE);
            (void)pthread_cond_wait(&maps->work, &maps->mutex);
        }
    }
    (void)pthread_mutex_unlock(&maps->mutex);
}

static void retire(struct host_maps *maps, struct host_map *map)
{
    if (map->size > 0) {
        struct host_maps_range *range = mem_alloc(sizeof *range);
        (void)pthread_mutex_lock(&maps->mutex);
        *range = (struct host_maps_range){
            .bytes = map->bytes, .size = map->size, .next = maps->retired};
        maps->retired = range;
        (void)pthread_mutex_unlock(&maps->mutex);
        (void)pthread_cond_signal(&maps->work);
        maps->size -= map->size;
        total_size -= map->size;
        total_count--;
        mem_free(map->spans);
    }
    *map = (struct host_map){0};
}

/* ---- copying ----------------------------------------------------------------------------------------- */

static _Thread_local sigjmp_buf *volatile copying;
static struct sigaction action_before;

static void on_bus_error(int number, siginfo_t *info, void *context)
{
    const bool is_fault = info->si_code > 0; /* otherwise a process sent the signal */
    if (is_fault && copying != NULL) {
        /* Restore the mask here, so that copies need no system call to save it. */
        (void)pthread_sigmask(SIG_SETMASK, &((const ucontext_t *)context)->uc_sigmask, NULL);
        siglongjmp(*copying, 1);
    }
    /* The fault is not from a copy. It recurs under the previous handler. */
    (void)sigaction(number, &action_before, NULL);
    if (!is_fault) (void)raise(number);
}

static bool catch_bus_errors(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO};
    struct sigaction before;
    sigset_t bus;
    (void)sigemptyset(&action.sa_mask);
    (void)sigemptyset(&bus);
    (void)sigaddset(&bus, SIGBUS);
    if (sigaction(SIGBUS, &action, &before) != 0) return false;
    if (before.sa_sigaction != on_bus_error) action_before = before;
    return pthread_sigmask(SIG_UNBLOCK, &bus, NULL) == 0;
}

/* Returns false if the disk failed to read a page or the file was truncated. */
static bool copy(void *to, const uint8_t *from, uint64_t size)
{
    sigjmp_buf back;
    if (sigsetjmp(back, 0) != 0) {
        copying = NULL;
        return false;
    }
    copying = &back;
    atomic_signal_fence(memory_order_seq_cst);
    memcpy(to, from, (size_t)size);
    atomic_signal_fence(memory_order_seq_cst);
    copying = NULL;
    return true;
}

static void enter_fallback(struct host_maps *maps)
{
    const uint64_t now_ms = uv_now(maps->loop);
    if (now_ms >= maps->fallback_until_ms + FALLBACK_REPEAT_FACTOR * maps->fallback_ms) {
        maps->fallback_ms = HOST_MAPS_FALLBACK_MS_MIN;
    } else if (now_ms >= maps->fallback_until_ms) {
        maps->fallback_ms = 2 * maps->fallback_ms < HOST_MAPS_FALLBACK_MS ? 2 * maps->fallback_ms
                                                                          : HOST_MAPS_FALLBACK_MS;
    }
    maps->fallback_until_ms = now_ms + maps->fallback_ms;
}

static uint64_t major_faults(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_majflt : 0;
}

static void check_faults(struct host_maps *maps)
{
    const uint64_t faults = major_faults();
    if (faults != maps->faults) enter_fallback(maps);
    maps->faults = faults;
    maps->fault_check_ms = uv_now(maps->loop) + FAULT_CHECK_MS;
    maps->copies_left = HOST_MAPS_COPIES_UNCHECKED;
}

/* ---- mapping ----------------------------------------------------------------------------------------- */

static bool is_address_space_limited(void)
{
    struct rlimit limit;
    if (sizeof(void *) < 8) return true;
    return getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur != RLIM_INFINITY;
}

static void disable_mmap(struct host_maps *maps, const char *what, int code)
{
    host_log_printf(1, "no_maps", "%s failed (%s): each read of an older value is a system call",
                    what, strerror(code));
    maps->size_max = 0;
}

static bool start(struct host_maps *maps)
{
    if (maps->has_thread) return true;
    const int code = catch_bus_errors()
                         ? -host_thread_create(&maps->thread, "mapped files",
                                               HOST_THREAD_DISK_STACK_SIZE, thread_main, maps)
                         : errno;
    if (code != 0) {
        disable_mmap(maps, "starting the thread for mapped files", code);
        return false;
    }
    maps->has_thread = true;
    maps->requests = mem_alloc(HOST_MAPS_QUEUE_MAX * sizeof *maps->requests);
    maps->faults = major_faults();
    maps->copies_left = HOST_MAPS_COPIES_UNCHECKED;
    return true;
}

/* Replaces @map with a mapping of the whole file @handle, if the file has grown and the limits allow it. */
static void remap(struct host_maps *maps, struct host_map *map, int handle)
{
    struct stat status;
    unsigned char first;
    if (fstat(handle, &status) != 0 || (uint64_t)status.st_size <= map->size) return;
    const uint64_t size = (uint64_t)status.st_size;
    if (total_size - map->size + size > maps->size_max) return;
    if (is_address_space_limited()) {
        host_log_line(1, "no_maps",
                      "address space is limited (ulimit -v), mmap is disabled: each read of an "
                      "older value is a system call");
        maps->size_max = 0;
        return;
    }
    if (total_count >= HOST_MAPS_COUNT_MAX || !start(maps)) return;
    /* No MADV_RANDOM: the kernel would then not count a copy as an access, and would evict hot pages like any
     * others. */
    uint8_t *bytes = mmap(NULL, (size_t)size, PROT_READ, MAP_SHARED, handle, 0);
    if (bytes == MAP_FAILED) {
        if (errno == ENODEV) disable_mmap(maps, "mmap() of a data file", errno);
        return;
    }
    if (mincore(bytes, 1, &first) != 0) {
        if (errno != EAGAIN) disable_mmap(maps, "mincore()", errno);
        (void)munmap(bytes, (size_t)size);
        return;
    }
    (void)madvise(bytes, (size_t)size, MADV_DONTDUMP); /* best effort */
    retire(maps, map);
    const uint64_t spans = (size >> maps->page_shift) / SPAN_PAGES + 1;
    *map = (struct host_map){
        .bytes = bytes, .size = size, .spans = mem_zero((size_t)spans * sizeof(struct span))};
    maps->size += size;
    total_size += size;
    total_count++;
}

static __attribute__((noinline)) struct host_map *map_first(struct host_maps *maps, disk_file file,
                                                            uint64_t end)
{
    enum err err;
    CHECK(file >= 0);
    if ((uint32_t)file >= maps->capacity) {
        const uint32_t capacity = 2 * (uint32_t)file + 64;
        maps->list = mem_resize(maps->list, capacity * sizeof *maps->list);
        memset(maps->list + maps->capacity, 0, (capacity - maps->capacity) * sizeof *maps->list);
        maps->capacity = capacity;
    }
    struct host_map *map = &maps->list[file];
    if (uv_now(maps->loop) < map->retry_ms) return NULL;
    const int handle = host_files_acquire(maps->files, file, true, &err);
    if (handle < 0) return NULL;
    remap(maps, map, handle);
    host_files_release(maps->files, file);
    if (map->size > 0) host_files_mapped(maps->files, file, true);
    map->retry_ms = uv_now(maps->loop) + RETRY_MS;
    return end <= map->size ? map : NULL;
}

/* NULL: these bytes are not mapped. */
static inline struct host_map *map_of(struct host_maps *maps, disk_file file, uint64_t offset,
                                      uint64_t size)
{
    const uint64_t end = offset + size;
    if (maps->size_max == 0 || end <= offset) return NULL;
    if ((uint32_t)file < maps->capacity && end <= maps->list[file].size) return &maps->list[file];
    return map_first(maps, file, end);
}

/* ---- page residency ---------------------------------------------------------------------------------- */

/* Returns the bit mask of the pages from @first to @last that lie in the span of @first. */
static inline uint64_t bits_of(uint64_t first, uint64_t last)
{
    const uint64_t from_first = UINT64_MAX << first % SPAN_PAGES;
    if (last / SPAN_PAGES != first / SPAN_PAGES) return from_first;
    return from_first & UINT64_MAX >> (SPAN_PAGES - 1 - last % SPAN_PAGES);
}

static void query_residency(const struct host_maps *maps, const struct host_map *map,
                            uint64_t index)
{
    unsigned char pages[SPAN_PAGES] = {0};
    struct span *span = &map->spans[index];
    const uint64_t span_size = (uint64_t)SPAN_PAGES << maps->page_shift;
    const uint64_t left = map->size - index * span_size;
    const uint64_t now_ms = uv_now(maps->loop);
    if (now_ms >= span->until_ms)
        *span = (struct span){.until_ms = now_ms + HOST_MAPS_RESIDENCY_MS};
    span->cached = 0;
    if (mincore(map->bytes + index * span_size, (size_t)(left < span_size ? left : span_size),
                pages) != 0) {
        return;
    }
    for (uint32_t i = 0; i < SPAN_PAGES; i++) span->cached |= (uint64_t)(pages[i] & 1u) << i;
    span->requested &= ~span->cached;
}

/* Sequential reads get a growing readahead, because the kernel sees no read calls to base its own on. */
static void request_pages(struct host_maps *maps, struct host_map *map, uint64_t first,
                          uint64_t end)
{
    const uint64_t page_count = ((map->size - 1) >> maps->page_shift) + 1;
    if (first >= map->readahead_begin && end <= map->readahead_end) return;
    if (first >= map->readahead_begin && first <= map->readahead_end + 1) {
        const uint64_t twice = 2 * (map->readahead_end - map->readahead_begin);
        end += twice < SPAN_PAGES ? twice : SPAN_PAGES;
    }
    map->readahead_begin = first;
    map->readahead_end = end < page_count ? end : page_count;
    const struct host_maps_range range = {.bytes = map->bytes + (first << maps->page_shift),
                                          .size = (map->readahead_end - first) << maps->page_shift};
    (void)pthread_mutex_lock(&maps->mutex);
    if (maps->request_count < HOST_MAPS_QUEUE_MAX)
        maps->requests[(maps->request_first + maps->request_count++) % HOST_MAPS_QUEUE_MAX] = range;
    (void)pthread_mutex_unlock(&maps->mutex);
    (void)pthread_cond_signal(&maps->work);
}

/* Queries residency where needed and requests missing pages. With @is_hint, pages in flight are not queried again. */
static __attribute__((noinline)) bool refresh_residency(struct host_maps *maps,
                                                        struct host_map *map, uint64_t first,
                                                        uint64_t last, bool is_hint)
{
    bool is_whole = true;
    bool is_requested = true;
    for (uint64_t page = first; page <= last; page = align_up(page + 1, SPAN_PAGES)) {
        struct span *span = &map->spans[page / SPAN_PAGES];
        const uint64_t bits = bits_of(page, last);
        const uint64_t known = span->cached | (is_hint ? span->requested : 0);
        if (uv_now(maps->loop) >= span->until_ms || (bits & ~known) != 0) {
            query_residency(maps, map, page / SPAN_PAGES);
        }
        const uint64_t missing = bits & ~span->cached;
        if (missing != 0) is_whole = false;
        if ((missing & ~span->requested) != 0) is_requested = false;
        span->requested |= missing;
    }
    if (!is_requested) request_pages(maps, map, first, last + 1);
    return is_whole;
}

static inline bool is_cached(struct host_maps *maps, struct host_map *map, uint64_t offset,
                             uint64_t size, uint64_t now_ms, bool is_hint)
{
    const uint64_t first = offset >> maps->page_shift;
    const uint64_t last = (offset + size - 1) >> maps->page_shift;
    const struct span *span = &map->spans[first / SPAN_PAGES];
    if (first / SPAN_PAGES == last / SPAN_PAGES && now_ms < span->until_ms &&
        (bits_of(first, last) & ~span->cached) == 0) {
        return true;
    }
    return refresh_residency(maps, map, first, last, is_hint);
}

static void invalidate_residency(struct host_maps *maps, const struct host_map *map,
                                 uint64_t offset, uint64_t size)
{
    const uint64_t last = ((offset + size - 1) >> maps->page_shift) / SPAN_PAGES;
    for (uint64_t at = (offset >> maps->page_shift) / SPAN_PAGES; at <= last; at++) {
        map->spans[at].until_ms = 0;
    }
    enter_fallback(maps);
}

/* ---- reads ------------------------------------------------------------------------------------------- */

/* @map is NULL, or is a map that assumes the bytes are cached. */
static __attribute__((noinline)) enum err read_by_syscall(struct host_maps *maps,
                                                          const struct host_map *map,
                                                          disk_file file, uint64_t offset,
                                                          struct iovec into)
{
    enum err err;
    const int handle = host_files_acquire(maps->files, file, true, &err);
    if (handle < 0) return err;
    const ssize_t got = preadv2(handle, &into, 1, (off_t)offset, RWF_NOWAIT);
    const int code = got < 0 ? errno : EAGAIN;
    host_files_release(maps->files, file);
    if (got >= 0 && (size_t)got == into.iov_len) return OK;
    if (map != NULL && code == EAGAIN) invalidate_residency(maps, map, offset, into.iov_len);
    /* Not fully cached, end of file, or a file system without RWF_NOWAIT: the read lane handles it. */
    return code == EIO ? ERR_IO : ERR_AGAIN;
}

/* Prefetches the cached ranges and requests the others from the disk. */
static void process_hints(struct host_maps *maps)
{
    struct slice cached[HOST_MAPS_HINTS_MAX];
    uint32_t count = 0;
    const uint64_t now_ms = uv_now(maps->loop);
    for (uint32_t i = 0; i < maps->hinted_count; i++) {
        const struct host_maps_hint *hint = &maps->hinted[i];
        struct host_map *map = &maps->list[hint->file];
        if (hint->offset + hint->size > map->size) continue; /* The file was closed since. */
        if (is_cached(maps, map, hint->offset, hint->size, now_ms, true))
            cached[count++] = slice_of(map->bytes + hint->offset, hint->size);
    }
    maps->hinted_count = 0;
    /* A prefetch never faults, but waits for the address of its page. Only in a tight loop do those waits overlap. */
    for (uint32_t i = 0; i < count; i++) __builtin_prefetch(cached[i].data);
    for (uint32_t i = 0; i < count; i++) disk_warm_memory(cached[i]);
}

enum err host_maps_read(struct host_maps *maps, disk_file file, uint64_t offset, void *data,
                        uint64_t size)
{
    if (maps->hinted_count > 0) process_hints(maps);
    const struct iovec into = {.iov_base = data, .iov_len = (size_t)size};
    struct host_map *map = map_of(maps, file, offset, size);
    if (map == NULL) return read_by_syscall(maps, NULL, file, offset, into);
    const uint64_t now_ms = uv_now(maps->loop);
    if (!is_cached(maps, map, offset, size, now_ms, false)) return ERR_AGAIN;
    if (now_ms < maps->fallback_until_ms || size > HOST_MAPS_COPY_MAX) {
        return read_by_syscall(maps, map, file, offset, into);
    }
    if (!copy(data, map->bytes + offset, size)) {
        invalidate_residency(maps, map, offset, size);
        return ERR_AGAIN;
    }
    if (--maps->copies_left == 0 || now_ms >= maps->fault_check_ms) check_faults(maps);
    return OK;
}

void host_maps_warm(struct host_maps *maps, disk_file file, uint64_t offset, uint64_t size)
{
    struct host_map *map = map_of(maps, file, offset, size);
    if (map == NULL) return;
    /* With gigabytes of files, the residency bits are not in the CPU cache either. */
    const struct span *span = &map->spans[(offset >> maps->page_shift) / SPAN_PAGES];
    __builtin_prefetch(&span->cached);
    __builtin_prefetch(&span->until_ms);
    maps->hinted[maps->hinted_count++] = (struct host_maps_hint){file, offset, size};
    if (maps->hinted_count == HOST_MAPS_HINTS_MAX) process_hints(maps);
}

void host_maps_forget(struct host_maps *maps, disk_file file)
{
    if (!pthread_equal(pthread_self(), maps->owner)) return;
    if ((uint32_t)file >= maps->capacity) return;
    if (maps->list[file].size > 0) host_files_mapped(maps->files, file, false);
    retire(maps, &maps->list[file]);
}

void host_maps_init(struct host_maps *maps, struct host_files *files)
{
    *maps = (struct host_maps){
        .files = files,
        .owner = pthread_self(),
        .page_shift = (uint32_t)__builtin_ctzl((unsigned long)sysconf(_SC_PAGESIZE)),
    };
    CHECK(pthread_mutex_init(&maps->mutex, NULL) == 0);
    CHECK(pthread_cond_init(&maps->work, NULL) == 0);
}

static void probe_mincore(void)
{
    unsigned char none = 0;
    (void)mincore(NULL, 0, &none);
}

void host_maps_allow(struct host_maps *maps, const uv_loop_t *loop, uint64_t size_max)
{
    const uint64_t memory = host_memory_limit("", 0);
    maps->loop = loop;
    maps->size_max = memory > 0 && memory < size_max / MEMORY_FACTOR ? memory * MEMORY_FACTOR
                                                                     : size_max;
    if (size_max > 0 && !host_seccomp_survives(probe_mincore))
        disable_mmap(maps, "mincore()", EPERM);
}

void host_maps_close(struct host_maps *maps)
{
    for (uint32_t i = 0; i < maps->capacity; i++) retire(maps, &maps->list[i]);
    if (maps->has_thread) {
        (void)pthread_mutex_lock(&maps->mutex);
        maps->is_stopping = true;
        (void)pthread_cond_signal(&maps->work);
        (void)pthread_mutex_unlock(&maps->mutex);
        (void)pthread_join(maps->thread, NULL);
    }
    mem_free(maps->list);
    mem_free(maps->requests);
    (void)pthread_cond_destroy(&maps->work);
    (void)pthread_mutex_destroy(&maps->mutex);
    *maps = (struct host_maps){0};
}

uint64_t host_maps_resident(void)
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

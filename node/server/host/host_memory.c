#include "node/server/host/host_memory.h"

#include <inttypes.h>
#include <malloc.h>
#include <link.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include <uv.h>

#include "node/config/config_memory.h"
#include "node/config/config_share.h"
#include "node/metadata/map/shard_map.h"
#include "node/server/host/helper_main.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_process.h"
#include "node/server/host/host_seccomp.h"
#include "node/server/host/host_thread.h"
#include "storage/base/mem.h"
#include "storage/base/mem_cache.h"
#include "storage/value_cache.h"

#define LOCKING_SIZE_MIN (256u * MIB) /* A smaller node cannot spare the memory for unused code. */
#define CHECK_MS 20u
#define LIMIT_MS 1000u
#define PERIOD_MS 10000u
#define BURST_SIZE (64u * MIB) /* What a burst must have freed to be worth a trim. */
#define UNTOUCHED_SIZE                                                                             \
    (256ull * MIB) /* Stacks and libraries: rlimits count them although they are not resident. */
#define MMAP_THRESHOLD_MAX (32u * MIB) /* Up to which glibc raises the threshold by itself. */

static uint64_t rlimit_size(void)
{
    struct rlimit data = {.rlim_cur = RLIM_INFINITY}, space = data;
    (void)getrlimit(RLIMIT_DATA, &data); /* A failure leaves it unlimited. */
    (void)getrlimit(RLIMIT_AS, &space);
    const rlim_t size = data.rlim_cur < space.rlim_cur ? data.rlim_cur : space.rlim_cur;
    if (size == RLIM_INFINITY) return UINT64_MAX;
    return size > 2 * UNTOUCHED_SIZE ? size - UNTOUCHED_SIZE : size / 2;
}

static uint64_t allowed_size(uint64_t option, uint64_t cgroup_size)
{
    const uint64_t machine_size = uv_get_total_memory();
    const uint64_t size = config_share_resolve(
        option, machine_size > 0 ? machine_size : CONFIG_MEMORY_UNKNOWN, cgroup_size);
    return rlimit_size() < size ? rlimit_size() : size;
}

uint64_t host_memory_limit(const char *root, uint64_t option)
{
    if (config_share_is_size(option)) return option;
    return allowed_size(option, host_process_memory_limit(root));
}

void host_memory_start(struct config *config)
{
    const uint64_t limit = config->memory_size;
    const uint64_t stack_size = HOST_THREAD_REPLICA_STACKS_SIZE;
    config->heap_size_max = config_heap_limit(limit);
    config->replica_stack_size = rlimit_size() < limit + SHARDS_MAX * stack_size ? stack_size : 0;
#ifdef __GLIBC__
    /* Each arena reserves 64 MiB of address space. These settings are hints, so failures do not matter. */
    if (rlimit_size() != UINT64_MAX) (void)mallopt(M_ARENA_MAX, 1);
    /* A block that is large for this node goes back to the kernel as soon as it is freed. The adaptive defaults would
     * also return the reply buffers of a few clients after each round, and fault them in again. */
    const uint64_t threshold = limit / 256 < MMAP_THRESHOLD_MAX ? limit / 256 : MMAP_THRESHOLD_MAX;
    (void)mallopt(M_MMAP_THRESHOLD, (int)threshold);
    (void)mallopt(M_TRIM_THRESHOLD, (int)(2 * threshold));
#endif
}

/* The first object is the program. The libraries are too large for the usual RLIMIT_MEMLOCK of 8 MiB. */
static int lock_segments(struct dl_phdr_info *object, size_t size, void *context)
{
    (void)size;
    (void)context;
    for (uint32_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[i];
        if (segment->p_type == PT_LOAD && (segment->p_flags & PF_W) == 0)
            (void)mlock((const void *)(object->dlpi_addr + segment->p_vaddr), segment->p_filesz);
    }
    return 1;
}

static void lock_code(void)
{
    (void)dl_iterate_phdr(lock_segments, NULL);
}

void host_memory_lock_code(const struct config *config)
{
    if (config->memory_size >= LOCKING_SIZE_MIN && host_seccomp_survives(lock_code)) lock_code();
}

void host_memory_log(const struct config *config)
{
    const uint64_t limit = config->memory_size;
    host_log_printf(CONFIG_INFO, "memory_limit",
                    "the memory limit is %" PRIu64 " MiB, of which the index may use %" PRIu64
                    " MiB",
                    limit / MIB, config_index_limit(config_usable_memory(config)) / MIB);
    const uint64_t allowed = host_memory_limit("", 0);
    if (config->memory_limit > allowed) {
        host_log_printf(CONFIG_WARN, "memory_limit",
                        "memory-limit is %" PRIu64
                        " MiB, but the cgroup, the rlimits and the machine allow only %" PRIu64
                        " MiB: the node may be killed; lower the option, or set it to auto",
                        limit / MIB, allowed / MIB);
    }
}

void host_memory_trim(void)
{
#ifdef __GLIBC__
    (void)malloc_trim(MIB); /* There may be nothing to return. */
#endif
}

/* The C library keeps freed memory, since buffers of a megabyte come and go. The kernel gets it back when a burst of
 * clients has been over for a while. That takes 65 us for each MiB, so it is not done during the burst. */
static void trim_after_burst(struct host_memory *memory, uint64_t now_ms)
{
    const uint64_t used = mem_used();
    if (used > memory->used_peak) memory->used_peak = used;
    if (now_ms < memory->period_ms) return;
    const bool is_over = memory->used_peak + BURST_SIZE < memory->used_before;
    if (is_over) host_memory_trim();
    if (is_over || memory->used_peak > memory->used_before) memory->used_before = memory->used_peak;
    memory->used_peak = used;
    memory->period_ms = now_ms + PERIOD_MS;
}

static uint64_t excess_size(void)
{
    /* Another thread may resize its cache meanwhile, which must not look like an excess. */
    const uint64_t before = mem_cache_used();
    const uint64_t resident = host_process_resident_size();
    const uint64_t after = mem_cache_used();
    const uint64_t used = mem_used() + (before > after ? before : after);
    return resident > used ? resident - used : 0;
}

/* A container can be resized, and memory-limit changed, while the node runs. */
static void follow_limit(struct config *config, const char *root, uint64_t allowed)
{
    const uint64_t option = config->memory_limit;
    const uint64_t limit = config_share_is_size(option) ? option : allowed;
    if (limit == config->memory_size) return;
    /* Without a free file descriptor, the cgroup would seem to have no limit. */
    if (host_process_resident_size() == 0 || limit != host_memory_limit(root, option)) return;
    config_refit_memory(config, limit);
    host_memory_start(config);
    host_memory_log(config);
}

/* The sockets may belong to other processes in the cgroup, so they count only if the cgroup has no room for them
 * besides this node's limit. */
static uint64_t socket_size(uint64_t option, const char *root, uint64_t allowed)
{
    const uint64_t rest = allowed_size(option, host_process_memory_less_sockets(root));
    return allowed > rest ? allowed - rest : 0;
}

/* The kernel cannot reclaim the value caches, so they also give way to other processes. */
static void limit_caches(struct host_memory *memory, const struct config *config, const char *root,
                         bool is_due)
{
    const uint64_t size = mem_cache_used();
    if (is_due || memory->has_helper || size > memory->cache_size + config->memory_size / 64) {
        /* A helper's largest allocation is smaller than the node's index. */
        const uint64_t headroom = memory->has_helper ? HELPER_HEADROOM_SIZE + mem_used() : 0;
        const int64_t shared = (int64_t)(mem_used() + size) + host_process_memory_spare(root) -
                               (int64_t)headroom;
        memory->shared_size = shared > 0 ? (uint64_t)shared : 0;
        memory->cache_size = size;
    }

    /* The margin is for what only the next check will measure. */
    const uint64_t margin = config->memory_size / 16;
    const uint64_t own = config->heap_size_max > margin ? config->heap_size_max - margin : 0;
    mem_cache_set_limit(own < memory->shared_size ? own : memory->shared_size, value_cache_reclaim);
}

void host_memory_check(struct host_memory *memory, struct config *config, const char *root,
                       uint64_t now_ms)
{
    const bool is_due = now_ms >= memory->limit_ms;
    if (is_due) {
        memory->limit_ms = now_ms + LIMIT_MS;
        const uint64_t allowed = allowed_size(config->memory_limit,
                                              host_process_memory_limit(root));
        follow_limit(config, root, allowed);
        memory->socket_size = socket_size(config->memory_limit, root, allowed);
    }
    const uint64_t limit = config_heap_limit(config->memory_size);
    memory->check_ms = now_ms + CHECK_MS;
    trim_after_burst(memory, now_ms);
    uint64_t excess = mem_peak() + mem_cache_used() < limit / 8 ? 0 : excess_size();
    if (excess < memory->excess_size) memory->excess_size = excess;
    if (excess > memory->excess_size + limit / 32) {
        host_memory_trim();
        excess = memory->excess_size = excess_size();
    }
    excess += memory->socket_size > memory->client_socket_size ? memory->socket_size
                                                               : memory->client_socket_size;
    excess += config->other_shard_count * config->replica_stack_size;
    config->heap_size_max = excess < limit ? limit - excess : 0;
    limit_caches(memory, config, root, is_due);
}

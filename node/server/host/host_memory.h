/* host_memory.h - finds the memory limit of the process, and keeps the C library's allocator within it.
 *
 * The core counts what it allocates (storage/base/mem.h), but the kernel counts resident pages. Those also hold freed
 * memory, stacks and the allocations of libraries. The host measures the difference, and lowers config.heap_size_max
 * by it and by the socket buffers that count against the cgroup's limit.
 *
 * @root is the directory that contains /proc and /sys (host_process.h). */
#ifndef KV_SERVER_HOST_HOST_MEMORY_H
#define KV_SERVER_HOST_HOST_MEMORY_H

#include "node/config/config.h"

/* Zero-initialized. */
struct host_memory {
    uint64_t check_ms;    /* Time of the next check. */
    uint64_t limit_ms;    /* When the limit is read again. */
    uint64_t period_ms;   /* End of the current period. */
    uint64_t used_peak;   /* Highest mem_used() in the current period. */
    uint64_t used_before; /* Highest mem_used() of earlier periods, since the last trim. */
    uint64_t excess_size; /* Resident memory beyond mem_used() that the last trim could not free. */
    uint64_t socket_size; /* The part of the limit that socket buffers take. */
    uint64_t cache_size;  /* mem_cache_used() when the spare memory was last measured. */
    uint64_t shared_size; /* What other processes then left for the caches and the heap. */
    /* Set by the caller: what this node has measured of its own sockets (host_buffers.h). */
    uint64_t client_socket_size;
    bool has_helper; /* Likewise: a helper process is running (host_helper.h). */
};

/* The limit in bytes for the value @option of memory-limit. For auto (0), it is the least of the machine's RAM, the
 * cgroup's limit and what the rlimits leave for the heap. Only an explicit size can exceed that. */
uint64_t host_memory_limit(const char *root, uint64_t option);
/* Call before the store is opened. */
void host_memory_start(struct config *config);
/* Keeps the program's code resident, if that is permitted. Cold reads would evict its rarely used pages, and an event
 * loop would wait for them. */
void host_memory_lock_code(const struct config *config);
void host_memory_log(const struct config *config);
/* Returns free memory to the kernel. */
void host_memory_trim(void);
/* Call after an event loop iteration, once check_ms is reached. */
void host_memory_check(struct host_memory *memory, struct config *config, const char *root,
                       uint64_t now_ms);

#endif

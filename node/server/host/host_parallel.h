/* host_parallel.h - implements disk.share: runs work in parallel on several CPUs.
 *
 * The threads exist for one call. Only the loading of a store has this much to compute. */
#ifndef KV_SERVER_HOST_HOST_PARALLEL_H
#define KV_SERVER_HOST_HOST_PARALLEL_H

#include <stdint.h>

#define HOST_PARALLEL_MAX 16u

/* CPUs in the affinity mask of the calling thread; at least 1. */
uint32_t host_parallel_cpu_count(void);
/* CPUs that this process can keep busy: that count, capped by the CPU quota of its cgroup. */
uint32_t host_parallel_usable_cpus(void);
/* See disk.h. @context is unused. At most HOST_PARALLEL_MAX parts run at a time. */
void host_parallel(void *context, void (*work)(void *part), void *const *parts, uint32_t count);

#endif

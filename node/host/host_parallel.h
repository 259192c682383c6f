/* host_parallel.h - work that processors share: disk.share.
 *
 * Threads exist for one call. Only a start has so much to compute at once, and nothing else runs meanwhile. */
#ifndef KV_HOST_HOST_PARALLEL_H
#define KV_HOST_HOST_PARALLEL_H

#include <stdint.h>

#define HOST_PARALLEL_MAX 16u

/* CPUs in the affinity mask of the calling thread; at least 1. */
uint32_t host_parallel_cpu_count(void);
/* CPUs that this process can keep busy: that count, capped by the CPU quota of its cgroup. */
uint32_t host_parallel_processors(void);
/* As disk.h says; @context is not used. At most HOST_PARALLEL_MAX parts run at a time. */
void host_parallel(void *context, void (*work)(void *part), void *const *parts, uint32_t count);

#endif

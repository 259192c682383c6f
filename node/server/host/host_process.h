/* host_process.h - process statistics from the kernel: memory, file descriptors, clocks and CPUs. */
#ifndef KV_SERVER_HOST_HOST_PROCESS_H
#define KV_SERVER_HOST_HOST_PROCESS_H

#include "node/runtime/net.h"

/* Sets the callbacks of @net that report these statistics. */
void host_process_bind(struct net *net);
/* These record what INFO reports. Only the first configuration file counts. */
void host_process_note_config_file(const char *path);
void host_process_note_supervised(void);
void host_process_note_spawn(uint64_t duration_us);
/* Returns the CPU time of the calling thread; 0: unknown. */
uint64_t host_process_busy_ns(void);
uint64_t host_process_random(void); /* from the kernel */
/* Returns the whole CPUs that the cgroup quota allows, at least 1, or UINT32_MAX without a quota. Reads /proc and
 * /sys under the directory @root. */
uint32_t host_process_quota(const char *root);
/* Likewise the bytes of memory that the cgroup allows, or UINT64_MAX. */
uint64_t host_process_memory_limit(const char *root);
/* The same, less the socket buffers that cgroup v2 charges against that limit. Version 1 counts them separately. */
uint64_t host_process_memory_less_sockets(const char *root);
/* The resident size without file-backed pages, which the kernel can reclaim. 0: unknown. */
uint64_t host_process_resident_size(void);
/* The bytes that are free or reclaimable in the machine and the cgroup; UINT64_MAX: unknown. */
uint64_t host_process_memory_available(const char *root);
/* What caches can still take without a shortage in the machine or a cgroup, which other processes may share. It is
 * negative during a shortage. */
int64_t host_process_memory_spare(const char *root);

#endif

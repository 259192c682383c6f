/* host_process.h - what the system says of this process: its memory, handles, clocks and processors. */
#ifndef KV_HOST_HOST_PROCESS_H
#define KV_HOST_HOST_PROCESS_H

#include "node/net.h"

/* Sets the functions of @net that tell it. */
void host_process_bind(struct net *net);
/* Processor time of the calling thread; 0: it is not known. */
uint64_t host_process_busy_ns(void);
/* Whole processors that its control groups allow it, at least 1; UINT32_MAX: they set no bound. /proc and /sys are
 * looked for under the folder @root. */
uint32_t host_process_quota(const char *root);

#endif

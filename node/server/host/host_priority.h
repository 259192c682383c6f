/* host_priority.h - lowers the priority of background threads, unless seccomp would kill the process for it, as
 * SystemCallFilter=~@resources of systemd does. */
#ifndef KV_SERVER_HOST_HOST_PRIORITY_H
#define KV_SERVER_HOST_HOST_PRIORITY_H

/* Call before the others. The first call may fork, so make it while the process is small. */
void host_priority_probe(void);
/* Both affect only the calling thread, and are best effort. */
void host_priority_lower_cpu(void);
void host_priority_lower_io(void);

#endif

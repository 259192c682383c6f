/* host_thread.h - creates every thread of kvnode, so that each is under the watchdog (host_watchdog.h) and can report
 * an overflow of its stack. Stacks are small, because `ulimit -d` and `-v` count them whole. */
#ifndef KV_SERVER_HOST_HOST_THREAD_H
#define KV_SERVER_HOST_HOST_THREAD_H

#include <semaphore.h>

#include <uv.h>

#include "node/server/host/host_watchdog.h"
#include "storage/base/limits.h"

#define HOST_THREAD_CORE_STACK_SIZE (4u * MIB) /* Scripts use up to SCRIPT_STACK_SIZE. */
#define HOST_THREAD_STACK_SIZE (1u * MIB)      /* For threads that call the resolver or OpenSSL. */
#define HOST_THREAD_DISK_STACK_SIZE (256u * KIB)
#define HOST_THREAD_SIGNAL_STACK_SIZE (64u * KIB)
/* A core, and the three threads of its lanes. */
#define HOST_THREAD_REPLICA_STACKS_SIZE                                                            \
    (HOST_THREAD_CORE_STACK_SIZE + 3 * HOST_THREAD_DISK_STACK_SIZE +                               \
     4 * HOST_THREAD_SIGNAL_STACK_SIZE)

/* Like uv_thread_create(). @name is a literal, for the log and for crash reports. */
int host_thread_create(uv_thread_t *thread, const char *name, uint32_t stack_size,
                       uv_thread_cb work, void *argument);
/* Does the same for the main thread. */
void host_thread_adopt_main(void);
/* Waits until @semaphore is posted, or for @timeout_ms. */
void host_thread_wait(sem_t *semaphore, uint32_t timeout_ms);

#endif

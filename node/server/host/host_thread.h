/* host_thread.h - the threads of a replica. Their stacks are small, because `ulimit -d` and `-v` count them whole. */
#ifndef KV_SERVER_HOST_HOST_THREAD_H
#define KV_SERVER_HOST_HOST_THREAD_H

#include <uv.h>

#include "storage/base/limits.h"

#define HOST_THREAD_CORE_STACK_SIZE (4u * MIB) /* Scripts use up to SCRIPT_STACK_SIZE. */
#define HOST_THREAD_DISK_STACK_SIZE (256u * KIB)
/* A core, up to seven threads in its lanes, and one for its mapped files. */
#define HOST_THREAD_REPLICA_STACKS_SIZE                                                            \
    (HOST_THREAD_CORE_STACK_SIZE + 8 * HOST_THREAD_DISK_STACK_SIZE)

/* Like uv_thread_create(). */
static inline int host_thread_create(uv_thread_t *thread, uint32_t stack_size, uv_thread_cb work,
                                     void *argument)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = stack_size};
    return uv_thread_create_ex(thread, &options, work, argument);
}

#endif

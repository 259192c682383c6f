#include "node/server/host/host_priority.h"

#include <pthread.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "node/server/host/host_seccomp.h"
#include "storage/base/check.h"

#define NICE_INCREMENT 10

static bool may_lower_cpu, may_lower_io;

static void lower_cpu(void)
{
    /* On Linux, the "process" is this thread. */
    (void)setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + NICE_INCREMENT);
}

static void lower_io(void)
{
    const int lowest_best_effort = 2 << 13 | 7; /* IOPRIO_CLASS_BE, lowest level */
    const int this_thread = 1;                  /* IOPRIO_WHO_PROCESS, which means a thread */
    /* Not every I/O scheduler has priorities. */
    (void)syscall(SYS_ioprio_set, this_thread, 0, lowest_best_effort);
}

static void probe(void)
{
    may_lower_cpu = host_seccomp_survives(lower_cpu);
    may_lower_io = host_seccomp_survives(lower_io);
}

void host_priority_probe(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, probe) == 0);
}

void host_priority_lower_cpu(void)
{
    if (may_lower_cpu) lower_cpu();
}

void host_priority_lower_io(void)
{
    if (may_lower_io) lower_io();
}

#include "node/server/host/host_thread.h"

#include <errno.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Lies at the bottom of the new thread's signal stack. With malloc(), the thread would need an arena to free it. */
struct launch {
    const char *name;
    uv_thread_cb work;
    void *argument;
};

static void *map_signal_stack(void)
{
    return mmap(NULL, HOST_THREAD_SIGNAL_STACK_SIZE, PROT_READ | PROT_WRITE,
                MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
}

/* Returns the previous stack. A sanitizer has its own, and frees it when the thread ends. */
static stack_t use_signal_stack(void *memory)
{
    stack_t before = {.ss_flags = SS_DISABLE};
    /* Without it, only a stack overflow goes unreported. */
    (void)sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = HOST_THREAD_SIGNAL_STACK_SIZE},
                      &before);
    return before;
}

static void thread_main(void *memory)
{
    const struct launch launch = *(struct launch *)memory;
    const stack_t before = use_signal_stack(memory);
    host_watchdog_register(launch.name);

    launch.work(launch.argument);

    host_watchdog_unregister();
    (void)sigaltstack(&before, NULL);
    (void)munmap(memory, HOST_THREAD_SIGNAL_STACK_SIZE);
}

int host_thread_create(uv_thread_t *thread, const char *name, uint32_t stack_size,
                       uv_thread_cb work, void *argument)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = stack_size};
    struct launch *launch = map_signal_stack();
    if (launch == MAP_FAILED) return UV_ENOMEM;

    *launch = (struct launch){.name = name, .work = work, .argument = argument};
    const int code = uv_thread_create_ex(thread, &options, thread_main, launch);
    if (code != 0) (void)munmap(launch, HOST_THREAD_SIGNAL_STACK_SIZE);
    return code;
}

void host_thread_adopt_main(void)
{
    void *memory = map_signal_stack();
    if (memory != MAP_FAILED) (void)use_signal_stack(memory);
    host_watchdog_register("main");
}

void host_thread_wait(sem_t *semaphore, uint32_t timeout_ms)
{
    /* The kernel compares the deadline with its own clock, whatever a preloaded library reports. */
    struct timespec end = {0};
    (void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &end);
    const uint64_t ns = (uint64_t)end.tv_nsec + (uint64_t)timeout_ms * 1000000;
    end.tv_sec += (time_t)(ns / 1000000000);
    end.tv_nsec = (long)(ns % 1000000000);
    while (sem_clockwait(semaphore, CLOCK_MONOTONIC, &end) != 0 && errno == EINTR) continue;
}

#include "node/server/host/host_watchdog.h"

#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define LOOK_MS 100u
#define STEP_MS 500u      /* Only so much of the time between two looks counts. */
#define SAMPLE_CPU_MS 50u /* Between two sampling signals. */
#define STALL_MS 200u     /* A thread that is blocked for so long has stalled. */
#define STUCK_DIVISOR 4u  /* Of a limit: until the warning, and for the crash report. */
#define BEAT_DIVISOR 10u  /* Of the limit: the timer of an idle loop. */
#define BLOCKED_DIVISOR                                                                            \
    50u /* A thread with a smaller share of a CPU is blocked, even if it polls. */

/* What the watchdog has observed since a thread's last progress. */
struct stall {
    uint64_t progress;
    uint64_t age_ms;
    uint64_t blocked_ms, blocked_cpu_ms; /* Since the thread had that CPU time. */
    uint64_t sampled_cpu_ms;
    bool is_logged;
};

struct watched {
    const char *name; /* NULL: the thread is not registered. */
    pthread_t thread;
    pid_t thread_id;
    clockid_t cpu_clock;

    /* Guarded by the mutex. See host_watchdog_sample_with(). */
    int sample_signal;
    bool (*is_in_request)(const void *context);
    const void *sample_context;

    /* Written by the thread. */
    _Atomic uint64_t progress;
    _Atomic enum host_activity activity;
    _Atomic(const char *) disk_path, disk_call; /* The call is NULL between two calls. */
    void (*_Atomic task)(void *argument);
    void *task_argument;
    uint64_t disk_begin_ns, disk_wait_ns;

    /* Written by the watchdog. */
    _Atomic enum host_verdict verdict;
    uint64_t aborted_ms; /* The time since the verdict. */
    struct stall stall;
    struct watched *next;
};

static thread_local struct watched self;
static thread_local bool is_watchdog;

static struct {
    pthread_mutex_t mutex; /* Guards the list, and so keeps its threads alive. */
    struct watched *first;
    sem_t wakeup;
    uint32_t limit_ms;
    _Atomic bool is_running;
    _Atomic uint32_t stuck_count;
} watchdog = {.mutex = PTHREAD_MUTEX_INITIALIZER, .limit_ms = HOST_WATCHDOG_LIMIT_MS};

/* ---- the watched threads ---------------------------------------------------------------------- */

void host_watchdog_register(const char *name)
{
    CHECK(self.name == NULL);
    self.name = name;
    self.thread = pthread_self();
    self.thread_id = gettid();
    CHECK(pthread_getcpuclockid(self.thread, &self.cpu_clock) == 0);

    (void)pthread_mutex_lock(&watchdog.mutex);
    self.next = watchdog.first;
    watchdog.first = &self;
    (void)pthread_mutex_unlock(&watchdog.mutex);
}

void host_watchdog_unregister(void)
{
    (void)pthread_mutex_lock(&watchdog.mutex);
    struct watched **link = &watchdog.first;
    while (*link != &self) link = &(*link)->next;
    *link = self.next;
    (void)pthread_mutex_unlock(&watchdog.mutex);
    self.name = NULL;
}

void host_watchdog_note_progress(void)
{
    atomic_fetch_add_explicit(&self.progress, 1, memory_order_release);
}

enum host_activity host_watchdog_set(enum host_activity activity)
{
    host_watchdog_note_progress();
    return atomic_exchange(&self.activity, activity);
}

static void on_beat(uv_timer_t *timer)
{
    (void)timer;
    host_watchdog_note_progress();
}

void host_watchdog_run_loop(uv_loop_t *loop, uv_timer_t *timer)
{
    const uint64_t beat_ms = watchdog.limit_ms / BEAT_DIVISOR;
    CHECK(uv_timer_start(timer, on_beat, beat_ms, beat_ms) == 0);
    const enum host_activity before = host_watchdog_set(HOST_SERVING);
    (void)uv_run(loop, UV_RUN_DEFAULT);
    host_watchdog_set(before);
}

bool host_watchdog_begin_disk(const char *path, const char *what)
{
    host_watchdog_note_progress();
    if (self.disk_call != NULL) return false;
    self.disk_begin_ns = uv_hrtime();
    atomic_store_explicit(&self.disk_path, path, memory_order_release);
    atomic_store_explicit(&self.disk_call, what, memory_order_release);
    return true;
}

void host_watchdog_end_disk(void)
{
    host_watchdog_note_progress();
    atomic_store_explicit(&self.disk_call, NULL, memory_order_release);
    host_watchdog_add_disk_wait(self.disk_begin_ns);
}

void host_watchdog_add_disk_wait(uint64_t begin_ns)
{
    self.disk_wait_ns += uv_hrtime() - begin_ns;
}

uint64_t host_watchdog_take_disk_wait_ms(void)
{
    const uint64_t wait_ms = self.disk_wait_ns / 1000000;
    self.disk_wait_ns = 0;
    return wait_ms;
}

void host_watchdog_sample_with(int number, bool (*is_in_request)(const void *context),
                               const void *context)
{
    (void)pthread_mutex_lock(&watchdog.mutex);
    self.sample_signal = number;
    self.is_in_request = is_in_request;
    self.sample_context = context;
    (void)pthread_mutex_unlock(&watchdog.mutex);
}

const char *host_watchdog_thread_name(void)
{
    return self.name != NULL ? self.name : "unknown";
}

enum host_verdict host_watchdog_verdict(void)
{
    return self.verdict;
}

bool host_watchdog_delegate(void (*task)(void *argument), void *argument)
{
    if (!watchdog.is_running || is_watchdog || self.name == NULL || self.task != NULL) return false;
    self.task_argument = argument;
    self.task = task;
    (void)sem_post(&watchdog.wakeup); /* The next look finds the task anyway. */
    return true;
}

/* ---- the watchdog's thread -------------------------------------------------------------------- */

void host_watchdog_shut_connections(void)
{
    DIR *files = opendir("/proc/self/fd");
    if (files == NULL) {
        for (int file = 3; file < 4096; file++) (void)shutdown(file, SHUT_RDWR);
        return;
    }
    /* For what is no connection this does nothing. */
    for (const struct dirent *entry = readdir(files); entry != NULL; entry = readdir(files)) {
        const long file = strtol(entry->d_name, NULL, 10); /* "." and ".." are 0 */
        if (file > 2) (void)shutdown((int)file, SHUT_RDWR);
    }
    (void)closedir(files);
}

static void write_warning(void *text)
{
    host_log_line(2, "thread_stuck", text);
    mem_free(text);
}

/* The log may be on the disk that hangs, so another thread writes the line. */
static void warn(const struct watched *watched, const char *disk_call)
{
    char text[256];
    uv_thread_t thread;
    (void)snprintf(text, sizeof text, "the thread '%s' has made no progress for %u s%s%s",
                   watched->name, (unsigned)(watched->stall.age_ms / 1000),
                   disk_call != NULL ? ": it waits for " : "", disk_call != NULL ? disk_call : "");
    char *copy = mem_copy(text, strlen(text) + 1);
    if (host_thread_create(&thread, "warning", HOST_THREAD_DISK_STACK_SIZE, write_warning, copy) ==
        0) {
        (void)pthread_detach(thread);
    } else {
        mem_free(copy);
    }
}

/* A thread that waits for a disk or a CPU, or is stopped, has another state than S. Its request is not at fault. */
static bool sleeps_in_request(const struct watched *watched)
{
    if (watched->stall.age_ms < STALL_MS || watched->disk_call != NULL ||
        !watched->is_in_request(watched->sample_context))
        return false;

    char path[64];
    char text[64] = "";
    (void)snprintf(path, sizeof path, "/proc/self/task/%d/stat", (int)watched->thread_id);
    const int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): this file of /proc does not block. */
    const bool is_read = read(file, text, sizeof text - 1) > 0;
    (void)close(file);
    return is_read && strstr(text, ") S ") != NULL;
}

static void measure_cpu(struct watched *watched, uint64_t step_ms)
{
    struct stall *stall = &watched->stall;
    struct timespec used = {0};
    (void)clock_gettime(watched->cpu_clock, &used);
    const uint64_t cpu_ms = (uint64_t)used.tv_sec * 1000 + (uint64_t)used.tv_nsec / 1000000;
    if (stall->age_ms == 0) stall->blocked_cpu_ms = stall->sampled_cpu_ms = cpu_ms;

    stall->blocked_ms += step_ms;
    if (cpu_ms >= stall->blocked_cpu_ms + watchdog.limit_ms / BLOCKED_DIVISOR) {
        stall->blocked_cpu_ms = cpu_ms;
        stall->blocked_ms = 0;
    }

    const int number = watched->sample_signal;
    if (number != 0 &&
        (cpu_ms >= stall->sampled_cpu_ms + SAMPLE_CPU_MS || sleeps_in_request(watched))) {
        stall->sampled_cpu_ms = cpu_ms;
        (void)pthread_kill(watched->thread, number);
    }
}

static void abort_thread(struct watched *watched, enum host_verdict verdict)
{
    watched->verdict = verdict;
    (void)pthread_kill(watched->thread, SIGABRT);
}

/* A thread that hangs in the kernel takes no signal. */
static void await_abort(struct watched *watched, uint64_t step_ms)
{
    watched->aborted_ms += step_ms;
    if (watched->aborted_ms < watchdog.limit_ms / STUCK_DIVISOR) return;
    host_watchdog_shut_connections();
    fatal(EXIT_BUG, "the thread '%s' hangs in the kernel: check the disks and the kernel's log",
          watched->name);
}

/* Returns true if the thread is stuck. */
static bool look(struct watched *watched, uint64_t step_ms)
{
    /* The thread counts progress first, so a new activity is never judged by the age of the old one. */
    const enum host_activity activity = watched->activity;
    const char *disk_call = watched->disk_call;
    const uint64_t progress = watched->progress;
    struct stall *stall = &watched->stall;
    if (activity == HOST_IDLE && disk_call == NULL) return false;
    if (progress != stall->progress) {
        *stall = (struct stall){.progress = progress};
        step_ms = 0;
    }
    stall->age_ms += step_ms;
    measure_cpu(watched, step_ms);

    const uint64_t long_ms = (uint64_t)watchdog.limit_ms * HOST_WATCHDOG_LONG_FACTOR;
    const bool is_patient = activity == HOST_BACKGROUND || activity == HOST_OPTIONAL;
    const uint64_t limit_ms = is_patient ? long_ms : watchdog.limit_ms;
    const uint64_t age_ms = activity == HOST_LOADING ? stall->blocked_ms : stall->age_ms;
    if (age_ms < limit_ms / STUCK_DIVISOR) return false;
    if (!stall->is_logged) warn(watched, disk_call);
    stall->is_logged = true;
    if (activity == HOST_OPTIONAL) return false;

    if (disk_call != NULL && age_ms >= limit_ms) {
        host_watchdog_shut_connections();
        fatal(EXIT_DISK,
              "data: %s: the disk has not completed %s for %u seconds: it counts as lost",
              atomic_load(&watched->disk_path), disk_call, (unsigned)(limit_ms / 1000));
    }
    if (stall->blocked_ms >= limit_ms) {
        abort_thread(watched, HOST_VERDICT_BLOCKED);
    } else if (age_ms >= long_ms) {
        abort_thread(watched, HOST_VERDICT_SPINNING);
    }
    return true;
}

static void look_at_all(uint64_t step_ms)
{
    uint32_t stuck_count = 0;
    (void)pthread_mutex_lock(&watchdog.mutex);
    for (struct watched *watched = watchdog.first; watched != NULL; watched = watched->next) {
        if (watched->task != NULL) {
            void *argument = watched->task_argument;
            void (*task)(void *argument) = atomic_exchange(&watched->task, NULL);
            task(argument);
        }
        if (watched->verdict != HOST_VERDICT_NONE) await_abort(watched, step_ms);
        stuck_count += watched->verdict != HOST_VERDICT_NONE || look(watched, step_ms);
    }
    (void)pthread_mutex_unlock(&watchdog.mutex);
    watchdog.stuck_count = stuck_count;
}

static void watch(void *unused)
{
    (void)unused;
    is_watchdog = true;
    for (uint64_t before_ms = uv_hrtime() / 1000000;;) {
        host_thread_wait(&watchdog.wakeup, LOOK_MS);
        const uint64_t now_ms = uv_hrtime() / 1000000;
        look_at_all(now_ms - before_ms < STEP_MS ? now_ms - before_ms : STEP_MS);
        before_ms = now_ms;
    }
}

bool host_watchdog_start(uint32_t limit_ms)
{
    uv_thread_t thread;
    CHECK(!watchdog.is_running);
    CHECK(sem_init(&watchdog.wakeup, 0, 0) == 0);
    watchdog.limit_ms = limit_ms;
    if (host_thread_create(&thread, "watchdog", HOST_THREAD_STACK_SIZE, watch, NULL) != 0)
        return false;
    (void)pthread_detach(thread);
    watchdog.is_running = true;
    return true;
}

uint32_t host_watchdog_stuck_count(void)
{
    return watchdog.stuck_count;
}

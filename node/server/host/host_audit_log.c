#include "node/server/host/host_audit_log.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_thread.h"
#include "storage/base/bytes.h"
#include "storage/base/check.h"

#define QUEUE_SIZE_MAX (4u * MIB)
#define WAIT_MS 2000u

/* The lines on their way to the writer thread. */
static struct {
    pthread_mutex_t mutex;
    uv_cond_t changed;
    struct buf lines;
    uint64_t queued_count, written_count;
    struct list waiters;
    bool has_writer;
} queue = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the variables below */
static int file = STDERR_FILENO;
static bool is_failing; /* writes are failing, and that was logged */
static bool is_torn;    /* The file ends in the middle of a line. */

enum err host_audit_log_open(const char *path, char *message)
{
    if (slice_equal_fold(slice_text(path), "log")) return OK;
    const int opened = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0600);
    if (opened < 0)
        return err_say(ERR_INVALID, message, "audit: cannot open %s: %s", path, strerror(errno));
    (void)pthread_mutex_lock(&lock);
    if (file != STDERR_FILENO) (void)close(file);
    file = opened;
    (void)pthread_mutex_unlock(&lock);
    return OK;
}

/* Returns the number of bytes written. */
static uint64_t write_all(int to, struct slice bytes)
{
    uint64_t done = 0;
    while (done < bytes.size) {
        const ssize_t written = TEMP_FAILURE_RETRY(write(to, bytes.data + done, bytes.size - done));
        if (written <= 0) break;
        done += (uint64_t)written;
    }
    return done;
}

static void write_line(struct slice line)
{
    (void)pthread_mutex_lock(&lock);
    if (is_torn) is_torn = write_all(file, slice_text("\n")) == 0;
    const uint64_t done = is_torn ? 0 : write_all(file, line);
    if (done < line.size && file != STDERR_FILENO) {
        if (!is_failing)
            host_log_printf(
                3, "audit_failed",
                "audit: the file cannot be written: %s; writing audit records to standard error",
                strerror(errno));
        is_torn = is_torn || done > 0;
        (void)write_all(STDERR_FILENO, line);
    }
    is_failing = done < line.size;
    (void)pthread_mutex_unlock(&lock);
}

/* The caller holds the mutex. */
static void note_written(uint64_t count)
{
    queue.written_count = count;
    uv_cond_broadcast(&queue.changed);
    LIST_EACH(struct host_audit_log_waiter, waiter, &queue.waiters, link) {
        (void)uv_async_send(&waiter->async);
        if (waiter->number <= count) list_remove(&waiter->link);
    }
}

static void run_writer(void *unused)
{
    (void)unused;
    (void)pthread_mutex_lock(&queue.mutex);
    for (;;) {
        while (queue.lines.size == 0) uv_cond_wait(&queue.changed, &queue.mutex);
        struct buf lines = queue.lines;
        queue.lines = (struct buf){0};
        const uint64_t count = queue.queued_count;
        (void)pthread_mutex_unlock(&queue.mutex);

        host_watchdog_set(HOST_OPTIONAL);
        for (struct reader reader = reader_of(buf_slice(&lines)); reader.at != reader.end;)
            write_line(reader_sized(&reader));
        host_watchdog_set(HOST_IDLE);
        buf_close(&lines);

        (void)pthread_mutex_lock(&queue.mutex);
        note_written(count);
    }
}

static void await_queued(void)
{
    (void)pthread_mutex_lock(&queue.mutex);
    const uint64_t end_ns = uv_hrtime() + WAIT_MS * UINT64_C(1000000);
    for (uint64_t now_ns;
         queue.written_count < queue.queued_count && (now_ns = uv_hrtime()) < end_ns;)
        (void)uv_cond_timedwait(&queue.changed, &queue.mutex, end_ns - now_ns);
    (void)pthread_mutex_unlock(&queue.mutex);
}

static void start_writer(void)
{
    uv_thread_t thread;
    list_init(&queue.waiters);
    CHECK(uv_cond_init(&queue.changed) == 0);
    if (host_thread_create(&thread, "audit", HOST_THREAD_DISK_STACK_SIZE, run_writer, NULL) != 0)
        return;
    (void)pthread_detach(thread);
    (void)atexit(await_queued);
    queue.has_writer = true;
}

static uint64_t enqueue(struct slice line, struct host_audit_log_waiter *waiter)
{
    if (!queue.has_writer) write_line(line);
    (void)pthread_mutex_lock(&queue.mutex);
    const bool fits = queue.lines.size < QUEUE_SIZE_MAX;
    const uint64_t number = ++queue.queued_count;
    if (waiter != NULL) {
        waiter->number = number;
        if (list_empty(&waiter->link)) list_append(&queue.waiters, &waiter->link);
    }
    if (!queue.has_writer) {
        note_written(number);
    } else if (fits) {
        buf_sized(&queue.lines, line);
        uv_cond_broadcast(&queue.changed);
    }
    (void)pthread_mutex_unlock(&queue.mutex);

    if (!fits) (void)write_all(STDERR_FILENO, line); /* There is no other place for it. */
    return number;
}

uint64_t host_audit_log_written(void)
{
    (void)pthread_mutex_lock(&queue.mutex);
    const uint64_t count = queue.written_count;
    (void)pthread_mutex_unlock(&queue.mutex);
    return count;
}

void host_audit_log_cancel(struct host_audit_log_waiter *waiter)
{
    (void)pthread_mutex_lock(&queue.mutex);
    list_remove(&waiter->link);
    (void)pthread_mutex_unlock(&queue.mutex);
}

uint64_t host_audit_log_write(const char *fields, struct host_audit_log_waiter *waiter)
{
    char stamp[32] = "";
    struct timespec now = {0};
    struct tm parts;
    struct buf line = {0};
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (gmtime_r(&now.tv_sec, &parts) != NULL)
        (void)strftime(stamp, sizeof stamp, "%Y-%m-%dT%H:%M:%S", &parts);
    buf_printf(&line, "{\"time\":\"%s.%03ldZ\",%s}\n", stamp, now.tv_nsec / 1000000, fields);

    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, start_writer);
    const uint64_t number = enqueue(buf_slice(&line), waiter);
    buf_close(&line);
    if (waiter == NULL) await_queued();
    return number;
}

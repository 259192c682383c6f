#include "node/server/host/host_audit_log.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <time.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "storage/base/bytes.h"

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

void host_audit_log_write(const char *fields)
{
    char stamp[32] = "";
    struct timespec now = {0};
    struct tm parts;
    struct buf line = {0};
    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (gmtime_r(&now.tv_sec, &parts) != NULL)
        (void)strftime(stamp, sizeof stamp, "%Y-%m-%dT%H:%M:%S", &parts);
    buf_printf(&line, "{\"time\":\"%s.%03ldZ\",%s}\n", stamp, now.tv_nsec / 1000000, fields);
    (void)pthread_mutex_lock(&lock);
    if (is_torn) is_torn = write_all(file, slice_text("\n")) == 0;
    const uint64_t done = is_torn ? 0 : write_all(file, buf_slice(&line));
    if (done < line.size && file != STDERR_FILENO) {
        if (!is_failing)
            host_log_printf(
                3, "audit_failed",
                "audit: the file cannot be written: %s; writing audit records to standard error",
                strerror(errno));
        is_torn = is_torn || done > 0;
        (void)write_all(STDERR_FILENO, buf_slice(&line));
    }
    is_failing = done < line.size;
    (void)pthread_mutex_unlock(&lock);
    buf_close(&line);
}

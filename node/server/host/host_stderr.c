#include "node/server/host/host_stderr.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "node/server/host/host_watchdog.h"

static int handle = STDERR_FILENO;
static bool is_socket, is_file;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the variables below */
static bool is_stuck;                                    /* the last line was not written */
static bool is_torn;                                     /* the last line was written in part */
static uint64_t period_ms, waited_ms; /* start of this period, and time waited in it */

void host_stderr_open(void)
{
    struct stat status;
    if (handle != STDERR_FILENO || fstat(STDERR_FILENO, &status) != 0) return;
    is_socket = S_ISSOCK(status.st_mode);
    is_file = S_ISREG(status.st_mode);
    if (!S_ISFIFO(status.st_mode) && isatty(STDERR_FILENO) == 0) return;
    /* A reopened descriptor has its own flags. If another user owns the file, poll() alone must suffice. */
    const int own = open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    if (own >= 0) handle = own;
}

static bool wait_writable(void)
{
    struct pollfd writable = {.fd = handle, .events = POLLOUT};
    if (poll(&writable, 1, 0) > 0) return true;
    const uint64_t now_ms = uv_hrtime() / 1000000;
    if (now_ms >= period_ms + HOST_STDERR_EVERY_MS) {
        period_ms = now_ms;
        waited_ms = 0;
    }
    if (is_stuck || waited_ms >= HOST_STDERR_WAIT_MS) return false;
    const int count = poll(&writable, 1, (int)(HOST_STDERR_WAIT_MS - waited_ms));
    waited_ms += uv_hrtime() / 1000000 - now_ms;
    return count > 0;
}

/* Returns the number of bytes written. */
static size_t write_all(const char *text, size_t size)
{
    size_t done = 0;
    for (uint32_t failures = 0; done < size && failures < 3 && wait_writable();) {
        const ssize_t written = is_socket ? send(handle, text + done, size - done,
                                                 MSG_DONTWAIT | MSG_NOSIGNAL)
                                          : write(handle, text + done, size - done);
        if (written < 0 && errno != EINTR && errno != EAGAIN) break;
        if (written > 0) done += (size_t)written;
        failures += written <= 0; /* another process used the buffer space */
    }
    return done;
}

bool host_stderr_write(const char *line, size_t size)
{
    const uint64_t begin_ns = uv_hrtime();
    (void)pthread_mutex_lock(&lock);
    if (is_torn) is_torn = write_all("\n", 1) == 0;
    const size_t done = is_torn ? 0 : write_all(line, size);
    is_torn = is_torn || (done > 0 && done < size);
    is_stuck = done < size;
    (void)pthread_mutex_unlock(&lock);
    if (is_file) host_watchdog_add_disk_wait(begin_ns);
    return done == size;
}

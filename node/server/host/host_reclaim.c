#include "node/server/host/host_reclaim.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <uv.h>

#define PAUSE_MS_MIN 2u
#define PAUSE_MS_MAX 15u /* the main thread may start to wait during a pause */
#define PAUSE_FACTOR 3u  /* pause as a multiple of the step's duration, left to other I/O */
#define LEASE_TRIES 16u

/* The kernel grants a write lease only to a file's sole opener. Another thread may be about to close the file. */
static bool is_sole_opener(int handle, bool (*is_urgent)(void *context), void *context)
{
    /* A lease break sends a signal, and the default, SIGIO, would terminate the process. */
    if (fcntl(handle, F_SETSIG, SIGURG) != 0) return false;
    for (uint32_t i = 0; i < LEASE_TRIES; i++) {
        if (fcntl(handle, F_SETLEASE, F_WRLCK) == 0) return fcntl(handle, F_SETLEASE, F_UNLCK) == 0;
        if (errno != EAGAIN || is_urgent(context)) break;
        uv_sleep(PAUSE_MS_MIN);
    }
    return false;
}

void host_reclaim(int handle, bool (*is_urgent)(void *context), void *context)
{
    struct stat status;
    if (fstat(handle, &status) != 0 || status.st_nlink > 0) return;
    uint64_t size = (uint64_t)status.st_size;
    if (size <= HOST_RECLAIM_STEP_SIZE || !is_sole_opener(handle, is_urgent, context)) return;
    for (uint64_t paused_ms = 0; size > HOST_RECLAIM_STEP_SIZE;) {
        const uint64_t begun_ns = uv_hrtime();
        size -= HOST_RECLAIM_STEP_SIZE;
        if (ftruncate(handle, (off_t)size) != 0) return; /* Closing frees the rest. */
        const uint64_t due_ms = PAUSE_MS_MIN + PAUSE_FACTOR * (uv_hrtime() - begun_ns) / 1000000;
        const uint64_t pause_ms = due_ms < PAUSE_MS_MAX ? due_ms : PAUSE_MS_MAX;
        paused_ms += pause_ms;
        if (paused_ms > HOST_RECLAIM_PAUSES_MS || is_urgent(context)) return;
        uv_sleep((unsigned)pause_ms);
    }
}

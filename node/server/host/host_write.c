#include "node/server/host/host_write.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/server/host/host_congestion.h"
#include "node/server/host/host_scheduler.h"

enum err host_write_cached(int handle, uint64_t offset, struct slice data)
{
    while (data.size > 0) {
        const ssize_t written = TEMP_FAILURE_RETRY(
            pwrite(handle, data.data, data.size, (off_t)offset));
        if (written < 0) return err_of_errno(errno);
        if (written == 0) return ERR_IO;
        data = slice_of(data.data + written, data.size - (uint64_t)written);
        offset += (uint64_t)written;
    }
    return OK;
}

enum err host_write_back(int handle, uint64_t offset, uint64_t size)
{
    const unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                           SYNC_FILE_RANGE_WAIT_AFTER;
    if (TEMP_FAILURE_RETRY(sync_file_range(handle, (off_t)offset, (off_t)size, flags)) == 0)
        return OK;
    /* Where a sandbox lacks the call, the next fsync does the work. */
    return errno == ENOSYS || errno == EPERM ? OK : err_of_errno(errno);
}

enum err host_write(int handle, uint64_t offset, struct slice data)
{
    if (!host_scheduler_is_metered() || data.size < HOST_CONGESTION_UNIT_SIZE)
        return host_write_cached(handle, offset, data);

    enum err err = OK;
    for (uint64_t done = 0; done < data.size && err == OK;) {
        const uint64_t size = host_scheduler_begin_request(data.size - done);
        err = host_write_cached(handle, offset + done, slice_of(data.data + done, size));
        if (err == OK) err = host_write_back(handle, offset + done, size);
        host_scheduler_end_request();
        done += size;
    }
    return err;
}

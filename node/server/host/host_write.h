/* host_write.h - buffered file writes under the I/O scheduler (host_scheduler.h). */
#ifndef KV_SERVER_HOST_HOST_WRITE_H
#define KV_SERVER_HOST_HOST_WRITE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

/* Writes all of @data to the page cache. */
enum err host_write_cached(int handle, uint64_t offset, struct slice data);
/* Sends that range to the device, and waits. This is not durable. After an error, a later fsync may not report it. */
enum err host_write_back(int handle, uint64_t offset, uint64_t size);
/* On a metered thread, does both piece by piece, so that the next fsync does not flood the device. */
enum err host_write(int handle, uint64_t offset, struct slice data);

#endif

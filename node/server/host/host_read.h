/* host_read.h - buffered and direct file reads; see struct disk. */
#ifndef KV_SERVER_HOST_HOST_READ_H
#define KV_SERVER_HOST_HOST_READ_H

#include <stdint.h>

#include "storage/base/err.h"

enum err host_read(int handle, uint64_t offset, void *data, uint64_t size);
/* The same on a thread that host_scheduler.h meters. The rest of @planned_size is read ahead into the page cache. */
enum err host_read_metered(int handle, uint64_t offset, void *data, uint64_t size,
                           uint64_t planned_size);
/* Switches the open file to direct I/O for this read. No other thread may use @handle meanwhile. */
enum err host_read_direct(int handle, uint64_t offset, void *data, uint64_t size);
/* Reads the first block of the file @name in @folder, with direct I/O if the file system has it. ERR_IO: the disk has
 * failed. ERR_AGAIN: the file cannot be opened for another reason. */
enum err host_read_probe(int folder, const char *name);

#endif

/* host_ring.h - one synchronous (RWF_DSYNC) write at a time through io_uring.
 *
 * The write always runs on a kernel thread (IOSQE_ASYNC), because an inline attempt could block the caller on a
 * frozen file system. That thread belongs to this process (Linux 5.12), so no write outlives the lock on the data
 * directory. The ring's file descriptor is readable while a result is pending. */
#ifndef KV_HOST_HOST_RING_H
#define KV_HOST_HOST_RING_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

struct io_uring;

/* Gives a ring with @entries entries that has passed a test operation. NULL: io_uring is unavailable; see errno. A
 * seccomp filter that kills on io_uring kills only a child process. */
struct io_uring *host_ring_create(uint32_t entries);
/* True if the file system of @folder is known to honour RWF_DSYNC, which writes through the ring rely on. */
bool host_ring_syncs(int folder);
void host_ring_destroy(struct io_uring *ring);
int host_ring_handle(const struct io_uring *ring);

/* Starts to write and sync @data, like pwritev2() with RWF_DSYNC. Keeps @data, which must be below 2 GiB, until
 * host_ring_reap(). False: the write did not start, and this function must not be called again for this ring. */
bool host_ring_write(struct io_uring *ring, int handle, uint64_t offset, struct slice data);
/* True if the result is available. Thread-safe. */
bool host_ring_is_complete(const struct io_uring *ring);
/* Blocks until the result is available. */
void host_ring_wait(const struct io_uring *ring);
/* Returns the available result: bytes written, or a negative errno. */
int32_t host_ring_reap(struct io_uring *ring);

#endif

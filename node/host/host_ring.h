/* host_ring.h - one synced write at a time through io_uring.
 *
 * The write always runs on a thread of the kernel (IOSQE_ASYNC): tried at once, it could make the caller wait for a
 * frozen file system. That thread belongs to this process (Linux 5.12), so no write outlives the lock on the data
 * directory. The ring's handle is readable while a result waits. */
#ifndef KV_HOST_HOST_RING_H
#define KV_HOST_HOST_RING_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

struct io_uring;

/* Gives a ring for so many @entries that has worked once. NULL: the system has none for us, and errno says why. A
 * seccomp filter that kills for io_uring kills only a child. */
struct io_uring *host_ring_create(uint32_t entries);
/* Whether the file system of @folder is known to honour RWF_DSYNC, on which a write through the ring relies. */
bool host_ring_syncs(int folder);
void host_ring_destroy(struct io_uring *ring);
int host_ring_handle(const struct io_uring *ring);

/* Begins to write @data (keeps, until host_ring_take(); below 2 GiB) and to sync these bytes, as pwritev2() with
 * RWF_DSYNC does. False: it was not begun, and this function must never be called again with this ring. */
bool host_ring_write(struct io_uring *ring, int handle, uint64_t offset, struct slice data);
/* Is the result there? Any thread may ask. */
bool host_ring_is_complete(const struct io_uring *ring);
/* Sleeps until it is. */
void host_ring_wait(const struct io_uring *ring);
/* The result that is there: bytes written, or a negative errno. */
int32_t host_ring_take(struct io_uring *ring);

#endif

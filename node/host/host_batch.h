/* host_batch.h - reads or writes of many sockets in one system call.
 *
 * With many clients and small commands a node makes a read and a write for each command, and to enter the kernel and
 * leave it is a fifth of their cost. io_uring takes a list of them. None waits: each has its result when
 * host_batch_run() returns, as from recv() or send(). So libuv stays the one that knows when a socket is ready. */
#ifndef KV_HOST_HOST_BATCH_H
#define KV_HOST_HOST_BATCH_H

#include <stdbool.h>
#include <stdint.h>

#define HOST_BATCH_MAX 32u /* More save no more, and the first of them would wait for the last. */

struct io_uring;

enum host_batch_way { HOST_BATCH_READ, HOST_BATCH_WRITE };

struct host_transfer {
    void *owner;
    uint8_t *data;
    uint32_t size;
    int handle;     /* of a socket, which is in the batch once */
    int32_t result; /* bytes, or a negative errno */
};

struct host_batch {
    struct io_uring *ring; /* NULL: there is none, or it has refused work. */
    uint32_t count;
    struct host_transfer list[HOST_BATCH_MAX];
};

/* Without io_uring, or with one that would wait for a socket, the batch has no ring. */
void host_batch_open(struct host_batch *batch);
void host_batch_close(struct host_batch *batch);
/* Gives each of the list its result. What no ring takes is done by a call of its own. The caller empties the list. */
void host_batch_run(struct host_batch *batch, enum host_batch_way way);

#endif

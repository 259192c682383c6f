#include "node/server/host/host_batch.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include <liburing.h>

#include "node/server/host/host_ring.h"
#include "storage/base/check.h"

#define FLAGS (MSG_DONTWAIT | MSG_NOSIGNAL)

static void run_one(struct host_transfer *transfer, enum host_batch_direction direction)
{
    const ssize_t size = direction == HOST_BATCH_READ
                             ? recv(transfer->handle, transfer->data, transfer->size, FLAGS)
                             : send(transfer->handle, transfer->data, transfer->size, FLAGS);
    transfer->result = size < 0 ? -errno : (int32_t)size;
}

/* Returns how many leading transfers the kernel accepted. The others stay in the ring. */
static uint32_t submit(const struct host_batch *batch, enum host_batch_direction direction)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct host_transfer *transfer = &batch->list[i];
        struct io_uring_sqe *entry = io_uring_get_sqe(batch->ring);
        CHECK(entry != NULL);
        if (direction == HOST_BATCH_READ) {
            io_uring_prep_recv(entry, transfer->handle, transfer->data, transfer->size, FLAGS);
        } else {
            io_uring_prep_send(entry, transfer->handle, transfer->data, transfer->size, FLAGS);
        }
        entry->user_data = i;
    }
    const int count = io_uring_submit(batch->ring);
    return count > 0 ? (uint32_t)count : 0;
}

static void reap_completions(struct host_batch *batch, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct io_uring_cqe *entry = NULL;
        host_ring_wait(batch->ring); /* does not block, as is_nonblocking() verified */
        CHECK(io_uring_peek_cqe(batch->ring, &entry) == 0);
        CHECK(entry->user_data < count);
        batch->list[entry->user_data].result = entry->res;
        io_uring_cqe_seen(batch->ring, entry);
    }
}

void host_batch_run(struct host_batch *batch, enum host_batch_direction direction)
{
    uint32_t done = 0;
    if (batch->ring != NULL && batch->count > 1) {
        done = submit(batch, direction);
        reap_completions(batch, done);
        /* The remaining transfers would be submitted with the next batch. */
        if (done < batch->count) host_batch_close(batch);
    }
    for (uint32_t i = done; i < batch->count; i++) run_one(&batch->list[i], direction);
}

/* Verifies that a read of an empty socket completes at once instead of staying queued. */
static bool is_nonblocking(struct host_batch *batch)
{
    static uint8_t byte; /* a queued read may outlive this call */
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) return false;
    batch->list[0] = (struct host_transfer){.handle = pair[0], .data = &byte, .size = 1};
    batch->count = 1;
    const bool has_completed = submit(batch, HOST_BATCH_READ) == 1 &&
                               host_ring_is_complete(batch->ring) &&
                               host_ring_reap(batch->ring) == -EAGAIN;
    batch->count = 0;
    (void)close(pair[0]);
    (void)close(pair[1]);
    return has_completed;
}

void host_batch_open(struct host_batch *batch)
{
    *batch = (struct host_batch){.ring = host_ring_create(HOST_BATCH_MAX)};
    if (batch->ring != NULL && !is_nonblocking(batch)) host_batch_close(batch);
}

void host_batch_close(struct host_batch *batch)
{
    if (batch->ring != NULL) host_ring_destroy(batch->ring);
    batch->ring = NULL;
}

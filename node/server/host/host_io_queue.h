/* host_io_queue.h - an ordered, batched message queue from one thread to another.
 *
 * The sender writes messages to its own buffer and posts them together. The receiver takes all posted messages at
 * once. Each side holds the lock only to swap two buffers, or for one copy when the receiver is behind. Neither side
 * waits for the other's work. A post wakes the receiver only if the receiver has announced that it sleeps.
 *
 * The queue is unbounded. Its users apply backpressure by counting the bytes in flight (host_io_thread.h). */
#ifndef KV_SERVER_HOST_HOST_IO_QUEUE_H
#define KV_SERVER_HOST_HOST_IO_QUEUE_H

#include <uv.h>

#include "storage/base/bytes.h"

#define HOST_IO_QUEUE_PADDING_SIZE 64u /* one CPU cache line */

/* Wakes an event loop and does nothing else. uv_async_t is not used, because its receiver spins for as long as the
 * sender is delayed inside the send. */
struct host_wakeup {
    uv_poll_t poll;
    int file;
};

struct host_io_message {
    uint32_t kind;
    void *about;
    uint64_t number;
    struct slice bytes;
    struct slice note; /* metadata about the bytes */
};

struct host_io_queue {
    struct buf written; /* owned by the sender */
    uint8_t sender_padding[HOST_IO_QUEUE_PADDING_SIZE];
    uv_mutex_t mutex;
    struct buf posted; /* guarded by mutex */
    bool is_asleep;    /* guarded by mutex */
    struct host_wakeup *wakeup;
    uint8_t receiver_padding[HOST_IO_QUEUE_PADDING_SIZE];
    struct buf taken;     /* owned by the receiver */
    uint64_t read_offset; /* the receiver's position in taken */
    bool may_be_asleep;   /* the receiver has announced sleep and not withdrawn that */
    uint8_t tail_padding[HOST_IO_QUEUE_PADDING_SIZE];
};

/* Returns 0 or a libuv error. After an error there is nothing to close. */
int host_wakeup_open(struct host_wakeup *wakeup, uv_loop_t *loop);
/* Call when no thread signals @wakeup any more. The event loop must run until the libuv handle is closed. */
void host_wakeup_close(struct host_wakeup *wakeup);

/* Keeps @wakeup, which belongs to the receiver's event loop. */
void host_io_queue_init(struct host_io_queue *queue, struct host_wakeup *wakeup);
/* Call when neither thread uses the queue. Unread messages are dropped. */
void host_io_queue_close(struct host_io_queue *queue);

/* Sender side. The write copies bytes and note. The post returns true if it woke the receiver. */
void host_io_queue_write(struct host_io_queue *queue, struct host_io_message message);
bool host_io_queue_post(struct host_io_queue *queue);
/* Writes and posts one message. Any number of threads may call this function instead of those two. */
void host_io_queue_send(struct host_io_queue *queue, struct host_io_message message);

/* Receiver side: call before the event loop sleeps. False: messages are pending, and the loop must not sleep. */
bool host_io_queue_sleep(struct host_io_queue *queue);
/* Marks the receiver as awake. It must take messages or call host_io_queue_sleep() before it sleeps again. */
void host_io_queue_wake(struct host_io_queue *queue);
/* Takes all posted messages and marks the receiver as awake. All messages taken earlier must have been read. */
void host_io_queue_take(struct host_io_queue *queue);
/* Reads the next taken message, or returns false. Its bytes and note are borrowed until the next take. */
bool host_io_queue_read(struct host_io_queue *queue, struct host_io_message *message);

#endif

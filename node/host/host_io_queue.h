/* host_io_queue.h - letters from one thread to another, in their order and in batches.
 *
 * The sender writes letters into memory of its own and posts them together. The receiver takes all that was posted at
 * once. Each of the two holds the lock for the exchange of two buffers, or for one copy when the receiver is behind.
 * Neither ever waits for the other one's work. A post wakes the receiver only when that has said that it sleeps.
 *
 * The queue has no bound of its own: those who use it count what is under way (host_io_thread.h). */
#ifndef KV_HOST_HOST_IO_QUEUE_H
#define KV_HOST_HOST_IO_QUEUE_H

#include <uv.h>

#include "storage/base/bytes.h"

#define HOST_IO_QUEUE_SEPARATE_SIZE 64u /* a line of the processor's cache */

/* Ends the sleep of a loop, and does nothing else. Not a uv_async_t: with that the loop spins for as long as the one
 * who rings is held up in ringing. */
struct host_wakeup {
    uv_poll_t poll;
    int file;
};

struct host_io_message {
    uint32_t kind;
    void *about;
    uint64_t number;
    struct slice bytes;
    struct slice note; /* on the bytes */
};

struct host_io_queue {
    struct buf written; /* the sender's */
    uint8_t apart_sender[HOST_IO_QUEUE_SEPARATE_SIZE];
    uv_mutex_t mutex;
    struct buf posted; /* under the mutex, */
    bool is_asleep;    /* and so is this */
    struct host_wakeup *wakeup;
    uint8_t apart_receiver[HOST_IO_QUEUE_SEPARATE_SIZE];
    struct buf taken;     /* the receiver's, */
    uint64_t read_offset; /* and how far it has read them */
    bool may_be_asleep;   /* It has said so, and not taken it back. */
    uint8_t apart_next[HOST_IO_QUEUE_SEPARATE_SIZE];
};

/* Gives libuv's error, with nothing to close, or 0. */
int host_wakeup_open(struct host_wakeup *wakeup, uv_loop_t *loop);
/* When nobody rings any more. The loop has to run until its handle is gone. */
void host_wakeup_close(struct host_wakeup *wakeup);

/* Keeps @wakeup, a handle of the receiver's loop. */
void host_io_queue_init(struct host_io_queue *queue, struct host_wakeup *wakeup);
/* When neither thread uses it any more. Letters that were not read are dropped. */
void host_io_queue_close(struct host_io_queue *queue);

/* The sender. Writing copies bytes and note. Posting says whether it rang. */
void host_io_queue_write(struct host_io_queue *queue, struct host_io_message message);
bool host_io_queue_post(struct host_io_queue *queue);

/* The receiver, before its loop sleeps. False: it must not, there are letters. */
bool host_io_queue_sleep(struct host_io_queue *queue);
/* It is awake, and will take letters or call host_io_queue_sleep() before it sleeps again. */
void host_io_queue_wake(struct host_io_queue *queue);
/* Takes what was posted, and is awake. All letters taken before must have been read. */
void host_io_queue_take(struct host_io_queue *queue);
/* The next one of those. Its bytes and note are borrowed until the next take. False: there is none. */
bool host_io_queue_read(struct host_io_queue *queue, struct host_io_message *message);

#endif

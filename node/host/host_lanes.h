/* host_lanes.h - the threads that run submitted operations of the disk, and the way there and back.
 *
 * Each lane has a thread of its own: a slow hint file never delays a group of the log, and no name look-up ever
 * stands before a sync. The lane of reads gets another thread whenever all that it has are busy, up to
 * HOST_LANE_READERS, since a disk serves several reads in the time of one. Threads only run operations; done is
 * called on the loop's thread, which is also the one that calls these functions.
 *
 * An operation costs one wake-up each way: a semaphore there, an eventfd back. Nobody is woken while a mutex is
 * held, because the woken thread often takes the processor of the waking one at once. For the same reason there is
 * no uv_async_t: in libuv before 1.45 the loop spins until the sender has left uv_async_send(). */
#ifndef KV_HOST_HOST_LANES_H
#define KV_HOST_HOST_LANES_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include <uv.h>

#include "node/host/host_watchdog.h"
#include "storage/disk.h"

#define HOST_LANE_READERS 4u

struct host_queue {
    struct disk_op *first; /* the oldest */
    struct disk_op *last;
};

void host_lanes_enqueue(struct host_queue *queue, struct disk_op *op);
struct disk_op *host_lanes_dequeue(struct host_queue *queue); /* NULL: it is empty */

struct host_lane {
    struct host_lanes *owner;
    uv_thread_t threads[HOST_LANE_READERS];
    uint32_t thread_count;
    uint64_t open_count;   /* the loop's: submitted and not yet reported */
    sem_t work;            /* One for each queued operation, and at the end for each thread. */
    sem_t ready;           /* One when an operation is complete while is_awaited. */
    pthread_mutex_t mutex; /* guards what follows */
    struct host_queue queued;
    struct host_queue complete; /* to be reported */
    bool is_awaited;            /* The loop sleeps in host_lanes_wait(). */
};

struct host_lanes {
    enum err (*run)(void *context, struct disk_op *op); /* on the thread of a lane */
    void *context;
    struct host_watchdog *watch;
    int wakeup;           /* an eventfd: something is complete */
    _Atomic bool is_rung; /* The loop is going to look: nobody needs to ring again. */
    uv_poll_t poll;
    struct host_lane list[DISK_LANE_COUNT];
};

/* Keeps @watch, which sees the log's lane and the loop's waits. False: see errno; the process has to end. */
bool host_lanes_start(struct host_lanes *lanes, uv_loop_t *loop, struct host_watchdog *watch,
                      enum err (*run)(void *context, struct disk_op *op), void *context);
/* As submit() and wait() of struct disk. */
void host_lanes_submit(struct host_lanes *lanes, struct disk_op *op);
void host_lanes_wait(struct host_lanes *lanes, const struct disk_op *op);
/* The loop sleeps in host_lanes_wait() for an operation of this lane. Any thread may ask. */
bool host_lanes_is_awaited(struct host_lanes *lanes, enum disk_lane which);
/* The loop does not sleep before it has run once more. Any thread may call this. */
void host_lanes_wake(struct host_lanes *lanes);
/* Finishes and reports what was submitted, and ends the threads. The loop has to run once more. */
void host_lanes_stop(struct host_lanes *lanes);

#endif

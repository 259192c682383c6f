/* host_lanes.h - the threads that run submitted disk operations, and their queues.
 *
 * Each lane has its own thread, so a slow hint file never delays a group commit and a name lookup never delays an
 * fsync. The read lane uses the threads of the node's I/O scheduler (host_scheduler.h).
 * The threads only run operations. The done callback runs on the main thread,
 * which also calls these functions.
 *
 * An operation costs one wakeup each way: a semaphore to the lane and an eventfd back. No thread is woken while a
 * mutex is held, because the woken thread often preempts the waker at once. uv_async_t is avoided for the same
 * reason: before libuv 1.45 the event loop spins until the sender has left uv_async_send(). */
#ifndef KV_SERVER_HOST_HOST_LANES_H
#define KV_SERVER_HOST_HOST_LANES_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include <uv.h>

#include "node/server/host/host_scheduler.h"

struct host_queue {
    struct disk_op *first; /* the oldest operation */
    struct disk_op *last;
};

struct host_lane {
    struct host_lanes *owner;
    uv_thread_t thread;
    bool is_started;
    uint64_t open_count;   /* main thread only: operations submitted and not yet reported */
    sem_t work;            /* posted once per queued operation, and once at shutdown */
    sem_t ready;           /* posted when an operation completes while is_awaited is set */
    pthread_mutex_t mutex; /* guards the fields below */
    struct host_queue queued;
    struct host_queue complete; /* completed operations, not yet reported */
    uint64_t completed_us;      /* when the oldest of them completed */
    bool is_awaited;            /* the main thread sleeps in host_lanes_wait() */
};

struct host_lanes {
    enum err (*run)(void *context, struct disk_op *op); /* runs on a lane's thread */
    void *context;
    int wakeup;                /* eventfd that signals completions */
    _Atomic bool is_signalled; /* a wakeup is pending, so no other is needed */
    uv_poll_t poll;
    struct host_reader reader;
    struct host_lane list[DISK_LANE_COUNT];
};

void host_lanes_enqueue(struct host_queue *queue, struct disk_op *op);
struct disk_op *host_lanes_dequeue(struct host_queue *queue); /* NULL: it is empty. */

/* False: see errno; the process must exit. */
bool host_lanes_start(struct host_lanes *lanes, uv_loop_t *loop,
                      enum err (*run)(void *context, struct disk_op *op), void *context);
/* Implement submit(), is_queued(), is_idle() and wait() of struct disk. */
void host_lanes_submit(struct host_lanes *lanes, struct disk_op *op);
bool host_lanes_is_queued(const struct host_lanes *lanes, const struct disk_op *op);
bool host_lanes_are_idle(const struct host_lanes *lanes);
void host_lanes_wait(struct host_lanes *lanes, const struct disk_op *op);
/* True if the main thread sleeps in host_lanes_wait() for an operation of this lane. Thread-safe. */
bool host_lanes_is_awaited(struct host_lanes *lanes, enum disk_lane which);
/* Completes and reports all submitted operations, and stops the threads. The event loop must then run once more. */
void host_lanes_stop(struct host_lanes *lanes);

#endif

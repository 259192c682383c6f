#include "node/server/host/host_lanes.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "node/server/host/host_priority.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"
#include "storage/base/list.h"

void host_lanes_enqueue(struct host_queue *queue, struct disk_op *op)
{
    op->next = NULL;
    if (queue->first == NULL) {
        queue->first = op;
    } else {
        queue->last->next = op;
    }
    queue->last = op;
}

struct disk_op *host_lanes_dequeue(struct host_queue *queue)
{
    struct disk_op *op = queue->first;
    if (op != NULL) queue->first = op->next;
    return op;
}

static void host_lanes_wake(struct host_lanes *lanes)
{
    if (!atomic_exchange(&lanes->is_signalled, true)) CHECK(eventfd_write(lanes->wakeup, 1) == 0);
}

static void sleep_on(sem_t *semaphore)
{
    while (sem_wait(semaphore) != 0) CHECK(errno == EINTR);
}

/* ---- lane threads --------------------------------------------------------------------------------------- */

static void lane_complete(struct host_lane *lane, struct disk_op *op, uint64_t now_us)
{
    (void)pthread_mutex_lock(&lane->mutex);
    if (lane->complete.first == NULL) lane->completed_us = now_us;
    host_lanes_enqueue(&lane->complete, op);
    const bool is_awaited = lane->is_awaited;
    lane->is_awaited = false;
    (void)pthread_mutex_unlock(&lane->mutex);
    if (is_awaited) CHECK(sem_post(&lane->ready) == 0);
    host_lanes_wake(lane->owner); /* even after a wait, an iteration must follow each completion */
}

static void execute(struct host_lanes *lanes, struct disk_op *op)
{
    const bool serves = op->lane == DISK_LANE_LOG || op->lane == DISK_LANE_READ;
    host_watchdog_set(serves ? HOST_SERVING : HOST_BACKGROUND);
    const uint64_t started_ns = uv_hrtime();
    op->result = lanes->run(lanes->context, op);
    op->elapsed_us = (uv_hrtime() - started_ns) / 1000;
    host_watchdog_set(HOST_IDLE);

    const struct disk_op finished = *op;
    lane_complete(&lanes->list[op->lane], op, started_ns / 1000 + finished.elapsed_us);
    if (finished.lane == DISK_LANE_LOG && finished.kind == DISK_WRITE)
        host_scheduler_note_log_write(finished.data.size, finished.elapsed_us);
}

static void execute_read(struct host_reader *reader, struct disk_op *op)
{
    execute(LIST_ITEM(reader, struct host_lanes, reader), op);
}

static void lane_main(void *argument)
{
    struct host_lane *lane = argument;
    const enum disk_lane which = (enum disk_lane)(lane - lane->owner->list);
    host_scheduler_adopt_thread(which);
    if (which == DISK_LANE_BULK) host_priority_lower_io();
    for (;;) {
        sleep_on(&lane->work);
        (void)pthread_mutex_lock(&lane->mutex);
        struct disk_op *op = host_lanes_dequeue(&lane->queued);
        (void)pthread_mutex_unlock(&lane->mutex);
        if (op == NULL) return; /* the lane is stopping */
        execute(lane->owner, op);
    }
}

/* ---- the main thread ------------------------------------------------------------------------------------ */

static bool start_thread(struct host_lane *lane)
{
    const int code = host_thread_create(&lane->thread, "disk", HOST_THREAD_DISK_STACK_SIZE,
                                        lane_main, lane);
    if (code != 0) errno = -code;
    return code == 0;
}

void host_lanes_submit(struct host_lanes *lanes, struct disk_op *op)
{
    CHECK(op->lane < DISK_LANE_COUNT);
    CHECK(op->done != NULL);
    struct host_lane *lane = &lanes->list[op->lane];
    lane->open_count++;
    if (op->lane == DISK_LANE_READ) {
        host_scheduler_submit(&lanes->reader, op);
        return;
    }
    (void)pthread_mutex_lock(&lane->mutex);
    host_lanes_enqueue(&lane->queued, op);
    (void)pthread_mutex_unlock(&lane->mutex);
    CHECK(sem_post(&lane->work) == 0);
}

bool host_lanes_is_queued(const struct host_lanes *lanes, const struct disk_op *op)
{
    return host_scheduler_is_queued(&lanes->reader, op);
}

bool host_lanes_are_idle(const struct host_lanes *lanes)
{
    for (uint32_t i = 0; i < DISK_LANE_COUNT; i++) {
        if (lanes->list[i].open_count > 0) return false;
    }
    return true;
}

/* Reports the completed operations of @lane. Returns true if @awaited was among them. */
static bool lane_report(struct host_lane *lane, const struct disk_op *awaited)
{
    bool found = false;
    if (lane->open_count == 0) return false;
    (void)pthread_mutex_lock(&lane->mutex);
    struct disk_op *op = lane->complete.first;
    const uint64_t completed_us = lane->completed_us;
    lane->complete.first = NULL;
    (void)pthread_mutex_unlock(&lane->mutex);
    if (op != NULL && op->lane == DISK_LANE_READ) host_scheduler_note_lag(completed_us);
    while (op != NULL) {
        struct disk_op *next = op->next; /* done may submit the operation again */
        if (op == awaited) found = true;
        lane->open_count--;
        op->done(op);
        op = next;
    }
    return found;
}

static void await_completion(struct host_lane *lane)
{
    CHECK(lane->open_count > 0);
    (void)pthread_mutex_lock(&lane->mutex);
    const bool is_awaited = lane->complete.first == NULL;
    lane->is_awaited = is_awaited;
    (void)pthread_mutex_unlock(&lane->mutex);
    if (is_awaited) sleep_on(&lane->ready);
    host_watchdog_note_progress(); /* Many operations may precede the awaited one. */
}

void host_lanes_wait(struct host_lanes *lanes, const struct disk_op *op)
{
    struct host_lane *lane = &lanes->list[op->lane];
    while (!lane_report(lane, op)) await_completion(lane);
}

bool host_lanes_is_awaited(struct host_lanes *lanes, enum disk_lane which)
{
    struct host_lane *lane = &lanes->list[which];
    (void)pthread_mutex_lock(&lane->mutex);
    const bool is_awaited = lane->is_awaited;
    (void)pthread_mutex_unlock(&lane->mutex);
    return is_awaited;
}

static void on_wakeup(uv_poll_t *poll, int status, int events)
{
    struct host_lanes *lanes = poll->data;
    eventfd_t count;
    (void)events;
    CHECK(status == 0);
    /* The order matters: a thread that completes after its lane was scanned finds is_signalled cleared and
     * signals again. */
    (void)eventfd_read(lanes->wakeup, &count);
    atomic_store(&lanes->is_signalled, false);
    for (uint32_t i = 0; i < DISK_LANE_COUNT; i++) (void)lane_report(&lanes->list[i], NULL);
}

bool host_lanes_start(struct host_lanes *lanes, uv_loop_t *loop,
                      enum err (*run)(void *context, struct disk_op *op), void *context)
{
    host_priority_probe();
    *lanes = (struct host_lanes){.run = run, .context = context, .reader = {execute_read}};
    lanes->wakeup = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (lanes->wakeup < 0) return false;
    if (uv_poll_init(loop, &lanes->poll, lanes->wakeup) != 0) {
        (void)close(lanes->wakeup);
        return false;
    }
    lanes->poll.data = lanes;
    CHECK(uv_poll_start(&lanes->poll, UV_READABLE, on_wakeup) == 0);
    for (uint32_t i = 0; i < DISK_LANE_COUNT; i++) {
        struct host_lane *lane = &lanes->list[i];
        lane->owner = lanes;
        CHECK(pthread_mutex_init(&lane->mutex, NULL) == 0);
        CHECK(sem_init(&lane->work, 0, 0) == 0);
        CHECK(sem_init(&lane->ready, 0, 0) == 0);
    }
    for (uint32_t i = 0; i < DISK_LANE_COUNT; i++) {
        struct host_lane *lane = &lanes->list[i];
        lane->is_started = i == DISK_LANE_READ ? host_scheduler_attach() : start_thread(lane);
        if (lane->is_started) continue;
        const int code = errno;
        host_lanes_stop(lanes);
        errno = code;
        return false;
    }
    return true;
}

/* A completion may submit an operation to any lane. */
static void drain(struct host_lanes *lanes)
{
    for (uint32_t i = 0; i < DISK_LANE_COUNT;) {
        struct host_lane *lane = &lanes->list[i++];
        if (lane->open_count == 0) continue;
        await_completion(lane);
        (void)lane_report(lane, NULL);
        i = 0;
    }
}

void host_lanes_stop(struct host_lanes *lanes)
{
    drain(lanes);
    for (uint32_t i = 0; i < DISK_LANE_COUNT; i++) {
        struct host_lane *lane = &lanes->list[i];
        if (lane->is_started && i == DISK_LANE_READ) {
            host_scheduler_detach(&lanes->reader);
        } else if (lane->is_started) {
            CHECK(sem_post(&lane->work) == 0);
            (void)uv_thread_join(&lane->thread);
        }
        (void)sem_destroy(&lane->work);
        (void)sem_destroy(&lane->ready);
        (void)pthread_mutex_destroy(&lane->mutex);
    }
    uv_close((uv_handle_t *)&lanes->poll,
             NULL); /* polling stops at once, so the eventfd can be closed */
    (void)close(lanes->wakeup);
}

#include "node/server/host/host_io_queue.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "storage/base/check.h"
#include "storage/base/limits.h"

/* A buffer above this size is freed when a batch uses less than 1/USE_FACTOR of it. */
#define KEEP_SIZE (256u * KIB)
#define USE_FACTOR 16u /* see KEEP_SIZE */

static void on_wakeup(uv_poll_t *poll, int status, int events)
{
    const struct host_wakeup *wakeup = poll->data;
    eventfd_t count;
    (void)status;
    (void)events;
    (void)eventfd_read(wakeup->file, &count); /* the eventfd is clear afterwards in any case */
}

int host_wakeup_open(struct host_wakeup *wakeup, uv_loop_t *loop)
{
    wakeup->file = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (wakeup->file < 0) return uv_translate_sys_error(errno);
    const int code = uv_poll_init(loop, &wakeup->poll, wakeup->file);
    if (code != 0) {
        (void)close(wakeup->file);
        return code;
    }
    wakeup->poll.data = wakeup;
    CHECK(uv_poll_start(&wakeup->poll, UV_READABLE, on_wakeup) == 0);
    return 0;
}

void host_wakeup_close(struct host_wakeup *wakeup)
{
    uv_close((uv_handle_t *)&wakeup->poll, NULL);
    (void)close(wakeup->file);
}

void host_io_queue_init(struct host_io_queue *queue, struct host_wakeup *wakeup)
{
    *queue = (struct host_io_queue){.wakeup = wakeup};
    CHECK(uv_mutex_init(&queue->mutex) == 0);
}

void host_io_queue_close(struct host_io_queue *queue)
{
    buf_close(&queue->written);
    buf_close(&queue->posted);
    buf_close(&queue->taken);
    uv_mutex_destroy(&queue->mutex);
}

static void swap(struct buf *a, struct buf *b)
{
    const struct buf was = *a;
    *a = *b;
    *b = was;
}

static void encode(struct buf *out, struct host_io_message message)
{
    uint8_t *at = buf_extend(out, sizeof message + message.bytes.size + message.note.size);
    memcpy(at, &message, sizeof message);
    at += sizeof message;
    if (message.bytes.size > 0) memcpy(at, message.bytes.data, message.bytes.size);
    if (message.note.size > 0)
        memcpy(at + message.bytes.size, message.note.data, message.note.size);
}

void host_io_queue_write(struct host_io_queue *queue, struct host_io_message message)
{
    encode(&queue->written, message);
}

static bool unlock_and_wake(struct host_io_queue *queue)
{
    const bool must_wake = queue->is_asleep;
    queue->is_asleep = false;
    uv_mutex_unlock(&queue->mutex);
    if (must_wake) CHECK(eventfd_write(queue->wakeup->file, 1) == 0);
    return must_wake;
}

bool host_io_queue_post(struct host_io_queue *queue)
{
    if (queue->written.size == 0) return false;
    uv_mutex_lock(&queue->mutex);
    if (queue->posted.size == 0) {
        swap(&queue->posted, &queue->written);
    } else {
        buf_append(&queue->posted, queue->written.data, queue->written.size);
        queue->written.size = 0;
    }
    return unlock_and_wake(queue);
}

void host_io_queue_send(struct host_io_queue *queue, struct host_io_message message)
{
    uv_mutex_lock(&queue->mutex);
    encode(&queue->posted, message);
    (void)unlock_and_wake(queue);
}

bool host_io_queue_sleep(struct host_io_queue *queue)
{
    uv_mutex_lock(&queue->mutex);
    queue->is_asleep = queue->may_be_asleep = queue->posted.size == 0;
    uv_mutex_unlock(&queue->mutex);
    return queue->may_be_asleep;
}

void host_io_queue_wake(struct host_io_queue *queue)
{
    if (!queue->may_be_asleep) return;
    uv_mutex_lock(&queue->mutex);
    queue->is_asleep = queue->may_be_asleep = false;
    uv_mutex_unlock(&queue->mutex);
}

void host_io_queue_take(struct host_io_queue *queue)
{
    struct buf *taken = &queue->taken;
    CHECK(queue->read_offset == taken->size);
    const bool is_oversized = taken->size > 0 && taken->size < taken->capacity / USE_FACTOR;
    taken->size = queue->read_offset = 0;
    if (is_oversized) buf_trim(taken, KEEP_SIZE);
    uv_mutex_lock(&queue->mutex);
    if (queue->posted.size > 0) swap(taken, &queue->posted);
    queue->is_asleep = queue->may_be_asleep = false;
    uv_mutex_unlock(&queue->mutex);
}

bool host_io_queue_read(struct host_io_queue *queue, struct host_io_message *message)
{
    if (queue->read_offset == queue->taken.size) return false;
    const uint8_t *at = queue->taken.data + queue->read_offset;
    memcpy(message, at, sizeof *message);
    message->bytes.data = at + sizeof *message;
    message->note.data = message->bytes.data + message->bytes.size;
    queue->read_offset += sizeof *message + message->bytes.size + message->note.size;
    return true;
}

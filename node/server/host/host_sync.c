#include "node/server/host/host_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "node/server/commands/cmd_sync.h"
#include "node/server/host/host_log.h"
#include "storage/base/check.h"

static void on_closed(uv_handle_t *handle)
{
    struct host_sync *sync = handle->data;
    sync->has_poll = false;
}

/* The event loop iteration that follows dispatches SYNC again. */
static void on_readable(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    (void)uv_poll_stop(poll);
}

static enum err begin(struct host_sync *sync, struct host_net *net, uint8_t options, char *message)
{
    int ends[2];
    const char *const arguments[] = {(options & NET_EXPORT_FUNCTIONS) != 0 ? "functions" : "sync",
                                     (options & NET_EXPORT_UNSIZED) != 0 ? "unsized" : "sized",
                                     NULL};
    if (pipe2(ends, O_CLOEXEC) != 0) return err_say(ERR_IO, message, "pipe: %s", strerror(errno));
    const bool is_started = host_helper_start(&sync->helper, net, arguments, ends[1]);
    (void)close(ends[1]);
    if (!is_started) {
        (void)close(ends[0]);
        return err_say(ERR_IO, message, "%s", sync->helper.message);
    }

    sync->pipe = ends[0];
    CHECK(uv_poll_init(net->loop, &sync->poll, sync->pipe) == 0); /* It sets O_NONBLOCK. */
    sync->poll.data = sync;
    sync->has_poll = true;
    return OK;
}

static void end(struct host_sync *sync)
{
    sync->session_id = 0;
    uv_close((uv_handle_t *)&sync->poll, on_closed);
    (void)close(sync->pipe);
    host_helper_cancel(&sync->helper);
}

enum err host_sync_read(struct host_sync *sync, struct host_net *net, uint64_t id, uint8_t options,
                        uint64_t *ticket, struct slice *bytes, char *message)
{
    if (*ticket == 0) {
        if (sync->has_poll || sync->helper.is_running) return ERR_AGAIN;
        if (begin(sync, net, options, message) != OK) return ERR_IO;
        sync->session_id = id;
        *ticket = ++sync->ticket;
    }
    CHECK(sync->session_id == id);
    sync->read_ms = uv_now(net->loop);
    const ssize_t size = read(sync->pipe, sync->chunk, sizeof sync->chunk);
    if (size > 0) {
        *bytes = slice_of(sync->chunk, (uint64_t)size);
        return ERR_MORE;
    }
    if (size < 0) CHECK(uv_poll_start(&sync->poll, UV_READABLE, on_readable) == 0);
    if (size < 0 || sync->helper.pid != 0) return ERR_AGAIN;
    end(sync);
    return sync->helper.has_succeeded ? OK : err_say(ERR_IO, message, "%s", sync->helper.message);
}

void host_sync_turn(struct host_sync *sync, struct host_net *net)
{
    if (sync->session_id == 0) return;
    if (uv_now(net->loop) - sync->read_ms > HOST_SYNC_STALL_MS) {
        host_log_line(2, "rdb_failed", "closing a client that does not read the reply to its SYNC");
        cmd_sync_disconnect(net->core, sync->session_id);
    }
    if (!cmd_sync_confirm(net->core, sync->session_id, sync->ticket)) end(sync);
}

void host_sync_close(struct host_sync *sync)
{
    if (sync->session_id != 0) end(sync);
    host_helper_close(&sync->helper);
}

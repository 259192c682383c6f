#include "node/replication/bus/rpc.h"

#include "node/resp/resp.h"
#include "node/runtime/context.h"

#define KEPT_SIZE (4u * KIB)

static bool is_reusable(const struct rpc *rpc, struct bus_address to)
{
    return rpc->channel != NULL && channel_state(rpc->channel) == CHANNEL_OPEN &&
           rpc->to.node == to.node && rpc->to.shard == to.shard;
}

void rpc_send(struct core *core, struct rpc *rpc, struct bus_address to, const struct slice *args,
              uint32_t count)
{
    struct buf request = {0};
    resp_put_command(&request, args, count); /* The arguments may borrow from the last reply. */
    if (rpc->pending_count == 0) {
        if (!is_reusable(rpc, to)) {
            rpc_close(rpc);
            rpc->channel = channel_open(core, to, NULL);
            rpc->to = to;
        }
        rpc->progress_ms = core->now_ms;
    }
    rpc->pending_count++;
    channel_write(rpc->channel, buf_slice(&request));
    buf_close(&request);
}

static void receive(struct core *core, struct rpc *rpc)
{
    const struct slice input = channel_input(rpc->channel);
    const uint64_t backlog = channel_backlog(rpc->channel);
    if (input.size > 0 || backlog < rpc->backlog) rpc->progress_ms = core->now_ms;
    rpc->backlog = backlog;
    if (input.size == 0) return;
    buf_append(&rpc->input, input.data, input.size);
    channel_consume(rpc->channel, input.size);
}

enum rpc_result rpc_poll(struct core *core, struct rpc *rpc, uint64_t timeout_ms,
                         struct slice *reply)
{
    uint64_t size = 0;
    if (rpc->reply_size > 0) {
        buf_shift(&rpc->input, rpc->reply_size);
        buf_trim(&rpc->input, KEPT_SIZE);
        rpc->reply_size = 0;
    }
    if (rpc->pending_count == 0) return RPC_WAITING;
    receive(core, rpc);
    const enum resp_status status = rpc->input.size > 0 ? resp_skip(buf_slice(&rpc->input), &size)
                                                        : RESP_MORE;
    if (status == RESP_OK) {
        rpc->pending_count--;
        rpc->reply_size = size;
        *reply = slice_of(rpc->input.data, size);
        return RPC_REPLY;
    }
    if (status == RESP_MORE && rpc->input.size <= FORWARD_REPLY_SIZE_MAX &&
        channel_state(rpc->channel) == CHANNEL_OPEN && core->now_ms - rpc->progress_ms < timeout_ms)
        return RPC_WAITING;
    rpc_close(rpc);
    return RPC_FAILED;
}

void rpc_close(struct rpc *rpc)
{
    if (rpc->channel != NULL) channel_close(rpc->channel);
    buf_close(&rpc->input);
    *rpc = (struct rpc){0};
}

/* rpc.h - commands that a core sends to a shard on its own behalf, as the system user. Calls may be pipelined. */
#ifndef KV_REPLICATION_BUS_RPC_H
#define KV_REPLICATION_BUS_RPC_H

#include "node/replication/bus/channel.h"

enum rpc_result {
    RPC_WAITING,
    RPC_REPLY,
    RPC_FAILED, /* All outstanding calls have an unknown outcome. The rpc is closed. */
};

/* All zero: closed. */
struct rpc {
    struct channel *channel;
    struct bus_address to;
    uint32_t pending_count; /* Calls without a reply. */
    uint64_t progress_ms;   /* When the oldest of them was sent, or bytes last arrived. */
    uint64_t backlog;       /* Of the channel, at the last poll. */
    struct buf input;
    uint64_t reply_size; /* The reply at the start of input that was returned last. */
};

/* Sends a command to @to (see shard_status_address()). While calls are pending, @to is ignored and the command follows
 * them on the same connection. */
void rpc_send(struct core *core, struct rpc *rpc, struct bus_address to, const struct slice *args,
              uint32_t count);
/* Returns the next RESP2 @reply, which may be an error and is valid until the next call. Fails if the channel is lost
 * or has made no progress for @timeout_ms. Input wakes the core; the timeout does not. */
enum rpc_result rpc_poll(struct core *core, struct rpc *rpc, uint64_t timeout_ms,
                         struct slice *reply);
void rpc_close(struct rpc *rpc);

#endif

#include "node/sharding/router/router_cursor.h"

#include "node/engine/shard.h"
#include "node/search/search_cursor.h"
#include "node/sharding/router/router_inner.h"

static bool find_other_core(const struct core *core, const struct call *call,
                            struct bus_address *to)
{
    const struct bus_address self = bus_self(core);
    int64_t id = 0;
    return call->count > SEARCH_CURSOR_ID_AT && slice_int64(call->args[SEARCH_CURSOR_ID_AT], &id) &&
           search_cursor_locate(core, (uint64_t)id, &to->node, &to->shard) &&
           (to->node != self.node || to->shard != self.shard);
}

void router_cursor_end(struct session *session)
{
    if (session->route != NULL) rpc_close(&((struct router_client *)session->route)->cursor);
}

NOINLINE enum router_result router_cursor_dispatch(struct router *router, struct session *session,
                                                   const struct call *call)
{
    struct core *core = router->core;
    struct slice reply;
    if (session_awaits_replies(session)) return ROUTER_LATER;
    struct rpc *rpc = &router_client_of(router, session)->cursor;
    if (rpc->pending_count == 0) {
        if (!find_other_core(core, call, &rpc->to)) return ROUTER_DIRECT;
        rpc->channel = channel_open(core, rpc->to, session);
        rpc_send(core, rpc, rpc->to, call->args, call->count);
        distributed_restart_of(session)->end = router_cursor_end;
    }

    /* The channel has its own timeout. */
    const enum rpc_result result = rpc_poll(core, rpc, UINT64_MAX, &reply);
    if (result == RPC_WAITING) return ROUTER_LATER;
    if (result == RPC_REPLY) {
        buf_append(&session->out, reply.data, reply.size);
    } else {
        resp_put_error(&session->out, SEARCH_CURSOR_LOST_TEXT);
    }
    session_add_wait(session, (struct session_wait){0});
    return ROUTER_DONE;
}

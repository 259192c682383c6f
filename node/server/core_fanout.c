/* core_fanout.c - dispatches the requests of other nodes (node/replication/fanout.h). */
#include "node/server/commands/cmd_client_peers.h"
#include "node/server/core_inner.h"
#include "node/sharding/global/global_options.h"

/* False: call again in a later event loop iteration. */
static bool serve(struct core *core, const struct fanout_request *request,
                  struct fanout_reply *reply)
{
    struct reader body = reader_of(request->body.size > 0 ? buf_slice(&request->body)
                                                          : slice_text(""));
    switch (request->kind) {
    case FANOUT_OPTIONS: global_options_receive(core, &body); break;
    case FANOUT_GET_OPTIONS: global_options_encode_all(core, &reply->text); break;
    case FANOUT_LIST: cmd_client_serve_list(core, &body, reply); break;
    case FANOUT_KILL: cmd_client_serve_kill(core, &body, reply); break;
    case FANOUT_UNBLOCK: return cmd_client_serve_unblock(core, &body, reply);
    case FANOUT_PAUSE: cmd_client_serve_pause(core, &body); break;
    case FANOUT_UNPAUSE: cmd_client_serve_unpause(core); break;
    case FANOUT_REDIRECT: cmd_client_serve_redirect(core, request->node, &body, reply); break;
    case FANOUT_WORKERS: workers_receive(&core->relay->workers, &body); break;
    default: break;
    }
    return true;
}

NOINLINE void core_serve_fanout(struct core *core)
{
    LIST_EACH(struct fanout_request, request, &core->fanout->requests, all) {
        struct fanout_reply reply = {0};
        if (fanout_may_reply(core, request) && serve(core, request, &reply))
            fanout_reply(core, request, &reply);
        buf_close(&reply.text);
    }
    fanout_reap(core);
}

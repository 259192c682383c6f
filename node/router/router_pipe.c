/* router_pipe.c - KV.ROUTE, which connects a client to one replica of a shard. */
#include <inttypes.h>

#include "node/router/router_inner.h"
#include "node/session/sessions.h"
#include "node/shard/eval.h"
#include "node/util/context.h"
#include "node/util/sharding.h"
#include "node/cluster/readindex.h"

#define DOWN_TEXT "CLUSTERDOWN no replica of the shard is available: try again later"

void router_pipe_command(struct eval *eval)
{
    struct session *session = eval->session;
    struct router *router = router_of(eval->core);
    int64_t shard = 0;
    if (!eval_int(eval, 1, &shard)) return;
    if (session->is_upstream || session_is_proxy(session) || session->push != NULL ||
        session->mute != SESSION_REPLIES) {
        eval_error(eval, "ERR KV.ROUTE requires a connection that is not routed yet, and uses "
                         "neither push messages nor CLIENT REPLY");
    } else if (router == NULL && shard == 0) {
        eval_ok(eval);
    } else if (router == NULL || (uint64_t)shard >= SHARDS_MAX ||
               context_sharding(eval->core)->map->shards[shard].state == SHARD_ABSENT) {
        /* This node may not have applied the shard's creation yet. */
        eval->is_later = readindex_ready(eval->core, &session->head.read) == READINDEX_WAITS;
        if (eval->is_later) return;
        eval_errorf(eval, "ERR there is no shard %" PRId64 ": see KV.SHARD LIST", shard);
    } else if (session->wait_count > 0) {
        eval->is_later = true;
    } else {
        struct router_client *client = router_client_of(router, session);
        client->pipe = router_upstream_open(client, (uint64_t)shard);
        if (client->pipe == NULL) {
            eval_error(eval, DOWN_TEXT);
            return;
        }
        /* The replica sends the OK. */
        router_upstream_message(client, client->pipe, slice_of(&(uint8_t){ROUTED_SYNC}, 1));
        client->route.pending_count = 1;
        client->route.is_pipe = true;
    }
}

static void send_input(struct router_client *client)
{
    struct session *session = client->session;
    struct channel *channel = client->pipe->channel;
    const struct slice input = session_input_bytes(session);
    if (client->is_recalled) return;
    if (input.size > 0 && channel_backlog(channel) < CHANNEL_WINDOW_SIZE) {
        channel_write(channel, input);
        session_consume(session, input.size);
        preparse_forget(&session->preparse);
    }
    if ((session->is_eof && session_input(session) == 0) || client->is_stopping) {
        channel_shutdown(channel);
        client->is_recalled = true;
    }
}

NOINLINE void router_pipe_serve(struct router_client *client)
{
    struct session *session = client->session;
    struct channel *channel = client->pipe->channel;
    if (session->closing || session->user == NULL) {
        router_disconnect(client);
        return;
    }
    send_input(client);
    if (router_is_stalled(client, session->unread.room)) return;
    const struct slice output = channel_input(channel);
    const bool is_closed = channel_state(channel) != CHANNEL_OPEN;
    client->route.is_streaming |= output.size > 0;
    buf_append(&session->out, output.data, output.size);
    channel_consume(channel, output.size);
    if (is_closed && !client->route.is_streaming) resp_put_error(&session->out, DOWN_TEXT);
    session_add_wait(session, (struct session_wait){0});
    if (is_closed) router_disconnect(client);
}

#include "node/commands/cmd_client_info.h"

#include <inttypes.h>

#include "node/acl/login.h"
#include "node/commands/multi/txn.h"
#include "node/engine/blocking.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "raft/peer.h"
#include "node/monitoring/wait_view.h"

#define FLAGS_SIZE 16u
#define SHOWN_WAIT_MS 100u

static const char *text_of(const char *text)
{
    return text != NULL ? text : "";
}

/* As in Redis, the address of such a client is the socket's path with the port 0. */
static bool uses_unix_socket(const struct session *session)
{
    const char *port = strrchr(session->address, ':');
    return port != NULL && strcmp(port, ":0") == 0;
}

const char *cmd_client_listener(const struct core *core, const struct session *session)
{
    if (uses_unix_socket(session)) return session->address;
    const bool is_cluster = session->mode == CLIENT_MODE_CLUSTER;
    return peer_client_address(&core->peers->self, is_cluster, session->is_tls);
}

/* Redis' letters. */
static void flags_of(const struct session *session, char flags[FLAGS_SIZE])
{
    const struct tracker *tracker = tracking_of(session);
    char *at = flags;
    if (push_is_monitor(session->push)) *at++ = 'O';
    if (push_is_used(session)) *at++ = 'P';
    if (txn_is_open(session)) *at++ = 'x';
    if (blocking_is_blocked(session) || session->head.wait == WAIT_CLIENT_PAUSE) *at++ = 'b';
    if (tracker != NULL) *at++ = 't';
    if (tracker != NULL && tracker->is_broken) *at++ = 'R';
    if (tracker != NULL && (tracker->flags & TRACKING_BCAST) != 0) *at++ = 'B';
    if (session->closing) *at++ = 'c';
    if (uses_unix_socket(session)) *at++ = 'U';
    if (session->is_readonly) *at++ = 'r';
    if (session->no_evict) *at++ = 'e';
    if (session->no_touch) *at++ = 'T';
    if (at == flags) *at++ = 'N';
    *at = 0;
}

/* From qbuf to events. */
static void put_buffers(const struct session *session, struct buf *out)
{
    const struct resp_parser *parser = &session->parser;
    const uint64_t unread = session_end(session) - session->sent + session->replies.message_size;
    const uint64_t all = sizeof *session + session->in.capacity + session->out.capacity +
                         session->forward.queue.bytes.capacity +
                         parser->arg_capacity * sizeof *parser->args +
                         session->preparse.words.capacity + txn_size(session) +
                         session->replies.message_size;
    buf_printf(out,
               " qbuf=%" PRIu64 " qbuf-free=%" PRIu64 " argv-mem=%" PRIu64 " multi-mem=%" PRIu64
               " rbs=%" PRIu64 " rbp=%" PRIu64 " obl=%" PRIu64 " oll=%u omem=%" PRIu64
               " tot-mem=%" PRIu64 " events=%s%s",
               session_input(session), session->in.capacity - session->in.size, parser->bulk_total,
               txn_size(session), session->out.capacity, session->out.size,
               session->released - session->sent, session->replies.message_count, unread, all,
               session->paused ? "" : "r", session->write_blocked ? "w" : "");
}

void cmd_client_describe(const struct core *core, const struct session *session, struct buf *out)
{
    const struct push *push = session->push;
    const struct net *net = core->net;
    const struct tracker *tracker = tracking_of(session);
    const bool has_file = net->client_file != NULL && session->connection != NULL &&
                          !session_is_proxy(session) && !session_is_upstream(session);
    char flags[FLAGS_SIZE];
    flags_of(session, flags);
    buf_printf(out,
               "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%s age=%" PRIu64 " idle=%" PRIu64
               " flags=%s db=%u sub=%u psub=%u ssub=%u multi=%d",
               session->client.id, session->address, cmd_client_listener(core, session),
               has_file ? net->client_file(net->context, session->connection) : -1,
               text_of(session->name), (core->now_ms - session->opened_ms) / 1000,
               (core->now_ms - session->active_ms) / 1000, flags, session_database(session),
               push == NULL ? 0 : push->counts[PUBSUB_CHANNEL],
               push == NULL ? 0 : push->counts[PUBSUB_PATTERN],
               push == NULL ? 0 : push->counts[PUBSUB_SHARD],
               txn_is_open(session) ? (int)txn_count(session) : -1);
    buf_printf(out, " watch=%" PRIu64, (uint64_t)txn_watches(session));
    put_buffers(session, out);
    buf_printf(out, " cmd=%s%s%s user=%s redir=%" PRId64 " resp=%u lib-name=%s lib-ver=%s\n",
               session->last_command != NULL ? session->last_command : "NULL",
               session->last_part != NULL ? "|" : "", text_of(session->last_part),
               login_name(session), tracker != NULL ? (int64_t)tracker->redirect : -1,
               session->protocol, text_of(session->library), text_of(session->library_version));
}

void cmd_client_describe_wait(const struct core *core, const struct session *session,
                              struct buf *out)
{
    const struct wait_event event = wait_view_describe(core, session);
    /* A command that is merely in progress, such as CLIENT LIST itself, keeps the fields of Redis. */
    if (event.reason == WAIT_NONE || event.age_ms < SHOWN_WAIT_MS) return;

    CHECK(out->data[out->size - 1] == '\n');
    out->size--;
    buf_printf(out, " wait=%s wait-ms=%" PRIu64 " blocked-by=%s\n",
               wait_rule_of(event.reason)->name, event.age_ms, event.blocker);
}

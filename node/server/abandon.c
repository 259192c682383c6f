#include "node/server/abandon.h"

#include "node/commands/multi/txn.h"
#include "node/commands/ranges/query.h"
#include "node/engine/session_head.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/forwarding/proxy.h"
#include "node/server/core_inner.h"
#include "node/sharding/router/handoff.h"
#include "node/sharding/router/routed.h"
#include "node/sharding/router/router.h"
#include "node/sharding/router/txn_large.h"

/* A pause of the process between reading a request and reading its FIN must not look like a timeout. */
#define ELAPSED_MS_MAX (DEPARTURE_STALL_MS / 2)

/* ---- which commands can be shed --------------------------------------------------------------- */

/* Other local commands may be half done, or publish a committed transaction's messages. A login that counts as a
 * failure until its hash is ready must finish too, or it would throttle the next ones. */
static bool is_uncharged_login(const struct head *head, const struct command *command)
{
    return head->access.paid == 0 &&
           (traits_has(command, TRAIT_CHANGES_USER) || traits_has(command, TRAIT_AUTH_OPTION));
}

/* True if a large request is being transferred or parsed, or has only just arrived. */
static bool is_arriving(const struct core *core, const struct session *session)
{
    if (session->begun_ms != 0) return !session->paused || !list_empty(&session->ready);
    return session_input(session) > MIB && session->active_ms + ELAPSED_MS_MAX > core->now_ms;
}

static enum wait_shed shed_rule(const struct head *head)
{
    /* Under contention, a transaction may restart too often to be seen waiting. */
    if (head->task.orphan == HEAD_ORPHAN_LOST) return WAIT_SHED_ALWAYS;
    /* A job keeps its work while backpressure or a migration holds it back. */
    return wait_rule_of(head->task.job != NULL ? job_wait(head->task.job) : head->wait)->shed;
}

/* Whatever queue the head command is in, it has no effect until it leaves the session's input. */
static bool may_shed_head(const struct core *core, struct session *session,
                          enum departure_kind kind)
{
    struct head *head = &session->head;
    const struct command *command = session->guess;
    if (session_input(session) == 0) return false;
    /* A worker's write stays in the input while it is relayed to the leader. */
    if (head->blocked != NULL && !session_is_proxy(session) &&
        (!head->blocked->is_ordinary || head->blocked->away.fate != BLOCKING_NOT_EXECUTED))
        return false;
    if (head->wait == WAIT_NONE)
        return session->trusted_size == 0 && !txn_large_is_running(session) &&
               !is_arriving(core, session);

    if (command == NULL || shed_rule(head) == WAIT_SHED_NEVER) return false;
    if (session->login->has_global_change || query_has_begun(session)) return false;
    if (traits_has(command, TRAIT_OPERATOR) || traits_has(command, TRAIT_ADMIN)) return false;
    if ((command->flags & CMD_LOCAL) != 0) return is_uncharged_login(head, command);

    if (shed_rule(head) == WAIT_SHED_ALWAYS) return true;
    head->task.orphan = HEAD_ORPHAN_SPARED;
    return kind == DEPARTURE_TIMED_OUT && (command->flags & CMD_WRITE) == 0;
}

static const struct pending_queue *queue_of(const struct session *session)
{
    return session_is_routing(session) ? &session->route->queue : &session->forward.queue;
}

/* Returns true if this core holds the first unexecuted command, and may shed it. Cancels one that is elsewhere. */
static bool withdraw(struct core *core, struct session *session, enum departure_kind kind)
{
    if (session->closing) return false;
    if (!session_awaits_replies(session)) return may_shed_head(core, session, kind);

    /* The kind matters only to reads, but release 0.5 would abort a running write across shards after a timeout. */
    const struct pending_queue *queue = queue_of(session);
    if (queue->count > 0 && pending_at(queue, 0)->is_write) kind = DEPARTURE_HALF_CLOSED;
    const bool is_here = session_is_forwarding(session) ? forward_withdraw(core, session, kind)
                                                        : router_withdraw(session, kind);
    if (!is_here) core->more = true;
    return is_here;
}

static bool may_have_written(const struct session *session)
{
    const struct pending_queue *queue = queue_of(session);
    for (uint32_t i = 0; i < queue->count; i++) {
        const struct pending_request *request = pending_at(queue, i);
        if (request->is_write && (request->may_have_run || request->upstream != NULL)) return true;
    }
    return false;
}

/* Releases all that the commands hold. The session closes after the replies that it has. */
static void drop_commands(struct core *core, struct session *session)
{
    departure_demote_others(core, session);
    if (session_is_forwarding(session)) forward_drop_all(core, session);
    if (session->route != NULL) router_drop(session);
    query_drop(session);
    session_discard_input(session);
    output_limit_replied(core, session);
    pending_disconnect(core, session);
    sessions_mark_ready(core, session); /* This takes it out of the admission queue. */
    core->more = true;
    CHECK(!session_awaits_replies(session));
}

/* ---- the client's node ------------------------------------------------------------------------ */

static COLD void shed(struct core *core, struct session *session)
{
    const char *error = may_have_written(session) ? ABANDON_UNCERTAIN_TEXT : ABANDON_TEXT;
    drop_commands(core, session);
    core->stats.abandoned_closed++;
    if (session->mute == SESSION_MUTE) return;
    core_reply_error(session, error);
    errors_count(core, slice_text(error));
}

static void observe(struct core *core, struct session *session, uint32_t elapsed_ms)
{
    const struct net *net = core->net;
    const struct handoff *handoff = session->client.handoff;
    struct departure_sample sample = {.elapsed_ms = elapsed_ms,
                                      .has_hung_up = handoff != NULL ? handoff->is_eof
                                                                     : session->is_eof};
    /* Under backpressure the host does not read, and would not see the FIN. */
    if (session->paused && !sample.has_hung_up && net->client_peek != NULL) {
        void *connection = handoff != NULL ? handoff->connection : session->connection;
        sample.has_hung_up = net->client_peek(net->context, connection, &sample.moved_size);
    }
    if (session->txn != NULL) sample.moved_size += txn_large_progress(session);
    departure_observe(session, sample);
}

static bool reads_socket(const struct session *session)
{
    return session_has_socket(session) && !session->closing &&
           (session->route == NULL || !session->route->is_pipe);
}

void abandon_tick(struct core *core)
{
    const uint64_t elapsed_ms = core->now_ms - core->sessions->observed_ms;
    uint32_t stalled_count = 0;
    core->sessions->observed_ms = core->now_ms;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (!reads_socket(session)) continue;
        observe(core, session, elapsed_ms < ELAPSED_MS_MAX ? (uint32_t)elapsed_ms : ELAPSED_MS_MAX);
        stalled_count += departure_is_stalled(&session->departure);
    }
    if (stalled_count == 0) return;

    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (!reads_socket(session) || !departure_is_stalled(&session->departure)) continue;
        if (session->client.handoff != NULL) {
            handoff_end(core, session); /* Core 0 decides. */
            core->more = true;
        } else if (departure_check_abandoned(&session->departure, stalled_count) &&
                   withdraw(core, session, session->departure.kind)) {
            shed(core, session);
        }
    }
}

/* The first replies to a client that has sent its writes and left cause a reset. Without shards, all of them would have
 * been executed by then, but a router holds the later ones back to keep their order. */
static bool is_fire_and_forget(const struct session *session)
{
    if (session->route == NULL) return false;
    if (session->departure.kind == DEPARTURE_TIMED_OUT ||
        (session->departure.kind == DEPARTURE_NONE &&
         session->departure.stalled_ms >= DEPARTURE_STALL_MS))
        return false;
    const struct pending_queue *queue = &session->route->queue;
    if (session->route->is_pipe || session->route->wait != ROUTE_RUNS) return false;
    if (queue->count > 0 && session_input(session) > 0) return true;
    for (uint32_t i = 0; i < queue->count; i++) {
        if (pending_at(queue, i)->is_write) return queue->count > 1 || session->is_eof;
    }
    return false;
}

static bool may_have_unfinished_write(const struct session *session)
{
    /* Nobody would receive a popped element, or release a lock. */
    if (blocking_is_blocked(session)) return false;
    if (session->trusted_size > 0 || txn_large_is_running(session)) return true;
    /* A handoff, or a command that the router runs in several shards. */
    if (session_is_routing(session) && session->route->pending_count > session->route->queue.count)
        return true;
    if (session_awaits_replies(session))
        return session->head.blocked != NULL || pending_has_write(queue_of(session));

    if (session->head.wait == WAIT_NONE)
        return session_input(session) > 0 && !list_empty(&session->ready);
    return session->guess != NULL && (session->guess->flags & CMD_WRITE) != 0;
}

bool abandon_outlives_reset(struct core *core, struct session *session)
{
    if (session->closing) return false;
    if (is_fire_and_forget(session)) return true;
    if (!may_have_unfinished_write(session)) return false;

    /* A piece of an upload looks like a waiting command, so only a stall ends a large transaction. */
    const bool is_large = txn_large_is_running(session);
    departure_adopt(session, DEPARTURE_TIMED_OUT, is_large ? 0 : DEPARTURE_STALL_MS);
    return is_large || !withdraw(core, session, DEPARTURE_TIMED_OUT);
}

/* ---- the shard or leader that has the command ------------------------------------------------- */

COLD void abandon_cancel_upstream(struct core *core, struct session *session,
                                  enum departure_kind kind)
{
    if (!session->client.is_routed || session->client.handoff != NULL) return;
    if (!withdraw(core, session, kind) || may_have_written(session)) return;
    drop_commands(core, session);
    routed_return(session, ROUTED_CANCELLED);
}

COLD enum err abandon_receive(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    const uint64_t id = reader_u64(&reader);
    const uint32_t epoch = reader_u32(&reader);
    const uint8_t kind = reader_u8(&reader);
    if (reader.bad || reader.at != reader.end || !departure_cancels(kind)) return ERR_CORRUPT;
    struct session *proxy = proxy_find(core, frame->from, id);
    if (proxy == NULL || proxy->proxy.origin_epoch != epoch || !may_shed_head(core, proxy, kind))
        return OK;

    departure_demote_others(core, proxy);
    /* The dispatcher returns each request of such a proxy. */
    proxy->proxy.moved = true;
    query_drop(proxy);
    session_consume(proxy, 0);
    sessions_mark_ready(core, proxy);
    return OK;
}

#include "node/replication/forwarding/forward.h"

#include <inttypes.h>

#include "node/acl/login.h"
#include "node/engine/jobs/task_timer.h"
#include "node/engine/shard.h"
#include "node/replication/bus/report.h"
#include "node/replication/forwarding/relay.h"
#include "node/replication/leader.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "node/session/local_replies.h"
#include "node/session/probe.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "storage/base/check.h"

#define RETRY_MS 10u
#define IN_PLACE_SIZE_MIN MIB         /* A smaller request is copied into the queue. */
#define PATIENCE_ELECTIONS 5u         /* election timeouts that the leader may take for an answer */
#define CREDIT_STEP_SIZE (256u * KIB) /* what makes a credit worth a frame */
#define PATIENCE_MS_PER_MIB                                                                        \
    1000u /* more of it for big requests: they travel, and are written, for a while */

bool forward_reply_begins(struct slice reply, const char *prefix)
{
    return reply.size >= strlen(prefix) && memcmp(reply.data, prefix, strlen(prefix)) == 0;
}

/* ---- origin: sending ----------------------------------------------------------------------------------- */

/* Is a big request of @session, the last that was sent, just leaving for its leader? */
static bool is_leaving(struct core *core, const struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward.node);
    return peer != NULL && fragment_token(peer_lane(peer, WIRE_FORWARD)) == session->id;
}

/* Takes that request back: the leader never sees it. */
static bool recall(struct core *core, const struct session *session)
{
    if (!is_leaving(core, session)) return false;
    peer_lane_drop(core->peers, peers_find(core->peers, session->forward.node), WIRE_FORWARD);
    return true;
}

static void begin_epoch(struct core *core, struct session *session, uint64_t node)
{
    (void)recall(core, session);
    /* The former leader keeps a proxy for the session until it is told, or loses us. */
    if (session->forward.node != node) forward_forget(core, session);
    session->forward.node = node;
    session->forward.losses = core->forwarding->losses;
    session->forward.lost_ms = 0;
    session->forward.retry_ms = 0;
    session->forward.epoch++;
    session->forward.number = 0;
    session->forward.answered = 0;
    session->forward.bytes = 0;
    session->forward.credit = 0;
    session->login->is_sent = false;
}

static struct pending_request *push(struct session *session, struct slice request)
{
    session->indexed_size = 0; /* What follows it must see what it does. */
    session->forward.unsent++;
    return pending_push(&session->forward.queue, request);
}

static void pop(struct session *session)
{
    if (session->forward.unsent == session->forward.queue.count) session->forward.unsent--;
    session->forward.failing_ms = session->forward.age_ms = 0;
    pending_pop(&session->forward.queue);
}

void forward_note_select(struct session *session, uint8_t database)
{
    struct pending_request *request = pending_last(&session->forward.queue);
    if (session->forward.select_count++ == 0) session->forward.database = session->database;
    request->is_select = true;
    request->database = session->database = database;
}

/* Pops the first request after its reply. */
static void complete(struct core *core, struct session *session, bool has_failed)
{
    struct pending_request *first = pending_at(&session->forward.queue, 0);
    if (first->is_select) {
        /* If the leader has denied it, the later requests have stayed in their database. */
        if (!has_failed) session->forward.database = first->database;
        if (--session->forward.select_count == 0) session->database = session->forward.database;
    }
    if (first->local_count > 0) local_replies_release(core, session, first);
    pop(session);
}

static uint8_t first_database(const struct session *session)
{
    return session->forward.select_count > 0 ? session->forward.database : session->database;
}

void forward_drop_all(struct core *core, struct session *session)
{
    (void)recall(core, session);
    while (session_is_forwarding(session)) {
        local_replies_drop(session, pending_at(&session->forward.queue, 0));
        pop(session);
    }
    session->forward.select_count = 0;
    session->forward.epoch++;
    session->forward.losses = core->forwarding->losses - 1;
    session->forward.retry_ms = 0;
    list_remove(&session->waiting);
}

void forward_refuse(struct session *session, enum session_answer answer)
{
    push(session, (struct slice){0})->answer = (uint8_t)answer;
}

struct pending_request *forward_add(struct core *core, struct session *session, uint64_t node,
                                    struct slice request)
{
    if (!session_is_forwarding(session)) {
        /* As long as nothing broke the leader still knows the session of the last epoch. */
        if (session->forward.node != node || session->forward.losses != core->forwarding->losses) {
            begin_epoch(core, session, node);
        }
        session->forward.lost_ms = 0;
        CHECK(list_empty(&session->waiting));
        list_append(&core->forwarding->sessions, &session->waiting);
    }
    if (!probe_owns(session)) core->stats.forwarded_total++;
    return push(session, request);
}

/* Queues the large @request at the head of the input without copying it, which would stall the event loop. The input
 * buffer becomes the queue, so the command's arguments stay valid. The new input buffer has the same layout, but only
 * the bytes after the request: the caller consumes the rest unread. */
static NOINLINE struct pending_request *add_in_place(struct core *core, struct session *session,
                                                     uint64_t node, struct slice request)
{
    struct pending_request *forward = forward_add(core, session, node, slice_text(""));
    const struct buf in = session->in;
    const uint64_t end = session->in_start + request.size;
    forward->size = (uint32_t)request.size;
    session->in = (struct buf){0};
    memcpy(buf_extend(&session->in, in.size) + end, in.data + end, in.size - end);
    buf_close(&session->forward.queue.bytes);
    session->forward.queue.bytes = in;
    session->forward.queue.bytes.size = end;
    session->forward.queue.start = session->in_start;
    return forward;
}

NOINLINE uint64_t forward_large_size(const struct core *core)
{
    uint64_t size = 0;
    for (const struct list *at = core->sessions->large_inputs.next;
         at != &core->sessions->large_inputs; at = at->next) {
        const struct session *session = LIST_ITEM(at, const struct session, large_input);
        if (!blocking_is_blocked(session)) size += pending_size(&session->forward.queue);
    }
    return size;
}

bool forward_send(struct core *core, struct session *session, uint64_t node, struct slice request,
                  const struct command *command, bool is_write)
{
    if (session_is_forwarding(session) && session->forward.node != node) {
        return false; /* First the answers of the former leader, or its loss. */
    }
    /* Both nodes hold what is forwarded, and the leader cannot stop reading it. */
    if (sessions_crowd(core, session) &&
        pending_size(&session->forward.queue) >= SESSIONS_CROWDED_SIZE) {
        return false;
    }
    /* The leader may be the voter with the least memory. */
    const uint64_t share = core->shard->memory.least_size / 64;
    if (request.size > SESSIONS_CROWDED_SIZE && core->sessions->request_size > share &&
        forward_large_size(core) > share)
        return false;
    /* The passwords of an audited command are wiped from its arguments, so the queue needs a copy. */
    const bool is_in_place = request.size >= IN_PLACE_SIZE_MIN && !session_is_forwarding(session) &&
                             (command->flags & CMD_AUDITED) == 0 &&
                             request.data == session->in.data + session->in_start;
    struct pending_request *forward = is_in_place ? add_in_place(core, session, node, request)
                                                  : forward_add(core, session, node, request);
    forward->is_write = is_write;
    forward->is_exec = command->kind == COMMAND_TRANSACTION;
    forward->may_block = (command->flags & CMD_BLOCKS) != 0 && !blocking_is_pop(command);
    forward->retry = (uint8_t)pending_retry_of(command);
    if (command->plan == PLAN_SEARCH && session->forward.queue.count == 1) {
        const uint64_t age_ms = task_timer_age_ms(session, core->now_ms);
        session->forward.age_ms = age_ms < UINT32_MAX ? (uint32_t)age_ms : UINT32_MAX;
    }
    return true;
}

/* The first requests of @session that are not sent yet: how many fit into a frame, but one in any case. */
static uint32_t sendable(struct session *session, uint64_t *offset, uint64_t *size)
{
    const uint32_t first = session->forward.queue.count - session->forward.unsent;
    uint32_t count = 0;
    *offset = session->forward.queue.start;
    *size = 0;
    for (uint32_t i = 0; i < first; i++) *offset += pending_at(&session->forward.queue, i)->size;
    while (count < session->forward.unsent) {
        const struct pending_request *forward = pending_at(&session->forward.queue, first + count);
        if (forward->answer != SESSION_ASK) break; /* It gets its answer here. */
        if (count > 0 && *size + forward->size > FORWARD_FRAME_SIZE_MAX) break;
        *size += forward->size;
        count++;
    }
    return count;
}

static void write_forward(const struct core *core, const struct session *session,
                          const struct peer *peer, uint32_t count, struct buf *out)
{
    const bool wants_index = core->sessions->tracking_count > 0 &&
                             peer->level >= WIRE_LEVEL_LARGE &&
                             pending_has_write(&session->forward.queue);
    const bool has_term = peer->level >= WIRE_LEVEL_LARGE;
    const bool has_age = session->forward.age_ms != 0 && peer->level >= WIRE_LEVEL_FINALIZE &&
                         session->forward.unsent == session->forward.queue.count;
    buf_u64(out, session->id);
    buf_u32(out, session->forward.epoch);
    buf_u64(out, session->forward.number);
    buf_u32(out, has_age ? count | FORWARD_HAS_AGE : count);
    buf_u8(out, (uint8_t)(session->protocol | (wants_index ? FORWARD_WANTS_INDEX : 0) |
                          (has_term ? FORWARD_HAS_TERM : 0) |
                          (uint32_t)first_database(session) << FORWARD_DATABASE_SHIFT));
    if (has_term) buf_u64(out, replica_term(core->shard->replica));
    if (has_age) buf_u32(out, session->forward.age_ms);
}

/* A request that is too big for a whole frame. Its bytes are fetched when they leave; until it is answered they stay
 * where they are. */
static bool send_big(struct core *core, const struct session *session, struct peer *peer,
                     uint64_t size)
{
    struct buf head = {0};
    write_forward(core, session, peer, 1, &head);
    const bool is_sent = peer_send_asked(core->peers, peer, WIRE_FORWARD, buf_slice(&head), size,
                                         session->id);
    buf_close(&head);
    return is_sent;
}

static bool send_small(struct core *core, const struct session *session, struct peer *peer,
                       uint32_t count, struct slice requests)
{
    uint64_t start = 0;
    struct buf *out = peer_frame_begin(core->peers, peer, WIRE_FORWARD, &start);
    if (out == NULL) return false;
    write_forward(core, session, peer, count, out);
    buf_append(out, requests.data, requests.size);
    CHECK(peer_frame_end(peer, start));
    return true;
}

/* The leader applies the database of a frame on arrival, also to the requests that it has not executed yet. So no frame
 * may follow a SELECT until that is answered. */
static NOINLINE bool awaits_select(const struct session *session)
{
    for (uint32_t i = 0; i < session->forward.queue.count - session->forward.unsent; i++) {
        if (pending_at(&session->forward.queue, i)->is_select) return true;
    }
    return false;
}

/* One frame of requests that are not sent yet. False: none can leave now. */
static bool send_some(struct core *core, struct session *session, struct peer *peer)
{
    uint64_t offset = 0;
    uint64_t size = 0;
    struct fragment_lane *lane = peer_lane(peer, WIRE_FORWARD);
    if (session->forward.select_count > 0 && awaits_select(session)) return false;
    const uint32_t count = sendable(session, &offset, &size);
    const bool is_big = size > FORWARD_FRAME_SIZE_MAX;
    if (count == 0) { /* A frame without a request would be an error. */
        session->forward.unsent--;
        return true;
    }
    /* What a session sends stays in order; what other sessions send may pass a big request. */
    if (fragment_token(lane) == session->id || (is_big && fragment_lane_busy(lane))) return false;
    const bool is_sent = is_big ? send_big(core, session, peer, size)
                                : send_small(
                                      core, session, peer, count,
                                      slice_of(session->forward.queue.bytes.data + offset, size));
    if (!is_sent)
        return false; /* Not connected or its queue is full: a later turn, or forward_lost. */
    if (session->forward.queue.count == session->forward.unsent)
        session->forward.moved_ms = core->now_ms;
    session->forward.unsent -= count;
    session->forward.number += count;
    return true;
}

/* Whose requests follow. False: that cannot leave now. */
static bool send_login(struct core *core, struct session *session, struct peer *peer)
{
    uint64_t start = 0;
    if (session->login->is_sent || peer->level < WIRE_LEVEL_USERS) return true;
    struct buf *out = peer_frame_begin(core->peers, peer, WIRE_FORWARD_LOGIN, &start);
    if (out == NULL) return false;
    buf_u64(out, session->id);
    buf_u32(out, session->forward.epoch);
    buf_u64(out, session->forward.number);
    login_encode(session, out);
    if (peer->level >= WIRE_LEVEL_TYPES) { /* node/metrics/slowlog.h */
        buf_u64(out, core->config->slowlog_us);
        buf_sized(out, slice_text(session->name != NULL ? session->name : ""));
        buf_sized(out, slice_text(session->trace != NULL ? session->trace : ""));
        buf_u8(out, session->is_trace_for_exec);
    }
    if (peer->level >= WIRE_LEVEL_FINALIZE) {
        buf_u8(out, session->no_touch);
        buf_u8(out, session->client.is_tracking);
        buf_u64(out, session->mode == CLIENT_MODE_CLUSTER ? report_client_node(core, session) : 0);
    } else if (peer->level >= WIRE_LEVEL_LARGE && session->no_touch) {
        buf_u8(out, 1);
    }
    CHECK(peer_frame_end(peer, start));
    session->login->is_sent = true;
    return true;
}

void forward_update_login(struct core *core, struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward.node);
    if (peer == NULL || session->forward.retry_ms != 0)
        return;                            /* A new epoch begins with the login. */
    (void)send_login(core, session, peer); /* forward_tick() retries. */
}

/* The requests of @session that are not sent yet, as far as there is room. */
static void send_unsent(struct core *core, struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward.node);
    if (peer == NULL) return;
    while (session->forward.unsent > 0 &&
           peer_queued(peer) < config_buffer_limit(core->config, CORE_FORWARD_SHARE_SIZE)) {
        if (!send_login(core, session, peer) || !send_some(core, session, peer)) return;
    }
}

/* Replies to the leading requests that are not asked of the leader. With an @error, all others fail too. */
static void answer_own(struct core *core, struct session *session, const char *error)
{
    while (session_is_forwarding(session)) {
        const struct pending_request *first = pending_at(&session->forward.queue, 0);
        if (first->answer == SESSION_ASK && error == NULL) break;
        if (first->is_select) { /* It needs no leader, and the client's next commands rely on it. */
            resp_put_simple(&session->out, "OK");
            session_add_wait(session, (struct session_wait){0});
            sessions_mark_dirty(core, session);
            complete(core, session, false);
        } else if (pending_fail(core, session, first, error)) {
            complete(core, session, true);
        } else {
            forward_drop_all(core, session);
        }
    }
    if (!session_is_forwarding(session) && !list_empty(&session->waiting)) {
        list_remove(&session->waiting);
        sessions_mark_ready(core, session);
    }
}

/* Puts the requests not answered yet back in front of the input, in their order. */
static void take_back(struct core *core, struct session *session)
{
    struct buf in = {0};
    (void)recall(core, session);
    session->returned_count += session->forward.queue.count;
    /* CLIENT REPLY SKIP concerns the first of them, if any. */
    if (session_is_forwarding(session) && pending_at(&session->forward.queue, 0)->is_mute &&
        session->mute == SESSION_REPLIES) {
        session->mute = SESSION_SKIPS_NEXT;
    }
    while (session_is_forwarding(session)) {
        const struct pending_request *forward = pending_at(&session->forward.queue, 0);
        if (forward->answer == SESSION_ASK) {
            buf_append(&in, session->forward.queue.bytes.data + session->forward.queue.start,
                       forward->size);
        } else {
            /* Its answer may not overtake those of the requests before it, which are yet to be carried out. */
            const struct slice name = slice_text(pending_placeholder(forward->answer));
            resp_put_command(&in, &name, 1);
            if (forward->answer == SESSION_UNCERTAIN) core->stats.uncertain_total++;
        }
        local_replies_return(session, pending_at(&session->forward.queue, 0), &in);
        pop(session);
    }
    session->database = first_database(session);
    session->forward.select_count = 0;
    /* The requests must not become part of a transaction that began after them. */
    if (session->forward.is_txn_ahead && session->txn != NULL) {
        const struct slice name = slice_text(LOCAL_REPLIES_RESUME);
        resp_put_command(&in, &name, 1);
        session->returned_count++;
        session->forward.suspended_txn = session->txn;
        session->txn = NULL;
    }
    session_unread(session, &in);
    session->begun_ms = 0;
    list_remove(&session->waiting);
    sessions_mark_ready(core, session);
}

/* The requests not answered yet go to whoever leads now, in a new epoch, or back into the input if we lead. */
static void send_again(struct core *core, struct session *session)
{
    const struct peer *leader = leader_peer(core);
    if (shard_ready(core->shard)) {
        /* In the middle of an argument that is dropped the parser may not begin anew: the rest of the argument would
         * be read as commands. Its end comes, or forward_tick() gives up. */
        if (!session->parser.too_big) take_back(core, session);
        return;
    }
    if (leader == NULL || !forward_knows_database(leader, session)) return;
    begin_epoch(core, session, leader->identity.node_id);
    session->forward.unsent = session->forward.queue.count;
    send_unsent(core, session);
}

void forward_flush(struct core *core)
{
    LIST_EACH(struct session, session, &core->forwarding->sessions, waiting) {
        if (session->forward.retry_ms != 0) {
            if (core->now_ms >= session->forward.retry_ms &&
                core->now_ms >= session->departure.held_until_ms)
                send_again(core, session);
        } else if (session->forward.unsent > 0) {
            send_unsent(core, session);
        } else if (session->head.blocked != NULL &&
                   pending_at(&session->forward.queue, 0)->may_block) {
            list_remove(&session->waiting); /* Thousands of them may wait for hours. */
            list_append(&core->relay->resting, &session->waiting);
        }
    }
}

/* ---- origin: answers and losses ---------------------------------------------------------------------------- */

/* A relayed command (relay.h) is still in the input, and finds its own way. @is_undone: the first request that is not
 * answered was not executed. */
static void abandon(struct core *core, struct session *session, bool is_undone)
{
    if (is_undone && pending_at(&session->forward.queue, 0)->is_write) {
        session->head.blocked->away.fate = BLOCKING_NOT_EXECUTED;
    }
    forward_drop_all(core, session);
    sessions_mark_ready(core, session);
}

/* Fails or retries the requests that were sent and not answered. */
static void lose(struct core *core, struct session *session)
{
    if (recall(core, session)) session->forward.unsent++; /* The last that began to leave. */
    const uint32_t sent = session->forward.queue.count - session->forward.unsent;
    if (session->head.blocked != NULL) {
        abandon(core, session, sent == 0);
        return;
    }
    if (pending_lose(&session->forward.queue, sent, NULL) &&
        workers_include(&core->relay->workers, session)) {
        /* Not in turn: the request may be put back into the input before then. */
        core->stats.uncertain_total++;
        forward_drop_all(core, session);
        pending_disconnect(core, session);
        return;
    }
    session->forward.epoch++; /* Answers that are still under way do not count any more, */
    session->forward.losses = core->forwarding->losses - 1; /* nor what that node remembers. */
    session->forward.unsent = session->forward.queue.count;
    session->forward.retry_ms = core->now_ms + 1;
    session->forward.lost_ms = 0;
    answer_own(core, session, NULL);
}

/* The leader does not know that a forwarded read comes from a worker, and gives up on another shard after the option
 * park. A write is relayed (relay.h), which gives it the worker's timeout. */
static bool retries_read(struct core *core, struct session *session, struct slice error)
{
    if (!forward_reply_begins(error, "-CLUSTERDOWN ") || session->head.blocked != NULL ||
        session->is_eof || pending_has_write(&session->forward.queue))
        return false;
    if (session->forward.failing_ms == 0) session->forward.failing_ms = session->forward.moved_ms;
    if (core->now_ms - session->forward.failing_ms >= pending_timeout_ms(core, session))
        return false;
    lose(core, session);
    session->forward.retry_ms = core->now_ms + RETRY_MS;
    sessions_mark_dirty(core, session); /* Replies before it in the frame. */
    return true;
}

/* Returns true if the leader's @error is withheld from a worker, which ends the epoch. */
static COLD bool withholds(struct core *core, struct session *session, struct slice error)
{
    if (!workers_include(&core->relay->workers, session)) return false;
    if (retries_read(core, session, error)) return true;
    const bool is_deposed = forward_reply_begins(error, FORWARD_DEPOSED_PREFIX) ||
                            forward_reply_begins(error, FORWARD_DROPPED_PREFIX);
    /* A relayed command handles a deposed leader's error itself, and a router all other errors. */
    if (is_deposed ? session->head.blocked != NULL : session->client.is_routed) return false;
    if (!pending_withhold(core, session, error)) return false;
    forward_drop_all(core, session);
    return true;
}

/* The reply to the first request of @session: the client's, unless it is for us. False: nonsense. @owner: a buffer that
 * holds @reply and may be taken, or NULL. @index: see FORWARD_HAS_INDEX; 0: none. */
static bool take_reply(struct core *core, struct session *session, struct slice reply,
                       struct buf *owner, uint64_t index)
{
    const struct pending_request *forward = pending_at(&session->forward.queue, 0);
    bool ok = true;
    const uint64_t end = session_end(session);
    if (forward->take != NULL) {
        ok = forward->take(core, session, pending_bytes(&session->forward.queue, 0), reply,
                           &session->out);
    } else if (owner != NULL && session->out.size == 0) {
        /* Copying a large reply to new memory would stall the node with page faults. */
        buf_close(&session->out);
        session->out = *owner;
        *owner = (struct buf){0};
        buf_shift(&session->out, (uint64_t)(reply.data - session->out.data));
        session->out.size = reply.size;
        reply = buf_slice(&session->out);
    } else {
        buf_append(&session->out, reply.data, reply.size);
    }
    if (forward->is_write && core->sessions->tracking_count > 0) {
        struct session_wait *entry = replies_add_held(core, session, REPLY_INVALIDATION);
        entry->has_ticket = index == 0;
        entry->index = index == 0 ? readindex_want(core) : index;
    } else {
        session_add_wait(session, (struct session_wait){0});
    }
    if (forward->is_exec) session_note_exec(session, reply, NULL);
    if (forward->is_mute) session_drop_replies(session, end, 0);
    return ok;
}

/* The leader has executed neither the first request nor any later one. @hint: see FORWARD_MOVED. */
static COLD void take_moved(struct core *core, struct session *session, struct slice hint)
{
    (void)recall(core, session);
    session->forward.retry_ms = core->now_ms + RETRY_MS;
    session->forward.losses = core->forwarding->losses - 1;
    session->forward.unsent = session->forward.queue.count;
    sessions_mark_dirty(core, session); /* Replies before it in the frame. */
    if (session->head.blocked != NULL) abandon(core, session, true);
    if (hint.size != 1 || session->parser.too_big) return; /* See send_again(). */
    if (session->head.blocked != NULL) {
        session->head.blocked->away.again_ms = 0;
    } else {
        const bool has_waited = pending_at(&session->forward.queue, 0)->may_block;
        take_back(core, session);
        /* The router deducts the time that KV.LOCK has waited. */
        if (has_waited) blocking_begin(core, session)->since_ms = session->forward.moved_ms;
    }
    session->head.is_wrong_shard = core->shard->is_sharded = true;
    session->head.shard_hint = hint.data[0];
}

enum err forward_receive(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    struct session *session = sessions_find(core, reader_u64(&reader));
    const uint32_t epoch = reader_u32(&reader);
    const uint64_t number = reader_u64(&reader);
    const uint32_t flagged_count = reader_u32(&reader);
    const uint32_t count = flagged_count & ~FORWARD_HAS_INDEX;
    const uint64_t index = count != flagged_count ? reader_u64(&reader) : 0;
    if (reader.bad) return ERR_CORRUPT;
    if (session == NULL || epoch != session->forward.epoch) return OK;
    if (frame->from != session->forward.node || session->forward.retry_ms != 0) return OK;
    if (count == 0) { /* proxy_send_keepalive() */
        core->forwarding->heard_ms = core->now_ms;
        return OK;
    }
    if (number != session->forward.answered) return ERR_CORRUPT;
    for (uint32_t i = 0; i < count && epoch == session->forward.epoch; i++) {
        const uint8_t status = reader_u8(&reader);
        const struct slice reply = reader_sized(&reader);
        if (reader.bad || status > FORWARD_MOVED) return ERR_CORRUPT;
        const uint32_t leaving = is_leaving(core, session) ? 1 : 0;
        if (session->forward.queue.count <= session->forward.unsent + leaving) {
            return ERR_CORRUPT; /* None was sent, or not all of it. */
        }
        if (status == FORWARD_MOVED) {
            take_moved(core, session, reply);
            return OK;
        }
        const bool is_error = reply.size > 0 && reply.data[0] == '-';
        if (is_error && withholds(core, session, reply)) return OK;
        if (!take_reply(core, session, reply, count == 1 ? frame->owner : NULL, index))
            return ERR_CORRUPT;
        complete(core, session, is_error);
        session->forward.answered++;
        session->forward.moved_ms = core->now_ms;
        core->forwarding->heard_ms = core->now_ms;
        session->forward.bytes += reply.size;
        answer_own(core, session, NULL);
    }
    sessions_mark_dirty(core, session);
    sessions_mark_ready(core, session);
    return OK;
}

static void lose_all(struct core *core, struct list *sessions, uint64_t node)
{
    LIST_EACH(struct session, session, sessions, waiting) {
        if (session->forward.node == node && session->forward.retry_ms == 0) lose(core, session);
    }
}

void forward_lost(struct core *core, uint64_t node)
{
    core->forwarding->losses++;
    lose_all(core, &core->relay->resting, node);
    lose_all(core, &core->forwarding->sessions, node);
}

/* The extension equals the transfer time, so that large entries on a fast link do not hide a one-way partition. */
void forward_extend_timeout(struct core *core, const struct wire_frame *fragment)
{
    const uint64_t limit_ms = (uint64_t)PATIENCE_ELECTIONS * core->config->election_timeout_ms;
    if (fragment->body.size <= FRAGMENT_SIZE) core->forwarding->entry_ms = core->now_ms;
    const uint64_t elapsed_ms = core->now_ms - core->forwarding->entry_ms;
    const uint64_t until_ms = core->now_ms + (elapsed_ms < limit_ms ? elapsed_ms : limit_ms);
    if (until_ms > core->forwarding->grace_ms) core->forwarding->grace_ms = until_ms;
}

/* The leader speaks to us and yet does not answer: what we send does not reach it, although the connection looks whole
 * (a proxy or a firewall between us may do that). A client that does not read its replies holds up only itself. */
static bool is_unheard(const struct core *core, struct session *session)
{
    const uint64_t size = pending_size(&session->forward.queue);
    const uint64_t patience_ms = (uint64_t)PATIENCE_ELECTIONS * core->config->election_timeout_ms +
                                 size / MIB * PATIENCE_MS_PER_MIB;
    if (session->forward.queue.count == session->forward.unsent) return false;
    if (pending_at(&session->forward.queue, 0)->may_block) return false;
    if (probe_owns(session)) return false; /* It has a timeout of its own. */
    if (session_end(session) != session->sent) return false;
    if (core->now_ms < core->forwarding->grace_ms) return false;
    /* One that answers others of our clients hears us: it has much to do. */
    return core->now_ms - session->forward.moved_ms >= patience_ms &&
           core->now_ms - core->forwarding->heard_ms >= patience_ms;
}

static void tick_all(struct core *core, struct list *sessions)
{
    const uint64_t leader = replica_leader(core->shard->replica);
    LIST_EACH(struct session, session, sessions, waiting) {
        forward_credit(core, session); /* Once more if the queue was full when it was due. */
        if (!session->login->is_sent) forward_update_login(core, session);
        if (session->forward.retry_ms != 0) {
            (void)workers_include(&core->relay->workers, session); /* For the timeout. */
            if (core->now_ms >= session->forward.retry_ms + pending_timeout_ms(core, session))
                answer_own(core, session, FORWARD_NO_LEADER_TEXT);
        } else if (leader == session->forward.node) {
            session->forward.lost_ms = 0;
            if (!is_unheard(core, session)) continue;
            core->net->peer_close(core->net->context, leader);
            return; /* That may have taken others out of the list. */
        } else if (session->forward.lost_ms == 0) {
            session->forward.lost_ms = core->now_ms;
        } else if (core->now_ms - session->forward.lost_ms >= core->config->election_timeout_ms) {
            lose(core, session); /* The former leader had time to answer what it could. */
        }
    }
}

void forward_tick(struct core *core)
{
    tick_all(core, &core->relay->resting);
    tick_all(core, &core->forwarding->sessions);
}

void forward_forget(struct core *core, struct session *session)
{
    if (session->forward.epoch == 0) return;
    (void)recall(core, session);
    struct peer *peer = peers_find(core->peers, session->forward.node);
    if (peer == NULL || !peer->is_connected) return;
    uint8_t body[8];
    put_u64(body, session->id);
    (void)peer_send(core->peers, peer, WIRE_FORWARD_CLOSE, slice_of(body, sizeof body));
}

COLD bool forward_withdraw(struct core *core, struct session *session, enum departure_kind kind)
{
    uint8_t body[13];
    if (session->forward.unsent == session->forward.queue.count)
        return session->head.blocked == NULL;
    struct peer *peer = peers_find(core->peers, session->forward.node);
    if (peer == NULL || !peer->is_connected || peer->level < WIRE_LEVEL_CHUNKS) return false;

    put_u64(body, session->id);
    put_u32(body + 8, session->forward.epoch);
    body[12] = (uint8_t)kind;
    if (peer_send(core->peers, peer, WIRE_FORWARD_CANCEL, slice_of(body, sizeof body)))
        session->departure.held_until_ms = core->now_ms + DEPARTURE_HOLD_MS;
    return false;
}

void forward_credit(struct core *core, struct session *session)
{
    uint8_t body[20];
    /* What it may leave unread beyond the usual is here, and no burden of the leader. */
    const uint64_t spare = session->unread.room - OUTPUT_PAUSE_SIZE;
    const uint64_t unread = session_end(session) - session->sent;
    const uint64_t waiting = unread > spare ? unread - spare : 0;
    if (session->forward.bytes < waiting + session->forward.credit + CREDIT_STEP_SIZE) return;
    struct peer *peer = peers_find(core->peers, session->forward.node);
    if (peer == NULL) return;
    const uint64_t credit = session->forward.bytes - waiting;
    put_u64(body, session->id);
    put_u32(body + 8, session->forward.epoch);
    put_u64(body + 12, credit);
    if (peer_send(core->peers, peer, WIRE_FORWARD_CREDIT, slice_of(body, sizeof body))) {
        session->forward.credit = credit;
    }
}

void forward_give(struct core *core, struct peer *peer, const struct fragment_piece *piece)
{
    struct session *session = sessions_find(core, piece->token);
    CHECK(session != NULL); /* Whoever drops a session drops what leaves for it. */
    const uint32_t sent = session->forward.queue.count - session->forward.unsent;
    CHECK(sent > 0); /* The last of those is just leaving. */
    const struct slice bytes = pending_bytes(&session->forward.queue, sent - 1);
    CHECK(piece->rest_offset + piece->size <= bytes.size);
    peer_give(core->peers, peer, piece, slice_of(bytes.data + piece->rest_offset, piece->size));
    session->forward.moved_ms = core->now_ms; /* While it leaves nobody is late with an answer. */
}

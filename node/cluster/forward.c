#include "node/cluster/forward.h"

#include <inttypes.h>

#include "node/cluster/leader.h"
#include "node/cluster/readindex.h"
#include "node/cluster/relay.h"
#include "node/session/reply_holds.h"
#include "node/session/sessions.h"
#include "node/session/traits.h"
#include "node/shard/shard.h"
#include "node/users/login.h"
#include "node/util/context.h"
#include "storage/base/check.h"

#define RETRY_MS 10u
#define IN_PLACE_SIZE_MIN MIB         /* A smaller request is copied into the queue. */
#define PATIENCE_ELECTIONS 5u         /* election timeouts that the leader may take for an answer */
#define CREDIT_STEP_SIZE (256u * KIB) /* what makes a credit worth a frame */
#define PATIENCE_MS_PER_MIB                                                                        \
    1000u /* more of it for big requests: they travel, and are written, for a while */
#define UNCERTAIN_TEXT                                                                             \
    "UNCERTAIN the connection to the leader was lost, the write may or may not have happened"
#define TRY_AGAIN_TEXT                                                                             \
    "TRYAGAIN the connection to the leader was lost: this read was not retried, because a write "  \
    "after it may have happened"

STATIC_CHECK(COMMAND_ARGS_MAX == 2097152 && REQUEST_SIZE_MAX == 80 * MIB,
             "known_answers name them");

/* What is answered without the leader, and the names that stand for it in a session's input: no client means them. */
static const struct known {
    const char *name;
    const char *text;
} known_answers[] = {
    [SESSION_ASK] = {"", ""},
    [SESSION_UNCERTAIN] = {"\r\nUNCERTAIN", UNCERTAIN_TEXT},
    [SESSION_TRY_AGAIN] = {"\r\nTRYAGAIN", TRY_AGAIN_TEXT},
    [SESSION_LONG_ARG] = {"\r\nTOOBIG",
                          "TOOBIG an argument exceeds 65 MiB: the command was not executed"},
    [SESSION_MANY_ARGS] =
        {"\r\nTOOMANY",
         "TOOBIG the command exceeds 2097152 arguments, or 131072 "
         "if it is not a data command, or one per 512 bytes of memory-limit: it was not executed"},
    [SESSION_LONG_REQUEST] =
        {"\r\nTOOLONG",
         "TOOBIG the command exceeds 80 MiB or a sixteenth of memory-limit: it was not executed"},
};
#define KNOWN_COUNT ((uint32_t)(sizeof known_answers / sizeof known_answers[0]))

const char *forward_known_answer(struct slice name)
{
    if (name.size == 0 || name.data[0] != '\r') return NULL;
    for (uint32_t i = SESSION_ASK + 1; i < KNOWN_COUNT; i++) {
        if (slice_equal(name, slice_text(known_answers[i].name))) return known_answers[i].text;
    }
    return NULL;
}

const char *forward_answer(enum session_answer answer)
{
    return known_answers[answer].text;
}

bool forward_reply_begins(struct slice reply, const char *prefix)
{
    return reply.size >= strlen(prefix) && memcmp(reply.data, prefix, strlen(prefix)) == 0;
}

enum session_retry forward_retry_of(const struct command *command)
{
    if (command->kind == COMMAND_SCRIPT && (command->flags & CMD_WRITE) == 0)
        return SESSION_RETRY_SCRIPTS;
    if ((command->flags & CMD_RETRYABLE) == 0) return SESSION_RETRY_READS;
    return command->key_first != 0 ? SESSION_RETRY_KEYED : SESSION_RETRY_SCRIPTS;
}

enum session_answer forward_resolve_lost(struct forward_loss *later, bool is_write,
                                         enum session_retry retry)
{
    const bool sees_later = retry == SESSION_RETRY_SCRIPTS ? later->has_write
                                                           : later->has_key_write;
    if (!is_write) return sees_later ? SESSION_TRY_AGAIN : SESSION_ASK;
    later->has_write = true;
    later->has_key_write |= retry != SESSION_RETRY_SCRIPTS;
    later->has_uncertain |= retry == SESSION_RETRY_READS;
    return later->has_uncertain ? SESSION_UNCERTAIN : SESSION_ASK;
}

/* ---- origin: sending ----------------------------------------------------------------------------------- */

/* Is a big request of @session, the last that was sent, just leaving for its leader? */
static bool is_leaving(struct core *core, const struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward_node);
    return peer != NULL && fragment_token(peer_lane(peer, WIRE_FORWARD)) == session->id;
}

/* Takes that request back: the leader never sees it. */
static bool recall(struct core *core, const struct session *session)
{
    if (!is_leaving(core, session)) return false;
    peer_lane_drop(core->peers, peers_find(core->peers, session->forward_node), WIRE_FORWARD);
    return true;
}

static void begin_epoch(struct core *core, struct session *session, uint64_t node)
{
    (void)recall(core, session);
    /* The former leader keeps a proxy for the session until it is told, or loses us. */
    if (session->forward_node != node) forward_forget(core, session);
    session->forward_node = node;
    session->forward_losses = core->forwarding->losses;
    session->forward_lost_ms = 0;
    session->retry_ms = 0;
    session->forward_epoch++;
    session->forward_number = 0;
    session->forward_answered = 0;
    session->forward_bytes = 0;
    session->forward_credit = 0;
    session->login->is_sent = false;
}

struct session_forward *forward_add(struct core *core, struct session *session, uint64_t node,
                                    struct slice request)
{
    if (session->forward_count == 0) {
        /* As long as nothing broke the leader still knows the session of the last epoch. */
        if (session->forward_node != node || session->forward_losses != core->forwarding->losses) {
            begin_epoch(core, session, node);
        }
        session->forward_lost_ms = 0;
        CHECK(list_empty(&session->waiting));
        list_append(&core->forwarding->sessions, &session->waiting);
    }
    core->stats.forwarded_total++;
    return session_add_forward(session, request, false, SESSION_ASK);
}

/* Queues the large @request at the head of the input without copying it, which would stall the event loop. The input
 * buffer becomes the queue, so the command's arguments stay valid. The new input buffer has the same layout, but only
 * the bytes after the request: the caller consumes the rest unread. */
static NOINLINE struct session_forward *add_in_place(struct core *core, struct session *session,
                                                     uint64_t node, struct slice request)
{
    struct session_forward *forward = forward_add(core, session, node, slice_text(""));
    const struct buf in = session->in;
    const uint64_t end = session->in_start + request.size;
    forward->size = request.size;
    session->in = (struct buf){0};
    memcpy(buf_extend(&session->in, in.size) + end, in.data + end, in.size - end);
    buf_close(&session->forwarded);
    session->forwarded = in;
    session->forwarded.size = end;
    session->forwarded_start = session->in_start;
    return forward;
}

NOINLINE uint64_t forward_large_size(const struct core *core)
{
    uint64_t size = 0;
    for (const struct list *at = core->sessions->large_inputs.next;
         at != &core->sessions->large_inputs; at = at->next) {
        const struct session *session = LIST_ITEM(at, const struct session, large_input);
        if (!blocking_is_blocked(session))
            size += session->forwarded.size - session->forwarded_start;
    }
    return size;
}

bool forward_send(struct core *core, struct session *session, uint64_t node, struct slice request,
                  const struct command *command, bool is_write)
{
    if (session->forward_count > 0 && session->forward_node != node) {
        return false; /* First the answers of the former leader, or its loss. */
    }
    /* Both nodes hold what is forwarded, and the leader cannot stop reading it. */
    if (sessions_crowd(core, session) &&
        session->forwarded.size - session->forwarded_start >= SESSIONS_CROWDED_SIZE) {
        return false;
    }
    /* The leader may be the voter with the least memory. */
    const uint64_t share = core->shard->memory.least_size / 64;
    if (request.size > SESSIONS_CROWDED_SIZE && core->sessions->request_size > share &&
        forward_large_size(core) > share)
        return false;
    /* The passwords of an audited command are wiped from its arguments, so the queue needs a copy. */
    const bool is_in_place = request.size >= IN_PLACE_SIZE_MIN && session->forward_count == 0 &&
                             (command->flags & CMD_AUDITED) == 0 &&
                             request.data == session->in.data + session->in_start;
    struct session_forward *forward = is_in_place ? add_in_place(core, session, node, request)
                                                  : forward_add(core, session, node, request);
    forward->is_write = is_write;
    forward->is_exec = command->kind == COMMAND_TRANSACTION;
    forward->may_block = (command->flags & CMD_BLOCKS) != 0 && !blocking_is_pop(command);
    forward->retry = (uint8_t)forward_retry_of(command);
    return true;
}

/* The first requests of @session that are not sent yet: how many fit into a frame, but one in any case. */
static uint32_t sendable(struct session *session, uint64_t *offset, uint64_t *size)
{
    const uint32_t first = session->forward_count - session->forward_unsent;
    uint32_t count = 0;
    *offset = session->forwarded_start;
    *size = 0;
    for (uint32_t i = 0; i < first; i++) *offset += session_forward_at(session, i)->size;
    while (count < session->forward_unsent) {
        const struct session_forward *forward = session_forward_at(session, first + count);
        if (forward->answer != SESSION_ASK) break; /* It gets its answer here. */
        if (count > 0 && *size + forward->size > FORWARD_FRAME_SIZE_MAX) break;
        *size += forward->size;
        count++;
    }
    return count;
}

static bool has_write(const struct session *session)
{
    for (uint32_t i = 0; i < session->forward_count; i++) {
        if (session_forward_at(session, i)->is_write) return true;
    }
    return false;
}

static void write_forward(const struct core *core, const struct session *session,
                          const struct peer *peer, uint32_t count, struct buf *out)
{
    const bool wants_index = core->sessions->tracking_count > 0 &&
                             peer->level >= WIRE_LEVEL_LARGE && has_write(session);
    const bool has_term = peer->level >= WIRE_LEVEL_LARGE;
    buf_u64(out, session->id);
    buf_u32(out, session->forward_epoch);
    buf_u64(out, session->forward_number);
    buf_u32(out, count);
    buf_u8(out, (uint8_t)(session->protocol | (wants_index ? FORWARD_WANTS_INDEX : 0) |
                          (has_term ? FORWARD_HAS_TERM : 0) |
                          (uint32_t)session->database << FORWARD_DATABASE_SHIFT));
    if (has_term) buf_u64(out, replica_term(core->shard->replica));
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

/* One frame of requests that are not sent yet. False: none can leave now. */
static bool send_some(struct core *core, struct session *session, struct peer *peer)
{
    uint64_t offset = 0;
    uint64_t size = 0;
    struct fragment_lane *lane = peer_lane(peer, WIRE_FORWARD);
    const uint32_t count = sendable(session, &offset, &size);
    const bool is_big = size > FORWARD_FRAME_SIZE_MAX;
    if (count == 0) { /* A frame without a request would be an error. */
        session->forward_unsent--;
        return true;
    }
    /* What a session sends stays in order; what other sessions send may pass a big request. */
    if (fragment_token(lane) == session->id || (is_big && fragment_lane_busy(lane))) return false;
    const bool is_sent = is_big ? send_big(core, session, peer, size)
                                : send_small(core, session, peer, count,
                                             slice_of(session->forwarded.data + offset, size));
    if (!is_sent)
        return false; /* Not connected or its queue is full: a later turn, or forward_lost. */
    if (session->forward_count == session->forward_unsent) session->forward_moved_ms = core->now_ms;
    session->forward_unsent -= count;
    session->forward_number += count;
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
    buf_u32(out, session->forward_epoch);
    buf_u64(out, session->forward_number);
    login_encode(session, out);
    if (peer->level >= WIRE_LEVEL_TYPES) { /* node/monitoring/metrics/slowlog.h */
        buf_u64(out, core->config->slowlog_us);
        buf_sized(out, slice_text(session->name != NULL ? session->name : ""));
        buf_sized(out, slice_text(session->trace != NULL ? session->trace : ""));
        buf_u8(out, session->is_trace_for_exec);
    }
    if (peer->level >= WIRE_LEVEL_LARGE && session->no_touch) buf_u8(out, 1);
    CHECK(peer_frame_end(peer, start));
    session->login->is_sent = true;
    return true;
}

void forward_update_login(struct core *core, struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward_node);
    if (peer == NULL || session->retry_ms != 0) return; /* A new epoch begins with the login. */
    (void)send_login(core, session, peer);              /* forward_tick() retries. */
}

/* The requests of @session that are not sent yet, as far as there is room. */
static void send_unsent(struct core *core, struct session *session)
{
    struct peer *peer = peers_find(core->peers, session->forward_node);
    if (peer == NULL) return;
    while (session->forward_unsent > 0 &&
           peer_queued(peer) < config_buffer_limit(core->config, CORE_FORWARD_SHARE_SIZE)) {
        if (!send_login(core, session, peer) || !send_some(core, session, peer)) return;
    }
}

/* What is not asked of the leader (any more) is answered when it is its turn. */
static void answer_own(struct core *core, struct session *session)
{
    struct session_forward *forward = session_first_forward(session);
    while (forward != NULL && forward->answer != SESSION_ASK) {
        const bool is_uncertain = forward->answer == SESSION_UNCERTAIN;
        if (!forward->is_mute) resp_put_error(&session->out, known_answers[forward->answer].text);
        errors_count(core, slice_text(known_answers[forward->answer].text));
        session_add_wait(session, (struct session_wait){0});
        session_drop_forward(session);
        if (is_uncertain) core->stats.uncertain_total++;
        sessions_mark_dirty(core, session);
        forward = session_first_forward(session);
    }
    if (session->forward_count == 0 && !list_empty(&session->waiting)) {
        list_remove(&session->waiting);
        sessions_mark_ready(core, session);
    }
}

/* Puts the requests not answered yet back in front of the input, in their order. */
static void take_back(struct core *core, struct session *session)
{
    struct buf in = {0};
    (void)recall(core, session);
    session->returned_count += session->forward_count;
    session->head.is_paused = false; /* Another command is the first now. */
    /* CLIENT REPLY SKIP concerns the first of them, if any. */
    const struct session_forward *first = session_first_forward(session);
    if (first != NULL && first->is_mute && session->mute == SESSION_REPLIES) {
        session->mute = SESSION_SKIPS_NEXT;
    }
    while (session->forward_count > 0) {
        const struct session_forward *forward = session_first_forward(session);
        if (forward->answer == SESSION_ASK) {
            buf_append(&in, session->forwarded.data + session->forwarded_start, forward->size);
        } else {
            /* Its answer may not overtake those of the requests before it, which are yet to be carried out. */
            const struct slice name = slice_text(known_answers[forward->answer].name);
            resp_put_command(&in, &name, 1);
            if (forward->answer == SESSION_UNCERTAIN) core->stats.uncertain_total++;
        }
        session_drop_forward(session);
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
    session->forward_unsent = session->forward_count;
    send_unsent(core, session);
}

void forward_flush(struct core *core)
{
    LIST_EACH(struct session, session, &core->forwarding->sessions, waiting) {
        if (session->retry_ms != 0) {
            if (core->now_ms >= session->retry_ms) send_again(core, session);
        } else if (session->forward_unsent > 0) {
            send_unsent(core, session);
        } else if (session->head.blocked != NULL && session_first_forward(session)->may_block) {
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
    if (is_undone && session_first_forward(session)->is_write) {
        session->head.blocked->away.fate = BLOCKING_NOT_EXECUTED;
    }
    while (session->forward_count > 0) session_drop_forward(session);
    session->forward_epoch++;
    session->forward_losses = core->forwarding->losses - 1;
    session->retry_ms = 0;
    list_remove(&session->waiting);
    sessions_mark_ready(core, session);
}

/* Closes a worker's connection in place of an error for its first outstanding request. */
static void disconnect_worker(struct core *core, struct session *session)
{
    (void)recall(core, session);
    while (session->forward_count > 0) session_drop_forward(session);
    session->forward_epoch++;
    session->retry_ms = 0;
    list_remove(&session->waiting);
    workers_disconnect(core, session);
}

static COLD bool disconnects(struct core *core, struct session *session, struct slice error)
{
    const bool is_deposed = forward_reply_begins(error, FORWARD_DEPOSED_PREFIX) ||
                            forward_reply_begins(error, FORWARD_DROPPED_PREFIX);
    /* A relayed command handles a deposed leader's error itself, and a router all other errors. */
    if (is_deposed ? session->head.blocked != NULL : session->client.is_routed) return false;
    return workers_include(&core->relay->workers, session) &&
           workers_must_disconnect(session, error);
}

/* The reply to the first request of @session: the client's, unless it is for us. False: nonsense. @owner: a buffer that
 * holds @reply and may be taken, or NULL. @index: see FORWARD_HAS_INDEX; 0: none. */
static bool take_reply(struct core *core, struct session *session, struct slice reply,
                       struct buf *owner, uint64_t index)
{
    const struct session_forward *forward = session_first_forward(session);
    bool ok = true;
    const uint64_t end = session_end(session);
    if (forward->take != NULL) {
        const struct slice request = slice_of(session->forwarded.data + session->forwarded_start,
                                              forward->size);
        ok = forward->take(core, session, request, reply, &session->out);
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
        const uint64_t ticket = index == 0 ? readindex_want(core) : 0;
        reply_holds_add(&core->sessions->reply_holds, session,
                        (struct held_writes){.begin = end, .ticket = ticket, .reported = index});
    }
    if (forward->is_exec) session_note_exec(session, reply, NULL);
    if (forward->is_mute) session_drop_replies(session, end, 0);
    return ok;
}

/* The leader has executed neither the first request nor any later one. @hint: see FORWARD_MOVED. */
static COLD void take_moved(struct core *core, struct session *session, struct slice hint)
{
    (void)recall(core, session);
    session->retry_ms = core->now_ms + RETRY_MS;
    session->forward_losses = core->forwarding->losses - 1;
    session->forward_unsent = session->forward_count;
    sessions_mark_dirty(core, session); /* Replies before it in the frame. */
    if (session->head.blocked != NULL) abandon(core, session, true);
    if (hint.size != 1 || session->parser.too_big) return; /* See send_again(). */
    if (session->head.blocked != NULL) {
        session->head.blocked->away.again_ms = 0;
    } else {
        const bool has_waited = session_first_forward(session)->may_block;
        take_back(core, session);
        /* The router deducts the time that KV.LOCK has waited. */
        if (has_waited) blocking_begin(core, session)->since_ms = session->forward_moved_ms;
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
    if (session == NULL || epoch != session->forward_epoch) return OK;
    if (frame->from != session->forward_node || session->retry_ms != 0) return OK;
    if (count == 0) { /* proxy_tick() */
        core->forwarding->heard_ms = core->now_ms;
        return OK;
    }
    if (number != session->forward_answered) return ERR_CORRUPT;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t status = reader_u8(&reader);
        const struct slice reply = reader_sized(&reader);
        if (reader.bad || status > FORWARD_MOVED) return ERR_CORRUPT;
        const uint32_t leaving = is_leaving(core, session) ? 1 : 0;
        if (session->forward_count <= session->forward_unsent + leaving) {
            return ERR_CORRUPT; /* None was sent, or not all of it. */
        }
        if (status == FORWARD_MOVED) {
            take_moved(core, session, reply);
            return OK;
        }
        if (reply.size > 0 && reply.data[0] == '-' && disconnects(core, session, reply)) {
            disconnect_worker(core, session);
            return OK;
        }
        if (!take_reply(core, session, reply, count == 1 ? frame->owner : NULL, index))
            return ERR_CORRUPT;
        session_add_wait(session, (struct session_wait){0});
        session_drop_forward(session);
        session->forward_answered++;
        session->forward_moved_ms = core->now_ms;
        core->forwarding->heard_ms = core->now_ms;
        session->forward_bytes += reply.size;
        answer_own(core, session);
    }
    sessions_mark_dirty(core, session);
    sessions_mark_ready(core, session);
    return OK;
}

/* Fails or retries the requests that were sent and not answered. */
static void lose(struct core *core, struct session *session)
{
    if (recall(core, session)) session->forward_unsent++; /* The last that began to leave. */
    const uint32_t sent = session->forward_count - session->forward_unsent;
    if (session->head.blocked != NULL) {
        abandon(core, session, sent == 0);
        return;
    }
    struct forward_loss later = {0};
    bool has_failed = false;
    for (uint32_t i = sent; i > 0; i--) {
        struct session_forward *forward = session_forward_at(session, i - 1);
        if (forward->answer != SESSION_ASK) continue;
        forward->answer = (uint8_t)forward_resolve_lost(&later, forward->is_write, forward->retry);
        has_failed |= forward->answer != SESSION_ASK;
    }
    if (has_failed && workers_include(&core->relay->workers, session)) {
        core->stats.uncertain_total++;
        disconnect_worker(core, session);
        return;
    }
    session->forward_epoch++; /* Answers that are still under way do not count any more, */
    session->forward_losses = core->forwarding->losses - 1; /* nor what that node remembers. */
    session->forward_unsent = session->forward_count;
    session->retry_ms = core->now_ms + 1;
    session->forward_lost_ms = 0;
    answer_own(core, session);
}

static void lose_all(struct core *core, struct list *sessions, uint64_t node)
{
    LIST_EACH(struct session, session, sessions, waiting) {
        if (session->forward_node == node && session->retry_ms == 0) lose(core, session);
    }
}

void forward_lost(struct core *core, uint64_t node)
{
    core->forwarding->losses++;
    lose_all(core, &core->relay->resting, node);
    lose_all(core, &core->forwarding->sessions, node);
}

/* Nobody can be asked for longer than `park`: the reads that wait to be sent again are answered so. */
static void give_up(struct core *core, struct session *session)
{
    if (session->client.is_worker) {
        disconnect_worker(core, session);
        return;
    }
    while (session->forward_count > 0) {
        /* It may have happened when it was asked before. */
        struct session_forward *first = session_first_forward(session);
        if (first->is_write && first->retry != SESSION_RETRY_READS && first->answer == SESSION_ASK)
            first->answer = SESSION_UNCERTAIN;
        answer_own(core, session);
        if (session->forward_count == 0) break;
        if (!session_first_forward(session)->is_mute) {
            resp_put_error(&session->out, FORWARD_NO_LEADER_TEXT);
        }
        session_add_wait(session, (struct session_wait){0});
        session_drop_forward(session);
        errors_count(core, slice_text("CLUSTERDOWN"));
    }
    answer_own(core, session);
    sessions_mark_dirty(core, session);
    sessions_mark_ready(core, session);
    if (session->forward_count == 0) list_remove(&session->waiting);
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
    const uint64_t size = session->forwarded.size - session->forwarded_start;
    const uint64_t patience_ms = (uint64_t)PATIENCE_ELECTIONS * core->config->election_timeout_ms +
                                 size / MIB * PATIENCE_MS_PER_MIB;
    if (session->forward_count == session->forward_unsent) return false;
    if (session_first_forward(session)->may_block) return false;
    if (session_end(session) != session->sent) return false;
    if (core->now_ms < core->forwarding->grace_ms) return false;
    /* One that answers others of our clients hears us: it has much to do. */
    return core->now_ms - session->forward_moved_ms >= patience_ms &&
           core->now_ms - core->forwarding->heard_ms >= patience_ms;
}

static void tick_all(struct core *core, struct list *sessions)
{
    const uint64_t leader = replica_leader(core->shard->replica);
    LIST_EACH(struct session, session, sessions, waiting) {
        forward_credit(core, session); /* Once more if the queue was full when it was due. */
        if (!session->login->is_sent) forward_update_login(core, session);
        if (session->retry_ms != 0) {
            const uint64_t park_ms = session->is_eof
                                         ? core->config->park_ms
                                         : workers_park_ms(core, &core->relay->workers, session);
            if (core->now_ms >= session->retry_ms + park_ms) give_up(core, session);
        } else if (leader == session->forward_node) {
            session->forward_lost_ms = 0;
            if (!is_unheard(core, session)) continue;
            core->net->peer_close(core->net->context, leader);
            return; /* That may have taken others out of the list. */
        } else if (session->forward_lost_ms == 0) {
            session->forward_lost_ms = core->now_ms;
        } else if (core->now_ms - session->forward_lost_ms >= core->config->election_timeout_ms) {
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
    if (session->forward_epoch == 0) return;
    (void)recall(core, session);
    struct peer *peer = peers_find(core->peers, session->forward_node);
    if (peer == NULL || !peer->is_connected) return;
    uint8_t body[8];
    put_u64(body, session->id);
    (void)peer_send(core->peers, peer, WIRE_FORWARD_CLOSE, slice_of(body, sizeof body));
}

void forward_credit(struct core *core, struct session *session)
{
    uint8_t body[20];
    /* What it may leave unread beyond the usual is here, and no burden of the leader. */
    const uint64_t spare = session->unread.room - OUTPUT_PAUSE_SIZE;
    const uint64_t unread = session_end(session) - session->sent;
    const uint64_t waiting = unread > spare ? unread - spare : 0;
    if (session->forward_bytes < waiting + session->forward_credit + CREDIT_STEP_SIZE) return;
    struct peer *peer = peers_find(core->peers, session->forward_node);
    if (peer == NULL) return;
    const uint64_t credit = session->forward_bytes - waiting;
    put_u64(body, session->id);
    put_u32(body + 8, session->forward_epoch);
    put_u64(body + 12, credit);
    if (peer_send(core->peers, peer, WIRE_FORWARD_CREDIT, slice_of(body, sizeof body))) {
        session->forward_credit = credit;
    }
}

/* The bytes of the request of @session that is just leaving: the last of those that are sent. */
static struct slice leaving_request(struct session *session)
{
    const uint32_t sent = session->forward_count - session->forward_unsent;
    uint64_t offset = session->forwarded_start;
    CHECK(sent > 0);
    for (uint32_t i = 0; i + 1 < sent; i++) offset += session_forward_at(session, i)->size;
    return slice_of(session->forwarded.data + offset, session_forward_at(session, sent - 1)->size);
}

void forward_give(struct core *core, struct peer *peer, const struct fragment_piece *piece)
{
    struct session *session = sessions_find(core, piece->token);
    CHECK(session != NULL); /* Whoever drops a session drops what leaves for it. */
    const struct slice bytes = leaving_request(session);
    CHECK(piece->rest_offset + piece->size <= bytes.size);
    peer_give(core->peers, peer, piece, slice_of(bytes.data + piece->rest_offset, piece->size));
    session->forward_moved_ms = core->now_ms; /* While it leaves nobody is late with an answer. */
}

/* core_session.c - clients come, take their replies and go. What they ask: core_client.c. */
#include <stdio.h>

#include "node/commands/barrier.h"
#include "node/replication/bus/channel.h"
#include "node/replication/discovery/advertise.h"
#include "node/replication/forwarding/forward.h"
#include "node/server/abandon.h"
#include "node/server/client_eviction.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/server/core_helper.h"
#include "node/server/core_inner.h"
#include "node/server/drain.h"
#include "node/server/output_stall.h"
#include "node/server/upstream.h"
#include "node/session/buffers.h"
#include "node/session/client_id.h"
#include "node/session/session_route.h"
#include "node/sharding/global/global_options.h"
#include "node/sharding/router/handoff.h"
#include "storage/base/mem.h"

#define TURN_SENT_SIZE (2u * MIB) /* bytes of replies given to sockets in one turn, and one reply */
#define HANDOFF_SHARE 4u /* A lent socket takes a second file descriptor, so most must be free. */

static struct session *refuse(struct core *core, void *connection, const char *text)
{
    core->stats.connections_refused++;
    (void)core->net->client_send(core->net->context, connection, (const uint8_t *)text,
                                 strlen(text));
    return NULL;
}

static struct session *add_session(struct core *core, enum session_kind kind, void *connection)
{
    struct session *session = session_create(kind, core->sessions->next_id++, connection,
                                             core->now_ms);
    list_append(&core->sessions->all, &session->all);
    hashtable_insert(&core->sessions->table, &session->link, session->id);
    core->sessions->count++;
    return session;
}

struct session *core_upstream_open(struct core *core, struct channel *channel)
{
    if (core->stage >= CORE_CLOSING) return NULL;
    struct session *session = add_session(core, SESSION_UPSTREAM, channel);
    core->sessions->upstream_count++;
    login_open(core, session);
    return session;
}

struct session *core_client_open(struct core *core, void *connection, enum client_mode mode,
                                 const char *address)
{
    if (repair_records_active(core->shard)) {
        char line[512] = "-LOADING ";
        if (!core_is_open(core)) return refuse(core, connection, "-LOADING ask another node\r\n");
        repair_records_describe(core->shard, line + 9, sizeof line - 11);
        const uint64_t size = strlen(line);
        (void)snprintf(line + size, sizeof line - size, "\r\n");
        return refuse(core, connection, line);
    }
    if (core_closing(core)) return refuse(core, connection, "");
    global_options_load(core); /* A node without clients may not have ticked since its start. */
    if (core->sessions->count - core->sessions->upstream_count >= sessions_max(core))
        core_access_evict(core);
    if (core->sessions->count - core->sessions->upstream_count >= sessions_max(core)) {
        return refuse(core, connection, "-ERR max number of clients reached\r\n");
    }
    struct session *session = add_session(core, SESSION_CLIENT, connection);
    client_id_register(core, session, client_id_next(core));
    session->mode = (uint8_t)mode;
    (void)snprintf(session->address, sizeof session->address, "%s", address);
    session->is_internal = advertise_is_internal(core, address);
    core->stats.connections_total++;
    login_open(core, session);
    return session;
}

struct session *core_helper_open(struct core *core, void *connection)
{
    if (repair_records_active(core->shard) || core_closing(core)) return NULL;
    struct session *session = add_session(core, SESSION_CLIENT, connection);
    client_id_register(core, session, client_id_next(core));
    (void)snprintf(session->address, sizeof session->address, "helper:0");
    login_init(core, session);
    login_set(core, session, NULL, LOGIN_SYSTEM);
    return session;
}

bool core_may_hand_off(const struct core *core)
{
    if (core->net->client_lend == NULL) return false;
    /* A reply that bypasses core 0 could overtake the invalidations that its write causes. */
    if (core->sessions->tracking_count > 0) return false;
    return core->config->handoff_count != 0 && core->stage == CORE_RUNNING &&
           core->monitors == NULL && core->pause->until_ms == 0 &&
           core->sessions->count - core->sessions->upstream_count <=
               sessions_max(core) / HANDOFF_SHARE;
}

void core_client_secure(struct core *core, struct session *session, const char *user)
{
    session->is_tls = true;
    if (user != NULL) {
        session->certified = mem_copy(user, strlen(user) + 1);
        barrier_delay_certificate(core, session);
    }
    (void)login_resolve(core, session); /* It has chosen no user yet that could be gone. */
}

/* A routed command has been counted at its client's socket. Another core's statistics describe only its replica. */
static bool is_internal(const struct core *core, const struct session *session)
{
    return session_is_upstream(session) && core->shard->id == 0;
}

void core_client_commands(struct core *core, struct session *session, struct slice bytes,
                          struct slice preparse)
{
    const uint64_t size = bytes.size;
    core->stats.bytes_in_total += size;
    if (is_internal(core, session)) core->stats.internal_in_size += size;
    core->stats.socket_reads += !session_is_upstream(session);
    session->active_ms = core->now_ms;
    session->received_size += size;
    if (session->client.handoff != NULL) session->client.handoff->received_size += size;
    if (session->closing) return; /* Nothing after QUIT or a protocol error is read. */
    if (preparse.size > 0 || session->preparse.left > 0)
        preparse_add(&session->preparse, session_input(session), size, preparse);
    buf_append(&session->in, bytes.data, size);
    if (--core->stages->reads.left == 0 || session->is_followed)
        stages_arrived(core, session, size);
    sessions_mark_ready(core, session);
    core_note_input(core, session);
}

void core_client_bytes(struct core *core, struct session *session, const uint8_t *data,
                       uint64_t size)
{
    core_client_commands(core, session, slice_of(data, size), (struct slice){0});
}

void core_client_writable(struct core *core, struct session *session)
{
    if (session->audit_number != 0) return;
    session->write_blocked = false;
    replies_resume(core, session);
    sessions_mark_dirty(core, session);
    sessions_mark_ready(core, session);
}

void core_note_audited(struct core *core, uint64_t number)
{
    LIST_EACH(struct session, session, &core->sessions->auditing, auditing) {
        if (session->audit_number > number) continue;
        session->audit_number = 0;
        list_remove(&session->auditing);
        if (sessions_find(core, session->id) != session) {
            session->write_blocked = false; /* It has no connection of its own. */
            core->proxies->replies_wait = true;
        } else if (!session->departure.is_reset) {
            core_client_writable(core, session);
        }
    }
}

void core_client_eof(struct core *core, struct session *session)
{
    if (session->client.handoff != NULL) {
        session->client.handoff->is_eof = true;
        handoff_end(core, session);
        return;
    }
    session->is_eof = true;
    sessions_mark_ready(core, session);
    sessions_mark_dirty(core, session);
}

void core_client_closed(struct core *core, struct session *session)
{
    struct handoff *handoff = session->client.handoff;
    if (handoff != NULL) handoff->connection = NULL;

    if (abandon_outlives_reset(core, session)) {
        if (handoff == NULL) departure_detach(session);
        core_client_eof(core, session);
    } else if (handoff != NULL) {
        cmd_client_close(core, session);
    } else {
        cmd_client_gone(core, session);
    }
}

/* ---- output ------------------------------------------------------------------------------------------- */

static uint64_t send_output(struct core *core, struct session *session, struct slice bytes)
{
    if (!session_is_upstream(session))
        return core->net->client_send(core->net->context, session->connection, bytes.data,
                                      bytes.size);
    return session->client.handoff != NULL ? handoff_send(core, session, bytes)
                                           : channel_offer(session->connection, bytes);
}

static COLD void discard_output(struct core *core, struct session *session, uint64_t size)
{
    replies_resume(core, session);
    if (size == 0) return;
    session->active_ms = core->now_ms;
    session_sent(session, size);
    output_limit_count(core, session, size);
    if (session->forward.bytes > 0) forward_credit(core, session);
    if (session_input(session) == 0 && !session_awaits_replies(session)) return;
    sessions_mark_ready(core, session);
    core->more = true;
}

static void note_sent(struct core *core, struct session *session, uint64_t size)
{
    const uint64_t capacity = session->out.capacity;
    const bool is_first = session->sent == session->out_base;
    session_sent(session, size);
    if (session_is_upstream(session)) return;
    core->stats.socket_writes++;
    core->stats.reply_expands += capacity > 64 * KIB && is_first;
    core->stats.reply_shrinks += session->out.capacity < capacity;
}

static void flush_session(struct core *core, struct session *session)
{
    const uint64_t size = session->released - session->sent;
    if (size > 0 && !session->write_blocked) {
        const uint8_t *data = session->out.data + (session->sent - session->out_base);
        const uint64_t sent = send_output(core, session, slice_of(data, size));
        core->stats.bytes_out_total += sent;
        if (is_internal(core, session)) core->stats.internal_out_size += sent;
        session->active_ms = core->now_ms;
        session->write_blocked = sent < size;
        note_sent(core, session, sent);
        if (session->write_blocked || session->unread.counted > 0)
            output_limit_count(core, session, sent);
        if (sent > 0 && (session_input(session) > 0 ||
                         (session->route != NULL && session->route->is_stalled))) {
            sessions_mark_ready(core, session);
            core->more = true;
        }
        if (session->forward.bytes > 0) forward_credit(core, session);
        buffers_after_replies(session, core->sessions->count);
    } else if (session->write_blocked) {
        if (session->departure.is_reset) discard_output(core, session, size);
        output_limit_count(core, session, 0); /* Replies accumulate while the socket is full. */
    }
    const bool is_done = session->closing || (session->is_eof && list_empty(&session->ready));
    if (is_done && session->sent == session_end(session) && !session_awaits_replies(session)) {
        cmd_client_close(core, session);
        return;
    }
    if (session_end(session) - session->sent < OUTPUT_SMALL_SIZE) return;
    output_limit_count(core, session, 0);
    const uint64_t limit = 2 * shard_reply_limit(core->shard) + core->config->max_value_size;
    if (session_end(session) - session->sent > limit) {
        core->stats.output_limit_closed++;
        logger_write(core, CONFIG_WARN, "client_closed",
                     "client %s does not read its replies: closed at output-limit",
                     session->address);
        client_eviction_close(core, session);
    }
}

static FLATTEN NOINLINE void flush_dirty(struct core *core)
{
    const uint64_t end = core->stats.bytes_out_total + TURN_SENT_SIZE;
    if (core->stage >= CORE_DISMISSING) drain_with_replies(core);
    if (core->sessions->tracking_count > 0) replies_sort(&core->sessions->dirty);
    while (!list_empty(&core->sessions->dirty)) {
        if (core->stats.bytes_out_total >= end) {
            core->more = true; /* Those that are left are the first in the next turn. */
            return;
        }
        struct session *session = LIST_ITEM(core->sessions->dirty.next, struct session, dirty);
        list_remove(&session->dirty);
        flush_session(core, session);
    }
}

void core_flush_clients(struct core *core)
{
    if (!list_empty(&core->sessions->holding)) {
        output_stall_close_over(core);
        replies_turn(core);
    }
    if (!list_empty(&core->sessions->dirty)) flush_dirty(core);
}

#include "node/replication/forwarding/proxy.h"

#include "node/acl/login.h"
#include "node/engine/session_head.h"
#include "node/engine/jobs/task_timer.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/session/buffers.h"
#include "node/session/probe.h"
#include "node/session/sessions.h"
#include "node/session/traceparent.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define REPLIES_COUNT_MAX 2048u /* replies per frame */
#define REPLY_HEAD_SIZE 5u

STATIC_CHECK(FORWARD_FRAME_SIZE_MAX + REPLIES_COUNT_MAX * REPLY_HEAD_SIZE + 1024 <=
                 PEER_WHOLE_SIZE_MAX,
             "only a single large request or reply is fragmented");

static uint64_t hash_of(uint64_t node, uint64_t session)
{
    return node * 31 + session;
}

struct session *proxy_find(struct core *core, uint64_t node, uint64_t id)
{
    HASHTABLE_EACH(struct session, proxy, &core->proxies->table, hash_of(node, id), link) {
        if (proxy->proxy.origin_node == node && proxy->proxy.origin_session == id) return proxy;
    }
    return NULL;
}

static void drop(struct core *core, struct session *proxy)
{
    struct peer *peer = peers_find(core->peers, proxy->proxy.origin_node);
    if (peer != NULL && fragment_token(peer_lane(peer, WIRE_FORWARD_REPLY)) == proxy->id) {
        peer_lane_drop(core->peers, peer, WIRE_FORWARD_REPLY); /* no origin waits for the reply */
    }
    hashtable_remove(&core->proxies->table, &proxy->link);
    core->proxies->count--;
    if (proxy->head.query != NULL) proxy->proxy.drop_query(proxy);
    login_close(core, proxy);
    session_destroy(proxy);
}

void proxy_drop_all(struct core *core, uint64_t node)
{
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (proxy->proxy.origin_node == node) drop(core, proxy);
    }
}

/* Returns the proxy for requests from @number on, or NULL if the origin no longer waits for them. */
static struct session *find_or_create(struct core *core, const struct wire_frame *frame,
                                      uint64_t id, uint32_t epoch, uint64_t number)
{
    struct session *proxy = proxy_find(core, frame->from, id);
    const bool has_restarted = proxy != NULL &&
                               proxy->proxy.origin_incarnation != frame->incarnation;
    if (proxy != NULL && !has_restarted) {
        if (epoch == proxy->proxy.origin_epoch) return proxy;
        if (epoch < proxy->proxy.origin_epoch)
            return NULL; /* Overtaken by a newer epoch of the same process. */
    }
    if (proxy != NULL) drop(core, proxy);
    /* Earlier requests were lost with a connection, which the origin knows. */
    if (number != 0) return NULL;
    proxy = session_create(SESSION_PROXY, core->sessions->next_id++, NULL, core->now_ms);
    proxy->proxy.origin_node = frame->from;
    proxy->proxy.origin_session = id;
    proxy->proxy.origin_epoch = epoch;
    proxy->proxy.origin_incarnation = frame->incarnation;
    proxy->proxy.origin_slow_us = UINT64_MAX;
    hashtable_insert(&core->proxies->table, &proxy->link, hash_of(frame->from, id));
    list_append(&core->proxies->all, &proxy->all);
    core->proxies->count++;
    login_open(core, proxy);
    return proxy;
}

/* Reads the client details for the slow log (node/metrics/slowlog.h). Returns false if malformed. */
static bool read_client(struct session *proxy, struct reader *reader)
{
    if (reader->at == reader->end) return true;
    const uint64_t slow_us = reader_u64(reader);
    const struct slice name = reader_sized(reader);
    const struct slice trace = reader_sized(reader);
    const bool is_for_exec = reader_u8(reader) != 0;
    proxy->no_touch = reader->at != reader->end && reader_u8(reader) != 0;
    proxy->client.is_tracking = reader->at != reader->end && reader_u8(reader) != 0;
    proxy->proxy.client_node = reader->at != reader->end ? reader_u64(reader) : 0;
    proxy->mode = proxy->proxy.client_node != 0 ? CLIENT_MODE_CLUSTER : CLIENT_MODE_STANDALONE;
    if (reader->bad || name.size > CLIENT_TEXT_SIZE_MAX) return false;
    traceparent_drop(proxy);
    if (!traceparent_set(proxy, trace, is_for_exec)) return false;
    mem_free(proxy->name);
    proxy->name = NULL;
    if (name.size > 0) {
        proxy->name = mem_zero(name.size + 1);
        memcpy(proxy->name, name.data, name.size);
    }
    proxy->proxy.origin_slow_us = slow_us;
    /* Enables timing. */
    if (slow_us < SESSION_FAST_US && proxy->work_ns == 0) proxy->work_ns = 1;
    return true;
}

static enum err receive_login(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    const uint64_t id = reader_u64(&reader);
    const uint32_t epoch = reader_u32(&reader);
    const uint64_t number = reader_u64(&reader);
    if (reader.bad) return ERR_CORRUPT;
    struct session *proxy = find_or_create(core, frame, id, epoch, number);
    if (proxy == NULL) return OK;
    return login_decode(core, proxy, &reader) && read_client(proxy, &reader) ? OK : ERR_CORRUPT;
}

static enum err receive_requests(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    const uint64_t id = reader_u64(&reader);
    const uint32_t epoch = reader_u32(&reader);
    const uint64_t number = reader_u64(&reader);
    const uint32_t flagged_count = reader_u32(&reader);
    const uint32_t count = flagged_count & ~FORWARD_HAS_AGE;
    const uint8_t mode = reader_u8(&reader);
    const uint8_t protocol = mode % FORWARD_HAS_TERM;
    const uint64_t term = (mode & FORWARD_HAS_TERM) != 0 ? reader_u64(&reader) : 0;
    const uint32_t age_ms = count != flagged_count ? reader_u32(&reader) : 0;
    if (reader.bad || (protocol != 2 && protocol != 3) || count == 0) return ERR_CORRUPT;
    /* A connection may break between a login and its requests. Those requests must not run as the user default. */
    const bool sends_logins = frame->flags >> WIRE_LEVEL_SHIFT >= WIRE_LEVEL_USERS &&
                              core->peers->self_level >= WIRE_LEVEL_USERS;
    struct session *proxy = find_or_create(core, frame, id, epoch,
                                           sends_logins ? UINT64_MAX : number);
    if (proxy == NULL) return OK;
    if (number != proxy->proxy.received) return ERR_CORRUPT;
    proxy->proxy.received += count;
    proxy->protocol = protocol;
    proxy->proxy.origin_term = term;
    proxy->proxy.wants_index = (mode & FORWARD_WANTS_INDEX) != 0;
    proxy->database = mode >> FORWARD_DATABASE_SHIFT;
    proxy->active_ms = core->now_ms;
    if (!probe_owns(proxy)) {
        core->stats.forwarded_in_total += count;
        core->stats.commands_total += count;
    }
    if (age_ms != 0 && session_input(proxy) == 0) task_timer_set_age(proxy, core->now_ms, age_ms);
    buf_append(&proxy->in, reader.at, (uint64_t)(reader.end - reader.at));
    sessions_mark_ready(core, proxy);
    return OK;
}

static enum err receive_close(struct core *core, const struct wire_frame *frame)
{
    if (frame->body.size != 8) return ERR_CORRUPT;
    struct session *proxy = proxy_find(core, frame->from, get_u64(frame->body.data));
    if (proxy == NULL) return OK;
    departure_demote_others(core, proxy);
    drop(core, proxy);
    return OK;
}

static enum err receive_credit(struct core *core, const struct wire_frame *frame)
{
    if (frame->body.size != 20) return ERR_CORRUPT;
    struct session *proxy = proxy_find(core, frame->from, get_u64(frame->body.data));
    if (proxy == NULL || proxy->proxy.origin_epoch != get_u32(frame->body.data + 8)) return OK;
    const uint64_t credit = get_u64(frame->body.data + 12);
    if (credit > proxy->proxy.answered_bytes) return ERR_CORRUPT;
    if (credit > proxy->proxy.credit) proxy->proxy.credit = credit;
    sessions_mark_ready(core, proxy);
    return OK;
}

enum err proxy_receive(struct core *core, const struct wire_frame *frame)
{
    switch (frame->type) {
    case WIRE_FORWARD: return receive_requests(core, frame);
    case WIRE_FORWARD_LOGIN: return receive_login(core, frame);
    case WIRE_FORWARD_CLOSE: return receive_close(core, frame);
    case WIRE_FORWARD_CREDIT: return receive_credit(core, frame);
    default: return ERR_CORRUPT;
    }
}

/* ---- replies ------------------------------------------------------------------------------------------ */

/* Returns how many leading replies of @proxy can be released: as many as fit in a frame, but at least one. */
static uint32_t releasable(const struct session *proxy, uint64_t retired, uint64_t confirmed)
{
    uint32_t count = 0;
    while (count < proxy->wait_count && count < REPLIES_COUNT_MAX) {
        const struct session_wait *wait = session_wait_at(proxy, count);
        if (wait->batch > retired || wait->read > confirmed || wait->change != 0) break;
        if (count > 0 && wait->end - proxy->released > FORWARD_FRAME_SIZE_MAX) break;
        count++;
    }
    return count;
}

/* Returns an index for FORWARD_HAS_INDEX if the first @count replies need one, and otherwise 0. A deposed leader has
 * none, because its uncertain writes may still be committed. */
static uint64_t index_for(const struct core *core, const struct session *proxy, uint32_t count)
{
    if (!proxy->proxy.wants_index || count == 0 || !shard_ready(core->shard)) return 0;
    return store_applied_index(core->shard->store);
}

static void put_replies_header(const struct session *proxy, uint32_t count, uint64_t index,
                               struct buf *out)
{
    buf_u64(out, proxy->proxy.origin_session);
    buf_u32(out, proxy->proxy.origin_epoch);
    buf_u64(out, proxy->proxy.answered);
    buf_u32(out, index != 0 ? count | FORWARD_HAS_INDEX : count);
    if (index != 0) buf_u64(out, index);
}

/* Drops the first reply of @proxy once it is sent or no longer awaited. */
static void drop_reply(struct core *core, struct session *proxy)
{
    const uint64_t end = session_wait_at(proxy, 0)->end;
    proxy->proxy.answered++;
    proxy->proxy.answered_bytes += end - proxy->released;
    proxy->released = end;
    proxy->wait_first = (proxy->wait_first + 1) & (proxy->wait_capacity - 1);
    proxy->wait_count--;
    session_sent(proxy, proxy->released - proxy->sent);
    if (session_input(proxy) > 0 && list_empty(&proxy->ready)) {
        sessions_mark_ready(core, proxy); /* the proxy may have paused on the output just sent */
        core->more = true;
    }
}

/* Sends a reply that exceeds one frame. Its bytes stay in place and are fetched as the fragments are sent. */
static bool send_big_reply(struct core *core, const struct session *proxy, struct peer *peer)
{
    struct buf head = {0};
    const struct session_wait *wait = session_wait_at(proxy, 0);
    const uint64_t size = wait->end - proxy->released;
    put_replies_header(proxy, 1, 0, &head);
    buf_u8(&head, wait->moved ? FORWARD_MOVED : FORWARD_DONE);
    buf_u32(&head, (uint32_t)size);
    const bool is_sent = peer_send_asked(core->peers, peer, WIRE_FORWARD_REPLY, buf_slice(&head),
                                         size, proxy->id);
    buf_close(&head);
    return is_sent;
}

static bool send_small_replies(struct core *core, struct session *proxy, struct peer *peer,
                               uint32_t count)
{
    uint64_t start = 0;
    struct buf *out = peer_frame_begin(core->peers, peer, WIRE_FORWARD_REPLY, &start);
    if (out == NULL) return false;
    const uint64_t index = index_for(core, proxy, count);
    put_replies_header(proxy, count, index, out);
    for (uint32_t i = 0; i < count; i++) {
        const struct session_wait *wait = session_wait_at(proxy, 0);
        const uint64_t size = wait->end - proxy->released;
        buf_u8(out, wait->moved ? FORWARD_MOVED : FORWARD_DONE);
        /* The reply of a moved request is empty, and the proxy may then have no reply buffer at all. */
        struct slice reply = slice_of("", 0);
        if (size > 0) {
            reply = slice_of(proxy->out.data + (proxy->released - proxy->out_base), size);
        }
        buf_sized(out, reply);
        drop_reply(core, proxy);
    }
    CHECK(peer_frame_end(peer, start));
    /* The origin holds the replies until it has applied that index. */
    if (index != 0) replica_tell_committed(core->shard->replica, proxy->proxy.origin_node);
    return true;
}

/* Sends the first @count replies of @proxy in one frame. Returns false if they must wait for a large reply. */
static bool send_replies(struct core *core, struct session *proxy, uint32_t count)
{
    struct peer *peer = peers_find(core->peers, proxy->proxy.origin_node);
    const uint64_t size = session_wait_at(proxy, count - 1)->end - proxy->released;
    const bool is_big = size > FORWARD_FRAME_SIZE_MAX;
    bool is_sent = false;
    /* The requesting process is gone. Its successor also numbers sessions and epochs from 1, and would deliver the
     * replies to the wrong client. */
    if (peer != NULL && peer->identity.incarnation != proxy->proxy.origin_incarnation) peer = NULL;
    if (peer != NULL) {
        struct fragment_lane *lane = peer_lane(peer, WIRE_FORWARD_REPLY);
        if (fragment_token(lane) == proxy->id || (is_big && fragment_lane_busy(lane))) return false;
        if (!proxy->proxy.has_lost_report)
            is_sent = is_big ? send_big_reply(core, proxy, peer)
                             : send_small_replies(core, proxy, peer, count);
        if (is_big && is_sent) return false; /* sent in fragments */
        if (!is_sent && peer->is_connected) {
            /* A reply or a report of reads must not be skipped, so close the connection to notify the origin. */
            proxy->proxy.has_lost_report = false;
            core->net->peer_close(core->net->context, proxy->proxy.origin_node);
        }
    }
    for (uint32_t i = 0; i < count && !is_sent; i++) drop_reply(core, proxy);
    buffers_after_replies(proxy, core->proxies->count);
    return true;
}

void proxy_release(struct core *core, struct session *proxy, uint64_t retired, uint64_t confirmed)
{
    if (proxy->write_blocked) return;
    for (;;) {
        const uint32_t count = releasable(proxy, retired, confirmed);
        if (count == 0) return;
        if (send_replies(core, proxy, count)) continue;
        core->proxies->replies_wait = true;
        return;
    }
}

/* A reply stays releasable once it is, so the earlier batch and round numbers are sufficient. */
void proxy_flush(struct core *core)
{
    if (!core->proxies->replies_wait) return;
    core->proxies->replies_wait = false;
    LIST_EACH(struct session, session, &core->sessions->waiting, waiting) {
        if (!session_is_proxy(session)) continue;
        proxy_release(core, session, core->shard->retired_seen, core->shard->confirmed_seen);
        if (session->wait_count == 0) list_remove(&session->waiting);
    }
}

void proxy_send_keepalive(struct core *core, struct session *proxy, bool *is_sent)
{
    struct peer *peer = peers_find(core->peers, proxy->proxy.origin_node);
    if (peer == NULL || peer->level < WIRE_LEVEL_TYPES || is_sent[peer - core->peers->list]) return;
    is_sent[peer - core->peers->list] = send_small_replies(core, proxy, peer, 0);
}

static struct session *proxy_of(struct core *core, uint64_t id)
{
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (proxy->id == id) return proxy;
    }
    return NULL;
}

void proxy_supply_fragment(struct core *core, struct peer *peer, const struct fragment_piece *piece)
{
    struct session *proxy = proxy_of(core, piece->token);
    CHECK(proxy != NULL); /* dropping a proxy also drops its outgoing reply */
    const struct slice reply = slice_of(proxy->out.data + (proxy->released - proxy->out_base),
                                        session_wait_at(proxy, 0)->end - proxy->released);
    const uint64_t end = piece->rest_offset + piece->size;
    CHECK(end <= reply.size);
    peer_give(core->peers, peer, piece, slice_of(reply.data + piece->rest_offset, piece->size));
    if (end < reply.size) return;
    drop_reply(core, proxy);
    core->proxies->replies_wait = true; /* the replies queued behind it can be sent */
    core->more = true;
}

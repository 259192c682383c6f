#include "node/pubsub/tracking/tracking_remote.h"

#include "node/acl/login.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define HEARTBEAT_MS 500u
#define TARGET_TIMEOUT_MS 3000u
#define SOURCE_TIMEOUT_MS 6000u
#define KEYS_SIZE_MAX (256u * KIB) /* Beyond this, all keys are invalidated. */
#define QUEUE_SIZE_MAX (PEER_QUEUE_SIZE_MAX / 4u)

STATIC_CHECK(KEYS_SIZE_MAX + 4 * KIB <= PEER_WHOLE_SIZE_MAX, "a frame travels whole");
STATIC_CHECK(PEERS_MAX <= 16, "push.tracking_peers has a bit for each peer");

enum kind { KIND_INVALIDATE = 1, KIND_GONE, KIND_HEARTBEAT, KIND_ACK, KIND_READ };

static uint32_t place_of(const struct core *core, const struct peer *peer)
{
    return (uint32_t)(peer - core->peers->list);
}

static void send_number(struct core *core, struct peer *peer, enum kind kind, uint64_t number)
{
    uint8_t body[17] = {(uint8_t)kind};
    put_u64(body + 1, number);
    put_u64(body + 9, tracking_remote_epoch(core));
    /* All of these are repeated. */
    (void)peer_send(core->peers, peer, WIRE_TRACKING,
                    slice_of(body, kind == KIND_HEARTBEAT ? sizeof body : 9));
}

/* ---- the tracker's node ---------------------------------------------------------------------- */

uint64_t tracking_remote_epoch(const struct core *core)
{
    return hash64_seeded("tracking", 8, core->seed) + core->remote_tracking->failure_count;
}

static void disconnect_if_failed(struct core *core, uint32_t place)
{
    struct tracking_target *target = &core->remote_tracking->targets[place];
    const struct peer *peer = &core->peers->list[place];
    if (target->node == 0) return;
    if (peer->identity.node_id == target->node && peer->is_connected &&
        peer->link_count == target->link_count && !target->has_dropped &&
        core->now_ms < target->acked_ms + TARGET_TIMEOUT_MS)
        return;

    LIST_EACH(struct tracker, tracker, &core->tracking->trackers, all) {
        if (tracker->redirect_node != target->node) continue;
        tracker->redirect_node = 0;
        tracker->session->closing = true;
        sessions_mark_dirty(core, tracker->session);
    }
    *target = (struct tracking_target){0};
    core->remote_tracking->failure_count++;
    core->more = true;
}

void tracking_remote_redirect(struct core *core, struct tracker *tracker, uint64_t node)
{
    tracker->redirect_node = 0;
    if (node == 0) return;
    const struct peer *peer = peers_find(core->peers, node);
    CHECK(peer != NULL);
    disconnect_if_failed(core, place_of(core, peer));

    struct tracking_target *target = &core->remote_tracking->targets[place_of(core, peer)];
    tracker->redirect_node = node;
    if (target->node != 0) return;
    *target = (struct tracking_target){
        .node = node, .link_count = peer->link_count, .acked_ms = core->now_ms};
}

void tracking_remote_send(struct core *core, const struct tracker *tracker, struct slice keys,
                          uint64_t count)
{
    struct peer *peer = peers_find(core->peers, tracker->redirect_node);
    struct buf body = {0};
    if (peer == NULL) return; /* The next tick disconnects the client. */
    struct tracking_target *target = &core->remote_tracking->targets[place_of(core, peer)];
    if (keys.size > KEYS_SIZE_MAX) count = 0;

    buf_u8(&body, KIND_INVALIDATE);
    buf_u64(&body, tracker->redirect);
    buf_sized(&body, slice_text(login_name(tracker->session)));
    buf_u32(&body, (uint32_t)count);
    if (count > 0) buf_append(&body, keys.data, keys.size);
    if (peer->link_count != target->link_count || peer_queued(peer) > QUEUE_SIZE_MAX ||
        !peer_send(core->peers, peer, WIRE_TRACKING, buf_slice(&body)))
        target->has_dropped = true;
    buf_close(&body);
}

static bool has_trackers(const struct core *core, uint64_t node)
{
    LIST_EACH(const struct tracker, tracker, &core->tracking->trackers, all) {
        if (tracker->redirect_node == node) return true;
    }
    return false;
}

static void tick_target(struct core *core, uint32_t place)
{
    struct tracking_target *target = &core->remote_tracking->targets[place];
    disconnect_if_failed(core, place);
    if (target->node == 0 || core->now_ms < target->heartbeat_ms) return;
    target->heartbeat_ms = core->now_ms + HEARTBEAT_MS;
    if (has_trackers(core, target->node)) {
        send_number(core, &core->peers->list[place], KIND_HEARTBEAT, core->now_ms);
    } else {
        *target = (struct tracking_target){0};
    }
}

static void receive_gone(struct core *core, uint64_t id)
{
    LIST_EACH(struct tracker, tracker, &core->tracking->trackers, all) {
        if (tracker->redirect != id || tracker->redirect_node == 0) continue;
        tracker->redirect_node = 0;
        tracking_send(core, tracker, slice_text(""), 0); /* Reports the broken redirect. */
    }
}

/* ---- the listener's node --------------------------------------------------------------------- */

static void invalidate_listeners(struct core *core, uint32_t place)
{
    if (core->remote_tracking->sources[place].until_ms == 0) return;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (session->push != NULL && (session->push->tracking_peers >> place & 1) != 0)
            tracking_deliver(core, session, slice_text(""), 0);
    }
    core->more = true;
}

static void renew_source(struct core *core, uint32_t place, uint64_t epoch)
{
    struct tracking_source *source = &core->remote_tracking->sources[place];
    if (source->epoch != epoch) invalidate_listeners(core, place);
    *source = (struct tracking_source){.epoch = epoch,
                                       .until_ms = core->now_ms + SOURCE_TIMEOUT_MS};
}

void tracking_remote_listen(struct core *core, struct session *listener, uint64_t node,
                            uint64_t epoch)
{
    const struct peer *peer = peers_find(core->peers, node);
    if (peer == NULL) return;
    renew_source(core, place_of(core, peer), epoch);
    push_of(listener)->tracking_peers |= (uint16_t)(1u << place_of(core, peer));
}

void tracking_remote_lost(struct core *core, uint64_t node)
{
    const struct peer *peer = peers_find(core->peers, node);
    if (peer != NULL) invalidate_listeners(core, place_of(core, peer));
}

static bool are_bulk_strings(struct slice keys, uint32_t count)
{
    for (uint64_t size = 0; count > 0; count--) {
        if (keys.size == 0 || keys.data[0] != '$' || resp_skip(keys, &size) != RESP_OK)
            return false;
        keys = slice_of(keys.data + size, keys.size - size);
    }
    return keys.size == 0;
}

static enum err receive_invalidation(struct core *core, struct peer *peer, uint64_t id,
                                     struct reader *reader)
{
    const struct slice user = reader_sized(reader);
    const uint32_t count = reader_u32(reader);
    const struct slice keys = slice_of(reader->at, (uint64_t)(reader->end - reader->at));
    if (reader->bad || !are_bulk_strings(keys, count)) return ERR_CORRUPT;

    struct session *listener = tracking_find_listener(core, id);
    if (listener != NULL) {
        const bool sees_keys = listener->is_unrestricted ||
                               slice_equal(user, slice_text(login_name(listener)));
        tracking_deliver(core, listener, keys, sees_keys ? count : 0);
    } else if (peer != NULL) {
        send_number(core, peer, KIND_GONE, id);
    }
    return OK;
}

/* ---- reads of forwarded scripts -------------------------------------------------------------- */

void tracking_remote_report_read(struct core *core, struct session *proxy, uint8_t database,
                                 struct slice key)
{
    struct session_proxy *state = &proxy->proxy;
    struct peer *peer = peers_find(core->peers, state->origin_node);
    if (peer == NULL || key.size == 0 || key.size > KEY_SIZE_MAX) return;
    if (state->reported_number != tracking_number(proxy)) state->reported_size = 0;
    state->reported_number = tracking_number(proxy);
    if (state->reported_size > KEYS_SIZE_MAX) return;

    /* A script may read millions of keys. Then one last report stands for all of them. */
    state->reported_size += peer_queued(peer) > QUEUE_SIZE_MAX
                                ? KEYS_SIZE_MAX + 1
                                : WIRE_HEADER_SIZE + (uint32_t)key.size;
    struct buf body = {0};
    buf_u8(&body, KIND_READ);
    buf_u64(&body, state->origin_session);
    buf_u64(&body, store_applied_index(core->shard->store));
    buf_u8(&body, database);
    if (state->reported_size <= KEYS_SIZE_MAX) buf_append(&body, key.data, key.size);
    /* A restarted origin has given the session's number to another client, which must not learn the key. */
    if (peer->identity.incarnation == state->origin_incarnation &&
        !peer_send(core->peers, peer, WIRE_TRACKING, buf_slice(&body)))
        state->has_lost_report = true;
    buf_close(&body);
}

static enum err receive_read(struct core *core, uint64_t session_id, struct reader *reader)
{
    const uint64_t index = reader_u64(reader);
    const uint8_t database = reader_u8(reader);
    const struct slice key = slice_of(reader->at, (uint64_t)(reader->end - reader->at));
    if (reader->bad || database >= SPACE_DATABASES || key.size > KEY_SIZE_MAX) return ERR_CORRUPT;

    const struct session *session = sessions_find(core, session_id);
    if (session != NULL && tracking_of(session) != NULL)
        tracking_script_read(core, tracking_of(session), index, database, key);
    return OK;
}

/* ---- both ------------------------------------------------------------------------------------ */

enum err tracking_remote_receive(struct core *core, const struct wire_frame *frame)
{
    struct peer *peer = peers_find(core->peers, frame->from);
    struct reader reader = reader_of(frame->body);
    const uint8_t kind = reader_u8(&reader);
    const uint64_t number = reader_u64(&reader);
    const uint64_t epoch = kind == KIND_HEARTBEAT ? reader_u64(&reader) : 0;
    if (reader.bad) return ERR_CORRUPT;
    if (kind == KIND_INVALIDATE) return receive_invalidation(core, peer, number, &reader);
    if (kind == KIND_READ) return receive_read(core, number, &reader);
    if (peer == NULL) return OK;

    struct tracking_target *target = &core->remote_tracking->targets[place_of(core, peer)];
    if (kind == KIND_GONE) receive_gone(core, number);
    if (kind == KIND_ACK && number > target->acked_ms && number <= core->now_ms)
        target->acked_ms = number;
    if (kind == KIND_HEARTBEAT) {
        renew_source(core, place_of(core, peer), epoch);
        send_number(core, peer, KIND_ACK, number);
    }
    return OK;
}

void tracking_remote_tick(struct core *core)
{
    for (uint32_t place = 0; place < core->peers->count; place++) {
        struct tracking_source *source = &core->remote_tracking->sources[place];
        tick_target(core, place);
        if (core->now_ms < source->until_ms) continue;
        invalidate_listeners(core, place);
        source->until_ms = 0;
    }
}

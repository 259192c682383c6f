#include "node/pubsub/tracking/tracking.h"

#include "node/acl/login.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/pubsub/tracking/tracking_remote.h"
#include "node/replication/bus/channel.h"
#include "node/runtime/context.h"
#include "node/session/client_id.h"
#include "node/session/session.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"
#include "node/session/user.h"
#include "storage/base/mem.h"

/* One work unit is the cost of examining one effect. */
#define TURN_UNITS 8192
#define MESSAGE_UNITS 2
#define DUE_SIZE_MAX (256u * KIB) /* Above this size, the client's whole cache is invalidated. */
#define REPEATS_MAX 64u           /* Likewise if more keys must be invalidated after each reply. */

void tracking_init(struct tracking *tracking)
{
    list_init(&tracking->trackers);
    list_init(&tracking->busy);
    list_init(&tracking->ages);
    list_init(&tracking->gathering);
}

/* ---- trackers ------------------------------------------------------------------------------------------------ */

static void mark_busy(struct tracking *tracking, struct tracker *tracker)
{
    if (list_empty(&tracker->busy)) list_append(&tracking->busy, &tracker->busy);
}

struct tracker *tracking_of(const struct session *session)
{
    return session->push != NULL ? session->push->tracker : NULL;
}

bool tracking_is_listening(const struct session *session)
{
    const struct tracker *tracker = tracking_of(session);
    if (session->client.is_routed)
        return tracker != NULL && !channel_can_invalidate(session->connection);
    return session->protocol == 3 &&
           (session->replies.is_redirect_target || (tracker != NULL && tracker->redirect == 0));
}

struct tracker *tracking_start(struct core *core, struct session *session)
{
    struct tracking *tracking = core->tracking;
    struct push *push = push_of(session);
    if (push->tracker != NULL) return push->tracker;
    struct tracker *tracker = mem_zero(sizeof *tracker);
    tracker->session = session;
    tracker->serial = ++tracking->serial;
    list_init(&tracker->busy);
    list_init(&tracker->prefixes);
    list_init(&tracker->reads);
    list_append(&tracking->trackers, &tracker->all);
    if (core->sessions->tracking_count++ == 0) tracking_log_begin(core);
    push->tracker = tracker;
    session->client.is_tracking = true;
    session->login->is_sent = false;
    return tracker;
}

static void drop_prefixes(struct tracking *tracking, struct tracker *tracker)
{
    LIST_EACH(struct tracking_prefix, prefix, &tracker->prefixes, of_tracker) {
        spans_remove(&tracking->prefixes, &prefix->span);
        mem_free(prefix);
    }
    tracking->prefix_count -= tracker->prefix_count;
    tracker->prefix_count = 0;
    list_init(&tracker->prefixes);
}

void tracking_stop(struct core *core, struct session *session)
{
    struct tracking *tracking = core->tracking;
    struct tracker *tracker = tracking_of(session);
    if (tracker == NULL) return;
    drop_prefixes(tracking, tracker);
    buf_close(&tracker->due);
    list_remove(&tracker->all);
    tracker->session = NULL;
    tracker->void_number = UINT64_MAX;
    mark_busy(tracking, tracker);
    session->push->tracker = NULL;
    session->client.is_tracking = false;
    session->login->is_sent = false;
    core->more = true;
    if (--core->sessions->tracking_count == 0) tracking_log_end(tracking);
}

void tracking_add_prefix(struct core *core, struct tracker *tracker, struct slice prefix)
{
    struct tracking_prefix *added = mem_zero(sizeof *added);
    added->tracker = tracker;
    spans_add_prefix(&core->tracking->prefixes, &added->span, prefix);
    list_append(&tracker->prefixes, &added->of_tracker);
    tracker->prefix_count++;
    core->tracking->prefix_count++;
}

void tracking_match_all_keys(struct core *core, struct tracker *tracker)
{
    drop_prefixes(core->tracking, tracker);
    tracking_add_prefix(core, tracker, slice_text(""));
}

uint64_t tracking_number(const struct session *session)
{
    return session->command_count - session->returned_count + 1;
}

/* Returns a command number up to which all replies are sent or precede any new output. The number may be too low
 * while replies are pending. */
static uint64_t answered_number(const struct session *session)
{
    /* A request forwarded for a blocking pop represents the head command (node/replication/forwarding/relay.h). */
    const uint64_t forwarded = session->head.blocked != NULL ? 0 : session->forward.queue.count;
    /* A worker's only pending command may be taken back and executed again. */
    const bool may_repeat = session->wait_count == 1 && session->client.retained.request.size > 0;
    const uint64_t open = 1 + forwarded + may_repeat;
    return tracking_number(session) > open ? tracking_number(session) - open : 0;
}

/* ---- writes through this node -------------------------------------------------------------------------------- */

bool tracking_has_key(struct core *core, struct slice key)
{
    return tracking_table_find(core, key) != NULL ||
           spans_first(&core->tracking->prefixes, key) != NULL;
}

/* ---- messages ------------------------------------------------------------------------------------------------ */

/* Takes @message. */
static void send_to(struct core *core, struct session *session, struct buf *message, bool is_urgent)
{
    struct push_text *text = push_make(core, buf_slice(message));
    text->is_invalidation = true;
    text->is_urgent = is_urgent;
    core->tracking->left -= MESSAGE_UNITS + (int64_t)(message->size / WORK_BYTES_PER_TRACKING_UNIT);
    push_send(core, push_of(session), text);
    replies_unref(core, text);
    buf_close(message);
}

struct session *tracking_find_listener(const struct core *core, uint64_t client_id)
{
    struct session *session = client_id_find(core, client_id);
    return session != NULL && !session->closing && session->user != NULL ? session : NULL;
}

/* Returns the session that receives the invalidations of @tracker, or NULL if none can. */
static struct session *listener_of(struct core *core, struct tracker *tracker)
{
    struct session *own = tracker->session;
    struct buf message = {0};
    if (own->client.is_routed) return own;
    if (tracker->redirect == 0) return own->protocol == 3 ? own : NULL;
    struct session *other = tracking_find_listener(core, tracker->redirect);
    if (other != NULL) return other;
    tracker->is_broken = true;
    if (own->protocol != 3) return NULL;
    resp_put_push(&message, 2, own->protocol);
    resp_put_text(&message, "tracking-redir-broken");
    resp_put_int(&message, (int64_t)tracker->redirect);
    send_to(core, own, &message, false);
    return NULL;
}

/* The router holds a long reply until it is complete, so a copy of the invalidation can still overtake it there. */
static void bypass_channel(const struct session *routed, struct slice keys, uint64_t message_size)
{
    const struct replies *replies = &routed->replies;
    struct channel *channel = routed->connection;
    if (!channel_can_invalidate(channel)) return;

    /* A burst of invalidations is no reason for copies, which would only lengthen it. */
    const uint64_t unsent_size = session_end(routed) - routed->sent;
    const uint64_t reply_size = unsent_size > replies->invalidation_size
                                    ? unsent_size - replies->invalidation_size
                                    : 0;
    if (replies->is_open || channel_would_delay(channel, reply_size, message_size))
        channel_invalidate(channel, keys);
}

void tracking_deliver(struct core *core, struct session *listener, struct slice keys,
                      uint64_t count)
{
    struct buf message = {0};
    if (listener->client.is_routed && core->shard->id == 0) core->tracking->is_relaying = true;
    /* A router tells messages from replies by their RESP3 form. */
    const int protocol = listener->client.is_routed ? 3 : listener->protocol;
    if (protocol != 3 && push_subscriptions(listener) == 0) return;
    if (protocol == 3) {
        resp_put_push(&message, 2, protocol);
        resp_put_text(&message, "invalidate");
    } else {
        resp_put_array(&message, 3);
        resp_put_text(&message, "message");
        resp_put_text(&message, TRACKING_CHANNEL);
    }
    if (count == 0) {
        resp_put_null(&message, protocol);
    } else {
        resp_put_array(&message, count);
        buf_append(&message, keys.data, keys.size);
    }
    if (listener->client.is_routed)
        bypass_channel(listener, count > 0 ? keys : slice_text(""), message.size);
    send_to(core, listener, &message, true);
}

/* A client that is being recalled from another thread also has an open reply, but only for a moment. */
static bool is_streaming(const struct session *listener)
{
    return listener->protocol == 3 && replies_is_streaming(&listener->replies) &&
           (listener->route == NULL || !listener->route->is_pipe);
}

void tracking_send(struct core *core, struct tracker *tracker, struct slice keys, uint64_t count)
{
    if (tracker->redirect_node != 0) {
        core->tracking->left -= MESSAGE_UNITS + (int64_t)(keys.size / WORK_BYTES_PER_TRACKING_UNIT);
        tracking_remote_send(core, tracker, keys, count);
        return;
    }
    struct session *listener = listener_of(core, tracker);
    if (listener == NULL) return;
    /* Another user may not be allowed to know these names. */
    const bool sees_keys = listener->is_unrestricted || listener->user == tracker->session->user;
    tracking_deliver(core, listener, keys, sees_keys ? count : 0);
    /* Another connection can fill the cache during the reply, so only a disconnection empties it in time. */
    if (listener != tracker->session && is_streaming(listener))
        listener->replies.blocks_redirect = true;
}

static void invalidate_client_key(struct core *core, struct tracker *tracker, struct slice key)
{
    struct buf bulk = {0};
    resp_put_bulk(&bulk, key);
    tracking_send(core, tracker, buf_slice(&bulk), 1);
    buf_close(&bulk);
}

/* ---- deferred invalidations -------------------------------------------------------------------------------------- */

static void defer_all(struct tracker *tracker, uint64_t first, uint64_t last)
{
    if (tracker->all_number == 0 || first < tracker->all_number) tracker->all_number = first;
    if (last > tracker->all_last) tracker->all_last = last;
}

/* Invalidates @key after the replies to the commands from @first to @last, any of which may contain it. */
static void defer_range(struct tracking *tracking, struct tracker *tracker, uint64_t first,
                        uint64_t last, struct slice key)
{
    mark_busy(tracking, tracker);
    if (tracker->due.size + key.size > DUE_SIZE_MAX) {
        defer_all(tracker, first, last);
        return;
    }
    if (tracker->due.size == 0 || first < tracker->due_number) tracker->due_number = first;
    buf_u64(&tracker->due, first);
    buf_u64(&tracker->due, last);
    buf_sized(&tracker->due, key);
}

static void defer(struct tracking *tracking, struct tracker *tracker, uint64_t number,
                  struct slice key)
{
    defer_range(tracking, tracker, number, number, key);
}

/* The table has only the last of a client's reads of a key. */
static void defer_read(struct tracking *tracking, const struct tracking_read *read)
{
    const uint64_t first = read->is_again ? answered_number(read->tracker->session) + 1
                                          : read->number;
    defer_range(tracking, read->tracker, first, read->number,
                slice_of(read->key->bytes, read->key->size));
}

static void send_deferred(struct core *core, struct tracker *tracker, uint64_t answered)
{
    if (tracker->all_number != 0 && tracker->all_number <= answered) {
        tracker->all_number = tracker->all_last > answered ? answered + 1 : 0;
        tracking_send(core, tracker, slice_text(""), 0);
    }
    if (tracker->due.size == 0 || tracker->due_number > answered) return;
    struct buf due = tracker->due;
    uint32_t repeat_count = 0;
    tracker->due = (struct buf){0};
    for (struct reader reader = reader_of(buf_slice(&due)); reader.at != reader.end;) {
        const uint64_t first = reader_u64(&reader);
        const uint64_t last = reader_u64(&reader);
        const struct slice key = reader_sized(&reader);
        if (first <= answered) invalidate_client_key(core, tracker, key);
        if (last <= answered) continue;
        if (first <= answered && ++repeat_count > REPEATS_MAX) {
            defer_all(tracker, answered + 1, last);
        } else {
            defer_range(core->tracking, tracker, first > answered ? first : answered + 1, last,
                        key);
        }
    }
    buf_close(&due);
}

/* ---- accesses ------------------------------------------------------------------------------------------------ */

static bool may_cache(struct tracking *tracking, const struct tracker *tracker, struct slice key)
{
    if ((tracker->flags & TRACKING_BCAST) == 0) return true;
    for (struct span *span = spans_first(&tracking->prefixes, key); span != NULL;
         span = spans_next(span, key)) {
        if (LIST_ITEM(span, struct tracking_prefix, span)->tracker == tracker) return true;
    }
    return false;
}

/* A follower's ownership may be outdated, but it invalidates all keys when it applies the release of a slot. */
static bool is_foreign(struct shard *shard, uint32_t databases, struct slice key)
{
    if (shard->ownership == NULL) return false;
    for (; databases != 0; databases &= databases - 1) {
        if (!ownership_has_key(ownership_get(shard, (uint32_t)__builtin_ctz(databases)), key))
            return true;
    }
    return false;
}

/* A user who may only write a key can still test whether it exists, but gets no broadcast for it. */
static bool misses_broadcast(const struct tracker *tracker, struct slice key)
{
    uint64_t steps = 0;
    return (tracker->flags & TRACKING_BCAST) != 0 &&
           !user_sees_key(tracker->session->user, USER_ANY_DATABASE, key, &steps);
}

void tracking_read(struct core *core, struct tracker *tracker, uint32_t databases, struct slice key)
{
    const uint64_t number = tracking_number(tracker->session);
    if (key.size == 0 || key.size > KEY_SIZE_MAX) return; /* Such a key cannot exist. */
    if (is_foreign(core->shard, databases, key) || misses_broadcast(tracker, key)) {
        /* Also in broadcast mode, where the owner's invalidation could overtake the reply. */
        if (may_cache(core->tracking, tracker, key)) defer(core->tracking, tracker, number, key);
        return;
    }
    (void)tracking_table_add(core, tracker, key, number);
    /* In broadcast mode a read matters only until it is answered. */
    if ((tracker->flags & TRACKING_BCAST) != 0) mark_busy(core->tracking, tracker);
}

void tracking_read_unknown(struct core *core, struct tracker *tracker)
{
    const uint64_t number = tracking_number(tracker->session);
    defer_all(tracker, number, number);
    mark_busy(core->tracking, tracker);
}

/* The key's owner applies the write, and invalidates the key, only after the coordinator has replied. */
void tracking_write(struct core *core, struct tracker *tracker, uint32_t databases,
                    struct slice key)
{
    const uint64_t number = tracking_number(tracker->session);
    if ((tracker->flags & TRACKING_NOLOOP) == 0 && is_foreign(core->shard, databases, key) &&
        may_cache(core->tracking, tracker, key))
        defer(core->tracking, tracker, number > 1 ? number - 1 : number, key);
}

/* ---- forwarded scripts --------------------------------------------------------------------------------------- */

void tracking_forward_script(struct core *core, struct tracker *tracker)
{
    tracker->script_number = tracking_number(tracker->session);
    mark_busy(core->tracking, tracker);
}

void tracking_script_read(struct core *core, struct tracker *tracker, uint64_t index,
                          uint8_t database, struct slice key)
{
    struct tracking *tracking = core->tracking;
    /* The reader is one of these commands. */
    const uint64_t first = answered_number(tracker->session) + 1;
    uint64_t last = tracker->script_number;
    if (last < first) return;
    if (key.size == 0) {
        defer_all(tracker, first, last);
        return;
    }

    /* A follower can apply an entry before the leader does, and may then have passed a change of the key. */
    const uint64_t seen_index = tracking->ordinal > 0 ? tracking->next : tracking->next - 1;
    if (seen_index > index || is_foreign(core->shard, 1u << database, key) ||
        misses_broadcast(tracker, key)) {
        if (may_cache(tracking, tracker, key)) defer_range(tracking, tracker, first, last, key);
        return;
    }

    /* Pipelined reads are already recorded, and the list must stay sorted. */
    if (!list_empty(&tracker->reads)) {
        const uint64_t newest =
            LIST_ITEM(tracker->reads.prev, struct tracking_read, of_tracker)->number;
        if (newest > last) last = newest;
    }
    tracking_table_add(core, tracker, key, last)->is_again |= first < last;
}

/* A leader of release 0.5 reports no reads, so no result of its scripts may stay cached. Any retry can go to one. */
static void follow_scripts(struct core *core, struct tracker *tracker, uint64_t answered)
{
    if (tracker->script_number <= answered) tracker->script_number = 0;
    if (tracker->script_number == 0 || !session_is_forwarding(tracker->session)) return;
    const struct peer *leader = peers_find(core->peers, tracker->session->forward.node);
    if (leader == NULL || leader->level < WIRE_LEVEL_FINALIZE)
        defer_all(tracker, answered + 1, tracker->script_number);
}

/* ---- changes ------------------------------------------------------------------------------------------------- */

static void invalidate(struct core *core, struct tracking_read *read)
{
    struct tracker *tracker = read->tracker;
    const struct slice key = slice_of(read->key->bytes, read->key->size);
    core->tracking->left--;
    if (tracker->session != NULL && read->number > tracker->void_number) {
        const bool is_answered = read->number <= answered_number(tracker->session);
        /* A copy cached by an earlier read is invalidated at once, because the pending command may be slow. */
        if ((is_answered || read->is_again) && (tracker->flags & TRACKING_BCAST) == 0)
            invalidate_client_key(core, tracker, key);
        if (!is_answered) defer_read(core->tracking, read);
    }
    tracking_table_remove(core->tracking, read);
}

/* The read of @writer stays tracked, so that another client's next change invalidates it. */
static void invalidate_key(struct core *core, struct tracking_key *key, uint64_t writer)
{
    LIST_EACH(struct tracking_read, read, &key->reads, of_key) {
        const struct session *session = read->tracker->session;
        if (session == NULL || session->id != writer) invalidate(core, read);
    }
}

static void add_to_broadcast(struct tracking *tracking, struct tracking_prefix *prefix,
                             struct slice key)
{
    uint64_t steps = 0;
    const bool is_seen = user_sees_key(prefix->tracker->session->user, USER_ANY_DATABASE, key,
                                       &steps);
    tracking->left -= 1 + (int64_t)(steps / WORK_STEPS_PER_TRACKING_UNIT +
                                    key.size / WORK_BYTES_PER_TRACKING_UNIT);
    if (!is_seen) return;
    if (prefix->key_count++ == 0) list_append(&tracking->gathering, &prefix->gathering);
    resp_put_bulk(&prefix->keys, key);
}

void tracking_changed(struct core *core, struct slice key, uint64_t writer)
{
    struct tracking *tracking = core->tracking;
    struct tracking_key *read = tracking_table_find(core, key);
    if (read != NULL) invalidate_key(core, read, writer);
    for (struct span *span = spans_first(&tracking->prefixes, key); span != NULL;
         span = spans_next(span, key)) {
        struct tracking_prefix *prefix = LIST_ITEM(span, struct tracking_prefix, span);
        if (prefix->tracker->session->id != writer) add_to_broadcast(tracking, prefix, key);
    }
}

static void invalidate_all(struct core *core, struct tracker *tracker)
{
    const uint64_t answered = answered_number(tracker->session);
    tracking_send(core, tracker, slice_text(""), 0);
    for (struct list *at = tracker->reads.prev; at != &tracker->reads; at = at->prev) {
        const struct tracking_read *read = LIST_ITEM(at, struct tracking_read, of_tracker);
        if (read->number <= answered) break;
        defer_read(core->tracking, read);
        core->tracking->left--;
    }
    if (answered > tracker->void_number) tracker->void_number = answered;
    mark_busy(core->tracking, tracker);
}

void tracking_changed_all(struct core *core)
{
    if (core->tracking->is_all_invalidated) return; /* No reply was sent since then. */
    core->tracking->is_all_invalidated = true;
    LIST_EACH(struct tracker, tracker, &core->tracking->trackers, all) {
        invalidate_all(core, tracker);
    }
}

void tracking_follow_user(struct core *core, const struct session *session)
{
    struct tracker *tracker = tracking_of(session);
    if (tracker != NULL && !session->is_unrestricted) invalidate_all(core, tracker);
}

/* ---- scheduling ---------------------------------------------------------------------------------------------- */

static void serve(struct core *core, struct tracker *tracker)
{
    const bool has_prefixes = (tracker->flags & TRACKING_BCAST) != 0;
    if (tracker->session != NULL) {
        const uint64_t answered = answered_number(tracker->session);
        send_deferred(core, tracker, answered);
        follow_scripts(core, tracker, answered);
        if (has_prefixes && answered > tracker->void_number) tracker->void_number = answered;
    }
    LIST_EACH(struct tracking_read, read, &tracker->reads, of_tracker) {
        if (read->number > tracker->void_number) break;
        if (core->tracking->left-- <= 0) {
            core->more = true;
            return;
        }
        tracking_table_remove(core->tracking, read);
    }
    if (tracker->session == NULL) {
        list_remove(&tracker->busy);
        mem_free(tracker);
    } else if (tracker->due.size == 0 && tracker->all_number == 0 && tracker->script_number == 0 &&
               (!has_prefixes || list_empty(&tracker->reads))) {
        list_remove(&tracker->busy);
    }
}

static void evict(struct core *core)
{
    struct tracking *tracking = core->tracking;
    const uint64_t max = core->config->tracking_keys_max;
    while ((max != 0 && tracking->keys.count > max) ||
           tracking->size > config_buffer_limit(core->config, TRACKING_SIZE_MAX)) {
        if (tracking->left <= 0) {
            core->more = true;
            return;
        }
        tracking->evicted_total++;
        invalidate_key(core, LIST_ITEM(tracking->ages.next, struct tracking_key, age), 0);
    }
}

void tracking_turn(struct core *core)
{
    struct tracking *tracking = core->tracking;
    if (!tracking_is_used(core)) return;
    const int64_t share = TURN_UNITS + (int64_t)tracking->added * (1 + MESSAGE_UNITS);
    tracking->added = 0;
    tracking->is_all_invalidated = false;
    tracking->is_relaying = false;
    tracking->queued_next = tracking->next;
    tracking->left = TURN_UNITS;
    if (core->sessions->tracking_count > 0) tracking_log_turn(core);
    LIST_EACH(struct tracking_prefix, prefix, &tracking->gathering, gathering) {
        tracking_send(core, prefix->tracker, buf_slice(&prefix->keys), prefix->key_count);
        buf_close(&prefix->keys);
        prefix->key_count = 0;
        list_remove(&prefix->gathering);
    }
    tracking->left = share;
    LIST_EACH(struct tracker, tracker, &tracking->busy, busy) serve(core, tracker);
    tracking->left = share;
    evict(core);
    /* The router passes an invalidation on in the next iteration, and a direct reply would overtake it. */
    if (tracking->is_relaying) {
        core->more = true;
    } else {
        tracking->queued_next = tracking->next;
    }
    tracking_hold_turn(core, core->stage >= CORE_CLOSING ? 0 : TRACKING_HOLD_TIMEOUT_MS);
}

void tracking_close(struct core *core)
{
    core->tracking->left = INT64_MAX;
    LIST_EACH(struct tracker, tracker, &core->tracking->busy, busy) serve(core, tracker);
}

#include "node/pubsub/pubsub_shards.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/pubsub/pubsub_inner.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/discovery/slot_share.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/mem.h"

#define WINDOW_SIZE (1u * MIB)
#define EVENTS_SIZE (64u * KIB) /* Per message, plus one event. */
#define RENEW_MS 500u
#define HOLD_MS 10000u
#define CLASS_OWN (1u << 31) /* Release 0.3 ignores it. */
#define NOTIFICATION_PREFIX "__key"

struct event_subscriber {
    uint64_t node, until_ms;
    uint32_t classes;
};

struct pubsub_shards {
    uint32_t classes; /* Requested by core 0, or from any other core. */
    /* Core 0, by shard. */
    uint64_t sources[SHARDS_MAX]; /* The node whose events are accepted. */
    uint64_t delivered_sizes[SHARDS_MAX];
    uint64_t owed_acks; /* A bit for each shard. */
    uint64_t renew_ms, map_version;
    uint64_t new_master_ms; /* Of the share, when subscribers were last checked. */
    /* Other cores. */
    uint64_t unacknowledged_size;
    struct event_subscriber subscribers[SHARD_NODES_MAX];
    struct buf events;
};

static struct pubsub_shards *state_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->pubsub == NULL) sharding->pubsub = mem_zero(sizeof *sharding->pubsub);
    return sharding->pubsub;
}

/* ---- messages of scripts ---------------------------------------------------------------------- */

bool pubsub_shards_is_full(struct core *core)
{
    return state_of(core)->unacknowledged_size >= WINDOW_SIZE;
}

void pubsub_shards_publish(struct core *core, const struct pubsub_message *message)
{
    struct buf body = {0};
    buf_u8(&body, PUBSUB_BUS_MESSAGE);
    buf_u8(&body, message->kind == PUBSUB_SHARD);
    buf_sized(&body, message->channel);
    buf_sized(&body, message->text);
    state_of(core)->unacknowledged_size += body.size;
    bus_send(core, (struct bus_address){.node = bus_self(core).node}, BUS_PUBSUB, buf_slice(&body));
    buf_close(&body);
}

static void receive_message(struct core *core, const struct bus_message *message,
                            struct reader *reader)
{
    struct pubsub_shards *state = state_of(core);
    struct pubsub_message published = {.kind = reader_u8(reader) != 0 ? PUBSUB_SHARD
                                                                      : PUBSUB_CHANNEL};
    published.channel = reader_sized(reader);
    published.text = reader_sized(reader);
    pubsub_publish_scripted(core, &published, true);
    state->delivered_sizes[message->from.shard] += message->body.size;
    if (state->delivered_sizes[message->from.shard] >= WINDOW_SIZE / 4)
        state->owed_acks |= 1ull << message->from.shard;
}

static void send_acks(struct core *core, struct pubsub_shards *state)
{
    if (pubsub_of(core)->queue_size >= PUBLISH_QUEUE_SIZE || pubsub_has_backlog(core)) return;
    for (; state->owed_acks != 0; state->owed_acks &= state->owed_acks - 1) {
        uint8_t body[9] = {PUBSUB_BUS_ACK};
        const struct bus_address to = {.node = bus_self(core).node,
                                       .shard = (uint8_t)__builtin_ctzll(state->owed_acks)};
        put_u64(body + 1, state->delivered_sizes[to.shard]);
        state->delivered_sizes[to.shard] = 0;
        bus_send(core, to, BUS_PUBSUB, slice_of(body, sizeof body));
    }
}

/* The size may include messages of an earlier replica of this shard. */
static void receive_ack(struct pubsub_shards *state, uint64_t size)
{
    state->unacknowledged_size -= size < state->unacknowledged_size ? size
                                                                    : state->unacknowledged_size;
}

/* ---- the barrier ------------------------------------------------------------------------------ */

static void send_count(struct core *core, uint8_t shard, enum pubsub_bus_kind kind, uint32_t count)
{
    uint8_t body[5] = {(uint8_t)kind};
    put_u32(body + 1, count);
    bus_send(core, (struct bus_address){.node = bus_self(core).node, .shard = shard}, BUS_PUBSUB,
             slice_of(body, sizeof body));
}

void pubsub_shards_request_barrier(struct core *core)
{
    const uint32_t count = core->shard->outbox.taken_count;
    if (core->shard->id == 0) {
        pubsub_order_request(core, 0, count);
    } else {
        send_count(core, 0, PUBSUB_BUS_BARRIER, count);
    }
}

void pubsub_shards_confirm(struct core *core, uint8_t shard, uint32_t count)
{
    send_count(core, shard, PUBSUB_BUS_CONFIRMED, count);
}

/* ---- keyspace notifications ------------------------------------------------------------------- */

uint32_t pubsub_shards_classes(struct core *core)
{
    return state_of(core)->classes;
}

void pubsub_shards_send_events(struct core *core)
{
    struct pubsub_shards *state = state_of(core);
    for (uint32_t i = 0; i < SHARD_NODES_MAX && state->events.size > 0; i++) {
        if (state->subscribers[i].classes == 0) continue;
        bus_send(core, (struct bus_address){.node = state->subscribers[i].node}, BUS_PUBSUB,
                 buf_slice(&state->events));
    }
    state->events.size = 0;
}

void pubsub_shards_add_event(struct core *core, const struct pubsub_event *event)
{
    struct buf *events = &state_of(core)->events;
    if (events->size == 0) buf_u8(events, PUBSUB_BUS_EVENTS);
    buf_u32(events, event->class | (event->is_own ? CLASS_OWN : 0));
    buf_u8(events, event->database);
    buf_sized(events, event->name);
    buf_sized(events, event->key);
    if (events->size >= EVENTS_SIZE) pubsub_shards_send_events(core);
}

static void receive_events(struct core *core, struct bus_address from, struct reader *reader)
{
    const uint64_t self = bus_self(core).node;
    if (state_of(core)->sources[from.shard] != from.node) return;
    if (pubsub_of(core)->queue_size >= 2 * PUBLISH_QUEUE_SIZE) {
        pubsub_of(core)->missed++;
        return;
    }
    while (reader->at != reader->end) {
        struct pubsub_event event = {.class = reader_u32(reader)};
        /* A remote source does not know which entries this node's replica has written. */
        event.is_own = from.node == self ? (event.class & CLASS_OWN) != 0
                                         : shard_status_leader(core, from.shard) == self;
        event.class &= ~CLASS_OWN;
        event.database = reader_u8(reader);
        event.name = reader_sized(reader);
        event.key = reader_sized(reader);
        if (reader->bad || event.database >= SPACE_DATABASES) return;
        pubsub_notify_event(core, &event);
    }
}

static void receive_subscription(struct core *core, uint64_t node, uint32_t classes)
{
    struct pubsub_shards *state = state_of(core);
    struct event_subscriber *chosen = state->subscribers;
    for (uint32_t i = 1; i < SHARD_NODES_MAX && chosen->node != node; i++) {
        struct event_subscriber *other = &state->subscribers[i];
        if (other->node == node || other->until_ms < chosen->until_ms) chosen = other;
    }
    *chosen = (struct event_subscriber){
        .node = node, .until_ms = core->now_ms + HOLD_MS, .classes = classes};
    state->classes |= classes;
}

static void expire_subscriptions(struct pubsub_shards *state, uint64_t now_ms)
{
    state->classes = 0;
    for (uint32_t i = 0; i < SHARD_NODES_MAX; i++) {
        if (now_ms >= state->subscribers[i].until_ms) state->subscribers[i].classes = 0;
        state->classes |= state->subscribers[i].classes;
    }
}

/* Changing the source can drop or repeat events, so a source is kept for as long as it is up. */
static void subscribe(struct core *core, struct pubsub_shards *state, uint8_t shard)
{
    uint8_t body[5] = {PUBSUB_BUS_SUBSCRIBE};
    const uint64_t self = bus_self(core).node;
    uint64_t *source = &state->sources[shard];
    if (*source == 0 || !shard_status_is_up(core, shard, *source))
        *source = shard_status_is_up(core, shard, self) ? self
                                                        : shard_status_address(core, shard).node;
    put_u32(body + 1, state->classes);
    bus_send(core, (struct bus_address){.node = *source, .shard = shard}, BUS_PUBSUB,
             slice_of(body, sizeof body));
    if (state->classes == 0) *source = 0;
}

static bool excludes_notifications(const struct user *user, struct slice name,
                                   enum pubsub_kind kind)
{
    (void)user;
    const uint64_t size = strlen(NOTIFICATION_PREFIX);
    if (kind == PUBSUB_SHARD) return true;
    return name.size < size || memcmp(name.data, NOTIFICATION_PREFIX, size) != 0;
}

/* A client that has subscribed on every master would miss the notifications of a new one. A subscriber cannot be sent
 * an error, so it is disconnected. */
static void disconnect_stale_subscribers(struct core *core, struct pubsub_shards *state)
{
    const uint64_t changed_ms = slot_share_get(core).new_master_ms;
    if (changed_ms == state->new_master_ms) return;
    state->new_master_ms = changed_ms;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (session->mode != CLIENT_MODE_CLUSTER || session->push == NULL ||
            session->opened_ms >= changed_ms ||
            pubsub_all_pass(session->push, excludes_notifications))
            continue;
        session->closing = true;
        sessions_mark_dirty(core, session);
    }
}

void pubsub_shards_turn(struct core *core)
{
    struct pubsub_shards *state = state_of(core);
    const struct shard_map *map = core->sharding->map;
    const uint64_t now_ms = core->now_ms;
    pubsub_mirror_turn(core);
    if (bus_self(core).shard != 0) {
        if (state->classes != 0) expire_subscriptions(state, now_ms);
        return;
    }
    if (state->owed_acks != 0) send_acks(core, state);
    const uint32_t classes = pubsub_notify_classes(core);
    if (map == NULL || (classes | state->classes) == 0) return;
    if (classes == state->classes && now_ms < state->renew_ms && map->version == state->map_version)
        return;
    if (state->classes == 0) state->new_master_ms = slot_share_get(core).new_master_ms;
    disconnect_stale_subscribers(core, state);
    state->classes = classes;
    state->renew_ms = now_ms + RENEW_MS;
    state->map_version = map->version;
    for (uint32_t shard = 1; shard < SHARDS_MAX; shard++) {
        if (map->shards[shard].state != SHARD_ABSENT) subscribe(core, state, (uint8_t)shard);
    }
}

void pubsub_shards_receive(struct core *core, const struct bus_message *message)
{
    struct reader reader = reader_of(message->body);
    const uint8_t kind = reader_u8(&reader);
    const bool is_local = message->from.node == message->to.node;
    if (is_local) pubsub_mirror_receive(core, message->from.shard, kind, &reader);
    if (message->to.shard == 0) {
        if (kind == PUBSUB_BUS_MESSAGE && is_local) receive_message(core, message, &reader);
        if (kind == PUBSUB_BUS_BARRIER && is_local)
            pubsub_order_request(core, message->from.shard, reader_u32(&reader));
        if (kind == PUBSUB_BUS_EVENTS) receive_events(core, message->from, &reader);
    } else {
        if (kind == PUBSUB_BUS_ACK && is_local) receive_ack(state_of(core), reader_u64(&reader));
        if (kind == PUBSUB_BUS_CONFIRMED && is_local)
            pubsub_release_scripts(core, reader_u32(&reader));
        if (kind == PUBSUB_BUS_SUBSCRIBE)
            receive_subscription(core, message->from.node, reader_u32(&reader));
    }
}

void pubsub_shards_close(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->pubsub != NULL) buf_close(&sharding->pubsub->events);
    mem_free(sharding->pubsub);
    sharding->pubsub = NULL;
}

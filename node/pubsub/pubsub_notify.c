/* pubsub_notify.c - keyspace notifications: what applied entries did, as messages on channels with Redis' names. */
#include "node/config/config.h"
#include "node/config/config_events.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/pubsub_shards.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"
#include "storage/format/effect.h"
#include "storage/format/metadata.h"
#include "storage/store_reopen.h"

#define TURN_EFFECTS_MAX 2000 /* looked at in one turn */

static void publish(struct core *core, enum pubsub_audience way, const struct pubsub_event *event)
{
    const bool is_keyspace = way == PUBSUB_KEYSPACE;
    const struct slice name = is_keyspace ? event->key : event->name;
    const struct shard_map *map = topology_map(core);
    struct buf channel = {0};
    buf_printf(&channel, "__key%s@%u__:", is_keyspace ? "space" : "event", event->database);
    buf_append(&channel, name.data, name.size);
    pubsub_deliver_event(core, buf_slice(&channel), is_keyspace ? event->name : event->key, way,
                         event->is_own || map == NULL || !map->is_split[0]);
    buf_close(&channel);
}

static uint32_t name_of(const struct pubsub *pubsub, uint32_t stored)
{
    uint32_t name = 0;
    while (name + 1 < SPACE_DATABASES && pubsub->databases[name] != stored) name++;
    return name;
}

void pubsub_notify_event(struct core *core, const struct pubsub_event *event)
{
    const uint32_t events = core->pubsub->events;
    if ((events & event->class) == 0) return;
    if ((events & CONFIG_EVENT_KEYSPACE) != 0) publish(core, PUBSUB_KEYSPACE, event);
    if ((events & CONFIG_EVENT_KEYEVENT) != 0) publish(core, PUBSUB_KEYEVENT, event);
}

/* Sends the event @code and those that follow it. */
static void send_event(struct core *core, uint8_t code, uint32_t stored, struct slice key)
{
    for (; code != EVENT_NONE; code = metadata_event_next(code)) {
        const uint32_t class = notices_class(code);
        if ((pubsub_notify_classes(core) & class) == 0) continue;
        const struct pubsub_event event = {.class = class,
                                           .database = (uint8_t)name_of(core->pubsub, stored),
                                           .is_own = core->pubsub->is_own_entry,
                                           .name = slice_text(metadata_event_name(code)),
                                           .key = key};
        if (core->shard->id == 0) {
            pubsub_notify_event(core, &event);
        } else {
            pubsub_shards_add_event(core, &event);
        }
    }
}

static void send_notices(struct core *core, struct slice notices)
{
    struct notice notice;
    for (struct reader reader = reader_of(notices); notices_read(&reader, &notice);)
        send_event(core, notice.event, notice.database, notice.key);
}

/* ---- the events of an effect ------------------------------------------------------------------ */

/* In the order in which they are sent. Any of them may be EVENT_NONE. */
struct key_events {
    bool is_new;
    uint8_t codes[3];
};

/* The key as a whole came or went: RENAME, MOVE, COPY, RESTORE. */
static bool is_of_key(uint8_t event)
{
    return event >= EVENT_RENAME_FROM && event <= EVENT_RESTORE;
}

static struct key_events events_of_put(const struct effect *effect)
{
    struct key_events events = {.codes = {effect->event}};
    const enum key_type type = effect_type(effect);
    if (effect->event == EVENT_NONE && key_type_is_collection(type)) {
        struct metadata metadata;
        if (!metadata_decode(effect->value, &metadata)) return events;
        memcpy(events.codes, metadata.events, sizeof metadata.events);
    } else if (effect->event == EVENT_NONE) {
        events.codes[0] = type == KEY_JSON ? EVENT_JSON_SET : EVENT_SET;
    }
    /* Redis deletes a key before it moves another one there. */
    events.is_new = effect->previous_revision == 0 || is_of_key(events.codes[0]);
    return events;
}

static struct key_events events_of_delete(const struct effect *effect)
{
    if ((effect->flags & EFFECT_FLAG_EXPIRED) != 0)
        return (struct key_events){.codes = {EVENT_EXPIRED}};
    if (effect->event != EVENT_NONE) return (struct key_events){.codes = {effect->event}};
    const uint8_t first = (uint8_t)effect->expiry_ms;
    const bool has_del = first != EVENT_EVICTED && !is_of_key(first);
    return (struct key_events){
        .codes = {first, (uint8_t)(effect->expiry_ms >> 8), has_del ? EVENT_DEL : EVENT_NONE}};
}

static struct key_events effect_events(const struct effect *effect)
{
    switch (effect->kind) {
    case EFFECT_PUT: return events_of_put(effect);
    case EFFECT_DELETE: return events_of_delete(effect);
    case EFFECT_EXPIRE_AT:
        return (struct key_events){
            .codes = {effect->expiry_ms == 0 ? EVENT_PERSIST : EVENT_EXPIRE}};
    default: return (struct key_events){0}; /* Redis has no event for FLUSHALL either. */
    }
}

/* A RENAME or MOVE logs the delete first if the value is a collection, and otherwise the put. Returns the event of the
 * effect that then follows @effect, or EVENT_NONE. */
static uint8_t second_half(const struct effect *effect, uint8_t code)
{
    if (effect->event == EVENT_RENAME_TO) return EVENT_RENAME_FROM;
    if (effect->event == EVENT_MOVE_TO) return EVENT_MOVE_FROM;
    if (effect->event != EVENT_NONE) return EVENT_NONE;
    if (code == EVENT_RENAME_FROM) return EVENT_RENAME_TO;
    return code == EVENT_MOVE_FROM ? EVENT_MOVE_TO : EVENT_NONE;
}

/* Advances @walk to the next change of a client's key, if that is the second half of @first and has the event @code.
 * Another shard may have that half. */
static bool find_second_half(struct effect_walk *walk, const struct effect *first, uint8_t code,
                             struct effect *second)
{
    struct effect_walk ahead = *walk;
    while (effect_walk_next(&ahead, second) == OK && (second->flags & EFFECT_FLAG_JOINED) != 0) {
        if (space_has_elements(second->space)) continue;
        if (effect_is_internal(second) && !notices_is_key(second->key)) continue;
        if (effect_events(second).codes[0] != code ||
            (second->event == EVENT_NONE) != (first->event == EVENT_NONE))
            return false;
        *walk = ahead;
        return true;
    }
    return false;
}

static void send_of(struct core *core, uint8_t code, const struct effect *effect)
{
    send_event(core, code, space_database(effect->space), effect->key);
}

static void notify_change(struct core *core, struct effect_walk *walk, const struct effect *effect)
{
    struct effect second;
    const struct key_events events = effect_events(effect);
    const uint8_t code = second_half(effect, events.codes[0]);
    if (code != EVENT_NONE && find_second_half(walk, effect, code, &second)) {
        const bool is_put = effect->kind == EFFECT_PUT;
        send_of(core, EVENT_NEW, is_put ? effect : &second);
        send_of(core, is_put ? code : events.codes[0], is_put ? &second : effect);
        send_of(core, is_put ? events.codes[0] : code, is_put ? effect : &second);
        return;
    }

    if (events.is_new) send_of(core, EVENT_NEW, effect);
    for (uint32_t i = 0; i < sizeof events.codes; i++) send_of(core, events.codes[i], effect);
}

/* ---- following the log ------------------------------------------------------------------------ */

/* Notifications follow the log at a distance: a SWAPDB that is applied may lie ahead of them. */
static void note_names(struct pubsub *pubsub, const uint8_t *table)
{
    memcpy(pubsub->databases, table, sizeof pubsub->databases);
}

static void tell_effect(struct core *core, struct effect_walk *walk, const struct effect *effect)
{
    if (space_has_elements(effect->space)) return;
    if (!effect_is_internal(effect)) {
        notify_change(core, walk, effect);
    } else if (notices_is_key(effect->key)) {
        send_notices(core, effect->value);
    } else if (slice_equal(effect->key, reserved_databases()) &&
               effect->value.size == SPACE_DATABASES) {
        note_names(core->pubsub, effect->value.data);
    }
}

uint32_t pubsub_notify_classes(struct core *core)
{
    const struct pubsub *pubsub = core->pubsub;
    const uint32_t ways = CONFIG_EVENT_KEYSPACE | CONFIG_EVENT_KEYEVENT;
    if (core->shard->id != 0) return pubsub_shards_classes(core);
    return (pubsub->events & ways) != 0 && pubsub->subscription_count > 0 ? pubsub->events & ~ways
                                                                          : 0;
}

/* One entry. False: the turn has done enough. */
static bool tell_entry(struct core *core, const struct record *record, int64_t *budget)
{
    struct pubsub *pubsub = core->pubsub;
    struct effect_walk walk;
    struct effect effect;
    if (record->type != RECORD_COMMAND) return true;
    pubsub->is_own_entry = record->term == pubsub->led_term;
    effect_walk_resume(&walk, record->payload, pubsub->position, pubsub->ordinal);
    while (effect_walk_next(&walk, &effect) == OK) {
        if (!ownership_hides(core->shard, &effect, record->index))
            tell_effect(core, &walk, &effect);
        if (--*budget > 0 && list_empty(&pubsub->queue)) continue;
        pubsub->position = walk.position;
        pubsub->ordinal = walk.ordinal + 1;
        return false;
    }
    return true;
}

/* Publishes keyspace notifications for the entries up to @applied. */
static NOINLINE void notify(struct core *core, uint64_t applied)
{
    struct pubsub *pubsub = core->pubsub;
    struct store *store = core->shard->store;
    int64_t budget = TURN_EFFECTS_MAX;
    if (core->shard->is_sharded && shard_ready(core->shard)) pubsub->led_term = core->shard->term;
    if (!list_empty(&pubsub->queue)) return; /* The next turn comes at once. */
    for (; pubsub->next <= applied; pubsub->next++, pubsub->ordinal = 0) {
        struct record record;
        struct place place;
        /* Nobody waits for the disk for this. */
        if (!store_records_near(store, pubsub->next) ||
            store_records_read(store, &pubsub->records, pubsub->next, pubsub->next, &record,
                               &place) != OK) {
            pubsub->missed++;
            note_names(pubsub, store_databases(store));
            continue;
        }
        if (!tell_entry(core, &record, &budget)) {
            core->more = true;
            return;
        }
    }
}

/* They follow the events of all entries that their commands may have seen. */
static COLD void send_unlogged(struct core *core, uint64_t applied)
{
    struct notices *notices = &core->shard->notices;
    if (core->pubsub->next <= applied) return;
    core->pubsub->is_own_entry = true;
    send_notices(core, buf_slice(&notices->unlogged));
    core->pubsub->missed += notices->dropped_count;
    notices->dropped_count = 0;
    buf_close(&notices->unlogged);
}

void pubsub_turn(struct core *core)
{
    struct pubsub *pubsub = core->pubsub;
    struct store *store = core->shard->store;
    const uint64_t applied = store_applied_index(store);
    if (pubsub->is_due || core->shard->outbox.sealed > 0 || !list_empty(&pubsub->queue))
        pubsub_work(core);
    if (pubsub_notify_classes(core) == 0 || pubsub->next == 0 ||
        (pubsub->next > applied + 1 && !store_is_placeholder(store))) {
        pubsub->next = applied + 1; /* From now on; also after a start from an older state. */
        pubsub->ordinal = 0;
        note_names(pubsub, store_databases(store));
        if (core->shard->notices.unlogged.size > 0) buf_close(&core->shard->notices.unlogged);
        return;
    }
    notify(core, applied);
    if (core->shard->notices.unlogged.size + core->shard->notices.dropped_count > 0)
        send_unlogged(core, applied);
    if (core->shard->id != 0) pubsub_shards_send_events(core);
}

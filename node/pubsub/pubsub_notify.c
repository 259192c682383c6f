/* pubsub_notify.c - keyspace notifications: what applied entries did, as messages on channels with Redis' names. */
#include "node/config/config.h"
#include "node/config/config_events.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/pubsub_shards.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"
#include "node/types/type.h"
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

static void tell(struct core *core, uint32_t class, const char *name, const struct effect *effect)
{
    if ((pubsub_notify_classes(core) & class) == 0) return;
    const struct pubsub_event event = {
        .class = class,
        .database = (uint8_t)name_of(core->pubsub, space_database(effect->space)),
        .is_own = core->pubsub->is_own_entry,
        .name = slice_text(name),
        .key = effect->key};
    if (core->shard->id == 0) {
        pubsub_notify_event(core, &event);
    } else {
        pubsub_shards_add_event(core, &event);
    }
}

/* The key as a whole came or went: RENAME, MOVE, COPY, RESTORE. */
static bool is_of_key(uint8_t event)
{
    return event >= EVENT_RENAME_FROM && event <= EVENT_RESTORE;
}

static void notify_event(struct core *core, uint8_t event, const struct effect *effect)
{
    const char *name = metadata_event_name(event);
    if (name == NULL) return;
    tell(core,
         is_of_key(event) ? CONFIG_EVENT_GENERIC : type_table[effect_type(effect)].event_class,
         name, effect);
}

static void notify_put(struct core *core, const struct effect *effect)
{
    struct metadata metadata = {0};
    const enum key_type type = effect_type(effect);
    if (key_type_is_collection(type) && !metadata_decode(effect->value, &metadata)) return;
    /* A plain string reports a rename or a copy like any other change. */
    if (type == KEY_CHUNKED_STRING && is_of_key(metadata.events[0])) metadata.events[0] = EVENT_SET;
    if (effect->previous_revision == 0 || is_of_key(metadata.events[0]))
        tell(core, CONFIG_EVENT_NEW, "new", effect);
    /* Only the metadata of a collection records which command has changed it. */
    if (!key_type_is_collection(type))
        tell(core, type_table[type].event_class, type == KEY_JSON ? "json.set" : "set", effect);
    notify_event(core, metadata.events[0], effect);
    notify_event(core, metadata.events[1], effect);
}

static void notify_delete(struct core *core, const struct effect *effect)
{
    const enum key_type type = key_type_visible(effect_type(effect));
    const uint64_t events = key_type_is_collection(type) ? effect->expiry_ms : 0;
    if ((effect->flags & EFFECT_FLAG_EXPIRED) != 0) {
        tell(core, CONFIG_EVENT_EXPIRED, "expired", effect);
        return;
    }
    if (effect->expiry_ms == EVENT_EVICTED) {
        tell(core, CONFIG_EVENT_EVICTED, "evicted", effect);
        return;
    }
    notify_event(core, (uint8_t)events, effect);
    notify_event(core, (uint8_t)(events >> 8), effect);
    if (!is_of_key((uint8_t)events)) tell(core, CONFIG_EVENT_GENERIC, "del", effect);
}

/* Notifications follow the log at a distance: a SWAPDB that is applied may lie ahead of them. */
static void note_names(struct pubsub *pubsub, const uint8_t *table)
{
    memcpy(pubsub->databases, table, sizeof pubsub->databases);
}

static void tell_effect(struct core *core, const struct effect *effect)
{
    if (space_has_elements(effect->space)) return;
    if (effect_is_internal(effect)) {
        if (slice_equal(effect->key, reserved_databases()) && effect->value.size == SPACE_DATABASES)
            note_names(core->pubsub, effect->value.data);
        return;
    }
    switch (effect->kind) {
    case EFFECT_PUT: notify_put(core, effect); break;
    case EFFECT_DELETE: notify_delete(core, effect); break;
    case EFFECT_EXPIRE_AT:
        tell(core, CONFIG_EVENT_GENERIC, effect->expiry_ms == 0 ? "persist" : "expire", effect);
        break;
    default: break; /* Redis has no event for FLUSHALL either. */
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
        if (!ownership_hides(core->shard, &effect, record->index)) tell_effect(core, &effect);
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
        return;
    }
    notify(core, applied);
    if (core->shard->id != 0) pubsub_shards_send_events(core);
}

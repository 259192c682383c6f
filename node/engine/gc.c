#include "node/engine/gc.h"

#include "node/engine/blocking.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/pins.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "storage/base/limits.h"
#include "storage/format/long_name.h"
#include "storage/store_value.h"

#define TIMER_HEADER_SIZE 9u
#define DUE_HEADER_SIZE (ELEMENT_PREFIX_SIZE + 8)

/* ---- GC tasks -------------------------------------------------------------------------------- */

static void change_joined(struct shard *shard, uint32_t database, uint8_t kind, struct slice key,
                          struct slice value)
{
    view_change(shard, (struct effect){.kind = kind,
                                       .flags = EFFECT_FLAG_JOINED,
                                       .space = space_of_elements(database),
                                       .key = key,
                                       .value = value});
}

void gc_change_task(struct shard *shard, uint32_t database, uint8_t kind,
                    enum element_gc_task gc_task, const struct element_id *id, struct slice value)
{
    change_joined(shard, database, kind, element_key_gc_task(&shard->gc.key, gc_task, id), value);
}

/* The number is the revision that the mark would have in the next entry, as in node/types/collection_subkeys.c. */
struct element_id gc_new_garbage_in(struct shard *shard, uint32_t database, uint16_t slot)
{
    const uint64_t number = revision_of(store_last_index(shard->store) + 1,
                                        shard->batches.open->effect_count);
    const struct element_id id = element_id_make(slot, number + ownership_id_offset(shard));
    view_add(shard,
             &(struct effect){.kind = EFFECT_PUT,
                              .space = space_of_elements(database),
                              .key = element_key_gc_task(&shard->gc.key, ELEMENT_GARBAGE, &id)});
    return id;
}

struct element_id gc_new_garbage(struct shard *shard, uint32_t database)
{
    return gc_new_garbage_in(shard, database, shard->ownership != NULL ? OWNERSHIP_LOCAL_SLOT : 0);
}

const struct keydir_entry *gc_skip_inactive(const struct shard *shard, uint32_t database,
                                            const struct keydir_entry *task,
                                            struct keydir_cursor *cursor)
{
    if (task == NULL) return NULL;
    const struct keydir *subkeys = store_keydir(shard->store, space_of_elements(database));
    const uint8_t kind = keydir_entry_key(task).data[0];
    while (task != NULL) {
        const struct slice key = keydir_entry_key(task);
        if (key.size != 1 + ELEMENT_ID_SIZE || key.data[0] != kind) break;
        const uint32_t slot = (uint32_t)key.data[1] << 8 | key.data[2];
        const uint32_t active = ownership_next_active(shard, database, slot);
        if (active == slot) break;
        const uint8_t from[] = {kind, (uint8_t)(active >> 8), (uint8_t)active};
        task = keydir_seek(subkeys, slice_of(from, sizeof from), cursor);
    }
    return task;
}

static void set_timer(struct shard *shard, uint32_t database, uint8_t kind, struct slice key,
                      uint64_t due)
{
    if (due == 0) return;
    change_joined(shard, database, kind, element_key_timer(&shard->gc.key, due, key),
                  (struct slice){0});
}

NOINLINE void gc_retime(struct shard *shard, uint32_t database, struct slice key,
                        const uint64_t *before, const uint64_t *after)
{
    for (uint32_t i = 0; i < 2; i++) {
        if (before != NULL && after != NULL && before[i] == after[i]) continue;
        if (before != NULL) set_timer(shard, database, EFFECT_DELETE, key, before[i]);
        if (after != NULL) set_timer(shard, database, EFFECT_PUT, key, after[i]);
    }
}

static void replace(struct shard *shard, const struct effect *effect)
{
    struct metadata metadata;
    const uint32_t database = space_database(effect->space);
    const enum key_type type = view_subkeys(shard, effect->space, effect->key, &metadata);
    view_add(shard, effect);
    if (type == KEY_STRING) {
        pins_unmark(shard, database, effect->key);
        return;
    }
    gc_change_task(shard, database, EFFECT_PUT, ELEMENT_GARBAGE, &metadata.id, (struct slice){0});
    if (type == KEY_HASH) gc_retime(shard, database, effect->key, metadata.dues, NULL);
    if (type == KEY_STREAM)
        blocking_signal(shard, database, effect->key); /* The consumer groups are deleted too. */
}

NOINLINE void gc_replace(struct shard *shard, const struct effect *effect)
{
    /* A delete with an expiry or an event is that of an expired or evicted key: see gc_remove(). */
    if (effect->kind == EFFECT_DELETE && effect_type(effect) == KEY_STRING)
        CHECK(effect->expiry_ms == 0);
    replace(shard, effect);
}

NOINLINE uint32_t gc_remove(struct shard *shard, const struct effect *effect)
{
    const bool is_expired = (effect->flags & EFFECT_FLAG_EXPIRED) != 0;
    const uint32_t holders = lock_check(
        shard, &(struct lock_request){.access = is_expired ? LOCK_EXPIRE : LOCK_WRITE,
                                      .database = space_database(effect->space),
                                      .key = effect->key,
                                      .expiry_ms = effect->expiry_ms});
    if (holders == 0) replace(shard, effect);
    return holders;
}

/* ---- fields that expire ---------------------------------------------------------------------------------- */

/* Appends to @keys the ELEMENT_DUE keys that have expired by one clock, and removes them from the count and dues of
 * @metadata. Returns the latest of their expiries, or 0. */
static uint64_t list_due(struct shard *shard, uint16_t space, struct metadata *metadata,
                         uint32_t by_wall, struct moment now, struct buf *keys)
{
    const struct keydir_entry *entries[GC_FIELDS_MAX + 1];
    const struct order_range range = order_range(shard, space, &metadata->id, ELEMENT_DUE, false);
    const uint64_t middle = order_rank(
        &range,
        element_key(&shard->gc.key, &metadata->id, ELEMENT_DUE, EXPIRY_WALL, (struct slice){0}));
    uint64_t count = by_wall ? order_count(&range) - middle : middle;
    if (count > GC_FIELDS_MAX) count = GC_FIELDS_MAX + 1;
    order_list(&range, by_wall ? middle : 0, (uint32_t)count, entries);
    uint64_t latest = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct slice key = keydir_info(entries[i]).key;
        metadata->dues[by_wall] = element_number(key.data + ELEMENT_PREFIX_SIZE);
        if (i == GC_FIELDS_MAX || keys->size >= BATCH_SIZE_SOFT / 4) return latest;
        if (!moment_passed(now, metadata->dues[by_wall])) return latest;
        latest = metadata->dues[by_wall];
        buf_sized(keys, key);
        /* Only a disk read could tell change feeds a long name. */
        if (long_name_is_reference(
                slice_of(key.data + DUE_HEADER_SIZE, key.size - DUE_HEADER_SIZE)))
            metadata->flags |= METADATA_UNTOLD;
        metadata->count--;
    }
    metadata->dues[by_wall] = 0;
    return latest;
}

/* Read-only jobs do not exclude each other, but one that has paused expiry may be reading the field. */
static bool is_kept_alive(struct shard *shard, uint32_t database, struct slice key,
                          uint64_t expiry_ms)
{
    const struct lock_request request = {
        .access = LOCK_EXPIRE, .database = database, .key = key, .expiry_ms = expiry_ms};
    if (shard->jobs.paused_ms == 0) return false;
    lock_wound_for_expiry(shard, &request);
    return (lock_check(shard, &request) & LOCK_BY_JOB) != 0;
}

static void delete_fields(struct shard *shard, uint32_t database, struct slice keys, uint8_t joined)
{
    for (struct reader reader = reader_of(keys); reader.at != reader.end;
         joined = EFFECT_FLAG_JOINED) {
        struct element field;
        const struct slice due = reader_sized(&reader);
        const struct element_id id = element_id_at(due.data);
        CHECK(element_decode(KEY_HASH, due, (struct slice){0}, &field));
        view_change(shard, (struct effect){.kind = EFFECT_DELETE,
                                           .flags = joined,
                                           .space = space_of_elements(database),
                                           .key = due});
        change_joined(shard, database, EFFECT_DELETE,
                      element_key_name(&shard->gc.key, &id, shard->storage_id, field.name),
                      (struct slice){0});
    }
}

NOINLINE bool gc_fields(struct shard *shard, uint32_t database, struct slice key, struct moment now,
                        uint8_t joined)
{
    struct metadata before;
    struct buf bytes = {0};
    struct effect effect = {.kind = EFFECT_DELETE,
                            .space = space_of_keys(database),
                            .key = key,
                            .expiry_ms = EVENT_HEXPIRED};
    if (view_subkeys(shard, effect.space, key, &before) != KEY_HASH) return true;
    const struct lock_request request = {
        .access = LOCK_EXPIRE, .database = database, .key = key, .metadata = &before};
    if (lock_check(shard, &request) != 0) return true;

    struct metadata after = {.flags = before.flags & (METADATA_SUBKEYS | METADATA_LONG_NAMES),
                             .id = before.id,
                             .count = before.count};
    for (uint32_t by_wall = 0; by_wall < 2; by_wall++) {
        const uint64_t latest = list_due(shard, space_of_elements(database), &after, by_wall, now,
                                         &bytes);
        if (!is_kept_alive(shard, database, key, latest)) continue;
        buf_close(&bytes);
        return false;
    }

    delete_fields(shard, database, buf_slice(&bytes), joined);
    shard->core->stats.expired_fields += before.count - after.count;
    effect.flags = EFFECT_FLAGS_OF(KEY_HASH) | (bytes.size > 0 ? EFFECT_FLAG_JOINED : joined);
    if (bytes.size > 0) after.events[0] = EVENT_HEXPIRED;
    if (after.count > 0) {
        bytes.size = 0;
        metadata_encode(&after, &bytes);
        effect.kind = EFFECT_PUT;
        effect.value = buf_slice(&bytes);
        effect.expiry_ms = view_find(shard, effect.space, key, false).expiry_ms;
    }
    view_change(shard, effect);
    gc_retime(shard, database, key, before.dues, after.dues);
    buf_close(&bytes);
    return true;
}

bool gc_timer_next(struct shard *shard, uint32_t database, struct gc_timer *timer)
{
    const uint16_t space = space_of_elements(database);
    if ((store_spaces(shard->store)->made & 1u << space) == 0) return false;
    if (timer->entry == NULL) {
        const struct slice first = element_key_timer(&shard->gc.key, timer->due, (struct slice){0});
        timer->entry = keydir_seek(store_keydir(shard->store, space), first, &timer->cursor);
    } else {
        timer->entry = keydir_next(&timer->cursor);
    }
    if (timer->entry == NULL) return false;
    const struct slice key = keydir_info(timer->entry).key;
    if (key.data[0] != ELEMENT_TIMER || key.size <= TIMER_HEADER_SIZE) return false;
    timer->due = element_number(key.data + 1);
    timer->key = slice_of(key.data + TIMER_HEADER_SIZE, key.size - TIMER_HEADER_SIZE);
    return true;
}

bool gc_timer_is_locked(struct shard *shard, uint32_t database, const struct gc_timer *timer)
{
    return lock_check_write(shard, NULL, database, timer->key) != 0;
}

void gc_close(struct gc *gc)
{
    fetch_end(gc->fetch);
    fetch_end(gc->purge_fetch);
    buf_close(&gc->key);
    *gc = (struct gc){0};
}

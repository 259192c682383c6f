#include "node/shard/gc.h"

#include "node/shard/blocking.h"
#include "node/shard/lock_manager.h"
#include "node/shard/ownership.h"
#include "node/shard/ownership_filter.h"
#include "node/shard/ownership_split.h"
#include "node/shard/view.h"
#include "node/util/context.h"
#include "node/util/counters.h"
#include "storage/base/limits.h"
#include "storage/store_value.h"
#include "node/shard/purge.h"
#include "storage/long_name.h"

#define SLICE_EFFECTS 1024u /* Plus the elements that clients created since the last slice. */
#define SLICE_EFFECTS_MAX 3072u
#define SHARE_EFFECTS_MIN 128u /* Minimum share of one delta. */
#define DEBT_MAX 32768u        /* Writes stall above this gc.debt. */
#define REPEAT_MS 5u      /* Pause between slices that compete with clients and are not urgent. */
#define TIMER_MS_MAX 1000 /* The wall clock may be corrected before a timer is due. */
#define TIMER_SKIPS_MAX 1024u /* Timers of inactive keys in one slice. */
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

static void set_timer(struct shard *shard, uint32_t database, uint8_t kind, struct slice key,
                      uint64_t due)
{
    if (due == 0) return;
    change_joined(shard, database, kind, element_key_timer(&shard->gc.key, due, key),
                  (struct slice){0});
}

void gc_retime(struct shard *shard, uint32_t database, struct slice key, const uint64_t *before,
               const uint64_t *after)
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
    if (type == KEY_STRING) return;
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
 * @metadata. */
static void list_due(struct shard *shard, uint16_t space, struct metadata *metadata,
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
    for (uint32_t i = 0; i < count; i++) {
        const struct slice key = keydir_info(entries[i]).key;
        metadata->dues[by_wall] = element_number(key.data + ELEMENT_PREFIX_SIZE);
        if (i == GC_FIELDS_MAX || keys->size >= BATCH_SIZE_SOFT / 4) return;
        if (!moment_passed(now, metadata->dues[by_wall])) return;
        buf_sized(keys, key);
        /* Only a disk read could tell change feeds a long name. */
        if (long_name_is_reference(
                slice_of(key.data + DUE_HEADER_SIZE, key.size - DUE_HEADER_SIZE)))
            metadata->flags |= METADATA_UNTOLD;
        metadata->count--;
    }
    metadata->dues[by_wall] = 0;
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

NOINLINE void gc_fields(struct shard *shard, uint32_t database, struct slice key, struct moment now,
                        uint8_t joined)
{
    struct metadata before;
    struct buf bytes = {0};
    struct effect effect = {.kind = EFFECT_DELETE,
                            .space = space_of_keys(database),
                            .key = key,
                            .expiry_ms = EVENT_HEXPIRED};
    if (view_subkeys(shard, effect.space, key, &before) != KEY_HASH) return;
    const struct lock_request request = {
        .access = LOCK_EXPIRE, .database = database, .key = key, .metadata = &before};
    if (lock_check(shard, &request) != 0) return;

    struct metadata after = {.flags = before.flags & (METADATA_SUBKEYS | METADATA_LONG_NAMES),
                             .id = before.id,
                             .count = before.count};
    list_due(shard, space_of_elements(database), &after, 0, now, &bytes);
    list_due(shard, space_of_elements(database), &after, 1, now, &bytes);
    delete_fields(shard, database, buf_slice(&bytes), joined);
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

/* ---- a slice --------------------------------------------------------------------------------------------- */

struct gc_slice {
    struct shard *shard;
    uint64_t now_ms;
    uint16_t space;
    const struct keydir *keys;
    uint32_t end; /* The slice ends at this effect count in the open batch. */
    bool has_gc_tasks;
    bool is_urgent;        /* Commands may be waiting for a merge or a purge. */
    bool has_garbage_left; /* Garbage remains only because the slice was full. */
    uint64_t reclaimed_count;
};

/* Iterator over the applied keys with a common prefix. */
struct prefix_scan {
    struct slice prefix;
    struct keydir_cursor cursor;
    const struct keydir_entry *entry;
    struct keydir_info info;
};

static bool prefix_scan_load(struct prefix_scan *prefix_scan)
{
    if (prefix_scan->entry == NULL) return false;
    prefix_scan->info = keydir_info(prefix_scan->entry);
    return prefix_scan->info.key.size >= prefix_scan->prefix.size &&
           memcmp(prefix_scan->info.key.data, prefix_scan->prefix.data, prefix_scan->prefix.size) ==
               0;
}

static bool prefix_scan_next(const struct gc_slice *work, struct prefix_scan *prefix_scan)
{
    prefix_scan->entry = prefix_scan->entry == NULL
                             ? keydir_seek(work->keys, prefix_scan->prefix, &prefix_scan->cursor)
                             : keydir_next(&prefix_scan->cursor);
    return prefix_scan_load(prefix_scan);
}

/* Like prefix_scan_next(), for the GC tasks of active slots (ownership_filter.h). */
static bool next_task(const struct gc_slice *work, struct prefix_scan *gc_tasks)
{
    bool has_task = prefix_scan_next(work, gc_tasks);
    while (has_task && gc_tasks->info.key.size == 1 + ELEMENT_ID_SIZE) {
        const uint8_t *key = gc_tasks->info.key.data;
        const uint32_t slot = (uint32_t)key[1] << 8 | key[2];
        const uint32_t active = ownership_next_active(work->shard, space_database(work->space),
                                                      slot);
        if (active == slot) break;
        const uint8_t from[] = {key[0], (uint8_t)(active >> 8), (uint8_t)active};
        gc_tasks->entry = keydir_seek(work->keys, slice_of(from, sizeof from), &gc_tasks->cursor);
        has_task = prefix_scan_load(gc_tasks);
    }
    return has_task;
}

static bool has_budget(const struct gc_slice *work)
{
    const struct batches *batches = &work->shard->batches;
    return batches->open->effect_count < work->end &&
           batches_open_size(batches) < 2 * BATCH_SIZE_SOFT;
}

/* True if no effect in flight touches the GC task @key. */
static bool is_pending(const struct gc_slice *work, struct slice key)
{
    return view_find(work->shard, work->space, key, false).flight == 0;
}

/* Bypasses order.h, because ranks are never requested for these keys. */
static void delete_applied(const struct gc_slice *work, const struct keydir_info *info)
{
    batches_add(&work->shard->batches, &(struct effect){.kind = EFFECT_DELETE,
                                                        .space = work->space,
                                                        .previous_revision = info->revision,
                                                        .key = info->key});
}

/* False if the element's value is still being read or repaired. */
static bool merge_one(struct gc_slice *work, const struct prefix_scan *delta, struct slice target)
{
    struct shard *shard = work->shard;
    struct gc *gc = &shard->gc;
    struct slice value;
    enum err err = store_value_now(shard->store, delta->entry, &value);
    if (err == ERR_AGAIN)
        err = fetch_value(&shard->fetches, &gc->fetch, shard->store, delta->entry, FETCH_BACKGROUND,
                          &value);
    if (err != OK || value.size == 0) return false;
    const bool is_put = value.data[0] == EFFECT_PUT;
    gc->key.size = 0;
    buf_append(&gc->key, delta->info.key.data, delta->info.key.size);
    memcpy(gc->key.data, target.data, ELEMENT_ID_SIZE);
    view_change(shard,
                (struct effect){.kind = is_put ? EFFECT_PUT : EFFECT_DELETE,
                                .flags = EFFECT_FLAGS_OF(delta->info.type),
                                .space = work->space,
                                .expiry_ms = delta->info.expiry_ms,
                                .key = buf_slice(&gc->key),
                                .value = slice_of(value.data + 1, is_put ? value.size - 1 : 0)});
    delete_applied(work, &delta->info);
    work->is_urgent = true;
    return true;
}

static void merge_some(struct gc_slice *work, const struct keydir_info *gc_task, uint64_t effects)
{
    struct prefix_scan delta = {.prefix = slice_of(gc_task->key.data + 1, ELEMENT_ID_SIZE)};
    bool is_complete = true;
    for (uint64_t done = 0; prefix_scan_next(work, &delta); done += 2) {
        if (done >= effects || !has_budget(work)) return;
        is_complete &= merge_one(work, &delta, gc_task->inline_value);
    }
    if (is_complete) delete_applied(work, gc_task);
}

static uint64_t gc_task_count(const struct gc_slice *work, enum element_gc_task gc_task)
{
    const uint8_t bounds[] = {(uint8_t)gc_task, (uint8_t)(gc_task + 1)};
    if (work->shard->ownership != NULL &&
        !next_task(work, &(struct prefix_scan){.prefix = slice_of(bounds, 1)}))
        return 0;
    return keydir_rank(work->keys, slice_of(bounds + 1, 1)) -
           keydir_rank(work->keys, slice_of(bounds, 1));
}

static bool next_merge(const struct gc_slice *work, struct prefix_scan *gc_tasks)
{
    static const uint8_t first = ELEMENT_MERGE;
    gc_tasks->prefix = slice_of(&first, 1);
    while (next_task(work, gc_tasks)) {
        if (gc_tasks->info.key.size == 1 + ELEMENT_ID_SIZE &&
            gc_tasks->info.inline_value.size == ELEMENT_ID_SIZE)
            return true;
    }
    return false;
}

/* The ids of the collections into which a delta is being merged; NULL: none. */
static struct keydir *merge_targets(const struct gc_slice *work)
{
    struct keydir *targets = NULL;
    for (struct prefix_scan gc_tasks = {0}; next_merge(work, &gc_tasks);) {
        if (targets == NULL) targets = keydir_create(0);
        keydir_put(targets, gc_tasks.info.inline_value, (struct slice){0}, 0, 0, 0,
                   (struct place){0}, NULL);
    }
    return targets;
}

static void collect_garbage(struct gc_slice *work)
{
    static const uint8_t first = ELEMENT_GARBAGE;
    struct prefix_scan gc_tasks = {.prefix = slice_of(&first, 1)};
    struct keydir *targets = merge_targets(work);
    const uint32_t before = work->shard->batches.open->effect_count;
    while (next_task(work, &gc_tasks)) {
        const struct slice key = gc_tasks.info.key;
        if (key.size != 1 + ELEMENT_ID_SIZE) continue;
        const struct element_id id = element_id_at(key.data + 1);
        struct prefix_scan elements = {.prefix = slice_of(id.bytes, ELEMENT_ID_SIZE)};
        work->has_gc_tasks = true;
        if (!is_pending(work, key) || jobs_shadow(&work->shard->jobs, &id)) continue;
        if (work->shard->ownership != NULL && ownership_split_is_shadow(work->shard, &id)) continue;
        /* Deleting a merge target would orphan the rest of its delta. */
        if (targets != NULL && keydir_find(targets, elements.prefix) != NULL) continue;
        while (has_budget(work) && prefix_scan_next(work, &elements))
            delete_applied(work, &elements.info);
        work->has_garbage_left |= !has_budget(work);
        if (!has_budget(work)) break;
        delete_applied(work, &gc_tasks.info);
        context_stats(work->shard->core)->reclaimed_total++;
    }
    work->reclaimed_count += work->shard->batches.open->effect_count - before;
    keydir_destroy(targets);
}

static void purge_tombstones(struct gc_slice *work)
{
    static const uint8_t first = ELEMENT_PURGE;
    const struct batch *open = work->shard->batches.open;
    const uint32_t before = open->effect_count;
    struct prefix_scan gc_tasks = {.prefix = slice_of(&first, 1)};
    while (has_budget(work) && next_task(work, &gc_tasks)) {
        if (gc_tasks.info.key.size != 1 + ELEMENT_ID_SIZE) continue;
        const struct element_id id = element_id_at(gc_tasks.info.key.data + 1);
        work->has_garbage_left |= !purge_some(work->shard, work->space, &id,
                                              work->end - open->effect_count);
    }
    work->reclaimed_count += open->effect_count - before;
    work->has_gc_tasks = work->is_urgent = true;
}

static void schedule_timers(const struct gc_slice *work, int64_t left_ms)
{
    struct gc *gc = &work->shard->gc;
    const uint64_t due_ms = work->now_ms +
                            (uint64_t)(left_ms < TIMER_MS_MAX ? left_ms : TIMER_MS_MAX);
    if (gc->timer_ms == 0 || due_ms < gc->timer_ms) gc->timer_ms = due_ms;
}

/* Fires the due timers of one clock from @from on. Returns where to resume after too many inactive keys, or 0. */
static uint64_t fire_timers_from(struct gc_slice *work, uint64_t from)
{
    struct shard *shard = work->shard;
    const uint32_t database = space_database(work->space);
    uint32_t skips = 0;
    for (struct gc_timer timer = {.due = from}; gc_timer_next(shard, database, &timer);) {
        const int64_t left_ms = moment_left(shard->now, timer.due);
        if (left_ms > 0) {
            schedule_timers(work, left_ms);
            break;
        }
        if (!ownership_is_active(shard, database, timer.key)) {
            if (++skips >= TIMER_SKIPS_MAX && timer.due > from) return timer.due;
            continue;
        }
        work->has_gc_tasks = true;
        if (!has_budget(work)) return from;
        if (is_pending(work, keydir_info(timer.entry).key) &&
            lock_check_write(shard, NULL, database, timer.key) == 0)
            gc_fields(shard, database, timer.key, shard->now, 0);
    }
    return 0;
}

/* The timers of the clock start at @first. */
static void fire_timers(struct gc_slice *work, uint64_t first)
{
    struct ownership_cursors *cursors = ownership_cursors(work->shard, space_database(work->space));
    const uint64_t from = cursors != NULL ? cursors->timer_dues[first != 0] : 0;
    const uint64_t next = fire_timers_from(work, from != 0 ? from : first);
    if (cursors == NULL) return;
    cursors->timer_dues[first != 0] = next;
    if (next != 0 || from != 0) schedule_timers(work, next != 0 ? REPEAT_MS : TIMER_MS_MAX);
}

/* The next step gets one of @shares equal parts of the budget left until @end. */
static void give_share(struct gc_slice *work, uint32_t end, uint32_t shares)
{
    const uint32_t count = work->shard->batches.open->effect_count;
    work->end = count < end ? count + (end - count) / shares : end;
}

/* Timers, tombstones, garbage and deltas share the slice, so that none of them starves. */
static void gc_space(struct gc_slice *work, uint16_t space)
{
    const uint32_t end = work->end;
    work->space = space;
    work->keys = store_keydir(work->shard->store, space);
    if (batches_flushed(&work->shard->batches, space) != 0) return;
    if (has_budget(work)) work->shard->gc.space = space;
    const uint64_t merge_count = gc_task_count(work, ELEMENT_MERGE);
    const bool has_garbage = gc_task_count(work, ELEMENT_GARBAGE) > 0;
    const bool has_tombstones = gc_task_count(work, ELEMENT_PURGE) > 0;
    give_share(work, end, 1u + has_tombstones + has_garbage + (merge_count > 0));
    fire_timers(work, 0);
    fire_timers(work, EXPIRY_WALL);
    give_share(work, end, 1u + has_garbage + (merge_count > 0));
    if (has_tombstones) purge_tombstones(work);
    give_share(work, end, 1u + (merge_count > 0));
    if (has_garbage) collect_garbage(work);
    work->end = end;
    if (merge_count == 0) return;
    /* Each delta gets a share, so a small one does not wait for a huge one. */
    for (struct prefix_scan gc_tasks = {0}; has_budget(work) && next_merge(work, &gc_tasks);)
        merge_some(work, &gc_tasks.info, SHARE_EFFECTS_MIN + SLICE_EFFECTS / merge_count);
    work->has_gc_tasks = true;
}

/* While there is garbage, clients may create only a bounded number of elements more than are reclaimed. */
static void count_debt(struct gc *gc, const struct gc_slice *work)
{
    const uint64_t debt = gc->debt + gc->made_count;
    gc->debt = work->has_garbage_left && debt > work->reclaimed_count ? debt - work->reclaimed_count
                                                                      : 0;
    gc->made_count = 0;
    gc->stalls_writes = gc->debt > DEBT_MAX;
}

static uint32_t swept_spaces(const struct shard *shard)
{
    return store_spaces(shard->store)->made & ~SPACES_OF_KEYS;
}

uint64_t gc_deadline(const struct shard *shard)
{
    const struct gc *gc = &shard->gc;
    if (swept_spaces(shard) == 0 || gc->batch > shard->batches.retired_number) return UINT64_MAX;
    if (gc->seen_index != store_applied_index(shard->store)) return gc->next_ms;
    return gc->timer_ms != 0 ? gc->timer_ms : UINT64_MAX;
}

NOINLINE void gc_turn(struct shard *shard, uint64_t now_ms)
{
    struct gc *gc = &shard->gc;
    if (now_ms < gc_deadline(shard)) return;
    const uint32_t before = shard->batches.open->effect_count;
    /* No client is delayed on an idle node. */
    const bool is_idle = gc->command_count == context_stats(shard->core)->commands_total;
    const uint64_t effects = is_idle ? SLICE_EFFECTS_MAX
                                     : SLICE_EFFECTS + gc->made_count + gc->debt;
    gc->command_count = context_stats(shard->core)->commands_total;
    struct gc_slice work = {
        .shard = shard,
        .now_ms = now_ms,
        .end = before + (uint32_t)(effects < SLICE_EFFECTS_MAX ? effects : SLICE_EFFECTS_MAX)};
    gc->next_ms = now_ms + REPEAT_MS;
    gc->seen_index = 0;
    if (!shard_may_delete_elements(shard)) {
        count_debt(gc, &work); /* Writes are rejected then, and do not stall. */
        return;
    }
    if (fetch_waits(gc->fetch) || before > COMMAND_EFFECTS_MAX) return;

    gc->timer_ms = 0;
    const uint32_t spaces = swept_spaces(shard);
    for (uint32_t i = 1, last = gc->space; i <= SPACE_COUNT; i++) {
        const uint16_t space = (last + i) % SPACE_COUNT;
        if ((spaces & 1u << space) != 0) gc_space(&work, space);
    }
    if (!fetch_waits(gc->fetch)) {
        fetch_end(gc->fetch);
        gc->fetch = NULL;
    }
    if (shard->batches.open->effect_count > before) gc->batch = shard->batches.open->number;
    gc->has_gc_tasks = work.has_gc_tasks;
    if (gc->stalls_writes) context_wake(shard->core); /* The stall may end here. */
    count_debt(gc, &work);
    if (work.is_urgent || gc->debt > 0 || (is_idle && work.has_garbage_left)) gc->next_ms = now_ms;
    if (!work.has_gc_tasks) gc->seen_index = store_applied_index(shard->store);
}

void gc_close(struct gc *gc)
{
    fetch_end(gc->fetch);
    buf_close(&gc->key);
    *gc = (struct gc){0};
}

#include "node/engine/gc/gc_turn.h"

#include "node/engine/blocking.h"
#include "node/engine/gc/ownership_split.h"
#include "node/engine/gc/purge.h"
#include "node/engine/jobs/replay.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "raft/capacity.h"
#include "storage/base/limits.h"
#include "storage/format/keyed_block.h"
#include "storage/format/long_name.h"
#include "storage/store_disk.h"
#include "storage/store_value.h"

#define SLICE_EFFECTS 1024u /* Plus the elements that clients created since the last slice. */
#define SLICE_EFFECTS_MAX 3072u
#define SHARE_EFFECTS_MIN 128u /* Minimum share of one delta. */
#define DEBT_MAX 32768u        /* Writes stall above this gc.debt. */
#define REPEAT_MS 5u        /* Pause between slices that compete with clients and are not urgent. */
#define FULL_REPEAT_MS 100u /* Pause after a delta was measured and did not fit on a full disk. */
#define TIMER_MS_MAX 1000   /* The wall clock may be corrected before a timer is due. */
#define TIMER_SKIPS_MAX 1024u /* Timers of inactive keys in one slice. */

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
    if (!prefix_scan_next(work, gc_tasks)) return false;
    gc_tasks->entry = gc_skip_inactive(work->shard, space_database(work->space), gc_tasks->entry,
                                       &gc_tasks->cursor);
    return prefix_scan_load(gc_tasks);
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
    const struct element_id id = element_id_at(target.data);
    const struct effect effect = replay_effect_of(shard, work->space, &delta->info, value, &id);
    /* The delete of a missing name tells an export that the name leaves its block. */
    if (effect.kind == EFFECT_PUT || effect.previous_revision != 0 ||
        effect.key.data[ELEMENT_ID_SIZE] == ELEMENT_NAME)
        view_add(shard, &effect);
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
        /* An export looks a name up in its block when the name changes, so the masks come last. */
        if (!is_complete && keyed_block_is_section(delta.info.key.data[ELEMENT_ID_SIZE])) return;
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

/* A merge writes each entry of the delta again, and deletes it. */
bool gc_merge_fits(const struct shard *shard, uint16_t space, const struct element_id *id)
{
    const uint64_t kept_size = shard->config->segment_size / 16 * 21; /* For DEL and FLUSHDB. */
    const struct gc_slice work = {.keys = store_keydir(shard->store, space)};
    struct prefix_scan delta = {.prefix = slice_of(id->bytes, ELEMENT_ID_SIZE)};
    const uint64_t room = capacity_room(shard->replica);
    uint64_t size = 0;
    while (kept_size + size + size / 8 < room) {
        if (!prefix_scan_next(&work, &delta)) return true;
        size += 2 * keydir_size_on_disk(&delta.info);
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
        work->shard->core->stats.reclaimed_total++;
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
        work->has_garbage_left |= purge_some(work->shard, work->space, &id,
                                             work->end - open->effect_count);
    }
    work->reclaimed_count += open->effect_count - before;
    work->has_gc_tasks = true;
    work->is_urgent |= open->effect_count > before;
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
            !gc_timer_is_locked(shard, database, &timer))
            (void)gc_fields(shard, database, timer.key, shard->now, 0); /* The timer stays due. */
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

/* The disk is too full for any other work, but each read of a collection must replay its delta. The deltas that
 * fit are merged one at a time, since each counts on the same space. */
static COLD void merge_on_full_disk(struct gc_slice *work)
{
    struct shard *shard = work->shard;
    const struct batch *open = shard->batches.open;
    const uint32_t before = open->effect_count;
    if (fetch_waits(shard->gc.fetch) || before > COMMAND_EFFECTS_MAX) return;

    SPACES_EACH(space, swept_spaces(shard)) {
        if (batches_flushed(&shard->batches, space) != 0) continue;
        work->space = space;
        work->keys = store_keydir(shard->store, space);
        for (struct prefix_scan gc_tasks = {0}; next_merge(work, &gc_tasks);) {
            const struct element_id id = element_id_at(gc_tasks.info.key.data + 1);
            if (!gc_merge_fits(shard, space, &id)) {
                shard->gc.next_ms = work->now_ms + FULL_REPEAT_MS;
                continue;
            }
            merge_some(work, &gc_tasks.info, SLICE_EFFECTS_MAX);
            if (open->effect_count > before) {
                shard->gc.batch = open->number;
                replay_abort_all(shard);
            }
            shard->gc.next_ms = work->now_ms + (open->effect_count > before ? 0 : REPEAT_MS);
            return;
        }
    }
}

static void end_merge_reads(struct gc *gc)
{
    if (fetch_waits(gc->fetch)) return;
    fetch_end(gc->fetch);
    gc->fetch = NULL;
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
    const bool is_idle = gc->command_count == shard->core->stats.executed_total;
    const uint64_t effects = is_idle ? SLICE_EFFECTS_MAX
                                     : SLICE_EFFECTS + gc->made_count + gc->debt;
    gc->command_count = shard->core->stats.executed_total;
    struct gc_slice work = {
        .shard = shard,
        .now_ms = now_ms,
        .end = before + (uint32_t)(effects < SLICE_EFFECTS_MAX ? effects : SLICE_EFFECTS_MAX)};
    gc->next_ms = now_ms + REPEAT_MS;
    gc->seen_index = 0;
    if (!shard_may_delete_elements(shard)) {
        count_debt(gc, &work); /* Writes are rejected then, and do not stall. */
        merge_on_full_disk(&work);
        end_merge_reads(gc);
        return;
    }
    if (fetch_waits(gc->fetch) || before > COMMAND_EFFECTS_MAX) return;

    replay_abort_all(shard);
    gc->timer_ms = 0;
    const uint32_t spaces = swept_spaces(shard);
    for (uint32_t i = 1, last = gc->space; i <= SPACE_COUNT; i++) {
        const uint16_t space = (last + i) % SPACE_COUNT;
        if ((spaces & 1u << space) != 0) gc_space(&work, space);
    }
    end_merge_reads(gc);
    if (!work.has_gc_tasks) purge_end_reads(shard);
    if (shard->batches.open->effect_count > before) gc->batch = shard->batches.open->number;
    gc->has_gc_tasks = work.has_gc_tasks;
    if (gc->stalls_writes) shard->core->more = true; /* The stall may end here. */
    count_debt(gc, &work);
    if (work.is_urgent || gc->debt > 0 || (is_idle && work.has_garbage_left)) gc->next_ms = now_ms;
    if (!work.has_gc_tasks) gc->seen_index = store_applied_index(shard->store);
}

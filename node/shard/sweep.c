#include "node/shard/sweep.h"

#include "node/core_inner.h"
#include "node/shard/blocking.h"
#include "node/shard/view.h"
#include "storage/base/limits.h"
#include "storage/store_value.h"

#define SLICE_EFFECTS 1024u /* and as many as clients made meanwhile, */
#define SLICE_EFFECTS_MAX 3072u
#define SHARE_EFFECTS_MIN 128u /* of it for one stage */
#define DEBT_MAX 32768u        /* elements made beyond those reclaimed, at which writes stall */
#define REPEAT_MS 5u           /* unless somebody waits for a stage */
#define TIMER_MS_MAX 1000      /* The wall clock may have been put right by then. */
#define TIMER_HEADER_SIZE 9u

/* ---- chores ---------------------------------------------------------------------------------------------- */

static void change_joined(struct shard *shard, uint32_t database, uint8_t kind, struct slice key,
                          struct slice value)
{
    view_change(shard, (struct effect){.kind = kind,
                                       .flags = EFFECT_FLAG_JOINED,
                                       .space = space_of_elements(database),
                                       .key = key,
                                       .value = value});
}

void sweep_chore(struct shard *shard, uint32_t database, uint8_t kind, enum element_chore chore,
                 const struct element_id *id, struct slice value)
{
    change_joined(shard, database, kind, element_key_chore(&shard->sweep.key, chore, id), value);
}

static void set_timer(struct shard *shard, uint32_t database, uint8_t kind, struct slice key,
                      uint64_t due)
{
    if (due == 0) return;
    change_joined(shard, database, kind, element_key_timer(&shard->sweep.key, due, key),
                  (struct slice){0});
}

void sweep_retime(struct shard *shard, uint32_t database, struct slice key, const uint64_t *before,
                  const uint64_t *after)
{
    for (uint32_t i = 0; i < 2; i++) {
        if (before != NULL && after != NULL && before[i] == after[i]) continue;
        if (before != NULL) set_timer(shard, database, EFFECT_DELETE, key, before[i]);
        if (after != NULL) set_timer(shard, database, EFFECT_PUT, key, after[i]);
    }
}

APART void sweep_replace(struct shard *shard, const struct effect *effect)
{
    struct anchor anchor;
    const uint32_t database = space_database(effect->space);
    const enum key_type type = view_spread(shard, effect->space, effect->key, &anchor);
    view_add(shard, effect);
    if (type == KEY_STRING) return;
    sweep_chore(shard, database, EFFECT_PUT, ELEMENT_TRASH, &anchor.id, (struct slice){0});
    if (type == KEY_HASH) sweep_retime(shard, database, effect->key, anchor.dues, NULL);
    if (type == KEY_STREAM)
        blocking_signal(shard, database, effect->key); /* Its groups are gone. */
}

bool sweep_is_merging(struct shard *shard, uint32_t database, const struct anchor *anchor,
                      bool is_applied)
{
    if (element_id_is_none(&anchor->stage)) return false;
    const struct slice key = element_key_chore(&shard->sweep.key, ELEMENT_MERGE, &anchor->stage);
    const struct item chore = view_find(shard, space_of_elements(database), key, is_applied);
    return chore.exists || chore.flight != 0;
}

/* ---- fields that expire ---------------------------------------------------------------------------------- */

/* Appends keys of the section DUE that have passed by one of the clocks, and lets @anchor be without them. */
static void list_due(struct shard *shard, uint16_t space, struct anchor *anchor, uint32_t by_wall,
                     struct moment now, struct buf *keys)
{
    const struct keydir_entry *entries[SWEEP_FIELDS_MAX + 1];
    const struct order_range range = order_range(shard, space, &anchor->id, ELEMENT_DUE, false);
    const uint64_t middle = order_rank(
        &range,
        element_key(&shard->sweep.key, &anchor->id, ELEMENT_DUE, EXPIRY_WALL, (struct slice){0}));
    uint64_t count = by_wall ? order_count(&range) - middle : middle;
    if (count > SWEEP_FIELDS_MAX) count = SWEEP_FIELDS_MAX + 1;
    order_list(&range, by_wall ? middle : 0, (uint32_t)count, entries);
    for (uint32_t i = 0; i < count; i++) {
        const struct slice key = keydir_info(entries[i]).key;
        anchor->dues[by_wall] = element_number(key.data + ELEMENT_PREFIX_SIZE);
        if (i == SWEEP_FIELDS_MAX || keys->size >= BATCH_SIZE_SOFT / 4) return;
        if (!moment_passed(now, anchor->dues[by_wall])) return;
        buf_sized(keys, key);
        anchor->count--;
    }
    anchor->dues[by_wall] = 0;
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
                      element_key_name(&shard->sweep.key, &id, shard->storage_id, field.name),
                      (struct slice){0});
    }
}

APART void sweep_fields(struct shard *shard, uint32_t database, struct slice key, struct moment now,
                        uint8_t joined)
{
    struct anchor before;
    struct buf bytes = {0};
    struct effect effect = {.kind = EFFECT_DELETE,
                            .space = space_of_keys(database),
                            .key = key,
                            .expiry_ms = EVENT_HEXPIRED};
    if (view_spread(shard, effect.space, key, &before) != KEY_HASH) return;
    if (sweep_is_merging(shard, database, &before, false)) return;

    struct anchor after = {.flags = ANCHOR_SPREAD, .id = before.id, .count = before.count};
    list_due(shard, space_of_elements(database), &after, 0, now, &bytes);
    list_due(shard, space_of_elements(database), &after, 1, now, &bytes);
    delete_fields(shard, database, buf_slice(&bytes), joined);
    effect.flags = EFFECT_FLAGS_OF(KEY_HASH) | (bytes.size > 0 ? EFFECT_FLAG_JOINED : joined);
    if (bytes.size > 0) after.events[0] = EVENT_HEXPIRED;
    if (after.count > 0) {
        bytes.size = 0;
        anchor_encode(&after, &bytes);
        effect.kind = EFFECT_PUT;
        effect.value = buf_slice(&bytes);
        effect.expiry_ms = view_find(shard, effect.space, key, false).expiry_ms;
    }
    view_change(shard, effect);
    sweep_retime(shard, database, key, before.dues, after.dues);
    buf_close(&bytes);
}

bool sweep_timer_next(struct shard *shard, uint32_t database, struct sweep_timer *timer)
{
    const uint16_t space = space_of_elements(database);
    if ((store_spaces(shard->store)->made & 1u << space) == 0) return false;
    if (timer->entry == NULL) {
        const struct slice first = element_key_timer(&shard->sweep.key, timer->due,
                                                     (struct slice){0});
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

struct sweeping {
    struct shard *shard;
    uint64_t now_ms;
    uint16_t space;
    const struct keydir *keys;
    uint32_t end; /* Count of effects in the open batch at which it is over. */
    bool has_chores;
    bool has_merged;
    bool has_trash_left; /* that only the size of the slice kept it from deleting */
    uint64_t reclaimed_count;
};

/* The applied keys that begin alike. */
struct alike {
    struct slice prefix;
    struct keydir_cursor cursor;
    const struct keydir_entry *entry;
    struct keydir_info info;
};

static bool alike_next(const struct sweeping *work, struct alike *alike)
{
    alike->entry = alike->entry == NULL ? keydir_seek(work->keys, alike->prefix, &alike->cursor)
                                        : keydir_next(&alike->cursor);
    if (alike->entry == NULL) return false;
    alike->info = keydir_info(alike->entry);
    return alike->info.key.size >= alike->prefix.size &&
           memcmp(alike->info.key.data, alike->prefix.data, alike->prefix.size) == 0;
}

static bool has_room(const struct sweeping *work)
{
    const struct batches *batches = &work->shard->batches;
    return batches->open->effect_count < work->end &&
           batches_open_size(batches) < 2 * BATCH_SIZE_SOFT;
}

/* A chore that nothing in flight takes back. */
static bool stands(const struct sweeping *work, struct slice key)
{
    return view_find(work->shard, work->space, key, false).flight == 0;
}

/* Nobody asks for ranks among these. */
static void delete_applied(const struct sweeping *work, const struct keydir_info *info)
{
    batches_add(&work->shard->batches, &(struct effect){.kind = EFFECT_DELETE,
                                                        .space = work->space,
                                                        .previous_revision = info->revision,
                                                        .key = info->key});
}

/* False: its value is being read, or repaired. */
static bool merge_one(struct sweeping *work, const struct alike *staged, struct slice target)
{
    struct shard *shard = work->shard;
    struct sweep *sweep = &shard->sweep;
    struct slice value;
    enum err err = store_value_now(shard->store, staged->entry, &value);
    if (err == ERR_AGAIN)
        err = fetch_value(&shard->fetches, &sweep->fetch, shard->store, staged->entry,
                          FETCH_AHEAD_SIZE, &value);
    if (err != OK || value.size == 0) return false;
    const bool is_put = value.data[0] == EFFECT_PUT;
    sweep->key.size = 0;
    buf_append(&sweep->key, staged->info.key.data, staged->info.key.size);
    memcpy(sweep->key.data, target.data, ELEMENT_ID_SIZE);
    view_change(shard,
                (struct effect){.kind = is_put ? EFFECT_PUT : EFFECT_DELETE,
                                .space = work->space,
                                .expiry_ms = staged->info.expiry_ms,
                                .key = buf_slice(&sweep->key),
                                .value = slice_of(value.data + 1, is_put ? value.size - 1 : 0)});
    delete_applied(work, &staged->info);
    work->has_merged = true;
    return true;
}

static void merge_some(struct sweeping *work, const struct keydir_info *chore, uint64_t effects)
{
    struct alike staged = {.prefix = slice_of(chore->key.data + 1, ELEMENT_ID_SIZE)};
    bool is_whole = true;
    for (uint64_t done = 0; alike_next(work, &staged); done += 2) {
        if (done >= effects || !has_room(work)) return;
        is_whole &= merge_one(work, &staged, chore->inline_value);
    }
    if (is_whole) delete_applied(work, chore);
}

static uint64_t chore_count(const struct sweeping *work, enum element_chore chore)
{
    const uint8_t bounds[] = {(uint8_t)chore, (uint8_t)(chore + 1)};
    return keydir_rank(work->keys, slice_of(bounds + 1, 1)) -
           keydir_rank(work->keys, slice_of(bounds, 1));
}

static bool next_merge(const struct sweeping *work, struct alike *chores)
{
    static const uint8_t first = ELEMENT_MERGE;
    chores->prefix = slice_of(&first, 1);
    while (alike_next(work, chores)) {
        if (chores->info.key.size == 1 + ELEMENT_ID_SIZE &&
            chores->info.inline_value.size == ELEMENT_ID_SIZE)
            return true;
    }
    return false;
}

/* Each of the @count gets a share: a small one does not wait for a huge one. */
static void merge_stages(struct sweeping *work, uint64_t count)
{
    struct alike chores = {0};
    while (has_room(work) && next_merge(work, &chores))
        merge_some(work, &chores.info, SHARE_EFFECTS_MIN + SLICE_EFFECTS / count);
    work->has_chores = true;
}

/* The ids of the collections into which a stage is being merged; NULL: there are none. */
static struct keydir *merge_targets(const struct sweeping *work)
{
    struct keydir *targets = NULL;
    for (struct alike chores = {0}; next_merge(work, &chores);) {
        if (targets == NULL) targets = keydir_create(0);
        keydir_put(targets, chores.info.inline_value, (struct slice){0}, 0, 0, 0, (struct place){0},
                   NULL);
    }
    return targets;
}

static void empty_trash(struct sweeping *work)
{
    static const uint8_t first = ELEMENT_TRASH;
    struct alike chores = {.prefix = slice_of(&first, 1)};
    struct keydir *targets = merge_targets(work);
    const uint32_t before = work->shard->batches.open->effect_count;
    while (alike_next(work, &chores)) {
        const struct slice key = chores.info.key;
        if (key.size != 1 + ELEMENT_ID_SIZE) continue;
        const struct element_id id = element_id_at(key.data + 1);
        struct alike elements = {.prefix = slice_of(id.bytes, ELEMENT_ID_SIZE)};
        work->has_chores = true;
        if (!stands(work, key) || jobs_draft(&work->shard->jobs, &id)) continue;
        /* The rest of its stage would be left behind. */
        if (targets != NULL && keydir_find(targets, elements.prefix) != NULL) continue;
        while (has_room(work) && alike_next(work, &elements)) delete_applied(work, &elements.info);
        work->has_trash_left |= !has_room(work);
        if (!has_room(work)) break;
        delete_applied(work, &chores.info);
        work->shard->core->stats.swept_total++;
    }
    work->reclaimed_count += work->shard->batches.open->effect_count - before;
    keydir_destroy(targets);
}

/* Those of one clock, which begin at @from. */
static void fire_timers(struct sweeping *work, uint64_t from)
{
    struct shard *shard = work->shard;
    struct sweep *sweep = &shard->sweep;
    const uint32_t database = space_database(work->space);
    for (struct sweep_timer timer = {.due = from}; sweep_timer_next(shard, database, &timer);) {
        const int64_t left_ms = moment_left(shard->now, timer.due);
        if (left_ms > 0) {
            const uint64_t due_ms = work->now_ms +
                                    (uint64_t)(left_ms < TIMER_MS_MAX ? left_ms : TIMER_MS_MAX);
            if (sweep->timer_ms == 0 || due_ms < sweep->timer_ms) sweep->timer_ms = due_ms;
            return;
        }
        work->has_chores = true;
        if (!has_room(work)) return;
        if (stands(work, keydir_info(timer.entry).key) &&
            !jobs_hold(&shard->jobs, NULL, database, timer.key))
            sweep_fields(shard, database, timer.key, shard->now, 0);
    }
}

/* The next step gets one of so many @shares of the room that is left until @end. */
static void give_share(struct sweeping *work, uint32_t end, uint32_t shares)
{
    const uint32_t count = work->shard->batches.open->effect_count;
    work->end = count < end ? count + (end - count) / shares : end;
}

/* Timers, trash and stages share the slice, so that none of them starves. */
static void sweep_space(struct sweeping *work, uint16_t space)
{
    const uint32_t end = work->end;
    work->space = space;
    work->keys = store_keydir(work->shard->store, space);
    if (batches_flushed(&work->shard->batches, space) != 0) return;
    if (has_room(work)) work->shard->sweep.space = space;
    const uint64_t merge_count = chore_count(work, ELEMENT_MERGE);
    const bool has_trash = chore_count(work, ELEMENT_TRASH) > 0;
    give_share(work, end, 1u + has_trash + (merge_count > 0));
    fire_timers(work, 0);
    fire_timers(work, EXPIRY_WALL);
    give_share(work, end, 1u + (merge_count > 0));
    if (has_trash) empty_trash(work);
    work->end = end;
    if (merge_count > 0) merge_stages(work, merge_count);
}

/* While there is trash, clients may make only a bounded number of elements more than are reclaimed. */
static void count_debt(struct sweep *sweep, const struct sweeping *work)
{
    const uint64_t owed = sweep->debt + sweep->made_count;
    sweep->debt = work->has_trash_left && owed > work->reclaimed_count
                      ? owed - work->reclaimed_count
                      : 0;
    sweep->made_count = 0;
    sweep->stalls_writes = sweep->debt > DEBT_MAX;
}

static uint32_t swept_spaces(const struct shard *shard)
{
    return store_spaces(shard->store)->made & ~SPACES_OF_KEYS;
}

uint64_t sweep_deadline(const struct shard *shard)
{
    const struct sweep *sweep = &shard->sweep;
    if (swept_spaces(shard) == 0 || sweep->batch > shard->batches.retired_number) return UINT64_MAX;
    if (sweep->seen_index != store_applied_index(shard->store)) return sweep->next_ms;
    return sweep->timer_ms != 0 ? sweep->timer_ms : UINT64_MAX;
}

APART void sweep_turn(struct shard *shard, uint64_t now_ms)
{
    struct sweep *sweep = &shard->sweep;
    if (now_ms < sweep_deadline(shard)) return;
    const uint32_t before = shard->batches.open->effect_count;
    const uint64_t effects = SLICE_EFFECTS + sweep->made_count + sweep->debt;
    struct sweeping work = {
        .shard = shard,
        .now_ms = now_ms,
        .end = before + (uint32_t)(effects < SLICE_EFFECTS_MAX ? effects : SLICE_EFFECTS_MAX)};
    sweep->next_ms = now_ms + REPEAT_MS;
    sweep->seen_index = 0;
    if (!shard_may_delete_elements(shard)) {
        count_debt(sweep, &work); /* Writes are rejected then, and do not stall. */
        return;
    }
    if (fetch_waits(sweep->fetch) || before > COMMAND_EFFECTS_MAX) return;

    sweep->timer_ms = 0;
    const uint32_t spaces = swept_spaces(shard);
    for (uint32_t i = 1, last = sweep->space; i <= SPACE_COUNT; i++) {
        const uint16_t space = (last + i) % SPACE_COUNT;
        if ((spaces & 1u << space) != 0) sweep_space(&work, space);
    }
    if (!fetch_waits(sweep->fetch)) {
        fetch_end(sweep->fetch);
        sweep->fetch = NULL;
    }
    if (shard->batches.open->effect_count > before) sweep->batch = shard->batches.open->number;
    sweep->has_chores = work.has_chores;
    if (sweep->stalls_writes) shard->core->more = true; /* The stall may end here. */
    count_debt(sweep, &work);
    if (work.has_merged || sweep->debt > 0) sweep->next_ms = now_ms;
    if (!work.has_chores) sweep->seen_index = store_applied_index(shard->store);
}

void sweep_close(struct sweep *sweep)
{
    fetch_end(sweep->fetch);
    buf_close(&sweep->key);
    *sweep = (struct sweep){0};
}

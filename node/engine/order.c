#include "node/engine/order.h"

#include "node/engine/shard.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/format/long_name.h"
#include "node/engine/jobs/job_snapshot.h"
#include "storage/past.h"

/* After this many removed keys in a row, a seek is faster. */
#define SKIPS_MAX 32u
#define GUESSES_MAX 3u
/* Bounds the journal backlog that one command may have to merge. */
#define UNMERGED_SIZE_MAX (512u * KIB)
#define JOURNAL_KEEP_SIZE (64u * KIB)
#define TIE_PREFIX_SIZE (ELEMENT_PREFIX_SIZE + 8 + LONG_NAME_PREFIX_SIZE)

/* A journal record is this header, the key, and the header again. */
struct journal_record {
    uint64_t batch;
    uint32_t ordinal;
    uint32_t key_size : 24;
    uint32_t space : 8;
};

/* Databases that come from different shards may use the same id, and then get different overlays. */
static uint32_t overlay_of(uint16_t space, const uint8_t *prefix)
{
    return (4u * prefix[ELEMENT_ID_SIZE - 1] + prefix[ELEMENT_ID_SIZE] + space) % ORDER_OVERLAYS;
}

static struct journal_record record_at(const struct order_overlay *overlay, uint64_t offset)
{
    struct journal_record record;
    memcpy(&record, overlay->journal.data + offset, sizeof record);
    return record;
}

static struct journal_record last_record(const struct order_overlay *overlay)
{
    return record_at(overlay, overlay->journal.size - sizeof(struct journal_record));
}

static uint64_t journal_record_size(struct journal_record record)
{
    return 2 * sizeof record + record.key_size;
}

static void set_member(struct keydir *keys, struct slice key, bool is_member)
{
    if (is_member) {
        keydir_put(keys, key, (struct slice){0}, 0, 0, 0, (struct place){0}, NULL);
    } else if (keydir_count(keys) > 0) {
        (void)keydir_remove(keys, key, NULL);
    }
}

/* Updates the trees for the key at @offset. Unless @is_wanted, removes the key from both. */
static NOINLINE void reconcile(struct shard *shard, struct order_overlay *overlay, uint64_t offset,
                               bool is_wanted)
{
    const struct journal_record record = record_at(overlay, offset);
    const struct slice key = slice_of(overlay->journal.data + offset + sizeof record,
                                      record.key_size);
    struct batch_hit hit = {0};
    if (is_wanted) hit = batches_find(&shard->batches, record.space, key);
    const bool is_applied = hit.is_in_flight &&
                            keydir_find(store_keydir(shard->store, record.space), key) != NULL;
    set_member(overlay->added, key, hit.exists && !is_applied);
    set_member(overlay->removed, key, !hit.exists && is_applied);
}

/* Merges records into the trees until at most @size bytes of the journal are unmerged. */
static void merge(struct shard *shard, struct order_overlay *overlay, uint64_t size)
{
    if (overlay->journal.size - overlay->merged <= size) return;
    if (overlay->added == NULL) {
        overlay->added = keydir_create(shard->storage_id);
        overlay->removed = keydir_create(shard->storage_id);
    }
    while (overlay->journal.size - overlay->merged > size) {
        reconcile(shard, overlay, overlay->merged, true);
        overlay->merged += journal_record_size(record_at(overlay, overlay->merged));
    }
}

static void clear_overlay(struct order *order, uint32_t at)
{
    struct order_overlay *overlay = &order->overlays[at];
    keydir_destroy(overlay->added);
    keydir_destroy(overlay->removed);
    overlay->journal.size = 0;
    buf_trim(&overlay->journal, JOURNAL_KEEP_SIZE);
    *overlay = (struct order_overlay){.journal = overlay->journal};
    order->used &= ~(UINT64_C(1) << at);
}

void order_close(struct order *order)
{
    for (uint32_t at = 0; order->overlays != NULL && at < ORDER_OVERLAYS; at++) {
        clear_overlay(order, at);
        buf_close(&order->overlays[at].journal);
    }
    mem_free(order->overlays);
    order->overlays = NULL;
}

void order_discard(struct shard *shard)
{
    for (uint32_t at = 0; shard->order.overlays != NULL && at < ORDER_OVERLAYS; at++) {
        struct order_overlay *overlay = &shard->order.overlays[at];
        jobs_discard_keydir(&shard->jobs, overlay->added);
        jobs_discard_keydir(&shard->jobs, overlay->removed);
        if (overlay->journal.data != NULL) *arena_buf(shard->batches.arena) = overlay->journal;
    }
    mem_free(shard->order.overlays);
    shard->order = (struct order){0};
}

/* *@bits receives those that stand for @key in the slot. */
static struct order_tie_slot *tie_slot(const struct shard *shard, struct slice key, uint64_t *bits)
{
    const uint64_t hash = hash64(key.data, TIE_PREFIX_SIZE);
    *bits = UINT64_C(1) << hash % 64 | UINT64_C(1) << (hash >> 6) % 64 |
            UINT64_C(1) << (hash >> 12) % 64;
    return &shard->ties.slots[(hash >> 32) % ORDER_TIE_SLOTS];
}

static NOINLINE void note_tie(const struct shard *shard, struct slice key)
{
    if (key.data[ELEMENT_ID_SIZE] != ELEMENT_SCORE || key.size <= TIE_PREFIX_SIZE) return;
    uint64_t bits = 0;
    struct order_tie_slot *slot = tie_slot(shard, key, &bits);
    slot->bits = slot->batch > shard->batches.retired_number ? slot->bits | bits : bits;
    /* A write set has lower numbers. Its effects are noted again when it commits. */
    if (slot->batch < shard->batches.open->number) slot->batch = shard->batches.open->number;
}

static bool is_tie(struct slice key, struct slice prefix)
{
    return key.size >= TIE_PREFIX_SIZE && memcmp(key.data, prefix.data, TIE_PREFIX_SIZE) == 0;
}

static bool journal_may_tie(const struct order_overlay *overlay, struct slice prefix)
{
    if (overlay->journal.size - overlay->start > UNMERGED_SIZE_MAX) return true;
    for (uint64_t at = overlay->journal.size; at > overlay->start;) {
        const struct journal_record record = record_at(overlay, at - sizeof record);
        at -= journal_record_size(record);
        if (is_tie(slice_of(overlay->journal.data + at + sizeof record, record.key_size), prefix))
            return true;
    }
    return false;
}

enum order_tie order_find_tie(struct shard *shard, uint16_t space, struct slice prefix)
{
    const uint64_t retired = shard->batches.retired_number;
    uint64_t bits = 0;
    CHECK(prefix.size == TIE_PREFIX_SIZE);
    if (shard->ties.slots == NULL)
        shard->ties = (struct order_ties){
            .slots = mem_zero(ORDER_TIE_SLOTS * sizeof *shard->ties.slots),
            .since = shard->batches.open->number};
    if (shard->ties.since > retired) return ORDER_TIE_IN_FLIGHT;

    const struct order_tie_slot *slot = tie_slot(shard, prefix, &bits);
    __builtin_prefetch(slot);
    const bool is_applied = keydir_has_prefix(store_keydir(shard->store, space), prefix);
    if (slot->batch > retired && (slot->bits & bits) == bits && shard->order.overlays != NULL &&
        journal_may_tie(&shard->order.overlays[overlay_of(space, prefix.data)], prefix))
        return ORDER_TIE_IN_FLIGHT;
    return is_applied ? ORDER_TIE_APPLIED : ORDER_TIE_NONE;
}

NOINLINE void order_note(struct shard *shard, const struct effect *effect)
{
    const struct batch *open = shard->batches.open;
    const uint32_t at = overlay_of(effect->space, effect->key.data);
    if (shard->order.overlays == NULL)
        shard->order.overlays = mem_zero(ORDER_OVERLAYS * sizeof *shard->order.overlays);
    struct order_overlay *overlay = &shard->order.overlays[at];
    const struct journal_record record = {.batch = open->number,
                                          .key_size = effect->key.size & 0xFFFFFF,
                                          .ordinal = open->effect_count - 1,
                                          .space = (uint8_t)effect->space};
    uint8_t *bytes = buf_extend(&overlay->journal, journal_record_size(record));
    memcpy(bytes, &record, sizeof record);
    memcpy(bytes + sizeof record, effect->key.data, record.key_size);
    memcpy(bytes + sizeof record + record.key_size, &record, sizeof record);
    shard->order.used |= UINT64_C(1) << at;
    if (shard->ties.slots != NULL) note_tie(shard, effect->key);
    merge(shard, overlay, UNMERGED_SIZE_MAX);
}

/* Drops the records of retired batches. The journal's last record must not be one of them. */
static void retire_records(struct shard *shard, struct order_overlay *overlay)
{
    while (record_at(overlay, overlay->start).batch <= shard->batches.retired_number) {
        /* If this record is unmerged, so are all later records of its key. */
        if (overlay->added != NULL)
            reconcile(shard, overlay, overlay->start, overlay->start < overlay->merged);
        overlay->start += journal_record_size(record_at(overlay, overlay->start));
    }
    if (overlay->merged < overlay->start) overlay->merged = overlay->start;
    if (overlay->start < overlay->journal.size / 2) return;
    buf_shift(&overlay->journal, overlay->start);
    overlay->merged -= overlay->start;
    overlay->start = 0;
}

void order_retire(struct shard *shard)
{
    for (uint64_t used = shard->order.used; used != 0; used &= used - 1) {
        const uint32_t at = (uint32_t)__builtin_ctzll(used);
        struct order_overlay *overlay = &shard->order.overlays[at];
        if (last_record(overlay).batch <= shard->batches.retired_number) {
            clear_overlay(&shard->order, at);
        } else {
            retire_records(shard, overlay);
        }
    }
}

void order_rollback(struct shard *shard)
{
    const struct batch *open = shard->batches.open;
    for (uint64_t used = shard->order.used; used != 0; used &= used - 1) {
        const uint32_t at = (uint32_t)__builtin_ctzll(used);
        struct order_overlay *overlay = &shard->order.overlays[at];
        while (overlay->journal.size > overlay->start) {
            const struct journal_record record = last_record(overlay);
            if (record.batch != open->number || record.ordinal < open->effect_count) break;
            overlay->journal.size -= journal_record_size(record);
            /* Needed for an unmerged record too: merging an older record of the key may have seen its effect. */
            if (overlay->added != NULL) reconcile(shard, overlay, overlay->journal.size, true);
        }
        if (overlay->merged > overlay->journal.size) overlay->merged = overlay->journal.size;
        if (overlay->journal.size == overlay->start) clear_overlay(&shard->order, at);
    }
}

/* ---- ranks ----------------------------------------------------------------------------------------------- */

static struct order_part part_of(const struct keydir *keys, uint8_t *prefix)
{
    struct order_part part = {.keys = keys};
    if (keydir_count(keys) == 0) return part;
    part.base = keydir_rank(keys, slice_of(prefix, ELEMENT_PREFIX_SIZE));
    prefix[ELEMENT_ID_SIZE]++;
    part.count = keydir_rank(keys, slice_of(prefix, ELEMENT_PREFIX_SIZE)) - part.base;
    prefix[ELEMENT_ID_SIZE]--;
    return part;
}

static uint64_t part_rank(const struct order_part *part, struct slice key)
{
    return part->count == 0 ? 0 : keydir_rank(part->keys, key) - part->base;
}

/* A key that has changed since the snapshot is both removed and added. */
static NOINLINE void undo_changes(const struct shard *shard, uint16_t space, uint8_t *prefix,
                                  struct order_range *range)
{
    const struct past *past = job_snapshot_past(shard, space,
                                                slice_of(prefix, ELEMENT_PREFIX_SIZE));
    if (past == NULL) {
        *range = (struct order_range){0};
        return;
    }
    range->added = part_of(past->undo, prefix);
    range->removed = part_of(past->newer, prefix);
}

struct order_range order_range(struct shard *shard, uint16_t space, const struct element_id *id,
                               uint8_t section, bool is_applied)
{
    uint8_t prefix[ELEMENT_PREFIX_SIZE];
    memcpy(prefix, id->bytes, ELEMENT_ID_SIZE);
    prefix[ELEMENT_ID_SIZE] = section;
    struct order_range range = {.applied = part_of(store_keydir(shard->store, space), prefix)};
    const uint32_t at = overlay_of(space, prefix);
    if (shard->snapshot != NULL) {
        undo_changes(shard, space, prefix, &range);
        return range;
    }
    if (is_applied || (shard->order.used >> at & 1) == 0) return range;
    struct order_overlay *overlay = &shard->order.overlays[at];
    merge(shard, overlay, 0);
    range.added = part_of(overlay->added, prefix);
    range.removed = part_of(overlay->removed, prefix);
    return range;
}

uint64_t order_rank(const struct order_range *range, struct slice key)
{
    return part_rank(&range->applied, key) + part_rank(&range->added, key) -
           part_rank(&range->removed, key);
}

/* A cursor in one part. */
struct run {
    const struct keydir_entry *entry; /* NULL: the end. */
    struct keydir_cursor cursor;
    uint64_t left;
};

static struct run run_at(const struct order_part *part, uint64_t rank)
{
    struct run run = {.left = part->count - rank};
    if (rank < part->count) run.entry = keydir_at(part->keys, part->base + rank, &run.cursor);
    return run;
}

static const struct keydir_entry *run_next(struct run *run)
{
    const struct keydir_entry *entry = run->entry;
    CHECK(entry != NULL);
    run->entry = --run->left > 0 ? keydir_next(&run->cursor) : NULL;
    return entry;
}

static bool is_removed(const struct order_range *range, const struct keydir_entry *entry)
{
    return range->removed.count > 0 &&
           keydir_find(range->removed.keys, keydir_info(entry).key) != NULL;
}

/* Positions @applied and @added at @rank. Searches for the last applied key with at most @rank keys before it. The
 * first probe assumes that all changes in flight are at the nearer end, as after pops. The next ones assume that none
 * lies between the last probe and the result, and the rest bisect. */
static void seek(const struct order_range *range, uint64_t rank, struct run *applied,
                 struct run *added)
{
    uint64_t low = rank > range->added.count ? rank - range->added.count : 0;
    uint64_t end = rank + range->removed.count + 1;
    uint64_t applied_rank = 0;
    uint64_t added_rank = rank;
    if (end > range->applied.count) end = range->applied.count;
    uint64_t guess = rank < order_count(range) / 2 ? end : rank;
    for (uint32_t probes = 0; low < end; probes++) {
        if (probes >= GUESSES_MAX) guess = low + (end - low) / 2;
        const uint64_t at = guess < low ? low : guess < end ? guess : end - 1;
        const struct keydir_entry *entry = run_at(&range->applied, at).entry;
        CHECK(entry != NULL);
        const struct slice key = keydir_info(entry).key;
        const uint64_t added_before = part_rank(&range->added, key);
        const uint64_t before = at + added_before - part_rank(&range->removed, key);
        guess = at + rank > before ? at + rank - before : 0;
        if (before > rank) {
            end = at;
            continue;
        }
        const bool is_there = !is_removed(range, entry);
        const bool is_found = is_there && before == rank;
        applied_rank = is_found ? at : at + 1;
        added_rank = is_found ? added_before : added_before + rank - before - is_there;
        low = is_found ? end : at + 1;
    }
    *applied = run_at(&range->applied, applied_rank);
    *added = run_at(&range->added, added_rank);
}

void order_list(const struct order_range *range, uint64_t rank, uint32_t count,
                const struct keydir_entry **entries)
{
    struct run applied = {0};
    struct run added = {0};
    uint32_t skips = SKIPS_MAX;
    CHECK(rank + count <= order_count(range));
    for (uint32_t done = 0; done < count;) {
        if (skips == SKIPS_MAX) seek(range, rank + done, &applied, &added);
        const bool is_added = added.entry != NULL &&
                              (applied.entry == NULL ||
                               slice_compare(keydir_info(added.entry).key,
                                             keydir_info(applied.entry).key) < 0);
        entries[done] = run_next(is_added ? &added : &applied);
        skips = !is_added && is_removed(range, entries[done]) ? skips + 1 : 0;
        done += skips == 0;
    }
}

/* The keys of the mistake, and which of them have changed again. */
#include "client/kvctl/undo/undo.h"

#include "client/kvctl/timestamp.h"
#include "client/kvctl/undo/undo_clock.h"
#include "client/kvctl/undo/undo_find.h"
#include "client/kvctl/undo/undo_log.h"
#include "client/kvctl/undo/undo_nodes.h"
#include "storage/base/check.h"

static struct undo_key *key_of(const struct undo *undo, const struct keydir_entry *entry)
{
    if (entry == NULL) return NULL;
    CHECK(undo->keys.data != NULL);
    return (struct undo_key *)(void *)undo->keys.data + entry->revision;
}

struct undo_key *undo_plan_find(const struct undo *undo, uint32_t database, struct slice key)
{
    return undo->plan[database] != NULL ? key_of(undo, keydir_find(undo->plan[database], key))
                                        : NULL;
}

struct undo_key *undo_plan_add(struct undo *undo, uint32_t database, struct slice key)
{
    struct undo_key *found = undo_plan_find(undo, database, key);
    if (found != NULL) return found;
    if (undo->plan[database] == NULL) undo->plan[database] = keydir_create(undo->run.start_ms);
    undo_set_add(undo->plan[database], key, undo->keys.size / sizeof *found);
    const struct undo_key added = {.is_undone = undo->was_completed};
    return memcpy(buf_extend(&undo->keys, sizeof added), &added, sizeof added);
}

static void drop_database(struct undo *undo, uint32_t database)
{
    keydir_destroy(undo->plan[database]);
    undo->plan[database] = NULL;
}

void undo_plan_clear(struct undo *undo)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        drop_database(undo, database);
    buf_close(&undo->keys);
}

bool undo_plan_next(const struct undo *undo, struct undo_walk *walk)
{
    if (walk->entry != NULL) {
        walk->entry = keydir_next(&walk->cursor);
        walk->database += walk->entry == NULL;
    }
    while (walk->entry == NULL && walk->database < SPACE_DATABASES) {
        const struct keydir *keys = undo->plan[walk->database];
        if (keys != NULL) walk->entry = keydir_seek(keys, slice_text(""), &walk->cursor);
        walk->database += walk->entry == NULL;
    }
    if (walk->entry == NULL) return false;
    walk->name = keydir_entry_key(walk->entry);
    walk->key = key_of(undo, walk->entry);
    return true;
}

/* ---- the state before the mistake ------------------------------------------------------------ */

/* Adds the keys that @database had. With @swapped, each of those databases may have received them. */
static void add_database(struct undo *undo, uint32_t at, uint32_t database, uint32_t swapped,
                         const struct ownership_record *record)
{
    struct dataset *dataset = &undo->shards[at]->dataset;
    struct dataset_cursor cursor = dataset_keys(dataset, store_databases(dataset->store)[database],
                                                slice_text(""));
    for (struct dataset_item item; dataset_next(&cursor, &item);) {
        if (!ownership_has_key(record, item.key) ||
            dataset_has_prefix(item.key, slice_text(CTL_IMPORT_PREFIX)))
            continue;
        if (swapped == 0 && dataset_is_expired(dataset, item.expiry_ms)) {
            undo->import->expired_count++;
        } else if (undo_plan_find(undo, database, item.key) == NULL) {
            /* A flush leaves no key that could equal its old state, so none has to be compared. */
            *undo_plan_add(undo, database, item.key) = (struct undo_key){
                .shard = (uint8_t)at, .state = swapped == 0 ? UNDO_DIFFERENT : UNDO_PENDING};
        }
    }
}

static void spread_swapped(struct undo *undo, uint32_t swapped)
{
    for (uint32_t to = 0; to < SPACE_DATABASES; to++) {
        for (struct undo_walk walk = {0};
             (swapped >> to & 1) != 0 && undo_plan_next(undo, &walk);) {
            if ((swapped >> walk.database & 1) == 0) continue;
            walk.key->revision = TXN_SAME_REVISION;
            walk.key->state = UNDO_PENDING;
            const struct undo_key copy = *walk.key;
            if (walk.database != to) *undo_plan_add(undo, to, walk.name) = copy;
        }
    }
}

/* @offset_ms: the last one in the log of the shard. */
static enum err load_shard(struct undo *undo, uint32_t at, uint64_t now_ms, int64_t offset_ms)
{
    struct undo_shard *shard = undo->shards[at];
    const struct txn_part *begin = &shard->begin;
    struct ownership_record records[SPACE_DATABASES];
    const enum err err = undo->reads_nodes
                             ? undo_nodes_load_values(undo, at)
                             : replay_advance(shard->replay, begin->revision - 1, undo->message);
    if (err != OK) return err;
    dataset_init(&shard->dataset, replay_store(shard->replay), now_ms);
    undo_clock_set(undo, &shard->dataset, shard->name.id, offset_ms);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (!ownership_read(shard->dataset.store, shard->name.id, database, &records[database]))
            return err_say(ERR_CORRUPT, undo->message, "the slots of shard %u cannot be read",
                           shard->name.id);
        if (((begin->flushed | begin->swapped) & undo->databases) >> database & 1)
            add_database(undo, at, database, begin->swapped, &records[database]);
    }
    for (struct undo_walk walk = {0}; undo->undo_start_ms != 0 && undo_plan_next(undo, &walk);) {
        char time[TIMESTAMP_SIZE];
        if (walk.key->shard == at && !ownership_has_key(&records[walk.database], walk.name))
            return err_say(ERR_INVALID, undo->message,
                           "slots moved during the undo that changed the key; to reverse it, use "
                           "kvctl undo since %s",
                           timestamp_format(undo->run.mistake_ms, time));
    }
    return OK;
}

enum err undo_plan_load(struct undo *undo, uint64_t now_ms)
{
    enum err err = OK;
    for (uint32_t database = 0; undo->kind != UNDO_SINCE && database < SPACE_DATABASES;
         database++) {
        if ((undo->databases >> database & 1) == 0) drop_database(undo, database);
    }
    for (uint32_t at = 0; err == OK && at < undo->shard_count; at++) {
        struct undo_shard *shard = undo->shards[at];
        const int64_t offset_ms = shard->reader.offset_ms;
        undo_log_restart(undo, shard);
        if (shard->begin.revision != 0) {
            err = load_shard(undo, at, now_ms, offset_ms);
        } else {
            replay_close(shard->replay);
            shard->replay = NULL;
        }
    }
    if (undo->mistake.swapped != 0) spread_swapped(undo, undo->mistake.swapped);
    return err;
}

/* ---- later changes --------------------------------------------------------------------------- */

static bool follows_mistake(struct undo *undo, uint32_t at, const struct txn_part *part,
                            const struct undo_key *key)
{
    if (undo_compares_states(undo)) return true;
    const struct txn_part *begin = &undo->shards[key->shard]->begin;
    const bool is_later = key->shard == at ? part->revision > begin->revision
                                           : part->epoch > begin->epoch;
    if (!is_later || undo_find_includes(undo, part, undo->shards[at]->name.id)) return false;
    undo->is_inexact |= undo->kind == UNDO_SINCE && !undo_find_follows_start(undo, at, part);
    return true;
}

void undo_plan_mark_changed(struct undo *undo, struct undo_key *key)
{
    if (key->state == UNDO_WRITTEN) return;
    undo->has_new_conflicts |= !key->is_changed;
    key->is_changed = true;
}

static void count_change(struct undo *undo, uint32_t at, const struct txn_part *part,
                         struct undo_key *key)
{
    const uint64_t transaction = part->revision * UNDO_SHARDS_MAX + at;
    if (!follows_mistake(undo, at, part, key)) return;
    if (key->changed_by != transaction && key->change_count < UINT8_MAX) key->change_count++;
    key->changed_by = transaction;

    /* What clients write to a restored key is no conflict, and must survive a repeated undo. */
    const enum undo_writer writer = undo_find_writer(undo, part, undo->shards[at]->name.id);
    if (writer != UNDO_BY_CLIENT) key->is_undone = writer == UNDO_BY_THIS_UNDO;
    if (writer == UNDO_BY_THIS_UNDO) key->is_changed = false;
    if (writer != UNDO_BY_THIS_UNDO) undo_plan_mark_changed(undo, key);
}

static void note_flush(struct undo *undo, uint32_t at, const struct txn_part *part)
{
    const uint32_t emptied = part->flushed | part->swapped;
    /* Such a mistake has ended for good, so a flush is a client's write like any other. */
    const bool has_ended = undo->kind == UNDO_SINCE ||
                           (undo->kind == UNDO_COMMIT && undo->was_completed);
    const bool is_second_flush = part->swapped == 0 && undo_find_is_flush(undo) &&
                                 !undo->is_planned && !has_ended;
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        if ((emptied >> walk.database & 1) == 0 ||
            !txn_reader_owns(&undo->shards[at]->reader, walk.database, walk.name) ||
            !follows_mistake(undo, at, part, walk.key))
            continue;
        walk.key->is_undone &= has_ended;
        /* It does not change a key that the first flush has removed. */
        if (!is_second_flush || walk.key->revision != 0) count_change(undo, at, part, walk.key);
    }
}

void undo_plan_note(struct undo *undo, uint32_t at, const struct txn_part *part)
{
    const uint32_t emptied = part->flushed | part->swapped;
    struct reader changes = part->changes;
    /* The comparison has not found the keys yet, so any that changes may be among them. */
    const bool collects = undo_compares_states(undo) && !undo->is_planned;
    if (undo_compares_states(undo) && !undo_find_follows_start(undo, at, part)) return;
    if (collects) undo->flushed_later |= emptied;
    for (struct txn_change change; txn_reader_next_change(&changes, &change);) {
        struct undo_key *key = collects && ctl_import_includes(undo->import, change.database,
                                                               change.key)
                                   ? undo_plan_add(undo, change.database, change.key)
                                   : undo_plan_find(undo, change.database, change.key);
        /* The comparison skips a key that existed neither then nor now. */
        if (key != NULL && collects) key->state = UNDO_SAME;
        if (key != NULL) count_change(undo, at, part, key);
    }
    if (emptied != 0) note_flush(undo, at, part);
}

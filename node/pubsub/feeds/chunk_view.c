#include "node/pubsub/feeds/chunk_view.h"

#include "node/engine/batch/work_budget.h"
#include "storage/base/check.h"
#include "storage/format/string_chunk.h"

#define REPLAY_ENTRIES 256u  /* A short-lived string is found without reading all hint files. */
#define STEP_SIZE (1u * KIB) /* Bytes of the log that cost as much as examining one effect. */

/* What a pass over the log does with each effect. */
enum pass { PASS_REDO, PASS_UNDO, PASS_LOCATE };

/* ---- the map ------------------------------------------------------------------------------------------------ */

static void clear_map(struct chunk_view *view)
{
    if (view->map != NULL && keydir_count(view->map) == 0) return;
    keydir_destroy(view->map);
    view->map = keydir_create(view->target);
}

static void reset(struct chunk_view *view, uint64_t revision)
{
    clear_map(view);
    store_scan_end(&view->scan);
    view->revision = view->scanned = revision;
    view->gap = view->gap_end = view->sought = 0;
    view->is_flushed = false;
    view->replay = CHUNK_REPLAY_NONE;
}

/* The elements of lists look the same, and are tracked needlessly. */
static bool is_tracked(const struct chunk_view *view, uint16_t space, struct slice key)
{
    if (space != view->space || key.size != STRING_CHUNK_KEY_SIZE) return false;
    const uint8_t section = key.data[ELEMENT_ID_SIZE];
    if (section != ELEMENT_POSITION && section != ELEMENT_POSITION_BLOCK &&
        section != ELEMENT_POSITION_MASK)
        return false;
    return !view->is_narrow || memcmp(key.data, view->id.bytes, ELEMENT_ID_SIZE) == 0;
}

static uint64_t revision_in(const struct keydir *keys, struct slice key)
{
    const struct keydir_entry *entry = keydir_find(keys, key);
    return entry != NULL ? keydir_info(entry).revision : 0;
}

static void put_located(struct chunk_view *view, const struct hint_entry *entry, struct place place)
{
    keydir_put(view->map, entry->key, slice_of(entry->value.data, entry->value_size),
               hint_keydir_flags(entry), entry->revision, 0, place, NULL);
}

/* Applies an effect that the view's revision passes. */
static void redo(struct chunk_view *view, const struct hint_entry *entry, struct place place)
{
    const struct keydir *current = store_keydir(view->store, view->space);
    if (entry->kind == EFFECT_PUT && revision_in(current, entry->key) != entry->revision) {
        put_located(view, entry, place);
    } else {
        (void)keydir_remove(view->map, entry->key, NULL); /* The chunk may be new. */
    }
}

/* Records the chunk that a later @effect of the entry @index replaces, if the view's revision has that chunk. */
static void undo(struct chunk_view *view, const struct effect *effect, uint64_t index)
{
    const uint64_t previous = places_previous(effect, index);
    if (previous == 0 || previous > view->revision ||
        previous == revision_in(view->map, effect->key))
        return;
    keydir_put(view->map, effect->key, slice_of(NULL, VALUE_INLINE_MAX + 1), 0, previous, 0,
               (struct place){0}, NULL);
}

static void locate(void *context, const struct hint_entry *entry, struct place place)
{
    struct chunk_view *view = context;
    if (entry->kind == EFFECT_PUT && is_tracked(view, entry->space, entry->key) &&
        revision_in(view->map, entry->key) == entry->revision)
        put_located(view, entry, place);
}

/* A table repeats effects of the files that it replaces, so revisions do not always increase. */
static void load(void *context, const struct hint_entry *entry, struct place place)
{
    struct chunk_view *view = context;
    if (entry->revision > view->replayed && entry->revision <= view->revision &&
        is_tracked(view, entry->space, entry->key) &&
        revision_in(view->map, entry->key) < entry->revision)
        redo(view, entry, place);
}

/* ---- passes over the log ------------------------------------------------------------------------------------ */

static void charge(struct chunk_view *view, uint64_t step_count, int64_t *budget)
{
    view->step_count += step_count;
    *budget -= (int64_t)(view->step_count / WORK_SKIPS_PER_FEED_UNIT);
    view->step_count %= WORK_SKIPS_PER_FEED_UNIT;
}

/* No effect after a flush concerns the chunks before it. */
static void stop_at_flush(struct chunk_view *view, uint64_t revision)
{
    if (view->gap < view->gap_end) view->replay = CHUNK_REPLAY_NONE; /* It was for a later flush. */
    view->scanned = revision - 1;
    view->gap = view->gap_end = 0;
    view->is_flushed = true;
}

/* Passes the effects after *@at, up to @end or the end of their entry, and advances *@at. An entry is not divided,
 * because it was also applied in one iteration. */
static enum err pass_entry(struct chunk_view *view, enum pass pass, uint64_t *at, uint64_t end,
                           int64_t *budget)
{
    const uint64_t index = revision_index(*at + 1);
    struct record record;
    struct place place;
    struct effect_walk walk;
    struct effect effect;
    if (*budget <= 0) return ERR_AGAIN;
    enum err err = store_records_read(view->store, pass == PASS_LOCATE ? &view->lookup : &view->log,
                                      index, pass == PASS_REDO ? UINT64_MAX : revision_index(end),
                                      &record, &place);
    if (err != OK) return err;
    charge(view, 1, budget);
    if (revision_index(end) > index) end = revision_of(index, BATCH_EFFECTS_MAX);

    err = record.type != RECORD_COMMAND
              ? ERR_NOT_FOUND
              : places_seek(view->places, index, record.payload, (*at + 1) & UINT16_MAX, &walk,
                            &view->step_count);
    for (uint64_t revision = *at + 1; err == OK && revision <= end; revision++) {
        err = effect_walk_next(&walk, &effect);
        if (err != OK) break;
        charge(view, 1 + effect.value.size / STEP_SIZE, budget);
        if (pass == PASS_UNDO && effect.kind == EFFECT_FLUSH &&
            space_database(effect.space) == space_database(view->space)) {
            stop_at_flush(view, revision);
            return OK;
        }
        if (!is_tracked(view, effect.space, effect.key)) continue;
        const struct place found = {.file = place.file,
                                    .offset = place.offset + RECORD_HEADER_SIZE + walk.offset};
        const struct hint_entry entry = hint_entry_of(&effect, revision, found.offset);
        charge(view, WORK_SKIPS_PER_FEED_UNIT / 4, budget);
        switch (pass) {
        case PASS_REDO: redo(view, &entry, found); break;
        case PASS_UNDO: undo(view, &effect, index); break;
        case PASS_LOCATE: locate(view, &entry, found); break;
        }
    }
    if (err != OK && err != ERR_NOT_FOUND) return ERR_CORRUPT;
    *at = end;
    return OK;
}

/* The log has all effects after this revision. */
static uint64_t log_start(const struct chunk_view *view)
{
    return revision_of(store_first_index(view->store), 0) - 1;
}

/* ---- flushes ------------------------------------------------------------------------------------------------ */

static void begin_load(struct chunk_view *view)
{
    /* Once compaction has dropped flushed chunks, the newest one outside the log may be an outdated one. */
    const bool has_all = store_compacted_index(view->store) < revision_index(view->scanned + 1);
    clear_map(view);
    view->replay = CHUNK_REPLAY_LOADING;
    view->replayed = has_all ? 0 : log_start(view);
    view->scan.visit = load;
    store_scan_begin(view->store, &view->scan, revision_index(view->replayed + 1),
                     revision_index(view->revision));
}

static enum err continue_load(struct chunk_view *view, int64_t *budget)
{
    while (store_scan_has_more(&view->scan)) {
        const enum err err = store_scan_file(view->store, &view->scan, budget);
        if (err != OK) return err;
        if (view->scan.has_missed_file) begin_load(view);
    }
    view->replay = CHUNK_REPLAY_FILES;
    view->scanned = view->revision;
    view->is_flushed = false;
    view->sought = 0;
    return OK;
}

bool chunk_view_replay(struct chunk_view *view)
{
    CHECK(view->is_flushed);
    if (view->replay == CHUNK_REPLAY_FILES) return false;
    if (view->replay == CHUNK_REPLAY_LOG) {
        begin_load(view);
        return true;
    }
    const uint64_t span = revision_of(REPLAY_ENTRIES, 0);
    if (view->target < log_start(view)) return false;
    reset(view, view->target > log_start(view) + span ? view->target - span : log_start(view));
    view->replay = CHUNK_REPLAY_LOG;
    return true;
}

/* ---- moving ------------------------------------------------------------------------------------------------- */

void chunk_view_seek(struct chunk_view *view, uint64_t revision, const struct element_id *id)
{
    view->target = revision;
    view->sought = 0;
    view->scan.context = view;
    view->scan.is_oldest_first = true;
    store_scan_end(&view->scan);
    if (view->map == NULL || revision > view->scanned || view->replay == CHUNK_REPLAY_LOADING ||
        (view->is_narrow && !element_id_equal(&view->id, id))) {
        view->is_narrow = false;
        reset(view, revision);
    }
    view->id = *id;
}

/* Like a log entry, a file is searched to its end, for all chunks of the map. */
static enum err search_files(struct chunk_view *view, int64_t *budget)
{
    const uint64_t index = revision_index(view->sought);
    while (store_scan_has_more(&view->scan)) {
        const enum err err = store_scan_file(view->store, &view->scan, budget);
        if (err != OK) return err;
        if (view->scan.has_missed_file) store_scan_begin(view->store, &view->scan, index, index);
    }
    return OK;
}

enum err chunk_view_step(struct chunk_view *view, int64_t *budget)
{
    const uint64_t newest = store_newest_revision(view->store);
    enum err err = view->replay == CHUNK_REPLAY_LOADING ? continue_load(view, budget)
                                                        : search_files(view, budget);
    while (err == OK) {
        const bool is_behind = view->revision < view->target;
        if (is_behind && (view->revision < log_start(view) ||
                          (view->is_flushed && view->target > view->scanned))) {
            reset(view, view->target);
        } else if (view->gap < view->gap_end) {
            err = pass_entry(view, PASS_UNDO, &view->gap, view->gap_end, budget);
        } else if (view->revision > view->target) {
            view->gap_end = view->revision;
            view->gap = view->revision = view->target;
        } else if (is_behind) {
            err = pass_entry(view, PASS_REDO, &view->revision, view->target, budget);
            if (view->scanned < view->revision) view->scanned = view->revision;
        } else if (view->scanned < newest && !view->is_flushed) {
            err = pass_entry(view, PASS_UNDO, &view->scanned, newest, budget);
        } else {
            break;
        }
    }
    /* The next caller may not need the entry that is unreadable. */
    if (err != OK && err != ERR_AGAIN) reset(view, view->target);
    return err;
}

void chunk_view_narrow(struct chunk_view *view)
{
    view->is_narrow = true;
    reset(view, view->target);
}

/* ---- places ------------------------------------------------------------------------------------------------- */

bool chunk_view_is_located(const struct chunk_view *view, const struct keydir_entry *entry)
{
    return keydir_info(entry).place.file != 0 && store_has_value(view->store, entry);
}

/* An entry that had to be read from disk is searched for all chunks of the map. */
static enum err locate_in_log(struct chunk_view *view, uint64_t revision, int64_t *budget)
{
    const bool is_whole = view->has_read_entry;
    uint64_t at = (is_whole ? revision_of(revision_index(revision), 0) : revision) - 1;
    const enum err err = pass_entry(view, PASS_LOCATE, &at,
                                    is_whole ? revision | UINT16_MAX : revision, budget);
    view->has_read_entry = store_records_waits(&view->lookup);
    if (err == OK) view->sought = revision;
    return err;
}

enum err chunk_view_locate(struct chunk_view *view, const struct keydir_entry *entry,
                           int64_t *budget)
{
    const struct keydir_info info = keydir_info(entry);
    const uint64_t revision = info.revision;
    if (info.place.file != 0) {
        /* It was found before, but compaction has moved it since. */
        const bool is_moved = keydir_move(view->map, info.key, info.place, (struct place){0});
        CHECK(is_moved);
        view->sought = 0;
    }

    if (view->sought == revision) return ERR_NOT_FOUND;
    if (revision > log_start(view)) return locate_in_log(view, revision, budget);
    view->sought = revision;
    view->scan.visit = locate;
    store_scan_begin(view->store, &view->scan, revision_index(revision), revision_index(revision));
    return OK;
}

void chunk_view_end_reads(struct chunk_view *view)
{
    store_records_close(view->store, &view->log);
    store_records_close(view->store, &view->lookup);
    store_scan_end(&view->scan);
}

void chunk_view_close(struct chunk_view *view)
{
    chunk_view_end_reads(view);
    keydir_destroy(view->map);
    *view = (struct chunk_view){0};
}

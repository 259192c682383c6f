#include "client/kvctl/backup/archive_compact.h"

#include <stdlib.h>

#include "client/kvctl/backup/archive_cuts.h"

#define ABANDONED_MS 60000u  /* A writer that was silent for this long has stopped. */
#define RUN_SIZE (16u * MIB) /* Of the records in a log object. */
#define MARK_MS (3 * (uint64_t)ARCHIVE_JOURNAL_MARGIN_MS) /* The least distance between marks. */

struct chain {
    struct archive_journal_entry *const *entries;
    uint32_t count;
    uint32_t appended_count; /* At its end. */
    uint64_t size;
    const struct archive_object *oldest; /* That is not compacted; or NULL. */
};

static uint64_t size_of(const struct archive_journal_entry *entry)
{
    return entry->payload.size + entry->item_count * sizeof *entry->items;
}

uint64_t archive_compact_size(struct archive *archive, uint64_t writer_id)
{
    uint32_t count = 0;
    uint64_t size = 0;
    struct archive_journal_entry **entries = archive_journal_acquire(archive, &count);
    for (uint32_t i = 0; i < count; i++)
        size += entries[i]->object.writer_id == writer_id ? size_of(entries[i]) : 0;
    archive_journal_release(entries, count);
    return size;
}

/* A result claims only a chain's range, so an object that a listing has missed never becomes obsolete. */
static struct chain chain_at(struct archive_journal_entry *const *entries, uint32_t count)
{
    struct chain chain = {.entries = entries};
    for (const struct archive_object *last = NULL; chain.count < count; chain.count++) {
        const struct archive_journal_entry *entry = entries[chain.count];
        if (last != NULL && (entry->object.writer_id != last->writer_id ||
                             entry->object.first_index > last->index + 1))
            break;
        last = &entry->object;
        if (last->level != ARCHIVE_COMPACTED) chain.size += size_of(entry);
        chain.appended_count = last->level == ARCHIVE_APPENDED ? chain.appended_count + 1 : 0;
        if (chain.oldest == NULL && last->level != ARCHIVE_COMPACTED) chain.oldest = last;
    }
    return chain;
}

/* Groups the items by history, and orders them by index. */
static int compare_items(const void *left, const void *right)
{
    const struct archive_object *a = &((const struct archive_item *)left)->object;
    const struct archive_object *b = &((const struct archive_item *)right)->object;
    if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
    if (a->cluster_id != b->cluster_id) return a->cluster_id < b->cluster_id ? -1 : 1;
    if (a->index != b->index) return a->index < b->index ? -1 : 1;
    return (a->wall_ms > b->wall_ms) - (a->wall_ms < b->wall_ms);
}

/* Extends @object by @next if they can share an object. */
static bool extend(struct archive_object *object, const struct archive_object *next)
{
    if (next->kind != object->kind || next->cluster_id != object->cluster_id) return false;
    /* The difference wraps around if the clock steps back. */
    if (next->kind == ARCHIVE_CUTS) return next->wall_ms - object->wall_ms < ARCHIVE_CUTS_SPAN_MS;
    if (next->first_index != object->index + 1 || next->key_id != object->key_id ||
        object->size >= RUN_SIZE)
        return false;
    if (next->wall_min_ms < object->wall_min_ms) object->wall_min_ms = next->wall_min_ms;
    if (next->wall_ms > object->wall_ms) object->wall_ms = next->wall_ms;
    object->index = next->index;
    object->size += next->size;
    object->fingerprint = next->fingerprint;
    return true;
}

/* True if an interrupted compaction has written an object of this name. */
static bool is_listed(const struct archive_objects *cuts, const struct archive_object *object)
{
    for (uint64_t i = 0; i < cuts->count && object->kind == ARCHIVE_CUTS; i++) {
        if (cuts->items[i].index == object->index && cuts->items[i].wall_ms == object->wall_ms)
            return true;
    }
    return false;
}

static enum err move_items(struct archive *archive, struct archive_compact *compact,
                           const struct archive_item *items, uint64_t count, char *message)
{
    const uint64_t cluster_id = archive->cluster_id;
    struct archive_objects cuts = {0};
    struct buf payload = {0};
    enum err err = OK;
    for (uint64_t at = 0; at < count && err == OK;) {
        struct archive_object object = items[at].object;
        object.version = ARCHIVE_VERSION;
        archive_select(archive, object.cluster_id != cluster_id ? cluster_id : 0,
                       object.cluster_id);
        if (object.kind == ARCHIVE_CUTS && (at == 0 || items[at - 1].object.kind != ARCHIVE_CUTS))
            err = archive_find(archive, ARCHIVE_CUTS, object.index, &cuts, message);
        if (err != OK || is_listed(&cuts, &object)) {
            at++;
            continue;
        }
        payload.size = 0;
        do {
            if (object.kind == ARCHIVE_CUTS)
                buf_append(&payload, items[at].bytes.data, items[at].bytes.size);
            if (object.kind == ARCHIVE_LOG)
                archive_format_add_item(&items[at].object, items[at].bytes, &payload);
        } while (++at < count && extend(&object, &items[at].object));
        err = archive_put(archive, &object, buf_slice(&payload), 0, message);
        compact->has_moved[object.kind] |= err == OK;
    }
    archive_select(archive, 0, cluster_id);
    archive_objects_close(&cuts);
    buf_close(&payload);
    return err;
}

/* Replaces @count entries with one object of @level. */
static enum err replace(struct archive *archive, struct archive_compact *compact,
                        struct archive_journal_entry *const *entries, uint32_t count,
                        enum archive_level level, struct archive_object *object, char *message)
{
    struct buf all = {0};
    struct buf payload = {0};
    *object = entries[count - 1]->object;
    object->version = ARCHIVE_VERSION;
    object->level = level;
    for (uint32_t i = 0; i < count; i++) {
        buf_append(&all, entries[i]->items, entries[i]->item_count * sizeof(struct archive_item));
        if (entries[i]->object.first_index < object->first_index)
            object->first_index = entries[i]->object.first_index;
    }
    struct archive_item *items = (void *)all.data;
    const uint64_t item_count = all.size / sizeof *items;
    if (item_count > 0) qsort(items, item_count, sizeof *items, compare_items);
    const enum err err = level == ARCHIVE_COMPACTED
                             ? move_items(archive, compact, items, item_count, message)
                             : OK;
    for (uint64_t i = 0; i < item_count && level == ARCHIVE_MERGED; i++)
        archive_format_add_item(&items[i].object, items[i].bytes, &payload);
    buf_close(&all);
    if (err != OK) return err;
    archive_journal_add_heads(archive, &payload);
    return archive_journal_put(archive, object, &payload, message);
}

static enum archive_level level_due(const struct archive_compact *compact,
                                    const struct chain *chain, struct archive_journal_state state)
{
    const struct archive_object *last = &chain->entries[chain->count - 1]->object;
    if (chain->oldest == NULL) return ARCHIVE_APPENDED;
    if (compact->is_final) return ARCHIVE_COMPACTED;
    if (last->writer_id != compact->writer_id)
        return last->index + ABANDONED_MS < state.listed_position ? ARCHIVE_COMPACTED
                                                                  : ARCHIVE_APPENDED;
    if (chain->size >= compact->size_max ||
        chain->oldest->first_index + compact->age_ms <= state.position)
        return ARCHIVE_COMPACTED;
    return chain->appended_count >= ARCHIVE_COMPACT_MERGE_COUNT ? ARCHIVE_MERGED : ARCHIVE_APPENDED;
}

/* Without a mark, a reader of a store that rejects deletions would list every object ever written. */
static enum err raise_mark(struct archive *archive, uint64_t mark, uint64_t needed_position,
                           char *message)
{
    if (needed_position < mark + MARK_MS + ARCHIVE_JOURNAL_MARGIN_MS) return OK;
    const struct archive_object object = {.kind = ARCHIVE_MARK,
                                          .cluster_id = archive->cluster_id,
                                          .index = needed_position - ARCHIVE_JOURNAL_MARGIN_MS,
                                          .first_index = mark};
    const enum err err = archive_put_marker(archive, &object, message);
    return err == OK ? archive_journal_refresh(archive, message) : err;
}

enum err archive_compact_step(struct archive *archive, struct archive_compact *compact,
                              char *message)
{
    const struct archive_journal_state state = archive_journal_state(archive);
    uint64_t needed_position = state.listed_position;
    uint64_t carrier_position =
        0; /* Of the newest object that was written here, and so has all heads. */
    struct archive_objects written = {0};
    uint32_t count = 0;
    struct archive_journal_entry **entries = archive_journal_acquire(archive, &count);
    enum err err = OK;
    for (uint32_t at = 0; at < count && err == OK;) {
        const struct chain chain = chain_at(entries + at, count - at);
        const enum archive_level level = level_due(compact, &chain, state);
        const uint32_t taken = level == ARCHIVE_MERGED ? chain.appended_count : chain.count;
        struct archive_object object;
        at += chain.count;
        if (level != ARCHIVE_COMPACTED && chain.oldest != NULL &&
            chain.oldest->index < needed_position)
            needed_position = chain.oldest->index;
        if (level == ARCHIVE_APPENDED) continue;
        err = replace(archive, compact, entries + at - taken, taken, level, &object, message);
        if (err != OK) break;
        archive_objects_add(&written, &object);
        if (object.index > carrier_position) carrier_position = object.index;
    }
    if (written.count > 0) compact->covers.count = compact->superseded.count = 0;
    for (uint64_t i = 0; written.count > 0 && i < count + written.count; i++) {
        const struct archive_object *object = i < count ? &entries[i]->object
                                                        : &written.items[i - count];
        archive_objects_add(&compact->covers, object);
        if (object->level == ARCHIVE_COMPACTED && object->index < carrier_position &&
            object->writer_id != compact->writer_id)
            archive_objects_add(&compact->superseded, object);
    }
    archive_journal_release(entries, count);
    archive_objects_close(&written);
    if (carrier_position < needed_position) needed_position = carrier_position;
    return err == OK ? raise_mark(archive, state.mark, needed_position, message) : err;
}

/* Deletes what a store with a retention period has kept. It can be millions of objects, so it is listed in windows. */
static enum err delete_before_mark(struct archive *archive, struct archive_objects *objects,
                                   char *message)
{
    struct archive_objects marks = {0};
    enum err err = archive_find(archive, ARCHIVE_MARK, 0, &marks, message);
    for (uint64_t m = 0; m + 1 < marks.count && err == OK; m++) {
        const struct archive_object *mark = &marks.items[m];
        for (uint64_t window = mark->first_index / ARCHIVE_WINDOW;
             window <= mark->index / ARCHIVE_WINDOW && err == OK; window++) {
            err = archive_find_window(archive, ARCHIVE_JOURNAL, window * ARCHIVE_WINDOW, objects,
                                      message);
            for (uint64_t i = 0;
                 i < objects->count && objects->items[i].index < mark->index && err == OK; i++)
                err = archive_delete(archive, &objects->items[i], message);
        }
        if (err == OK) err = archive_delete(archive, mark, message);
    }
    archive_objects_close(&marks);
    return err;
}

static bool is_obsolete(const struct archive_objects *covers, const struct archive_object *object)
{
    for (const struct archive_object *cover = covers->items; cover < covers->items + covers->count;
         cover++) {
        if (archive_journal_contains(cover, object) && !archive_journal_contains(object, cover))
            return true;
    }
    return false;
}

enum err archive_compact_delete(struct archive *archive, struct archive_compact *compact,
                                char *message)
{
    if (compact->covers.count == 0) return OK;
    const uint64_t mark = archive_journal_state(archive).mark;
    struct archive_objects objects = {0};
    enum err err = mark > 0 ? delete_before_mark(archive, &objects, message) : OK;
    if (err == OK) err = archive_find(archive, ARCHIVE_JOURNAL, mark, &objects, message);
    for (uint64_t i = 0; i < objects.count && err == OK; i++) {
        if (is_obsolete(&compact->covers, &objects.items[i]))
            err = archive_delete(archive, &objects.items[i], message);
    }
    /* These come last, or the objects that they contain would count again. */
    for (uint64_t i = 0; i < compact->superseded.count && err == OK; i++)
        err = archive_delete(archive, &compact->superseded.items[i], message);
    if (err == OK) compact->covers.count = 0;
    archive_objects_close(&objects);
    return err;
}

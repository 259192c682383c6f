#include "node/types/collection_repair.h"

#include "node/types/blocks.h"
#include "node/types/collection_members.h"
#include "node/types/packed.h"
#include "node/types/stream_dedup.h"
#include "node/types/stream_groups.h"
#include "node/types/string_key.h"

#define NAME_OFFSET 5u /* In a NAME subkey without the id: the section and the hash. */

/* The garbage collector and the purge ignore the locks of jobs, and would delete subkeys during the copy. */
static void await_stable_subkeys(struct collection *from)
{
    struct eval *eval = from->eval;
    const struct slice key = element_key_gc_task(&eval->shard->gc.key, ELEMENT_GARBAGE,
                                                 &from->metadata.id);
    const struct item mark = view_find(eval->shard, collection_space(from), key, false);
    if (mark.exists || mark.flight != 0) collection_await_gc(eval);
    if (from->metadata.has_tombstones) collection_tombstones_await(from);
}

static void copy_members(struct collection *to, const struct collection *from)
{
    struct collection stored = *from;
    stored.knows_blocks = stored.is_packed = true; /* The marker may be lost. */
    stored.metadata.count = packed_count(&stored, element_section_of(from->type));
    collection_rank_copy(to, &stored, 0, stored.metadata.count);
}

/* Adds the members that have lost their SCORE subkey. A long member has lost its name with it. */
static void copy_unranked_members(struct collection *to, struct collection *from)
{
    static const uint8_t bounds[] = {ELEMENT_NAME, ELEMENT_NAME + 1};
    const struct collection_span span = {slice_of(bounds, 1), slice_of(bounds + 1, 1)};
    struct collection_raw_walk *walk = collection_raw_walk(from, span, UINT64_MAX, 0, NULL);
    for (struct collection_pair pair; collection_raw_next(walk, &pair);) {
        struct element member = {0};
        if (pair.key.size < NAME_OFFSET || pair.value.size != sizeof member.score) continue;
        member.name = slice_of(pair.key.data + NAME_OFFSET, pair.key.size - NAME_OFFSET);
        memcpy(&member.score, pair.value.data, sizeof member.score);
        (void)collection_put(to, &member);
    }
}

/* Unlike a walk, this cursor relies on neither the count nor the marker of the blocks. */
static struct blocks_cursor *all_entries(struct collection *from)
{
    struct blocks_cursor *cursor = task_alloc(from->eval, sizeof *cursor);
    struct blocks_span span;
    blocks_span_all(&span, false);
    blocks_cursor_init(cursor, from, &span, UINT64_MAX, true);
    return cursor;
}

static void copy_list(struct collection *to, struct collection *from)
{
    struct blocks_cursor *cursor = all_entries(from);
    struct collection_buffer room = {0};
    for (struct element element; blocks_next_copy(cursor, &room, &element);)
        collection_insert(to, collection_count(to), element.value);
}

/* Lost chunks become holes. Returns the number of the others. An intact string is rejected like a plain one. */
static uint64_t copy_string(struct collection *to, struct collection *from)
{
    const uint64_t count = packed_count(from, ELEMENT_POSITION);
    if (count == from->metadata.count && key_type_is_string(from->type))
        task_fail(from->eval, EVAL_WRONGTYPE_TEXT);
    string_key_copy_chunks(to, from);
    return count;
}

/* ---- streams --------------------------------------------------------------------------------- */

static void copy_pending(const struct consumer *to, const struct consumer *from)
{
    static const uint64_t id_offset = 9; /* After the section and the consumer's number. */
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        stream_groups_all_pending(from->group, from->is.number), UINT64_MAX, 0, NULL);
    for (struct collection_pair pair; collection_raw_next(walk, &pair);) {
        struct pending pending;
        struct pending copied;
        if (pair.key.size != id_offset + STREAM_ID_SIZE) continue;
        const struct stream_id id = stream_id_at(pair.key.data + id_offset);
        if (!stream_groups_find_pending(from->group, id, &pending) ||
            pending.is.consumer != from->is.number ||
            stream_groups_find_pending(to->group, id, &copied))
            continue;
        pending.is.consumer = to->is.number;
        stream_groups_assign(to->group, &copied, pending.is);
    }
}

/* Groups and consumers get new numbers: if the notes were lost, a number may have been given twice. */
static void copy_group(const struct entries *to, const struct group *from)
{
    struct group group = {
        .stream = to, .name = from->name, .is = from->is, .has_index = from->has_index};
    stream_groups_add(&group);
    if (from->has_index) /* A group owns its released entries. */
        copy_pending(&(struct consumer){.group = &group, .is.number = group.is.number},
                     &(struct consumer){.group = from, .is.number = from->is.number});
    struct collection_raw_walk *walk = stream_groups_walk_consumers(from, NULL);
    for (struct consumer old; stream_groups_next_consumer(from, walk, &old);) {
        struct consumer consumer = {.group = &group, .name = old.name, .is = old.is};
        stream_groups_add_consumer(&consumer);
        copy_pending(&consumer, &old);
    }
}

static void copy_records(const struct entries *to, const struct entries *from)
{
    const struct stream_dedup old = stream_dedup_open(from);
    struct stream_dedup copy = stream_dedup_open(to);
    stream_dedup_configure(&copy, old.settings);
    copy.counters = old.counters;
    copy.exists = old.exists;
    for (struct stream_dedup_producer at = {0}; stream_dedup_next_producer(&old, &at);) {
        struct collection_raw_walk *walk = stream_dedup_walk(&old, at.number);
        for (struct stream_dedup_record record; stream_dedup_next(&old, walk, &record);) {
            const struct stream_dedup_name name = stream_dedup_name(to->eval, record.producer,
                                                                    record.idempotent_id);
            stream_dedup_load(&copy, &name, record.id);
        }
        copy.exists = true;
    }
    if (copy.exists) stream_dedup_put_counters(&copy);
}

static void copy_stream(struct collection *copy, struct collection *old)
{
    static const uint8_t notes_key = ELEMENT_NOTES;
    const struct entries from = {.eval = old->eval, .collection = old, .metadata = &old->metadata};
    const struct entries to = {.eval = old->eval, .collection = copy, .metadata = &copy->metadata};
    struct collection_buffer room = {0};
    struct stream_notes notes;
    collection_raw_begin(copy);
    to.metadata->last = from.metadata->last;
    to.metadata->added_count = from.metadata->added_count;
    struct blocks_cursor *cursor = all_entries(old);
    for (struct element entry; blocks_next_copy(cursor, &room, &entry);) {
        if (entry.name.size != STREAM_ID_SIZE) continue;
        stream_entries_append(&to, &(struct stream_entries_entry){
                                       .id = stream_id_at(entry.name.data), .value = entry.value});
    }
    if (collection_raw_read(old, slice_of(&notes_key, 1), &notes, sizeof notes) &&
        !stream_id_is_zero(notes.deleted))
        stream_entries_note_deleted(&to, notes.deleted);
    struct collection_raw_walk *walk = stream_groups_walk(&from, NULL);
    for (struct group group; stream_groups_next(&from, walk, &group);) copy_group(&to, &group);
    copy_records(&to, &from);
}

uint64_t collection_repair(struct collection *collection)
{
    CHECK(!collection->is_changed);
    if (!collection_has_subkeys(collection)) return collection_count(collection);
    await_stable_subkeys(collection);
    struct collection *copy = collection_create(collection->eval, collection->key, collection->type,
                                                collection->expiry_ms);
    collection_event(copy, EVENT_RESTORE);
    if (collection->type == KEY_STREAM) {
        copy_stream(copy, collection);
    } else if (collection->type == KEY_LIST) {
        copy_list(copy, collection);
    } else if (key_type_has_chunks(collection->type)) {
        return copy_string(copy, collection);
    } else {
        copy_members(copy, collection);
    }
    if (collection->type == KEY_ZSET) copy_unranked_members(copy, collection);
    return collection_count(copy);
}

#include "node/search/indexer.h"

#include "node/engine/cluster_version.h"
#include "node/engine/databases.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/runtime/fiber.h"
#include "node/runtime/logger.h"
#include "node/search/indexer_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/store_past.h"
#include "node/engine/memory/ceiling.h"
#include "node/metadata/bootstrap/identity.h"
#include "storage/base/hash.h"
#include "storage/store_poll.h"

#define DOCUMENT_UNITS 4u
#define FREE_COUNT 4096u
#define KEPT_SIZE (256u * KIB) /* Of each buffer, between documents. */
/* A slice grows by its normal size for so many queued keys, so that the indexer keeps up with the writers. */
#define BACKLOG_PER_SLICE 256u
#define SLICES_MAX 8u
#define LOGGED_SIZE_MAX 800u /* Of a definition. */
#define TOO_LARGE_TEXT "the document does not fit in memory"

/* ---- the fiber ------------------------------------------------------------------------------- */

static void charge(void *argument, uint64_t units)
{
    struct indexer *indexer = argument;
    indexer->units -= (int64_t)units;
    if (indexer->units < 0) fiber_pause(indexer->fiber);
}

void indexer_clear_arena(struct indexer *indexer)
{
    arena_close(&indexer->arena, &indexer->core->shard->jobs.to_free);
    indexer->arena = (struct arena){.room = (uint8_t *)indexer->room,
                                    .room_size = sizeof indexer->room};
}

static void begin_document(struct indexer *indexer, struct indexer_index *index)
{
    CHECK(indexer->current == NULL);
    indexer->current = index;
    index->is_being_changed = true;
}

static void end_document(struct indexer *indexer)
{
    struct buf *bufs[] = {&indexer->value, &indexer->draft.data, &indexer->draft.terms};
    if (indexer->current != NULL) indexer->current->is_being_changed = false;
    indexer->current = NULL;
    /* A search may need only this document, although the slice goes on to wait for the disk. */
    indexer->core->more |= indexer->has_waiters;

    fetch_end(indexer->fetch);
    indexer->fetch = NULL;
    indexer->reading = NULL;
    indexer->is_backfilling = false;
    indexer_clear_arena(indexer);
    for (uint32_t i = 0; i < sizeof bufs / sizeof bufs[0]; i++) {
        if (bufs[i]->capacity > KEPT_SIZE) buf_close(bufs[i]);
    }
}

/* The number of keys with the prefixes of @index, of any type. Those with several count several times. */
static uint64_t count_keys(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct schema *schema = &index->contents.schema;
    const struct keydir *keys = store_keydir(indexer->core->shard->store,
                                             space_of_keys(index->stored));
    struct buf end = {0};
    uint64_t count = 0;
    for (uint32_t i = 0; i < schema->prefix_count; i++) {
        const struct slice prefix = schema->prefixes[i];
        end.size = 0;
        buf_append(&end, prefix.data, prefix.size);
        while (end.size > 0 && ++end.data[end.size - 1] == 0) end.size--;
        count += end.size > 0 ? keydir_rank(keys, buf_slice(&end)) : keydir_count(keys);
        count -= prefix.size > 0 ? keydir_rank(keys, prefix)
                                 : keydir_count(keys) - keydir_visible(keys);
    }
    buf_close(&end);
    return count;
}

/* Without a backlog, each entry is that of an existing key. After a checkpoint, there may be no others. */
static bool has_all_keys(const struct indexer *indexer, const struct indexer_index *index)
{
    return index->checkpoint.exists && index->contents.queue_head == NULL &&
           index->contents.entries.count == count_keys(indexer, index);
}

/* Queues the next few existing keys. */
static void scan(struct indexer *indexer, struct indexer_index *index)
{
    const struct schema *schema = &index->contents.schema;
    CHECK(index->is_building);
    CHECK(index->prefix < schema->prefix_count);

    if (has_all_keys(indexer, index)) {
        index->prefix = schema->prefix_count;
        return;
    }
    const struct slice prefix = schema->prefixes[index->prefix];
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = keydir_seek(
        store_keydir(indexer->core->shard->store, space_of_keys(index->stored)),
        index->next_key.size > 0 ? buf_slice(&index->next_key) : prefix, &cursor);
    index->next_key.size = 0;
    for (uint32_t i = 0; entry != NULL; i++, entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        if (!slice_has_prefix(info.key, prefix)) break;
        if (i == INDEXER_SCAN_KEYS) {
            buf_append(&index->next_key, info.key.data, info.key.size);
            return;
        }
        index->scanned_count++;
        if (info.type != schema->type || !schema_covers(schema, info.key)) continue;
        /* A key that has a document is current, or is queued already. */
        if (search_index_find(&index->contents, info.key) == NULL)
            search_index_queue(&index->contents, info.key);
    }
    index->prefix++;
}

/* The entry waits behind the others, which may free memory. The index stalls once all have been rejected. */
static void reject(struct indexer *indexer, struct indexer_index *index, enum indexer_stall stall)
{
    const struct search_index *contents = &index->contents;
    const struct slice name = schema_key_name(index->key);
    CHECK(stall != INDEXER_RUNNING);
    CHECK(contents->queue_head != NULL);

    indexer_forget_past(indexer->core, index);
    index->awaited_count = contents->queued_count;
    if (++index->rejected_count < contents->queued_count - contents->taken_count) return;
    if (index->stall != stall)
        logger_write(indexer->core, CONFIG_WARN, "search_index_stalled",
                     "the search index '%.*s' cannot be updated, and its searches fail: %s",
                     ARGUMENTS_SHOW(name), indexer_stall_advice(stall));
    index->stall = stall;
    index->is_stalled_when_full = memory_index_size(indexer->core->shard) - index->measured_size +
                                      indexer_counted_size(indexer, index) >=
                                  indexer->core->shard->memory.index_size_max;
    index->retry_ms = indexer->core->now_ms + INDEXER_RETRY_MS;
    index->rejected_count = 0;
}

static void note_failure(struct indexer_index *index, struct slice key, uint32_t field,
                         const char *failure)
{
    index->failure = failure;
    index->failed_field = field;
    index->failed_key.size = 0;
    buf_append(&index->failed_key, key.data, key.size);
}

enum update_outcome {
    UPDATE_INDEXED,
    UPDATE_DELETED, /* The key is absent, has another type, or fails the filter. */
    UPDATE_INVALID, /* A value does not fit the schema. */
    UPDATE_NO_MEMORY,
    UPDATE_UNREADABLE,
};

/* Fills extract.draft. May pause. */
static enum update_outcome read_entry(struct indexer *indexer, const struct indexer_index *index,
                                      const struct search_entry *entry, struct extract *extract)
{
    const struct slice key = search_key_of(entry);
    indexer->reading = entry;
    const enum err err = indexer_read(indexer, index->stored, key, extract);
    indexer->reading = NULL;

    if (err == ERR_NOT_FOUND) return UPDATE_DELETED;
    if (err != OK) return UPDATE_UNREADABLE;
    if (extract->failure != NULL) return UPDATE_INVALID;
    return indexer_draft_fits(indexer, index, key) ? UPDATE_INDEXED : UPDATE_NO_MEMORY;
}

/* Reads @entry with the fields that its document lacks. False if the backfill has stalled instead. */
static bool read_new_fields(struct indexer *indexer, struct indexer_index *index,
                            const struct search_entry *entry, struct extract *extract,
                            enum update_outcome *outcome)
{
    indexer->is_backfilling = true;
    *outcome = read_entry(indexer, index, entry, extract);
    indexer->is_backfilling = false;
    if (*outcome < UPDATE_NO_MEMORY) {
        index->backfill.stall = INDEXER_RUNNING;
        return true;
    }
    if (*outcome == UPDATE_NO_MEMORY)
        note_failure(index, search_key_of(entry), extract->previous->field_count, TOO_LARGE_TEXT);
    indexer_stall_backfill(indexer, index,
                           *outcome == UPDATE_NO_MEMORY ? INDEXER_NO_MEMORY : INDEXER_UNREADABLE);
    return false;
}

/* A stall ends with the last key that it has delayed. */
static void note_taken(const struct indexer *indexer, struct indexer_index *index)
{
    if (index->contents.taken_count >= index->awaited_count) index->stall = INDEXER_RUNNING;
    indexer_note_progress(indexer, index);
}

/* Replaces the document of @entry as search_index_put() does. */
static void complete(struct indexer *indexer, struct indexer_index *index,
                     struct search_entry *entry, const struct search_draft *draft, bool has_failed)
{
    index->checkpoint.change_count += draft != NULL ||
                                      index->contents.slots[entry->slot].document != NULL;
    search_index_put(&indexer->context, &index->contents, entry, draft, has_failed);
    index->rejected_count = 0;
    note_taken(indexer, index);
}

/* Removes the outdated document of @entry. The entry is queued first, so that this does not free it. */
static void retry_later(struct indexer *indexer, struct indexer_index *index,
                        struct search_entry *entry, enum indexer_stall stall)
{
    search_index_queue(&index->contents, search_key_of(entry));
    search_index_put(&indexer->context, &index->contents, entry, NULL, false);
    reject(indexer, index, stall);
}

static void update(struct indexer *indexer, struct indexer_index *index, struct search_entry *entry)
{
    const struct slice key = search_key_of(entry);
    const struct schema schema = index->contents.schema; /* FT.ALTER may replace it at any pause. */
    struct extract extract = {.context = &indexer->context,
                              .schema = &schema,
                              .draft = &indexer->draft,
                              .previous = index->contents.slots[entry->slot].document};
    const uint32_t declared = schema_declared_count(&schema);
    const uint32_t first_count = index->is_building ? index->backfill.complete_count : declared;
    const uint32_t missing_count = declared - (extract.previous != NULL
                                                   ? extract.previous->field_count
                                                   : first_count);
    const bool is_unchanged = indexer_defer_later_changes(indexer->core, index, entry);
    enum update_outcome outcome = UPDATE_INDEXED;
    indexer_extend_fences(indexer, index);
    if (missing_count == 0 || !indexer_backfill_may_run(indexer, index) ||
        !read_new_fields(indexer, index, entry, &extract, &outcome)) {
        if (is_unchanged) {
            note_taken(indexer, index);
            return;
        }
        extract.omitted_count = missing_count;
        outcome = read_entry(indexer, index, entry, &extract);
    }

    switch (outcome) {
    case UPDATE_INDEXED: complete(indexer, index, entry, &indexer->draft, false); break;
    case UPDATE_DELETED: complete(indexer, index, entry, NULL, false); break;
    case UPDATE_INVALID:
        note_failure(index, key, extract.field, extract.failure);
        complete(indexer, index, entry, NULL, true);
        break;
    case UPDATE_NO_MEMORY:
        note_failure(index, key, extract.field, TOO_LARGE_TEXT);
        retry_later(indexer, index, entry, INDEXER_NO_MEMORY);
        break;
    case UPDATE_UNREADABLE: retry_later(indexer, index, entry, INDEXER_UNREADABLE); break;
    }
}

static bool is_runnable(const struct indexer *indexer, const struct indexer_index *index)
{
    return (!indexer_is_current(index) || indexer_backfill_is_due(indexer, index)) &&
           indexer->core->now_ms >= index->retry_ms && !checkpoint_load_waits(indexer, index) &&
           !jobs_is_pinned(&indexer->core->shard->jobs, index);
}

static bool is_scanning(const struct indexer_index *index)
{
    return index->prefix < index->contents.schema.prefix_count;
}

/* The scan gets half of the work, so that writers cannot starve it. */
static bool is_scan_due(const struct indexer_index *index)
{
    const bool is_its_turn = index->contents.taken_count - index->scan_taken_count >=
                                 UINT64_C(2) * INDEXER_SCAN_KEYS &&
                             index->rejected_count == 0 && index->stall == INDEXER_RUNNING;
    return is_scanning(index) && (index->contents.queue_head == NULL || is_its_turn);
}

/* Serves the first index that has work, and returns false if there is none. */
static bool step(struct indexer *indexer)
{
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (!is_runnable(indexer, index)) continue;
        struct search_index *contents = &index->contents;
        if (index->checkpoint.loading != NULL) {
            begin_document(indexer, index);
            checkpoint_load_step(indexer, index);
            end_document(indexer);
            indexer_note_progress(indexer, index);
        } else if (is_scan_due(index)) {
            scan(indexer, index);
            indexer_note_progress(indexer, index);
            index->scan_taken_count = contents->taken_count;
            index->awaited_count = contents->queued_count;
            indexer->units -= INDEXER_SCAN_KEYS / 2;
        } else if (index->is_building && !is_scanning(index) &&
                   contents->taken_count >= index->awaited_count) {
            index->is_building = false;
            indexer_forget_past(indexer->core, index);
        } else if (indexer_backfill_is_due(indexer, index)) {
            indexer_backfill_step(indexer, index);
        } else {
            CHECK(contents->queue_head != NULL);
            indexer_advance(indexer->core, index);
            begin_document(indexer, index);
            update(indexer, index, search_index_take(contents));
            end_document(indexer);
        }
        return true;
    }
    return false;
}

static void run(void *argument)
{
    struct indexer *indexer = argument;
    for (;;) {
        if (step(indexer)) {
            charge(indexer, DOCUMENT_UNITS);
        } else {
            fiber_pause(indexer->fiber);
        }
    }
}

static void abandon_document(struct indexer *indexer)
{
    end_document(indexer);
    indexer->fiber = fiber_reuse(indexer->fiber, run, indexer);
}

/* The matches of a path, and the terms of many fields, can take far more memory than their document. */
static void limit_working_memory(struct indexer *indexer)
{
    struct indexer_index *index = indexer->current;
    if (indexer->reading == NULL ||
        arena_size(&indexer->arena) + indexer->draft.terms.size <= MEMORY_SMALL_SIZE ||
        memory_is_available(indexer->core->shard, 0))
        return;
    note_failure(index, search_key_of(indexer->reading), 0, TOO_LARGE_TEXT);
    search_index_queue(&index->contents, search_key_of(indexer->reading));
    const bool is_backfilling = indexer->is_backfilling;
    abandon_document(indexer);
    if (is_backfilling) {
        indexer_stall_backfill(indexer, index, INDEXER_NO_MEMORY);
        /* The key may have changed too, and searches must wait for its second turn. */
        index->round_revision = 0;
    } else {
        reject(indexer, index, INDEXER_NO_MEMORY);
    }
}

/* ---- definitions ----------------------------------------------------------------------------- */

static void retire(struct indexer *indexer, struct indexer_index *index)
{
    if (indexer->current == index) abandon_document(indexer);
    checkpoint_discard(indexer, index);
    list_remove(&index->link);
    list_append(&indexer->retired, &index->link);
}

/* True if @index is gone. */
static bool free_some(struct indexer *indexer, struct indexer_index *index, uint64_t count)
{
    struct jobs *jobs = &indexer->core->shard->jobs;
    CHECK(indexer->current != index); /* The fiber would resume in freed memory. */

    if (!search_index_free_some(&index->contents, count)) return false;
    list_remove(&index->link);
    checkpoint_end_load(indexer, index);
    indexer_close_holds(index);
    jobs_discard_keydir(jobs, index->contents.terms);
    arena_close(&index->arena, &jobs->to_free);
    buf_close(&index->next_key);
    buf_close(&index->failed_key);
    mem_free(index);
    return true;
}

/* A forced recovery can reuse revisions, and changes the cluster id. */
static uint64_t id_of(const struct core *core, const struct indexer_index *index)
{
    const uint64_t parts[] = {core->identity->cluster_id, core->identity->directory_id,
                              index->stored, hash64(index->key.data, index->key.size),
                              hash64(index->definition.data, index->definition.size)};
    return hash64(parts, sizeof parts);
}

/* An index is built with the fields that it is known to have had. The others may not fit, and are backfilled. */
static uint32_t first_field_count(struct indexer *indexer, const struct indexer_index *index,
                                  const struct indexer_index *predecessor)
{
    const uint32_t logged = indexer_logged_field_count(indexer, index);
    if (predecessor == NULL || predecessor->is_flushed || indexer_is_optional(predecessor) ||
        !slice_has_prefix(index->definition, predecessor->definition))
        return logged;
    return predecessor->backfill.complete_count < logged ? predecessor->backfill.complete_count
                                                         : logged;
}

/* NULL if @definition is not valid. @predecessor may be NULL. */
static struct indexer_index *add(struct indexer *indexer, struct slice key, struct slice definition,
                                 const struct indexer_index *predecessor)
{
    const struct shard *shard = indexer->core->shard;
    char error[ARGUMENTS_ERROR_SIZE];
    struct indexer_index *index = mem_zero(sizeof *index + 8 * definition.size + 2 * KIB);
    struct schema *schema = &index->contents.schema;
    const struct document_context context = {.arena = &index->arena};
    index->arena = (struct arena){.room = (uint8_t *)(index + 1),
                                  .room_size = 8 * definition.size + 2 * KIB};
    list_append(&indexer->indexes, &index->link);
    list_init(&index->holds);
    index->key = arena_copy(context.arena, key);
    index->definition = arena_copy(context.arena, definition);
    index->stored = databases_stored(shard, schema_key_database(key));
    index->contents.hash_seed = shard->storage_id;
    index->is_listed = index->is_building = true;
    index->id = id_of(indexer->core, index);
    if (!schema_parse(&context, index->definition, schema, error)) {
        retire(indexer, index);
        return NULL;
    }
    index->scope = indexer_scope(index);
    index->backfill.built_count = index->backfill.complete_count = first_field_count(indexer, index,
                                                                                     predecessor);
    index->expected_count = count_keys(indexer, index);
    if (!store_changes(shard->store)->rebuild.has_caught_up) checkpoint_begin_load(indexer, index);
    return index;
}

static struct indexer_index *find(const struct indexer *indexer, struct slice key)
{
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (slice_equal(index->key, key)) return index;
    }
    return NULL;
}

static const struct keydir_entry *first_definition(struct store *store,
                                                   struct keydir_cursor *cursor)
{
    const struct keydir_entry *entry = keydir_seek(
        store_keys(store), slice_of(RESERVED_INDEX, sizeof RESERVED_INDEX - 1), cursor);
    return entry != NULL && reserved_is_index(keydir_entry_key(entry)) ? entry : NULL;
}

/* Nothing else records how to create the index again. */
static void log_drop(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct slice name = schema_key_name(index->key);
    struct buf text = {0};
    if (indexer->core->shard->id != 0) return;
    schema_describe(index->definition, &text);
    const bool is_long = text.size > LOGGED_SIZE_MAX;
    logger_write(indexer->core, CONFIG_INFO, "search_index_dropped",
                 "the search index '%.*s' of database %u was dropped; its definition was:%.*s%s",
                 ARGUMENTS_SHOW(name), schema_key_database(index->key),
                 (int)(is_long ? LOGGED_SIZE_MAX : text.size), (const char *)text.data,
                 is_long ? " ... (truncated)" : "");
    buf_close(&text);
}

/* An index that FT.ALTER, SWAPDB or a flush replaces, its @predecessor, passes its state on. */
static void set_origin(const struct shard *shard, struct indexer_index *index,
                       const struct indexer_index *predecessor, uint64_t revision)
{
    const struct store_changes *changes = store_changes(shard->store);
    const bool inherits = predecessor != NULL && predecessor->contents.schema.created_index ==
                                                     index->contents.schema.created_index;
    index->definition_revision = revision;
    index->is_new = inherits ? indexer_is_optional(predecessor)
                             : revision_index(revision) > changes->opened_index;
    /* After a flush, writers have paid for all documents. */
    index->is_replacement = inherits && !predecessor->is_flushed && changes->rebuild.has_caught_up;
}

/* The store keeps a definition that it has just loaded or applied, so only a corrupt one is read in the background. */
static enum err read_definition(struct shard *shard, const struct keydir_entry *entry,
                                const struct indexer_index *index, struct slice *value)
{
    if (index != NULL && index->definition_revision == keydir_info(entry).revision) {
        *value = index->definition;
        return OK;
    }
    return store_poll_value(shard->store, entry, value);
}

/* False if @index, which may be NULL, must be replaced. */
static bool keep(struct indexer *indexer, struct indexer_index *index, struct slice definition)
{
    if (index == NULL || index->is_flushed ||
        index->stored != databases_stored(indexer->core->shard, schema_key_database(index->key)))
        return false;
    if (slice_equal(index->definition, definition)) return true;
    if (!indexer_begin_backfill(indexer, index, definition)) return false;
    index->id = id_of(indexer->core, index);
    return true;
}

static void read_definitions(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    struct keydir_cursor cursor;
    bool is_complete = true;
    INDEXER_EACH(index, &indexer->indexes) index->is_listed = false;
    for (const struct keydir_entry *entry = first_definition(shard->store, &cursor);
         entry != NULL && reserved_is_index(keydir_entry_key(entry));
         entry = keydir_next(&cursor)) {
        const struct slice key = keydir_entry_key(entry);
        struct indexer_index *index = find(indexer, key);
        struct slice value;
        if (read_definition(shard, entry, index, &value) != OK) {
            is_complete = false;
        } else if (!keep(indexer, index, value)) {
            struct indexer_index *added = add(indexer, key, value, index);
            is_complete &= added != NULL;
            if (added != NULL) set_origin(shard, added, index, keydir_info(entry).revision);
        } else {
            index->is_listed = true;
            index->definition_revision = keydir_info(entry).revision;
        }
    }
    store_changes(shard->store)->spaces = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (index->is_listed)
            store_changes(shard->store)->spaces |= 1u << space_of_keys(index->stored);
        if (index->is_listed) continue;
        if (keydir_find(store_keys(shard->store), index->key) == NULL) log_drop(indexer, index);
        retire(indexer, index);
    }
    indexer->definitions_ms = is_complete ? 0 : indexer->core->now_ms + INDEXER_RETRY_MS;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* The changes of one log entry take effect together, so the versions between them do not count as skipped. */
static void queue_change(const struct indexer *indexer, struct indexer_index *index,
                         struct slice key, uint64_t revision)
{
    struct search_entry *entry = search_index_entry(&index->contents, key);
    const uint32_t log_index = (uint32_t)revision_index(revision);
    if ((entry->is_queued || entry == indexer->reading) && entry->log_index != log_index)
        index->skipped_revision = revision;
    entry->log_index = log_index;
    search_index_queue_entry(&index->contents, entry);
}

static void queue_changes(struct indexer *indexer, struct store_changes *changes)
{
    for (struct reader reader = reader_of(buf_slice(&changes->keys)); reader.at != reader.end;) {
        const uint8_t stored = reader_u8(&reader);
        const uint64_t revision = reader_u64(&reader);
        const struct slice key = reader_sized(&reader);
        INDEXER_EACH(index, &indexer->indexes)
        {
            if (index->stored != stored || index->is_flushed) continue;
            if (key.size == 0) {
                index->is_flushed = true;
                changes->has_new_definitions = true;
            } else if (schema_covers(&index->contents.schema, key)) {
                queue_change(indexer, index, key, revision);
            }
        }
    }
    changes->keys.size = 0;
    buf_trim(&changes->keys, KEPT_SIZE);
}

static struct indexer *create(struct core *core)
{
    struct indexer *indexer = mem_zero(sizeof *indexer);
    indexer->core = core;
    list_init(&indexer->indexes);
    list_init(&indexer->retired);
    indexer->fiber = fiber_reuse(NULL, run, indexer);
    indexer->context = (struct document_context){&indexer->arena, charge, indexer};
    end_document(indexer);
    return indexer;
}

struct indexer *indexer_follow(struct core *core)
{
    struct store_changes *changes = store_changes(core->shard->store);
    struct keydir_cursor cursor;
    if (!changes->is_due) return core->indexer;
    if (changes->is_opened) changes->opened_index = store_last_index(core->shard->store);
    if (core->indexer == NULL && (first_definition(core->shard->store, &cursor) != NULL ||
                                  (changes->is_opened && changes->has_checkpoints)))
        core->indexer = create(core);
    struct indexer *indexer = core->indexer;
    if (indexer != NULL) {
        if (changes->is_opened) {
            INDEXER_EACH(index, &indexer->indexes) retire(indexer, index);
        }
        queue_changes(indexer, changes);
        if (changes->is_opened || changes->has_new_definitions ||
            (indexer->definitions_ms != 0 && core->now_ms >= indexer->definitions_ms))
            read_definitions(indexer);
    }
    changes->is_opened = changes->has_new_definitions = false;
    changes->is_due = indexer != NULL;
    return indexer;
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static void run_slice(struct indexer *indexer)
{
    uint64_t backlog = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (index->stall == INDEXER_RUNNING)
            backlog += index->contents.queued_count - index->contents.taken_count;
    }
    const uint64_t slices = 1 + backlog / BACKLOG_PER_SLICE;
    indexer->units = (int64_t)((slices < SLICES_MAX ? slices : SLICES_MAX) *
                               indexer->core->shard->config->slice_units);
    (void)fiber_resume(indexer->fiber); /* It never returns. */
    limit_working_memory(indexer);
    /* The next slice begins with another index, so that a long build delays no other. */
    if (indexer->units >= 0 || list_empty(&indexer->indexes)) return;
    struct list *first = indexer->indexes.next;
    list_remove(first);
    list_append(&indexer->indexes, first);
}

/* Replaces @index with an empty one of the same definition, which it returns. */
static struct indexer_index *rebuild(struct indexer *indexer, struct indexer_index *index,
                                     const struct indexer_index *predecessor)
{
    struct indexer_index *successor = add(indexer, index->key, index->definition, predecessor);
    CHECK(successor != NULL); /* It has been parsed before. */
    successor->definition_revision = index->definition_revision;
    retire(indexer, index);
    return successor;
}

/* A build that cannot end would keep the memory that writes need, so it begins again within the limit for new indexes.
 * Until the replicas have caught up, the node may hold keys that are about to be deleted. */
static void yield_to_writes(struct indexer *indexer, struct indexer_index *index)
{
    const struct shard *shard = indexer->core->shard;
    if (index->stall != INDEXER_NO_MEMORY || !index->is_building || indexer_is_optional(index) ||
        !store_changes(shard->store)->rebuild.has_caught_up || !ceiling_is_settled(indexer->core) ||
        !list_empty(&indexer->retired) || !memory_is_full(shard) ||
        eviction_frees_index(&shard->eviction))
        return;
    rebuild(indexer, index, index)->has_yielded = true;
}

void indexer_restore_fields(struct indexer *indexer)
{
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (!index->is_flushed && indexer_lacks_logged_fields(indexer, index))
            (void)rebuild(indexer, index, NULL); /* It is in the list. */
    }
}

NOINLINE void indexer_turn(struct core *core)
{
    struct shard *shard = core->shard;
    struct indexer *indexer = indexer_follow(core);
    if (indexer == NULL) return;
    bool has_work = false;
    bool is_behind = indexer->definitions_ms != 0;
    INDEXER_EACH(index, &indexer->indexes) yield_to_writes(indexer, index);
    INDEXER_EACH(index, &indexer->indexes) has_work |= is_runnable(indexer, index);
    if (has_work || indexer->current != NULL) {
        run_slice(indexer);
        core->more |= indexer->units < 0 || (indexer->has_waiters && !fetch_waits(indexer->fetch));
        indexer->has_waiters = false;
    }
    INDEXER_EACH(index, &indexer->retired)
    {
        if (indexer_keep_for_searches(core, index) || jobs_is_pinned(&shard->jobs, index)) continue;
        if (index->checkpoint.loading != NULL && index->checkpoint.loading->is_busy) continue;
        (void)free_some(indexer, index, FREE_COUNT); /* The rest follows. */
        core->more = true;
        break;
    }
    shard->snapshots.index_size = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        shard->snapshots.index_size += indexer_trim_history(core, index);
        is_behind |= !indexer_is_current(index) || indexer_is_backfilling(index) ||
                     index->contents.history.count > 0;
        core->more |= core->stats.turns_total < index->backfill.resume_turn;
    }
    indexer_account_memory(indexer);
    is_behind |= indexer_fit_vectors(indexer);
    checkpoint_turn(indexer);
    store_changes(shard->store)->is_due = is_behind || shard->eviction.awaits_indexer ||
                                          memory_search_reserved(shard) > 0 ||
                                          indexer->writer.stage != CHECKPOINT_IDLE ||
                                          !list_empty(&indexer->retired);
}

void indexer_tick(struct core *core)
{
    struct indexer *indexer = indexer_follow(core);
    if (indexer == NULL) return;
    indexer_estimate_close(&indexer->estimate);
    indexer_log_sizes(indexer);
    checkpoint_tick(indexer);

    /* Other keys, other shards and the limit change the free memory without any work for the indexer. */
    const uint8_t counted_from = indexer->counts_all_from;
    indexer->counts_all_from = 0;
    if (cluster_version_active(core->shard) == WIRE_LEVEL_CHUNKS)
        indexer->counts_all_from = cluster_version_prefers_8(core->shard) ? SCHEMA_VERSION_1
                                                                          : SCHEMA_VERSION_2;
    const bool counts_as_0_5 = indexer_counts_as_0_5(core);
    INDEXER_EACH(index, &indexer->indexes)
    {
        store_changes(core->shard->store)->is_due |= index->contents.counts_as_0_5 != counts_as_0_5;
        index->contents.counts_as_0_5 = counts_as_0_5;
    }
    store_changes(core->shard->store)->is_due |= indexer_fit_vectors(indexer) ||
                                                 indexer->counts_all_from != counted_from;
    store_changes(core->shard->store)->is_due |= indexer->writer.stage != CHECKPOINT_IDLE;
}

void indexer_catch_up(struct core *core)
{
    if (!store_changes(core->shard->store)->is_due || core->indexer == NULL ||
        core->indexer->caught_up_turn == core->stats.turns_total)
        return;
    core->indexer->caught_up_turn = core->stats.turns_total;
    indexer_turn(core);
}

struct indexer_index *indexer_find(struct core *core, struct slice key)
{
    const struct indexer *indexer = indexer_follow(core);
    return indexer != NULL ? find(indexer, key) : NULL;
}

const struct indexer_index *indexer_next(const struct core *core, const struct indexer_index *index)
{
    if (core->indexer == NULL) return NULL;
    const struct list *all = &core->indexer->indexes;
    return LIST_NEXT(const struct indexer_index, all, index != NULL ? &index->link : all, link);
}

const struct indexer_index *indexer_find_stalled(const struct core *core)
{
    if (core->indexer == NULL) return NULL;
    INDEXER_EACH(index, &core->indexer->indexes)
    {
        if (index->stall != INDEXER_RUNNING) return index;
    }
    return NULL;
}

bool indexer_lacks_definitions(const struct core *core)
{
    return core->indexer != NULL && core->indexer->definitions_ms != 0;
}

void indexer_note_waiter(struct core *core)
{
    core->indexer->has_waiters = true;
}

void indexer_close(struct core *core)
{
    struct indexer *indexer = core->indexer;
    if (indexer == NULL) return;
    end_document(indexer);
    INDEXER_EACH(index, &indexer->indexes)(void) free_some(indexer, index, UINT64_MAX);
    INDEXER_EACH(index, &indexer->retired)(void) free_some(indexer, index, UINT64_MAX);
    checkpoint_close_writer(indexer);
    file_sweep_close(&indexer->orphans);
    indexer_estimate_close(&indexer->estimate);
    buf_close(&indexer->counted_hashes);
    buf_close(&indexer->record_key);
    core->shard->memory.estimate_search = NULL;
    fiber_destroy(indexer->fiber);
    buf_close(&indexer->value);
    buf_close(&indexer->subkey);
    search_draft_close(&indexer->draft);
    mem_free(indexer);
    core->indexer = NULL;
}

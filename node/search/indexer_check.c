/* indexer_check.c - verifies the invariants of the indexer (indexer.h). It changes nothing. */
#include "node/engine/databases.h"
#include "node/engine/shard.h"
#include "node/search/indexer_inner.h"
#include "storage/base/check.h"

/* The contents are verified in one of this many iterations. An error in them lasts until its key changes, or longer. */
#define CONTENTS_PERIOD 8u

static void check_progress(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct search_index *contents = &index->contents;

    /* Queries wait for this flag, so that they see no half of a document. */
    CHECK(index->is_being_changed == (indexer->current == index));

    /* A build that ended before its scan would leave keys out. */
    CHECK(index->prefix <= contents->schema.prefix_count);
    if (!index->is_building) CHECK(index->prefix == contents->schema.prefix_count);

    /* Builds, stalls and eviction would wait for keys that are never queued. */
    CHECK(index->awaited_count <= contents->queued_count);
    for (uint32_t kind = 0; kind < INDEXER_FENCES; kind++)
        CHECK(index->fence_counts[kind] <= contents->queued_count);
    CHECK(index->scan_taken_count <= contents->taken_count);

    /* A search of the new fields would miss the documents that lack them. */
    if (!indexer_is_backfilling(index)) CHECK(contents->partial_count == 0);

    /* Only an update ends a stall, and searches fail until then. */
    if (index->stall != INDEXER_RUNNING) CHECK(!indexer_is_current(index));
}

/* Returns the number of applied keys that @index covers. */
static uint64_t count_covered(const struct indexer_index *index, const struct keydir *keys)
{
    const struct schema *schema = &index->contents.schema;
    struct keydir_cursor cursor;
    uint64_t count = 0;
    for (const struct keydir_entry *entry = keydir_seek(keys, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        count += info.type == schema->type && schema_covers(schema, info.key);
    }
    return count;
}

/* A current index has exactly the applied keys that it covers. A missed change would give wrong results until the key
 * changes again, and different ones on each replica. */
static void check_keys(const struct indexer_index *index, struct store *store)
{
    const struct search_index *contents = &index->contents;
    const struct keydir *keys = store_keydir(store, space_of_keys(index->stored));
    if (contents->schema.filter.size == 0)
        CHECK(contents->entries.count == count_covered(index, keys));

    for (uint32_t i = 0; i < contents->slot_count; i++) {
        const struct search_slot slot = contents->slots[i];
        if (slot.entry == NULL) continue;
        const struct keydir_entry *entry = keydir_find(keys, search_key_of(slot.entry));
        CHECK(entry != NULL);

        const struct keydir_info info = keydir_info(entry);
        CHECK(info.type == contents->schema.type);
        CHECK(schema_covers(&contents->schema, info.key));
        if (slot.document == NULL) continue;
        CHECK(slot.document->expiry_ms == info.expiry_ms);
        CHECK(slot.document->revision == info.revision);
    }
}

/* The indexer does not run again until the store reports a change, so no work may be left. */
static void check_idle(const struct indexer *indexer, const struct store_changes *changes)
{
    const struct shard *shard = indexer->core->shard;
    CHECK(changes->keys.size == 0);
    CHECK(indexer->definitions_ms == 0);
    CHECK(list_empty(&indexer->retired));
    CHECK(indexer->writer.stage == CHECKPOINT_IDLE);

    /* Writes would wait forever, or be rejected, near the memory limit. */
    CHECK(!shard->memory.is_search_stalled);
    CHECK(memory_search_reserved(shard) == 0);
    CHECK(shard->memory.promised_sizes[PROMISE_REBUILD] == 0);

    uint32_t spaces = 0;
    uint64_t size = 0;
    uint64_t database_sizes[SPACE_DATABASES] = {0};
    LIST_EACH(const struct indexer_index, index, &indexer->indexes, link) {
        CHECK(indexer_is_current(index));
        CHECK(!indexer_is_backfilling(index));
        CHECK(index->contents.history.count == 0);
        CHECK(index->stored == databases_stored(shard, schema_key_database(index->key)));
        CHECK(index->measured_size == indexer_counted_size(indexer, index));
        spaces |= 1u << space_of_keys(index->stored);
        size += index->measured_size;
        database_sizes[index->stored] += index->measured_size;
    }

    /* The store lists changes only in these spaces. The sizes count toward the memory limit and the budgets. */
    CHECK((spaces & ~changes->spaces) == 0);
    CHECK(size == changes->derived_size);
    CHECK(memcmp(database_sizes, changes->database_sizes, sizeof database_sizes) == 0);
}

void indexer_check(const struct core *core)
{
    const struct indexer *indexer = core->indexer;
    if (indexer == NULL) return;
    struct store *store = core->shard->store;
    const struct store_changes *changes = store_changes(store);
    const bool checks_contents = core->stats.turns_total % CONTENTS_PERIOD == 0;

    bool is_current_listed = false;
    LIST_EACH(const struct indexer_index, index, &indexer->indexes, link) {
        is_current_listed |= index == indexer->current;
        check_progress(indexer, index);
        if (!checks_contents) continue;
        search_index_check(&index->contents, index->is_being_changed);
        if (indexer_is_current(index) && changes->keys.size == 0 && !changes->is_opened)
            check_keys(index, store);
    }

    /* A paused fiber must not resume in an index that is being freed. */
    CHECK(is_current_listed == (indexer->current != NULL));
    if (indexer->reading != NULL) CHECK(indexer->current != NULL);

    if (!changes->is_due) check_idle(indexer, changes);
}

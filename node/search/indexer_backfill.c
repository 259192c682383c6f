/* indexer_backfill.c - extends an index in place after FT.ALTER. See indexer_inner.h.
 *
 * The documents that lack the new fields are queued again, a few at a time. Until the last one has them, only the
 * searches that use those fields wait. A document that does not fit with them keeps its old fields, so the backfill
 * can stall while the index goes on following its keys. */
#include "node/engine/shard.h"
#include "node/runtime/logger.h"
#include "node/search/index_filter.h"
#include "node/search/indexer_inner.h"
#include "storage/store_past.h"

#define SLOTS_PER_STEP 1024u
#define YIELD_MS 50u

/* The first new argument may not be an option of the last old field. A filter may name a new field, and then select
 * other keys. */
static bool only_adds_fields(const struct indexer_index *index, struct slice definition,
                             const struct schema *schema)
{
    const struct schema *old = &index->contents.schema;
    const uint32_t old_count = schema_declared_count(old);
    return schema_declared_count(schema) > old_count &&
           schema->fields[old_count].identifier.data ==
               definition.data + index->definition.size + sizeof(uint32_t) &&
           index_filter_is_same(old->parsed_filter, schema->parsed_filter);
}

bool indexer_begin_backfill(struct indexer *indexer, struct indexer_index *index,
                            struct slice definition)
{
    char error[ARGUMENTS_ERROR_SIZE];
    const struct document_context context = {.arena = &index->arena};
    struct schema schema;
    if (index->is_building || !slice_has_prefix(definition, index->definition)) return false;
    /* The old schema stays in the arena, since the fiber and searches may be using it. */
    definition = arena_copy(context.arena, definition);
    if (!schema_parse(&context, definition, &schema, error) ||
        !only_adds_fields(index, definition, &schema))
        return false;

    checkpoint_discard(indexer, index);
    search_index_extend(&index->contents, &schema);
    index->definition = definition;
    index->expected_count = index->contents.document_count;
    index->backfill.next_slot = 0;
    return true;
}

bool indexer_backfill_may_run(const struct indexer *indexer, const struct indexer_index *index)
{
    return indexer_is_backfilling(index) && !index->is_building &&
           index->stall == INDEXER_RUNNING && indexer->core->now_ms >= index->backfill.retry_ms;
}

static bool is_complete(const struct indexer_index *index)
{
    return index->contents.partial_count == 0;
}

/* Like the scan of a build, it gets a share of the work while writers keep the queue from emptying. */
bool indexer_backfill_is_due(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct search_index *contents = &index->contents;
    if (indexer_is_backfilling(index) && !index->is_building && is_complete(index)) return true;
    return indexer_backfill_may_run(indexer, index) &&
           indexer->core->now_ms >= index->backfill.yield_ms &&
           indexer->core->stats.turns_total >= index->backfill.resume_turn &&
           (contents->queue_head == NULL ||
            contents->taken_count >= index->backfill.queued_count + INDEXER_SCAN_KEYS);
}

void indexer_backfill_step(struct indexer *indexer, struct indexer_index *index)
{
    struct search_index *contents = &index->contents;
    struct indexer_backfill *backfill = &index->backfill;
    const uint32_t field_count = schema_declared_count(&contents->schema);
    if (is_complete(index)) {
        *backfill = (struct indexer_backfill){
            .built_count = backfill->built_count,
            .complete_count = field_count,
            .complete_revision = store_newest_revision(indexer->core->shard->store)};
        return;
    }

    /* Running searches keep the documents that it replaces, and must not lose their snapshots for that. */
    const bool yields = read_snapshots_are_large(indexer->core->shard);
    if (yields) backfill->yield_ms = indexer->core->now_ms + YIELD_MS;
    /* A retry tries one document, which will probably fail again. */
    const uint32_t count_max = backfill->stall == INDEXER_RUNNING && !yields ? INDEXER_SCAN_KEYS
                                                                             : 1;
    for (uint32_t i = 0, count = 0; i < SLOTS_PER_STEP && count < count_max; i++) {
        if (backfill->next_slot >= contents->slot_count) backfill->next_slot = 0;
        const struct search_slot slot = contents->slots[backfill->next_slot++];
        if (slot.document == NULL || slot.document->field_count == field_count) continue;
        search_index_queue_entry(contents, slot.entry);
        count++;
    }
    backfill->queued_count = contents->queued_count;
    indexer->units -= INDEXER_SCAN_KEYS / 2;
}

void indexer_stall_backfill(const struct indexer *indexer, struct indexer_index *index,
                            enum indexer_stall stall)
{
    const struct slice name = schema_key_name(index->key);
    if (index->backfill.logged_stall != stall)
        logger_write(indexer->core, CONFIG_WARN, "search_index_stalled",
                     "the search index '%.*s' cannot add its new fields, and searches that use "
                     "them fail: %s",
                     ARGUMENTS_SHOW(name), indexer_stall_advice(stall));
    index->backfill.stall = index->backfill.logged_stall = stall;
    index->backfill.retry_ms = indexer->core->now_ms + INDEXER_RETRY_MS;
}

void indexer_pause_backfill(struct core *core, struct indexer_index *index)
{
    if (!indexer_is_backfilling(index)) return;
    index->backfill.resume_turn = core->stats.turns_total + 2;
    core->more = true;
}

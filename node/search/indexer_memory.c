/* indexer_memory.c - keeps the search indexes within the memory limit. See indexer_inner.h.
 *
 * The leader reserves an estimate for each write, until the indexes have followed it. An index that is complete may
 * therefore take whatever it needs. One that never was may take only what a migration may. The same holds for the
 * fields of FT.ALTER, which count as complete once a leader has logged that. */
#include "node/engine/cluster_version.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/search/indexer_inner.h"
#include "storage/store_past.h"

#define EXEMPT_SHARE 16u
/* The ids of promises. The first is for the writes up to indexer.round_batch. */
#define ROUND_ID "indexing round"
#define REBUILD_ID "index rebuild"

bool indexer_counts_all(const struct indexer *indexer, const struct indexer_index *index)
{
    return indexer->counts_all_from != 0 &&
           index->contents.schema.version >= indexer->counts_all_from;
}

bool indexer_counts_as_0_5(const struct core *core)
{
    return cluster_version_active(core->shard) <= WIRE_LEVEL_CHUNKS;
}

/* An index that release 0.4 could have built counts as it did there. The rest comes out of the memory for buffers, so
 * it is bounded. */
uint64_t indexer_counted_size(const struct indexer *indexer, const struct indexer_index *index)
{
    const struct search_index *contents = &index->contents;
    const uint64_t whole_size = search_index_size(contents) +
                                (contents->counts_as_0_5 ? search_index_rollback_size(contents)
                                                         : 0);
    if (indexer_counts_all(indexer, index)) return whole_size;
    const uint64_t size = whole_size - search_vectors_size(contents);
    const uint64_t exempt_max = contents->schema.version == SCHEMA_VERSION_1 ? size / EXEMPT_SHARE
                                                                             : 0;
    return size - (contents->extra_size < exempt_max ? contents->extra_size : exempt_max);
}

static bool has_memory(struct indexer *indexer, const struct indexer_index *index, uint64_t size)
{
    const struct shard *shard = indexer->core->shard;
    const uint64_t own = indexer_counted_size(indexer, index);
    if (own > index->measured_size) size += own - index->measured_size;
    if (indexer->is_backfilling && !indexer_lacks_logged_fields(indexer, index))
        return memory_admits(shard, MEMORY_BULK, size);
    if (!indexer_is_optional(index)) {
        /* No writer has paid for the growth of a replacement, so it leaves most of the margin to the others. */
        if (index->is_building && index->is_replacement) size += 3 * shard->memory.reserve_size;
        return size <= memory_search_room(shard);
    }
    return memory_admits(
        shard, eviction_frees_index(&shard->eviction) ? MEMORY_CACHE_BULK : MEMORY_BULK, size);
}

/* The closer bound costs a lookup for each term. */
bool indexer_draft_fits(struct indexer *indexer, const struct indexer_index *index,
                        struct slice key)
{
    if (has_memory(indexer, index, search_index_cost_max(&indexer->draft))) return true;
    struct search_counted counted = {&indexer->counted_hashes, ++indexer->counted_seed, 0,
                                     indexer_counts_all(indexer, index)};
    const uint64_t cost = search_index_cost(&indexer->context, &index->contents, key,
                                            &indexer->draft, &counted);
    return cost + counted.size == 0 || has_memory(indexer, index, cost + counted.size);
}

/* ---- fences ---------------------------------------------------------------------------------- */

/* True once the indexes have followed the writes up to @batch. */
static bool has_followed(struct indexer *indexer, enum indexer_fence_kind kind, uint64_t batch)
{
    const struct shard *shard = indexer->core->shard;
    struct indexer_fence *fence = &indexer->fences[kind];
    const bool is_new = fence->batch != batch;
    bool is_followed = true;
    if (batch > shard->batches.retired_number) return false;
    if (is_new) *fence = (struct indexer_fence){batch, store_newest_revision(shard->store)};
    INDEXER_EACH(index, &indexer->indexes)
    {
        if (is_new) index->fence_counts[kind] = index->contents.queued_count;
        /* Victims may end a stall. Writes must not wait for that. */
        if (is_new && kind == INDEXER_EVICTION) index->retry_ms = 0;
        if (kind == INDEXER_RESERVATION && index->stall != INDEXER_RUNNING) continue;
        is_followed &= index->contents.taken_count >=
                       index->fence_counts[kind] + index->is_being_changed;
    }
    indexer->core->more |= is_new && kind == INDEXER_EVICTION;
    return is_followed;
}

void indexer_extend_fences(const struct indexer *indexer, struct indexer_index *index)
{
    for (uint32_t kind = 0; kind < INDEXER_FENCES; kind++) {
        if (indexer_is_held_before(indexer->core, index, indexer->fences[kind].revision))
            index->fence_counts[kind] = index->contents.queued_count;
    }
}

/* Lets eviction continue once its victims have left the indexes, so that it does not evict twice for one excess. */
static void follow_eviction(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    if (!shard->eviction.awaits_indexer ||
        !has_followed(indexer, INDEXER_EVICTION, shard->eviction.batch) ||
        !list_empty(&indexer->retired))
        return;
    shard->eviction.awaits_indexer = false;
    eviction_refresh(shard);
}

/* Reservations are released in rounds: one waits for its fence, while the next accumulates. */
static void release_reservations(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    const struct slice round = slice_text(ROUND_ID);
    while (memory_search_reserved(shard) > 0) {
        if (memory_promised(shard, round) == 0) {
            const uint64_t size = memory_release(shard, slice_text(MEMORY_INDEXING_ID), UINT64_MAX);
            memory_promise(shard, round, size, PROMISE_INDEXING);
            indexer->round_batch = shard->batches.open->number -
                                   batches_open_empty(&shard->batches);
            indexer->fences[INDEXER_RESERVATION].batch = UINT64_MAX;
        }
        if (!has_followed(indexer, INDEXER_RESERVATION, indexer->round_batch)) return;
        indexer->core->more |= memory_throttles_documents(shard);
        memory_release(shard, round, UINT64_MAX);
    }
}

/* ---- sizes ----------------------------------------------------------------------------------- */

/* Returns the size of the retired indexes. */
static uint64_t measure(const struct indexer *indexer)
{
    struct store_changes *changes = store_changes(indexer->core->shard->store);
    uint64_t size = 0;
    uint64_t retired_size = 0;
    memset(changes->database_sizes, 0, sizeof changes->database_sizes);
    INDEXER_EACH(index, &indexer->indexes)
    {
        index->measured_size = indexer_counted_size(indexer, index);
        changes->database_sizes[index->stored] += index->measured_size;
        size += index->measured_size;
    }
    INDEXER_EACH(index, &indexer->retired) retired_size += indexer_counted_size(indexer, index);
    store_set_derived_size(indexer->core->shard->store, size + retired_size);
    return retired_size;
}

static void replace_promise(struct shard *shard, const char *id, uint64_t size,
                            enum promise_kind kind)
{
    memory_release(shard, slice_text(id), UINT64_MAX);
    memory_promise(shard, slice_text(id), size, kind);
}

/* Holds the memory that the indexes had on the last leader, for the keys that this replica has yet to index. */
static void reserve_missing(struct indexer *indexer, uint64_t retired_size)
{
    struct shard *shard = indexer->core->shard;
    uint64_t build_size = 0;
    uint64_t backlog_size = 0;
    INDEXER_EACH(index, &indexer->indexes)
    {
        const bool is_build = index->is_building || indexer_lacks_logged_fields(indexer, index);
        if (!is_build && indexer_is_current(index)) continue;
        *(is_build ? &build_size : &backlog_size) += indexer_missing_size(indexer, index);
    }
    /* Eviction makes room as an index grows. */
    const bool is_needed = build_size > retired_size && !eviction_frees_index(&shard->eviction);
    replace_promise(shard, REBUILD_ID, is_needed ? build_size - retired_size : 0, PROMISE_REBUILD);
    if (shard->was_ready) return;
    replace_promise(shard, MEMORY_INDEXING_ID, backlog_size, PROMISE_INDEXING);
    memory_release(shard, slice_text(ROUND_ID), UINT64_MAX);
}

/* A stall may never end, so writes of documents wait for it only while eviction is making room. */
static bool awaits_eviction(const struct indexer *indexer, const struct indexer_index *index)
{
    return index->stall != INDEXER_RUNNING &&
           index->contents.queued_count - index->contents.taken_count > INDEXER_SCAN_KEYS &&
           eviction_is_freeing_index(&indexer->core->shard->eviction);
}

void indexer_account_memory(struct indexer *indexer)
{
    struct shard *shard = indexer->core->shard;
    shard->memory.estimate_search = list_empty(&indexer->indexes) ? NULL : indexer_estimate;
    shard->memory.is_search_stalled = shard->memory.is_search_paused = false;
    INDEXER_EACH(index, &indexer->indexes)
    {
        shard->memory.is_search_stalled |= awaits_eviction(indexer, index);
        shard->memory.is_search_paused |= index->checkpoint.loading != NULL;
    }
    reserve_missing(indexer, measure(indexer));
    if (shard->was_ready) release_reservations(indexer);
    follow_eviction(indexer);
}

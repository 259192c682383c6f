/* indexer_rebuild.c - follows the rebuild of a replica's search indexes after its store was opened.
 *
 * The replica first catches up with the log, because an index may be defined in entries that it has not applied. The
 * indexes that exist then are the ones to rebuild. Later ones are new on every replica, so nothing waits for them. */
#include "node/engine/shard.h"
#include "node/search/indexer_inner.h"
#include "storage/store_reopen.h"

#define STUCK_MS 10000u

/* After a restart of all nodes, a leader's commit index is too low until it has committed an entry of its own term. */
static bool has_caught_up(const struct shard *shard, uint64_t applied)
{
    const struct replica *replica = shard->replica;
    if (replica_role(replica) == REPLICA_LEADER) return replica_ready(replica);
    return applied >= replica_catch_up_index(replica) &&
           store_term_at(shard->store, applied) == replica_term(replica);
}

/* Returns true if some index is still being rebuilt. */
static bool watch_indexes(struct core *core, struct store_rebuild *rebuild)
{
    struct indexer *indexer = indexer_follow(core);
    bool is_rebuilding = false;
    if (indexer == NULL) return false;
    if (!rebuild->has_caught_up) indexer_restore_fields(indexer);
    LIST_EACH(struct indexer_index, index, &indexer->indexes, link) {
        if (!rebuild->has_caught_up) {
            index->is_rebuilding = true;
            index->rebuild_count = index->contents.queued_count;
        } else if (!index->is_building && index->contents.taken_count >= index->rebuild_count) {
            index->is_rebuilding = false;
        }
        is_rebuilding |= index->is_rebuilding;
    }
    return is_rebuilding;
}

NOINLINE enum peer_search indexer_watch_rebuild(struct core *core)
{
    const struct shard *shard = core->shard;
    struct store_rebuild *rebuild = &store_changes(shard->store)->rebuild;
    const bool is_rebuilding = watch_indexes(core, rebuild);
    CHECK(!rebuild->is_done);

    if (!rebuild->has_caught_up) {
        const uint64_t applied = store_applied_index(shard->store);
        /* The wait for a leader or for a reopen does not count as a lack of progress. */
        if (rebuild->progress_ms == 0 || applied != rebuild->applied_index ||
            replica_leader(shard->replica) == 0 || store_is_placeholder(shard->store))
            rebuild->progress_ms = core->now_ms;
        rebuild->applied_index = applied;
        rebuild->has_caught_up = has_caught_up(shard, applied);
        core->more |= rebuild->has_caught_up && is_rebuilding; /* They may be built already. */
    }

    rebuild->is_done = rebuild->has_caught_up && !is_rebuilding;
    if (rebuild->is_done) return PEER_SEARCH_COMPLETE;
    if (core->now_ms >= rebuild->progress_ms + STUCK_MS) return PEER_SEARCH_UNUSABLE;
    return is_rebuilding ? PEER_SEARCH_REBUILDING : PEER_SEARCH_CATCHING_UP;
}

void indexer_note_progress(const struct indexer *indexer, const struct indexer_index *index)
{
    if (index->is_rebuilding && index->stall == INDEXER_RUNNING)
        store_changes(indexer->core->shard->store)->rebuild.progress_ms = indexer->core->now_ms;
}
